//! `peermon query --output nagios` and `--output checkmk`.

use std::collections::BTreeSet;

use super::args::QueryArgs;
use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::cli::host_query::HostQuery;
use crate::cli::render::monitoring::{HostCountCheck, MonitoringFormat, MonitoringState, format_status_line};
use crate::client::HostTable;
use crate::config::values::Count;
use crate::facts::{Problem, Severity};
use crate::model::parse::hostlist::natural_order;
use crate::model::{HistoryQuery, HostHistory, HostState};
use crate::scheduler::placement::Policy;

/// Prints a result line even on errors, because monitoring systems read only stdout.
pub(crate) fn run(format: MonitoringFormat, args: &QueryArgs, console: &Console) -> Result<Exit, Failure> {
    let (state, text) = evaluate_cluster_health(format, args, console).unwrap_or_else(|failure| {
        (MonitoringState::Unknown, format_status_line(format, MonitoringState::Unknown, &failure.message, None))
    });
    console.print(&text)?;

    // Nagios plugins have their own exit codes. A Checkmk local check reports its state in the output line.
    Ok(match (format, state) {
        (MonitoringFormat::Checkmk, _) | (_, MonitoringState::Ok) => Exit::Success,
        (MonitoringFormat::Nagios, MonitoringState::Warning) => Exit::Failed,
        (MonitoringFormat::Nagios, MonitoringState::Critical) => Exit::Usage,
        (MonitoringFormat::Nagios, MonitoringState::Unknown) => Exit::NoDaemon,
    })
}

/// Reports a usage error as UNKNOWN. The usual exit code 2 would mean CRITICAL.
pub(crate) fn report_usage_error(failure: &Failure, console: &Console) -> Result<Exit, Failure> {
    console.print(&format_status_line(MonitoringFormat::Nagios, MonitoringState::Unknown, &failure.message, None))?;
    Ok(Exit::NoDaemon)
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

    let query = HostQuery::from_args(&args.choose, &args.client, Policy::CLASSIC_MEMORY_STEP_KIB, console)?;
    let table = query.fetch_host_table()?.table;
    let remembered = query.fetch_history(&HistoryQuery::Then(0)).map(|history| history.hosts).unwrap_or_default();
    let down_host_names = down_host_names(&table, &remembered);

    // The first desktop of the morning hears no peer, but misses none either.
    let is_first_on_network = matches!(&table.hosts[..], [own] if !own.address.is_unspecified());
    let misses_no_peer = is_first_on_network && remembered.len() > 1 && down_host_names.is_empty();
    if table.isolated && !misses_no_peer {
        let state = MonitoringState::Critical;
        return Ok((state, format_status_line(format, state, "this host has lost contact with all peers", None)));
    }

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

/// Dead hosts expire from the table within an hour, which must not clear an alert. A host that has changed its address
/// can have several rows.
fn down_host_names<'a>(table: &'a HostTable, remembered: &'a [HostHistory]) -> Vec<&'a str> {
    let down = remembered.iter().filter(|host| matches!(&*host.state, "suspected" | "dead"));
    let mut names: BTreeSet<&str> = down.map(|host| host.name.as_str()).collect();
    for host in table.hosts.iter().filter(|host| host.state == HostState::Left) {
        names.remove(host.name.as_str());
    }

    let silent = table.hosts.iter().filter(|host| matches!(host.state, HostState::Suspect | HostState::Dead));
    names.extend(silent.map(|host| host.name.as_str()));
    for host in table.hosts.iter().filter(|host| host.state.is_available()) {
        names.remove(host.name.as_str());
    }
    names.into_iter().collect()
}
