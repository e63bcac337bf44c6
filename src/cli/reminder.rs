//! Occasional warnings about the network, rate-limited through files in the user's state directory.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use crate::client::Client;
use crate::config::Environment;
use crate::facts::{Gpus, Traits};
use crate::model::HostView;
use crate::os::clock;
use crate::os::fs::atomic_file;
use crate::os::process::privileges;

const DAY: u64 = 24 * 60 * 60;

/// Warns once a day that the network has no key. Stays silent if the time of the warning cannot be saved.
pub(crate) fn of_an_open_network(client: &mut Client, environment: &Environment) -> Option<String> {
    let told = environment.state_folder.as_ref()?.join("peermon/told-open");
    let now = clock::wall_seconds();
    if !is_due(&told, now) {
        return None;
    }
    let status = client.status().ok().filter(|status| !status.keyed)?;
    fs::create_dir_all(told.parent()?).and_then(|()| atomic_file::pass(&told, now.to_string())).ok()?;
    Some(format!(
        "this network is open: anyone who can reach UDP port {} can join it and send false metrics; \
         run 'peermon query --status' to see how to add a key (shown once a day)",
        status.port
    ))
}

/// Warns once that some hosts run an older version that reports fewer metrics.
pub(crate) fn of_silent_hosts(hosts: &[HostView], environment: &Environment) -> Option<String> {
    let living: Vec<&HostView> = hosts.iter().filter(|host| host.state.is_offered()).collect();
    let silent = living.iter().filter(|host| !Traits::are_told_by(host) && Gpus::of(host).is_none()).count();
    if silent == 0 || silent == living.len() {
        return None;
    }
    let told = environment.state_folder.as_ref()?.join("peermon/told-silent");
    if told.exists() || !is_due(&told, clock::wall_seconds()) {
        return None;
    }
    fs::create_dir_all(told.parent()?).and_then(|()| atomic_file::pass(&told, "")).ok()?;
    Some(format!(
        "{silent} of {} hosts run an older peermon and do not report GPUs, users or free disk space (shown once)",
        living.len()
    ))
}

/// Whether a day has passed and this user owns the directory. Under sudo it may belong to another user.
fn is_due(told: &Path, now: u64) -> bool {
    let owner = told.ancestors().skip(1).find_map(|folder| fs::metadata(folder).ok()).map(|folder| folder.uid());
    let last: Option<u64> = fs::read_to_string(told).ok().and_then(|last| last.parse().ok());
    // Setting the clock back must not suppress the warning.
    owner == Some(privileges::own_uid()) && last.is_none_or(|last| now.abs_diff(last) >= DAY)
}
