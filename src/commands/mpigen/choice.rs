//! Chooses the hosts of a host file, and warns if the job does not fit on them. A *slot* is one process of the job.

use std::cell::RefCell;
use std::collections::BTreeMap;

use super::{list_names, names};
use crate::cli::console::Console;
use crate::cli::demo;
use crate::cli::host_query::HostQuery;
use crate::cli::render::hostfile::HostfileFormat;
use crate::cli::render::names::HostNamingMode;
use crate::client::HostTable;
use crate::facts::{OTHER_SSH_SERVER_HINT, TMP_DIR_NAME, free_bytes_in_dir, lacks_sshd};
use crate::launch::ssh::candidates::{exclude_untrusted_host_names, is_name_allowed};
use crate::launch::ssh::command::LoginSettings;
use crate::launch::ssh::options::SshOptions;
use crate::launch::ssh::refusals;
use crate::model::{HostView, NodeId};
use crate::os::net::addresses::is_local;
use crate::scheduler::placement::{
    ExclusionReason, HostSlots, RankedHost, Ranking, SlotAssignment, SlotRequest, SlotsPerHost, assign_equal_slots,
    assign_slots, busy_cpus, fit_slots,
};

/// Below this free space, `/tmp` counts as full. A full ext4 file system still reports a little.
const TMP_FREE_BYTES_MIN: u64 = 10 << 20;

/// The faults that a host reports itself, and that keep a launcher from using it.
pub(super) const HOST_FAULTS: [ExclusionReason; 2] = [ExclusionReason::SshdDown, ExclusionReason::TmpFull];

/// The reasons for which this user's ssh may not get into a host.
const LOGIN_FAULTS: [ExclusionReason; 2] = [ExclusionReason::LoginFailed, ExclusionReason::UnknownHostKey];

/// The size and shape of a job.
pub(super) struct Job {
    pub request: SlotRequest,
    pub slots: SlotsPerHost,
    pub format: HostfileFormat,
    pub naming: HostNamingMode,
    /// Whether `--wait` was given.
    pub waits: bool,
    /// The last warning about logins, which the rounds of `--wait` do not repeat.
    pub login_warning: RefCell<String>,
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
        let mut refusing = refusals::refusing_hosts(&query.settings.environment);
        // `mpirun` needs no login on this host.
        refusing.retain(|host| *host != table.own);

        exclude_untrusted_host_names(query, ranking, None);
        self.exclude_unusable_hosts(query, table, ranking);
        self.exclude_hosts_without_login(&refusing, query, table, ranking, console);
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

    /// Whether the launcher would have to log in to `host`, which reports no sshd.
    fn misses_sshd(&self, host: &HostView, table: &HostTable) -> bool {
        let traits = self.format.traits();
        let needs_sshd = if host.id == table.own { traits.needs_local_login } else { traits.needs_logins };
        needs_sshd && lacks_sshd(host)
    }

    fn misses_tmp_space(&self, host: &HostView) -> bool {
        self.format.is_for_open_mpi()
            && free_bytes_in_dir(host, TMP_DIR_NAME).is_some_and(|free| free < TMP_FREE_BYTES_MIN)
    }

    /// The eligible hosts or, under `--wait`, all that could become eligible.
    fn candidates<'a>(&self, query: &HostQuery, table: &'a HostTable, ranking: &Ranking<'a>) -> Vec<&'a HostView> {
        if !self.waits {
            return ranking.best(usize::MAX);
        }
        let workers = table.hosts.iter().filter(|host| host.state.is_available() && !host.collector);
        workers.filter(|host| is_name_allowed(query, host) && query.could_become_eligible(host, table)).collect()
    }

    /// Excludes the hosts without sshd, unless no candidate has one: the lab may use another kind of ssh server. Then
    /// excludes those with a full `/tmp`, unless that leaves none and `--strict` is absent.
    fn exclude_unusable_hosts(&self, query: &HostQuery, table: &HostTable, ranking: &mut Ranking<'_>) {
        let mut candidates = self.candidates(query, table, ranking);
        if candidates.iter().any(|host| !lacks_sshd(host)) {
            ranking.exclude(&ExclusionReason::SshdDown, |host| self.misses_sshd(host, table));
            candidates.retain(|host| !self.misses_sshd(host, table));
        }
        if query.is_strict() || candidates.iter().any(|host| !self.misses_tmp_space(host)) {
            ranking.exclude(&ExclusionReason::TmpFull, |host| self.misses_tmp_space(host));
        }
    }

    /// Names the remote hosts that refused the user's login or have an unknown key. Excludes them if they are
    /// at most half of the remote candidates. Otherwise the cause is probably the user's own set-up.
    fn exclude_hosts_without_login(
        &self,
        refusing: &[NodeId],
        query: &HostQuery,
        table: &HostTable,
        ranking: &mut Ranking<'_>,
        console: Option<&Console>,
    ) {
        let mut remote_hosts = self.candidates(query, table, ranking);
        remote_hosts.retain(|host| host.id != table.own);
        let faults = self.login_faults(&remote_hosts, refusing, query, table);
        let Some(names) = describe_faults(&faults, &LOGIN_FAULTS) else { return };

        let mut verdict = "logins may fail or hang on";
        if self.format.traits().needs_logins && faults.len() * 2 <= remote_hosts.len() {
            verdict = "omitted";
            for (faulty, reason) in &faults {
                ranking.exclude(reason, |host| host.id == faulty.id);
            }
        }

        let warning = format!("{verdict} {names}; run 'peermon ssh-config prepare'");
        if let Some(console) = console
            && self.login_warning.replace(warning.clone()) != warning
        {
            console.warn(warning);
        }
    }

