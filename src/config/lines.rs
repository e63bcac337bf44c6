//! Messages that name a file and a line.

use std::fmt;
use std::ops::Range;
use std::path::{Path, PathBuf};

pub(super) use crate::model::parse::text::content_lines;
pub(super) use crate::os::fs::text_file::{AllowedFileTypes, read_text};

/// The most problems reported for one file. With more than this, it is probably the wrong file.
pub(super) const WARNINGS_MAX: usize = 50;

/// A problem on one line of a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FileWarning {
    /// The file.
    pub file: PathBuf,
    /// The line number, from 1.
    pub line: usize,
    /// The problem and its consequence.
    pub message: String,
}

impl fmt::Display for FileWarning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}: {}", self.file.display(), self.line, self.message)
    }
}

/// The TOML library quotes the offending value in its messages, however long it is.
const MESSAGE_LENGTH_MAX: usize = 300;

/// Characters that come from pasting formatted text and look like plain spaces and quotes.
const LOOKALIKE_CHARACTERS: [(&str, &str); 2] = [
    ("\u{a0}\u{202f}\u{200b}", "a non-breaking or invisible space"),
    ("\u{2018}\u{2019}\u{201c}\u{201d}", "a typographic quote"),
];

/// Locates an error of the TOML parser, and points out a character that is likely to have caused it.
pub(super) fn toml_error(path: &Path, text: &str, span: Option<Range<usize>>, message: &str) -> FileWarning {
    let line = line_number(text, span.map_or(0, |span| span.start));
    let mut description: String = message.replace('\n', ", ").chars().take(MESSAGE_LENGTH_MAX).collect();
    let mut chars_before_comment = text.lines().nth(line - 1).unwrap_or("").chars().take_while(|char| *char != '#');
    description.extend(chars_before_comment.find_map(|char| {
        let (_, name) = LOOKALIKE_CHARACTERS.iter().find(|(chars, _)| chars.contains(char))?;
        Some(format!(" (the line contains {name}, U+{:04X})", u32::from(char)))
    }));
    FileWarning { file: path.into(), line, message: description }
}

/// The number, from 1, of the line that contains byte `offset`.
pub(super) fn line_number(text: &str, offset: usize) -> usize {
    1 + text.bytes().take(offset).filter(|byte| *byte == b'\n').count()
}
