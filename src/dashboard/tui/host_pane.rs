//! The panels of one host, below the table or above its details: its warnings, charts, GPUs and consumers (the programs
//! that use most CPU or memory).

use ratatui::buffer::Buffer;
use ratatui::layout::{Constraint, Layout, Rect};
use ratatui::style::{Color, Style};
use ratatui::text::{Line, Span};
use ratatui::widgets::{Padding, Paragraph, Widget};

use super::charts::{self, HistoryResult};
use super::gpu_bars::GpuBars;
use super::pager::wrap_text;
use super::table::labels;
use super::theme::{BOLD, FAINT, FRAME_SIZE, LOAD_COLOUR, NORMAL, Theme, frame, title};
use crate::cli::render::{ColourStyle, consumers, gpus, units};
use crate::facts::{Activity, Consumers, Problem, disk_used, drain_of};
use crate::model::{HostName, HostState, HostView};

/// A frame with two rows in it.
pub(super) const HEIGHT_MIN: u16 = 4;

/// The frame and the padding of a panel.
const PANEL_MARGIN: u16 = 4;

/// Enough for the usual names of users and programs.
const CONSUMERS_WIDTH_MIN: u16 = 40;

/// From this width on, a host with GPUs also has the system panel.
const THREE_PANELS_WIDTH_MIN: u16 = 180;

const CONSUMERS_TITLE: &str = "Heaviest consumers";

/// What is fetched for one host besides its row of the table.
#[derive(Debug)]
pub(super) struct HostExtras {
    pub name: HostName,
    pub history: HistoryResult,
    /// The user's own processes, or why something cannot be read.
    pub notes: String,
}

struct Panel {
    title: String,
    lines: Vec<Line<'static>>,
}

impl Panel {
    fn height(&self) -> u16 {
        self.lines.len() as u16 + FRAME_SIZE
    }

    fn fits(&self, area: Rect) -> bool {
        let fits_width = |line: &Line<'_>| line.to_string().trim_end().chars().count() <= text_width(area);
        self.height() <= area.height && self.lines.iter().all(fits_width)
    }

    fn draw(self, area: Rect, buffer: &mut Buffer) {
        let mut block = frame().title(title(&self.title, BOLD)).padding(Padding::horizontal(1));
        if self.height() > area.height {
            let text = format!("{} more in the details", self.height() - area.height);
            block = block.title_bottom(title(&text, FAINT).right_aligned());
        }
        Paragraph::new(self.lines).block(block).render(area, buffer);
    }
}

/// Draws the warnings, the charts and the usage panels. If room is short, they get it in that order. Returns whether
/// the panel of consumers is shown in full, so that the text of the details need not repeat it.
pub(super) fn draw(
    host: &HostView,
    extras: Option<&HostExtras>,
    mut area: Rect,
    theme: Theme,
    buffer: &mut Buffer,
) -> bool {
    let warnings = warning_panel(host, text_width(area), theme);
    if !warnings.lines.is_empty() {
        let height = warnings.height();
        if area.height < height + HEIGHT_MIN {
            warnings.draw(area, buffer);
            return false;
        }
        warnings.draw(Rect { height, ..area }, buffer);
        area.y += height;
        area.height -= height;
    }

    let mut lists_all_consumers = false;
    // The usage panels appear only if the charts keep their room, and only for a host that is up, because old readings
    // would look current.
    if host.state.is_available() && area.height > 2 * HEIGHT_MIN {
        let panels = usage_panels(host, extras.map_or("", |extras| &extras.notes), area, theme);
        let height = panels.iter().map(|(panel, _)| panel.height()).max().unwrap_or(0);
        let height = height.min(area.height - HEIGHT_MIN - 1);
        area.height -= height;
        for (panel, column) in panels {
            let column = Rect { y: area.bottom(), height, ..column };
            lists_all_consumers |= panel.title == CONSUMERS_TITLE && panel.fits(column);
            panel.draw(column, buffer);
        }
    }
    charts::draw(host, extras.map(|extras| &extras.history), area, theme, buffer);
    lists_all_consumers
}

/// The panels below the charts, each with its column of `area`. The consumers are on the left, and the GPUs on the
/// right. The system panel replaces the GPUs if there are none, and is otherwise shown between the two in a wide area.
fn usage_panels(host: &HostView, notes: &str, area: Rect, theme: Theme) -> Vec<(Panel, Rect)> {
    let halves = Layout::horizontal([Constraint::Fill(1); 2]);
    let [mut left, mut right] = halves.areas(area);

    let mut panels = Vec::new();
    if gpus::rows(host).is_empty() {
        panels.push((system_panel(host), right));
    } else {
        if area.width >= THREE_PANELS_WIDTH_MIN {
            let [first, second] = halves.areas(left);
            left = first;
            panels.push((system_panel(host), second));
        } else {
            let width = (area.width / 3).max(CONSUMERS_WIDTH_MIN).min(left.width);
            [left, right] = Layout::horizontal([Constraint::Length(width), Constraint::Fill(1)]).areas(area);
        }
        panels.push((gpu_panel(host, text_width(right), theme), right));
    }
    panels.push((consumer_panel(host, notes, text_width(left), theme), left));
    panels
}

