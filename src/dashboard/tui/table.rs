//! Lays out and draws the table.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::style::{Color, Modifier, Style};
use ratatui::text::Span;

use super::gpu_bars::GpuBars;
use super::listing::{Listing, Row, SortKey, View};
use crate::cli::render::{host_details, units};
use crate::cli::search;
use crate::cli::trends::TREND_POINTS;
use crate::facts::{Gpus, Problem, QueueState, Severity, UserPresence, drain_of};
use crate::model::{HostState, HostView, Timestamp};

/// The terminal's capabilities.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Theme {
    pub has_colours: bool,
    /// Bars of # and .
    pub ascii: bool,
}

impl Theme {
    pub(super) fn foreground(self, colour: Color) -> Style {
        if self.has_colours { Style::new().fg(colour) } else { Style::new() }
    }

    fn sparkline_char(self, percent: Option<u16>) -> char {
        let bar_glyphs = if self.ascii {
            ['_', '.', ':', '-', '=', '+', '*', '#']
        } else {
            ['▁', '▂', '▃', '▄', '▅', '▆', '▇', '█']
        };
        percent.map_or(' ', |percent| bar_glyphs[usize::from(percent.min(100)) * (bar_glyphs.len() - 1) / 100])
    }

    pub(super) fn usage_bar(self, fraction: f64, width: usize) -> String {
        let (full, empty) = if self.ascii { ("#", ".") } else { ("█", "░") };
        let filled_width = ((fraction * width as f64).round() as usize).min(width);
        full.repeat(filled_width) + &empty.repeat(width - filled_width)
    }
}

/// The columns of the host view, from left to right.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Column {
    Name,
    State,
    Load,
    LoadTrend,
    Memory,
    Gpus,
    Users,
    Age,
    PendingJobs,
    Uptime,
    Labels,
    Note,
}

impl Column {
    fn heading(self) -> &'static str {
        match self {
            Self::Name => "NAME",
            Self::State => "STATE",
            Self::Load => "LOAD/CORES",
            Self::LoadTrend => "LOAD, LAST 10 MIN",
            Self::Note => "NOTE",
            Self::Memory => "MEM USED",
            Self::Gpus => "GPUS FREE",
            Self::Users => "USERS",
            Self::Age => "AGE",
            Self::PendingJobs => "PENDING",
            Self::Uptime => "UPTIME",
            Self::Labels => "LABELS",
        }
    }

    /// The sort key that a click on the heading selects.
    pub fn sort_key(self) -> Option<SortKey> {
        match self {
            Self::Name => Some(SortKey::Name),
            Self::Load => Some(SortKey::Load),
            Self::Memory => Some(SortKey::Memory),
            Self::Gpus => Some(SortKey::Gpus),
            Self::Users => Some(SortKey::Users),
            Self::Age => Some(SortKey::Age),
            Self::State | Self::PendingJobs | Self::Uptime | Self::Labels | Self::LoadTrend | Self::Note => None,
        }
    }
}

/// The width of a bar on normal and on narrow terminals.
pub(super) const BAR_WIDTH: usize = 10;
pub(super) const NARROW_BAR_WIDTH: usize = 5;

/// The width that the main columns need with full bars, excluding the name.
const MAIN_COLUMNS_WIDTH: usize = 72;

/// The width from which sparklines and drain reasons are shown.
pub(crate) const WIDE_LAYOUT_WIDTH_MIN: usize = 120;

/// Longer labels are cut off; the details show them in full.
const LABELS_WIDTH_MAX: usize = 40;

/// A note is cut off to fit, as long as the name of a problem remains.
const NOTE_WIDTH_MIN: usize = 6;

/// The limits of the name column's width.
const NAME_WIDTH_MAX: usize = 24;
const NAME_WIDTH_MIN: usize = 8;

/// The margin for the tag mark.
pub(super) const TAG_MARKER_WIDTH: usize = 2;

