//! The details of one host, for `peermon show` and `top`.

use super::table::{Alignment, Cell, Emphasis, cell, format_rows, severity_emphasis};
use super::{ColourStyle, explain, gpus, units};
use crate::facts::{DRAINED_UNTIL_FIELD, FIELDS, Field, HostDetailSection, Problem, Value};
use crate::model::HostView;
use crate::scheduler::placement::{Policy, Ranking};

/// The sections in display order.
const SECTIONS: [(HostDetailSection, &str); 8] = [
    (HostDetailSection::Drain, "Drain"),
    (HostDetailSection::Cpu, "CPU"),
    (HostDetailSection::Memory, "Memory"),
    (HostDetailSection::Disks, "Disks"),
    (HostDetailSection::Users, "Users"),
    (HostDetailSection::Health, "Health"),
    (HostDetailSection::CustomFacts, "Custom facts"),
    (HostDetailSection::System, "System"),
];

/// Renders `host` as labelled sections, omitting unknown values. `format_date` formats a Unix time.
#[must_use]
pub fn host(
    host: &HostView,
    ranking: &Ranking<'_>,
    policy: &Policy,
    format_date: fn(u64) -> String,
    style: ColourStyle,
) -> String {
    let section = |title: &str, body: String| {
        let title = format_rows(
            &[vec![Cell { text: title.to_owned(), emphasis: Emphasis::Heading }]],
            &[Alignment::Left],
            style,
        );
        (!body.is_empty()).then(|| body.lines().fold(title, |text, line| text + "  " + line + "\n"))
    };
    let row = |label: &str, value: Cell| {
        format_rows(&[vec![format!("{label:<15}").into(), value]], &[Alignment::Left; 2], style)
    };
    let fields = |target_section: HostDetailSection| -> String {
        let line = |field: &Field| {
            let (_, label) = field.detail_row.filter(|(section, _)| *section == target_section)?;
            Some(row(label, value_cell(host, field, format_date)?))
        };
        FIELDS.iter().filter_map(line).collect()
    };
    let summary = row("State", state_cell(host))
        + &row("Last seen", format!("{} ago", units::format_age(host.age_hundredths)).into())
        + &row("Eligible", describe_eligibility(host, ranking, policy).into());
    let problem_row = |problem: Problem| {
        row(&problem.name, Cell { text: problem.message, emphasis: severity_emphasis(problem.severity) })
    };
    let problems = Problem::list(host).into_iter().map(problem_row).collect();
    let mut sections = vec![
        section(host.name.as_str(), summary),
        section("Problems", problems),
        section("GPUs", gpus::format_table(&gpus::rows(host), style)),
    ];
    // A host without an address comes from the history, which has none of these fields.
    if !host.address.is_unspecified() {
        sections.extend(SECTIONS.iter().map(|(kind, title)| section(title, fields(*kind))));
    }
    sections.into_iter().flatten().collect::<Vec<_>>().join("\n")
}

fn state_cell(host: &HostView) -> Cell {
    let cell = cell(&"state".parse().expect("state is a field"), host);
    match cell.text.as_str() {
        "warning" | "failing" => Cell { text: format!("up, {}", cell.text), ..cell },
        "late" => Cell { text: "up, but its latest report is late".to_owned(), ..cell },
        _ => cell,
    }
}

fn value_cell(host: &HostView, field: &Field, format_date: fn(u64) -> String) -> Option<Cell> {
    match field.value(host) {
        Value::Unknown => None,
        Value::Number(unix_seconds) if field.name == DRAINED_UNTIL_FIELD => Some(format_date(unix_seconds).into()),
        Value::Number(_) if field.name.ends_with("_percent") => Some(format!("{}%", cell(field, host).text).into()),
        _ => Some(cell(field, host)).filter(|cell| !cell.text.is_empty()),
    }
}

fn describe_eligibility(host: &HostView, ranking: &Ranking<'_>, policy: &Policy) -> String {
    if let Some(index) = ranking.eligible.iter().position(|ranked| ranked.host.id == host.id) {
        let terms = explain::format_cost_terms(&ranking.eligible[index], policy);
        return format!(
            "yes, rank {} of {}: {}",
            index + 1,
            ranking.eligible.len(),
            terms.trim_end_matches([';', ' '])
        );
    }
    let excluded = ranking.excluded.iter().find(|(other, _)| other.id == host.id);
    excluded.map_or_else(String::new, |(_, reason)| format!("no: {reason}"))
}
