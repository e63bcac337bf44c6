//! The table of a lab on a terminal: a line for each host, with bars.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::style::{Color, Modifier, Style};

use super::listing::Listing;
use crate::cmd::top::args::SortKey;
use crate::facts::{Gpus, Presence, drain_of};
use crate::model::{HostState, HostView, Timestamp};
use crate::render::units;

/// How things look on this terminal.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Look {
    pub colours: bool,
    /// Bars of # and .
    pub ascii: bool,
}

impl Look {
    fn tone(self, colour: Color) -> Style {
        if self.colours { Style::new().fg(colour) } else { Style::new() }
    }

    fn bar(self, share: f64, width: usize) -> String {
        let (full, empty) = if self.ascii { ("#", ".") } else { ("█", "░") };
        let filled = ((share * width as f64).round() as usize).min(width);
        full.repeat(filled) + &empty.repeat(width - filled)
    }
}

/// What is shown of a host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Column {
    Name,
    State,
    Load,
    Memory,
    Gpus,
    Users,
    Age,
    Pending,
    Up,
    Labels,
}

impl Column {
    fn heading(self) -> &'static str {
        match self {
            Self::Name => "NAME",
            Self::State => "STATE",
            Self::Load => "LOAD",
            Self::Memory => "MEMORY",
            Self::Gpus => "GPUS",
            Self::Users => "USERS",
            Self::Age => "AGE",
            Self::Pending => "PENDING",
            Self::Up => "UP",
            Self::Labels => "LABELS",
        }
    }

    /// By what a click on its heading sorts.
    pub fn sort(self) -> Option<SortKey> {
        match self {
            Self::Name => Some(SortKey::Name),
            Self::Load => Some(SortKey::Load),
            Self::Memory => Some(SortKey::Memory),
            Self::Gpus => Some(SortKey::Gpus),
            Self::Users => Some(SortKey::Users),
            Self::Age => Some(SortKey::Age),
            Self::State | Self::Pending | Self::Up | Self::Labels => None,
        }
    }
}

/// Widths of a bar: where there is room, and on narrow terminals.
const BAR: usize = 10;
const BAR_NARROW: usize = 5;
const NARROW: usize = 80;

/// A name takes so much at most, and so much in any case.
const NAME_MAX: usize = 24;
const NAME_MIN: usize = 8;

/// The mark of a tagged host stands before its name.
const MARK: usize = 2;

/// The columns that fit `width`, with their widths. Those that nobody has anything for are left out.
pub(crate) fn columns(listing: &Listing, width: usize) -> Vec<(Column, usize)> {
    let hosts = &listing.table.hosts;
    let longest = hosts.iter().map(|host| host.name.as_str().len()).max().unwrap_or(0);
    let bar = if width < NARROW { BAR_NARROW } else { BAR };
    let has_gpus = hosts.iter().any(|host| Gpus::of(host).is_some_and(|gpus| !gpus.list.is_empty()));
    let has_people = hosts.iter().any(|host| Presence::of(host).is_some_and(|there| there.users > 0));
    // In the order in which they are missed least.
    let all = [
        (Column::Name, longest.clamp(NAME_MIN, NAME_MAX), true),
        (Column::State, 9, true),
        (Column::Load, bar + 11, true),
        (Column::Age, 4, true),
        (Column::Memory, bar + 5, true),
        (Column::Gpus, 6, has_gpus),
        (Column::Users, 5, has_people),
        (Column::Pending, 7, true),
        (Column::Up, 13, true),
        (Column::Labels, 30, hosts.iter().any(|host| !host.labels.is_empty())),
    ];
    let (mut left, mut shown) = (width.saturating_sub(MARK), Vec::new());
    for (column, width, is_wanted) in all {
        if is_wanted && (left > width || shown.is_empty()) {
            shown.push((column, width));
            left = left.saturating_sub(width + 1);
        }
    }
    let order = [
        Column::Name,
        Column::State,
        Column::Load,
        Column::Memory,
        Column::Gpus,
        Column::Users,
        Column::Pending,
        Column::Up,
        Column::Labels,
        Column::Age,
    ];
    shown.sort_by_key(|(column, _)| order.iter().position(|other| other == column));
    shown
}

