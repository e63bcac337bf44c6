//! Formats the result of `peermon history --all` as a table or as CSV.

use super::ColourStyle;
use super::table::{Alignment, Cell, format_nonempty_columns};
use crate::facts::memory_total;
use crate::model::{HistorySummary, UsageSummary};

/// The name in the last row. No host name has parentheses.
const TOTAL_NAME: &str = "(all)";

const HEADINGS: [&str; 15] = [
    "NAME",
    "OBSERVED",
    "UP",
    "CORES",
    "LOAD",
    "MAX",
    "RUNNING",
    "MAX",
    "MEM USED",
    "MAX",
    "GPUS",
    "TAKEN",
    "MAX",
    "UTIL",
    "NONE FREE",
];

/// A name, which is the same in JSON, and its value.
type CsvColumn = (&'static str, fn(&UsageSummary) -> Option<f64>);

const CSV_COLUMNS: [CsvColumn; 13] = [
    ("cores", |usage| Some(usage.capacity.cores? as f64)),
    (memory_total::FIELD_NAME, |usage| Some(usage.capacity.memory_total_bytes? as f64)),
    ("gpus", |usage| Some(usage.capacity.gpus? as f64)),
    ("observed_percent", |usage| usage.observed_percent),
    ("up_percent", |usage| usage.up_percent),
    ("up_seconds", |usage| Some(usage.up_seconds as f64)),
    ("load_mean", |usage| usage.load_mean),
    ("load_max", |usage| usage.load_max),
    ("memory_used_percent_mean", |usage| usage.memory_used_percent_mean),
    ("memory_used_percent_max", |usage| usage.memory_used_percent_max),
    ("gpus_busy_percent_mean", |usage| usage.gpus_busy_percent_mean),
    ("gpus_busy_percent_max", |usage| usage.gpus_busy_percent_max),
    ("gpus_all_busy_percent", |usage| usage.gpus_all_busy_percent),
];

/// These columns follow `since` and `until`, so that no released column moves.
const TRAILING_CSV_COLUMNS: [CsvColumn; 3] = [
    ("load1_mean", |usage| usage.load1_mean),
    ("load1_max", |usage| usage.load1_max),
    ("gpu_utilization_percent_mean", |usage| usage.gpu_utilization_percent_mean),
];

fn rows(summary: &HistorySummary) -> impl Iterator<Item = (&str, &UsageSummary)> {
    summary.hosts.iter().map(|host| (host.name.as_str(), &host.usage)).chain([(TOTAL_NAME, &summary.total)])
}

/// One row per host, and one for the whole lab.
#[must_use]
pub fn format_table(summary: &HistorySummary, style: ColourStyle) -> String {
    let count = |value: Option<u64>| value.map(|value| value.to_string());
    let load = |value: Option<f64>| value.map(|value| format!("{value:.1}"));
    let percent = |value: Option<f64>| value.map(|value| format!("{value:.0} %"));
    // Rounded down, so that 100 % means no outage.
    let time_share = |value: Option<f64>| percent(value.map(f64::floor));
    // Show the running tasks (`load_mean`) only if a row lacks the load average (`load1_mean`), as converted history
    // files do.
    let lacks_load_average = rows(summary).any(|(_, usage)| usage.load_mean.is_some() && usage.load1_mean.is_none());
    let running = |value: Option<f64>| if lacks_load_average { load(value) } else { None };

    let row = |(name, usage): (&str, &UsageSummary)| {
        // A missing GPU percentage appears as `?` if the row has a mean of busy GPUs, and is blank otherwise.
        let gpu_share = |value| percent(value).or(usage.gpus_busy_percent_mean.map(|_| "?".to_owned()));
        let texts = [
            Some(name.to_owned()),
            percent(usage.observed_percent),
            time_share(usage.up_percent),
            count(usage.capacity.cores),
            load(usage.load1_mean),
            load(usage.load1_max),
            running(usage.load_mean),
            running(usage.load_max),
            percent(usage.memory_used_percent_mean),
            percent(usage.memory_used_percent_max),
            count(usage.capacity.gpus),
            percent(usage.gpus_busy_percent_mean),
            percent(usage.gpus_busy_percent_max),
            gpu_share(usage.gpu_utilization_percent_mean),
            gpu_share(usage.gpus_all_busy_percent),
        ];
        texts.map(|text| Cell::from(text.unwrap_or_default()))
    };

    let alignment = |heading: &str| if heading == "NAME" { Alignment::Left } else { Alignment::Right };
    format_nonempty_columns(HEADINGS, rows(summary).map(row).collect(), alignment, style)
}

/// The rows of the table. Each has the times at which the period starts and ends.
#[must_use]
pub fn format_csv(summary: &HistorySummary, since: &str, until: &str) -> String {
    let groups: [&[CsvColumn]; 2] = [&CSV_COLUMNS, &TRAILING_CSV_COLUMNS];
    let [leading, trailing] = groups.map(|columns| columns.iter().map(|(name, _)| *name).collect::<Vec<_>>().join(","));
    let mut text = format!("name,{leading},since,until,{trailing}\n");
    for (name, usage) in rows(summary) {
        let value = |(_, value): &CsvColumn| value(usage).map(|value| value.to_string()).unwrap_or_default();
        let [leading, trailing] = groups.map(|columns| columns.iter().map(value).collect::<Vec<_>>().join(","));
        text += &format!("{name},{leading},{since},{until},{trailing}\n");
    }
    text
}
