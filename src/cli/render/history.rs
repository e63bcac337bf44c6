//! Formats history as sparklines, tables and CSV, and formats the event log. The caller supplies local times.
//!
//! A *span* has one series per metric (`figures`), with a value for each *step* of time, oldest first. Its
//! `ended_seconds` is the age of the last step.

use super::ColourStyle;
use super::table::format_plain;
use super::units;
use crate::model::parse::hostlist::natural_order;
use crate::model::{
    EventDetail, HistoryPeriod, HistoryReply, HistorySpan, HostHistory, HostName, LabEvent, MetricSeries, PastState,
};

/// The sparkline characters. The lowest is still visible.
const SPARKLINE_CHARS: [&str; 8] = ["▁", "▂", "▃", "▄", "▅", "▆", "▇", "█"];
const SPARKLINE_CHARS_ASCII: [&str; 8] = ["_", ".", ".", "-", "-", "=", "=", "#"];

/// The maximum sparkline length and number of table rows.
const SPARKLINE_LEN_MAX: usize = 60;
const ROWS_MAX: usize = 24;

const HOUR_SECONDS: u32 = 3_600;

/// The smallest full-scale value of a percentage, so that an idle host looks idle.
const FULL_SCALE_PERCENT: u16 = 100;

/// Converts an age to a time of day.
pub type TimeFormatter<'a> = &'a dyn Fn(u64) -> String;

/// The metrics in the order of a table's columns.
const METRICS: [&str; 6] =
    ["load1_tenths", "load_percent", "memory_used_percent", "gpus_busy_percent", "gpu_utilization_percent", "users"];

/// The CSV columns that precede `time`. All other metrics follow it, so that no released column moves.
const LEADING_CSV_METRICS: [&str; 4] = ["load_percent", "memory_used_percent", "gpus_busy_percent", "users"];

/// The series to display. Converted history files lack the load average, so `load_percent` (running tasks per core) is
/// its fallback. The fallback is shown only if it has more values.
fn displayed_series(span: &HistorySpan) -> Vec<&MetricSeries> {
    let find = |metric: &str| span.figures.iter().find(|series| series.figure == metric);
    let count = |metric: &str| find(metric).map(|series| series.mean.iter().flatten().count());
    let has_load_average = count("load1_tenths") >= count("load_percent");
    METRICS.into_iter().filter(|metric| *metric != "load_percent" || !has_load_average).filter_map(find).collect()
}

fn rounded_mean(values: &[u64]) -> Option<u64> {
    let count = values.len() as u64;
    (values.iter().sum::<u64>() + count / 2).checked_div(count)
}

/// The reason of an event. A seat label is not a reason, so it appears only in JSON.
#[must_use]
pub fn displayed_reason(event: &LabEvent) -> &str {
    match event.detail() {
        EventDetail::Reason(reason) => reason,
        EventDetail::SeatLabel(_) => "",
    }
}

fn heading_and_unit(metric: &str) -> (&'static str, &'static str) {
    match metric {
        "load1_tenths" => ("LOAD", ""),
        "load_percent" => ("RUNNING", " % per core"),
        "memory_used_percent" => ("MEM USED", " %"),
        "gpus_busy_percent" => ("GPUS TAKEN", " %"),
        "gpu_utilization_percent" => ("GPU UTIL", " %"),
        "users" => ("USERS", ""),
        _ => ("", ""),
    }
}

/// Formats a value. Load is a number of tasks, as in every other table, if the host's `cores` are known.
fn format_value(metric: &str, value: u64, cores: Option<u64>) -> String {
    match (metric, cores) {
        ("load1_tenths", _) => format!("{:.1}", value as f64 / 10.0),
        ("load_percent", Some(cores)) => format!("{:.1}", value as f64 * cores as f64 / 100.0),
        _ => format!("{value}{}", heading_and_unit(metric).1),
    }
}

/// The part of a span within `period`.
///
/// For example, a span of 5 min steps ends now, and the period is from 60 to 10 minutes ago. This takes the newest 12
/// steps (`steps_from_start`), and drops the newest 2 of them (`dropped_steps`).
#[must_use]
pub fn trim_to_period(span: &HistorySpan, period: HistoryPeriod) -> HistorySpan {
    let step_seconds = u64::from(span.step_seconds.max(1));
    let dropped_steps = period.until_seconds.saturating_sub(span.ended_seconds).div_ceil(step_seconds) as usize;

    // Only whole steps of the span's age are subtracted, so that no reading at the start of the period is lost.
    let period_steps = period.since_seconds.div_ceil(step_seconds).saturating_sub(span.ended_seconds / step_seconds);
    let steps_from_start = (period_steps as usize).max(dropped_steps + 1);

    let trim = |values: &[Option<u16>]| {
        values[values.len().saturating_sub(steps_from_start)..values.len().saturating_sub(dropped_steps)].to_vec()
    };
    let trim_series = |series: &MetricSeries| MetricSeries {
        figure: series.figure.clone(),
        mean: trim(&series.mean),
        max: trim(&series.max),
    };
    HistorySpan {
        step_seconds: span.step_seconds,
        ended_seconds: span.ended_seconds + dropped_steps as u64 * step_seconds,
        figures: span.figures.iter().map(trim_series).collect(),
    }
}

