//! `peermon events --follow`.
//!
//! Events have ages but no ids, so the command polls the whole log and compares it with the previous reply. An event is
//! known if that reply had the same content at nearly the same time. This also works when
//! *backfill* (history fetched from peers) inserts events into the middle of the log.

use std::collections::BTreeMap;
use std::thread;
use std::time::Duration;

use crate::cli::console::Console;
use crate::cli::deaths::{self, problem_name};
use crate::cli::exit::{Exit, Failure};
use crate::cli::host_query::HostQuery;
use crate::cli::render::{history, json};
use crate::cli::time;
use crate::model::{BackfilledPeriod, HistoryPeriod, HostName, LabEvent, Timestamp};
use crate::os::clock;

const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// A slower reply is discarded, because the time from which its ages count is too uncertain.
const REPLY_LATENCY_MAX: Duration = Duration::from_secs(2);

/// How many seconds an event's time can differ between two replies. The first value allows for rounding, and is tried
/// first. The second allows for a restart of the daemon, which moves its history by up to one sample interval.
const TIME_TOLERANCES_SECONDS: [u64; 2] = [3, 10];

/// Prints new events until interrupted, after those of the last `since` seconds. Only the first query must succeed.
pub(super) fn run(
    query: &HostQuery,
    host: Option<&HostName>,
    since: Option<u64>,
    is_json: bool,
    console: &Console,
) -> Result<Exit, Failure> {
    let start = clock::now();
    let mut filter: Option<NewEventFilter> = None;
    let mut is_connected = true;
    loop {
        let requested_at = clock::now();
        // Every reply covers at least the last day's events, even for a period of 0. Only the first request may need
        // more, to reach back `since` seconds.
        let period = HistoryPeriod::last(if filter.is_none() { since.unwrap_or(0) } else { 0 });
        match query.fetch_period(host.cloned(), period) {
            Ok(history) if clock::now().since(requested_at) <= REPLY_LATENCY_MAX => {
                if !is_connected {
                    is_connected = true;
                    console.info("the daemon answers again");
                }

                // After the first reply, backfilled events are not printed, except the death of a host that is still
                // down.
                let fetched = if filter.is_some() { history.heard_from } else { Vec::new() };
                let filter =
                    filter.get_or_insert_with(|| NewEventFilter::new(start, requested_at, since, &history.events));
                let mut new_events = filter.extract_new_events(requested_at, history.events.clone());
                new_events.retain(|event| !is_fetched(event, &fetched) || is_still_dead(event, &history.events));

                if !is_json && let Err(failure) = deaths::add_problems(query, &mut new_events) {
                    console.warn(format_args!("cannot list the problems of dead hosts: {}", failure.message));
                }
                for event in &new_events {
                    console.print(&format_line(event, is_json))?;
                }
            }
            Ok(_) => {}
            Err(failure) if filter.is_none() => return Err(failure),
            Err(failure) => {
                if is_connected {
                    is_connected = false;
                    console.warn(format_args!("{}; retrying", failure.message));
                }
            }
        }
        thread::sleep(POLL_INTERVAL);
    }
}

/// Whether the event lies in one of the backfilled `periods`, and so is old news. An event that the daemon saw itself
/// is printed before backfill can cover its time.
fn is_fetched(event: &LabEvent, periods: &[BackfilledPeriod]) -> bool {
    periods.iter().any(|period| (period.until_seconds..=period.from_seconds).contains(&event.ago_seconds))
}

/// Whether `event` is a death, and the latest change of its host's state in `log`.
fn is_still_dead(event: &LabEvent, log: &[LabEvent]) -> bool {
    event.what == "dead"
        && log.iter().rfind(|other| other.name == event.name && problem_name(other).is_none()) == Some(event)
}

fn format_line(event: &LabEvent, is_json: bool) -> String {
    let unix_seconds = clock::wall_seconds().saturating_sub(event.ago_seconds);
    let time = time::format_rfc3339(unix_seconds);
    if is_json {
        return json::event(&time, event);
    }
    format!("{time}  {}  {}  {}", event.name, event.what, history::displayed_reason(event)).trim_end().to_owned() + "\n"
}

/// An event without its time: host, kind and reason.
type EventContent = (HostName, String, String);

fn event_content(event: &LabEvent) -> EventContent {
    (event.name.clone(), event.what.clone(), event.reason.clone())
}

/// Finds the new events in successive copies of the log. Times are in seconds after `start`.
struct NewEventFilter {
    start: Timestamp,
    /// Earlier events are not new, even if backfill has only just added them.
    earliest_new_event_time: i64,
    /// The times of the events in the previous reply, oldest first.
    seen_event_times: BTreeMap<EventContent, Vec<i64>>,
    /// The last event printed for each host and problem. A daemon may repeat events after a crash.
    last_printed_events: BTreeMap<(HostName, Option<String>), EventContent>,
}

impl NewEventFilter {
    /// Treats the events of `log` as known, except those of the last `since` seconds.
    fn new(start: Timestamp, now: Timestamp, since: Option<u64>, log: &[LabEvent]) -> Self {
        let earliest_new_event_time = 0_i64.saturating_sub_unsigned(since.unwrap_or(0) + TIME_TOLERANCES_SECONDS[1]);
        let mut filter = Self {
            start,
            earliest_new_event_time,
            seen_event_times: BTreeMap::new(),
            last_printed_events: BTreeMap::new(),
        };
        filter.mark_events_seen(now, log.iter().filter(|event| since.is_none_or(|since| event.ago_seconds > since)));
        filter
    }

