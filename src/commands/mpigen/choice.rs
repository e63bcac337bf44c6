//! Chooses the hosts of a host file, and warns if the job does not fit on them. A *slot* is one process of the job.

use std::collections::BTreeMap;

use super::list_names;
use crate::cli::console::Console;
use crate::cli::host_query::HostQuery;
use crate::cli::render::hostfile::HostfileFormat;
use crate::client::HostTable;
use crate::facts::{TMP_DIR_NAME, free_bytes_in_dir, lacks_sshd};
use crate::launch::ssh::candidates::exclude_untrusted_host_names;
use crate::launch::ssh::refusals;
use crate::model::{HostView, NodeId};
use crate::scheduler::placement::{
    ExclusionReason, HostSlots, RankedHost, Ranking, SlotAssignment, SlotRequest, SlotsPerHost, assign_equal_slots,
    assign_slots, busy_cpus, fit_slots,
};

/// Below this free space, `/tmp` counts as full. A full ext4 file system still reports a little.
const TMP_FREE_BYTES_MIN: u64 = 10 << 20;

/// The reasons for which a launcher cannot use a host that is otherwise eligible.
const OBSTACLES: [ExclusionReason; 3] =
    [ExclusionReason::SshdDown, ExclusionReason::TmpFull, ExclusionReason::LoginFailed];

const RECHECK_ADVICE: &str = "; 'peermon ssh-config prepare' checks again";

/// The size and shape of a job.
pub(super) struct Job {
    pub request: SlotRequest,
    pub slots: SlotsPerHost,
    pub format: HostfileFormat,
    /// Whether `--wait` was given.
    pub waits: bool,
}

impl Job {
    /// `None` if the job asks for a number of CPUs.
    pub fn host_count(&self) -> Option<usize> {
        if let SlotRequest::Hosts(count) = self.request { Some(count) } else { None }
    }

    /// False if the launcher starts one process for each GPU.
    fn has_cpu_slots(&self) -> bool {
        match self.slots {
            SlotsPerHost::PerFreeGpu => false,
            SlotsPerHost::Unspecified => !self.format.traits().defaults_to_gpu_slots,
            SlotsPerHost::Fixed(_) | SlotsPerHost::PerCpu | SlotsPerHost::PerCore => true,
        }
    }

    /// Whether a host may contribute only some of its cores. That needs one slot per core and a request for a total of
    /// slots instead of hosts, as in `-s cores -x -n 12`.
    fn may_split_hosts(&self) -> bool {
        self.slots == SlotsPerHost::PerCore && !matches!(self.request, SlotRequest::Hosts(_))
    }

    /// Whether hosts are chosen by how well the slots fit on their idle cores, instead of by rank alone.
    pub fn is_fitted(&self, query: &HostQuery) -> bool {
        // torchrun gives every host as many slots as the smallest has, so using part of one host would shrink them all.
        if self.format.traits().needs_equal_slots && self.may_split_hosts() {
            return false;
        }
        self.has_cpu_slots() && query.policy().weighs_expected_load()
    }

    /// Chooses among the hosts to which smarterSSH would log in, and moves the chosen ones to the front of `ranking`.
    pub fn choose<'a>(
        &self,
        query: &HostQuery,
        table: &HostTable,
        ranking: &mut Ranking<'a>,
        console: Option<&Console>,
    ) -> SlotAssignment<'a> {
        let refusing = refusing_hosts(query, table);
        exclude_untrusted_host_names(query, ranking, console);
        self.exclude_unusable_hosts(query, table, ranking);
        self.exclude_refusing_hosts(&refusing, table, ranking);
        refusals::demote_refusing_hosts(&refusing, ranking, None);
        if self.is_fitted(query) {
            let assignment = fit_slots(&ranking.eligible, self.request, self.slots, &refusing);
            move_to_front(&assignment, ranking);
            // Fitting may give the hosts different numbers of slots. If a total of CPUs must be divided equally, keep
            // only the new order of the hosts, and divide the total below.
            if !self.format.traits().needs_equal_slots || self.host_count().is_some() {
                return assignment;
            }
        }

        let assignment = self.assign_in_order(&ranking.eligible);
        move_to_front(&assignment, ranking);
        assignment
    }

    /// Why the launcher cannot start processes on `host`, according to that host's report.
    pub fn obstacle(&self, host: &HostView, table: &HostTable) -> Option<ExclusionReason> {
        let traits = self.format.traits();
        let needs_sshd = if host.id == table.own { traits.needs_local_login } else { traits.needs_logins };
        if needs_sshd && lacks_sshd(host) {
            return Some(ExclusionReason::SshdDown);
        }

        let is_tmp_full = free_bytes_in_dir(host, TMP_DIR_NAME).is_some_and(|free| free < TMP_FREE_BYTES_MIN);
        (is_tmp_full && self.format.is_for_open_mpi()).then_some(ExclusionReason::TmpFull)
    }

    /// Excludes the hosts that have an obstacle. If all have one, they are kept, except under `--strict` or if `--wait`
    /// can wait for a usable host.
    fn exclude_unusable_hosts(&self, query: &HostQuery, table: &HostTable, ranking: &mut Ranking<'_>) {
        let is_usable = |host: &HostView| self.obstacle(host, table).is_none();
        let has_usable_host = if self.waits {
            let mut workers = table.hosts.iter().filter(|host| host.state.is_available() && !host.collector);
            workers.any(|host| is_usable(host) && query.could_become_eligible(host, table))
        } else {
            ranking.eligible.iter().any(|ranked| is_usable(ranked.host))
        };
        if !has_usable_host && !query.is_strict() {
            return;
        }

        for reason in &OBSTACLES {
            ranking.exclude(reason, |host| self.obstacle(host, table).as_ref() == Some(reason));
        }
    }

    /// Excludes a host if it alone refused the user's login, and another can take its place. Otherwise the cause is
    /// probably the user's key, which may have been loaded since.
    fn exclude_refusing_hosts(&self, refusing: &[NodeId], table: &HostTable, ranking: &mut Ranking<'_>) {
        let mut remote_ids = ranking.eligible.iter().map(|ranked| ranked.host.id).filter(|id| *id != table.own);
        let refusing_count =
            table.hosts.iter().filter(|host| host.state.is_available() && refusing.contains(&host.id)).count();
        let is_hosts_fault = refusing_count == 1 && remote_ids.any(|id| !refusing.contains(&id));
        if self.format.traits().needs_logins && is_hosts_fault {
            ranking.exclude(&ExclusionReason::LoginFailed, |host| refusing.contains(&host.id));
        }
    }

    /// Takes the first of `hosts` that meet the request, whether or not they are idle.
    pub fn assign_in_order<'a>(&self, hosts: &[RankedHost<'a>]) -> SlotAssignment<'a> {
        if self.format.traits().needs_equal_slots {
            return assign_equal_slots(hosts, self.request, self.slots);
        }
        assign_slots(hosts, self.request, self.slots)
    }
}

