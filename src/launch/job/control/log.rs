//! Copies a log that may still be growing.

use std::fs::{self, File};
use std::io::{self, Seek, SeekFrom, Write};
use std::path::Path;
use std::thread;
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Copies the file at `path`, and what is appended to it until `should_keep_following` returns false. A file that has been truncated
/// is read from its start again.
pub(crate) fn copy_and_follow(
    path: &Path,
    output: &mut impl Write,
    mut should_keep_following: impl FnMut() -> bool,
) -> io::Result<()> {
    let mut offset = 0;
    loop {
        // Asked first, so that the last pass sees the last line.
        let is_last_pass = !should_keep_following();
        match open(path, offset) {
            Ok((mut file, start)) => offset = start + io::copy(&mut file, output)?,
            Err(error) if error.kind() == io::ErrorKind::NotFound && !is_last_pass => offset = 0,
            Err(error) => return Err(io::Error::other(format!("cannot read {}: {error}", path.display()))),
        }
        output.flush()?;
        if is_last_pass {
            return Ok(());
        }
        thread::sleep(POLL_INTERVAL);
    }
}

/// Each pass reopens the file, because NFS shows another host's writes promptly only at that point.
fn open(path: &Path, offset: u64) -> io::Result<(File, u64)> {
    if !fs::metadata(path)?.is_file() {
        return Err(io::Error::other("not a regular file"));
    }
    let mut file = File::open(path)?;
    let start = if file.metadata()?.len() < offset { 0 } else { offset };
    file.seek(SeekFrom::Start(start))?;
    Ok((file, start))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn log_is_followed_through_creation_truncation_and_growth() {
        let dir = tempfile::tempdir().unwrap();
        let (path, mut output) = (dir.path().join("log"), Vec::new());
        let mut contents = [None, Some("first\n"), Some("2\n"), Some("2\nlast")].into_iter();
        let should_keep_following = || {
            if let Some(text) = contents.next().unwrap() {
                fs::write(&path, text).unwrap();
            }
            contents.len() > 0
        };
        copy_and_follow(&path, &mut output, should_keep_following).unwrap();
        assert_eq!(output, b"first\n2\nlast");
    }

    #[test]
    fn missing_or_non_regular_log_file_is_an_error() {
        for (path, expected) in [("/nowhere/log", "No such file"), ("/dev/zero", "not a regular file")] {
            let message = copy_and_follow(Path::new(path), &mut Vec::new(), || false).unwrap_err().to_string();
            assert!(message.contains(path) && message.contains(expected), "{message}");
        }
    }
}
