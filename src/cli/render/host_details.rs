//! The details of one host, for `peermon show` and `top`.

use super::table::{Cell, Side, Tone, cell, lines};
use super::{Style, explain, gpus, units};
use crate::facts::{DRAINED_UNTIL, FIELDS, Field, Section, Value};
use crate::model::HostView;
use crate::scheduler::placement::{Policy, Ranking};

/// The sections in display order.
const SECTIONS: [(Section, &str); 8] = [
    (Section::Drain, "Drain"),
    (Section::Cpu, "CPU"),
    (Section::Memory, "Memory"),
    (Section::Disks, "Disks"),
    (Section::Users, "Users"),
    (Section::Health, "Health"),
    (Section::CustomFacts, "Custom facts"),
    (Section::System, "System"),
];

/// Renders `host` as labelled sections, omitting unknown values. `date` formats a Unix time.
#[must_use]
pub fn host(host: &HostView, ranking: &Ranking<'_>, policy: &Policy, date: fn(u64) -> String, style: Style) -> String {
    let section = |title: &str, body: String| {
        let title = lines(&[vec![Cell { text: title.to_owned(), tone: Tone::Heading }]], &[Side::Left], style);
        (!body.is_empty()).then(|| body.lines().fold(title, |text, line| text + "  " + line + "\n"))
    };
    let row = |label: &str, value: Cell| lines(&[vec![format!("{label:<15}").into(), value]], &[Side::Left; 2], style);
    let fields = |wanted: Section| -> String {
        let line = |field: &Field| {
            let (_, label) = field.detail.filter(|(section, _)| *section == wanted)?;
            Some(row(label, value(host, field, date)?))
        };
        FIELDS.iter().filter_map(line).collect()
    };
    let summary = row("State", state(host))
        + &row("Last seen", format!("{} ago", units::age(host.age_hundredths)).into())
        + &row("Eligible", eligibility(host, ranking, policy).into());
    let mut sections =
        vec![section(host.name.as_str(), summary), section("GPUs", gpus::table(&gpus::rows(host), style))];
    // A host without an address comes from the history, which has none of these fields.
    if !host.address.is_unspecified() {
        sections.extend(SECTIONS.iter().map(|(kind, title)| section(title, fields(*kind))));
    }
    sections.into_iter().flatten().collect::<Vec<_>>().join("\n")
}

fn state(host: &HostView) -> Cell {
    let cell = cell(&"state".parse().expect("state is a field"), host);
    match cell.text.as_str() {
        "fresh" => Cell { text: "up".to_owned(), ..cell },
        "late" => Cell { text: "up, but its latest report is late".to_owned(), ..cell },
        _ => cell,
    }
}

fn value(host: &HostView, field: &Field, date: fn(u64) -> String) -> Option<Cell> {
    match field.of(host) {
        Value::Unknown => None,
        Value::Number(at) if field.name == DRAINED_UNTIL => Some(date(at).into()),
        Value::Number(_) if field.name.ends_with("_percent") => Some(format!("{}%", cell(field, host).text).into()),
        _ => Some(cell(field, host)).filter(|cell| !cell.text.is_empty()),
    }
}

fn eligibility(host: &HostView, ranking: &Ranking<'_>, policy: &Policy) -> String {
    if let Some(index) = ranking.eligible.iter().position(|ranked| ranked.host.id == host.id) {
        let terms = explain::terms(&ranking.eligible[index], policy);
        return format!(
            "yes, rank {} of {}: {}",
            index + 1,
            ranking.eligible.len(),
            terms.trim_end_matches([';', ' '])
        );
    }
    let excluded = ranking.left_out.iter().find(|(other, _)| other.id == host.id);
    excluded.map_or_else(String::new, |(_, why)| format!("no: {why}"))
}