/// Lists those of `hosts` whose reason is an obstacle, as in `node3, node4 (without sshd)`. `None` if there are none.
pub(super) fn describe_obstacles(hosts: &[(&HostView, ExclusionReason)]) -> Option<String> {
    let mut groups = Vec::new();
    for obstacle in &OBSTACLES {
        let affected: Vec<&HostView> =
            hosts.iter().filter(|(_, reason)| reason == obstacle).map(|(host, _)| *host).collect();
        if affected.is_empty() {
            continue;
        }

        let advice = if *obstacle == ExclusionReason::LoginFailed { RECHECK_ADVICE } else { "" };
        groups.push(format!("{} ({}){advice}", list_names(&affected), obstacle.short_label()));
    }
    (!groups.is_empty()).then(|| groups.join(" and "))
}

fn move_to_front(assignment: &SlotAssignment<'_>, ranking: &mut Ranking<'_>) {
    let positions: BTreeMap<NodeId, usize> = assignment.hosts.iter().map(|chosen| chosen.host.id).zip(0..).collect();
    ranking.eligible.sort_by_cached_key(|ranked| positions.get(&ranked.host.id).copied().unwrap_or(usize::MAX));
}

/// The hosts that recently refused the user's login. This host is omitted, because `mpirun` needs no login here.
fn refusing_hosts(query: &HostQuery, table: &HostTable) -> Vec<NodeId> {
    let mut hosts = refusals::refusing_hosts(&query.settings.environment);
    hosts.retain(|host| *host != table.own);
    hosts
}

pub(super) fn warn_if_logins_fail(hosts: &[&HostView], query: &HostQuery, table: &HostTable, console: &Console) {
    let refusing_ids = refusing_hosts(query, table);
    let refusing: Vec<&HostView> = hosts.iter().copied().filter(|host| refusing_ids.contains(&host.id)).collect();
    if !refusing.is_empty() {
        console.warn(format_args!(
            "{} recently refused your login, but too few other hosts are eligible{RECHECK_ADVICE}",
            list_names(&refusing)
        ));
    }
}

/// Names the hosts on which the requested slots exceed the idle CPUs. Pending work may never start, so it does not count.
pub(super) fn warn_if_crowded(
    job: &Job,
    chosen: &[HostSlots<'_>],
    query: &HostQuery,
    table: &HostTable,
    console: &Console,
) {
    let crowded = crowded_hosts(chosen);
    if job.slots == SlotsPerHost::Unspecified || !job.has_cpu_slots() || crowded.is_empty() {
        return;
    }

    // Blame pending work (recent placements that ranking counts as load) if a choice without it crowds fewer hosts.
    let advice = if table.hosts.iter().any(|host| host.pending_hundredths > 0)
        && count_crowded_without_pending(job, query, table) < crowded.len()
    {
        "the cause is pending work, such as a recent host file; try again shortly (a file written with \
         --no-pending adds none)"
    } else if job.may_split_hosts() {
        "request fewer slots"
    } else {
        "request fewer, or use '-s cores -x -n RANKS' to take idle cores first"
    };
    console.warn(format_args!(
        "the slots exceed the idle CPUs of {}, which slows the whole job; {advice}",
        list_names(&crowded)
    ));
}

/// The hosts on which the busy CPUs, without pending work, and the new ranks together exceed the CPU count. A host
/// whose count is unknown is included.
fn crowded_hosts<'a>(chosen: &[HostSlots<'a>]) -> Vec<&'a HostView> {
    let crowded = chosen
        .iter()
        .filter(|slots| Some(busy_cpus(slots.host, 0).saturating_add(slots.rank_count())) > slots.host.cores);
    crowded.map(|slots| slots.host).collect()
}

fn count_crowded_without_pending(job: &Job, query: &HostQuery, table: &HostTable) -> usize {
    let mut table = table.clone();
    for host in &mut table.hosts {
        host.pending_hundredths = 0;
    }
    crowded_hosts(&job.choose(query, &table, &mut query.rank(&table), None).hosts).len()
}
