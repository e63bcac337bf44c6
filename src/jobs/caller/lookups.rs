//! Lets a detached job outlast an outage of the name service or the user directory, which would cost it its environment.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::Path;
use std::thread;
use std::time::Duration;

use crate::cli::exit::{Exit, Failure};
use crate::launch::launcher::{Launcher, LoginAccount, SshConnection};
use crate::launch::lookup_history::{LookupHistory, RETRY_PAUSE};
use crate::launch::reserve::attempts::Connection;
use crate::launch::ssh::route::{NameStatus, Route};
use crate::model::{HostView, NodeId};
use crate::os::clock;
use crate::os::net::resolver::PendingNameLookups;
use crate::os::process::privileges;

/// It covers two of glibc's retries, which come every 5 s, and leaves most of a grant for the login.
pub(super) const NAME_TIMEOUT: Duration = Duration::from_secs(12);

/// The only name in the history of the user directory.
const OWN_ACCOUNT: &str = "self";

/// The lookups of one queue.
pub(crate) struct Lookups {
    pub names: LookupHistory,
    pub accounts: LookupHistory,
}

impl Lookups {
    pub fn at(directory: &Path) -> Self {
        Self { names: LookupHistory(directory.join("names")), accounts: LookupHistory(directory.join("accounts")) }
    }

    pub(super) fn record_successes(&self, connection: &mut Connection) {
        let Some(ssh) = &mut connection.ssh else { return };
        if ssh.name_status == NameStatus::Verified {
            self.names.record_success(connection.host.name.as_str());
        }
        if matches!(ssh.account(), LoginAccount::Own | LoginAccount::Other(_)) {
            self.accounts.record_success(OWN_ACCOUNT);
        }
    }

    /// Completes the connections that await a lookup. Returns the hosts that the job should ask again later.
    pub(super) fn wait_for_names(
        &self,
        launcher: &Launcher<'_>,
        connections: &mut [Connection],
        may_postpone: bool,
    ) -> Vec<(NodeId, Failure)> {
        let mut names = Vec::new();
        for Connection { host, ssh, .. } in connections.iter_mut() {
            if let Some(ssh) = ssh
                && ssh.awaits_lookup
                && !matches!(ssh.account(), LoginAccount::Other(_))
            {
                names.push(host.name.to_string());
            }
        }
        let started_at = clock::now();
        let answers = resolve_with_retry(&names);
        let waited = clock::now().since(started_at);

        let mut failures = Vec::new();
        for Connection { host, ssh, .. } in
            connections.iter().filter(|connection| names.contains(&connection.host.name.to_string()))
        {
            let name = host.name.as_str();
            if let Some(addresses) = answers.get(name) {
                if !addresses.iter().any(|address| host.addresses.contains(address)) {
                    self.names.record_slow_mismatch(name, waited);
                }
            } else if self.names.record_failure(name, waited) && may_postpone {
                let reason = ssh.as_ref().and_then(|ssh| ssh.distrust_reason.as_ref());
                failures.extend(reason.map(|reason| (host.id, Failure::new(Exit::Network, reason, ""))));
            }
        }
        if !failures.is_empty() {
            return failures;
        }
        probe_after_lookup(launcher, connections, &answers)
    }

    /// Returns the hosts that a queued job should ask again later, because the account of the login is unknown.
    pub(super) fn check_accounts(&self, connections: &mut [Connection]) -> Vec<(NodeId, Failure)> {
        for Connection { host, ssh, .. } in connections {
            let Some(ssh) = ssh else { continue };
            let account = ssh.account();
            if self.should_wait_for_account(&account, ssh)
                && let Some(reason) = account.problem()
            {
                // Every other host would fail at once, too.
                thread::sleep(RETRY_PAUSE);
                return vec![(host.id, Failure::new(Exit::Network, reason, ""))];
            }
        }
        Vec::new()
    }

    fn should_wait_for_account(&self, account: &LoginAccount, ssh: &SshConnection) -> bool {
        if matches!(account, LoginAccount::Own | LoginAccount::Other(_)) {
            return false;
        }
        if self.accounts.record_failure(OWN_ACCOUNT, Duration::ZERO) {
            return true;
        }
        if *account == LoginAccount::UnknownToUs || !self.accounts.has_worked() {
            return false;
        }

        // However long the outage, ssh can log in only once it has ended, and then the job can have its environment.
        privileges::name_of_user(privileges::current_uid()).is_none() || !ssh.command.effective_config().has_failed
    }
}

/// Omits the names that get no answer.
fn resolve_with_retry(names: &[String]) -> BTreeMap<String, Vec<IpAddr>> {
    let deadline = clock::now().after(NAME_TIMEOUT);
    let mut answers: BTreeMap<_, _> = PendingNameLookups::start(names).definite_answers(NAME_TIMEOUT).collect();

    let missing: Vec<&String> = names.iter().filter(|name| !answers.contains_key(*name)).collect();
    if !missing.is_empty() && clock::now().after(RETRY_PAUSE) < deadline {
        thread::sleep(RETRY_PAUSE);
        answers.extend(PendingNameLookups::start(missing).definite_answers(deadline.since(clock::now())));
    }
    answers
}

/// Returns the hosts whose sshd does not answer.
fn probe_after_lookup(
    launcher: &Launcher<'_>,
    connections: &mut [Connection],
    answers: &BTreeMap<String, Vec<IpAddr>>,
) -> Vec<(NodeId, Failure)> {
    let find_route =
        |host: &HostView| Route::with_lookup(launcher.login(), host, || answers.get(host.name.as_str()).cloned());
    let mut failures = Vec::new();
    for Connection { host, ssh, .. } in connections {
        if !ssh.as_ref().is_some_and(|ssh| ssh.awaits_lookup) {
            continue;
        }

        // This frees its place in the pool of connections.
        *ssh = None;
        match launcher.probe_routes(&[host], false, find_route) {
            Ok(destination) => *ssh = destination.ssh,
            Err(failure) => failures.push((host.id, failure)),
        }
    }
    failures
}
