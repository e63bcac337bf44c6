//! The table of a host's heaviest consumers, which are groups of processes with the same user and program.

use super::table::{Alignment, Cell, format_nonempty_columns};
use super::{ColourStyle, units};
use crate::facts::{Consumer, Consumers, Usage};

const HIDDEN_NAME: &str = "(hidden)";

/// The table, followed by the reasons for anything that it lacks.
pub(crate) fn format_table(consumers: &Consumers, style: ColourStyle) -> String {
    let row = |user: Option<&str>, program: Option<&str>, usage: Usage| {
        [
            user.unwrap_or(HIDDEN_NAME).to_owned(),
            program.unwrap_or(HIDDEN_NAME).to_owned(),
            units::format_hundredths(usage.cpu_hundredths.into()),
            units::format_mib(usage.memory_mib),
        ]
        .map(Cell::from)
    };
    let list = &consumers.list;
    let mut rows: Vec<_> =
        list.iter().map(|entry| row(entry.user.as_deref(), entry.program.as_deref(), entry.usage)).collect();
    rows.push(row(Some("(other)"), Some(""), consumers.remainder));

    let alignment =
        |heading: &str| if matches!(heading, "CPUS" | "MEMORY") { Alignment::Right } else { Alignment::Left };
    let mut text = format_nonempty_columns(["USER", "PROGRAM", "CPUS", "MEMORY"], rows, alignment, style);

    if list.iter().any(|consumer| consumer.user.is_none()) {
        text += "User names appear if the host sets host.share_users.\n";
    }
    if list.iter().any(|consumer| consumer.program.is_none()) {
        text += "Program names appear if the host sets host.share_programs.\n";
    }
    if consumers.are_processes_hidden {
        text += "Other users' processes are hidden (hidepid, or peermon-sense is stopped).\n";
    }
    text
}

/// The section for a user who can see only their own processes.
pub(crate) fn format_own(consumers: &Consumers, style: ColourStyle) -> String {
    format!("Your processes on this host:\n{}", format_table(consumers, style))
}

/// `USER:PROGRAM:CPUS:MEMORY` for each consumer, separated by spaces. A hidden name is empty.
pub(super) fn format_line(list: &[Consumer], format_bytes: fn(u64) -> String) -> String {
    let name = |name: Option<&str>| name.unwrap_or_default().replace([' ', ':'], "_");
    let entry = |Consumer { user, program, usage }: &Consumer| {
        let cpus = units::format_hundredths(usage.cpu_hundredths.into());
        let memory = format_bytes(u64::from(usage.memory_mib) << 20).replace(' ', "");
        [name(user.as_deref()), name(program.as_deref()), cpus, memory].join(":")
    };
    list.iter().map(entry).collect::<Vec<_>>().join(" ")
}
