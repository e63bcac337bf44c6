//! Reads a job's log, which may still be growing: for `peermon logs`, and for the last line in the job's record.

use std::fs::{self, File};
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::thread;
use std::time::Duration;

use crate::os::fs::nfs;

const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// How much of a log is read at a time when searching backwards.
const BLOCK_BYTES: u64 = 16 * 1024;

const LAST_LINE_CHARS_MAX: usize = 200;

/// Copies the file at `path` or its last lines, and then follows it until `should_keep_following` returns false. A
/// truncated file is read from its start again.
pub(crate) fn copy_and_follow(
    path: &Path,
    last_lines: Option<u64>,
    output: &mut impl Write,
    mut should_keep_following: impl FnMut() -> bool,
) -> io::Result<()> {
    // An error can be ignored here, because the loop opens the file again and reports it.
    let mut offset = last_lines.and_then(|count| offset_of_last_lines(path, count).ok()).unwrap_or(0);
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

fn offset_of_last_lines(path: &Path, mut count: u64) -> io::Result<u64> {
    let (file, _) = open(path, 0)?;
    let length = file.metadata()?.len();
    if count == 0 {
        return Ok(length);
    }

    // A final newline starts no line.
    let mut end = length.saturating_sub(1);
    while end > 0 {
        let start = end.saturating_sub(BLOCK_BYTES);
        let mut block = vec![0; (end - start) as usize];
        file.read_exact_at(&mut block, start)?;
        for (index, _) in block.iter().enumerate().rev().filter(|(_, byte)| **byte == b'\n') {
            count -= 1;
            if count == 0 {
                return Ok(start + index as u64 + 1);
            }
        }
        end = start;
    }
    Ok(0)
}

/// The starts of the lines that Hydra, PyTorch, Rust and R print after an error's message.
const ERROR_TRAILERS: &[&str] = &[
    "Set the environment variable HYDRA_FULL_ERROR",
    "full_key:",
    "object_type=",
    "CUDA kernel errors might be",
    "For debugging consider passing CUDA_LAUNCH_BLOCKING",
    "Compile with `TORCH_USE_CUDA_DSA`",
    "note: run with `RUST_BACKTRACE",
    "Execution halted",
];

/// The last line with a letter or digit in `range`, without colours or a progress bar's earlier states. Skips peermon's
/// notices and `ERROR_TRAILERS`.
pub(crate) fn last_line(path: &Path, range: Range<u64>) -> Option<String> {
    let offset = range.end.saturating_sub(BLOCK_BYTES).max(range.start);
    let mut bytes = Vec::new();
    open(path, offset).ok()?.0.take(range.end - offset).read_to_end(&mut bytes).ok()?;

    let to_plain_text = |line| {
        let text = anstream::adapter::strip_str(line).to_string();
        text.split(|char: char| char.is_control() || char == ' ')
            .filter(|word| !word.is_empty())
            .collect::<Vec<_>>()
            .join(" ")
    };
    let is_notice = |line: &str| {
        let without_host = line.split_once(": ").map_or(line, |(_, rest)| rest);
        let mut starts = ["peermon: ", "peermon run: "].iter().chain(ERROR_TRAILERS);
        starts.any(|start| line.starts_with(start) || without_host.starts_with(start))
    };

    let text = String::from_utf8_lossy(&bytes);
    let mut lines = text.rsplit(['\n', '\r']).map(to_plain_text);
    let line = lines.find(|line| line.contains(char::is_alphanumeric) && !is_notice(line))?;
    Some(line.chars().take(LAST_LINE_CHARS_MAX).collect())
}

/// Each pass reopens the file, because NFS shows another host's writes promptly only at that point.
fn open(path: &Path, offset: u64) -> io::Result<(File, u64)> {
    if !nfs::confirm_missing(path, fs::metadata)?.is_file() {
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
        copy_and_follow(&path, None, &mut output, should_keep_following).unwrap();
        assert_eq!(output, b"first\n2\nlast");
    }

    #[test]
    fn last_lines_match_tail() {
        let (file, long) = (tempfile::NamedTempFile::new().unwrap(), "x".repeat(40_000) + "\n");
        for (text, count, expected) in [
            ("a\nb\nc\n", 2, "b\nc\n"),
            ("a\nb\nc", 1, "c"),
            ("a\n\n", 1, "\n"),
            ("a\nb\n", 9, "a\nb\n"),
            ("a\n", 0, ""),
            ("", 1, ""),
            (&format!("a\n{long}b\n"), 2, &format!("{long}b\n")),
        ] {
            let mut output = Vec::new();
            fs::write(&file, text).unwrap();
            copy_and_follow(file.path(), Some(count), &mut output, || false).unwrap();
            assert_eq!(output, expected.as_bytes());
        }
    }

    #[test]
    fn last_line_is_plain_text() {
        let file = tempfile::NamedTempFile::new().unwrap();
        for (text, expected) in [
            ("a\n\x1b[31mError:\x1b[0m\tno\x07 data\r\n\n", Some("Error: no data")),
            ("10%\r20%\x1b[K\npeermon: the job was cancelled\n", Some("20%")),
            ("rank 0 exited on signal 11\n--------\n", Some("rank 0 exited on signal 11")),
            ("\x1b]0;title\x07\n", None),
        ] {
            fs::write(&file, text).unwrap();
            assert_eq!(last_line(file.path(), 0..text.len() as u64).as_deref(), expected);
        }
    }

    #[test]
    fn missing_or_non_regular_log_file_is_an_error() {
        for (path, expected) in [("/nowhere/log", "No such file"), ("/dev/zero", "not a regular file")] {
            let message = copy_and_follow(Path::new(path), Some(1), &mut Vec::new(), || false).unwrap_err().to_string();
            assert!(message.contains(path) && message.contains(expected), "{message}");
        }
    }
}
