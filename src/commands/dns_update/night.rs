//! A lab whose workers have all shut down has nothing to publish. That is no failure, or cron would mail it every
//! minute of the night.

use crate::cli::console::Console;
use crate::cli::exit::Exit;
use crate::cli::host_query::HostQuery;
use crate::cli::host_table::is_lone_collector;
use crate::client::{Client, HostTable};
use crate::dns::OwnerName;
use crate::model::HostState;

/// Whether all hosts that `query` could choose are down, and the last of them shut down cleanly. Earlier crashes do not
/// count, because a large lab always has a broken machine.
pub(super) fn have_workers_shut_down(query: &HostQuery, table: &HostTable) -> bool {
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
    let last_heard = workers().min_by_key(|host| host.age_hundredths);
    !workers().any(|host| host.state.is_available()) && last_heard.is_some_and(|host| host.state == HostState::Left)
}

/// Succeeds without a change, and says so only on a terminal.
pub(super) fn keep_records(owner: &OwnerName, console: &Console) -> Exit {
    if console.is_stderr_terminal() {
        console.info(format_args!("all workers have shut down, so {owner} was not changed"));
    }
    Exit::Success
}
