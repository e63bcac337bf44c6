//! A lab whose workers have all shut down or been drained has nothing to publish. That is no failure.

use super::Outcome;
use crate::cli::console::Console;
use crate::cli::host_query::HostQuery;
use crate::cli::host_table::is_lone_collector;
use crate::client::{Client, HostTable};
use crate::dns::OwnerName;
use crate::facts::{HEALTH_DRAIN_AUTHOR, drain_of};
use crate::model::{HostState, HostView};

/// Whether all hosts that `query` could choose have stopped taking work, and the last of them did not crash. Earlier
/// crashes do not count, because a large lab always has a broken machine.
pub(super) fn have_workers_stopped(query: &HostQuery, table: &HostTable) -> bool {
    if table.isolated {
        return false;
    }

    let known = query.known_hosts(table);
    if is_lone_collector(&known) {
        // After a holiday, even the history has forgotten the workers. A collector that never had a peer is not set up.
        let status = query.settings.request(&query.daemon, Client::status);
        return status.is_ok_and(|answer| answer.reply.last_heard_hundredths.is_some());
    }

    let workers = || known.hosts.iter().filter(|host| !host.collector && query.could_become_eligible(host, &known));
    let last_to_stop = workers().min_by_key(|host| hundredths_since_stop(host));
    workers().all(|host| hundredths_since_stop(host).is_some())
        && last_to_stop.is_some_and(|host| host.state == HostState::Left || host.state.is_available())
}

/// The time since `host` went down or was drained. A drain by a health check is a fault, and does not count.
fn hundredths_since_stop(host: &HostView) -> Option<u64> {
    if !host.state.is_available() {
        return Some(host.age_hundredths);
    }
    let drain = drain_of(host).filter(|drain| drain.author != HEALTH_DRAIN_AUTHOR)?;
    Some(drain.seconds_since_drained(host)?.saturating_mul(100).saturating_add(host.age_hundredths))
}

/// Succeeds without a change, and says so only on a terminal.
pub(super) fn keep_records(owner: &OwnerName, console: &Console) -> Outcome {
    if console.is_stderr_terminal() {
        console.info(format_args!("all workers have shut down or are drained, so {owner} was not changed"));
    }
    Outcome::Done
}
