//! `peermon net status`: the hosts of a private network.

use super::Style;
use super::table::{Cell, Side, Tone, lines};
use super::{excerpt, safe, units};

/// Longer version strings are truncated.
const VERSION_MAX: usize = 40;

/// The state of a deployed host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DeployState {
    /// Its daemon answers.
    Up,
    /// Its daemon answers but sees no peers.
    Alone,
    /// Its daemon is not running or does not respond.
    Down,
    /// The host could not be queried.
    Unknown,
}

/// One row of the table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NetRow {
    /// The ssh destination.
    pub host: String,
    /// The host's state.
    pub state: DeployState,
    /// The version of the daemon, or else of the installed executable.
    pub version: Option<String>,
    /// The daemon's uptime.
    pub up_seconds: Option<u64>,
    /// The peer count or an error message.
    pub says: String,
}

/// Formats the table.
#[must_use]
pub fn network(rows: &[NetRow], style: Style) -> String {
    let head = ["HOST", "STATE", "VERSION", "UP", "DETAILS"];
    let head = head.map(|text| Cell { text: text.to_owned(), tone: Tone::Heading }).to_vec();
    let cells = |row: &NetRow| {
        let (text, tone) = match row.state {
            DeployState::Up => ("up", Tone::Plain),
            DeployState::Alone => ("up", Tone::Caution),
            DeployState::Down => ("down", Tone::Alarm),
            DeployState::Unknown => ("?", Tone::Caution),
        };
        let up = row.up_seconds.map(units::span);
        vec![
            Cell::from(row.host.clone()),
            Cell { text: text.to_owned(), tone },
            Cell::from(excerpt(&safe(row.version.as_deref().unwrap_or_default()), VERSION_MAX)),
            Cell::from(up.unwrap_or_default()),
            Cell::from(safe(&row.says)),
        ]
    };
    let rows: Vec<Vec<Cell>> = std::iter::once(head).chain(rows.iter().map(cells)).collect();
    lines(&rows, &[Side::Left, Side::Left, Side::Left, Side::Right, Side::Left], style)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_host_is_a_line_and_nothing_reaches_the_terminal_as_it_came() {
        let row = |host: &str, state, up_seconds: Option<u64>, says: &str| NetRow {
            host: host.to_owned(),
            state,
            version: up_seconds.map(|_| "2.0.0".to_owned()),
            up_seconds,
            says: says.to_owned(),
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
        assert_eq!(network(&rows, Style::Plain), expected);
    }
}
