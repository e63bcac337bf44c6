//! Reminders that are shown once. Files in the user's state directory record them.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use crate::config::Environment;
use crate::os::fs::atomic_file;
use crate::os::process::privileges;

/// Exists once the user no longer needs [`launcher_logins_reminder`].
const LOGINS_REMINDER_FILE: &str = "told-logins";

/// Reminds the user once that a launcher's ssh cannot ask questions. mpirun then hangs without a message.
pub(crate) fn launcher_logins_reminder(environment: &Environment) -> Option<&'static str> {
    let reminder = "launchers such as mpirun need logins without a prompt; \
                    run 'peermon ssh-config prepare' to check yours (shown once)";
    claim_single_showing(environment, LOGINS_REMINDER_FILE).then_some(reminder)
}

/// Suppresses [`launcher_logins_reminder`] for a user who has checked their logins.
pub(crate) fn dismiss_launcher_logins_reminder(environment: &Environment) {
    claim_single_showing(environment, LOGINS_REMINDER_FILE);
}

/// Creates the file that records a reminder. Returns false if it exists, or cannot be created.
fn claim_single_showing(environment: &Environment, file_name: &str) -> bool {
    let Some(state) = &environment.state_folder else { return false };
    let directory = state.join("peermon");
    let file = directory.join(file_name);
    if file.exists() || !is_in_own_directory(&file) {
        return false;
    }
    fs::create_dir_all(directory).and_then(|()| atomic_file::write_unsynced(&file, "")).is_ok()
}

/// Under sudo, the state directory may belong to another user.
fn is_in_own_directory(file: &Path) -> bool {
    let owner = file.ancestors().skip(1).find_map(|dir| fs::metadata(dir).ok()).map(|dir| dir.uid());
    owner == Some(privileges::current_uid())
}