/// The column at that place of a line.
pub(crate) fn column_at(columns: &[(Column, usize)], x: usize) -> Option<Column> {
    let mut end = MARK;
    columns.iter().find_map(|(column, width)| {
        end += width + 1;
        (x < end).then_some(*column)
    })
}

/// What all hosts have together.
pub(crate) fn totals(listing: &Listing) -> String {
    let hosts = &listing.table.hosts;
    let offered: Vec<&HostView> = hosts.iter().filter(|host| host.is_offered()).collect();
    let cores: u64 = offered.iter().filter_map(|host| host.cores).map(u64::from).sum();
    let load: u64 = offered.iter().filter_map(|host| host.load1_hundredths).map(u64::from).sum();
    let free: u64 = offered.iter().filter_map(|host| host.memory_available_mib).map(u64::from).sum();
    let gpus = offered.iter().filter_map(|host| Gpus::of(host));
    let gpus = gpus.fold((0, 0), |(free, all), gpus| (free + gpus.free().unwrap_or(0), all + gpus.list.len()));
    let gpus = if gpus.1 > 0 { format!(", {} of {} GPUs free", gpus.0, gpus.1) } else { String::new() };
    format!(
        "{} of {} hosts offered, load {} on {cores} cores, {} free{gpus}",
        offered.len(),
        hosts.len(),
        load / 100,
        units::data(free << 20)
    )
}

/// Draws the headings into the first line of `area` and hosts below, from row `first` on.
pub(crate) fn draw(listing: &Listing, now: Timestamp, first: usize, area: Rect, look: Look, buffer: &mut Buffer) {
    let columns = columns(listing, area.width.into());
    let mut x = area.x + MARK as u16;
    for (column, width) in &columns {
        let is_sorted = column.sort() == Some(listing.sort);
        let style =
            Style::new().add_modifier(if is_sorted { Modifier::BOLD | Modifier::UNDERLINED } else { Modifier::BOLD });
        put(buffer, x, area.y, &aligned(*column, column.heading(), *width), *width, style);
        x += *width as u16 + 1;
    }
    let chosen = listing.row();
    for (line, row) in (first..listing.rows.len()).take(usize::from(area.height).saturating_sub(1)).enumerate() {
        let Some(host) = listing.host(row) else { return };
        let y = area.y + 1 + line as u16;
        let mark = if listing.tagged.contains(&host.id) { "*" } else { " " };
        put(buffer, area.x, y, mark, 1, Style::new());
        let mut x = area.x + MARK as u16;
        for (column, width) in &columns {
            let (text, style) = cell(*column, host, listing, now, *width, look);
            put(buffer, x, y, &aligned(*column, &text, *width), *width, style);
            x += *width as u16 + 1;
        }
        if row == chosen {
            buffer.set_style(Rect { y, height: 1, ..area }, Style::new().add_modifier(Modifier::REVERSED));
        }
    }
}

/// A line as a text, in the colours of a terminal where it has some.
pub(crate) fn line(buffer: &Buffer, y: u16, look: Look) -> String {
    let cells = (0..buffer.area.width).map(|x| &buffer[(x, y)]);
    let used = cells.clone().map(|cell| cell.symbol()).collect::<String>().trim_end().chars().count();
    let (mut text, mut last) = (String::new(), "");
    for cell in cells.take(used) {
        let code = match (cell.fg, cell.modifier.contains(Modifier::BOLD)) {
            _ if !look.colours || cell.symbol() == " " => "",
            (Color::Green, _) => "32",
            (Color::Yellow, _) => "33",
            (Color::Red, _) => "31",
            (Color::DarkGray, _) => "2",
            (_, true) => "1",
            (_, false) => "",
        };
        if code != last {
            text += &if code.is_empty() { "\x1b[0m".to_owned() } else { format!("\x1b[{code}m") };
            last = code;
        }
        text += cell.symbol();
    }
    if last.is_empty() { text } else { text + "\x1b[0m" }
}