/// The columns that fit `width`, with their widths. Empty columns are omitted.
pub(crate) fn columns(listing: &Listing, width: usize) -> Vec<(Column, usize)> {
    let hosts = &listing.table.hosts;
    let longest_name_len = hosts.iter().map(|host| host.name.as_str().len()).max().unwrap_or(0);
    let max_text_width =
        |text: fn(&HostView) -> String| hosts.iter().map(|host| Span::raw(text(host)).width()).max().unwrap_or(0);
    let note_width = max_text_width(note).max(Column::Note.heading().len()).min(width / 4);
    let has_problems = hosts.iter().any(|host| Severity::worst_on_host(host).is_some());
    let has_drains = hosts.iter().any(|host| drain_of(host).is_some());
    let labels = max_text_width(labels);
    let bar_width = if width < MAIN_COLUMNS_WIDTH + longest_name_len.clamp(NAME_WIDTH_MIN, NAME_WIDTH_MAX) {
        NARROW_BAR_WIDTH
    } else {
        BAR_WIDTH
    };
    let has_gpus = hosts.iter().any(|host| Gpus::from_host(host).is_some_and(|gpus| !gpus.list.is_empty()));
    let has_users = hosts.iter().any(|host| UserPresence::from_host(host).is_some_and(|presence| presence.users > 0));

    // Most important first.
    let candidates = [
        (Column::Name, longest_name_len.clamp(NAME_WIDTH_MIN, NAME_WIDTH_MAX), true),
        (Column::State, 9, true),
        (Column::Load, bar_width + 11, true),
        (Column::Age, 4, true),
        (Column::Memory, bar_width + 5, true),
        (Column::Gpus, 9, has_gpus),
        (Column::Users, 5, has_users),
        (Column::Note, note_width, has_problems || (has_drains && width >= WIDE_LAYOUT_WIDTH_MIN)),
        (Column::LoadTrend, TREND_POINTS, width >= WIDE_LAYOUT_WIDTH_MIN && !listing.trends.is_empty()),
        (Column::PendingJobs, 7, true),
        (Column::Uptime, 13, true),
        (Column::Labels, labels.clamp(Column::Labels.heading().len(), LABELS_WIDTH_MAX), labels > 0),
    ];

    let mut remaining = width.saturating_sub(TAG_MARKER_WIDTH);
    let mut shown_columns = Vec::new();
    for (column, width, is_enabled) in candidates {
        let width = if column == Column::Note && remaining > NOTE_WIDTH_MIN { width.min(remaining - 1) } else { width };
        if is_enabled && (remaining > width || shown_columns.is_empty()) {
            shown_columns.push((column, width));
            remaining = remaining.saturating_sub(width + 1);
        }
    }

    shown_columns.sort_unstable();
    shown_columns
}

/// The column at position `x`.
pub(crate) fn column_at(columns: &[(Column, usize)], x: usize) -> Option<Column> {
    let mut end = TAG_MARKER_WIDTH;
    for (column, width) in columns {
        end += width + 1;
        if x < end {
            return Some(*column);
        }
    }
    None
}

/// `1 host` or `2 hosts`.
pub(super) fn format_host_count(count: usize) -> String {
    format!("{count} host{}", if count == 1 { "" } else { "s" })
}

/// Counts the hosts at `indices` and sums the free resources of the available ones.
pub(super) fn format_totals(listing: &Listing, indices: &[usize]) -> String {
    let hosts = indices.iter().map(|index| &listing.table.hosts[*index]);
    let mut text = format_host_count(indices.len());
    for state in ["down", "drained"] {
        let count = hosts.clone().filter(|host| search::state_label(host) == state).count();
        if count > 0 {
            text += &format!(", {count} {state}");
        }
    }

    let available = hosts.filter(|host| host.is_available());
    let cores = available.clone().filter_map(QueueState::unclaimed_core_hundredths).sum::<u64>() / 100;
    let memory: u64 = available.clone().filter_map(QueueState::unclaimed_memory_mib).map(u64::from).sum();
    let (free, set_aside, total) =
        available.filter_map(Gpus::from_host).fold((0, 0, 0), |(free, set_aside, total), gpus| {
            (free + gpus.free_count().unwrap_or(0), set_aside + gpus.set_aside_count(), total + gpus.list.len())
        });

    let gpus = match (total, set_aside) {
        (0, _) => String::new(),
        (_, 0) => format!(", {free} of {total} GPUs"),
        _ => format!(", {free} of {total} GPUs ({set_aside} set aside)"),
    };
    let plural_suffix = if cores == 1 { "" } else { "s" };
    format!("{text}; free: {cores} core{plural_suffix}, {}{gpus}", units::format_bytes(memory << 20))
}

