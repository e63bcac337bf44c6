//! Lays out and draws the host and GPU tables of `peermon top`.

use std::ops::Range;

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::style::{Color, Modifier, Style};
use ratatui::text::{Line, Span};
use ratatui::widgets::Widget;

use super::gpu_bars::GpuBars;
use super::listing::{Listing, Row, SortKey, View};
use super::theme::{BOLD, FAINT, GREEN, LOAD_COLOUR, Theme, YELLOW, usage_colour};
use crate::cli::render::fold::CommonDomain;
use crate::cli::render::{gpus, host_details, units};
use crate::cli::search::Condition;
use crate::cli::trends::TREND_POINTS;
use crate::facts::{
    GpuState, Gpus, Problem, QueueState, Severity, UserPresence, disk_used, drain_of, unavailable_reason,
};
use crate::model::{HostState, HostView, Timestamp};

/// The columns of the host view, from left to right.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Column {
    Name,
    State,
    Load,
    LoadTrend,
    Memory,
    Disk,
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
            Self::Disk => "DISK",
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
            Self::State
            | Self::Disk
            | Self::PendingJobs
            | Self::Uptime
            | Self::Labels
            | Self::LoadTrend
            | Self::Note => None,
        }
    }
}

/// The width of a bar on normal and on narrow terminals.
pub(super) const BAR_WIDTH: usize = 10;
pub(super) const NARROW_BAR_WIDTH: usize = 5;

/// The width that the main columns need with full bars, excluding the name.
const MAIN_COLUMNS_WIDTH: usize = 77;

/// The width from which sparklines and drain reasons are shown.
pub(crate) const WIDE_LAYOUT_WIDTH_MIN: usize = 120;

/// Longer labels are cut off; the details show them in full.
const LABELS_WIDTH_MAX: usize = 40;

/// A note is cut off to fit, as long as the name of a problem remains.
const NOTE_WIDTH_MIN: usize = 6;

const NAME_WIDTH_MAX: usize = 24;
const NAME_WIDTH_MIN: usize = 8;

/// The margin for the cursor and the tag mark.
pub(super) const TAG_MARKER_WIDTH: usize = 2;

/// Wider gaps make a row hard to follow.
const COLUMN_GAP_MAX: usize = 3;

/// What the hosts have to show in the columns that vary.
#[derive(Clone, Copy, Debug)]
pub(super) struct ColumnContents {
    longest_name_len: usize,
    note_width: usize,
    labels_width: usize,
    has_problems: bool,
    has_drains: bool,
    has_disks: bool,
    has_gpus: bool,
    has_users: bool,
}

impl ColumnContents {
    pub fn new(hosts: &[HostView]) -> Self {
        let max_text_width =
            |text: fn(&HostView) -> String| hosts.iter().map(|host| Span::raw(text(host)).width()).max().unwrap_or(0);
        let domain = CommonDomain::of(hosts);
        Self {
            longest_name_len: hosts.iter().map(|host| domain.strip(host.name.as_str()).len()).max().unwrap_or(0),
            note_width: max_text_width(note),
            labels_width: max_text_width(labels),
            has_problems: hosts.iter().any(|host| !Problem::current_or_at_death(host).is_empty()),
            has_drains: hosts.iter().any(|host| drain_of(host).is_some()),
            has_disks: hosts.iter().any(|host| disk_used::from_host(host).is_some()),
            has_gpus: hosts.iter().filter_map(Gpus::from_host).any(|gpus| !gpus.list.is_empty()),
            has_users: hosts.iter().filter_map(UserPresence::from_host).any(|presence| presence.users > 0),
        }
    }
}