fn text_width(panel_area: Rect) -> usize {
    panel_area.width.saturating_sub(PANEL_MARGIN).into()
}

fn wrap(text: &str, width: usize, style: Style) -> impl Iterator<Item = Line<'static>> {
    wrap_text(text, width).into_iter().map(move |line| Line::styled(line.to_owned(), style))
}

fn warning_panel(host: &HostView, width: usize, theme: Theme) -> Panel {
    let mut lines = Vec::new();
    if !host.state.is_available() {
        let text = format!("{}: last seen {} ago", host.state.as_str(), units::format_age(host.age_hundredths));
        let style = if host.state == HostState::Left { NORMAL } else { theme.foreground(Color::Red) };
        lines.extend(wrap(&text, width, style));
    }
    for problem in Problem::current_or_at_death(host) {
        lines.extend(wrap(&problem.to_string(), width, theme.severity(problem.severity)));
    }
    if let Some(drain) = drain_of(host) {
        lines.extend(wrap(&format!("drained: {}", drain.reason), width, NORMAL));
    }
    Panel { title: format!("{} warnings", host.name.short()), lines }
}

fn consumer_panel(host: &HostView, notes: &str, width: usize, theme: Theme) -> Panel {
    let mut lines = match Consumers::from_host(host) {
        Some(found) => consumer_lines(&found, host.cores, width, theme),
        None => vec![Line::styled("Not reported", FAINT)],
    };
    lines.extend(wrap(notes.trim_end(), width, NORMAL));
    Panel { title: CONSUMERS_TITLE.to_owned(), lines }
}

/// The table of `peermon show`, with bars for the shares of the CPUs if they fit.
fn consumer_lines(found: &Consumers, cores: Option<u32>, width: usize, theme: Theme) -> Vec<Line<'static>> {
    const BAR_HEADING: &str = "CPU USE";
    let table = consumers::format_table(found, ColourStyle::Plain);
    let mut texts = table.lines();
    let heading = texts.next().unwrap_or_default();
    let bar_width = width.saturating_sub(heading.len() + 2);
    let has_bars = bar_width >= BAR_HEADING.len();

    let mut lines = vec![Line::styled(format!("{heading}  {}", if has_bars { BAR_HEADING } else { "" }), BOLD)];
    let usages = found.list.iter().map(|consumer| consumer.usage).chain([found.remainder]);
    for (usage, text) in usages.zip(texts.by_ref()) {
        let mut line = Line::raw(format!("{text}  "));
        if has_bars {
            let share = cores.map(|cores| f64::from(usage.cpu_hundredths) / 100.0 / f64::from(cores.max(1)));
            line.extend(theme.bar(share, bar_width, LOAD_COLOUR));
        }
        lines.push(line);
    }
    lines.extend(texts.flat_map(|note| wrap(note, width, FAINT)));
    lines
}

fn gpu_panel(host: &HostView, width: usize, theme: Theme) -> Panel {
    let rows = gpus::rows(host);
    let table = gpus::format_host_table(GpuBars::text_width_within(width), &rows, ColourStyle::Plain);
    let mut texts = table.lines();
    let bars = GpuBars::new(texts.next().unwrap_or_default(), table.lines(), width);

    let mut lines = vec![Line::styled(bars.heading(), BOLD)];
    lines.extend(texts.zip(&rows).map(|(text, gpu)| bars.row(text, gpu, theme)));
    Panel { title: "GPUs".to_owned(), lines }
}

fn system_panel(host: &HostView) -> Panel {
    let activity = Activity::from_host(host);
    let format_rate = |bytes: u64| format!("{}/s", units::format_bytes(bytes));
    let rows = [
        ("Fullest disk", disk_used::from_host(host).map(|percent| format!("{percent}%"))),
        ("Disk reads", activity.disk_read.map(format_rate)),
        ("Disk writes", activity.disk_write.map(format_rate)),
        ("Network in", activity.net_receive.map(format_rate)),
        ("Network out", activity.net_send.map(format_rate)),
        ("Uptime", host.uptime_seconds.map(units::format_duration)),
        ("Labels", (!host.labels.is_empty()).then(|| labels(host))),
    ];

    let mut lines = Vec::new();
    for (label, value) in rows {
        if let Some(value) = value {
            lines.push(Span::styled(format!("{label:14}"), FAINT) + Span::raw(value));
        }
    }
    Panel { title: "System".to_owned(), lines }
}
