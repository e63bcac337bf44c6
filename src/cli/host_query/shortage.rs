//! The errors for too few eligible hosts.

use std::fmt;
use std::path::Path;

use super::HostQuery;
use crate::cli::daemon_commands::{self, LOOPBACK_ADVICE};
use crate::cli::exit::{Exit, Failure};
use crate::cli::host_table::{is_lone_collector, is_loopback_only_host};
use crate::client::{Client, DaemonLocation, DaemonSelector, HostTable, Port};
use crate::config::Environment;
use crate::config::paths::{SYSTEM_RUNTIME_DIR, socket_path};
use crate::config::values::Count;
use crate::model::{HostView, SeedState};
use crate::os::shell;
use crate::scheduler::placement::{ExclusionReason, Ranking, SelectionCriteria};

/// The numbers of hosts found and requested.
#[derive(Clone, Copy, Debug)]
pub(crate) struct HostCounts {
    /// Hosts that may be chosen.
    pub eligible: usize,
    /// Hosts that are listed or chosen.
    pub listed_host_count: usize,
    /// The fewest eligible hosts to accept if `--min` is not given. It is 0 for a listing that includes unavailable
    /// hosts.
    pub min_hosts: usize,
    /// The number of hosts that `-n` asks for. Listing fewer is an error only with `--strict`.
    pub requested: Option<usize>,
}

impl HostQuery {
    /// Fails if no host is eligible, or fewer than `--min` or `--strict` require.
    pub fn check_enough_hosts(
        &self,
        ranking: &Ranking<'_>,
        table: &HostTable,
        requested: Option<usize>,
    ) -> Result<(), Failure> {
        let eligible = ranking.eligible.len();
        let counts = HostCounts { eligible, listed_host_count: eligible, min_hosts: 1, requested };
        self.host_shortage_error(&counts, ranking, table).map_or(Ok(()), Err)
    }

    /// Like [`Self::check_enough_hosts`], but always requires `requested` hosts.
    pub fn require_requested_host_count(
        &self,
        ranking: &Ranking<'_>,
        table: &HostTable,
        requested: usize,
    ) -> Result<(), Failure> {
        self.check_enough_hosts(ranking, table, None)?;
        let eligible = ranking.eligible.len();
        if eligible >= requested {
            return Ok(());
        }

        let message = format!(
            "{eligible} of {requested} hosts are eligible ({}){}",
            summarize_exclusions(ranking),
            self.explain_filters(table)
        );
        Err(self.too_few_hosts_error(message, table))
    }

    /// The error for too few eligible hosts, with a hint that suits the daemon's state.
    pub fn too_few_hosts_error(&self, message: impl fmt::Display, table: &HostTable) -> Failure {
        // A table normally contains at least this host, which is missing while it has no address.
        let hint = if table.hosts.is_empty() && table.isolated {
            "this host has no address to advertise yet; run 'peermon status' for details".to_owned()
        } else if is_lone_collector(table) && self.expects_peers(table) {
            "no other host answers; if any is running, 'peermon doctor' shows why".to_owned()
        } else if is_lone_collector(table) {
            lone_collector_hint(table)
        } else if is_daemon_starting(table) {
            format!(
                "the daemon started {} s ago and has not found any peers yet; try again in a moment",
                table.up_seconds
            )
        } else if self.flags.explain {
            String::new()
        } else {
            "add --explain to see why each host is excluded".to_owned()
        };
        Failure::new(Exit::NoEligibleHost, message, hint)
    }

    /// Whether another host is in the daemon's history or among its seeds.
    fn expects_peers(&self, table: &HostTable) -> bool {
        let checkup = self.settings.request(&self.daemon, Client::checkup);
        self.known_hosts(table).hosts.len() > 1
            || checkup.is_ok_and(|answer| answer.reply.seeds.iter().any(|seed| seed.state != SeedState::Own))
    }

