//! The reader for all text files that users write. It limits the size and decodes the content.

use std::fs::{File, OpenOptions};
use std::io::{self, Read};
use std::os::fd::AsRawFd;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use nix::libc;

use super::{atomic_file, nfs};
use crate::model::parse::text::{decode, decode_checked, encode_edited};

/// The largest text file: room for ten thousand long host names. Reading a device or the wrong file stops here.
pub const TEXT_FILE_BYTES_MAX: u64 = 4 << 20;

/// Which kinds of file may be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AllowedFileTypes {
    /// Any kind, including a pipe, which may block. For paths that the user chose.
    Any,
    /// Regular files only. For paths that another user controls and may replace at any moment.
    RegularOnly,
}

/// The path is neither a regular file nor a directory.
#[derive(Clone, Copy, Debug, thiserror::Error)]
#[error("it is a pipe, a socket or a device")]
pub struct NotRegularFile;

impl NotRegularFile {
    /// Whether this is the cause of `error`.
    #[must_use]
    pub fn is_cause_of(error: &io::Error) -> bool {
        error.get_ref().is_some_and(|inner| inner.is::<Self>())
    }
}

/// Reads and decodes the file at `path` if its kind is `allowed`.
pub fn read_text(path: &Path, allowed: AllowedFileTypes) -> io::Result<String> {
    read_text_from(match allowed {
        AllowedFileTypes::Any => nfs::confirm_missing(path, File::open)?,
        AllowedFileTypes::RegularOnly => nfs::confirm_missing(path, open_regular_file)?,
    })
}

/// Reads and decodes the file or pipe at `path`.
pub fn read(path: &Path) -> io::Result<String> {
    read_text(path, AllowedFileTypes::Any)
}

/// Like [`read`], but accepts invalid bytes anywhere. For files that the user cannot be asked to save again.
pub fn read_lossy(path: &Path) -> io::Result<String> {
    Ok(decode(&read_bytes(nfs::confirm_missing(path, File::open)?)?))
}

/// Reads and decodes an open file, such as standard input.
pub fn read_text_from(file: impl Read) -> io::Result<String> {
    decode_checked(&read_bytes(file)?).map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))
}

/// Atomically replaces the file at `path` with `text`, an edited copy of what [`read`] returned.
pub fn save_edited(path: &Path, text: &str) -> io::Result<()> {
    // A new file has no comments to keep.
    let original = open_regular_file(path).and_then(read_bytes).unwrap_or_default();
    atomic_file::replace(path, encode_edited(text, &original))
}

fn read_bytes(file: impl Read) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    file.take(TEXT_FILE_BYTES_MAX + 1).read_to_end(&mut bytes)?;
    if u64::try_from(bytes.len()).unwrap_or(u64::MAX) > TEXT_FILE_BYTES_MAX {
        return Err(io::Error::new(
            io::ErrorKind::FileTooLarge,
            format!("larger than {} MiB", TEXT_FILE_BYTES_MAX >> 20),
        ));
    }
    Ok(bytes)
}

/// Opens a regular file without a race: pins the inode with `O_PATH`, checks its type, then reopens it. This never blocks on a pipe
/// and never opens a device, which can have side effects.
fn open_regular_file(path: &Path) -> io::Result<File> {
    let path_only_handle = OpenOptions::new().read(true).custom_flags(libc::O_PATH).open(path)?;
    let metadata = path_only_handle.metadata()?;
    if !metadata.is_file() && !metadata.is_dir() {
        return Err(io::Error::new(io::ErrorKind::InvalidInput, NotRegularFile));
    }
    let flags = libc::O_NONBLOCK | libc::O_NOCTTY;
    OpenOptions::new().read(true).custom_flags(flags).open(format!("/proc/self/fd/{}", path_only_handle.as_raw_fd()))
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::symlink;
    use std::sync::atomic::{AtomicBool, Ordering};
    use std::thread;

    use super::*;

    /// The minimum number of reads with each outcome.
    const READ_ATTEMPTS_MIN: usize = 2_000;

    #[test]
    fn read_never_blocks_if_file_is_replaced_by_pipe() {
        let dir = tempfile::tempdir().unwrap();
        let [file, pipe, path, next] = ["file", "pipe", "machines.txt", "next"].map(|name| dir.path().join(name));
        fs::write(&file, "node1\n").unwrap();
        nix::unistd::mkfifo(&pipe, nix::sys::stat::Mode::S_IRWXU).unwrap();
        symlink(&file, &path).unwrap();
        let is_done = AtomicBool::new(false);
        let (mut accepted, mut rejected) = (0, 0);
        thread::scope(|scope| {
            let swap_targets = || {
                for target in [&file, &pipe, &file, Path::new("/dev/zero")].into_iter().cycle() {
                    if is_done.load(Ordering::Relaxed) {
                        return;
                    }
                    symlink(target, &next).unwrap();
                    fs::rename(&next, &path).unwrap();
                }
            };
            scope.spawn(swap_targets);
            while accepted < READ_ATTEMPTS_MIN || rejected < READ_ATTEMPTS_MIN {
                match read_text(&path, AllowedFileTypes::RegularOnly) {
                    Ok(text) => {
                        assert_eq!(text, "node1\n");
                        accepted += 1;
                    }
                    Err(error) => {
                        assert!(NotRegularFile::is_cause_of(&error), "{error}");
                        rejected += 1;
                    }
                }
            }
            is_done.store(true, Ordering::Relaxed);
        });
    }

    #[test]
    fn text_is_read_from_named_pipe() {
        let dir = tempfile::tempdir().unwrap();
        let pipe = dir.path().join("pipe");
        nix::unistd::mkfifo(&pipe, nix::sys::stat::Mode::S_IRWXU).unwrap();
        thread::scope(|scope| {
            scope.spawn(|| fs::write(&pipe, "node1\n").unwrap());
            assert_eq!(read_text(&pipe, AllowedFileTypes::Any).unwrap(), "node1\n");
        });
    }
}
