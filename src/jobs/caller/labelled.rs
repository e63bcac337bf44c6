//! Merges the output of several jobs, line by line, with the host's name before each line.

use std::collections::VecDeque;
use std::io::{self, Write};
use std::sync::{Arc, Mutex};

use super::streams::{Streams, write_flushed};
use crate::jobs::log;
use crate::model::HostName;
use crate::os::blocking::Blocking;

/// A longer line is split.
const LINE_BYTES_MAX: usize = 1 << 20;

/// How much of the end of a stream is remembered.
const TAIL_BYTES: usize = 4 << 10;
const TAIL_LINES: usize = 10;

/// Held while writing. It covers both streams, because they are often the same pipe.
static OUTPUT_LOCK: Mutex<()> = Mutex::new(());

/// The two output streams of one job.
pub(crate) struct LabelledOutput {
    output: Writer,
    stderr_writer: Writer,
}

impl LabelledOutput {
    pub fn new(host: &HostName, all_to_stderr: bool) -> Self {
        let new_writer = |destination| {
            let lines = LineBuffer { label: format!("{host}: "), ..LineBuffer::default() };
            Writer { lines: Arc::new(Mutex::new(lines)), destination }
        };
        let output = if all_to_stderr { UnlabelledWriter::Stderr } else { UnlabelledWriter::Stdout };
        Self { output: new_writer(output), stderr_writer: new_writer(UnlabelledWriter::Stderr) }
    }

    /// Streams for the job, with this process's input or none.
    pub fn streams(&self, has_input: bool) -> Streams {
        let output = Box::new(self.output.clone());
        let stderr_writer = Box::new(self.stderr_writer.clone());
        let streams = Streams { output, stderr_writer, ..Streams::inherited() };
        if has_input { streams } else { Streams { input: Box::new(io::empty()), is_terminal: false, ..streams } }
    }

    /// Writes any unterminated last lines.
    pub fn finish(&self) -> io::Result<()> {
        [&self.output, &self.stderr_writer].into_iter().try_for_each(|writer| {
            // If the lock is taken, the job was given up while its output was blocked.
            writer.lines.try_lock().map_or(Ok(()), |mut lines| writer.destination.send(&lines.finish()))
        })
    }

    /// The last lines of the error stream.
    pub fn last_stderr_lines(&self) -> Vec<String> {
        self.stderr_writer.lines.try_lock().map(|mut lines| lines.last_lines()).unwrap_or_default()
    }
}

/// One of this process's output streams, or the job's log if it has one.
#[derive(Clone, Copy)]
pub(super) enum UnlabelledWriter {
    Stdout,
    Stderr,
}

impl UnlabelledWriter {
    fn send(self, bytes: &[u8]) -> io::Result<()> {
        if bytes.is_empty() {
            return Ok(());
        }

        let _guard = OUTPUT_LOCK.lock().expect("a panic ends the process");
        // The ranks of a detached job go on after a write error, which the log records.
        if log::file().is_some() {
            log::write(bytes);
            return Ok(());
        }

        match self {
            Self::Stdout => write_flushed(Blocking(io::stdout().lock()), bytes),
            Self::Stderr => write_flushed(Blocking(io::stderr().lock()), bytes),
        }
    }
}

impl Write for UnlabelledWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.send(bytes).map(|()| bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[derive(Clone)]
struct Writer {
    lines: Arc<Mutex<LineBuffer>>,
    destination: UnlabelledWriter,
}

impl Write for Writer {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let mut lines = self.lines.lock().expect("a panic ends the process");
        self.destination.send(&lines.push(bytes)).map(|()| bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[derive(Default)]
struct LineBuffer {
    label: String,
    partial_line: Vec<u8>,
    recent_bytes: VecDeque<u8>,
}

impl LineBuffer {
    /// Returns the lines that `bytes` completes. A lone carriage return also ends a line, so progress bars stay live.
    fn push(&mut self, bytes: &[u8]) -> Vec<u8> {
        self.recent_bytes.extend(bytes);
        self.recent_bytes.drain(..self.recent_bytes.len().saturating_sub(TAIL_BYTES));

        let mut complete_lines = Vec::new();
        for piece in bytes.split_inclusive(|byte| matches!(byte, b'\n' | b'\r')) {
            if self.partial_line.ends_with(b"\r") && piece != b"\n" {
                self.flush_labelled_line(&mut complete_lines);
            }
            self.partial_line.extend(piece);
            if piece.ends_with(b"\n") {
                self.flush_labelled_line(&mut complete_lines);
            } else if self.partial_line.len() > LINE_BYTES_MAX {
                complete_lines.extend(self.finish());
            }
        }
        complete_lines
    }

    fn finish(&mut self) -> Vec<u8> {
        let mut line = Vec::new();
        if !self.partial_line.is_empty() {
            self.partial_line.push(b'\n');
            self.flush_labelled_line(&mut line);
        }
        line
    }

    fn flush_labelled_line(&mut self, output: &mut Vec<u8>) {
        output.extend(self.label.as_bytes());
        output.append(&mut self.partial_line);
    }

    fn last_lines(&mut self) -> Vec<String> {
        let text = String::from_utf8_lossy(self.recent_bytes.make_contiguous());
        text.lines().skip(text.lines().count().saturating_sub(TAIL_LINES)).map(str::to_owned).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_get_one_host_prefix_regardless_of_chunking() {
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
        assert!(lines.push(&vec![b'x'; LINE_BYTES_MAX]).is_empty());
        assert_eq!(lines.push(b"x").len(), LINE_BYTES_MAX + 2);
        assert_eq!(lines.last_lines().concat().len(), TAIL_BYTES);
    }
}