/// Draws the headings, and below them the rows from `first_row` on.
pub(super) fn draw(listing: &Listing, now: Timestamp, first_row: usize, area: Rect, theme: Theme, buffer: &mut Buffer) {
    let left = area.x + TAG_MARKER_WIDTH as u16;
    let width = usize::from(area.width);
    let bold = Style::new().add_modifier(Modifier::BOLD);
    let columns = columns(listing, width);
    let gpu_bars = GpuBars::new(listing, width.saturating_sub(TAG_MARKER_WIDTH));
    let draw_cells = |buffer: &mut Buffer, y: u16, cell: &dyn Fn(Column, usize) -> (String, Style)| {
        let mut x = left;
        for &(column, width) in &columns {
            let (text, style) = cell(column, width);
            draw_text(buffer, x, y, &align_cell_text(column, &text, width), width, style);
            x += width as u16 + 1;
        }
    };

    match (listing.view, listing.rows.is_empty()) {
        (View::Hosts, true) => draw_text(buffer, left, area.y, "No matching hosts", width, bold),
        (View::Jobs, _) => {}
        (View::Gpus, true) => draw_text(buffer, left, area.y, "No matching GPUs", width, bold),
        (View::Gpus, false) => {
            draw_text(buffer, left, area.y, &gpu_bars.heading(), width, bold);
        }
        (View::Hosts, false) => draw_cells(buffer, area.y, &|column, _| {
            let is_sort_column = column.sort_key() == Some(listing.sort);
            (column.heading().to_owned(), if is_sort_column { bold.add_modifier(Modifier::UNDERLINED) } else { bold })
        }),
    }

    for (y, (index, row)) in (area.y + 1..area.bottom()).zip(listing.rows.iter().enumerate().skip(first_row)) {
        match row {
            Row::Group { title, hosts } => {
                draw_text(buffer, area.x, y, &format!("{title}: {}", format_totals(listing, hosts)), width, bold)
            }
            Row::Gpu { text, gpu, .. } => {
                buffer.set_line(
                    left,
                    y,
                    &gpu_bars.row(text, gpu, theme),
                    area.width.saturating_sub(TAG_MARKER_WIDTH as u16),
                );
            }
            Row::Host(host) => draw_cells(buffer, y, &|column, width| {
                cell(column, &listing.table.hosts[*host], listing, now, width, theme)
            }),
        }

        if listing.host(index).is_some_and(|host| listing.tagged_hosts.contains(&host.id)) {
            draw_text(buffer, area.x, y, "*", 1, Style::new());
        }
        if index == listing.cursor {
            buffer.set_style(Rect { y, height: 1, ..area }, Style::new().add_modifier(Modifier::REVERSED));
        }
    }
}

/// The totals and all rows as text.
pub(crate) fn render_as_text(listing: &Listing, width: u16, theme: Theme) -> String {
    let height = u16::try_from(listing.rows.len() + 1).unwrap_or(u16::MAX);
    let mut buffer = Buffer::empty(Rect::new(0, 0, width, height));
    draw(listing, listing.fetched_at, 0, buffer.area, theme, &mut buffer);
    let lines: String = (0..height).map(|y| line_to_text(&buffer, y, theme) + "\n").collect();
    format!("{}\n{lines}", format_totals(listing, &listing.matching_host_indices))
}

/// One line of `buffer` as text, with ANSI colours if enabled.
fn line_to_text(buffer: &Buffer, y: u16, theme: Theme) -> String {
    let cells = (0..buffer.area.width).map(|x| &buffer[(x, y)]);
    let used_width = cells.clone().map(|cell| cell.symbol()).collect::<String>().trim_end().chars().count();

    let mut text = String::new();
    let mut last_ansi_code = "";
    for cell in cells.take(used_width) {
        let code = match (cell.fg, cell.modifier.contains(Modifier::BOLD)) {
            _ if !theme.has_colours || cell.symbol() == " " => "",
            (Color::Green, _) => "32",
            (Color::Yellow, _) => "33",
            (Color::Red, _) => "31",
            (Color::DarkGray, _) => "2",
            (_, true) => "1",
            (_, false) => "",
        };
        if code != last_ansi_code {
            text += &if code.is_empty() { "\x1b[0m".to_owned() } else { format!("\x1b[{code}m") };
            last_ansi_code = code;
        }
        text += cell.symbol();
    }

    if last_ansi_code.is_empty() { text } else { text + "\x1b[0m" }
}

/// Draws `text` if its position is on screen.
pub(super) fn draw_text(buffer: &mut Buffer, x: u16, y: u16, text: &str, width: usize, style: Style) {
    if buffer.area.contains((x, y).into()) {
        buffer.set_stringn(x, y, text, width, style);
    }
}

/// Aligns numbers to the right.
fn align_cell_text(column: Column, text: &str, width: usize) -> String {
    match column {
        Column::Gpus | Column::Users | Column::Age | Column::PendingJobs | Column::Uptime => format!("{text:>width$}"),
        _ => format!("{text:width$}"),
    }
}

