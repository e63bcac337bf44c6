//! Says which parts of a period were fetched from peers, and which are unknown.

use std::collections::BTreeSet;

use crate::cli::console::Console;
use crate::cli::render::history;
use crate::cli::time;
use crate::model::{HistoryPeriod, HistoryReply, HostName, UnobservedPeriod};

/// A desktop has a gap for every night, so only the latest get a line each.
const LINES_MAX: usize = 5;
const NAMES_MAX: usize = 4;

/// Overlapping periods, and the hosts that they name.
struct Group<'a> {
    period: HistoryPeriod,
    names: BTreeSet<&'a str>,
}

impl Group<'_> {
    fn names(&self) -> String {
        let listed = self.names.iter().copied().take(NAMES_MAX).collect::<Vec<_>>().join(", ");
        match self.names.len().saturating_sub(NAMES_MAX) {
            0 => listed,
            others => format!("{listed} and {others} more"),
        }
    }
}

/// Prints the fetched periods and the gaps, and warns if the daemon's history is full or too short. With `needs_start`,
/// the history must reach back to the start of `period`, and otherwise only to its end.
pub(super) fn report(
    history: &HistoryReply,
    unobserved: &[UnobservedPeriod],
    period: HistoryPeriod,
    needs_start: bool,
    console: &Console,
) {
    let format_time = time::past_time_formatter(period.since_seconds);
    let times = |group: &Group<'_>| {
        format!("from {} to {}", format_time(group.period.since_seconds), format_time(group.period.until_seconds))
    };

    let fetched = history.heard_from.iter().map(|part| (&part.name, part.from_seconds, part.until_seconds));
    let mut fetched = group(fetched, period);
    if fetched.len() > LINES_MAX {
        let count = fetched.len();
        let all = Group { period, names: fetched.drain(..).flat_map(|group| group.names).collect() };
        console.info(format_args!("{count} periods of this history were fetched from {}", all.names()));
    }
    for group in &fetched {
        console.info(format_args!("history {} was fetched from {}", times(group), group.names()));
    }

    let gaps = unobserved.iter().map(|gap| (&gap.name, gap.from_seconds, gap.until_seconds));
    let gaps = group(gaps, period);
    let (earlier, latest) = gaps.split_at(gaps.len().saturating_sub(LINES_MAX));
    for group in latest {
        console.warn(format_args!("nothing is known about {} {}", group.names(), times(group)));
    }
    if !earlier.is_empty() {
        console.warn(format_args!("there are earlier gaps too; --json lists all {}", gaps.len()));
    }

    let needed_seconds = if needs_start { period.since_seconds } else { period.until_seconds };
    if let Some(missing) = history::incomplete_history_warning(history, needed_seconds) {
        console.warn(missing);
    }
}

/// Joins the overlapping parts within `period`. Each has a name and the ages of its start and end, so the start is the
/// larger number.
fn group<'a>(parts: impl Iterator<Item = (&'a HostName, u64, u64)>, period: HistoryPeriod) -> Vec<Group<'a>> {
    let mut parts: Vec<_> = parts.collect();
    parts.sort_by_key(|(_, from, _)| std::cmp::Reverse(*from));

    let mut groups: Vec<Group<'a>> = Vec::new();
    for (name, from, until) in parts {
        let since_seconds = from.min(period.since_seconds);
        let until_seconds = until.max(period.until_seconds);
        match groups.last_mut() {
            // The part lies outside `period`.
            _ if since_seconds < until_seconds => {}
            Some(last) if since_seconds >= last.period.until_seconds => {
                last.period.until_seconds = last.period.until_seconds.min(until_seconds);
                last.names.insert(name.as_str());
            }
            _ => groups
                .push(Group { period: HistoryPeriod { since_seconds, until_seconds }, names: [name.as_str()].into() }),
        }
    }
    groups
}
