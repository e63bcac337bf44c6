//! Whether stderr is systemd's journal, which then takes a priority before each line (sd-daemon(3)).

use std::ffi::OsStr;
use std::io;
use std::os::fd::AsFd;

use nix::sys::stat::fstat;

/// Whether stderr is the stream named by `JOURNAL_STREAM`. The variable alone is not enough, because a shell that
/// redirects stderr still passes it on.
#[must_use]
pub fn is_stderr(journal_stream: Option<&OsStr>) -> bool {
    journal_stream.is_some_and(|stream| names(stream, io::stderr()))
}

/// Whether `DEVICE:INODE` is that of `stream`.
fn names(device_and_inode: &OsStr, stream: impl AsFd) -> bool {
    let named = || {
        let (device, inode) = device_and_inode.to_str()?.split_once(':')?;
        Some((device.parse().ok()?, inode.parse().ok()?))
    };
    let is = fstat(stream).ok().map(|file| (file.st_dev, file.st_ino));
    is.is_some() && is == named()
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::MetadataExt;

    use super::*;

    #[test]
    fn a_stream_is_known_by_its_device_and_inode() {
        let file = tempfile::tempfile().unwrap();
        let (device, inode) = (file.metadata().unwrap().dev(), file.metadata().unwrap().ino());
        let is = |text: String| names(OsStr::new(&text), &file);
        assert!(is(format!("{device}:{inode}")));
        for other in [
            format!("{device}:{}", inode + 1),
            format!("{}:{inode}", device + 1),
            String::new(),
            ":".into(),
            "x:y".into(),
        ] {
            assert!(!is(other.clone()), "{other}");
        }
        assert!(!is_stderr(None));
    }
}
