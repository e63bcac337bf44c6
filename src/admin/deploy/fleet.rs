//! Sends one request to many hosts and reports the ones that failed.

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
const JOBS: usize = 16;

/// Upper limit on concurrent sessions; each needs a process and its pipes.
const JOBS_MAX: usize = 128;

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
        let saved = || network.ssh_args.iter().map(OsString::from).collect();
        SshTransport {
            program: self.program.clone(),
            args: if self.ssh_args.is_empty() { saved() } else { self.ssh_args.clone() },
            jobs: self.jobs.map_or(JOBS, |Count(jobs)| (jobs as usize).min(JOBS_MAX)),
        }
    }
}

/// Loads the saved network, which must exist.
pub(super) fn existing(folder: &DataDir) -> Result<SavedNetwork, Failure> {
    let network = folder.network()?;
    if network.hosts.is_empty() {
        return Err(Failure::new(Exit::Usage, "there is no network yet", "create one with peermon net up HOST..."));
    }
    Ok(network)
}

/// A host and the result of its request.
type HostOutcome<'a> = (&'a SshHost, Result<RemoteReply, HostError>);

/// Sends `request` to all `hosts`; `what` labels the progress line. Fails as a whole only if ssh cannot be started.
pub(super) fn ask_all<'a>(
    hosts: &'a [SshHost],
    request: &RemoteRequest,
    access: &SshTransport,
    what: &str,
    console: &Console,
) -> Result<Vec<HostOutcome<'a>>, Failure> {
    let asked = parallel::each(hosts, access.jobs, (console, what), |host| access.ask(host, request));
    if let Some(error) = asked.iter().filter_map(|answer| answer.as_ref().err()).find(|error| error.is_local()) {
        return Err(Failure::new(Exit::Failed, error.what(), error.hint(&hosts[0])));
    }
    Ok(hosts.iter().zip(asked).collect())
}

/// The hosts that failed, with their errors.
pub(super) fn failures<'a>(asked: &'a [HostOutcome<'a>]) -> Vec<(&'a SshHost, &'a HostError)> {
    asked.iter().filter_map(|(host, answer)| Some((*host, answer.as_ref().err()?))).collect()
}

/// Prints a host's error and hint.
pub(super) fn report_failure(console: &Console, host: &SshHost, error: &HostError) {
    console.fail(&Failure::new(Exit::NotAll, format_args!("{host}: {}", error.what()), error.hint(host)));
}

/// The command's summary error, if any of the `all` hosts failed.
pub(super) fn summarise_failures(failed: &[(&SshHost, &HostError)], all: usize, hint: &str) -> Option<Failure> {
    if failed.is_empty() {
        return None;
    }
    let unreached = failed.iter().filter(|(_, error)| error.is_unreached()).count();
    let exit = if unreached == all { Exit::Network } else { Exit::NotAll };
    let names: Vec<String> = failed.iter().map(|(host, _)| host.to_string()).collect();
    let what =
        format!("{} of {all} {} failed: {}", failed.len(), if all == 1 { "host" } else { "hosts" }, names.join(", "));
    Some(Failure::new(exit, what, hint))
}