fn cell(
    column: Column,
    host: &HostView,
    listing: &Listing,
    now: Timestamp,
    width: usize,
    theme: Theme,
) -> (String, Style) {
    let is_down = !host.state.is_available();
    let unstyled_cell = |text: String| (text, Style::new());
    match column {
        Column::Name => unstyled_cell(host.name.to_string()),
        Column::State => state_cell(host, theme),
        Column::LoadTrend => {
            let loads = listing.trends.get(host.name.as_str()).into_iter().flatten();
            unstyled_cell(loads.map(|load| theme.sparkline_char(*load)).collect())
        }
        Column::Note => unstyled_cell(note(host)),
        Column::Load if is_down => {
            unstyled_cell(format!("seen {} ago", format_short_duration(listing.age_seconds(now, host))))
        }
        Column::Memory | Column::Gpus | Column::Users | Column::PendingJobs | Column::Uptime if is_down => {
            unstyled_cell(String::new())
        }
        Column::Load => {
            let Some((load, cores)) = host.load1_hundredths.zip(host.cores) else {
                return unstyled_cell("?".to_owned());
            };
            let fraction = f64::from(load) / 100.0 / f64::from(cores.max(1));
            (
                format!("{} {:.1}/{cores}", theme.usage_bar(fraction, width - 11), f64::from(load) / 100.0),
                usage_colour_style(fraction, theme),
            )
        }
        Column::Memory => {
            let Some((free, total)) = host.memory_available_mib.zip(host.memory_total_mib) else {
                return unstyled_cell("?".to_owned());
            };
            let fraction = 1.0 - f64::from(free) / f64::from(total.max(1));
            (
                format!("{} {:3.0}%", theme.usage_bar(fraction, width - 5), fraction * 100.0),
                usage_colour_style(fraction, theme),
            )
        }
        Column::Gpus => match Gpus::from_host(host) {
            None => unstyled_cell("?".to_owned()),
            Some(gpus) if gpus.list.is_empty() && Gpus::failure_message(host).is_none() => unstyled_cell(String::new()),
            Some(gpus) if gpus.trouble.is_some() || gpus.list.is_empty() => {
                ("failed".to_owned(), theme.foreground(Color::Red))
            }
            Some(gpus) => {
                let free = gpus.free_count().map_or("?".to_owned(), |free| free.to_string());
                unstyled_cell(format!("{free}/{}", gpus.list.len()))
            }
        },
        Column::Users => unstyled_cell(UserPresence::from_host(host).map_or("?".to_owned(), |presence| {
            let console = if presence.console { "@" } else { "" };
            format!("{console}{}", presence.users)
        })),
        Column::Age => unstyled_cell(format_short_duration(listing.age_seconds(now, host))),
        Column::PendingJobs => unstyled_cell(units::format_hundredths(host.pending_hundredths.into())),
        Column::Uptime => unstyled_cell(host.uptime_seconds.map_or("?".to_owned(), units::format_duration)),
        Column::Labels => unstyled_cell(labels(host)),
    }
}

fn labels(host: &HostView) -> String {
    host.labels.iter().map(ToString::to_string).collect::<Vec<_>>().join(" ")
}

fn note(host: &HostView) -> String {
    host_details::note(host, &Problem::list(host)).unwrap_or_default()
}

fn state_cell(host: &HostView, theme: Theme) -> (String, Style) {
    let severity = Severity::worst_on_host(host);
    let (text, colour) = match host.state {
        HostState::Fresh | HostState::Late if host.collector && severity.is_none() => ("collector", None),
        HostState::Fresh | HostState::Late if drain_of(host).is_some() => ("drained", Some(Color::Yellow)),
        _ if severity == Some(Severity::Failing) => ("failing", Some(Color::Red)),
        _ if severity == Some(Severity::Warning) => ("warning", Some(Color::Yellow)),
        HostState::Fresh => ("up", Some(Color::Green)),
        HostState::Late => ("late", Some(Color::Yellow)),
        HostState::Suspect => ("suspect", Some(Color::Red)),
        HostState::Left | HostState::Dead => (host.state.as_str(), Some(Color::DarkGray)),
    };
    (text.to_owned(), colour.map_or(Style::new(), |colour| theme.foreground(colour)))
}

pub(super) fn usage_colour_style(fraction: f64, theme: Theme) -> Style {
    theme.foreground(match fraction {
        fraction if fraction < 0.5 => Color::Green,
        fraction if fraction < 0.9 => Color::Yellow,
        _ => Color::Red,
    })
}

/// `7s`, `3m`, `2h`, `9d`: whole units, so that little changes from second to second.
fn format_short_duration(seconds: u64) -> String {
    match seconds {
        0..100 => format!("{seconds}s"),
        100..6_000 => format!("{}m", seconds / 60),
        6_000..172_800 => format!("{}h", seconds / 3_600),
        _ => format!("{}d", (seconds / 86_400).min(999)),
    }
}