fn put(buffer: &mut Buffer, x: u16, y: u16, text: &str, width: usize, style: Style) {
    if buffer.area.contains((x, y).into()) {
        buffer.set_stringn(x, y, text, width, style);
    }
}

/// Numbers are flush right, as in all tables.
fn aligned(column: Column, text: &str, width: usize) -> String {
    match column {
        Column::Gpus | Column::Users | Column::Age | Column::Pending | Column::Up => format!("{text:>width$}"),
        _ => format!("{text:width$}"),
    }
}

fn cell(
    column: Column,
    host: &HostView,
    listing: &Listing,
    now: Timestamp,
    width: usize,
    look: Look,
) -> (String, Style) {
    let plain = |text: String| (text, Style::new());
    match column {
        Column::Name => plain(host.name.to_string()),
        Column::State => state(host, look),
        Column::Load => {
            let Some((load, cores)) = host.load1_hundredths.zip(host.cores) else { return plain("?".to_owned()) };
            let share = f64::from(load) / 100.0 / f64::from(cores.max(1));
            (format!("{} {:.1}/{cores}", look.bar(share, width - 11), f64::from(load) / 100.0), heat(share, look))
        }
        Column::Memory => {
            let Some((free, total)) = host.memory_available_mib.zip(host.memory_total_mib) else {
                return plain("?".to_owned());
            };
            let share = 1.0 - f64::from(free) / f64::from(total.max(1));
            (format!("{} {:3.0}%", look.bar(share, width - 5), share * 100.0), heat(share, look))
        }
        Column::Gpus => match Gpus::of(host) {
            None => plain("?".to_owned()),
            Some(gpus) if gpus.list.is_empty() => plain(String::new()),
            Some(gpus) if gpus.trouble.is_some() => ("stuck".to_owned(), look.tone(Color::Red)),
            Some(gpus) => {
                let free = gpus.free().map_or("?".to_owned(), |free| free.to_string());
                plain(format!("{free}/{}", gpus.list.len()))
            }
        },
        Column::Users => plain(Presence::of(host).map_or("?".to_owned(), |there| {
            let sits = if there.console { "@" } else { "" };
            format!("{sits}{}", there.users)
        })),
        Column::Age => plain(short_span(listing.age(now, host))),
        Column::Pending => plain(units::hundredths(host.pending_hundredths.into())),
        Column::Up => plain(host.uptime_seconds.map_or("?".to_owned(), units::span)),
        Column::Labels => plain(host.labels.iter().map(ToString::to_string).collect::<Vec<_>>().join(" ")),
    }
}

fn state(host: &HostView, look: Look) -> (String, Style) {
    let (text, colour) = match host.state {
        HostState::Fresh | HostState::Late if host.collector => ("collector", None),
        HostState::Fresh | HostState::Late if drain_of(host).is_some() => ("drained", Some(Color::Yellow)),
        HostState::Fresh => ("fresh", Some(Color::Green)),
        HostState::Late => ("late", Some(Color::Yellow)),
        HostState::Suspect => ("suspect", Some(Color::Red)),
        HostState::Left | HostState::Dead => (host.state.as_str(), Some(Color::DarkGray)),
    };
    (text.to_owned(), colour.map_or(Style::new(), |colour| look.tone(colour)))
}

fn heat(share: f64, look: Look) -> Style {
    look.tone(match share {
        share if share < 0.5 => Color::Green,
        share if share < 0.9 => Color::Yellow,
        _ => Color::Red,
    })
}

/// `7s`, `3m`, `2h`, `9d`: whole units, so that little changes from second to second.
fn short_span(seconds: u64) -> String {
    match seconds {
        0..100 => format!("{seconds}s"),
        100..6_000 => format!("{}m", seconds / 60),
        6_000..172_800 => format!("{}h", seconds / 3_600),
        _ => format!("{}d", (seconds / 86_400).min(999)),
    }
}
