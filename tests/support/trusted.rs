//! Temporary directories that pass the ownership check on programs in facts.d.

use std::env;
use std::fs::{self, Permissions};
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};

use nix::unistd::geteuid;
use tempfile::TempDir;

/// A new directory whose ancestors only root and this user can write to. The target directory does not qualify if the
/// clone is below /tmp or was made with umask 002. `None` means that the test is skipped.
pub fn trusted_tempdir() -> Option<TempDir> {
    let user_dirs = ["XDG_RUNTIME_DIR", "HOME"].into_iter().filter_map(env::var_os).map(PathBuf::from);
    let created = user_dirs
        .chain([env!("CARGO_TARGET_TMPDIR").into(), "/var/lib".into()])
        .filter_map(|parent| parent.canonicalize().ok())
        .filter(|parent| parent.ancestors().all(is_trusted))
        .filter(|parent| super::scratch::allows_execution(parent))
        .find_map(|parent| tempfile::Builder::new().permissions(Permissions::from_mode(0o700)).tempdir_in(parent).ok());
    if created.is_none() {
        super::skip::because("needs a home or runtime directory that other users cannot write to");
    }
    created
}

fn is_trusted(directory: &Path) -> bool {
    fs::metadata(directory)
        .is_ok_and(|metadata| [0, geteuid().as_raw()].contains(&metadata.uid()) && metadata.mode() & 0o022 == 0)
}
