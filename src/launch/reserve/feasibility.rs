//! Tells the user at once if no known host could ever satisfy a request, so that it does not wait for ever.

use std::time::Duration;

use super::{ReservationPurpose, ReservationRequester, needs_cpus_or_memory};
use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::cli::host_query::HostQuery;
use crate::cli::render::fold::CommonDomain;
use crate::client::HostTable;
use crate::facts::{Gpus, gpu_inventory};
use crate::model::HostView;
use crate::os::clock;
use crate::scheduler::reservation::waiter::WaitLimit;

/// A daemon that has run for fewer seconds may not know all hosts yet.
const HOST_DISCOVERY_GRACE_SECONDS: u64 = 5;

/// A host whose GPUs are unknown is assumed to match for this long, in case its sensor is starting.
const SENSOR_STARTUP_GRACE: Duration = Duration::from_secs(15);

impl ReservationRequester {
    /// Whether `host` has the requested GPUs, counting busy ones. `None` if that depends on unknown values.
    pub(super) fn has_requested_gpus(&self, host: &HostView) -> Option<bool> {
        self.gpus.as_ref().map_or(Some(true), |request| request.clone().including_busy().is_satisfiable_on(host))
    }

    /// Whether `host` could run the job once it is idle. The host's limits are not checked; `exceeded_limit` does that.
    pub(super) fn could_run_job(&self, query: &HostQuery, table: &HostTable, host: &HostView) -> bool {
        !host.collector && query.could_become_eligible(host, table) && self.has_requested_gpus(host) == Some(true)
    }

    /// Fails or warns if too few known hosts could ever satisfy the request. Logins and host listings are checked only
    /// if they want GPUs.
    pub(super) fn check_request_is_feasible(
        &mut self,
        query: &HostQuery,
        table: &HostTable,
        console: &Console,
    ) -> Result<(), Failure> {
        if self.is_feasibility_known
            || self.gpus.is_none() && !matches!(self.purpose, ReservationPurpose::Job | ReservationPurpose::Worker)
        {
            return Ok(());
        }

        let candidate_hosts =
            || table.hosts.iter().filter(|host| !host.collector && query.could_become_eligible(host, table));
        let matching_hosts: Vec<_> = table.hosts.iter().filter(|host| self.could_run_job(query, table, host)).collect();
        let capable_host_count = matching_hosts.iter().filter(|host| self.exceeded_limit(host).is_none()).count();
        // The flag means that the check is over, whatever its result, so each message appears only once.
        self.is_feasibility_known = capable_host_count >= self.host_count;

        // A request that may wait is not judged while the daemon or a GPU sensor may still be starting.
        let will_wait = self.wait_limit != WaitLimit::None;
        let are_gpu_metrics_pending = self.gpus.is_some()
            && clock::now().since(self.started) < SENSOR_STARTUP_GRACE
            && candidate_hosts().any(|host| Gpus::from_host(host).is_none());
        if self.is_feasibility_known
            || will_wait && (table.up_seconds < HOST_DISCOVERY_GRACE_SECONDS || are_gpu_metrics_pending)
        {
            return Ok(());
        }

        let mut down_hosts_note = String::new();
        if will_wait {
            // Also count the hosts that have been down for so long that they have left the table. Their sizes and
            // labels (*readings*) may be unknown. Such a host is `undecided`, and only named in the message, if the
            // request needs readings. The same holds if a limit rules out a matching host, since it might apply there
            // too.
            let needs_readings = self.needs_readings(query) || capable_host_count < matching_hosts.len();
            let known_hosts = query.known_hosts(table).hosts;
            // `known_hosts` starts with the hosts of `table`, and the expired ones follow.
            let expired_hosts = known_hosts[table.hosts.len()..].iter();
            let (undecided, mut capable): (Vec<_>, Vec<_>) =
                expired_hosts.partition(|host| needs_readings && host.lacks_readings());
            capable.retain(|host| self.could_run_job(query, table, host) && self.exceeded_limit(host).is_none());

            let domain = CommonDomain::of(&known_hosts);
            if capable_host_count + capable.len() >= self.host_count {
                self.is_feasibility_known = true;
                let names = domain.fold(capable.iter().map(|host| host.name.as_str()));
                console.info(format_args!("this request needs a host that is down: {names}"));
                return Ok(());
            }
            if !undecided.is_empty() {
                let names = domain.fold(undecided.iter().map(|host| host.name.as_str()));
                down_hosts_note = format!("\n    down, with unknown size and labels: {names}");
            }
        }

        // Enough hosts match, so it is their limits that forbid the request.
        if matching_hosts.len() >= self.host_count
            && let Some(limits) = self.describe_exceeded_limits(table, matching_hosts.into_iter())
        {
            let message_prefix = if capable_host_count == 0 { "no host accepts" } else { "too few hosts accept" };
            return Err(Failure::new(
                Exit::NoEligibleHost,
                format_args!("{message_prefix} this request: {limits}{down_hosts_note}"),
                "ask for less",
            ));
        }

        self.is_feasibility_known = true;
        let (message, hint) = match &self.gpus {
            _ if capable_host_count > 0 => (
                format!(
                    "-n {}: only {capable_host_count} of the known hosts can satisfy this request",
                    self.host_count
                ),
                "'peermon query --all' lists the hosts",
            ),
            Some(request) if candidate_hosts().next().is_some() => match gpu_inventory(candidate_hosts()) {
                inventory if inventory.is_empty() => (
                    format!("no host can satisfy --gpu {request}: no matching host reports a GPU"),
                    "run 'peermon doctor' on a host that has one",
                ),
                inventory => {
                    let same_host_note = if request.count > 1 { ": all GPUs must be on one host" } else { "" };
                    (
                        format!("no host can satisfy --gpu {request}{same_host_note} (known GPUs: {inventory})"),
                        "'peermon gpus' lists them by host",
                    )
                }
            },
            Some(_) | None => {
                let max_across_hosts =
                    |size: fn(&HostView) -> Option<u32>| table.hosts.iter().filter_map(size).max().unwrap_or(0);
                let cores = max_across_hosts(|host| host.cores);
                let gib = max_across_hosts(|host| host.memory_total_mib) >> 10;
                let summary =
                    format!("known hosts: {}, with up to {cores} cores and {gib}G of memory", table.hosts.len());
                (format!("no host can satisfy this request ({summary})"), "'peermon query --all' lists the hosts")
            }
        };

        let message = message + &down_hosts_note;
        // A login, listing or worker that may wait only gets a warning.
        if !will_wait || self.purpose == ReservationPurpose::Job {
            return Err(Failure::new(Exit::NoEligibleHost, message, hint));
        }
        console.warn(message);
        Ok(())
    }

    /// Whether the request asks for a size, a GPU or a label.
    fn needs_readings(&self, query: &HostQuery) -> bool {
        self.gpus.is_some() || needs_cpus_or_memory(&self.job) || query.needs_host_properties()
    }
}
