//! A text file to which several processes append lines. A full file is renamed to `NAME.1`, replacing the previous one.

use std::fs::{self, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

/// Appends complete `lines` with one write.
pub(super) fn append(path: &Path, lines: &str, bytes_max: u64) -> io::Result<()> {
    // Of a batch that is too large by itself, the last lines are kept.
    let mut lines = lines;
    while lines.len() as u64 > bytes_max {
        lines = lines.split_once('\n').map_or("", |(_, rest)| rest);
    }

    if fs::metadata(path).is_ok_and(|metadata| metadata.len() + lines.len() as u64 > bytes_max) {
        fs::rename(path, predecessor(path))?;
    }
    OpenOptions::new().append(true).create(true).mode(0o600).open(path)?.write_all(lines.as_bytes())
}

/// The lines that are left, oldest first. A file that cannot be read counts as empty.
pub(super) fn read(path: &Path) -> String {
    let bytes = [fs::read(predecessor(path)), fs::read(path)].map(Result::unwrap_or_default).concat();
    String::from_utf8_lossy_owned(bytes)
}

fn predecessor(path: &Path) -> impl AsRef<Path> {
    let mut name = path.as_os_str().to_owned();
    name.push(".1");
    name
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_latest_lines_are_kept() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("log");
        for number in 0..9 {
            append(&path, &format!("{number}\n"), 4).unwrap();
        }
        assert_eq!(read(&path), "6\n7\n8\n");

        append(&path, "a\nb\nc\n", 4).unwrap();
        assert_eq!(read(&path), "8\nb\nc\n");
    }
}
