//! The human-readable table, with aligned columns and readable units.

use std::borrow::Cow;
use std::collections::BTreeMap;

use super::fold::CommonDomain;
use super::names::HostNamingMode;
use super::{ColourStyle, consumers, csv, units};
use crate::facts::{FIELDS, Field, Gpus, Severity, Unit, Value, custom_text_of, drain_of};
use crate::model::{HostState, HostView};

/// The selected columns, or the defaults for these `hosts`. With `-I`, addresses replace names.
#[must_use]
pub fn columns_to_show(selected: &[Field], naming: HostNamingMode, hosts: &[HostView]) -> Vec<Field> {
    let mut columns = if selected.is_empty() { default_columns(hosts) } else { selected.to_vec() };
    if naming == HostNamingMode::Addresses {
        columns.iter_mut().filter(|field| field.name == Field::NAME.name).for_each(|field| *field = Field::ADDRESS);
    }
    columns
}

/// GPU and user columns replace the last default ones, so that the table stays within 80 columns.
fn default_columns(hosts: &[HostView]) -> Vec<Field> {
    let is_nonzero = |value: Value<'_>| match value {
        Value::Number(number) => number > 0,
        Value::GpuList(devices) => !devices.is_empty(),
        _ => false,
    };
    let has_values =
        |field: &Field| field.is_default_column_if_reported && hosts.iter().any(|host| is_nonzero(field.value(host)));
    let optional_columns: Vec<Field> = FIELDS.iter().filter(|field| has_values(field)).copied().collect();

    let mut columns: Vec<Field> = FIELDS.iter().filter(|field| field.is_default_column).copied().collect();
    columns.truncate(columns.len() - optional_columns.len());
    columns.extend(optional_columns);
    columns
}

const COLUMN_GAP: &str = "  ";

/// Formats these columns of `hosts`, in the given order.
#[must_use]
pub fn hosts(hosts: &[&HostView], fields: &[Field], style: ColourStyle) -> String {
    hosts_without_domain(hosts, fields, CommonDomain::default(), style)
}

/// Like [`hosts`], but omits `domain` from the names.
#[must_use]
pub fn hosts_without_domain(
    hosts: &[&HostView],
    fields: &[Field],
    domain: CommonDomain<'_>,
    style: ColourStyle,
) -> String {
    let short_cell = |field: &Field, host: &HostView| {
        let mut cell = cell(field, host);
        if field.name == Field::NAME.name {
            cell.text = domain.strip(&cell.text).to_owned();
        }
        cell
    };
    let rows = hosts.iter().map(|host| fields.iter().map(|field| short_cell(field, host)).collect());
    let header =
        fields.iter().map(|field| Cell { text: field.heading.to_owned(), emphasis: Emphasis::Heading }).collect();
    let rows: Vec<Vec<Cell>> = std::iter::once(header).chain(rows).collect();
    let alignments: Vec<Alignment> = fields.iter().map(|field| alignment_for(field.unit)).collect();
    format_rows(&rows, &alignments, style)
}

/// One line for each state with the hosts in it, as `sinfo` prints.
#[must_use]
pub fn format_hosts_by_state(hosts: &[HostView], style: ColourStyle) -> String {
    let mut groups: BTreeMap<String, Vec<&HostView>> = BTreeMap::new();
    for host in hosts {
        groups.entry(state_cell(host).text).or_default().push(host);
    }

    let header = ["STATE", "HOSTS", "NODELIST"].map(|text| Cell { text: text.to_owned(), emphasis: Emphasis::Heading });
    let mut rows = vec![header.to_vec()];
    for group in groups.values() {
        let names = CommonDomain::of(hosts).fold(group.iter().map(|host| host.name.as_str()));
        rows.push(vec![state_cell(group[0]), group.len().to_string().into(), names.into()]);
    }
    format_rows(&rows, &[Alignment::Left, Alignment::Right, Alignment::Left], style)
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Alignment {
    /// For text.
    Left,
    /// For numbers.
    Right,
}

/// The visual style of a cell.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Emphasis {
    Heading,
    Plain,
    Warning,
    Error,
    /// Outdated information.
    Dim,
}

