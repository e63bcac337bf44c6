//! Messages that name a file and a line.

use std::fmt;
use std::path::PathBuf;

pub(super) use crate::os::text_file::{TextSource, read_text};
pub(super) use crate::parse::text::content_lines;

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
    pub what: String,
}

impl fmt::Display for FileWarning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}: {}", self.file.display(), self.line, self.what)
    }
}

/// The number, from 1, of the line that contains byte `offset`.
pub(super) fn line_of(text: &str, offset: usize) -> usize {
    1 + text.bytes().take(offset).filter(|byte| *byte == b'\n').count()
}
