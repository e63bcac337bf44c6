//! `peermon history`, `peermon events` and `peermon query --at`.

pub mod args;
mod follow;

use std::env;

use super::query::args::QueryArgs;
use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::cli::host_query::{HostQuery, local_host, unknown_host_hint};
use crate::cli::render::{history, json};
use crate::cli::time;
use crate::model::{HistoryQuery, HistoryReply, HistorySpan};
use args::{EventsArgs, HistoryArgs, HistoryField};

/// Periods up to this length use individual samples; longer ones use five-minute aggregates.
const RECENT_HISTORY_SECONDS: u64 = 600;

/// Prints the last hours of one host.
pub fn run(args: &HistoryArgs, console: &Console) -> Result<Exit, Failure> {
    let since = args.since.as_deref().map(time::parse_seconds_ago).transpose()?;
    let query = HostQuery::with_defaults(&args.client, console)?;
    let table = query.fetch_host_table()?.table;
    let (host_arg, row) = match &args.host {
        Some(pattern) => (pattern.to_string(), table.hosts.iter().find(|host| pattern.matches(host))),
        None => {
            let host = local_host(&table)?;
            (host.name.to_string(), Some(host))
        }
    };

    // The history can have hosts that the table has dropped.
    let name = row.map(|host| host.name.clone()).or_else(|| host_arg.parse().ok());
    let mut history = match name {
        Some(name) => query.fetch_history(&HistoryQuery::Host(name))?,
        None => HistoryReply::default(),
    };
    let Some(host) = history.hosts.first_mut() else {
        if row.is_some() {
            let message = format!("no history for {host_arg} yet");
            return Err(Failure::new(
                Exit::NoEligibleHost,
                message,
                "try again in 5 seconds, and check that [history] hours is not 0",
            ));
        }
        let hint = unknown_host_hint(&host_arg, &table);
        return Err(Failure::new(Exit::NoEligibleHost, format_args!("unknown host '{host_arg}'"), hint));
    };
    let is_selected = |metric: &str| args.field.is_none_or(|field| field.metric_name() == metric);
    for span in [&mut host.recent, &mut host.day] {
        span.figures.retain(|series| is_selected(&series.figure));
        *span = history::trim_to_last_seconds(span, since.unwrap_or(u64::MAX));
    }
    if host.day.figures.is_empty() && args.field == Some(HistoryField::Users) {
        let message = "user counts are not recorded";
        return Err(Failure::new(Exit::NoEligibleHost, message, "set people = true under [history] in peermon.toml"));
    }
    history.events.retain(|event| event.ago_seconds <= since.unwrap_or(u64::MAX));
    let host = &history.hosts[0];
    let period_seconds = since.unwrap_or(u64::MAX).min(history.since_seconds);
    let span: &HistorySpan = if period_seconds <= RECENT_HISTORY_SECONDS { &host.recent } else { &host.day };
    let text = if args.json {
        json::history(&history)
    } else if args.csv {
        history::format_csv(span)
    } else {
        history::format_host(host, span, &history.events, &time::past_time_formatter(), is_ascii_only(console))
    };
    console.print(&text)?;
    report_history_gaps(&history, since, console);
    Ok(Exit::Success)
}

/// Prints the event log.
pub fn run_events(args: &EventsArgs, console: &Console) -> Result<Exit, Failure> {
    let since = args.since.as_deref().map(time::parse_seconds_ago).transpose()?;
    if args.follow {
        return follow::run(&HostQuery::with_defaults(&args.client, console)?, since, args.json, console);
    }
    let mut history = fetch_history(&args.client, &HistoryQuery::Events, console)?;
    history.events.retain(|event| event.ago_seconds <= since.unwrap_or(u64::MAX));
    let format_time = time::past_time_formatter();
    console.print(&if args.json {
        json::history(&history)
    } else {
        history::format_events(&history.events, &format_time)
    })?;
    if history.events.is_empty() && console.is_stderr_terminal() {
        console.info(format_args!(
            "no events since {}",
            format_time(since.unwrap_or(u64::MAX).min(history.since_seconds))
        ));
    }
    report_history_gaps(&history, since, console);
    Ok(Exit::Success)
}

/// Prints the table as it was.
pub(super) fn run_query_at_past_time(time_arg: &str, args: &QueryArgs, console: &Console) -> Result<Exit, Failure> {
    let seconds_ago = time::parse_seconds_ago(time_arg)?;
    let history =
        fetch_history(&args.client, &HistoryQuery::Then(u32::try_from(seconds_ago).unwrap_or(u32::MAX)), console)?;
    if history.hosts.is_empty() {
        let hint = history::incomplete_history_warning(&history, u64::MAX).unwrap_or_default();
        return Err(Failure::new(
            Exit::NoEligibleHost,
            format_args!("no history for {}", time::past_time_formatter()(seconds_ago)),
            hint,
        ));
    }
    if console.is_stderr_terminal() {
        console.info(format_args!("hosts at {}", time::past_time_formatter()(seconds_ago)));
    }
    console.print(&if args.json { json::history(&history) } else { history::format_past_snapshot(&history.hosts) })?;
    if let Some(backfill) = history
        .heard_from
        .iter()
        .find(|backfill| (backfill.until_seconds..=backfill.from_seconds).contains(&seconds_ago))
    {
        console.info(format_args!("this history was fetched from {}", backfill.name));
    }
    Ok(Exit::Success)
}

fn fetch_history(
    client: &crate::cli::args::ClientArgs,
    history_query: &HistoryQuery,
    console: &Console,
) -> Result<HistoryReply, Failure> {
    HostQuery::with_defaults(client, console)?.fetch_history(history_query)
}

/// Reports the periods that are missing or were fetched from a peer.
fn report_history_gaps(history: &HistoryReply, since: Option<u64>, console: &Console) {
    let format_time = time::past_time_formatter();
    for backfill in history.heard_from.iter().filter(|backfill| backfill.until_seconds <= since.unwrap_or(u64::MAX)) {
        let (from, until) = (format_time(backfill.from_seconds), format_time(backfill.until_seconds));
        console.info(format_args!("history from {from} to {until} was fetched from {}", backfill.name));
    }
    if let Some(missing) = history::incomplete_history_warning(history, since.unwrap_or(0)) {
        console.warn(missing);
    }
}

/// Whether output must be limited to ASCII.
pub(super) fn is_ascii_only(console: &Console) -> bool {
    let locale =
        ["LC_ALL", "LC_CTYPE", "LANG"].iter().find_map(|name| env::var(name).ok().filter(|value| !value.is_empty()));
    history::is_ascii(console.colour_style(), &locale.unwrap_or_default())
}

impl HistoryField {
    fn metric_name(self) -> &'static str {
        match self {
            Self::Load => "load_percent",
            Self::Memory => "memory_used_percent",
            Self::Gpus => "gpus_busy_percent",
            Self::Users => "users",
        }
    }
}