    fn login_faults<'a>(
        &self,
        hosts: &[&'a HostView],
        refusing_ids: &[NodeId],
        query: &HostQuery,
        table: &HostTable,
    ) -> Vec<(&'a HostView, ExclusionReason)> {
        let (refusing, mut others): (Vec<&HostView>, _) =
            hosts.iter().partition(|host| refusing_ids.contains(&host.id));
        let mut faults: Vec<_> = refusing.into_iter().map(|host| (host, ExclusionReason::LoginFailed)).collect();

        // A program that replaces ssh may keep its keys elsewhere.
        let login = LoginSettings::new(&query.settings, SshOptions::default());
        if self.format.traits().needs_logins && login.program == "ssh" && !demo::is_demo(&query.daemon) {
            others.retain(|host| !is_local(host.address));
            let unknown = names::hosts_with_unknown_keys(others, table, self.format, self.naming, &login);
            faults.extend(unknown.into_iter().map(|host| (host, ExclusionReason::UnknownHostKey)));
        }
        faults
    }

    /// Names the chosen hosts that were kept despite a fault of their own.
    pub fn warn_if_unusable(&self, chosen: &[&HostView], table: &HostTable, console: &Console) {
        let without_sshd: Vec<_> = chosen.iter().copied().filter(|host| self.misses_sshd(host, table)).collect();
        if !without_sshd.is_empty() {
            console.warn(format_args!("no sshd is visible on {}; {OTHER_SSH_SERVER_HINT}", list_names(&without_sshd)));
        }

        if chosen.iter().any(|host| self.misses_tmp_space(host)) {
            console.warn(format_args!("the job will probably fail on {} (with a full /tmp)", list_names(chosen)));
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

/// Lists those of `hosts` that have one of `reasons`, as in `node3, node4 (without sshd)`. `None` if there are none.
pub(super) fn describe_faults(hosts: &[(&HostView, ExclusionReason)], reasons: &[ExclusionReason]) -> Option<String> {
    let mut groups = Vec::new();
    for fault in reasons {
        let affected: Vec<&HostView> =
            hosts.iter().filter(|(_, reason)| reason == fault).map(|(host, _)| *host).collect();
        if !affected.is_empty() {
            groups.push(format!("{} ({})", list_names(&affected), fault.short_label()));
        }
    }
    (!groups.is_empty()).then(|| groups.join(" and "))
}

fn move_to_front(assignment: &SlotAssignment<'_>, ranking: &mut Ranking<'_>) {
    let positions: BTreeMap<NodeId, usize> = assignment.hosts.iter().map(|chosen| chosen.host.id).zip(0..).collect();
    ranking.eligible.sort_by_cached_key(|ranked| positions.get(&ranked.host.id).copied().unwrap_or(usize::MAX));
}

/// Names the hosts on which the requested slots exceed the idle CPUs, or without slots, those that have no idle CPU.
/// Pending work may never start, so it does not count.
pub(super) fn warn_if_crowded(
    job: &Job,
    chosen: &[HostSlots<'_>],
    query: &HostQuery,
    table: &HostTable,
    console: &Console,
) {
    let crowded = crowded_hosts(job, chosen);
    if !job.has_cpu_slots() || crowded.is_empty() {
        return;
    }

    let has_slots = job.slots != SlotsPerHost::Unspecified;
    let problem = if has_slots { "the slots exceed the idle CPUs of" } else { "no CPU is idle on" };

    // Blame pending work (recent placements that ranking counts as load) if a choice without it crowds fewer hosts.
    let advice = if table.hosts.iter().any(|host| host.pending_hundredths > 0)
        && count_crowded_without_pending(job, query, table) < crowded.len()
    {
        "the cause is pending work, such as a recent host file; try again shortly (a file written with \
         --no-pending adds none)"
    } else if !has_slots {
        "request fewer hosts, or try again later"
    } else if job.may_split_hosts() {
        "request fewer slots"
    } else {
        "request fewer, or use '-s cores -x -n RANKS' to take idle cores first"
    };
    console.warn(format_args!("{problem} {}, which slows the whole job; {advice}", list_names(&crowded)));
}

/// The hosts that have too few idle CPUs for the job, not counting pending work.
///
/// With slots, that includes a host whose CPU count is unknown. Without slots the number of ranks is unknown, so only a
/// host that is known to be full counts.
fn crowded_hosts<'a>(job: &Job, chosen: &[HostSlots<'a>]) -> Vec<&'a HostView> {
    let mut crowded = Vec::new();
    for slots in chosen {
        let busy = busy_cpus(slots.host, 0);
        let is_crowded = if job.slots == SlotsPerHost::Unspecified {
            slots.host.cores.is_some_and(|cores| busy >= cores)
        } else {
            Some(busy.saturating_add(slots.rank_count())) > slots.host.cores
        };
        if is_crowded {
            crowded.push(slots.host);
        }
    }
    crowded
}

fn count_crowded_without_pending(job: &Job, query: &HostQuery, table: &HostTable) -> usize {
    let mut table = table.clone();
    for host in &mut table.hosts {
        host.pending_hundredths = 0;
    }
    crowded_hosts(job, &job.choose(query, &table, &mut query.rank(&table), None).hosts).len()
}
