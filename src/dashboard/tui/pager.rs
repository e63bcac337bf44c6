//! Wrapped, scrollable text, for the help and a host's details.

use ratatui::buffer::Buffer;
use ratatui::crossterm::event::KeyCode;
use ratatui::layout::Rect;
use ratatui::style::Style;
use ratatui::text::Span;

/// Text and its scroll position.
#[derive(Debug, Default)]
pub(super) struct Pager {
    pub text: String,
    first_line: usize,
    height: usize,
    /// After the End key, the end stays in view while more text arrives.
    follows_end: bool,
}

impl Pager {
    pub fn new(text: String) -> Self {
        Self { text, ..Self::default() }
    }

    pub fn scroll(&mut self, key: KeyCode) {
        self.follows_end = key == KeyCode::End;
        let key = if key == KeyCode::Char(' ') { KeyCode::PageDown } else { key };
        self.first_line = self.first_line.saturating_add_signed(scroll_delta(key, self.height).unwrap_or(0));
    }

    /// Draws the visible part of `panels` and of the text below them, and returns the footer. `panels` is an already
    /// drawn picture of a host, as wide as `area`, or empty. It scrolls with the text.
    pub fn draw(&mut self, panels: &Buffer, area: Rect, buffer: &mut Buffer) -> String {
        let mut lines = vec![""; panels.area.height.into()];
        lines.extend(wrap_text(&self.text, area.width.into()));
        self.height = area.height.into();
        let last_page = lines.len().saturating_sub(self.height);
        self.first_line = if self.follows_end { last_page } else { self.first_line.min(last_page) };

        for (y, line) in (area.y..area.bottom()).zip(&lines[self.first_line..]) {
            buffer.set_stringn(area.x, y, line, area.width.into(), Style::new());
        }
        let panel_cells = panels.content.iter().skip(self.first_line * usize::from(area.width));
        for (position, cell) in area.positions().zip(panel_cells) {
            buffer[position].clone_from(cell);
        }

        let last_line = lines.len().min(self.first_line + self.height);
        format!("Lines {}-{last_line} of {}  Up/Down/PgUp/PgDn scroll  q back", self.first_line + 1, lines.len())
    }
}

/// The number of lines that `key` moves down, if it is a navigation key.
pub(super) fn scroll_delta(key: KeyCode, page_height: usize) -> Option<isize> {
    match key {
        KeyCode::Up | KeyCode::Char('k') => Some(-1),
        KeyCode::Down | KeyCode::Char('j') => Some(1),
        KeyCode::PageUp => Some(-(page_height as isize)),
        KeyCode::PageDown => Some(page_height as isize),
        KeyCode::Home => Some(isize::MIN),
        KeyCode::End => Some(isize::MAX),
        _ => None,
    }
}

/// Breaks lines at spaces, or within a word that is wider than `width`.
pub(super) fn wrap_text(text: &str, width: usize) -> Vec<&str> {
    let mut lines = Vec::new();
    for mut rest in text.lines() {
        while let Some(end) = line_break_offset(rest, width) {
            let end = rest[..end].rfind(' ').map_or(end, |space| space + 1);
            lines.push(&rest[..end]);
            rest = &rest[end..];
        }
        lines.push(rest);
    }
    lines
}

/// The offset of the first character that does not fit. At least one character always fits.
pub(super) fn line_break_offset(line: &str, width: usize) -> Option<usize> {
    if line.is_ascii() {
        return Some(width.max(1)).filter(|offset| *offset < line.len());
    }

    let exceeds_width = |&(offset, char): &(usize, char)| Span::raw(&line[..offset + char.len_utf8()]).width() > width;
    line.char_indices().skip(1).find(exceeds_width).map(|(offset, _)| offset)
}