/// Downsamples a series to at most `max_points` means.
fn downsample(values: &[Option<u16>], max_points: usize) -> Vec<Option<u16>> {
    let mean = |chunk: &[Option<u16>]| {
        let sum: usize = chunk.iter().flatten().map(|value| usize::from(*value)).sum();
        sum.checked_div(chunk.iter().flatten().count())?.try_into().ok()
    };
    values.chunks(values.len().div_ceil(max_points).max(1)).map(mean).collect()
}

/// One sparkline of the means per metric. A full bar is the highest point, but at least 100 % or, for the load, the
/// number of cores. For users, it is the recorded maximum.
#[must_use]
pub fn sparklines(span: &HistorySpan, cores: Option<u64>, is_ascii: bool) -> String {
    let format_series_line = |series: &MetricSeries| {
        let peak_values = if series.max.is_empty() { &series.mean } else { &series.max };
        let max_value = peak_values.iter().flatten().max().copied()?;
        let mean_values: Vec<u64> = series.mean.iter().flatten().map(|value| (*value).into()).collect();
        let (heading, unit) = heading_and_unit(&series.figure);

        let points = downsample(&series.mean, SPARKLINE_LEN_MAX);
        let highest_point = points.iter().flatten().max().copied()?;
        let full_scale = match &*series.figure {
            "load1_tenths" => highest_point.max(cores.unwrap_or(1).clamp(1, u64::from(u16::MAX / 10)) as u16 * 10),
            _ if unit.is_empty() => max_value.max(1),
            _ => highest_point.max(FULL_SCALE_PERCENT),
        };
        let spark_chars = if is_ascii { SPARKLINE_CHARS_ASCII } else { SPARKLINE_CHARS };
        let to_spark_char = |value: Option<u16>| {
            value.map_or(" ", |value| {
                spark_chars[usize::from(value.min(full_scale)) * (spark_chars.len() - 1) / usize::from(full_scale)]
            })
        };
        let sparkline: String = points.into_iter().map(to_spark_char).collect();

        let mean = rounded_mean(&mean_values)?;
        let [mean, max] = [mean, max_value.into()].map(|value| format_value(&series.figure, value, cores));
        Some(format!("{heading:<10} {sparkline}  mean {mean}, max {max}\n"))
    };
    displayed_series(span).into_iter().filter_map(format_series_line).collect()
}

fn last_sample_age(span: &HistorySpan) -> Option<u64> {
    let steps_since_last_value =
        |series: &MetricSeries| Some(series.mean.len() - 1 - series.mean.iter().rposition(Option::is_some)?);
    let steps_since_last_sample = span.figures.iter().filter_map(steps_since_last_value).min()?;
    Some(span.ended_seconds + steps_since_last_sample as u64 * u64::from(span.step_seconds))
}

/// The first line of a host's history: its state and, unless it is up or drained, when it was last seen. That time is
/// omitted for hourly steps, which are too coarse. The history must not have been trimmed, or its last sample could be
/// missing.
#[must_use]
pub fn format_state(history: &HostHistory, format_time: TimeFormatter<'_>) -> String {
    let mut text = format!("{}: {}", history.name, history.state);
    if !matches!(history.past_state(), PastState::Up | PastState::Drained)
        && history.day.step_seconds < HOUR_SECONDS
        && let Some(last_seen) = last_sample_age(&history.recent).or_else(|| last_sample_age(&history.day))
    {
        text += &format!(", last seen at {}", format_time(last_seen));
    }
    text + "\n"
}

/// How many steps one table row combines. Hourly steps are rounded up to a divisor of 24, so that days can be compared:
/// a week needs 7 hours per row, and gets 8.
fn steps_per_row(step_count: usize, step_seconds: u32) -> usize {
    let steps = step_count.div_ceil(ROWS_MAX).max(1);
    if step_seconds < HOUR_SECONDS {
        return steps;
    }
    (steps..24).find(|hours| 24_usize.is_multiple_of(*hours)).unwrap_or(24)
}

