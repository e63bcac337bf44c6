//! Whether stderr is systemd's journal, which then takes a priority before each line (sd-daemon(3)).

use std::ffi::OsStr;
use std::io;
use std::os::fd::AsFd;

use nix::sys::stat::fstat;

/// Whether stderr is the stream named by `JOURNAL_STREAM`. The variable alone is not enough, because a shell that
/// redirects stderr still passes it on.
#[must_use]
pub fn is_stderr_journal_stream(journal_stream: Option<&OsStr>) -> bool {
    journal_stream.is_some_and(|stream| matches_device_and_inode(stream, io::stderr()))
}

/// Whether `DEVICE:INODE` is that of `stream`.
fn matches_device_and_inode(device_and_inode: &OsStr, stream: impl AsFd) -> bool {
    let expected = || {
        let (device, inode) = device_and_inode.to_str()?.split_once(':')?;
        Some((device.parse().ok()?, inode.parse().ok()?))
    };
    let actual_device_and_inode = fstat(stream).ok().map(|file| (file.st_dev, file.st_ino));
    actual_device_and_inode.is_some() && actual_device_and_inode == expected()
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::MetadataExt;

    use super::*;

    #[test]
    fn journal_stream_is_identified_by_device_and_inode() {
        let file = tempfile::tempfile().unwrap();
        let (device, inode) = (file.metadata().unwrap().dev(), file.metadata().unwrap().ino());
        let matches_file = |text: String| matches_device_and_inode(OsStr::new(&text), &file);
        assert!(matches_file(format!("{device}:{inode}")));
        for other in [
            format!("{device}:{}", inode + 1),
            format!("{}:{inode}", device + 1),
            String::new(),
            ":".into(),
            "x:y".into(),
        ] {
            assert!(!matches_file(other.clone()), "{other}");
        }
        assert!(!is_stderr_journal_stream(None));
    }
}
