//! Sends one request of `peermon net` to many hosts over ssh, and reports the ones that failed.

use std::ffi::OsString;
use std::time::Duration;

use super::error::HostError;
use super::parallel;
use super::remote::{RemoteReply, RemoteRequest, SshTransport};
use super::store::{DataDir, SavedNetwork};
use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::config::ssh_hosts::SshHost;
use crate::config::values::Count;

/// Default number of concurrent sessions: about one second of key exchanges on two cores.
const DEFAULT_PARALLEL_SSH_JOBS: usize = 16;

/// Upper limit on concurrent sessions; each needs a process and its pipes.
const PARALLEL_SSH_JOBS_MAX: usize = 128;

/// Timeout for a session that copies nothing. It allows for a host that is swapping.
pub(super) const REQUEST_TIMEOUT: Duration = Duration::from_secs(40);

/// The ssh options of one invocation.
pub(crate) struct SshOptions {
    pub program: OsString,
    /// The login name for hosts that are given without one.
    pub user: Option<String>,
    /// If empty, the arguments saved with the network apply.
    pub ssh_args: Vec<OsString>,
    pub jobs: Option<Count>,
}

impl SshOptions {
    pub(super) fn transport(&self, network: &SavedNetwork) -> SshTransport {
        let saved_ssh_args = || network.ssh_args.iter().map(OsString::from).collect();
        SshTransport {
            program: self.program.clone(),
            args: if self.ssh_args.is_empty() { saved_ssh_args() } else { self.ssh_args.clone() },
            jobs: self.jobs.map_or(DEFAULT_PARALLEL_SSH_JOBS, |Count(jobs)| (jobs as usize).min(PARALLEL_SSH_JOBS_MAX)),
        }
    }
}

/// Loads the saved network, which must exist.
pub(super) fn load_existing_network(data_dir: &DataDir) -> Result<SavedNetwork, Failure> {
    let network = data_dir.load_network()?;
    if network.hosts.is_empty() {
        if let Some(owner) = super::sharing::joined_network_owner() {
            let message = format!("you use the network of {owner}, which only {owner} can manage");
            return Err(Failure::new(
                Exit::Usage,
                message,
                "'peermon status' and 'peermon query --all' show its state",
            ));
        }
        return Err(Failure::new(Exit::Usage, "there is no network yet", "create one with peermon net up HOST..."));
    }
    Ok(network)
}

/// A host and the result of its request.
type HostOutcome<'a> = (&'a SshHost, Result<RemoteReply, HostError>);

/// Sends `request` to all `hosts`; `label` names the progress line. Fails as a whole only if ssh cannot be started.
pub(super) fn send_to_all_hosts<'a>(
    hosts: &'a [SshHost],
    request: &RemoteRequest,
    transport: &SshTransport,
    label: &str,
    console: &Console,
) -> Result<Vec<HostOutcome<'a>>, Failure> {
    let outcomes = parallel::map(hosts, transport.jobs, (console, label), |host| transport.send(host, request));
    if let Some(error) = outcomes.iter().filter_map(|result| result.as_ref().err()).find(|error| error.is_local_error())
    {
        return Err(Failure::new(Exit::Failed, error.message(), error.hint(&hosts[0])));
    }
    Ok(hosts.iter().zip(outcomes).collect())
}

/// The hosts that failed, with their errors.
pub(super) fn failed_hosts_with_errors<'a>(outcomes: &'a [HostOutcome<'a>]) -> Vec<(&'a SshHost, &'a HostError)> {
    outcomes.iter().filter_map(|(host, result)| Some((*host, result.as_ref().err()?))).collect()
}

/// Prints a host's error and hint.
pub(super) fn report_failure(console: &Console, host: &SshHost, error: &HostError) {
    console.print_failure(&Failure::new(Exit::Partial, format_args!("{host}: {}", error.message()), error.hint(host)));
}

/// The command's summary error, if any of the `total` hosts failed.
pub(super) fn summarise_failures(failed: &[(&SshHost, &HostError)], total: usize, hint: &str) -> Option<Failure> {
    if failed.is_empty() {
        return None;
    }

    let unreachable_count = failed.iter().filter(|(_, error)| error.is_unreachable()).count();
    let exit = if unreachable_count == total { Exit::Network } else { Exit::Partial };
    let names: Vec<String> = failed.iter().map(|(host, _)| host.to_string()).collect();
    let message = format!(
        "{} of {total} {} failed: {}",
        failed.len(),
        if total == 1 { "host" } else { "hosts" },
        names.join(", ")
    );
    Some(Failure::new(exit, message, hint))
}