/// The history of one host: sparklines, a table of about one screen, and its events.
#[must_use]
pub fn format_host(
    span: &HistorySpan,
    cores: Option<u64>,
    events: &[LabEvent],
    format_time: TimeFormatter<'_>,
    is_ascii: bool,
) -> String {
    let step_count = span.figures.iter().map(|series| series.mean.len()).max().unwrap_or(0);
    let mut text = sparklines(span, cores, is_ascii);

    let steps_per_row = steps_per_row(step_count, span.step_seconds);
    let mut rows = vec![vec!["TIME".to_owned()]];
    let figures = displayed_series(span);
    rows[0].extend(figures.iter().flat_map(|series| {
        let heading = heading_and_unit(&series.figure).0;
        if series.max.is_empty() { vec![heading.to_owned()] } else { vec![heading.to_owned(), "MAX".to_owned()] }
    }));

    for first_step in (0..step_count).step_by(steps_per_row) {
        let age_seconds = span.ended_seconds + (step_count - 1 - first_step) as u64 * u64::from(span.step_seconds);
        let mut row = vec![format_time(age_seconds)];
        for series in &figures {
            let format_value =
                |value: Option<u64>| value.map_or("-".to_owned(), |value| format_value(&series.figure, value, cores));
            let row_values = |values: &[Option<u16>]| -> Vec<u64> {
                values.iter().skip(first_step).take(steps_per_row).flatten().map(|value| (*value).into()).collect()
            };

            row.push(format_value(rounded_mean(&row_values(&series.mean))));
            if !series.max.is_empty() {
                row.push(format_value(row_values(&series.max).into_iter().max()));
            }
        }
        rows.push(row);
    }

    if step_count > 0 {
        text += "\n";
        text += &format_plain(&rows);
    }
    if !events.is_empty() {
        text += "\n";
        text += &format_events(events, format_time);
    }
    text
}

/// The event log.
#[must_use]
pub fn format_events(events: &[LabEvent], format_time: TimeFormatter<'_>) -> String {
    let row = |event: &LabEvent| {
        vec![
            format_time(event.ago_seconds),
            event.name.to_string(),
            event.what.clone(),
            displayed_reason(event).to_owned(),
        ]
    };
    format_plain(&events.iter().map(row).collect::<Vec<_>>())
}

/// All hosts at a past time.
#[must_use]
pub fn format_past_snapshot(hosts: &[HostHistory], cores: impl Fn(&HostName) -> Option<u64>) -> String {
    let displayed = hosts.iter().flat_map(|host| displayed_series(&host.recent));
    let known: Vec<&MetricSeries> = displayed.filter(|series| series.mean.iter().any(Option::is_some)).collect();
    let metrics: Vec<&str> =
        METRICS.into_iter().filter(|metric| known.iter().any(|series| series.figure == *metric)).collect();
    let mut rows = vec![vec!["NAME".to_owned(), "STATE".to_owned()]];
    rows[0].extend(metrics.iter().map(|metric| heading_and_unit(metric).0.to_owned()));

    let mut hosts: Vec<&HostHistory> = hosts.iter().collect();
    hosts.sort_by(|a, b| natural_order(a.name.as_str(), b.name.as_str()));
    for host in hosts {
        let mut row = vec![host.name.to_string(), host.state.clone()];
        row.extend(metrics.iter().map(|metric| {
            first_mean_value(host, metric)
                .map_or("-".to_owned(), |value| format_value(metric, value.into(), cores(&host.name)))
        }));
        rows.push(row);
    }
    format_plain(&rows)
}

/// The value of `metric` in a snapshot of one time.
pub(crate) fn first_mean_value(host: &HostHistory, metric: &str) -> Option<u16> {
    host.recent.figures.iter().find(|series| series.figure == metric)?.mean.first().copied()?
}

/// One line per step: its age in seconds, the means and maxima, and its time.
#[must_use]
pub fn format_csv(span: &HistorySpan, format_time: TimeFormatter<'_>) -> String {
    let step_count = span.figures.iter().map(|series| series.mean.len()).max().unwrap_or(0);
    let (leading, trailing): (Vec<_>, Vec<_>) =
        span.figures.iter().partition(|series| LEADING_CSV_METRICS.contains(&&*series.figure));
    let mut text = format!("seconds_ago{},time{}\n", csv_headings(&leading), csv_headings(&trailing));

    for step in 0..step_count {
        let age_seconds = span.ended_seconds + (step_count - 1 - step) as u64 * u64::from(span.step_seconds);
        let time = format_time(age_seconds);
        text += &format!("{age_seconds}{},{time}{}\n", csv_values(&leading, step), csv_values(&trailing, step));
    }
    text
}

fn csv_headings(figures: &[&MetricSeries]) -> String {
    let headings = figures.iter().map(|series| {
        if series.max.is_empty() { format!(",{}", series.figure) } else { format!(",{0}_mean,{0}_max", series.figure) }
    });
    headings.collect()
}

fn csv_values(figures: &[&MetricSeries], step: usize) -> String {
    let mut text = String::new();
    for values in figures.iter().flat_map(|series| [&series.mean, &series.max]).filter(|values| !values.is_empty()) {
        text.push(',');
        text += &values.get(step).copied().flatten().map(|value| value.to_string()).unwrap_or_default();
    }
    text
}

