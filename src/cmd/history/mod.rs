//! `peermon history`, `peermon events` and `peermon query --at`: what this host's daemon remembers of the last day.

pub mod args;
pub mod manual;

use std::env;

use super::query::args::QueryArgs;
use crate::cli::ask::Question;
use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::cli::time;
use crate::config::nearest;
use crate::model::{LabPast, PastQuestion, PastSpan};
use crate::render::{json, past};
use args::{EventsArgs, HistoryArgs, HistoryField};

/// Up to here each look is shown, beyond it cells of five minutes.
const RECENT_SECONDS: u64 = 600;

/// Prints the last hours of one host.
pub fn run(args: &HistoryArgs, console: &Console) -> Result<Exit, Failure> {
    let since = args.since.as_deref().map(time::gone).transpose()?;
    let question = Question::of_all(&args.client, console)?;
    let table = question.look()?.table;
    let typed = args.host.to_string();
    let row = table.hosts.iter().find(|host| args.host.matches(host));
    // Who has been dead for long is not in the table any more.
    let name = row.map(|host| host.name.clone()).or_else(|| typed.parse().ok());
    let mut lab = match name {
        Some(name) => question.past(&PastQuestion::Host(name))?,
        None => LabPast::default(),
    };
    let Some(host) = lab.hosts.first_mut() else {
        if row.is_some() {
            let what = format!("nothing is remembered of {typed} yet");
            return Err(Failure::new(Exit::NobodyEligible, what, "a daemon looks each 5 s"));
        }
        let names: Vec<&str> = table.hosts.iter().map(|host| host.name.as_str()).collect();
        let hint = nearest(&typed, &names)
            .map_or("peermon query --all lists them".to_owned(), |name| format!("did you mean '{name}'?"));
        return Err(Failure::new(Exit::NobodyEligible, format_args!("no host is called {typed}"), hint));
    };
    let is_meant = |figure: &str| args.field.is_none_or(|field| field.figure() == figure);
    for span in [&mut host.recent, &mut host.day] {
        span.figures.retain(|series| is_meant(&series.figure));
        *span = past::since(span, since.unwrap_or(u64::MAX));
    }
    if host.day.figures.is_empty() && args.field == Some(HistoryField::Users) {
        let what = "how many people were logged in is not kept";
        return Err(Failure::new(Exit::NobodyEligible, what, "people = true in [history] of peermon.toml keeps it"));
    }
    lab.events.retain(|event| event.ago_seconds <= since.unwrap_or(u64::MAX));
    let host = &lab.hosts[0];
    let shown = since.unwrap_or(u64::MAX).min(lab.since_seconds);
    let span: &PastSpan = if shown <= RECENT_SECONDS { &host.recent } else { &host.day };
    let text = if args.json {
        json::past(&lab)
    } else if args.csv {
        past::csv(span)
    } else {
        past::host(host, span, &lab.events, &time::clock_here(), is_ascii(console))
    };
    console.print(&text)?;
    tell_missing(&lab, since, console);
    Ok(Exit::Done)
}

/// Prints who came and went.
pub fn events(args: &EventsArgs, console: &Console) -> Result<Exit, Failure> {
    let since = args.since.as_deref().map(time::gone).transpose()?;
    let mut lab = ask(&args.client, &PastQuestion::Events, console)?;
    lab.events.retain(|event| event.ago_seconds <= since.unwrap_or(u64::MAX));
    let here = time::clock_here();
    console.print(&if args.json { json::past(&lab) } else { past::diary(&lab.events, &here) })?;
    if lab.events.is_empty() && console.is_watched() {
        console.say(format_args!("nothing happened since {}", here(since.unwrap_or(u64::MAX).min(lab.since_seconds))));
    }
    tell_missing(&lab, since, console);
    Ok(Exit::Done)
}

/// Prints the table as it was.
pub(super) fn then(at: &str, args: &QueryArgs, console: &Console) -> Result<Exit, Failure> {
    let ago = time::gone(at)?;
    let lab = ask(&args.client, &PastQuestion::Then(u32::try_from(ago).unwrap_or(u32::MAX)), console)?;
    if lab.hosts.is_empty() {
        let why = past::missing(&lab, u64::MAX).unwrap_or_default();
        return Err(Failure::new(Exit::NobodyEligible, "nobody is remembered from then", why));
    }
    if console.is_watched() {
        console.say(format_args!("as it was at {}", time::clock_here()(ago)));
    }
    console.print(&if args.json { json::past(&lab) } else { past::then(&lab.hosts) })?;
    if let Some(told) = lab.heard_from.iter().find(|told| (told.until_seconds..=told.from_seconds).contains(&ago)) {
        console.say(format_args!("as {} told it", told.name));
    }
    Ok(Exit::Done)
}

fn ask(client: &crate::cli::args::ClientArgs, question: &PastQuestion, console: &Console) -> Result<LabPast, Failure> {
    Question::of_all(client, console)?.past(question)
}

/// What is not known, and what is known from hearsay.
fn tell_missing(lab: &LabPast, since: Option<u64>, console: &Console) {
    let here = time::clock_here();
    for told in lab.heard_from.iter().filter(|told| told.until_seconds <= since.unwrap_or(u64::MAX)) {
        let (from, until) = (here(told.from_seconds), here(told.until_seconds));
        console.say(format_args!("from {from} to {until} as {} told it", told.name));
    }
    if let Some(missing) = past::missing(lab, since.unwrap_or(0)) {
        console.warn(missing);
    }
}

/// Whether this terminal draws nothing else.
pub(super) fn is_ascii(console: &Console) -> bool {
    let set =
        ["LC_ALL", "LC_CTYPE", "LANG"].iter().find_map(|name| env::var(name).ok().filter(|value| !value.is_empty()));
    past::is_ascii(console.style(), &set.unwrap_or_default())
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