    fn event_time(&self, now: Timestamp, event: &LabEvent) -> i64 {
        (now.since(self.start).as_secs() as i64).saturating_sub_unsigned(event.ago_seconds)
    }

    fn mark_events_seen<'a>(&mut self, now: Timestamp, log: impl Iterator<Item = &'a LabEvent>) {
        for event in log {
            let time = self.event_time(now, event);
            self.seen_event_times.entry(event_content(event)).or_default().push(time);
        }
    }

    /// The events of `log`, fetched at `now`, that have not been seen before.
    fn extract_new_events(&mut self, now: Timestamp, log: Vec<LabEvent>) -> Vec<LabEvent> {
        let mut previous_event_times = std::mem::take(&mut self.seen_event_times);
        self.mark_events_seen(now, log.iter());

        let mut new_events = log;
        // Drop the events that the previous reply had. Each of its events matches at most one of these.
        for tolerance in TIME_TOLERANCES_SECONDS {
            new_events.retain(|event| {
                let Some(times) = previous_event_times.get_mut(&event_content(event)) else { return true };
                let position = times.iter().position(|time| time.abs_diff(self.event_time(now, event)) <= tolerance);
                let Some(position) = position else { return true };
                times.remove(position);
                false
            });
        }

        new_events.retain(|event| {
            if self.event_time(now, event) < self.earliest_new_event_time {
                return false;
            }
            // Skip an event that repeats the last one printed for its host and problem.
            let host_and_problem = (event.name.clone(), problem_name(event).map(str::to_owned));
            let last_printed = self.last_printed_events.insert(host_and_problem, event_content(event));
            last_printed != Some(event_content(event))
        });
        new_events
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const START: Timestamp = Timestamp::from_micros(5);

    fn log(events: &[(u64, &str)]) -> Vec<LabEvent> {
        let event = |(ago_seconds, text): &(u64, &str)| {
            let (what, reason) = text.split_once(' ').unwrap_or((*text, ""));
            LabEvent { ago_seconds: *ago_seconds, name: "a".parse().unwrap(), what: what.into(), reason: reason.into() }
        };
        events.iter().map(event).collect()
    }

    fn poll(filter: &mut NewEventFilter, seconds: u64, events: &[(u64, &str)]) -> Vec<String> {
        let new = filter.extract_new_events(START.after(Duration::from_secs(seconds)), log(events));
        new.into_iter().map(|event| event.what).collect()
    }

    #[test]
    fn old_events_are_printed_only_with_since_option() {
        let events = [(100, "dead"), (2, "back")];
        for (since, expected) in [(None, &[][..]), (Some(50), &["back"]), (Some(100), &["dead", "back"])] {
            let mut filter = NewEventFilter::new(START, START, since, &log(&events));
            assert_eq!(poll(&mut filter, 0, &events), expected);
        }
    }

    #[test]
    fn events_are_not_repeated_after_daemon_restart() {
        let mut filter = NewEventFilter::new(START, START, None, &[]);
        assert_eq!(poll(&mut filter, 30, &[(20, "dead"), (10, "back")]), ["dead", "back"]);
        assert_eq!(poll(&mut filter, 60, &[(44, "dead"), (34, "back"), (1, "dead")]), ["dead"]);
        assert!(poll(&mut filter, 90, &[(68, "dead"), (58, "back"), (25, "dead")]).is_empty());
    }

    #[test]
    fn new_events_are_detected_after_old_events_expire() {
        let mut filter = NewEventFilter::new(START, START, None, &log(&[(15, "dead"), (10, "back"), (5, "dead")]));
        assert_eq!(poll(&mut filter, 1, &[(11, "back"), (6, "dead"), (1, "back")]), ["back"]);
        assert_eq!(poll(&mut filter, 6, &[(11, "dead"), (6, "back"), (1, "dead")]), ["dead"]);
    }

    #[test]
    fn duplicate_events_after_daemon_crash_are_skipped() {
        let mut filter = NewEventFilter::new(START, START, None, &[]);
        assert_eq!(poll(&mut filter, 30, &[(9, "warning disk: full"), (4, "dead")]), ["warning", "dead"]);
        assert!(poll(&mut filter, 60, &[]).is_empty());
        assert_eq!(poll(&mut filter, 99, &[(9, "warning disk: full"), (4, "dead"), (1, "back")]), ["back"]);
    }

    #[test]
    fn fetched_events_raise_no_alert() {
        let night = [BackfilledPeriod { name: "b".parse().unwrap(), from_seconds: 900, until_seconds: 60 }];
        let events = log(&[(600, "dead"), (60, "back"), (2, "dead")]);
        assert_eq!(events.iter().map(|event| is_fetched(event, &night)).collect::<Vec<_>>(), [true, true, false]);
    }

    #[test]
    fn only_lasting_death_is_current() {
        let events = log(&[(600, "dead"), (500, "back"), (400, "dead"), (390, "recovered oom")]);
        assert_eq!(
            events.iter().map(|event| is_still_dead(event, &events)).collect::<Vec<_>>(),
            [false, false, true, false]
        );
    }

    #[test]
    fn backfilled_events_older_than_command_start_are_skipped() {
        let mut filter = NewEventFilter::new(START, START, None, &[]);
        assert_eq!(poll(&mut filter, 900, &[(5_000, "left"), (600, "dead")]), ["dead"]);
    }
}
