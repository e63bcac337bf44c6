//! Parses ssh destinations, `[USER@]HOST`, from arguments and files.

use std::fmt;
use std::io;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::str::FromStr;

use super::lines::{AllowedFileTypes, content_lines, read_text};
use crate::model::HostName;
use crate::model::parse::{ValueError, excerpt, hostlist};

/// Maximum hosts in one list, the same as in the seed list.
pub const SSH_HOSTS_MAX: usize = super::seeds::SEEDS_MAX;

/// An ssh destination: a host and an optional user. It is safe to pass to `ssh`, because it cannot look like an option
/// or contain shell metacharacters.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SshHost {
    user: Option<String>,
    host: HostNameOrAddress,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum HostNameOrAddress {
    Name(HostName),
    Address(IpAddr),
}

/// Why a text is not a valid ssh destination.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SshHostError {
    /// The user name is invalid.
    #[error("'{0}' is not a valid user name")]
    User(String),
    /// The host is invalid.
    #[error("'{0}' is neither a host name nor an address")]
    Host(String),
    /// An invalid host list.
    #[error(transparent)]
    InvalidHostList(ValueError),
}

/// Why a host list file cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum SshHostsError {
    /// It cannot be read.
    #[error("cannot read {} ({error})", .path.display())]
    Unreadable {
        /// The file.
        path: PathBuf,
        /// The I/O error.
        error: io::Error,
    },
    /// The list is too long.
    #[error("{} lists more than {SSH_HOSTS_MAX} hosts", .0.display())]
    TooMany(PathBuf),
    /// A line is invalid.
    #[error("{}:{line}: {error}", .path.display())]
    InvalidLine {
        /// The file.
        path: PathBuf,
        /// The line number, from 1.
        line: usize,
        /// What is wrong with it.
        error: SshHostError,
    },
}

impl SshHost {
    /// Sets the user to `user` unless one was given.
    #[must_use]
    pub fn with_default_user(self, user: Option<&str>) -> Self {
        Self { user: self.user.or_else(|| user.map(str::to_owned)), ..self }
    }

    /// The host without the user.
    #[must_use]
    pub fn host(&self) -> String {
        match &self.host {
            HostNameOrAddress::Name(name) => name.to_string(),
            HostNameOrAddress::Address(address) => address.to_string(),
        }
    }
}

/// Validates the user name before the last `@`: letters, digits and `. _ + -`, not starting with `-`, with an optional
/// domain after an `@` or before a `\`. The check is strict because a `ProxyCommand` may pass the name to a shell.
pub fn parse_user(text: &str) -> Result<String, SshHostError> {
    let is_allowed = |character: char| character.is_alphanumeric() || "._+-".contains(character);
    let is_valid_part = |part: &str| !part.is_empty() && !part.starts_with('-') && part.chars().all(is_allowed);
    let (user, domain) = text.split_once('@').or(text.split_once('\\')).map_or((text, None), |(a, b)| (a, Some(b)));
    if !is_valid_part(user) || !domain.is_none_or(is_valid_part) {
        return Err(SshHostError::User(excerpt(text)));
    }
    Ok(text.to_owned())
}

impl FromStr for SshHost {
    type Err = SshHostError;

    /// Parses `HOST`, `USER@HOST` or `USER@DOMAIN@HOST`. A trailing dot, which marks a fully qualified name, has no
    /// effect here.
    fn from_str(text: &str) -> Result<Self, SshHostError> {
        let (user, host) = match text.rsplit_once('@') {
            Some((user, host)) => (Some(parse_user(user)?), host),
            None => (None, text),
        };

        let host = host.trim_suffix('.');
        if let Ok(address) = host.parse() {
            return Ok(Self { user, host: HostNameOrAddress::Address(address) });
        }

        let invalid_host = || SshHostError::Host(excerpt(host));
        // Text whose last label is a number is a mistyped address (RFC 3696, 2).
        let last_label = host.rsplit_once('.').map(|(_, last_label)| last_label);
        if last_label.is_some_and(|last_label| last_label.bytes().all(|byte| byte.is_ascii_digit())) {
            return Err(invalid_host());
        }

        let name = host.parse().map_err(|_| invalid_host())?;
        Ok(Self { user, host: HostNameOrAddress::Name(name) })
    }
}

