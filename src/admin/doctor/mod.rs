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
mod reachability;
mod sensors;
mod timeout;

use crate::cli::render::doctor::Finding;
use crate::config::client::{ClientLayer, VariableError};
use crate::model::HostName;
use check::DoctorCheck;
use input::CheckInput;

/// The reason for skipping checks that need a daemon.
const NO_DAEMON: &str = "no daemon answers";

/// The reason for skipping checks that need a checkup reply.
const OLD_DAEMON: &str = "the daemon is older than this peermon and does not support this check";

/// The reject reason for datagrams of wire version 1.
const OLDER_VERSION: &str = "older_version";

/// The results of all checks.
pub(crate) struct Report {
    /// The name that the daemon advertises, if one answered.
    pub host: Option<HostName>,
    pub findings: Vec<Finding>,
}

/// Runs all checks on the daemon that `target` selects. If none answers, `private` selects the user's configuration
/// instead of the system's.
pub(crate) fn diagnose(target: ClientLayer, private: bool) -> Result<Report, VariableError> {
    let (mut facts, client) = CheckInput::collect(target, private)?;
    // Run the slow checks while the daemon probes its peers.
    let read = files::read(&facts);
    let sshd = metrics::sshd(&facts, &read);
    let client_port = daemon::client_port(&facts);
    facts.finish(client);
    let findings = DoctorCheck::ALL.into_iter().map(|check| match check {
        DoctorCheck::Daemon => daemon::answers(&facts),
        DoctorCheck::Files => files::judge(&facts, &read),
        DoctorCheck::Address => address::judge(&facts, &read),
        DoctorCheck::Reached => reachability::reached(&facts),
        DoctorCheck::Seeds => reachability::seeds(&facts),
        DoctorCheck::Twins => hosts::twins(&facts),
        DoctorCheck::Mixture => hosts::mixture(&facts),
        DoctorCheck::Drops => metrics::drops(&facts),
        DoctorCheck::Figures => metrics::judge(&facts),
        DoctorCheck::Sensors => sensors::judge(&facts),
        DoctorCheck::Sshd => sshd.clone(),
        DoctorCheck::Key => files::key(&facts, &read),
        DoctorCheck::ClientPort => client_port.clone(),
    });
    let findings = findings.chain(libc::judge()).collect();
    Ok(Report { host: facts.running.ok().map(|running| running.status.name), findings })
}
