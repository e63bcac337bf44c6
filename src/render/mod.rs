//! Rows to text: table, JSON, CSV, names, folded names; why the ranking is as it is; how the daemon is. Pure.
//!
//! Every function takes values and returns the whole text with its last line end; whoever calls it knows whether a
//! terminal reads it. What came from other hosts is safe by its type (`HostName`, `Label`) or goes through
//! [`safe`].

pub mod csv;
pub mod deepspeed;
pub mod doctor;
pub mod explain;
pub mod fold;
pub mod gpus;
pub mod hostfile;
pub mod inventory;
pub mod json;
pub mod metrics;
pub mod monitoring;
pub mod names;
pub mod net;
pub mod page;
pub mod past;
pub mod spelling;
pub mod status;
pub mod table;
pub mod units;
pub mod versions;

/// Whether words are set off by colour.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Style {
    /// For files and pipes, and where `NO_COLOR` is set.
    Plain,
    /// For terminals.
    Colour,
}

/// `text` with everything escaped that a terminal would act on or that could be mistaken: control characters, and
/// all that is not ASCII.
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

/// `text` as one line without anything that a terminal would act on, or that turns the order of letters: part of it may be what
/// somebody typed, a file's name, or another host's words. Letters of all languages stay.
#[must_use]
pub fn one_line(text: &str) -> String {
    let mut line = String::with_capacity(text.len());
    for letter in text.chars() {
        if letter.is_control() || is_format(letter) { line.extend(letter.escape_default()) } else { line.push(letter) }
    }
    line
}

/// Marks that have no shape: those for the direction of writing (Unicode, annex 9), and others that nobody sees.
fn is_format(letter: char) -> bool {
    matches!(letter, '\u{ad}' | '\u{61c}' | '\u{200b}'..='\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2060}'..='\u{206f}' | '\u{feff}')
}

/// Longest line of which others have written a part: four of a terminal's, so that nobody's words push away those of the program.
pub const OTHERS_LINE_MAX: usize = 300;

/// The beginning of what others said, as one line of `room` letters at most.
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
        // What is escaped takes the room that it takes.
        assert_eq!(excerpt(&"\u{202e}".repeat(100), OTHERS_LINE_MAX).len(), OTHERS_LINE_MAX);
    }

    #[test]
    fn what_a_terminal_would_act_on_is_escaped() {
        assert_eq!(safe("2.0.0 (dev)"), "2.0.0 (dev)");
        assert_eq!(safe("\x1b[31m\n\u{202e}\u{9b}ä"), "\\u{1b}[31m\\n\\u{202e}\\u{9b}\\u{e4}");
    }
}
