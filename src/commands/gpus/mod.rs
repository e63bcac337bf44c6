//! `peermon gpus`: lists one GPU per line.

pub mod args;

use crate::cli::args::ChooseArgs;
use crate::cli::console::Console;
use crate::cli::down_hosts;
use crate::cli::exit::{Exit, Failure};
use crate::cli::host_query::HostQuery;
use crate::cli::job_list::OwnGpuCache;
use crate::cli::render::fold::CommonDomain;
use crate::cli::render::gpus::{self, GpuRow};
use crate::cli::render::names::HostNamingMode;
use crate::facts::{GpuState, Gpus, gpu_inventory};
use crate::model::HostView;
use crate::model::parse::hostlist::{HostList, natural_order};
use args::GpusArgs;

/// Prints the GPUs of the selected hosts.
pub fn run(args: &GpusArgs, console: &Console) -> Result<Exit, Failure> {
    let choose = &args.choose;
    // `--gpu` always selects the rows below. As a host filter it requires free GPUs, so it is passed to the query only
    // with `--free`. Without `--free`, busy and failed GPUs of that kind are listed too.
    let gpu = if args.free { choose.gpu.clone() } else { None };
    let host_filters = ChooseArgs { gpu, ..choose.clone() };
    let query = HostQuery::from_args(&host_filters, &args.client, console)?;

    let mut table = query.fetch_known_hosts(console)?.table;
    if !args.free {
        OwnGpuCache::annotate_own_gpus_or_warn(&query, &mut table, console);
    }
    let ranking = query.rank(&table);
    console.print_stderr(&query.explanation(&ranking, HostNamingMode::Names));

    let patterns = HostList::flatten(&args.hosts);
    for unknown in patterns.iter().filter(|pattern| !table.hosts.iter().any(|host| pattern.matches(host))) {
        console.warn(format_args!("no host matches '{unknown}'"));
    }
    // Take the eligible hosts, best first, and then the unavailable ones that match the filters. That order is kept
    // only if an option asks for a ranking.
    let mut hosts = [ranking.best(usize::MAX), query.unavailable_hosts(&ranking, &table)].concat();
    hosts.retain(|host| patterns.is_empty() || patterns.iter().any(|pattern| pattern.matches(host)));
    if !(choose.cpu || choose.mem || choose.random || choose.policy.is_some()) {
        hosts.sort_by(|a, b| natural_order(a.name.as_str(), b.name.as_str()));
    }

    let mut rows: Vec<GpuRow> = Vec::new();
    for host in &hosts {
        let host_rows = listed_rows(host, args);
        // Skip a host that has fewer matching GPUs than `--gpu` asks for. With `--free`, only free GPUs count.
        if host_rows.len() >= choose.gpu.as_ref().map_or(1, |request| request.count) {
            rows.extend(host_rows);
            if let Some(omitted) = Gpus::omitted_gpus_message(host) {
                console.warn(format_args!("{}: {omitted}", host.name));
            }
        }
    }

    if args.json {
        console.print(&gpus::format_json(&rows))?;
    } else {
        let domain = CommonDomain::of(&table.hosts);
        for row in &mut rows {
            row.host = domain.strip(&row.host).to_owned();
        }
        console.print(&gpus::format_table(&rows, console.colour_style()))?;
    }

    // With `--json`, stay quiet, because cron would mail the note on every run.
    if !args.free
        && !args.json
        && let Some(notice) = down_hosts::gpu_notice(hosts.iter().copied(), &table)
    {
        console.info(notice);
    }

    if rows.is_empty() {
        return Err(no_gpus_error(args.free, &gpu_inventory(&table.hosts)));
    }
    if choose.min.is_some() {
        query.check_enough_hosts(&ranking, &table, None)?;
    }
    Ok(Exit::Success)
}

fn listed_rows(host: &HostView, args: &GpusArgs) -> Vec<GpuRow> {
    match &args.choose.gpu {
        Some(request) if args.free => gpus::available_rows(host, request),
        Some(request) => gpus::rows_for_matching_gpus(host, |gpu| request.matches_hardware(gpu) == Some(true)),
        None => gpus::rows(host).into_iter().filter(|row| !args.free || row.state == GpuState::Free).collect(),
    }
}

fn no_gpus_error(only_free: bool, inventory: &str) -> Failure {
    if inventory.is_empty() {
        return Failure::new(
            Exit::NoEligibleHost,
            "no host reports a usable GPU",
            "run 'peermon doctor' on a host that has one",
        );
    }

    let free = if only_free { "free " } else { "" };
    let message = format!("no {free}GPU matches (known GPUs: {inventory})");
    Failure::new(Exit::NoEligibleHost, message, if only_free { "omit --free to see their states" } else { "" })
}
