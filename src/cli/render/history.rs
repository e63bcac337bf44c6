//! Formats history as sparklines, tables, JSON and CSV, and formats the event log. The caller supplies local times.

use super::Style;
use super::table::plain;
use super::units;
use crate::model::parse::hostlist::natural_order;
use crate::model::{HostPast, LabEvent, LabPast, PastSeries, PastSpan};

/// The sparkline characters. The lowest is still visible.
const SIGNS: [&str; 8] = ["▁", "▂", "▃", "▄", "▅", "▆", "▇", "█"];
const SIGNS_ASCII: [&str; 8] = ["_", ".", ".", "-", "-", "=", "=", "#"];

/// The maximum sparkline length and number of table rows.
const LINE_MAX: usize = 60;
const ROWS_MAX: usize = 24;

/// The full-scale value of each metric. A load above the core count exceeds it.
const FULL_PERCENT: u16 = 100;

/// Converts an age to a time of day.
pub type Clock<'a> = &'a dyn Fn(u64) -> String;

/// The headings and unit suffixes.
fn label(figure: &str) -> (&'static str, &'static str) {
    match figure {
        "load_percent" => ("LOAD", " %"),
        "memory_used_percent" => ("MEMORY", " %"),
        "gpus_busy_percent" => ("GPUS", " %"),
        "users" => ("USERS", ""),
        _ => ("", ""),
    }
}

/// The part of a span within the given number of seconds.
#[must_use]
pub fn since(span: &PastSpan, seconds: u64) -> PastSpan {
    let steps = seconds.saturating_sub(span.ended_seconds).div_ceil(u64::from(span.step_seconds.max(1))).max(1);
    let last = |values: &Vec<Option<u16>>| values[values.len().saturating_sub(steps as usize)..].to_vec();
    let series =
        |one: &PastSeries| PastSeries { figure: one.figure.clone(), mean: last(&one.mean), max: last(&one.max) };
    PastSpan { figures: span.figures.iter().map(series).collect(), ..*span }
}

/// Downsamples a series to at most `parts` maxima.
fn folded(values: &[Option<u16>], parts: usize) -> Vec<Option<u16>> {
    values.chunks(values.len().div_ceil(parts).max(1)).map(|part| part.iter().flatten().max().copied()).collect()
}

/// One sparkline per metric.
#[must_use]
pub fn sparklines(span: &PastSpan, is_ascii: bool) -> String {
    let line = |series: &PastSeries| {
        let greatest = if series.max.is_empty() { &series.mean } else { &series.max };
        let most = greatest.iter().flatten().max().copied()?;
        let known: Vec<u64> = series.mean.iter().flatten().map(|value| (*value).into()).collect();
        let (heading, unit) = label(&series.figure);
        let top = if unit.is_empty() { most.max(1) } else { most.max(FULL_PERCENT) };
        let signs = if is_ascii { SIGNS_ASCII } else { SIGNS };
        let sign = |value: Option<u16>| {
            value.map_or(" ", |value| signs[usize::from(value) * (signs.len() - 1) / usize::from(top)])
        };
        let drawn: String = folded(greatest, LINE_MAX).into_iter().map(sign).collect();
        let mean = known.iter().sum::<u64>() / (known.len() as u64).max(1);
        Some(format!("{heading:<7} {drawn}  mean {mean}{unit}, max {most}{unit}\n"))
    };
    span.figures.iter().filter_map(line).collect()
}

/// The age of the last sample.
fn heard(span: &PastSpan) -> Option<u64> {
    let last = |series: &PastSeries| Some(series.mean.len() - 1 - series.mean.iter().rposition(Option::is_some)?);
    let back = span.figures.iter().filter_map(last).min()?;
    Some(span.ended_seconds + back as u64 * u64::from(span.step_seconds))
}

/// The history of one host: sparklines, a table of at most one screen, and its events.
#[must_use]
pub fn host(past: &HostPast, span: &PastSpan, events: &[LabEvent], clock: Clock<'_>, is_ascii: bool) -> String {
    let length = span.figures.iter().map(|series| series.mean.len()).max().unwrap_or(0);
    let mut text = format!("{}: {}", past.name, past.state);
    if !matches!(&*past.state, "up" | "drained")
        && let Some(heard) = heard(&past.recent).or_else(|| heard(span))
    {
        text += &format!(", last seen at {}", clock(heard));
    }
    text.push('\n');
    text += &sparklines(span, is_ascii);
    let part = length.div_ceil(ROWS_MAX).max(1);
    let mut rows = vec![vec!["TIME".to_owned()]];
    rows[0].extend(span.figures.iter().flat_map(|series| {
        let heading = label(&series.figure).0;
        if series.max.is_empty() { vec![heading.to_owned()] } else { vec![heading.to_owned(), "MAX".to_owned()] }
    }));
    for begin in (0..length).step_by(part) {
        let ago = span.ended_seconds + (length - 1 - begin) as u64 * u64::from(span.step_seconds);
        let mut row = vec![clock(ago)];
        for series in &span.figures {
            let unit = label(&series.figure).1;
            let shown = |value: Option<u64>| value.map_or("-".to_owned(), |value| format!("{value}{unit}"));
            let of = |values: &[Option<u16>]| -> Vec<u64> {
                values.iter().skip(begin).take(part).flatten().map(|value| (*value).into()).collect()
            };
            let means = of(&series.mean);
            row.push(shown((!means.is_empty()).then(|| means.iter().sum::<u64>() / means.len() as u64)));
            if !series.max.is_empty() {
                row.push(shown(of(&series.max).into_iter().max()));
            }
        }
        rows.push(row);
    }
    text += "\n";
    text += &plain(&rows);
    if !events.is_empty() {
        text += "\n";
        text += &diary(events, clock);
    }
    text
}

