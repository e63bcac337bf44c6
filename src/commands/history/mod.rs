//! `peermon history`, `peermon events` and `peermon query --at`, which print what the local daemon has recorded.
//!
//! Times are ages in seconds. `period.since_seconds` is the start that the user asked for, and `history.since_seconds`
//! is how far back the daemon's history reaches.

pub mod args;
mod follow;
mod gaps;
mod hosts;

use super::query::args::QueryArgs;
use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::cli::host_query::HostQuery;
use crate::cli::render::{history, history_summary, json};
use crate::cli::{deaths, time};
use crate::model::parse::hostlist::natural_order;
use crate::model::{HistoryPeriod, HistoryQuery, HistoryReply, HostHistory};
use crate::os::clock;
use args::{EventsArgs, HistoryArgs, HistoryField};
use hosts::KnownHosts;

/// Periods up to this length use individual samples; longer ones use aggregates.
const RECENT_HISTORY_SECONDS: u64 = 600;

/// Prints the history of one host, or a summary of all.
pub fn run(args: &HistoryArgs, console: &Console) -> Result<Exit, Failure> {
    let period = time::parse_period(args.since.as_deref(), args.until.as_deref())?;
    let query = HostQuery::with_defaults(&args.client, console)?;
    if args.all {
        print_summary(&query, period, args, console)?;
    } else {
        print_host(&query, period, args, console)?;
    }
    Ok(Exit::Success)
}

fn print_host(query: &HostQuery, period: HistoryPeriod, args: &HistoryArgs, console: &Console) -> Result<(), Failure> {
    let known_hosts = KnownHosts::fetch(query)?;
    let name = match &args.host {
        Some(pattern) => known_hosts.resolve(pattern)?,
        None => known_hosts.local_name()?,
    };

    let mut history = query.fetch_period(Some(name.clone()), period)?;
    let Some(host) = history.hosts.first() else { return Err(known_hosts.no_history_error(&name)) };
    // The period ends before the history begins.
    if period.until_seconds > history.since_seconds {
        return Err(no_history_error(&history, period.until_seconds));
    }

    let format_time = time::past_time_formatter(period.since_seconds);
    let format_csv_time = rfc3339_formatter();
    let state_line = history::format_state(host, &format_time);
    history.events.retain(|event| period.contains(event.ago_seconds));
    for host in &mut history.hosts {
        select_samples(host, args.field, period);
    }

    let host = &history.hosts[0];
    if host.day.figures.is_empty() && args.field == Some(HistoryField::Users) {
        let message = "user counts are not recorded";
        return Err(Failure::new(Exit::NoEligibleHost, message, "set people = true under [history] in peermon.toml"));
    }

    // `host.recent` has the samples of the last ten minutes, and `host.day` has aggregates. Use the samples if the
    // period or the history starts within those minutes, but never for a period that starts over a day ago.
    let is_recent = period.is_within_day() && period.since_seconds.min(history.since_seconds) <= RECENT_HISTORY_SECONDS;
    let span = if is_recent { &host.recent } else { &host.day };
    let unobserved = query.fetch_gaps(Some(&name), period)?;
    let text = if args.json {
        json::history_with_gaps(&history, &unobserved)
    } else if args.csv {
        history::format_csv(span, &format_csv_time)
    } else {
        deaths::add_problems(query, &mut history.events)?;
        let cores = known_hosts.cores(&name);
        state_line + &history::format_host(span, cores, &history.events, &format_time, is_ascii_only(console))
    };
    console.print(&text)?;

    if span.figures.iter().all(|series| series.mean.iter().all(Option::is_none)) {
        if args.field == Some(HistoryField::Gpus) && known_hosts.has_no_gpus(&name) {
            console.info(format_args!("{name} has no GPUs; 'peermon history --all' shows the GPU use of all hosts"));
        } else {
            console.info(format_args!("{name} has no matching samples in this period"));
        }
    }
    // Warn that the history starts within the period only if the user chose the period's start.
    gaps::report(&history, &unobserved, period, args.since.is_some(), console);
    Ok(())
}

fn select_samples(host: &mut HostHistory, field: Option<HistoryField>, period: HistoryPeriod) {
    for span in [&mut host.recent, &mut host.day] {
        span.figures.retain(|series| field.is_none_or(|field| field.metric_names().contains(&&*series.figure)));
        // The daemon has already trimmed a longer period.
        if period.is_within_day() {
            *span = history::trim_to_period(span, period);
        }
    }
}

