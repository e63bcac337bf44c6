//! Parses the seat plan of `peermon serve --seats`, from which the dashboard draws a map of each room.

use serde::Serialize;

use crate::model::HostView;
use crate::model::parse::text::EncodingError;
use crate::model::parse::{excerpt, hostlist};

/// Enough for the largest supported cluster and its aisles.
const SEATS_MAX: usize = 4 * hostlist::HOSTS_MAX;

/// One room of the plan.
#[derive(Debug, Default, Serialize)]
pub(crate) struct Room {
    name: String,
    /// Host names as written in the plan. `None` is an empty place.
    rows: Vec<Vec<Option<String>>>,
}

/// What spreadsheets put between cells.
const CELL_SEPARATORS: [char; 3] = ['\t', ',', ';'];

/// A parsed plan.
#[derive(Debug, Default)]
pub(crate) struct SeatPlan {
    pub rooms: Vec<Room>,
    /// Headings that were ignored because their room already had a name.
    pub warnings: Vec<String>,
}

/// Parses a plan. `# NAME` starts a room, and every other line is a row of host names or ranges. Of several headings
/// with no row between them, the first names the room.
pub(crate) fn parse(text: &str) -> Result<SeatPlan, String> {
    let mut warnings = Vec::new();
    let mut rooms = Vec::new();
    let mut room = Room::default();
    let mut seat_count = 0;

    for (number, line) in (1..).zip(text.lines()) {
        // The file's reader accepts invalid bytes after a `#`, but here that text is the name of a room.
        if line.contains(char::REPLACEMENT_CHARACTER) {
            return Err(EncodingError { line: number }.to_string());
        }

        let cells = line.trim_end_matches(is_padding);
        if let Some(heading) = parse_heading(line) {
            let name = heading.trim();
            if !room.rows.is_empty() || room.name.is_empty() {
                rooms.push(room);
                room = Room { name: name.to_owned(), rows: Vec::new() };
            } else if !name.is_empty() {
                let room = excerpt(&room.name);
                warnings.push(format!("line {number}: ignored '{}'; the room is named '{room}'", excerpt(name)));
            }
        } else if !cells.is_empty() {
            let row = parse_row(cells, SEATS_MAX - seat_count).map_err(|error| format!("line {number}: {error}"))?;
            seat_count += row.len();
            room.rows.push(row);
        }
    }

    rooms.push(room);
    rooms.retain(|room| !room.rows.is_empty());
    Ok(SeatPlan { rooms, warnings })
}

fn is_padding(char: char) -> bool {
    char.is_whitespace() || char == '"' || CELL_SEPARATORS.contains(&char)
}

/// The text after the `#` of a heading. A spreadsheet may have quoted it, and doubled the quotes within it.
fn parse_heading(line: &str) -> Option<String> {
    let (padding, text) = line.split_once('#').filter(|(padding, _)| padding.chars().all(is_padding))?;
    if !padding.trim_end().ends_with('"') {
        return Some(text.trim_end_matches(|char| char != '"' && is_padding(char)).to_owned());
    }

    let mut heading = String::new();
    let mut chars = text.chars();
    while let Some(char) = chars.next()
        && (char != '"' || chars.next() == Some('"'))
    {
        heading.push(char);
    }
    Some(heading)
}

/// An empty cell or `-` is an empty place.
fn parse_row(line: &str, seats_left: usize) -> Result<Vec<Option<String>>, String> {
    let mut is_in_brackets = false;
    let is_cell_separator = |char: char| {
        is_in_brackets = char == '[' || (is_in_brackets && char != ']');
        !is_in_brackets && CELL_SEPARATORS.contains(&char)
    };

    let mut row = Vec::new();
    for cell in line.split(is_cell_separator).map(|cell| cell.trim().trim_matches('"').trim()) {
        let names = hostlist::expand(if cell.is_empty() { "-" } else { cell }).map_err(|error| error.to_string())?;
        row.extend(names.into_iter().map(|name| (name != "-").then_some(name)));
        if row.len() > seats_left {
            return Err(format!("the plan has more than {SEATS_MAX} places"));
        }
    }
    Ok(row)
}

/// The names in the plan that match no host. Case is ignored, and the domain may be omitted.
pub(crate) fn unknown_host_names<'a>(rooms: &'a [Room], hosts: &[HostView]) -> Vec<&'a str> {
    let known_names = || hosts.iter().flat_map(|host| [host.name.as_str(), host.name.short()]);
    let names = rooms.iter().flat_map(|room| &room.rows).flatten().flatten().map(String::as_str);
    names.filter(|name| !known_names().any(|known_names| known_names.eq_ignore_ascii_case(name))).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::parse;

    #[test]
    fn seating_plan_accepts_csv_and_host_ranges() {
        let expected = json!([{ "name": "B12, east", "rows": [[null, "n1", "n3", null, "n4"]] }]);
        for text in [
            "# B12, east\n- n1 n3 - n4",
            "# B12, east\n- n[1,3] - n4",
            "# B12, east;;;;\n;;;;\n;n1;n3;;n4;",
            "\"# B12, east\",,,\n\"\",\"n1\", n3,,\"n4\"",
        ] {
            assert_eq!(json!(parse(text).unwrap().rooms), expected, "{text}");
        }
    }

    #[test]
    fn room_name_keeps_its_quotes() {
        for heading in [r#"# Lab "Ada""#, r##"# Lab "Ada";;"##, r##""# Lab ""Ada""","","##] {
            assert_eq!(parse(&format!("{heading}\nn1")).unwrap().rooms[0].name, r#"Lab "Ada""#, "{heading}");
        }
    }

    #[test]
    fn room_name_comes_from_first_heading() {
        let plan = parse("#\n# B12\n# Exported: today\n#\n\n# Source: wiki\nn1\n# B13\nn2").unwrap();
        assert_eq!(
            json!(plan.rooms),
            json!([{ "name": "B12", "rows": [["n1"]] }, { "name": "B13", "rows": [["n2"]] }])
        );
        assert_eq!(plan.warnings.len(), 2);
        assert_eq!(plan.warnings[1], "line 6: ignored 'Source: wiki'; the room is named 'B12'");
    }

    #[test]
    fn seating_plan_errors_include_the_line_number() {
        assert!(parse("# B12\n\nn[1-").unwrap_err().starts_with("line 3: "));
        assert_eq!(parse(&"n[1-9999]\n".repeat(9)).unwrap_err(), "line 5: the plan has more than 40000 places");
    }
}