/// The event log.
#[must_use]
pub fn diary(events: &[LabEvent], clock: Clock<'_>) -> String {
    let row = |event: &LabEvent| {
        vec![clock(event.ago_seconds), event.name.to_string(), event.what.clone(), event.reason.clone()]
    };
    plain(&events.iter().map(row).collect::<Vec<_>>())
}

/// All hosts at a past time.
#[must_use]
pub fn then(hosts: &[HostPast]) -> String {
    let figures = ["load_percent", "memory_used_percent", "gpus_busy_percent", "users"];
    let has = |figure: &str| hosts.iter().any(|host| value(host, figure).is_some());
    let figures: Vec<&str> = figures.into_iter().filter(|figure| has(figure)).collect();
    let mut rows = vec![vec!["NAME".to_owned(), "STATE".to_owned()]];
    rows[0].extend(figures.iter().map(|figure| label(figure).0.to_owned()));
    let mut hosts: Vec<&HostPast> = hosts.iter().collect();
    hosts.sort_by(|a, b| natural_order(a.name.as_str(), b.name.as_str()));
    for host in hosts {
        let mut row = vec![host.name.to_string(), host.state.clone()];
        row.extend(
            figures.iter().map(|figure| {
                value(host, figure).map_or("-".to_owned(), |value| format!("{value}{}", label(figure).1))
            }),
        );
        rows.push(row);
    }
    plain(&rows)
}

fn value(host: &HostPast, figure: &str) -> Option<u16> {
    host.recent.figures.iter().find(|series| series.figure == figure)?.mean.first().copied()?
}

/// One line per step: its age in seconds, then the means and maxima.
#[must_use]
pub fn csv(span: &PastSpan) -> String {
    let length = span.figures.iter().map(|series| series.mean.len()).max().unwrap_or(0);
    let heading = |series: &PastSeries| match series.max.is_empty() {
        true => format!(",{}", series.figure),
        false => format!(",{0}_mean,{0}_max", series.figure),
    };
    let mut text = "seconds_ago".to_owned() + &span.figures.iter().map(heading).collect::<String>() + "\n";
    for place in 0..length {
        text += &(span.ended_seconds + (length - 1 - place) as u64 * u64::from(span.step_seconds)).to_string();
        for values in span.figures.iter().flat_map(|series| [&series.mean, &series.max]) {
            if !values.is_empty() {
                text.push(',');
                text += &values.get(place).copied().flatten().map(|value| value.to_string()).unwrap_or_default();
            }
        }
        text.push('\n');
    }
    text
}

/// Describes what the daemon's history does not cover, if anything.
#[must_use]
pub fn missing(past: &LabPast, seconds: u64) -> Option<String> {
    if past.without > 0 {
        return Some(format!("the history is full; {} hosts are not recorded", past.without));
    }
    let remembers = units::span(past.since_seconds);
    // Allow for one sample of slack.
    (past.since_seconds.saturating_add(10) < seconds)
        .then(|| format!("this daemon's history covers only the last {remembers}"))
}

/// Whether output must be limited to ASCII.
#[must_use]
pub fn is_ascii(style: Style, locale: &str) -> bool {
    let is_utf8 = locale.to_ascii_lowercase().replace('-', "").contains("utf8");
    style == Style::Plain && !is_utf8
}

#[cfg(test)]
mod tests {
    use super::*;

    fn series(figure: &str, mean: &[Option<u16>], max: &[Option<u16>]) -> PastSeries {
        PastSeries { figure: figure.to_owned(), mean: mean.to_vec(), max: max.to_vec() }
    }

    fn past() -> (HostPast, PastSpan) {
        let load =
            series("load_percent", &[Some(0), None, Some(50), Some(100)], &[Some(0), None, Some(100), Some(200)]);
        let day = PastSpan { step_seconds: 300, ended_seconds: 2, figures: vec![load] };
        let state = "dead".to_owned();
        (HostPast { name: "node7".parse().unwrap(), state, recent: PastSpan::default(), day: day.clone() }, day)
    }

    fn clock(ago: u64) -> String {
        format!("-{ago}")
    }

    #[test]
    fn the_last_hours_of_a_dead_host_are_a_line_a_table_and_what_happened() {
        let (host_past, day) = past();
        let event =
            LabEvent { ago_seconds: 9, name: "node7".parse().unwrap(), what: "dead".to_owned(), reason: String::new() };
        let text = host(&host_past, &day, &[event], &clock, false);
        let expected = "node7: dead, last seen at -2\nLOAD    ▁ ▄█  mean 50 %, max 200 %\n\n\
                        TIME  LOAD   MAX\n-902  0 %    0 %\n-602  -      -\n-302  50 %   100 %\n-2    100 %  200 %\n\n-9  node7  dead\n";
        assert_eq!(text, expected);
        assert_eq!(since(&day, 400).figures[0].mean, [Some(50), Some(100)]);
    }

    #[test]
    fn csv_has_a_line_for_each_step() {
        let text = csv(&past().1);
        assert_eq!(text, "seconds_ago,load_percent_mean,load_percent_max\n902,0,0\n602,,\n302,50,100\n2,100,200\n");
    }
}
