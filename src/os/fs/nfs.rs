//! Sees what other hosts have just written to a shared directory.
//!
//! An NFS client caches the names in a directory, including missing ones, and the attributes of files, for up to a minute.
//! Opening a directory or a file makes it ask the server ("Close-to-open cache consistency" in nfs(5)).

use std::fs::{self, File, Metadata, ReadDir};
use std::io::{self, ErrorKind};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use nix::libc;

/// Runs `operation`, and again with a revalidated directory if it does not find `path`.
pub fn confirm_missing<'a, T>(path: &'a Path, operation: impl Fn(&'a Path) -> io::Result<T>) -> io::Result<T> {
    match operation(path) {
        Err(error) if error.kind() == ErrorKind::NotFound && revalidate_parent(path) => operation(path),
        result => result,
    }
}

/// Discards the outdated names in the directory of `path`. Returns false if that directory cannot be opened.
pub fn revalidate_parent(path: &Path) -> bool {
    path.parent().is_some_and(|directory| confirm_missing(directory, open_directory).is_ok())
}

/// Discards the outdated names in `directory` and above it, since any of those directories may have been replaced.
pub fn revalidate_ancestors(directory: &Path) {
    if let Some(parent) = directory.parent() {
        revalidate_ancestors(parent);
    }
    let _ = open_directory(directory);
}

/// Like [`Path::exists`], but a negative answer is current.
#[must_use]
pub fn exists(path: &Path) -> bool {
    confirm_missing(path, fs::metadata).is_ok()
}

/// Like [`fs::read`].
pub fn read(path: &Path) -> io::Result<Vec<u8>> {
    confirm_missing(path, fs::read)
}

/// Like [`fs::read_dir`].
pub fn read_dir(path: &Path) -> io::Result<ReadDir> {
    confirm_missing(path, fs::read_dir)
}

/// Like [`fs::metadata`], with the current size and mode of a readable file.
pub fn metadata(path: &Path) -> io::Result<Metadata> {
    let cached = confirm_missing(path, fs::metadata)?;
    // Opening a pipe or a device has side effects.
    if cached.is_file()
        && let Ok(file) = File::open(path)
    {
        return file.metadata();
    }
    Ok(cached)
}

fn open_directory(path: &Path) -> io::Result<File> {
    let path = if path.is_empty() { Path::new(".") } else { path };
    File::options().read(true).custom_flags(libc::O_DIRECTORY).open(path)
}
