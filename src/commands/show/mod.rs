//! `peermon show`: prints the details of one host.

pub mod args;

use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::cli::host_query::{HostQuery, unknown_host_hint};
use crate::cli::job_list::OwnGpuCache;
use crate::cli::render::{host_details, json};
use crate::cli::{down_hosts, time};
use crate::facts::FIELDS;
use crate::model::HostView;
use args::ShowArgs;

/// Prints every host with the given name or address.
pub fn run(args: &ShowArgs, console: &Console) -> Result<Exit, Failure> {
    let query = HostQuery::with_defaults(&args.client, console)?;
    let mut table = query.fetch_and_print_warnings(console)?.table;
    if !args.json {
        OwnGpuCache::annotate_own_gpus_or_warn(&query, &mut table, console);
    }
    down_hosts::append_expired_hosts(&query, &mut table);
    let matching_hosts: Vec<&HostView> = table.hosts.iter().filter(|host| args.host.matches(host)).collect();
    if matching_hosts.is_empty() {
        let host_arg = args.host.to_string();
        let hint = unknown_host_hint(&host_arg, &table);
        return Err(Failure::new(Exit::NoEligibleHost, format_args!("unknown host '{host_arg}'"), hint));
    }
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
