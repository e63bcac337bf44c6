//! Charts of a host's load and memory.

use ratatui::buffer::Buffer;
use ratatui::layout::{Constraint, Layout, Rect};
use ratatui::style::Color;
use ratatui::symbols::Marker;
use ratatui::text::Span;
use ratatui::widgets::{Axis, Chart, Dataset, GraphType, Paragraph, Widget, Wrap};

use super::theme::{BOLD, FAINT, LOAD_COLOUR, MEMORY_COLOUR, NORMAL, Theme, frame, title};
use crate::cli::render::units;
use crate::model::{HistorySpan, HostHistory, HostView};

/// A host's history, or why there is none.
pub(super) type HistoryResult = Result<HostHistory, String>;

/// From this height on, the last day appears below the last minutes.
const TWO_PERIODS_HEIGHT_MIN: u16 = 20;

/// The width of the labels of the scale, excluding its line.
const SCALE_WIDTH: usize = 4;

struct Period {
    name: &'static str,
    seconds: u64,
    span: fn(&HostHistory) -> &HistorySpan,
}

const PERIODS: [Period; 2] = [
    Period { name: "last 10 min", seconds: 600, span: |history| &history.recent },
    Period { name: "last 24 h", seconds: 86_400, span: |history| &history.day },
];

struct Metric {
    name: String,
    current_value: Option<String>,
    /// The name of its series in the history.
    figure: &'static str,
    /// The number of stored units per displayed unit.
    divisor: f64,
    unit: &'static str,
    /// The scale reaches at least this value.
    capacity: f64,
    colour: Color,
}

/// `history` is `None` while it is being fetched.
pub(super) fn draw(host: &HostView, history: Option<&HistoryResult>, area: Rect, theme: Theme, buffer: &mut Buffer) {
    let period_count = if area.height >= TWO_PERIODS_HEIGHT_MIN { 2 } else { 1 };
    let rows = Layout::vertical(vec![Constraint::Fill(1); period_count]).split(area);

    for (period, row) in PERIODS.iter().zip(rows.iter()) {
        let areas: [Rect; 2] = Layout::horizontal([Constraint::Fill(1); 2]).areas(*row);
        for (metric, chart_area) in [Metric::load(host), Metric::memory(host)].iter().zip(areas) {
            let mut heading = title(&metric.name, BOLD);
            if let Some(value) = &metric.current_value
                && host.state.is_available()
                && row.y == area.y
            {
                heading.push_span(Span::styled(format!(" {value} "), NORMAL));
            }
            let block = frame().title(heading).title_bottom(title(period.name, FAINT).right_aligned());
            let inner = block.inner(chart_area);
            block.render(chart_area, buffer);

            match history {
                Some(Ok(history)) => metric.draw(history, period, inner, theme, buffer),
                Some(Err(message)) => draw_message(&format!("No history: {message}"), inner, buffer),
                None => draw_message("Loading...", inner, buffer),
            }
        }
    }
}

fn draw_message(text: &str, area: Rect, buffer: &mut Buffer) {
    Paragraph::new(text).style(FAINT).centered().wrap(Wrap { trim: true }).render(area, buffer);
}

impl Metric {
    fn load(host: &HostView) -> Self {
        let load = host.load1_hundredths.zip(host.cores);
        Self {
            name: format!("{} load", host.name.short()),
            current_value: load.map(|(load, cores)| format!("{:.1} of {cores}", f64::from(load) / 100.0)),
            figure: "load1_tenths",
            divisor: 10.0,
            unit: "",
            capacity: host.cores.unwrap_or(1).max(1).into(),
            colour: LOAD_COLOUR,
        }
    }

    fn memory(host: &HostView) -> Self {
        let memory = host.memory_available_mib.zip(host.memory_total_mib);
        Self {
            name: format!("{} memory", host.name.short()),
            current_value: memory.map(|(available, total)| {
                format!("{} of {}", units::format_mib(total.saturating_sub(available)), units::format_mib(total))
            }),
            figure: "memory_used_percent",
            divisor: 1.0,
            unit: "%",
            capacity: 100.0,
            colour: MEMORY_COLOUR,
        }
    }

    fn draw(&self, history: &HostHistory, period: &Period, area: Rect, theme: Theme, buffer: &mut Buffer) {
        let (marker, dots_per_cell) = if theme.ascii { (Marker::Dot, 1) } else { (Marker::Braille, 2) };
        let column_count = u64::from(area.width).saturating_sub(SCALE_WIDTH as u64 + 1).max(2) * dots_per_cell;
        let points = self.points((period.span)(history), period.seconds, column_count);
        if points.is_empty() {
            return draw_message("Nothing recorded", area, buffer);
        }

        let top = points.iter().map(|(_, value)| value.ceil()).fold(self.capacity, f64::max);
        let labels = [0.0, top].map(|value| format!("{:>SCALE_WIDTH$}", format!("{value}{}", self.unit)));
        let dataset = Dataset::default().marker(marker).graph_type(GraphType::Bar).style(theme.foreground(self.colour));
        Chart::new(vec![dataset.data(&points)])
            .x_axis(Axis::default().bounds([0.0, (column_count - 1) as f64]))
            .y_axis(Axis::default().bounds([0.0, top]).labels(labels).style(FAINT))
            .render(area, buffer);
    }

    /// The highest sample in each column of dots. A gap has no point, so it differs from zero.
    ///
    /// Columns and steps are counted back from now. With 120 steps in 40 columns, column 0 is the rightmost and covers
    /// steps 0 to 2. The newest `missing_steps` are after the end of the series.
    fn points(&self, span: &HistorySpan, seconds: u64, column_count: u64) -> Vec<(f64, f64)> {
        let Some(series) = span.figures.iter().find(|series| series.figure == self.figure) else { return Vec::new() };
        let step_seconds = u64::from(span.step_seconds.max(1));
        let step_count = seconds / step_seconds;
        let missing_steps = span.ended_seconds / step_seconds;

        let mut points = Vec::new();
        for column in 0..column_count {
            let newest = column * step_count / column_count;
            // If there are more columns than steps, each column still covers one step.
            let oldest = ((column + 1) * step_count / column_count).max(newest + 1);
            let indices = (newest..oldest).filter_map(|step| step.checked_sub(missing_steps));
            if let Some(value) = indices.filter_map(|index| *series.mean.iter().nth_back(index as usize)?).max() {
                points.push(((column_count - 1 - column) as f64, f64::from(value) / self.divisor));
            }
        }
        points
    }
}
