//! What simulated labs were like: side by side for people, or as JSON.

use crate::render::units;
use crate::sim::Findings;

/// A row for each figure, a column for each run.
#[must_use]
pub fn text(found: &[Findings]) -> String {
    let Some(first) = found.first() else { return String::new() };
    let span = units::span(first.seconds as u64);
    let mut text = format!("{} hosts, T = {} s, looked at for {span}\n\n", first.hosts, first.interval_seconds);
    let name = |one: &Findings| one.system.name().to_owned();
    let age = |one: &Findings, age: Option<f64>| {
        age.map_or("-".to_owned(), |age| format!("{age:.1} s ({:.2} T)", age / one.interval_seconds))
    };
    let seconds = |seconds: Option<f64>| seconds.map_or("-".to_owned(), |seconds| format!("{seconds:.1} s"));
    let gone = |one: &Findings| match one.crash_seconds {
        None if !one.offered.is_empty() => format!("not within {:.0} s", 60.0 + 6.0 * one.interval_seconds),
        other => seconds(other),
    };
    let crashed = format!("{} crashed: offered by nobody after", first.crashed);
    type FigureRow<'a> = (&'a str, &'a dyn Fn(&Findings) -> String);
    let rows: [FigureRow<'_>; 11] = [
        ("", &name),
        ("sent by a host", &|one| format!("{:.0} B/s", one.bytes_per_second)),
        ("in datagrams", &|one| format!("{:.1} /s", one.datagrams_per_second)),
        ("processor, estimated", &|one| format!("{:.2} %", one.cpu_percent)),
        ("age of the figures, mean", &|one| age(one, one.age_mean_seconds)),
        ("99 of 100 are younger than", &|one| age(one, one.age_p99_seconds)),
        ("living hosts that were missing", &|one| format!("{} of {} looks", one.missing, one.looks)),
        (&crashed, &gone),
        ("one said goodbye: likewise after", &|one| seconds(one.leave_seconds)),
        ("wrong suspicions by a host, a day", &|one| {
            one.wrong_suspicions.map_or("-".to_owned(), |one| format!("{one:.2}"))
        }),
        ("this run is", &|one| one.fingerprint.clone()),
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
    text += "\nT is the time between two reports of a host. The same options give the same run, which the last line names; -: there is none.\n";
    if first.whole_hosts < first.hosts {
        text += &format!(
            "\n{} of them were whole; the others sent them what hosts send. Nobody was lost, and nobody crashed.\n",
            first.whole_hosts
        );
    }
    text
}

/// `{"runs": [...]}`, each with all that is known of it.
#[must_use]
pub fn json(found: &[Findings]) -> String {
    let value = serde_json::json!({ "schema": 1, "runs": found });
    format!("{value:#}\n")
}
