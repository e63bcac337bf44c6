//! `peermon query --output nagios` and `--output checkmk`.

use std::collections::BTreeSet;

use super::args::QueryArgs;
use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::cli::host_query::HostQuery;
use crate::cli::render::monitoring::{HostCountCheck, MonitoringFormat, MonitoringState, format_status_line};
use crate::cli::{attention, down_hosts};
use crate::client::HostTable;
use crate::config::values::Count;
use crate::facts::{Problem, Severity};
use crate::model::parse::hostlist::natural_order;

// Nagios expects the exit codes 1, 2 and 3, so these variants stand only for their numbers.
const NAGIOS_WARNING: Exit = Exit::Failed;
const NAGIOS_CRITICAL: Exit = Exit::Usage;
const NAGIOS_UNKNOWN: Exit = Exit::NoDaemon;

/// Prints a result line even on errors, because monitoring systems read only stdout.
pub(crate) fn run(format: MonitoringFormat, args: &QueryArgs, console: &Console) -> Result<Exit, Failure> {
    let (state, text) = evaluate_cluster_health(format, args, console).unwrap_or_else(|failure| {
        (MonitoringState::Unknown, format_status_line(format, MonitoringState::Unknown, &failure.message, None))
    });
    console.print(&text)?;

    // A Checkmk local check reports its state in the output line.
    Ok(match (format, state) {
        (MonitoringFormat::Checkmk, _) | (_, MonitoringState::Ok) => Exit::Success,
        (MonitoringFormat::Nagios, MonitoringState::Warning) => NAGIOS_WARNING,
        (MonitoringFormat::Nagios, MonitoringState::Critical) => NAGIOS_CRITICAL,
        (MonitoringFormat::Nagios, MonitoringState::Unknown) => NAGIOS_UNKNOWN,
    })
}

/// Reports a usage error as UNKNOWN. The usual exit code 2 would mean CRITICAL.
pub(crate) fn report_usage_error(failure: &Failure, console: &Console) -> Result<Exit, Failure> {
    console.print(&format_status_line(MonitoringFormat::Nagios, MonitoringState::Unknown, &failure.message, None))?;
    Ok(NAGIOS_UNKNOWN)
}

fn evaluate_cluster_health(
    format: MonitoringFormat,
    args: &QueryArgs,
    console: &Console,
) -> Result<(MonitoringState, String), Failure> {
    if args.status || args.only_self || args.watch.is_some() || args.write.is_some() {
        return Err(Failure::new(
            Exit::Usage,
            "monitoring output cannot be used with --status, --self, --watch or --write",
            "",
        ));
    }

    let query = HostQuery::from_args(&args.choose, &args.client, console)?;
    let mut table = query.fetch_host_table()?.table;
    if table.isolated {
        let state = MonitoringState::Critical;
        return Ok((state, format_status_line(format, state, "this host has lost contact with all peers", None)));
    }

    // Dead hosts expire from the table within an hour, which must not clear an alert.
    down_hosts::append_expired_hosts(&query, &mut table);
    let down_host_names = down_host_names(&table);
    let alive_count = table.hosts.iter().filter(|host| host.state.is_available()).count();
    let known_count = alive_count + down_host_names.len();
    let required = args.choose.min.or(args.num);
    let hosts = if query.has_constraints() || required.is_some() {
        let required = required.map_or(1, |Count(required)| required as usize);
        HostCountCheck::for_availability(query.rank(&table).eligible.len(), known_count, required)
    } else if let Some(max_down) = args.max_down {
        HostCountCheck::for_down_host_limit(alive_count, known_count, max_down)
    } else {
        HostCountCheck::for_liveness(alive_count, known_count)
    };

    let mut problems: Vec<_> = table
        .hosts
        .iter()
        .flat_map(|host| Problem::list(host).into_iter().map(move |problem| (&host.name, problem)))
        .collect();
    problems.sort_by(|(a, _), (b, _)| natural_order(a.as_str(), b.as_str()));

    let mut state = hosts.state();
    if args.max_down.is_some_and(|max_down| down_host_names.len() > max_down) {
        state = state.max(MonitoringState::Warning);
    }
    if args.checks {
        let problem_states = problems.iter().map(|(_, problem)| match problem.severity {
            Severity::Warning => MonitoringState::Warning,
            Severity::Failing => MonitoringState::Critical,
        });
        state = problem_states.fold(state, MonitoringState::max);
    }
    Ok((state, hosts.format_line(format, state, &down_host_names, &problems)))
}

/// The names of the missing hosts, each once. A host that has changed its address can have several rows.
fn down_host_names(table: &HostTable) -> Vec<&str> {
    let missing = table.hosts.iter().filter(|host| attention::is_missing(host, table));
    let names: BTreeSet<&str> = missing.map(|host| host.name.as_str()).collect();
    names.into_iter().collect()
}
