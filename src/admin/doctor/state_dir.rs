//! Lets `peermon doctor` check that a running daemon can write to its state directory, where it saves the history and
//! any drain (an order to send this host no new work).

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use nix::sys::statvfs::{FsFlags, statvfs};

use super::input::DoctorInput;
use super::timeout::with_timeout;
use crate::config::Environment;
use crate::config::paths::{SERVICE_STATE_DIR, state_dir};
use crate::os::shell;

/// With less free space than this, the next save is likely to fail.
const FREE_BYTES_MIN: u128 = 64 << 10;

/// The problem with the daemon's state directory and its fix, if there is one.
pub(super) fn find_state_dir_problem(input: &DoctorInput) -> Option<(String, String)> {
    let service_state_folder = Some(PathBuf::from(SERVICE_STATE_DIR)).filter(|dir| dir.exists());
    let environment = Environment { service_state_folder, ..input.environment.clone() };
    let dir = state_dir(input.daemon_scope, &environment, input.uid);
    let uid = input.uid;

    let description = format!("its state directory {}", dir.display());
    let (problem, fix) = with_timeout(move || diagnose_state_dir(&dir, uid))
        .unwrap_or_else(|| Some(("does not respond", "check the file server (df; mount | grep nfs)".to_owned())))?;
    Some((format!("{description} {problem}, so drains and history are lost at a restart"), fix))
}

fn diagnose_state_dir(dir: &Path, uid: u32) -> Option<(&'static str, String)> {
    // Check the nearest existing ancestor, because the daemon creates the directory only when it first saves.
    let (dir, metadata) = dir.ancestors().find_map(|dir| Some((dir, fs::metadata(dir).ok()?)))?;
    let file_system = statvfs(dir).ok()?;
    let quoted_dir = shell::quote_path(dir);

    let free_bytes = u128::from(file_system.blocks_available()) * u128::from(file_system.fragment_size());
    // Some file systems report no size or no inode count.
    let is_full = (file_system.blocks() > 0 && free_bytes < FREE_BYTES_MIN)
        || (file_system.files() > 0 && file_system.files_available() == 0);
    let write_bits = if metadata.uid() == uid { 0o200 } else { 0o022 };

    if file_system.flags().contains(FsFlags::ST_RDONLY) {
        Some(("is read-only", format!("remount it read-write; findmnt -T {quoted_dir} shows the file system")))
    } else if is_full {
        Some(("is full", format!("free some disk space; see df -h {quoted_dir} and df -i {quoted_dir}")))
    } else if uid != 0 && metadata.mode() & write_bits == 0 {
        Some(("is not writable", format!("give the daemon's user write access; see ls -ld {quoted_dir}")))
    } else {
        None
    }
}
