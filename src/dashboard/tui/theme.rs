//! Colours, bars and frames. They keep the terminal's background, and suit dark and light themes.

use ratatui::buffer::Buffer;
use ratatui::style::{Color, Modifier, Style};
use ratatui::text::{Line, Span};
use ratatui::widgets::{Block, BorderType};

use crate::facts::Severity;

pub(super) const BOLD: Style = Style::new().add_modifier(Modifier::BOLD).remove_modifier(Modifier::DIM);
pub(super) const FAINT: Style = Style::new().add_modifier(Modifier::DIM);

/// Titles need this, because they inherit the style of their frame.
pub(super) const NORMAL: Style = Style::new().remove_modifier(Modifier::DIM);

// Of medium brightness, because xterm's own blue is hard to read on black, and the other three on white.
pub(super) const GREEN: Color = Color::Indexed(28);
pub(super) const YELLOW: Color = Color::Indexed(136);
pub(super) const CYAN: Color = Color::Indexed(30);
const BLUE: Color = Color::Indexed(33);

pub(super) const LOAD_COLOUR: Color = CYAN;
pub(super) const MEMORY_COLOUR: Color = Color::Magenta;

/// A GPU is meant to be busy, so its colour does not depend on its use.
pub(super) const GPU_COLOUR: Color = BLUE;

/// The rows or columns that a frame takes.
pub(super) const FRAME_SIZE: u16 = 2;

/// The terminal's capabilities.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Theme {
    pub has_colours: bool,
    /// Whether bars, charts and frames are limited to ASCII.
    pub ascii: bool,
}

impl Theme {
    pub(super) fn foreground(self, colour: Color) -> Style {
        if self.has_colours { NORMAL.fg(colour) } else { NORMAL }
    }

    pub(super) fn severity(self, severity: Severity) -> Style {
        self.foreground(match severity {
            Severity::Warning => YELLOW,
            Severity::Failing => Color::Red,
        })
    }

    /// No character fills its cell, so that adjacent rows stay apart.
    pub(super) fn sparkline_char(self, percent: Option<u16>) -> char {
        let glyphs = if self.ascii { ['_', '.', '-', '=', '#'] } else { ['▁', '▂', '▃', '▄', '▅'] };
        percent.map_or(' ', |percent| glyphs[(usize::from(percent.min(100)) * (glyphs.len() - 1) + 50) / 100])
    }

    /// The used and the free part of a bar differ in shape, so that it needs no colour.
    pub(super) fn bar_symbols(self) -> (&'static str, &'static str) {
        if self.ascii { ("#", ".") } else { ("■", "·") }
    }

    /// A bar that is blank if `fraction` is unknown.
    pub(super) fn bar(self, fraction: Option<f64>, width: usize, colour: Color) -> Line<'static> {
        let Some(fraction) = fraction else { return Line::raw(" ".repeat(width)) };
        let (used, free) = self.bar_symbols();
        let used_width = ((fraction * width as f64).round() as usize).min(width);
        Span::styled(used.repeat(used_width), self.foreground(colour))
            + Span::styled(free.repeat(width - used_width), FAINT)
    }

    /// Replaces the lines and dots of ratatui's widgets if the terminal cannot show them.
    pub(super) fn replace_unsupported_symbols(self, buffer: &mut Buffer) {
        if !self.ascii {
            return;
        }
        for cell in &mut buffer.content {
            match cell.symbol() {
                "─" => cell.set_char('-'),
                "│" => cell.set_char('|'),
                "╭" | "╮" | "╰" | "╯" => cell.set_char('+'),
                "•" => cell.set_char(':'),
                _ => continue,
            };
        }
    }
}

pub(super) fn usage_colour(fraction: f64) -> Color {
    match fraction {
        fraction if fraction < 0.5 => GREEN,
        fraction if fraction < 0.9 => YELLOW,
        _ => Color::Red,
    }
}

pub(super) fn frame() -> Block<'static> {
    Block::bordered().border_type(BorderType::Rounded).border_style(FAINT)
}

/// A text for the border of a frame.
pub(super) fn title(text: &str, style: Style) -> Line<'static> {
    Span::styled(format!(" {text} "), style).into()
}
