//! Keeps a job or login away from hosts that are too small for it, or whose configured limits forbid it.

use std::collections::BTreeMap;

use super::ReservationRequester;
use crate::cli::render::fold::CommonDomain;
use crate::cli::render::units::{format_duration, format_mib};
use crate::client::HostTable;
use crate::facts::SchedulingPolicy;
use crate::model::HostView;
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

    pub(super) fn exclude_unsuitable_hosts(&self, ranking: &mut Ranking<'_>) {
        let limits: Vec<_> = ranking
            .eligible
            .iter()
            .filter_map(|ranked| Some((ranked.host.id, self.exceeded_limit(ranked.host)?)))
            .collect();
        for (id, limit) in limits {
            ranking.exclude(&ExclusionReason::FilterMismatch(format!("the request: {limit}")), |host| host.id == id);
        }
    }
}
