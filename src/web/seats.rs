//! The seat plan of `--seats`.

use serde::Serialize;

use crate::model::HostView;

/// One room of the plan.
#[derive(Debug, Default, Serialize)]
pub(crate) struct Room {
    name: String,
    /// Host names as written in the plan. `None` is an empty place.
    rows: Vec<Vec<Option<String>>>,
}

/// Parses a plan. `# NAME` starts a room, and every other line is a row of host names.
pub(crate) fn parse(text: &str) -> Vec<Room> {
    let mut rooms = Vec::new();
    let mut room = Room::default();
    for line in text.lines().filter(|line| !line.trim().is_empty()) {
        if let Some(name) = line.trim().strip_prefix('#') {
            rooms.push(room);
            room = Room { name: name.trim().to_owned(), rows: Vec::new() };
        } else {
            // Spreadsheets export an empty cell as nothing between two tabs.
            let cells = line.trim_end().split('\t').map(|cell| if cell.trim().is_empty() { "-" } else { cell });
            let places = cells.flat_map(str::split_whitespace).map(|name| (name != "-").then(|| name.to_owned()));
            room.rows.push(places.collect());
        }
    }
    rooms.push(room);
    rooms.retain(|room| !room.rows.is_empty());
    rooms
}

/// The names in the plan that match no host. Case is ignored, and the domain may be omitted.
pub(crate) fn unknown_names<'a>(rooms: &'a [Room], hosts: &[HostView]) -> Vec<&'a str> {
    let known = || hosts.iter().flat_map(|host| [host.name.as_str(), host.name.short()]);
    let names = rooms.iter().flat_map(|room| &room.rows).flatten().flatten().map(String::as_str);
    names.filter(|name| !known().any(|known| known.eq_ignore_ascii_case(name))).collect()
}
