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
    first: usize,
    height: usize,
}

impl Pager {
    pub fn new(text: String) -> Self {
        Self { text, ..Self::default() }
    }

    pub fn scroll(&mut self, key: KeyCode) {
        let key = if key == KeyCode::Char(' ') { KeyCode::PageDown } else { key };
        self.first = self.first.saturating_add_signed(movement(key, self.height).unwrap_or(0));
    }

    /// Draws the visible lines and returns the footer.
    pub fn draw(&mut self, area: Rect, buffer: &mut Buffer) -> String {
        let lines = wrap(&self.text, area.width.into());
        self.height = area.height.into();
        self.first = self.first.min(lines.len().saturating_sub(self.height));
        for (y, line) in (area.y..area.bottom()).zip(&lines[self.first..]) {
            buffer.set_stringn(area.x, y, line, area.width.into(), Style::new());
        }
        let last = lines.len().min(self.first + self.height);
        format!("Lines {}-{last} of {}  Up/Down/PgUp/PgDn scroll  q back", self.first + 1, lines.len())
    }
}

/// The number of lines that `key` moves down, if it is a navigation key.
pub(super) fn movement(key: KeyCode, page: usize) -> Option<isize> {
    match key {
        KeyCode::Up | KeyCode::Char('k') => Some(-1),
        KeyCode::Down | KeyCode::Char('j') => Some(1),
        KeyCode::PageUp => Some(-(page as isize)),
        KeyCode::PageDown => Some(page as isize),
        KeyCode::Home => Some(isize::MIN),
        KeyCode::End => Some(isize::MAX),
        _ => None,
    }
}

/// Breaks lines at spaces, or within a word that is wider than `width`.
pub(super) fn wrap(text: &str, width: usize) -> Vec<&str> {
    let mut lines = Vec::new();
    for mut rest in text.lines() {
        while let Some(end) = overflow(rest, width) {
            let end = rest[..end].rfind(' ').map_or(end, |space| space + 1);
            lines.push(&rest[..end]);
            rest = &rest[end..];
        }
        lines.push(rest);
    }
    lines
}

/// The offset of the first character that does not fit. At least one character always fits.
fn overflow(line: &str, width: usize) -> Option<usize> {
    let is_outside = |&(at, char): &(usize, char)| Span::raw(&line[..at + char.len_utf8()]).width() > width;
    line.char_indices().skip(1).find(is_outside).map(|(at, _)| at)
}
