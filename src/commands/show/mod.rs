//! `peermon show`: prints the details of one host.

pub mod args;

use std::sync::Arc;

use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::cli::host_query::HostQuery;
use crate::cli::host_table::{local_host, unknown_host_hint};
use crate::cli::job_list::{JobListCache, OwnGpuCache};
use crate::cli::local_consumers::LocalConsumers;
use crate::cli::render::{consumers, host_details, json};
use crate::cli::{deaths, time};
use crate::client::HostTable;
use crate::facts::FIELDS;
use crate::model::HostView;
use crate::model::job::JobList;
use crate::model::job_list::JobScope;
use crate::scheduler::placement::HostPattern;
use args::ShowArgs;

/// Prints every host with the given name or address, or else this host.
pub fn run(args: &ShowArgs, console: &Console) -> Result<Exit, Failure> {
    let query = HostQuery::with_defaults(&args.client, console)?;
    let mut reply = query.fetch_known_hosts(console)?;
    let mut table = reply.table;
    if !args.json {
        OwnGpuCache::annotate_own_gpus_or_warn(&query, &mut table, console);
    }

    // If this host is shown, measure its heaviest consumers afresh. They replace the published list, unless only the
    // daemon can see other users' processes. That list then stays, and `own_consumers` gets the user's own, which are
    // printed last.
    let mut own_consumers = None;
    if let Some(host) = table.hosts.iter_mut().find(|host| host.id == table.own)
        && args.host.as_ref().is_none_or(|pattern| pattern.matches(host))
    {
        match LocalConsumers::default().replace_published(host, &mut reply.client) {
            Ok(own) => own_consumers = own,
            Err(message) => console.warn(message),
        }
    }

    let matching_hosts = match &args.host {
        Some(pattern) => find_hosts(pattern, &table)?,
        None => vec![local_host(&table)?],
    };
    let jobs = fetch_jobs(&query, &matching_hosts, console);

    if args.json {
        let local_name = table.own_host().map(|host| &host.name);
        let hosts = json::hosts(local_name, table.interval_hundredths, &matching_hosts, &FIELDS);
        let rows = jobs.as_ref().map(|list| host_details::running_jobs(list, &matching_hosts));
        console.print(&json::append_jobs(&hosts, rows.as_deref()))?;
        return Ok(Exit::Success);
    }

    let ranking = query.rank(&table);
    let options = host_details::Options {
        lists_consumers: true,
        width: usize::MAX,
        format_date: time::format_local_time,
        style: console.colour_style(),
    };
    let mut host_reports = Vec::new();
    for host in matching_hosts {
        host_reports.push(host_details::host(host, jobs.as_deref(), &ranking, options));
        if let Some(death) = deaths::fetch_last_death(&query, host) {
            let time = time::format_past_date_time(death.ago_seconds);
            host_reports.push(host_details::format_death(&death, &time, options.style));
        }
    }
    console.print(&host_reports.join("\n"))?;

    if let Some(own) = own_consumers {
        console.print(&format!("\n{}", consumers::format_own(&own, console.colour_style())))?;
    }
    Ok(Exit::Success)
}

fn fetch_jobs(query: &HostQuery, hosts: &[&HostView], console: &Console) -> Option<Arc<JobList>> {
    if !hosts.iter().any(|host| host.state.is_available()) {
        return None;
    }
    match JobListCache::new(JobScope::All).fetch(query) {
        Ok(list) => Some(list),
        Err(failure) => {
            console.warn(format_args!("cannot list the jobs: {}", failure.message));
            None
        }
    }
}

fn find_hosts<'a>(pattern: &HostPattern, table: &'a HostTable) -> Result<Vec<&'a HostView>, Failure> {
    let hosts: Vec<&HostView> = table.hosts.iter().filter(|host| pattern.matches(host)).collect();
    if hosts.is_empty() {
        let hint = unknown_host_hint(&pattern.to_string(), table);
        return Err(Failure::new(Exit::NoEligibleHost, format_args!("unknown host '{pattern}'"), hint));
    }
    Ok(hosts)
}
