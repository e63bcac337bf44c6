//! `--wait` for the commands that only list hosts, such as `autoMPIgen`. They reserve the hosts briefly, so that
//! several waiting commands do not all get the same ones.

use std::collections::BTreeMap;

use super::{HostSelectionRound, ReservationPurpose, ReservationRequester, to_wait_limit};
use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::cli::host_query::{HostQuery, HostTableReply};
use crate::config::values::WaitTime;
use crate::facts::GpuRequest;
use crate::model::NodeId;
use crate::scheduler::placement::RankedHost;

/// The slot mask of the reserved GPUs on each host.
pub(crate) type GrantedGpus = BTreeMap<NodeId, u32>;

/// Waits until enough hosts have granted the request, and limits `query` to them. The returned table predates the
/// grants, so it does not show them as taken.
///
/// Each *round* ranks the hosts again and asks them for grants. It needs at least `host_count` and `--min` hosts. Two
/// callbacks can ask for more:
///
/// - `choose_hosts` returns how many hosts the command wants. It may also change the ranking.
/// - `count_missing_cpus` returns how many more CPUs are needed. If the command wants 64, it returns 16 for hosts that
///   offer 48, and 64 for no hosts.
pub(crate) fn wait_for_hosts(
    query: &mut HostQuery,
    gpus: Option<&GpuRequest>,
    limit: Option<WaitTime>,
    host_count: usize,
    choose_hosts: impl Fn(&HostQuery, &mut HostSelectionRound<'_>) -> usize,
    count_missing_cpus: impl Fn(&[RankedHost<'_>]) -> u32,
    console: &Console,
) -> Result<(HostTableReply, GrantedGpus), Failure> {
    let mut requester = ReservationRequester::new(gpus, to_wait_limit(Some(limit)), ReservationPurpose::Listing);
    let min_hosts = query.min.map_or(1, |min| min.0 as usize).max(host_count);
    requester.job.hosts = u16::try_from(min_hosts).unwrap_or(u16::MAX);
    // `false`: a listing reserves no CPUs or memory.
    requester.waiter = requester.waiter.clone().with_job(requester.job.hosts, false);
    // A request for a total of CPUs does not queue behind the user's earlier requests, because other hosts may satisfy
    // it.
    if count_missing_cpus(&[]) > 0 {
        requester.use_separate_queue();
    }

    let (grants, reply) = requester.retry_until_hosts_acquired(
        query,
        console,
        |_| {},
        |requester, round| {
            let min_hosts = min_hosts.max(choose_hosts(query, round));
            let has_enough_hosts =
                |hosts: &[RankedHost<'_>]| hosts.len() >= min_hosts && count_missing_cpus(hosts) == 0;

            // Ask for no grants if even all eligible hosts together would be too few, or would lack CPUs.
            query.require_requested_host_count(&round.ranking, round.table, host_count)?;
            if let shortfall @ 1.. = count_missing_cpus(&round.ranking.eligible) {
                let requested = count_missing_cpus(&[]);
                let message = format!("{} of {requested} CPUs are eligible", requested.saturating_sub(shortfall));
                let hint = "run with --explain and without --wait to see why";
                return Err(Failure::new(Exit::NoEligibleHost, message, hint));
            }
            requester.reserve_enough_hosts_or_none(round, has_enough_hosts)
        },
    )?;

    // These hosts have granted the GPUs, so a table that shows the GPUs as busy must not exclude them.
    *query = query.clone().including_busy_gpus();
    query.limit_to_hosts(grants.iter().map(|(host, _)| *host).collect());
    let masks = grants.into_iter().map(|(host, grant)| (host, grant.gpu_mask));
    Ok((reply, if gpus.is_some() { masks.collect() } else { GrantedGpus::new() }))
}
