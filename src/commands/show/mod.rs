//! `peermon show`: prints the details of one host.

pub mod args;

use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::cli::host_query::{HostQuery, local_host, unknown_host_hint};
use crate::cli::job_list::OwnGpuCache;
use crate::cli::render::{host_details, json};
use crate::cli::{down_hosts, time};
use crate::client::HostTable;
use crate::facts::FIELDS;
use crate::model::HostView;
use crate::scheduler::placement::HostPattern;
use args::ShowArgs;

/// Prints every host with the given name or address, or else this host.
pub fn run(args: &ShowArgs, console: &Console) -> Result<Exit, Failure> {
    let query = HostQuery::with_defaults(&args.client, console)?;
    let mut table = query.fetch_and_print_warnings(console)?.table;
    if !args.json {
        OwnGpuCache::annotate_own_gpus_or_warn(&query, &mut table, console);
    }
    down_hosts::append_expired_hosts(&query, &mut table);

    let matching_hosts = match &args.host {
        Some(pattern) => find_hosts(pattern, &table)?,
        None => vec![local_host(&table)?],
    };
    if args.json {
        let local_name = table.hosts.iter().find(|host| host.id == table.own).map(|host| &host.name);
        console.print(&json::hosts(local_name, table.interval_hundredths, &matching_hosts, &FIELDS))?;
        return Ok(Exit::Success);
    }
    let ranking = query.rank(&table);
    let host_reports: Vec<String> = matching_hosts
        .into_iter()
        .map(|host| host_details::host(host, &ranking, query.policy(), time::format_local_time, console.colour_style()))
        .collect();
    console.print(&host_reports.join("\n"))?;
    Ok(Exit::Success)
}

fn find_hosts<'a>(pattern: &HostPattern, table: &'a HostTable) -> Result<Vec<&'a HostView>, Failure> {
    let hosts: Vec<&HostView> = table.hosts.iter().filter(|host| pattern.matches(host)).collect();
    if hosts.is_empty() {
        let hint = unknown_host_hint(&pattern.to_string(), table);
        return Err(Failure::new(Exit::NoEligibleHost, format_args!("unknown host '{pattern}'"), hint));
    }
    Ok(hosts)
}
