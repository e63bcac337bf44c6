//! Formats output: tables, JSON, CSV, host lists, ranking explanations and daemon status. This module does no I/O.
//!
//! Every function returns the complete text, including the final newline; the caller knows whether it goes to a
//! terminal. Text from other hosts is either safe by its type (`HostName`, `Label`) or passes through [`escape_to_ascii`].
#![deny(clippy::disallowed_methods, clippy::disallowed_macros, reason = "the exemption of `cli` does not apply here")]

pub(crate) mod consumers;
pub mod csv;
pub mod deepspeed;
pub mod doctor;
pub mod explain;
pub mod fold;
pub mod gpus;
pub mod history;
pub mod history_summary;
pub mod host_details;
pub mod host_naming;
pub mod hostfile;
pub mod inventory;
pub mod job_details;
pub mod jobs;
pub mod json;
pub mod metrics;
pub mod monitoring;
pub mod names;
pub mod net;
pub mod status;
pub(crate) mod sweeps;
pub mod table;
pub mod units;
pub mod versions;

/// Whether output uses colour.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ColourStyle {
    /// For files and pipes, and if `NO_COLOR` is set.
    Plain,
    /// For terminals.
    Colour,
}

/// Escapes control characters and all non-ASCII characters in `text`, which could control a terminal or mislead the
/// reader.
#[must_use]
pub fn escape_to_ascii(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for character in text.chars() {
        match character {
            ' '..='~' => escaped.push(character),
            _ => escaped.extend(character.escape_default()),
        }
    }
    escaped
}

/// Makes untrusted `text` one line, without characters that control a terminal or reorder text. Letters of all scripts
/// are kept.
#[must_use]
pub fn escape_to_one_line(text: &str) -> String {
    let mut line = String::with_capacity(text.len());
    for character in text.chars() {
        if character.is_control() || is_unicode_format_char(character) {
            line.extend(character.escape_default())
        } else {
            line.push(character)
        }
    }
    line
}

/// Invisible characters, including the bidirectional controls (Unicode, annex 9).
fn is_unicode_format_char(character: char) -> bool {
    matches!(character, '\u{ad}' | '\u{61c}' | '\u{200b}'..='\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2060}'..='\u{206f}' | '\u{feff}')
}

/// The longest line that includes untrusted text: four terminal lines, so that it cannot push the program's own output
/// off the screen.
pub const UNTRUSTED_LINE_CHARS_MAX: usize = 300;

/// Truncates untrusted text to one line of at most `max_chars` characters.
#[must_use]
pub fn excerpt(text: &str, max_chars: usize) -> String {
    const ELLIPSIS: &str = "...";
    let line = escape_to_one_line(text);
    match line.char_indices().nth(max_chars) {
        None => line,
        Some(_) => line.chars().take(max_chars.saturating_sub(ELLIPSIS.len())).chain(ELLIPSIS.chars()).collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn untrusted_text_is_escaped_and_truncated() {
        assert_eq!(
            escape_to_one_line("Größe\n\u{202e}gnp.x\u{2069}\u{1b}[2J"),
            "Größe\\n\\u{202e}gnp.x\\u{2069}\\u{1b}[2J"
        );
        assert_eq!(excerpt("größer", 6), "größer");
        assert_eq!(excerpt("größere", 6), "grö...");
        // Escapes count at their full length.
        assert_eq!(excerpt(&"\u{202e}".repeat(100), UNTRUSTED_LINE_CHARS_MAX).len(), UNTRUSTED_LINE_CHARS_MAX);
    }

    #[test]
    fn escapes_terminal_control_characters() {
        assert_eq!(escape_to_ascii("2.0.0 (dev)"), "2.0.0 (dev)");
        assert_eq!(escape_to_ascii("\x1b[31m\n\u{202e}\u{9b}ä"), "\\u{1b}[31m\\n\\u{202e}\\u{9b}\\u{e4}");
    }
}
