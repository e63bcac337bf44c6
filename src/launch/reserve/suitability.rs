//! Keeps a job or login away from hosts that are too small for it, or whose configured limits forbid it.
//!
//! Hosts with an older peermon ignore `--cpus`, `--memory` and `--time`. A request with these options uses them only if
//! too few newer hosts could run it.

use std::collections::BTreeMap;

use super::ReservationRequester;
use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::cli::host_query::HostQuery;
use crate::cli::render::fold::CommonDomain;
use crate::cli::render::units::{format_duration, format_mib};
use crate::client::HostTable;
use crate::facts::SchedulingPolicy;
use crate::model::HostView;
use crate::model::job::Resources;
use crate::scheduler::placement::{ExclusionReason, Ranking};

/// The most distinct limits in one message.
const LIMITS_SHOWN_MAX: usize = 3;

impl ReservationRequester {
    /// Describes the limit or capacity of `host` that the request exceeds.
    pub(super) fn exceeded_limit(&self, host: &HostView) -> Option<String> {
        let policy = SchedulingPolicy::from_host(host).unwrap_or_default();
        let resources = self.job.resources;

        if let Some(limit) = policy.max_gpus_per_user.filter(|limit| resources.gpus > *limit) {
            return Some(format!("--gpu {} exceeds max_gpus_per_user = {limit}", resources.gpus));
        }
        if let Some(limit) = policy.max_job_time_seconds.filter(|limit| self.job.time_limit_seconds > Some(*limit)) {
            return Some(format!("--time exceeds max_job_time = {}", format_duration(limit.into())));
        }
        if let Some(cores) = host.cores.filter(|cores| u32::from(resources.cpus) > *cores) {
            return Some(format!("--cpus {} exceeds the number of cores ({cores})", resources.cpus));
        }
        let total = host.memory_total_mib.filter(|total| resources.memory_mib > *total)?;
        Some(format!("--memory exceeds the total memory ({})", format_mib(total)))
    }

    /// Lists the limits that the request exceeds on `hosts`, each with the hosts that have it.
    pub(super) fn describe_exceeded_limits<'a>(
        &self,
        table: &HostTable,
        hosts: impl Iterator<Item = &'a HostView>,
    ) -> Option<String> {
        let mut limits = BTreeMap::<String, Vec<&str>>::new();
        for host in hosts {
            if let Some(limit) = self.exceeded_limit(host) {
                limits.entry(limit).or_default().push(host.name.as_str());
            }
        }

        let domain = CommonDomain::of(&table.hosts);
        let describe =
            |(limit, names): (&String, &Vec<&str>)| format!("{limit} on {}", domain.fold(names.iter().copied()));
        let mut parts: Vec<String> = limits.iter().take(LIMITS_SHOWN_MAX).map(describe).collect();
        if limits.len() > LIMITS_SHOWN_MAX {
            parts.push("other hosts have similar limits".to_owned());
        }
        (!parts.is_empty()).then(|| parts.join("; "))
    }

    /// Whether the request may be sent to `host` at all.
    pub(super) fn is_suitable(&self, host: &HostView) -> bool {
        self.exceeded_limit(host).is_none() && !(self.should_skip_older_hosts && runs_older_version(host))
    }

    pub(super) fn exclude_unsuitable_hosts(
        &mut self,
        query: &HostQuery,
        table: &HostTable,
        ranking: &mut Ranking<'_>,
        console: &Console,
    ) {
        let limits: Vec<_> = ranking
            .eligible
            .iter()
            .filter_map(|ranked| Some((ranked.host.id, self.exceeded_limit(ranked.host)?)))
            .collect();
        for (id, limit) in limits {
            ranking.exclude(&ExclusionReason::FilterMismatch(format!("the request: {limit}")), |host| host.id == id);
        }

        let Some(options) = self.options_unknown_to_older_hosts() else { return };
        let is_up_to_date_candidate = |host: &&HostView| {
            host.is_available()
                && !runs_older_version(host)
                && self.could_run_job(query, table, host)
                && self.exceeded_limit(host).is_none()
        };
        // The decision lasts: older hosts stay excluded even if the current ones become unavailable later.
        self.should_skip_older_hosts |= table.hosts.iter().filter(is_up_to_date_candidate).count() >= self.host_count;

        let mut older_hosts =
            ranking.eligible.iter().map(|ranked| ranked.host).filter(|host| runs_older_version(host)).peekable();
        if !self.should_skip_older_hosts || older_hosts.peek().is_none() {
            return;
        }

        if !self.has_reported_older_hosts {
            self.has_reported_older_hosts = true;
            let names = CommonDomain::of(&table.hosts).fold(older_hosts.map(|host| host.name.as_str()));
            console.info(format_args!("skipping {names}: an older version of peermon cannot honour {options}"));
        }
        ranking.exclude(
            &ExclusionReason::FilterMismatch(format!("the request: its version cannot honour {options}")),
            runs_older_version,
        );
    }

    /// Warns if the job is about to start on a host that will ignore some of its options.
    pub(super) fn warn_if_older_version(&self, host: &HostView, console: &Console) {
        if let Some(options) = self.options_unknown_to_older_hosts()
            && runs_older_version(host)
        {
            console.warn(format_args!(
                "{} has an older version of peermon, which cannot honour {options}; no newer host can take the job",
                host.name
            ));
        }
    }

    /// Fails if the request has amounts that the daemon of this host cannot pass on.
    pub(super) fn check_local_daemon(&self, table: &HostTable) -> Result<(), Failure> {
        // A daemon that has not reported its cores has no metrics yet, so its missing policy does not show that it is
        // old.
        let is_daemon_older =
            table.hosts.iter().any(|host| host.id == table.own && host.cores.is_some() && runs_older_version(host));
        let option = match (self.job.resources.cpus, self.job.resources.memory_mib) {
            (1.., _) if is_daemon_older => "--cpus",
            (_, 1..) if is_daemon_older => "--memory",
            _ => return Ok(()),
        };

        let message = format!("this host's daemon is an older version, which cannot reserve {option}");
        Err(Failure::new(
            Exit::Refused,
            message,
            "upgrade and restart the daemon, or submit from a host that has this version",
        ))
    }

    /// Whether to use the local daemon's queue, which older daemons lack. A request for CPUs or memory cannot do
    /// without the queue, so it always tries.
    pub(super) fn expects_local_queue(&self, table: &HostTable) -> bool {
        let Resources { cpus, memory_mib, .. } = self.job.resources;
        cpus > 0 || memory_mib > 0 || table.hosts.iter().any(|host| host.id == table.own && !runs_older_version(host))
    }

    fn options_unknown_to_older_hosts(&self) -> Option<String> {
        let options = [
            (self.job.resources.cpus > 0, "--cpus"),
            (self.job.resources.memory_mib > 0, "--memory"),
            (self.job.time_limit_seconds.is_some(), "--time"),
        ];
        let used_options: Vec<&str> =
            options.into_iter().filter_map(|(is_given, option)| is_given.then_some(option)).collect();
        (!used_options.is_empty()).then(|| used_options.join(" and "))
    }
}

/// Whether the daemon of `host` is too old to reserve CPUs or memory, or to limit time. Such a daemon advertises no
/// scheduling policy.
pub(super) fn runs_older_version(host: &HostView) -> bool {
    SchedulingPolicy::from_host(host).is_none()
}