/// Describes what the daemon's history does not cover, if anything.
#[must_use]
pub fn incomplete_history_warning(history: &HistoryReply, seconds: u64) -> Option<String> {
    // `without` counts the hosts for which the history had no room.
    if history.without > 0 {
        return Some(format!("the history is full; {} hosts are not recorded", history.without));
    }

    // Allow for one sample of slack.
    if history.since_seconds.saturating_add(10) >= seconds {
        return None;
    }
    let covered_span = units::format_duration(history.since_seconds);
    Some(format!("this daemon's history covers only the last {covered_span}"))
}

/// Whether output must be limited to ASCII.
#[must_use]
pub fn is_ascii(style: ColourStyle, locale: &str) -> bool {
    style == ColourStyle::Plain && !is_utf8(locale)
}

pub(crate) fn is_utf8(locale: &str) -> bool {
    locale.to_ascii_lowercase().replace('-', "").contains("utf8")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn series(metric: &str, mean: &[Option<u16>], max: &[Option<u16>]) -> MetricSeries {
        MetricSeries { figure: metric.to_owned(), mean: mean.to_vec(), max: max.to_vec() }
    }

    fn sample_history() -> (HostHistory, HistorySpan) {
        let load =
            series("load_percent", &[Some(0), None, Some(50), Some(100)], &[Some(0), None, Some(100), Some(200)]);
        let day = HistorySpan { step_seconds: 300, ended_seconds: 2, figures: vec![load] };
        let state = "dead".to_owned();
        (HostHistory { name: "node7".parse().unwrap(), state, recent: HistorySpan::default(), day: day.clone() }, day)
    }

    fn format_time(age_seconds: u64) -> String {
        format!("-{age_seconds}")
    }

    #[test]
    fn host_history_output_has_sparkline_table_and_events() {
        let (host_history, day) = sample_history();
        let event =
            LabEvent { ago_seconds: 9, name: "node7".parse().unwrap(), what: "dead".to_owned(), reason: String::new() };
        let text =
            format_state(&host_history, &format_time) + &format_host(&day, Some(4), &[event], &format_time, false);
        let expected = "node7: dead, last seen at -2\nRUNNING    ▁ ▄█  mean 2.0, max 8.0\n\n\
                        TIME  RUNNING  MAX\n-902  0.0      0.0\n-602  -        -\n-302  2.0      4.0\n-2    4.0      8.0\n\n-9  node7  dead\n";
        assert_eq!(text, expected);
        assert_eq!(trim_to_period(&day, HistoryPeriod::last(400)).figures[0].mean, [Some(50), Some(100)]);
    }

    #[test]
    fn age_of_open_step_does_not_shorten_period() {
        let load = series("load_percent", &[Some(1), Some(225), Some(2), Some(3)], &[]);
        let day = HistorySpan { step_seconds: 300, ended_seconds: 230, figures: vec![load] };
        assert_eq!(trim_to_period(&day, HistoryPeriod::last(660)).figures[0].mean, [Some(225), Some(2), Some(3)]);
    }

    #[test]
    fn sparkline_draws_means_rather_than_peaks() {
        let load = series("load_percent", &[Some(15), Some(45)], &[Some(120), Some(126)]);
        let span = HistorySpan { step_seconds: 300, ended_seconds: 0, figures: vec![load] };
        assert_eq!(sparklines(&span, None, false), "RUNNING    ▂▄  mean 30 % per core, max 126 % per core\n");
        assert_eq!(downsample(&[Some(0), Some(100), None, None], 2), [Some(50), None]);
    }

    #[test]
    fn sparkline_scale_fits_overload() {
        let load = series("load_percent", &[Some(248), Some(450), Some(681)], &[]);
        let span = HistorySpan { step_seconds: 5, ended_seconds: 0, figures: vec![load] };
        assert_eq!(sparklines(&span, Some(2), false), "RUNNING    ▃▅█  mean 9.2, max 13.6\n");
    }

    #[test]
    fn column_headings_are_unique() {
        let history = ["memory_used_percent", "gpus_busy_percent"].map(|metric| heading_and_unit(metric).0);
        let mut seen = std::collections::BTreeSet::new();
        for heading in crate::facts::FIELDS.iter().map(|field| field.heading).chain(history) {
            assert!(seen.insert(heading), "{heading}");
        }
    }

    #[test]
    fn history_csv_has_one_line_per_time_step() {
        let text = format_csv(&sample_history().1, &format_time);
        assert_eq!(
            text,
            "seconds_ago,load_percent_mean,load_percent_max,time\n902,0,0,-902\n602,,,-602\n302,50,100,-302\n2,100,200,-2\n"
        );
    }
}
