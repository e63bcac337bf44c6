//! Formats output: tables, JSON, CSV, host lists, ranking explanations and daemon status. This module does no I/O.
//!
//! Every function returns the complete text, including the final newline; the caller knows whether it goes to a
//! terminal. Text from other hosts is either safe by its type (`HostName`, `Label`) or passes through [`safe`].

pub mod csv;
pub mod deepspeed;
pub mod doctor;
pub mod explain;
pub mod fold;
pub mod gpus;
pub mod history;
pub mod host_details;
pub mod host_naming;
pub mod hostfile;
pub mod inventory;
pub mod json;
pub mod metrics;
pub mod monitoring;
pub mod names;
pub mod net;
pub mod status;
pub mod table;
pub mod units;
pub mod versions;

/// Whether output uses colour.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Style {
    /// For files and pipes, and if `NO_COLOR` is set.
    Plain,
    /// For terminals.
    Colour,
}

/// Escapes control characters and all non-ASCII characters in `text`, which could control a terminal or mislead the
/// reader.
#[must_use]
pub fn safe(text: &str) -> String {
    let mut safe = String::with_capacity(text.len());
    for letter in text.chars() {
        match letter {
            ' '..='~' => safe.push(letter),
            _ => safe.extend(letter.escape_default()),
        }
    }
    safe
}

/// Makes untrusted `text` one line, without characters that control a terminal or reorder text. Letters of all scripts
/// are kept.
#[must_use]
pub fn one_line(text: &str) -> String {
    let mut line = String::with_capacity(text.len());
    for letter in text.chars() {
        if letter.is_control() || is_format(letter) { line.extend(letter.escape_default()) } else { line.push(letter) }
    }
    line
}

/// Invisible characters, including the bidirectional controls (Unicode, annex 9).
fn is_format(letter: char) -> bool {
    matches!(letter, '\u{ad}' | '\u{61c}' | '\u{200b}'..='\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2060}'..='\u{206f}' | '\u{feff}')
}

/// The longest line that includes untrusted text: four terminal lines, so that it cannot push the program's own output
/// off the screen.
pub const OTHERS_LINE_MAX: usize = 300;

/// Truncates untrusted text to one line of at most `room` characters.
#[must_use]
pub fn excerpt(text: &str, room: usize) -> String {
    const CUT: &str = "...";
    let line = one_line(text);
    match line.char_indices().nth(room) {
        None => line,
        Some(_) => line.chars().take(room.saturating_sub(CUT.len())).chain(CUT.chars()).collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_others_say_is_one_line_of_letters_in_their_order_and_no_longer_than_there_is_room() {
        assert_eq!(one_line("Größe\n\u{202e}gnp.x\u{2069}\u{1b}[2J"), "Größe\\n\\u{202e}gnp.x\\u{2069}\\u{1b}[2J");
        assert_eq!(excerpt("größer", 6), "größer");
        assert_eq!(excerpt("größere", 6), "grö...");
        // Escapes count at their full length.
        assert_eq!(excerpt(&"\u{202e}".repeat(100), OTHERS_LINE_MAX).len(), OTHERS_LINE_MAX);
    }

    #[test]
    fn what_a_terminal_would_act_on_is_escaped() {
        assert_eq!(safe("2.0.0 (dev)"), "2.0.0 (dev)");
        assert_eq!(safe("\x1b[31m\n\u{202e}\u{9b}ä"), "\\u{1b}[31m\\n\\u{202e}\\u{9b}\\u{e4}");
    }
}
