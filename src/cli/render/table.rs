//! The human-readable table, with aligned columns and readable units.

use std::borrow::Cow;
use std::collections::BTreeMap;

use super::fold::fold;
use super::names::Naming;
use super::{Style, csv, units};
use crate::facts::{FIELDS, Field, Gpus, Unit, Value, drain_of, own_text_of};
use crate::model::{HostState, HostView};

/// The chosen columns, or the defaults for these `hosts`. With `-I`, addresses replace names.
#[must_use]
pub fn columns(chosen: &[Field], naming: Naming, hosts: &[HostView]) -> Vec<Field> {
    let mut columns = if chosen.is_empty() { usual(hosts) } else { chosen.to_vec() };
    if naming == Naming::Addresses {
        columns.iter_mut().filter(|field| field.name == Field::NAME.name).for_each(|field| *field = Field::ADDRESS);
    }
    columns
}

/// GPU and user columns replace the last default ones, so that the table stays within 80 columns.
fn usual(hosts: &[HostView]) -> Vec<Field> {
    let is_something = |value: Value<'_>| match value {
        Value::Number(number) => number > 0,
        Value::Devices(devices) => !devices.is_empty(),
        _ => false,
    };
    let is_there = |field: &Field| field.is_occasional && hosts.iter().any(|host| is_something(field.of(host)));
    let occasional: Vec<Field> = FIELDS.iter().filter(|field| is_there(field)).copied().collect();
    let mut columns: Vec<Field> = FIELDS.iter().filter(|field| field.is_usual).copied().collect();
    columns.truncate(columns.len() - occasional.len());
    columns.extend(occasional);
    columns
}

/// Space between columns.
const GAP: &str = "  ";

/// Formats these columns of `hosts`, in the given order.
#[must_use]
pub fn hosts(hosts: &[&HostView], fields: &[Field], style: Style) -> String {
    let rows = hosts.iter().map(|host| fields.iter().map(|field| cell(field, host)).collect());
    let header = fields.iter().map(|field| Cell { text: field.heading.to_owned(), tone: Tone::Heading }).collect();
    let rows: Vec<Vec<Cell>> = std::iter::once(header).chain(rows).collect();
    let sides: Vec<Side> = fields.iter().map(|field| side(field.unit)).collect();
    lines(&rows, &sides, style)
}

/// One line for each state with the hosts in it, as `sinfo` prints.
#[must_use]
pub fn by_state(hosts: &[HostView], style: Style) -> String {
    let mut groups: BTreeMap<String, Vec<&HostView>> = BTreeMap::new();
    for host in hosts {
        groups.entry(state(host).text).or_default().push(host);
    }
    let header = ["STATE", "HOSTS", "NODELIST"].map(|text| Cell { text: text.to_owned(), tone: Tone::Heading });
    let mut rows = vec![header.to_vec()];
    for group in groups.values() {
        let names = fold(group.iter().map(|host| host.name.as_str()));
        rows.push(vec![state(group[0]), group.len().to_string().into(), names.into()]);
    }
    lines(&rows, &[Side::Left, Side::Right, Side::Left], style)
}

/// A column's alignment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Side {
    /// For text.
    Left,
    /// For numbers.
    Right,
}

/// The visual style of a cell.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Tone {
    /// A column heading.
    Heading,
    /// Normal text.
    Plain,
    /// A warning.
    Caution,
    /// An error.
    Alarm,
    /// Outdated information.
    Faint,
}

/// A text and its style.
#[derive(Clone, Debug)]
pub(super) struct Cell {
    pub text: String,
    pub tone: Tone,
}

impl Cell {
    /// The width in terminal columns.
    fn width(&self) -> usize {
        if self.text.is_ascii() { self.text.len() } else { ratatui::text::Span::raw(&self.text).width() }
    }
}

impl From<String> for Cell {
    fn from(text: String) -> Self {
        Self { text, tone: Tone::Plain }
    }
}

/// Aligns text in columns. The first row is the heading.
#[must_use]
pub fn plain(rows: &[Vec<String>]) -> String {
    let rows: Vec<Vec<Cell>> = rows.iter().map(|row| row.iter().cloned().map(Cell::from).collect()).collect();
    let sides = vec![Side::Left; rows.first().map_or(0, Vec::len)];
    lines(&rows, &sides, Style::Plain)
}

