//! The diagnostic checks of `peermon doctor`.
//!
//! `input` collects the state of the host, `check` names the checks, and each other module evaluates a group of them.
#![allow(clippy::disallowed_methods, reason = "I/O layer: uses clocks, threads and the environment")]

mod address;
pub mod check;
mod daemon;
mod files;
mod firewall;
mod hosts;
mod input;
mod libc;
mod metrics;
mod networks;
mod reachability;
mod sensors;
mod sharing;
mod state_dir;
mod timeout;

use crate::cli::console::Console;
use crate::cli::render::doctor::Finding;
use crate::config::client::{DaemonPortOrSocket, EnvVariableError};
use crate::model::HostName;
use check::DoctorCheck;
use input::DoctorInput;

/// The reason for skipping checks that need a daemon.
const NO_DAEMON_MESSAGE: &str = "no daemon answers";

/// Items listed in a message; the rest are only counted.
const LISTED_ITEMS_MAX: usize = 3;

/// The results of all checks.
pub(crate) struct DoctorReport {
    /// The name that the daemon advertises, if one answered.
    pub host: Option<HostName>,
    pub findings: Vec<Finding>,
}

/// Runs all checks on the daemon that `target` selects. If none answers, `private` selects the user's configuration
/// instead of the system's.
pub(crate) fn diagnose(
    target: DaemonPortOrSocket,
    private: bool,
    console: &Console,
) -> Result<DoctorReport, EnvVariableError> {
    let (mut input, client) = DoctorInput::collect(target, private, console)?;

    // Run the slow checks while the daemon probes its peers.
    let config_files = files::read(&input);
    let sshd_finding = metrics::check_sshd(&input, &config_files);
    let client_port = daemon::check_client_port(&input);
    input.wait_for_probe(client);

    let run_check = |check| match check {
        DoctorCheck::Daemon => daemon::check_daemon(&input),
        DoctorCheck::Files => files::check_files(&input, &config_files),
        DoctorCheck::Address => address::check_address(&input, &config_files),
        DoctorCheck::Reachability => reachability::check_reachability(&input),
        DoctorCheck::Seeds => reachability::check_seeds(&input),
        DoctorCheck::Duplicates => hosts::check_duplicate_hosts(&input),
        DoctorCheck::MixedVersions => hosts::check_mixed_versions(&input),
        DoctorCheck::Drops => metrics::check_dropped_datagrams(&input),
        DoctorCheck::Metrics => metrics::check_metrics(&input),
        DoctorCheck::Sensors => sensors::check_sensors(&input),
        DoctorCheck::Sshd => sshd_finding.clone(),
        DoctorCheck::Key => files::check_key(&input, &config_files),
        DoctorCheck::ClientPort => client_port.clone(),
    };

    // If the daemon is reached through a user's shared network, the checks that only its owner can make are skipped,
    // and a failure to connect gets a hint about sharing.
    let findings = DoctorCheck::ALL
        .map(|check| sharing::shared_network_finding(&input, check).unwrap_or_else(|| run_check(check)));
    let findings = findings
        .into_iter()
        .chain(sharing::check_membership(&input))
        .chain(networks::check_networks(&input))
        .chain(libc::check_libc())
        .collect();
    Ok(DoctorReport { host: input.running_daemon.ok().map(|running_daemon| running_daemon.status.name), findings })
}

/// Lists the first few items and counts the rest.
fn abbreviated_list(items: &[String]) -> String {
    match items.len().saturating_sub(LISTED_ITEMS_MAX) {
        0 => items.join(", "),
        remaining => format!("{} and {remaining} more", items[..LISTED_ITEMS_MAX].join(", ")),
    }
}
