//! Adds bars for memory and utilisation to the lines of the GPU table, if the terminal has room for them.

use ratatui::text::{Line, Span};

use super::listing::{Listing, Row};
use super::table::{BAR_WIDTH, NARROW_BAR_WIDTH, Theme, usage_colour_style};
use crate::cli::render::gpus::GpuRow;

/// The position and size of the bars.
pub(super) struct GpuBars<'a> {
    heading: &'a str,
    /// The offsets at which the memory and utilisation columns end. Each bar follows its column.
    column_end_offsets: [usize; 2],
    /// The width of each bar, if bars fit.
    width: Option<usize>,
}

impl<'a> GpuBars<'a> {
    pub fn new(listing: &'a Listing, available_width: usize) -> Self {
        let heading = listing.gpu_heading.as_str();
        let row_lengths = listing.rows.iter().map(|row| if let Row::Gpu { text, .. } = row { text.len() } else { 0 });
        let table_width = row_lengths.fold(heading.len(), usize::max);
        let has_room_for_bars = |width: &usize| table_width + 2 * (width + 1) <= available_width;

        // Both columns are aligned to the right.
        let column_end_offsets =
            ["MEMORY", "UTIL"].map(|title| heading.find(title).map_or(0, |start| start + title.len()));
        Self { heading, column_end_offsets, width: [BAR_WIDTH, NARROW_BAR_WIDTH].into_iter().find(has_room_for_bars) }
    }

    pub fn heading(&self) -> String {
        // The values are wider than either heading, so the longer one takes up padding.
        let heading = self.heading.replace("    MEMORY", "  MEM USED");
        self.insert_bars(&heading, |_, width| Span::raw(" ".repeat(width))).to_string()
    }

    /// `text` is the line of `gpu` in the table.
    pub fn row<'b>(&self, text: &'b str, gpu: &GpuRow, theme: Theme) -> Line<'b> {
        let memory = gpu.memory_used_bytes.zip(gpu.memory_total_bytes);
        let fractions = [
            memory.map(|(used, total)| used as f64 / total.max(1) as f64),
            gpu.utilization_percent.map(|percent| f64::from(percent) / 100.0),
        ];

        self.insert_bars(text, |column, width| match fractions[column] {
            Some(fraction) => Span::styled(theme.usage_bar(fraction, width), usage_colour_style(fraction, theme)),
            None => Span::raw(" ".repeat(width)),
        })
    }

    /// Inserts `bar(column, width)` after each of the two columns.
    fn insert_bars<'b>(&self, text: &'b str, bar: impl Fn(usize, usize) -> Span<'b>) -> Line<'b> {
        let [first, second] = self.column_end_offsets;
        match (self.width, text.get(..first), text.get(first..second), text.get(second..)) {
            (Some(width), Some(start), Some(middle), Some(end)) => Line::from(vec![
                start.into(),
                " ".into(),
                bar(0, width),
                middle.into(),
                " ".into(),
                bar(1, width),
                end.into(),
            ]),
            _ => Line::raw(text),
        }
    }
}