#[derive(Clone, Debug)]
pub(super) struct Cell {
    pub text: String,
    pub emphasis: Emphasis,
}

impl Cell {
    /// The width in terminal columns.
    fn width(&self) -> usize {
        if self.text.is_ascii() { self.text.len() } else { ratatui::text::Span::raw(&self.text).width() }
    }
}

impl From<String> for Cell {
    fn from(text: String) -> Self {
        Self { text, emphasis: Emphasis::Plain }
    }
}

/// Aligns text in columns. The first row is the heading.
#[must_use]
pub fn format_plain(rows: &[Vec<String>]) -> String {
    let rows: Vec<Vec<Cell>> = rows.iter().map(|row| row.iter().cloned().map(Cell::from).collect()).collect();
    let alignments = vec![Alignment::Left; rows.first().map_or(0, Vec::len)];
    format_rows(&rows, &alignments, ColourStyle::Plain)
}

/// A table without the columns that are empty in every row. Empty if there are no rows.
pub(super) fn format_nonempty_columns<const N: usize>(
    headings: [&str; N],
    rows: Vec<[Cell; N]>,
    alignment: impl Fn(&str) -> Alignment,
    style: ColourStyle,
) -> String {
    if rows.is_empty() {
        return String::new();
    }

    let is_column_nonempty: [bool; N] =
        std::array::from_fn(|column| rows.iter().any(|row| !row[column].text.is_empty()));
    let drop_empty_columns = |row: [Cell; N]| -> Vec<Cell> {
        row.into_iter()
            .zip(is_column_nonempty)
            .filter_map(|(cell, is_column_nonempty)| is_column_nonempty.then_some(cell))
            .collect()
    };

    let header = headings.map(|text| Cell { text: text.to_owned(), emphasis: Emphasis::Heading });
    let rows: Vec<Vec<Cell>> = std::iter::once(header).chain(rows).map(drop_empty_columns).collect();
    let alignments: Vec<Alignment> = rows[0].iter().map(|heading| alignment(&heading.text)).collect();
    format_rows(&rows, &alignments, style)
}

/// Aligns rows of cells in columns, without trailing spaces.
pub(super) fn format_rows(rows: &[Vec<Cell>], alignments: &[Alignment], style: ColourStyle) -> String {
    let width = |column: usize| rows.iter().map(|row| row[column].width()).max().unwrap_or(0);
    let widths: Vec<usize> = (0..alignments.len()).map(width).collect();

    let mut text = String::new();
    for row in rows {
        // Spaces are written only when more text follows them.
        let mut pending_spaces = 0;
        for ((cell, alignment), width) in row.iter().zip(alignments).zip(&widths) {
            let padding = width - cell.width();
            let (before, after) = match alignment {
                Alignment::Left => (0, padding),
                Alignment::Right => (padding, 0),
            };

            if !cell.text.is_empty() {
                text.extend(std::iter::repeat_n(' ', pending_spaces + before));
                text += &styled_text(cell, style);
                pending_spaces = 0;
            } else {
                pending_spaces += before;
            }
            pending_spaces += after + COLUMN_GAP.len();
        }
        text.push('\n');
    }
    text
}

fn styled_text(cell: &Cell, style: ColourStyle) -> Cow<'_, str> {
    let code = match (style, cell.emphasis) {
        (ColourStyle::Plain, _) | (ColourStyle::Colour, Emphasis::Plain) => return Cow::Borrowed(&cell.text),
        (ColourStyle::Colour, Emphasis::Heading) => 1,
        (ColourStyle::Colour, Emphasis::Dim) => 2,
        (ColourStyle::Colour, Emphasis::Warning) => 33,
        (ColourStyle::Colour, Emphasis::Error) => 31,
    };
    format!("\x1b[{code}m{}\x1b[0m", cell.text).into()
}