    /// The error to report if too few hosts were found.
    pub fn host_shortage_error(
        &self,
        counts: &HostCounts,
        ranking: &Ranking<'_>,
        table: &HostTable,
    ) -> Option<Failure> {
        let HostCounts { eligible, listed_host_count, min_hosts, requested } = *counts;
        let min_hosts = self.min.map_or(min_hosts, |Count(min)| min as usize);
        let exclusion_summary = || summarize_exclusions(ranking);

        if eligible == 0 && min_hosts > 0 {
            let message = format!("no host is eligible ({}){}", exclusion_summary(), self.explain_filters(table));
            return Some(self.too_few_hosts_error(message, table));
        }

        if eligible < min_hosts {
            let (subject, verb) = if eligible == 1 { ("1 host", "is") } else { (&*format!("{eligible} hosts"), "are") };
            let message = format!("{subject} {verb} eligible, fewer than --min {min_hosts} ({})", exclusion_summary());
            return Some(self.too_few_hosts_error(message, table));
        }

        let requested = if self.is_strict() { requested.unwrap_or(0) } else { 0 };
        if listed_host_count < requested {
            let message = format!(
                "{listed_host_count} {}, fewer than -n {requested}",
                if listed_host_count == 1 { "host" } else { "hosts" }
            );
            return Some(Failure::new(Exit::Partial, message, "omit --strict to accept fewer hosts"));
        }

        // An empty result is an error even if the minimum is 0.
        if listed_host_count == 0 {
            let message = if table.hosts.is_empty() { "no host is known" } else { "no host matches" };
            return Some(self.too_few_hosts_error(message, table));
        }
        None
    }

    /// A continuation line for each filter condition that excludes available hosts.
    fn explain_filters(&self, table: &HostTable) -> String {
        let criteria_without_filters = SelectionCriteria { filters: Vec::new(), ..self.criteria.clone() };
        let available_hosts: Vec<&HostView> =
            table.hosts.iter().filter(|host| criteria_without_filters.exclusion_reason(host).is_none()).collect();
        let summaries = self.criteria.filters.iter().flat_map(|filter| filter.mismatch_summaries(&available_hosts));
        summaries.map(|summary| format!("\n    {summary}")).collect()
    }
}

/// The hint for a collector, which accepts no work, that has never been connected to a lab.
fn lone_collector_hint(table: &HostTable) -> String {
    let peer_advice = if is_from_system_daemon(table) {
        let invite = shell::peermon_as_root("invite");
        format!("run '{invite}' on a host of your lab and '{}' here", shell::peermon_as_root("join HOST"))
    } else {
        "run 'peermon invite' on a host of your lab and 'peermon join HOST' here".to_owned()
    };
    let hint =
        format!("this collector has no peers yet; {peer_advice}, or restart this daemon without -c or host.collector");

    if table.isolated && is_loopback_only_host(table) {
        return format!("{hint}; {LOOPBACK_ADVICE}");
    }
    match daemon_commands::start_worker(table.hosts[0].port) {
        Some(command) => format!("{hint}; to add a worker on this machine: {command}"),
        None => hint,
    }
}

/// Whether the system's daemon sent `table`. A private daemon may run beside it, so their ids are compared.
fn is_from_system_daemon(table: &HostTable) -> bool {
    let socket = DaemonLocation::Socket(socket_path(Path::new(SYSTEM_RUNTIME_DIR), Port::CLIENT));
    let client = Client::connect(&DaemonSelector::At(socket), &Environment::of_process());
    client.and_then(|mut client| client.hosts()).is_ok_and(|system_table| system_table.own == table.own)
}

/// Whether the daemon may not have found its peers yet: it knows at most one host, and has run for less than two report
/// intervals.
fn is_daemon_starting(table: &HostTable) -> bool {
    table.hosts.len() <= 1 && table.up_seconds * 100 < u64::from(table.interval_hundredths) * 2
}

/// Counts excluded hosts by reason: `excluded: 2 dead, 1 collector`.
fn summarize_exclusions(ranking: &Ranking<'_>) -> String {
    if ranking.excluded.is_empty() {
        return (if ranking.eligible.is_empty() { "no hosts are known" } else { "none excluded" }).to_owned();
    }

    let mut reasons: Vec<&ExclusionReason> = ranking.excluded.iter().map(|(_, reason)| reason).collect();
    reasons.sort_unstable();
    let groups = reasons.chunk_by(|a, b| a.short_label() == b.short_label());
    let counts: Vec<String> = groups.map(|group| format!("{} {}", group.len(), group[0].short_label())).collect();
    format!("excluded: {}", counts.join(", "))
}