/// The columns that fit `width`, with their positions. Empty columns are omitted.
///
/// For example, with a width of 50 and short names, 7 characters remain after the name, state, load and age. The memory
/// column needs 11 with its gap and is skipped, but the users column needs 6 and fits.
pub(crate) fn columns(listing: &Listing, width: usize) -> Vec<(Column, Range<usize>)> {
    let contents = listing.column_contents();
    let ColumnContents { longest_name_len, labels_width, has_problems, has_drains, .. } = *contents;
    let note_width = contents.note_width.max(Column::Note.heading().len()).min(width / 4);
    let bar_width = if width < MAIN_COLUMNS_WIDTH + longest_name_len.clamp(NAME_WIDTH_MIN, NAME_WIDTH_MAX) {
        NARROW_BAR_WIDTH
    } else {
        BAR_WIDTH
    };

    // Each entry is a column, its width and whether it is wanted. They get room in this order, and one that does not
    // fit is skipped.
    let candidates = [
        (Column::Name, longest_name_len.clamp(NAME_WIDTH_MIN, NAME_WIDTH_MAX), true),
        (Column::State, 9, true),
        (Column::Load, bar_width + 11, true),
        (Column::Age, 4, true),
        (Column::Memory, bar_width + 5, true),
        (Column::Gpus, 9, contents.has_gpus),
        (Column::Users, 5, contents.has_users),
        (Column::Disk, 4, contents.has_disks),
        (Column::Note, note_width, has_problems || (has_drains && width >= WIDE_LAYOUT_WIDTH_MIN)),
        (Column::LoadTrend, TREND_POINTS, width >= WIDE_LAYOUT_WIDTH_MIN && !listing.trends.is_empty()),
        (Column::PendingJobs, 7, true),
        (Column::Uptime, 13, true),
        (Column::Labels, labels_width.clamp(Column::Labels.heading().len(), LABELS_WIDTH_MAX), labels_width > 0),
    ];

    let mut remaining = width.saturating_sub(TAG_MARKER_WIDTH);
    let mut shown_columns = Vec::new();
    for (column, width, is_enabled) in candidates {
        // Only the note shrinks to fit. Each column also needs a gap of one character, and the name is always shown.
        let width = if column == Column::Note && remaining > NOTE_WIDTH_MIN { width.min(remaining - 1) } else { width };
        if is_enabled && (remaining > width || shown_columns.is_empty()) {
            shown_columns.push((column, width));
            remaining = remaining.saturating_sub(width + 1);
        }
    }

    shown_columns.sort_unstable();
    spread_columns(&shown_columns, if width >= WIDE_LAYOUT_WIDTH_MIN { remaining } else { 0 })
}

/// Places the columns with gaps of one character, and widens the gaps with `spare_width`, starting from the right. With
/// ten columns and three spare characters, the last three gaps grow by one.
fn spread_columns(columns: &[(Column, usize)], spare_width: usize) -> Vec<(Column, Range<usize>)> {
    let mut start = TAG_MARKER_WIDTH;
    let mut placed = Vec::new();
    for (index, &(column, width)) in columns.iter().enumerate() {
        if index > 0 {
            start += (1 + (spare_width + index) / columns.len()).min(COLUMN_GAP_MAX);
        }
        placed.push((column, start..start + width));
        start += width;
    }
    placed
}

pub(crate) fn column_at(columns: &[(Column, Range<usize>)], x: usize) -> Option<Column> {
    columns.iter().find(|(_, place)| x <= place.end).map(|(column, _)| *column)
}

/// Counts the hosts at `indices` and sums the free resources of the available ones.
pub(super) fn format_totals(listing: &Listing, indices: &[usize]) -> String {
    let hosts = indices.iter().map(|index| &listing.table.hosts[*index]);
    let mut text = units::format_host_count(indices.len());
    for state in [Condition::Down, Condition::Drained] {
        let count = hosts.clone().filter(|host| Condition::of(host) == state).count();
        if count > 0 {
            text += &format!(", {count} {}", state.as_str());
        }
    }

    let available = hosts.clone().filter(|host| unavailable_reason(host).is_none());
    let cores = available.clone().filter_map(QueueState::unclaimed_core_hundredths).sum::<u64>() / 100;
    let memory: u64 = available.filter_map(QueueState::unclaimed_memory_mib).map(u64::from).sum();

    let working_gpus: Vec<_> = hosts.flat_map(gpus::rows).filter(|gpu| gpu.state != GpuState::Failed).collect();
    let total = working_gpus.len();
    let free = working_gpus.iter().filter(|gpu| gpu.state == GpuState::Free).count();
    let set_aside = working_gpus.iter().filter(|gpu| gpu.set_aside).count();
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
    let margin = TAG_MARKER_WIDTH as u16;
    let text_area = |y: u16| Rect { x: area.x + margin, y, height: 1, ..area }.intersection(area);
    let width = usize::from(area.width);
    let columns = columns(listing, width);
    let domain = listing.domain();
    let gpu_texts = listing.rows.iter().map(|row| if let Row::Gpu { text, .. } = row { text.as_str() } else { "" });
    let gpu_bars = GpuBars::new(&listing.gpu_heading, gpu_texts, width.saturating_sub(TAG_MARKER_WIDTH));

    let heading_area = text_area(area.y);
    let has_filter = !listing.filters.is_empty() || !listing.search.trim().is_empty();
    match (listing.view, listing.rows.is_empty()) {
        (View::Hosts, true) => Span::styled("No matching hosts", BOLD).render(heading_area, buffer),
        (View::Jobs, _) => {}
        (View::Gpus, true) if has_filter => Span::styled("No matching GPUs", BOLD).render(heading_area, buffer),
        (View::Gpus, true) => Span::styled("No live host reports a GPU", BOLD).render(heading_area, buffer),
        (View::Gpus, false) => Span::styled(gpu_bars.heading(), BOLD).render(heading_area, buffer),
        (View::Hosts, false) => draw_cells(&columns, heading_area, buffer, |column, _| {
            let is_sort_column = column.sort_key() == Some(listing.sort);
            Span::styled(column.heading(), if is_sort_column { BOLD.underlined() } else { BOLD }).into()
        }),
    }

    for (y, (index, row)) in (area.y + 1..area.bottom()).zip(listing.rows.iter().enumerate().skip(first_row)) {
        match row {
            Row::Group { title, hosts } => {
                draw_text(buffer, area.x, y, &format!("{title}: {}", format_totals(listing, hosts)), width, BOLD)
            }
            Row::Gpu { text, gpu, .. } => gpu_bars.row(text, gpu, theme).render(text_area(y), buffer),
            Row::Host(host) => draw_cells(&columns, text_area(y), buffer, |column, width| {
                cell(column, &listing.table.hosts[*host], listing, domain, now, width, theme)
            }),
        }

        if listing.host(index).is_some_and(|host| listing.tagged_hosts.contains(&host.id)) {
            draw_text(buffer, area.x + 1, y, "*", 1, BOLD);
        }
    }
}