/// Aligns rows of cells in columns, without trailing spaces.
pub(super) fn lines(rows: &[Vec<Cell>], sides: &[Side], style: Style) -> String {
    let width = |column: usize| rows.iter().map(|row| row[column].width()).max().unwrap_or(0);
    let widths: Vec<usize> = (0..sides.len()).map(width).collect();
    let mut text = String::new();
    for row in rows {
        // Defer the padding until something follows it.
        let mut owed = 0;
        for ((cell, side), width) in row.iter().zip(sides).zip(&widths) {
            let fill = width - cell.width();
            let (before, after) = match side {
                Side::Left => (0, fill),
                Side::Right => (fill, 0),
            };
            if !cell.text.is_empty() {
                text.extend(std::iter::repeat_n(' ', owed + before));
                text += &toned(cell, style);
                owed = 0;
            } else {
                owed += before;
            }
            owed += after + GAP.len();
        }
        text.push('\n');
    }
    text
}

fn toned(cell: &Cell, style: Style) -> Cow<'_, str> {
    let code = match (style, cell.tone) {
        (Style::Plain, _) | (Style::Colour, Tone::Plain) => return Cow::Borrowed(&cell.text),
        (Style::Colour, Tone::Heading) => 1,
        (Style::Colour, Tone::Faint) => 2,
        (Style::Colour, Tone::Caution) => 33,
        (Style::Colour, Tone::Alarm) => 31,
    };
    format!("\x1b[{code}m{}\x1b[0m", cell.text).into()
}

fn side(unit: Unit) -> Side {
    match unit {
        Unit::Text | Unit::State | Unit::Texts | Unit::Labels | Unit::Flag | Unit::Amounts | Unit::Facts => Side::Left,
        Unit::Count | Unit::Jobs | Unit::JobsPerCore | Unit::Bytes | Unit::Age | Unit::Span | Unit::Devices => {
            Side::Right
        }
    }
}

pub(super) fn cell(field: &Field, host: &HostView) -> Cell {
    if field.unit == Unit::State {
        return state(host);
    }
    let text = match field.of(host) {
        Value::Unknown => "?".to_owned(),
        Value::Flag(flag) => (if flag { "yes" } else { "no" }).to_owned(),
        Value::Number(number) => match field.unit {
            Unit::Jobs => units::hundredths(number),
            Unit::JobsPerCore => format!("{:.2}", number as f64 / f64::from(field.unit.steps())),
            Unit::Bytes => units::data(number),
            Unit::Age => units::age(number),
            Unit::Span => units::span(number),
            Unit::Text
            | Unit::State
            | Unit::Texts
            | Unit::Labels
            | Unit::Flag
            | Unit::Count
            | Unit::Amounts
            | Unit::Devices
            | Unit::Facts => number.to_string(),
        },
        // No space, because spaces separate the entries.
        Value::Amounts(amounts) => csv::amounts_of(amounts, |bytes| units::data(bytes).replace(' ', "")),
        Value::Devices(_) => gpus(host),
        Value::Text(_) | Value::Texts(_) | Value::Labels(_) => csv::cell(field, host),
        Value::Facts(_) => own_text_of(host).iter().map(csv::fact).collect::<Vec<_>>().join(" "),
    };
    text.into()
}

/// Free and total, as in `3/8`.
fn gpus(host: &HostView) -> String {
    match Gpus::of(host) {
        None => "?".to_owned(),
        Some(gpus) if gpus.list.is_empty() => Gpus::failure(host).map_or_else(String::new, |_| "failed".to_owned()),
        Some(Gpus { trouble: Some(trouble), .. }) => trouble.as_str().to_owned(),
        Some(gpus) => {
            let free = gpus.free().map_or("?".to_owned(), |free| free.to_string());
            format!("{free}/{}", gpus.list.len())
        }
    }
}

/// The state. A live collector is shown as a collector, since it is never eligible.
fn state(host: &HostView) -> Cell {
    let tone = match host.state {
        HostState::Fresh => Tone::Plain,
        HostState::Late => Tone::Caution,
        HostState::Suspect => Tone::Alarm,
        HostState::Left | HostState::Dead => Tone::Faint,
    };
    let (text, tone) = match host.state.is_offered() {
        true if host.collector => ("collector", tone),
        true if drain_of(host).is_some() => ("drained", Tone::Caution),
        _ => (host.state.as_str(), tone),
    };
    Cell { text: text.to_owned(), tone }
}
