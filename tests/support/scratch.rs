//! Temporary directories in which programs can run. Hardened machines mount /tmp with `noexec`.

use std::env;
use std::path::Path;

use nix::sys::statvfs::{FsFlags, statvfs};
use tempfile::TempDir;

/// A new directory for scripts and libraries. The target directory comes last, because a socket's path must be short.
/// Its path has no symbolic links, so that it equals the working directory that a program reports.
pub fn executable_tempdir() -> TempDir {
    [env::temp_dir(), "/var/tmp".into(), env!("CARGO_TARGET_TMPDIR").into()]
        .into_iter()
        .filter_map(|parent| parent.canonicalize().ok())
        .filter(|parent| allows_execution(parent))
        .find_map(|parent| tempfile::tempdir_in(parent).ok())
        .expect("set TMPDIR to a writable directory that is not mounted noexec")
}

pub fn allows_execution(directory: &Path) -> bool {
    statvfs(directory).is_ok_and(|mount| !mount.flags().contains(FsFlags::ST_NOEXEC))
}
