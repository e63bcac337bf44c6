//! `peermon history`, `peermon events` and `peermon query --at`.

pub mod args;
pub mod manual;

use std::env;

use super::query::args::QueryArgs;
use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::cli::host_query::{Question, unknown_host_hint};
use crate::cli::render::{history, json};
use crate::cli::time;
use crate::model::{LabPast, PastQuestion, PastSpan};
use args::{EventsArgs, HistoryArgs, HistoryField};

/// Periods up to this length use individual samples; longer ones use five-minute aggregates.
const RECENT_SECONDS: u64 = 600;

/// Prints the last hours of one host.
pub fn run(args: &HistoryArgs, console: &Console) -> Result<Exit, Failure> {
    let since = args.since.as_deref().map(time::gone).transpose()?;
    let question = Question::of_all(&args.client, console)?;
    let table = question.look()?.table;
    let typed = args.host.to_string();
    let row = table.hosts.iter().find(|host| args.host.matches(host));
    // The history can have hosts that the table has dropped.
    let name = row.map(|host| host.name.clone()).or_else(|| typed.parse().ok());
    let mut lab = match name {
        Some(name) => question.past(&PastQuestion::Host(name))?,
        None => LabPast::default(),
    };
    let Some(host) = lab.hosts.first_mut() else {
        if row.is_some() {
            let what = format!("no history for {typed} yet");
            return Err(Failure::new(
                Exit::NobodyEligible,
                what,
                "try again in 5 seconds, and check that [history] hours is not 0",
            ));
        }
        let hint = unknown_host_hint(&typed, &table);
        return Err(Failure::new(Exit::NobodyEligible, format_args!("unknown host '{typed}'"), hint));
    };
    let is_meant = |figure: &str| args.field.is_none_or(|field| field.figure() == figure);
    for span in [&mut host.recent, &mut host.day] {
        span.figures.retain(|series| is_meant(&series.figure));
        *span = history::since(span, since.unwrap_or(u64::MAX));
    }
    if host.day.figures.is_empty() && args.field == Some(HistoryField::Users) {
        let what = "user counts are not recorded";
        return Err(Failure::new(Exit::NobodyEligible, what, "set people = true under [history] in peermon.toml"));
    }
    lab.events.retain(|event| event.ago_seconds <= since.unwrap_or(u64::MAX));
    let host = &lab.hosts[0];
    let shown = since.unwrap_or(u64::MAX).min(lab.since_seconds);
    let span: &PastSpan = if shown <= RECENT_SECONDS { &host.recent } else { &host.day };
    let text = if args.json {
        json::past(&lab)
    } else if args.csv {
        history::csv(span)
    } else {
        history::host(host, span, &lab.events, &time::clock_here(), is_ascii(console))
    };
    console.print(&text)?;
    tell_missing(&lab, since, console);
    Ok(Exit::Done)
}

/// Prints the event log.
pub fn events(args: &EventsArgs, console: &Console) -> Result<Exit, Failure> {
    let since = args.since.as_deref().map(time::gone).transpose()?;
    let mut lab = ask(&args.client, &PastQuestion::Events, console)?;
    lab.events.retain(|event| event.ago_seconds <= since.unwrap_or(u64::MAX));
    let here = time::clock_here();
    console.print(&if args.json { json::past(&lab) } else { history::diary(&lab.events, &here) })?;
    if lab.events.is_empty() && console.is_watched() {
        console.say(format_args!("no events since {}", here(since.unwrap_or(u64::MAX).min(lab.since_seconds))));
    }
    tell_missing(&lab, since, console);
    Ok(Exit::Done)
}

/// Prints the table as it was.
pub(super) fn then(at: &str, args: &QueryArgs, console: &Console) -> Result<Exit, Failure> {
    let ago = time::gone(at)?;
    let lab = ask(&args.client, &PastQuestion::Then(u32::try_from(ago).unwrap_or(u32::MAX)), console)?;
    if lab.hosts.is_empty() {
        let why = history::missing(&lab, u64::MAX).unwrap_or_default();
        return Err(Failure::new(
            Exit::NobodyEligible,
            format_args!("no history for {}", time::clock_here()(ago)),
            why,
        ));
    }
    if console.is_watched() {
        console.say(format_args!("hosts at {}", time::clock_here()(ago)));
    }
    console.print(&if args.json { json::past(&lab) } else { history::then(&lab.hosts) })?;
    if let Some(told) = lab.heard_from.iter().find(|told| (told.until_seconds..=told.from_seconds).contains(&ago)) {
        console.say(format_args!("this history was fetched from {}", told.name));
    }
    Ok(Exit::Done)
}

fn ask(client: &crate::cli::args::ClientArgs, question: &PastQuestion, console: &Console) -> Result<LabPast, Failure> {
    Question::of_all(client, console)?.past(question)
}

/// Reports the periods that are missing or were fetched from a peer.
fn tell_missing(lab: &LabPast, since: Option<u64>, console: &Console) {
    let here = time::clock_here();
    for told in lab.heard_from.iter().filter(|told| told.until_seconds <= since.unwrap_or(u64::MAX)) {
        let (from, until) = (here(told.from_seconds), here(told.until_seconds));
        console.say(format_args!("history from {from} to {until} was fetched from {}", told.name));
    }
    if let Some(missing) = history::missing(lab, since.unwrap_or(0)) {
        console.warn(missing);
    }
}

/// Whether output must be limited to ASCII.
pub(super) fn is_ascii(console: &Console) -> bool {
    let set =
        ["LC_ALL", "LC_CTYPE", "LANG"].iter().find_map(|name| env::var(name).ok().filter(|value| !value.is_empty()));
    history::is_ascii(console.style(), &set.unwrap_or_default())
}

impl HistoryField {
    fn figure(self) -> &'static str {
        match self {
            Self::Load => "load_percent",
            Self::Memory => "memory_used_percent",
            Self::Gpus => "gpus_busy_percent",
            Self::Users => "users",
        }
    }
}