impl fmt::Display for SshHost {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.user {
            Some(user) => write!(f, "{user}@{}", self.host()),
            None => f.write_str(&self.host()),
        }
    }
}

/// Reads a file with a host, a range or a comma-separated list on each line. `#` starts a comment.
pub fn read(path: &Path) -> Result<Vec<SshHost>, SshHostsError> {
    let text = read_text(path, AllowedFileTypes::Any)
        .map_err(|error| SshHostsError::Unreadable { path: path.into(), error })?;

    let mut hosts = Vec::new();
    for (line, content) in content_lines(&text) {
        let to_line_error = |error| SshHostsError::InvalidLine { path: path.into(), line, error };
        for entry in
            hostlist::expand_line(content).map_err(|error| to_line_error(SshHostError::InvalidHostList(error)))?
        {
            hosts.push(entry.parse().map_err(to_line_error)?);
        }
        // Duplicates count here, so this is looser than `SSH_HOSTS_MAX`, which the caller checks.
        if hosts.len() > hostlist::HOSTS_MAX {
            return Err(SshHostsError::TooMany(path.into()));
        }
    }
    Ok(hosts)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn parses_names_and_addresses_with_optional_user() {
        for text in
            ["node1", "ada@node1.cs.example.edu", "10.0.0.1", "ada@10.0.0.1", "2001:db8::1", "my_alias", "a.b+c@n"]
        {
            assert_eq!(text.parse::<SshHost>().unwrap().to_string(), text);
        }
    }

    #[test]
    fn ssh_host_accepts_domain_user_and_trailing_dot() {
        for (text, expected) in [
            ("ada@ad.example.com@node1", "ada@ad.example.com@node1"),
            ("ada@AD@10.0.0.1", "ada@AD@10.0.0.1"),
            ("node1.", "node1"),
            ("ada@node1.cs.example.edu.", "ada@node1.cs.example.edu"),
            ("ada@ad.example.com@node1.", "ada@ad.example.com@node1"),
            ("AD\\ada@node1", "AD\\ada@node1"),
            ("ada@ad@2001:db8::1", "ada@ad@2001:db8::1"),
            ("J\u{f6}rg@node1", "J\u{f6}rg@node1"),
        ] {
            assert_eq!(text.parse::<SshHost>().unwrap().to_string(), expected);
        }
        assert_eq!(parse_user("ada@ad.example.com").as_deref(), Ok("ada@ad.example.com"));
    }

    #[test]
    fn ssh_host_rejects_options_and_shell_metacharacters() {
        for text in [
            "",
            "-oProxyCommand=x",
            "@node1",
            "-l@node1",
            "a;b@node1",
            "$(id)@node1",
            "node1;id",
            "node 1",
            "10.0.0.300",
            "node1:22",
            "node1\n",
            "ada@",
            "ada@@node1",
            "@ad@node1",
            "ada@-oProxyCommand=x@node1",
            "a@b@c@node1",
            ".",
            "node1..",
            "ada\\@node1",
            "\\ada@node1",
            "a\u{1b}b@node1",
        ] {
            assert!(text.parse::<SshHost>().is_err(), "{text}");
        }
    }

    #[test]
    fn default_user_does_not_override_explicit_user() {
        let host = |text: &str| text.parse::<SshHost>().unwrap();
        assert_eq!(host("node1").with_default_user(Some("ada")), host("ada@node1"));
        assert_eq!(host("bob@node1").with_default_user(Some("ada")), host("bob@node1"));
        assert_eq!(host("node1").with_default_user(None), host("node1"));
    }

    #[test]
    fn reads_host_file_and_reports_invalid_line() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("hosts");
        fs::write(&path, "# the lab\nnode1\n\nada@node[2-3] # her own\n").unwrap();
        let names: Vec<String> = read(&path).unwrap().iter().map(ToString::to_string).collect();
        assert_eq!(names, ["node1", "ada@node2", "ada@node3"]);
        fs::write(&path, "node1\n-x\n").unwrap();
        let error = read(&path).unwrap_err().to_string();
        assert!(error.ends_with("hosts:2: '-x' is neither a host name nor an address"), "{error}");
        assert!(matches!(read(dir.path()), Err(SshHostsError::Unreadable { .. })));
    }
}