fn draw_cells(
    columns: &[(Column, Range<usize>)],
    row: Rect,
    buffer: &mut Buffer,
    cell: impl Fn(Column, usize) -> Line<'static>,
) {
    for (column, place) in columns {
        let mut line = cell(*column, place.len());
        if matches!(
            column,
            Column::Disk | Column::Gpus | Column::Users | Column::Age | Column::PendingJobs | Column::Uptime
        ) {
            line = line.right_aligned();
        }
        let x = row.x + (place.start - TAG_MARKER_WIDTH) as u16;
        line.render(Rect { x, width: place.len() as u16, ..row }.intersection(row), buffer);
    }
}

/// Marks the selected `row`. Only the name is inverted, because an inverted bar would show the opposite.
pub(super) fn draw_cursor(name: &str, row: Rect, buffer: &mut Buffer) {
    let width = TAG_MARKER_WIDTH + name.len().min(NAME_WIDTH_MAX) + 1;
    Span::raw(">").render(row, buffer);
    buffer.set_style(Rect { width: width as u16, ..row }.intersection(row), BOLD.reversed());
}

/// The totals and all rows as text.
pub(crate) fn render_as_text(listing: &Listing, width: u16, theme: Theme) -> String {
    let height = u16::try_from(listing.rows.len() + 1).unwrap_or(u16::MAX);
    let mut buffer = Buffer::empty(Rect::new(0, 0, width, height));
    draw(listing, listing.fetched_at, 0, buffer.area, theme, &mut buffer);
    let lines: String = (0..height).map(|y| line_to_text(&buffer, y, theme) + "\n").collect();
    format!("{}\n{lines}{}", format_totals(listing, &listing.matching_host_indices), listing.gpu_notice())
}

