//! Checks that text is safe to print.

use std::fmt::Display;

/// Bidirectional control characters, which can make text read differently.
const BIDI_CONTROLS: [char; 12] = [
    '\u{061c}', '\u{200e}', '\u{200f}', '\u{202a}', '\u{202b}', '\u{202c}', '\u{202d}', '\u{202e}', '\u{2066}',
    '\u{2067}', '\u{2068}', '\u{2069}',
];

/// Panics if `text` has more than one line or contains control characters.
pub fn check_one_line(text: impl Display) {
    let text = text.to_string();
    let is_printable = |char: char| !char.is_control() && !BIDI_CONTROLS.contains(&char);
    assert!(text.chars().all(is_printable), "unsafe to print: {text:?}");
}
