//! Occasional warnings and reminders, rate-limited through files in the user's state directory.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use crate::client::Client;
use crate::config::Environment;
use crate::facts::{Gpus, HostFlags};
use crate::model::HostView;
use crate::os::clock;
use crate::os::fs::atomic_file;
use crate::os::process::privileges;

const SECONDS_PER_DAY: u64 = 24 * 60 * 60;

/// Exists once the user no longer needs [`launcher_logins_reminder`].
const LOGINS_REMINDER_FILE: &str = "told-logins";

/// Warns once a day that the network has no key. Stays silent if the time of the warning cannot be saved.
pub(crate) fn missing_cluster_key_warning(client: &mut Client, environment: &Environment) -> Option<String> {
    let last_warning_file = environment.state_folder.as_ref()?.join("peermon/told-open");
    let now = clock::wall_seconds();
    if !is_warning_due(&last_warning_file, now) {
        return None;
    }

    let status = client.status().ok().filter(|status| !status.keyed)?;
    fs::create_dir_all(last_warning_file.parent()?)
        .and_then(|()| atomic_file::write_unsynced(&last_warning_file, now.to_string()))
        .ok()?;

    Some(format!(
        "this network is open: anyone who can reach UDP port {} can join it and send false metrics; \
         run 'peermon status' to see how to add a key (shown once a day)",
        status.port
    ))
}

/// Warns once that some hosts run an older version that reports fewer metrics.
pub(crate) fn old_version_hosts_warning(hosts: &[HostView], environment: &Environment) -> Option<String> {
    let available: Vec<&HostView> = hosts.iter().filter(|host| host.state.is_available()).collect();
    let outdated_host_count = available
        .iter()
        .filter(|host| !HostFlags::are_reported_by_host(host) && Gpus::from_host(host).is_none())
        .count();
    if outdated_host_count == 0 || outdated_host_count == available.len() {
        return None;
    }

    if !claim_single_showing(environment, "told-silent") {
        return None;
    }
    Some(format!(
        "{outdated_host_count} of {} hosts run an older peermon and do not report GPUs, users or free disk space (shown once)",
        available.len()
    ))
}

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
    // `is_warning_due` is needed here only for its check of the owner.
    if file.exists() || !is_warning_due(&file, clock::wall_seconds()) {
        return false;
    }
    fs::create_dir_all(directory).and_then(|()| atomic_file::write_unsynced(&file, "")).is_ok()
}

/// Whether a day has passed and this user owns the directory. Under sudo it may belong to another user.
fn is_warning_due(last_warning_file: &Path, now: u64) -> bool {
    let owner = last_warning_file.ancestors().skip(1).find_map(|dir| fs::metadata(dir).ok()).map(|dir| dir.uid());
    let last_warned_at: Option<u64> =
        fs::read_to_string(last_warning_file).ok().and_then(|last_warned_at| last_warned_at.parse().ok());
    // Setting the clock back must not suppress the warning.
    owner == Some(privileges::current_uid())
        && last_warned_at.is_none_or(|last_warned_at| now.abs_diff(last_warned_at) >= SECONDS_PER_DAY)
}
