//! Adds bars for memory and utilisation to the lines of the GPU table, if the terminal has room for them.

use ratatui::text::Line;

use super::table::{BAR_WIDTH, NARROW_BAR_WIDTH};
use super::theme::{GPU_COLOUR, Theme};
use crate::cli::render::gpus::GpuRow;

/// Bars displace minor columns only if this much text remains.
const TEXT_WIDTH_MIN: usize = 56;

/// The position and size of the bars.
pub(super) struct GpuBars<'a> {
    heading: &'a str,
    /// The offsets at which the memory and utilisation columns end. Each bar follows its column.
    column_end_offsets: [Option<usize>; 2],
    /// The width of each bar, if bars fit.
    width: Option<usize>,
}

impl<'a> GpuBars<'a> {
    /// The width for which to lay out a table so that bars fit within `width`, if that is worthwhile.
    pub fn text_width_within(width: usize) -> usize {
        let text_width = width.saturating_sub(2 * (NARROW_BAR_WIDTH + 1));
        if text_width >= TEXT_WIDTH_MIN { text_width } else { width }
    }

    pub fn new(heading: &'a str, rows: impl Iterator<Item = &'a str>, available_width: usize) -> Self {
        let table_width = rows.map(str::len).fold(heading.len(), usize::max);
        let has_room_for_bars = |width: &usize| table_width + 2 * (width + 1) <= available_width;

        // Both columns are aligned to the right.
        let column_end_offsets = ["MEMORY", "UTIL"].map(|title| heading.find(title).map(|start| start + title.len()));
        Self { heading, column_end_offsets, width: [BAR_WIDTH, NARROW_BAR_WIDTH].into_iter().find(has_room_for_bars) }
    }

    pub fn heading(&self) -> String {
        // Rename MEMORY without moving any column. Its values are wider than the heading, so there are spaces to use.
        let heading = self.heading.replace("    MEMORY", "  MEM USED");
        self.insert_bars(&heading, |_, width| Line::raw(" ".repeat(width))).to_string()
    }

    /// `text` is the line of `gpu` in the table.
    pub fn row(&self, text: &str, gpu: &GpuRow, theme: Theme) -> Line<'static> {
        let memory = gpu.memory_used_bytes.zip(gpu.memory_total_bytes);
        let fractions = [
            memory.map(|(used, total)| used as f64 / total.max(1) as f64),
            gpu.utilization_percent.map(|percent| f64::from(percent) / 100.0),
        ];

        self.insert_bars(text, |column, width| theme.bar(fractions[column], width, GPU_COLOUR))
    }

    /// Inserts `bar(column, width)` after each of the two columns.
    fn insert_bars(&self, text: &str, bar: impl Fn(usize, usize) -> Line<'static>) -> Line<'static> {
        let mut line = Line::default();
        let mut start = 0;
        for (column, end) in self.column_end_offsets.into_iter().enumerate() {
            if let Some((width, end)) = self.width.zip(end)
                && let Some(part) = text.get(start..end)
            {
                line.push_span(format!("{part} "));
                line.extend(bar(column, width));
                start = end;
            }
        }
        line.push_span(text[start..].to_owned());
        line
    }
}