fn alignment_for(unit: Unit) -> Alignment {
    match unit {
        Unit::Text
        | Unit::State
        | Unit::TextList
        | Unit::Labels
        | Unit::Flag
        | Unit::NamedByteCounts
        | Unit::Facts
        | Unit::ConsumerList => Alignment::Left,
        Unit::Count
        | Unit::Jobs
        | Unit::JobsPerCore
        | Unit::ByteRate
        | Unit::Bytes
        | Unit::Age
        | Unit::Seconds
        | Unit::GpuList => Alignment::Right,
    }
}

pub(super) fn cell(field: &Field, host: &HostView) -> Cell {
    if field.unit == Unit::State {
        return state_cell(host);
    }

    let text = match field.value(host) {
        Value::Unknown => "?".to_owned(),
        Value::Flag(flag) => (if flag { "yes" } else { "no" }).to_owned(),
        Value::Number(number) => match field.unit {
            Unit::Jobs => units::format_hundredths(number),
            Unit::JobsPerCore => format!("{:.2}", number as f64 / f64::from(field.unit.display_divisor())),
            Unit::Bytes => units::format_bytes(number),
            Unit::ByteRate => format!("{}/s", units::format_bytes(number)),
            Unit::Age => units::format_age(number),
            Unit::Seconds => units::format_duration(number),
            Unit::Text
            | Unit::State
            | Unit::TextList
            | Unit::Labels
            | Unit::Flag
            | Unit::Count
            | Unit::NamedByteCounts
            | Unit::GpuList
            | Unit::ConsumerList
            | Unit::Facts => number.to_string(),
        },
        // No space, because spaces separate the entries.
        Value::NamedByteCounts(amounts) => {
            csv::format_name_value_pairs(amounts, |bytes| units::format_bytes(bytes).replace(' ', ""))
        }
        Value::ConsumerList(list) => consumers::format_line(&list, units::format_bytes),
        Value::GpuList(_) => format_gpu_counts(host),
        Value::Text(_) | Value::TextList(_) | Value::Labels(_) => csv::format_cell(field, host),
        Value::Facts(_) => custom_text_of(host).iter().map(csv::format_custom_metric).collect::<Vec<_>>().join(" "),
    };
    text.into()
}

/// Free and total, as in `3/8`.
fn format_gpu_counts(host: &HostView) -> String {
    match Gpus::from_host(host) {
        None => "?".to_owned(),
        Some(gpus) if gpus.list.is_empty() => Gpus::failure_message(host).map_or_default(|_| "failed".to_owned()),
        Some(Gpus { trouble: Some(fault), .. }) => fault.as_str().to_owned(),
        Some(gpus) => {
            let free = Gpus::free_on(host).map_or("?".to_owned(), |free| free.to_string());
            format!("{free}/{}", gpus.list.len())
        }
    }
}

/// A live host shows the first that applies: `drained`, its worst problem, `collector` or its state. A collector
/// accepts no work anyway, so it never shows `drained`.
fn state_cell(host: &HostView) -> Cell {
    let emphasis = match host.state {
        HostState::Fresh => Emphasis::Plain,
        HostState::Late => Emphasis::Warning,
        HostState::Suspect => Emphasis::Error,
        HostState::Left | HostState::Dead => Emphasis::Dim,
    };

    let (text, emphasis) = match (host.state.is_available(), Severity::worst_on_host(host)) {
        (true, None) if host.collector => ("collector", emphasis),
        (true, _) if !host.collector && drain_of(host).is_some() => ("drained", Emphasis::Warning),
        (_, Some(severity)) => (severity.as_str(), severity_emphasis(severity)),
        (_, None) if host.state == HostState::Fresh => ("up", emphasis),
        (_, None) => (host.state.as_str(), emphasis),
    };
    Cell { text: text.to_owned(), emphasis }
}

pub(super) fn severity_emphasis(severity: Severity) -> Emphasis {
    match severity {
        Severity::Warning => Emphasis::Warning,
        Severity::Failing => Emphasis::Error,
    }
}
