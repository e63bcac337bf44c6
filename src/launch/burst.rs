//! Spreads logins and jobs that are started at the same moment.
//!
//! Simultaneous commands all rank the same table, which shows none of their placements yet. Each therefore lets the
//! daemon, which handles one request at a time, make the final choice among its best hosts.

use crate::cli::host_query::HostQuery;
use crate::cli::ignore_error;
use crate::client::Client;
use crate::model::NodeId;
use crate::scheduler::placement::Ranking;

/// Records a job on the host that is best now, and moves that host to the front. Returns `None` if no job was recorded,
/// because the policy ignores pending jobs or the request fails. The ranking is then still valid.
pub(super) fn place_on_best_host(query: &HostQuery, ranking: &mut Ranking<'_>) -> Option<NodeId> {
    if ranking.eligible.len() < 2 || !query.policy().weighs_expected_load() {
        return None;
    }

    let candidates = ranking.candidates();
    // A separate connection, because a failed request leaves its connection unusable.
    let client = Client::connect(&query.daemon, &query.settings.environment);
    let choice = client.and_then(|mut client| client.place_on_best_candidate(candidates));
    ignore_error("let the daemon choose", choice.as_ref());
    let chosen_host_id = choice.ok()?;

    let index = ranking.eligible.iter().position(|ranked| ranked.host.id == chosen_host_id)?;
    ranking.eligible[..=index].rotate_right(1);
    Some(chosen_host_id)
}
