//! `peermon query --check` and `--check-limit`: tests this host, whether or not it is eligible for work.
//!
//! A mismatch exits 4 with `--check`, and 1 with `--check-limit`. The latter is for GNU `parallel --limit`, which takes 1
//! to mean "start no more jobs". Only `--check` can be combined with `--wait`.

use std::thread;

use super::args::QueryArgs;
use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::cli::host_query::HostQuery;
use crate::config::values::WaitTime;
use crate::jobs::lookup::watch::POLL_INTERVAL;
use crate::model::parse::duration::format_limit;
use crate::os::clock;
use crate::scheduler::placement::Filter;

/// Succeeds if this host matches `filter` and the other requirements. `--wait` reserves nothing.
pub(super) fn run(filter: &Filter, args: &QueryArgs, console: &Console) -> Result<Exit, Failure> {
    let mut choose = args.choose.clone();
    choose.filters.push(filter.clone());
    let query = HostQuery::from_args(&choose, &args.client, console)?;

    if local_host_matches(&query)? {
        return Ok(Exit::Success);
    }
    match args.wait {
        Some(limit) => wait_for_match(&query, limit),
        None if args.check.is_some() => Ok(Exit::NoEligibleHost),
        None => Ok(Exit::Failed),
    }
}

/// Polls until this host matches. Errors are ignored until `limit`, so that the wait outlasts a restart of the daemon.
fn wait_for_match(query: &HostQuery, limit: Option<WaitTime>) -> Result<Exit, Failure> {
    let started = clock::now();
    loop {
        thread::sleep(POLL_INTERVAL);
        let result = local_host_matches(query);
        if result == Ok(true) {
            return Ok(Exit::Success);
        }
        if let Some(WaitTime(limit)) = limit
            && clock::now().since(started) >= limit
        {
            result?;
            let message = format!("timed out after {}: this host does not match", format_limit(limit));
            return Err(Failure::new(Exit::NoEligibleHost, message, ""));
        }
    }
}

fn local_host_matches(query: &HostQuery) -> Result<bool, Failure> {
    let table = query.fetch_host_table()?.table;
    Ok(table.hosts.iter().any(|host| host.id == table.own && query.matches_filters(host)))
}
