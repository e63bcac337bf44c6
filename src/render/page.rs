//! The details of one host, for `peermon show` and `top`.

use super::table::{Cell, Side, Tone, cell, lines};
use super::{Style, explain, gpus, units};
use crate::facts::{FIELDS, Value};
use crate::model::HostView;
use crate::placement::{Policy, Ranking};

/// The title of each section, and the label and field name of its rows.
const SECTIONS: &[(&str, &[(&str, &str)])] = &[
    (
        "Drain",
        &[
            ("Reason", "drain_reason"),
            ("Drained by", "drained_by"),
            ("Drained for", "drained_seconds"),
            ("Until", "drained_until"),
        ],
    ),
    (
        "CPU",
        &[
            ("Logical CPUs", "cores"),
            ("Physical cores", "physical_cores"),
            ("Load (1 min)", "load1"),
            ("Load (10 s)", "recent_load"),
            ("Pending jobs", "pending"),
            ("Pressure", "pressure_cpu_percent"),
        ],
    ),
    (
        "Memory",
        &[
            ("Available", "memory_available_bytes"),
            ("Total", "memory_total_bytes"),
            ("Swap used", "swap_used_bytes"),
            ("Pressure", "pressure_memory_percent"),
        ],
    ),
    ("Disks", &[("Free in /tmp", "tmp_free_bytes"), ("Free space", "free"), ("I/O pressure", "pressure_io_percent")]),
    ("Users", &[("Logged in", "users"), ("Names", "user_names"), ("Console in use", "console")]),
    (
        "Health",
        &[
            ("Check", "check"),
            ("Check failing", "failing"),
            ("GPU problem", "gpu_trouble"),
            ("Reboot required", "reboot_required"),
            ("CPU throttled", "throttled"),
        ],
    ),
    ("Custom facts", &[("Values", "facts"), ("Error", "facts_error")]),
    (
        "System",
        &[
            ("Addresses", "addresses"),
            ("Gossip port", "port"),
            ("Labels", "labels"),
            ("Uptime", "uptime_seconds"),
            ("Version", "version"),
        ],
    ),
];

/// Renders `host` as labelled sections, omitting unknown values. `date` formats a Unix time.
#[must_use]
pub fn host(host: &HostView, ranking: &Ranking<'_>, policy: &Policy, date: fn(u64) -> String, style: Style) -> String {
    let section = |title: &str, body: String| {
        let title = lines(&[vec![Cell { text: title.to_owned(), tone: Tone::Heading }]], &[Side::Left], style);
        (!body.is_empty()).then(|| body.lines().fold(title, |text, line| text + "  " + line + "\n"))
    };
    let row = |label: &str, value: Cell| lines(&[vec![format!("{label:<15}").into(), value]], &[Side::Left; 2], style);
    let fields = |fields: &[(&str, &str)]| -> String {
        fields.iter().filter_map(|(label, name)| Some(row(label, value(host, name, date)?))).collect()
    };
    let summary = fields(&[("State", "state")])
        + &row("Last seen", format!("{} ago", units::age(host.age_hundredths)).into())
        + &row("Eligible", eligibility(host, ranking, policy).into());
    let mut sections =
        vec![section(host.name.as_str(), summary), section("GPUs", gpus::table(&gpus::rows(host), style))];
    // A host without an address comes from the history, which has none of these fields.
    if !host.address.is_unspecified() {
        sections.extend(SECTIONS.iter().map(|(title, rows)| section(title, fields(rows))));
    }
    sections.into_iter().flatten().collect::<Vec<_>>().join("\n")
}

fn value(host: &HostView, name: &str, date: fn(u64) -> String) -> Option<Cell> {
    let field = FIELDS.iter().find(|field| field.name == name).expect("sections name existing fields");
    match field.of(host) {
        Value::Unknown => None,
        Value::Number(at) if name == "drained_until" => Some(date(at).into()),
        Value::Number(_) if name.ends_with("_percent") => Some(format!("{}%", cell(field, host).text).into()),
        _ => Some(cell(field, host)).filter(|cell| !cell.text.is_empty()),
    }
}

fn eligibility(host: &HostView, ranking: &Ranking<'_>, policy: &Policy) -> String {
    if let Some(index) = ranking.eligible.iter().position(|ranked| ranked.host.id == host.id) {
        let terms = explain::terms(&ranking.eligible[index], policy);
        return format!("yes, rank {} of {}: {terms}", index + 1, ranking.eligible.len());
    }
    let excluded = ranking.left_out.iter().find(|(other, _)| other.id == host.id);
    excluded.map_or_else(String::new, |(_, why)| format!("no: {why}"))
}
