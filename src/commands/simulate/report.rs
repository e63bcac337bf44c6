//! Simulation results as a table or JSON.

use crate::cli::render::units;
use crate::sim::SimulationResults;

/// One row per metric and one column per run.
#[must_use]
pub fn text(results: &[SimulationResults]) -> String {
    let Some(first) = results.first() else { return String::new() };
    let duration = units::format_duration(first.seconds as u64);
    let mut text = format!("{} hosts, T = {} s, simulated for {duration}\n\n", first.hosts, first.interval_seconds);

    let name = |run: &SimulationResults| run.system.name().to_owned();
    let age = |run: &SimulationResults, age: Option<f64>| {
        age.map_or("-".to_owned(), |age| format!("{age:.1} s ({:.2} T)", age / run.interval_seconds))
    };
    let seconds = |seconds: Option<f64>| seconds.map_or("-".to_owned(), |seconds| format!("{seconds:.1} s"));
    // `offered` has samples only if hosts crashed. The simulation gives up on detecting them after 60 s plus 6 T.
    let format_crash_detection = |run: &SimulationResults| match run.crash_seconds {
        None if !run.offered.is_empty() => format!("not within {:.0} s", 60.0 + 6.0 * run.interval_seconds),
        other => seconds(other),
    };
    let crash_label = format!("crash detection time ({} crashed)", first.crashed);

    type MetricRow<'a> = (&'a str, &'a dyn Fn(&SimulationResults) -> String);
    let rows: [MetricRow<'_>; 11] = [
        ("", &name),
        ("bytes sent per host", &|run| format!("{:.0} B/s", run.bytes_per_second)),
        ("datagrams sent per host", &|run| format!("{:.1} /s", run.datagrams_per_second)),
        ("CPU, estimated", &|run| format!("{:.2} %", run.cpu_percent)),
        ("age of metrics, mean", &|run| age(run, run.age_mean_seconds)),
        ("age of metrics, 99th percentile", &|run| age(run, run.age_p99_seconds)),
        ("live hosts missing", &|run| format!("{} of {} samples", run.missing, run.looks)),
        (&crash_label, &format_crash_detection),
        ("shutdown detection time", &|run| seconds(run.leave_seconds)),
        ("false suspicions per host per day", &|run| {
            run.wrong_suspicions.map_or("-".to_owned(), |rate| format!("{rate:.2}"))
        }),
        ("fingerprint", &|run| run.fingerprint.clone()),
    ];

    let cells: Vec<Vec<String>> =
        rows.iter().map(|(_, format_cell)| results.iter().map(format_cell).collect()).collect();
    let width = |column: usize| cells.iter().map(|row| row[column].len()).max().unwrap_or(0);
    let label_width = rows.iter().map(|(label, _)| label.len()).max().unwrap_or(0);
    for ((name, _), row) in rows.iter().zip(&cells) {
        let line: String =
            row.iter().enumerate().map(|(column, cell)| format!("  {cell:>width$}", width = width(column))).collect();
        text += format!("{name:label_width$}{line}").trim_end();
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
pub fn json(results: &[SimulationResults]) -> String {
    let value = serde_json::json!({ "schema": 1, "runs": results });
    format!("{value:#}\n")
}