fn print_summary(
    query: &HostQuery,
    period: HistoryPeriod,
    args: &HistoryArgs,
    console: &Console,
) -> Result<(), Failure> {
    let mut summary = query.fetch_summary(period)?;
    let coverage = HistoryReply {
        since_seconds: summary.covered_seconds,
        without: summary.unrecorded_hosts,
        heard_from: summary.heard_from.clone(),
        ..HistoryReply::default()
    };
    if summary.hosts.is_empty() {
        return Err(no_history_error(&coverage, period.until_seconds));
    }
    summary.hosts.sort_by(|a, b| natural_order(a.name.as_str(), b.name.as_str()));

    let ages = [period.since_seconds, period.until_seconds];
    let text = if args.json {
        json::history(&summary)
    } else if args.csv {
        let [since, until] = ages.map(rfc3339_formatter());
        history_summary::format_csv(&summary, &since, &until)
    } else {
        let [since, until] = ages.map(time::past_time_formatter(HistoryPeriod::MONTH_SECONDS));
        format!("From {since} to {until}\n\n{}", history_summary::format_table(&summary, console.colour_style()))
    };
    console.print(&text)?;

    for host in summary.hosts.iter().filter(|host| host.usage.capacity.cores.is_none()) {
        console.warn(format_args!("the size of {} was not recorded, so the totals understate it", host.name));
    }
    gaps::report(&coverage, &summary.unobserved, period, true, console);
    Ok(())
}

/// Prints the event log.
pub fn run_events(args: &EventsArgs, console: &Console) -> Result<Exit, Failure> {
    let period = time::parse_period(args.since.as_deref(), args.until.as_deref())?;
    let query = HostQuery::with_defaults(&args.client, console)?;
    let name = args.host.as_ref().map(|pattern| KnownHosts::fetch(&query)?.resolve(pattern)).transpose()?;
    if args.follow {
        let since = args.since.is_some().then_some(period.since_seconds);
        return follow::run(&query, name.as_ref(), since, args.json, console);
    }

    let unobserved = query.fetch_gaps(name.as_ref(), period)?;
    let mut history = query.fetch_period(name.clone(), period)?;
    history.hosts.clear();
    history.events.retain(|event| period.contains(event.ago_seconds));
    let format_time = time::past_time_formatter(period.since_seconds);
    console.print(&if args.json {
        json::history_with_gaps(&history, &unobserved)
    } else {
        deaths::add_problems(&query, &mut history.events)?;
        history::format_events(&history.events, &format_time)
    })?;

    if history.events.is_empty() && console.is_stderr_terminal() {
        console.info(match args.until {
            Some(_) => "no events in this period".to_owned(),
            None => format!("no events since {}", format_time(period.since_seconds.min(history.since_seconds))),
        });
    }
    gaps::report(&history, &unobserved, period, true, console);
    Ok(Exit::Success)
}

/// Prints the table as it was.
pub(super) fn run_query_at_past_time(time_arg: &str, args: &QueryArgs, console: &Console) -> Result<Exit, Failure> {
    let seconds_ago = time::parse_seconds_ago(time_arg)?;
    let query = HostQuery::with_defaults(&args.client, console)?;
    let history = query.fetch_history(&HistoryQuery::Then(u32::try_from(seconds_ago).unwrap_or(u32::MAX)))?;
    if history.hosts.is_empty() {
        return Err(no_history_error(&history, seconds_ago));
    }

    if console.is_stderr_terminal() {
        console.info(format_args!("hosts at {}", time::format_past_date_time(seconds_ago)));
    }
    console.print(&if args.json {
        json::history(&history)
    } else {
        let known_hosts = KnownHosts::fetch(&query)?;
        history::format_past_snapshot(&history.hosts, |name| known_hosts.cores(name))
    })?;

    if let Some(backfill) = history
        .heard_from
        .iter()
        .find(|backfill| (backfill.until_seconds..=backfill.from_seconds).contains(&seconds_ago))
    {
        console.info(format_args!("this history was fetched from {}", backfill.name));
    }
    Ok(Exit::Success)
}

fn rfc3339_formatter() -> impl Fn(u64) -> String {
    let now = clock::wall_seconds();
    move |seconds_ago| time::format_rfc3339(now.saturating_sub(seconds_ago))
}

fn no_history_error(history: &HistoryReply, seconds_ago: u64) -> Failure {
    let time = time::format_past_date_time(seconds_ago);
    let hint = history::incomplete_history_warning(history, seconds_ago).unwrap_or_else(|| {
        "this daemon has no sample of that time; try another host, or wait if it has just started".to_owned()
    });
    Failure::new(Exit::NoEligibleHost, format_args!("no history for {time}"), hint)
}

pub(super) fn is_ascii_only(console: &Console) -> bool {
    history::is_ascii(console.colour_style(), &console.locale())
}

impl HistoryField {
    fn metric_names(self) -> &'static [&'static str] {
        match self {
            Self::Load => &["load_percent", "load1_tenths"],
            Self::Memory => &["memory_used_percent"],
            Self::Gpus => &["gpus_busy_percent", "gpu_utilization_percent"],
            Self::Users => &["users"],
        }
    }
}
