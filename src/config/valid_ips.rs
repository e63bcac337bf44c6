//! `valid_ips.txt`: the address allowlist, with one prefix per line.

use std::io;
use std::path::{Path, PathBuf};

use super::lines::{AllowedFileTypes, FileWarning, WARNINGS_MAX, content_lines, read_text};
use crate::model::{INTERFACES, NetworkList};

/// Maximum number of prefixes, since every datagram is checked against each.
pub const PREFIXES_MAX: usize = 1000;

/// Why the allowlist cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum ValidIpsError {
    /// The file exists but cannot be read.
    #[error("cannot read {}: {error}", .path.display())]
    Unreadable {
        /// The file.
        path: PathBuf,
        /// The I/O error.
        error: io::Error,
    },
    /// No line is a valid prefix. Treating the file as empty would allow all addresses.
    #[error("{} contains no valid address prefix", .path.display())]
    NoValidPrefix {
        /// The file.
        path: PathBuf,
        /// What is wrong with its lines.
        warnings: Vec<FileWarning>,
    },
    /// There are too many prefixes. Using only some of them would lock out hosts.
    #[error("{} has more than {PREFIXES_MAX} prefixes", .0.display())]
    TooManyPrefixes(PathBuf),
}

/// Reads the prefixes at `path`, with a warning for each invalid line. A missing file allows all addresses.
pub fn read(
    path: &Path,
    allowed_file_types: AllowedFileTypes,
) -> Result<(NetworkList, Vec<FileWarning>), ValidIpsError> {
    match read_text(path, allowed_file_types) {
        Ok(text) => parse(path, &text),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Default::default()),
        Err(error) => Err(ValidIpsError::Unreadable { path: path.into(), error }),
    }
}

/// Parses `text`, the contents of the file at `path`, with a warning for each invalid line. The caller expands the
/// keyword `interfaces` ([`NetworkList::follows_interfaces`]).
pub fn parse(path: &Path, text: &str) -> Result<(NetworkList, Vec<FileWarning>), ValidIpsError> {
    let mut prefixes = Vec::new();
    let mut warnings = Vec::new();
    let mut has_interfaces_keyword = false;
    for (line, content) in content_lines(text) {
        if content.eq_ignore_ascii_case(INTERFACES) {
            has_interfaces_keyword = true;
            continue;
        }

        match NetworkList::parse_line(content) {
            Ok(_) if prefixes.len() == PREFIXES_MAX => return Err(ValidIpsError::TooManyPrefixes(path.into())),
            Ok(prefix) => prefixes.push(prefix),
            Err(_) if warnings.len() == WARNINGS_MAX => {}
            Err(error) => {
                warnings.push(FileWarning { file: path.into(), line, message: format!("{error}; line ignored") });
            }
        }
    }

    if prefixes.is_empty() && !has_interfaces_keyword && !warnings.is_empty() {
        return Err(ValidIpsError::NoValidPrefix { path: path.into(), warnings });
    }

    let list = NetworkList::new(prefixes);
    Ok((if has_interfaces_keyword { list.with_interfaces([]) } else { list }, warnings))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn allowlist_accepts_wildcards_and_netmasks() {
        let read = |text: &str| parse(Path::new("v"), text).ok();
        let expected = read("10.77.0.0/24\n10.1.0.0/16\n10.2.0.0/23\ninterfaces").unwrap();
        assert_eq!(read("10.77.0.*\n10.1.*.*\n10.2.1.9/255.255.254.0\nInterfaces"), Some(expected));
        for text in ["*", "*.*", "10.*.0.1", "10.7*", "10.0.0.1.*", "10.0.0.0/255.0.255.0"] {
            assert_eq!(read(text), None, "{text}");
        }
    }

    #[test]
    fn invalid_prefix_is_reported_and_skipped() {
        let (list, warnings) = parse(Path::new("v.txt"), "130.58.68\n256.256.256\n").unwrap();
        assert!(list.accepts("130.58.68.1".parse().unwrap()));
        assert!(!list.accepts("130.58.69.1".parse().unwrap()));
        assert_eq!(warnings.len(), 1);
        assert!(warnings[0].to_string().starts_with("v.txt:2: '256.256.256' is neither"), "{}", warnings[0]);
    }

    #[test]
    fn nonempty_allowlist_without_valid_prefix_is_rejected() {
        assert!(matches!(parse(Path::new("v"), "lab\n"), Err(ValidIpsError::NoValidPrefix { .. })));
        assert!(parse(Path::new("v"), "# nothing yet\n\n").unwrap().0.is_empty());
        assert!(read(Path::new("/nonexistent/v"), AllowedFileTypes::Any).unwrap().0.is_empty());
        let (list, warnings) = parse(Path::new("v"), "interfaces # ours\n").unwrap();
        assert!(list.follows_interfaces() && !list.is_empty() && warnings.is_empty());
    }
}
