//! Merges the output of several jobs, line by line, with the host's name before each line.

use std::collections::VecDeque;
use std::io::{self, Write};
use std::sync::{Arc, Mutex};

use super::streams::{Streams, write_blocking};
use crate::model::HostName;

/// A longer line is split.
const MAX_LINE_BYTES: usize = 1 << 20;

/// How much of the end of a stream is remembered.
const TAIL_BYTES: usize = 4 << 10;
const TAIL_LINES: usize = 10;

/// Held while writing. It covers both streams, because they are often the same pipe.
static OUTPUT_LOCK: Mutex<()> = Mutex::new(());

/// The two output streams of one job.
pub(crate) struct LabelledOutput {
    output: Writer,
    errors: Writer,
}

impl LabelledOutput {
    pub fn new(host: &HostName, all_to_stderr: bool) -> Self {
        let writer = |to_stderr| {
            let lines = LineBuffer { label: format!("{host}: "), ..LineBuffer::default() };
            Writer { lines: Arc::new(Mutex::new(lines)), to_stderr }
        };
        Self { output: writer(all_to_stderr), errors: writer(true) }
    }

    /// Streams for the job, with this process's input or none.
    pub fn streams(&self, has_input: bool) -> Streams {
        let (output, errors) = (Box::new(self.output.clone()), Box::new(self.errors.clone()));
        let streams = Streams { output, errors, ..Streams::inherited() };
        if has_input { streams } else { Streams { input: Box::new(io::empty()), is_terminal: false, ..streams } }
    }

    /// Writes any unterminated last lines.
    pub fn finish(&self) -> io::Result<()> {
        [&self.output, &self.errors].into_iter().try_for_each(|writer| {
            // If the lock is taken, the job was given up while its output was blocked.
            writer.lines.try_lock().map_or(Ok(()), |mut lines| writer.send(&lines.finish()))
        })
    }

    /// The last lines of the error stream.
    pub fn last_stderr_lines(&self) -> Vec<String> {
        self.errors.lines.try_lock().map(|mut lines| lines.tail()).unwrap_or_default()
    }
}

#[derive(Clone)]
struct Writer {
    lines: Arc<Mutex<LineBuffer>>,
    to_stderr: bool,
}

impl Writer {
    fn send(&self, bytes: &[u8]) -> io::Result<()> {
        if bytes.is_empty() {
            return Ok(());
        }
        let _guard = OUTPUT_LOCK.lock().expect("a panic ends the process");
        if self.to_stderr {
            write_blocking(io::stderr().lock(), bytes)
        } else {
            write_blocking(io::stdout().lock(), bytes)
        }
    }
}

impl Write for Writer {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let mut lines = self.lines.lock().expect("a panic ends the process");
        self.send(&lines.push(bytes)).map(|()| bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[derive(Default)]
struct LineBuffer {
    label: String,
    partial: Vec<u8>,
    recent: VecDeque<u8>,
}

impl LineBuffer {
    /// Returns the lines that `bytes` completes. A lone carriage return also ends a line, so progress bars stay live.
    fn push(&mut self, bytes: &[u8]) -> Vec<u8> {
        self.recent.extend(bytes);
        self.recent.drain(..self.recent.len().saturating_sub(TAIL_BYTES));
        let mut complete = Vec::new();
        for piece in bytes.split_inclusive(|byte| matches!(byte, b'\n' | b'\r')) {
            if self.partial.ends_with(b"\r") && piece != b"\n" {
                self.move_line(&mut complete);
            }
            self.partial.extend(piece);
            if piece.ends_with(b"\n") {
                self.move_line(&mut complete);
            } else if self.partial.len() > MAX_LINE_BYTES {
                complete.extend(self.finish());
            }
        }
        complete
    }

    fn finish(&mut self) -> Vec<u8> {
        let mut line = Vec::new();
        if !self.partial.is_empty() {
            self.partial.push(b'\n');
            self.move_line(&mut line);
        }
        line
    }

    fn move_line(&mut self, output: &mut Vec<u8>) {
        output.extend(self.label.as_bytes());
        output.append(&mut self.partial);
    }

    fn tail(&mut self) -> Vec<String> {
        let text = String::from_utf8_lossy(self.recent.make_contiguous());
        text.lines().skip(text.lines().count().saturating_sub(TAIL_LINES)).map(str::to_owned).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn labelled_lines_do_not_depend_on_write_boundaries() {
        let text = b"one\n\ntwo\r\n10%\r20%\n\xff";
        for size in 1..=text.len() {
            let mut lines = LineBuffer { label: "a: ".to_owned(), ..LineBuffer::default() };
            let mut output: Vec<u8> = text.chunks(size).flat_map(|chunk| lines.push(chunk)).collect();
            output.extend(lines.finish());
            assert_eq!(output, b"a: one\na: \na: two\r\na: 10%\ra: 20%\na: \xff\n");
        }
    }

    #[test]
    fn line_longer_than_the_limit_is_split() {
        let mut lines = LineBuffer::default();
        assert!(lines.push(&vec![b'x'; MAX_LINE_BYTES]).is_empty());
        assert_eq!(lines.push(b"x").len(), MAX_LINE_BYTES + 2);
        assert_eq!(lines.tail().concat().len(), TAIL_BYTES);
    }
}
