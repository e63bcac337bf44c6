//! State that survives a restart of the daemon.
//!
//! That state is a manual drain and the history of all hosts. This file handles unreadable state files for both.

pub(super) mod drain;
pub(super) mod history;
pub(super) mod history_feed;
pub(super) mod rename;

use std::path::Path;
use std::{fs, io};

use tracing::warn;

/// Larger than any state file that the daemon writes.
const FILE_SIZE_MAX: u64 = 64 << 20;

/// Reads a state file. An error means that the file exists but is unusable.
fn read(path: &Path) -> io::Result<Option<Vec<u8>>> {
    if let Err(error) = fs::symlink_metadata(path) {
        if error.kind() != io::ErrorKind::NotFound {
            warn!("cannot check for saved state in {}: {error}", path.display());
        }
        return Ok(None);
    }

    let file = fs::metadata(path)?;
    if !file.is_file() || file.len() > FILE_SIZE_MAX {
        return Err(io::Error::other(format!("not a regular file of at most {} MiB", FILE_SIZE_MAX >> 20)));
    }
    fs::read(path).map(Some)
}

/// Renames an unusable file to `NAME.unreadable.N`, with the first free N.
fn rename_unreadable_file(path: &Path) -> io::Result<()> {
    let mut names = (1..u32::MAX).map(|number| {
        let mut name = path.as_os_str().to_owned();
        name.push(format!(".unreadable.{number}"));
        name
    });
    let unused_path = names.find(|name| fs::symlink_metadata(name).is_err()).ok_or(io::ErrorKind::AlreadyExists)?;
    fs::rename(path, &unused_path)?;
    warn!("kept the unreadable file as {}", Path::new(&unused_path).display());
    Ok(())
}