/// One line of `buffer` as text, with ANSI colours if enabled.
fn line_to_text(buffer: &Buffer, y: u16, theme: Theme) -> String {
    let cells = (0..buffer.area.width).map(|x| &buffer[(x, y)]);
    let used_width = cells.clone().map(|cell| cell.symbol()).collect::<String>().trim_end().chars().count();

    let mut text = String::new();
    let mut last_ansi_code = String::new();
    for cell in cells.take(used_width) {
        let code = match (cell.fg, cell.modifier.contains(Modifier::BOLD)) {
            _ if !theme.has_colours || cell.symbol() == " " => String::new(),
            (Color::Indexed(index), _) => format!("38;5;{index}"),
            (Color::Red, _) => "31".to_owned(),
            _ if cell.modifier.contains(Modifier::DIM) => "2".to_owned(),
            (_, true) => "1".to_owned(),
            (_, false) => String::new(),
        };
        if code != last_ansi_code {
            text += &if code.is_empty() { "\x1b[0m".to_owned() } else { format!("\x1b[0;{code}m") };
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

fn cell(
    column: Column,
    host: &HostView,
    listing: &Listing,
    domain: CommonDomain<'_>,
    now: Timestamp,
    width: usize,
    theme: Theme,
) -> Line<'static> {
    let is_down = !host.state.is_available();
    match column {
        Column::Name => Line::raw(domain.strip(host.name.as_str()).to_owned()),
        Column::State => state_cell(host, theme),
        Column::LoadTrend => {
            let loads = listing.trends.get(host.name.as_str()).into_iter().flatten();
            let sparkline: String = loads.map(|load| theme.sparkline_char(*load)).collect();
            Line::styled(sparkline, theme.foreground(LOAD_COLOUR))
        }
        Column::Note => Line::raw(note(host)),
        Column::Load if is_down => {
            Line::raw(format!("seen {} ago", format_short_duration(listing.age_seconds(now, host))))
        }
        Column::Memory | Column::Disk | Column::Gpus | Column::Users | Column::PendingJobs | Column::Uptime
            if is_down =>
        {
            Line::default()
        }
        Column::Load => {
            let Some((load, cores)) = host.load1_hundredths.zip(host.cores) else {
                return Line::raw("?");
            };
            let fraction = f64::from(load) / 100.0 / f64::from(cores.max(1));
            let text = format!(" {:.1}/{cores}", f64::from(load) / 100.0);
            // `columns` allows 11 characters for the text after the load bar, and 5 after the memory bar.
            theme.bar(Some(fraction), width - 11, usage_colour(fraction)) + Span::raw(text)
        }
        Column::Memory => {
            let Some((free, total)) = host.memory_available_mib.zip(host.memory_total_mib) else {
                return Line::raw("?");
            };
            let fraction = 1.0 - f64::from(free) / f64::from(total.max(1));
            let text = format!(" {:3.0}%", fraction * 100.0);
            theme.bar(Some(fraction), width - 5, usage_colour(fraction)) + Span::raw(text)
        }
        Column::Disk => match disk_used::from_host(host) {
            None => Line::raw("?"),
            Some(percent @ disk_used::NEARLY_FULL_PERCENT..) => {
                Line::styled(format!("{percent}%"), theme.foreground(Color::Red).bold())
            }
            Some(percent) => Line::raw(format!("{percent}%")),
        },
        Column::Gpus => match Gpus::from_host(host) {
            None => Line::raw("?"),
            Some(gpus) if gpus.list.is_empty() && Gpus::failure_message(host).is_none() => Line::default(),
            Some(gpus) if gpus.trouble.is_some() || gpus.list.is_empty() => {
                Line::styled("failed", theme.foreground(Color::Red))
            }
            Some(gpus) => {
                let free = Gpus::free_on(host).map_or("?".to_owned(), |free| free.to_string());
                Line::raw(format!("{free}/{}", gpus.list.len()))
            }
        },
        Column::Users => Line::raw(UserPresence::from_host(host).map_or("?".to_owned(), |presence| {
            let console = if presence.console { "@" } else { "" };
            format!("{console}{}", presence.users)
        })),
        Column::Age => Line::raw(format_short_duration(listing.age_seconds(now, host))),
        Column::PendingJobs => Line::raw(units::format_hundredths(host.pending_hundredths.into())),
        Column::Uptime => Line::raw(host.uptime_seconds.map_or("?".to_owned(), units::format_duration)),
        Column::Labels => Line::raw(labels(host)),
    }
}

pub(super) fn labels(host: &HostView) -> String {
    host.labels.iter().map(ToString::to_string).collect::<Vec<_>>().join(" ")
}

fn note(host: &HostView) -> String {
    host_details::note(host).unwrap_or_default()
}

fn state_cell(host: &HostView, theme: Theme) -> Line<'static> {
    let severity = Severity::worst_on_host(host);
    let (text, colour) = match host.state {
        HostState::Fresh | HostState::Late if host.collector && severity.is_none() => ("collector", None),
        HostState::Fresh | HostState::Late if drain_of(host).is_some() => ("drained", Some(YELLOW)),
        _ if severity == Some(Severity::Failing) => ("failing", Some(Color::Red)),
        _ if severity == Some(Severity::Warning) => ("warning", Some(YELLOW)),
        HostState::Fresh => ("up", Some(GREEN)),
        HostState::Late => ("late", Some(YELLOW)),
        HostState::Suspect => ("suspect", Some(Color::Red)),
        HostState::Left | HostState::Dead => return Line::styled(host.state.as_str(), FAINT),
    };
    Line::styled(text, colour.map_or(Style::new(), |colour| theme.foreground(colour)))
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
