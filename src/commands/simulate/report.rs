//! Simulation results as a table or JSON.

use crate::cli::render::units;
use crate::cluster::sim::Findings;

/// One row per metric and one column per run.
#[must_use]
pub fn text(found: &[Findings]) -> String {
    let Some(first) = found.first() else { return String::new() };
    let span = units::span(first.seconds as u64);
    let mut text = format!("{} hosts, T = {} s, simulated for {span}\n\n", first.hosts, first.interval_seconds);
    let name = |one: &Findings| one.system.name().to_owned();
    let age = |one: &Findings, age: Option<f64>| {
        age.map_or("-".to_owned(), |age| format!("{age:.1} s ({:.2} T)", age / one.interval_seconds))
    };
    let seconds = |seconds: Option<f64>| seconds.map_or("-".to_owned(), |seconds| format!("{seconds:.1} s"));
    let gone = |one: &Findings| match one.crash_seconds {
        None if !one.offered.is_empty() => format!("not within {:.0} s", 60.0 + 6.0 * one.interval_seconds),
        other => seconds(other),
    };
    let crashed = format!("crash detection time ({} crashed)", first.crashed);
    type FigureRow<'a> = (&'a str, &'a dyn Fn(&Findings) -> String);
    let rows: [FigureRow<'_>; 11] = [
        ("", &name),
        ("bytes sent per host", &|one| format!("{:.0} B/s", one.bytes_per_second)),
        ("datagrams sent per host", &|one| format!("{:.1} /s", one.datagrams_per_second)),
        ("CPU, estimated", &|one| format!("{:.2} %", one.cpu_percent)),
        ("age of metrics, mean", &|one| age(one, one.age_mean_seconds)),
        ("age of metrics, 99th percentile", &|one| age(one, one.age_p99_seconds)),
        ("live hosts missing", &|one| format!("{} of {} samples", one.missing, one.looks)),
        (&crashed, &gone),
        ("shutdown detection time", &|one| seconds(one.leave_seconds)),
        ("false suspicions per host per day", &|one| {
            one.wrong_suspicions.map_or("-".to_owned(), |one| format!("{one:.2}"))
        }),
        ("fingerprint", &|one| one.fingerprint.clone()),
    ];
    let cells: Vec<Vec<String>> = rows.iter().map(|(_, figure)| found.iter().map(figure).collect()).collect();
    let width = |column: usize| cells.iter().map(|row| row[column].len()).max().unwrap_or(0);
    let label = rows.iter().map(|(label, _)| label.len()).max().unwrap_or(0);
    for ((name, _), row) in rows.iter().zip(&cells) {
        let line: String =
            row.iter().enumerate().map(|(column, cell)| format!("  {cell:>width$}", width = width(column))).collect();
        text += format!("{name:label$}{line}").trim_end();
        text.push('\n');
    }
    text += "\nT is the report interval. A dash means no data. Identical runs have the same fingerprint.\n";
    if first.whole_hosts < first.hosts {
        text += &format!(
            "\n{} hosts were simulated in full; the rest only generated traffic. No faults were simulated.\n",
            first.whole_hosts
        );
    }
    text
}

/// `{"runs": [...]}` with the full results of each run.
#[must_use]
pub fn json(found: &[Findings]) -> String {
    let value = serde_json::json!({ "schema": 1, "runs": found });
    format!("{value:#}\n")
}
