//! `peermon query --output nagios` and `--output checkmk`.

use std::collections::BTreeSet;

use super::args::QueryArgs;
use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::cli::host_query::Question;
use crate::cli::render::monitoring::{CountedHosts, MonitoringFormat, MonitoringState, line};
use crate::config::values::Count;
use crate::model::{HostPast, HostState, PastQuestion};
use crate::scheduler::placement::Policy;

/// Prints a result line even on errors, because monitoring systems read only stdout.
pub(crate) fn run(format: MonitoringFormat, args: &QueryArgs, console: &Console) -> Result<Exit, Failure> {
    let (state, text) = look(format, args, console).unwrap_or_else(|failure| {
        (MonitoringState::Unknown, line(format, MonitoringState::Unknown, &failure.what, None))
    });
    console.print(&text)?;
    // Nagios plugins have their own exit codes. A Checkmk local check reports its state in the output line.
    Ok(match (format, state) {
        (MonitoringFormat::Checkmk, _) | (_, MonitoringState::Ok) => Exit::Done,
        (MonitoringFormat::Nagios, MonitoringState::Warning) => Exit::Failed,
        (MonitoringFormat::Nagios, MonitoringState::Critical) => Exit::Usage,
        (MonitoringFormat::Nagios, MonitoringState::Unknown) => Exit::NoDaemon,
    })
}

/// Reports a usage error as UNKNOWN. The usual exit code 2 would mean CRITICAL.
pub(crate) fn mistaken(failure: &Failure, console: &Console) -> Result<Exit, Failure> {
    console.print(&line(MonitoringFormat::Nagios, MonitoringState::Unknown, &failure.what, None))?;
    Ok(Exit::NoDaemon)
}

fn look(format: MonitoringFormat, args: &QueryArgs, console: &Console) -> Result<(MonitoringState, String), Failure> {
    if args.status || args.only_self || args.watch.is_some() || args.write.is_some() {
        return Err(Failure::new(
            Exit::Usage,
            "monitoring output cannot be used with --status, --self, --watch or --write",
            "",
        ));
    }
    let question = Question::read(&args.choose, &args.client, Policy::CLASSIC_MEMORY_STEP_KIB, console)?;
    let table = question.look()?.table;
    if table.isolated {
        let state = MonitoringState::Critical;
        return Ok((state, line(format, state, "this host has lost contact with all peers", None)));
    }
    let living = table.hosts.iter().filter(|host| host.state.is_offered()).count();
    let mut missing: BTreeSet<String> = table
        .hosts
        .iter()
        .filter(|host| matches!(host.state, HostState::Suspect | HostState::Dead))
        .map(|host| host.name.to_string())
        .collect();
    // Dead hosts expire from the table within an hour, which must not clear an alert.
    let remembered = question.past(&PastQuestion::Then(0)).map(|lab| lab.hosts).unwrap_or_default();
    let is_gone = |host: &&HostPast| {
        host.state == "dead" && !table.hosts.iter().any(|row| row.name == host.name && row.state.is_offered())
    };
    missing.extend(remembered.iter().filter(is_gone).map(|host| host.name.to_string()));
    let missing: Vec<&str> = missing.iter().map(String::as_str).collect();
    let known = living + missing.len();
    let wanted = args.choose.min.or(args.num);
    let hosts = if question.is_narrowed() || wanted.is_some() {
        let wanted = wanted.map_or(1, |Count(wanted)| wanted as usize);
        CountedHosts::offered(question.rank(&table).eligible.len(), known, wanted)
    } else {
        CountedHosts::living(living, known)
    };
    Ok((hosts.state(), hosts.line(format, &missing)))
}
