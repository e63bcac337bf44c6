//! `peermon net status`: the hosts of a private network.

use super::ColourStyle;
use super::table::{Alignment, Cell, Emphasis, format_rows};
use super::{escape_to_ascii, excerpt, units};

/// Longer version strings are truncated.
const VERSION_CHARS_MAX: usize = 40;

/// The state of a deployed host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DeployState {
    /// Its daemon answers.
    Up,
    /// Its daemon answers but sees no peers.
    Isolated,
    /// Its daemon is not running or does not respond.
    Down,
    /// The host could not be queried.
    Unknown,
}

/// One row of the table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeploymentStatusRow {
    /// The ssh destination.
    pub host: String,
    /// The host's state.
    pub state: DeployState,
    /// The version of the daemon, or else of the installed executable.
    pub version: Option<String>,
    /// The daemon's uptime.
    pub up_seconds: Option<u64>,
    /// The peer count or an error message.
    pub details: String,
}

/// Formats the table.
#[must_use]
pub fn format_table(rows: &[DeploymentStatusRow], style: ColourStyle) -> String {
    let header = ["HOST", "STATE", "VERSION", "UP", "DETAILS"];
    let header = header.map(|text| Cell { text: text.to_owned(), emphasis: Emphasis::Heading }).to_vec();

    let cells = |row: &DeploymentStatusRow| {
        let (text, tone) = match row.state {
            DeployState::Up => ("up", Emphasis::Plain),
            DeployState::Isolated => ("up", Emphasis::Warning),
            DeployState::Down => ("down", Emphasis::Error),
            DeployState::Unknown => ("?", Emphasis::Warning),
        };
        let uptime = row.up_seconds.map(units::format_duration);
        vec![
            Cell::from(row.host.clone()),
            Cell { text: text.to_owned(), emphasis: tone },
            Cell::from(excerpt(&escape_to_ascii(row.version.as_deref().unwrap_or_default()), VERSION_CHARS_MAX)),
            Cell::from(uptime.unwrap_or_default()),
            Cell::from(escape_to_ascii(&row.details)),
        ]
    };

    let rows: Vec<Vec<Cell>> = std::iter::once(header).chain(rows.iter().map(cells)).collect();
    format_rows(&rows, &[Alignment::Left, Alignment::Left, Alignment::Left, Alignment::Right, Alignment::Left], style)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn status_table_has_one_escaped_line_per_host() {
        let row = |host: &str, state, up_seconds: Option<u64>, details: &str| DeploymentStatusRow {
            host: host.to_owned(),
            state,
            version: up_seconds.map(|_| "2.0.0".to_owned()),
            up_seconds,
            details: details.to_owned(),
        };
        let rows = [
            row("node1", DeployState::Up, Some(65), "sees 2 hosts"),
            row("ada@node2", DeployState::Unknown, None, "ssh: \u{1b}[31m"),
            row("node3", DeployState::Down, None, ""),
        ];
        let expected = "HOST       STATE  VERSION         UP  DETAILS\n\
                        node1      up     2.0.0    1 min 5 s  sees 2 hosts\n\
                        ada@node2  ?                          ssh: \\u{1b}[31m\n\
                        node3      down\n";
        assert_eq!(format_table(&rows, ColourStyle::Plain), expected);
    }
}
