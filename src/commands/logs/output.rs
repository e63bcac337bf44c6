//! Standard output for the logs of one job.

use std::io::{self, BufWriter, IsTerminal, Write};
use std::sync::{Arc, Mutex, MutexGuard};

use super::args::LogsArgs;
use super::progress_bars::omit_overwritten;
use super::repeats::RepeatFilter;
use crate::os::blocking::Blocking;

/// A progress bar is shortened within each block of this size.
const BLOCK_BYTES: usize = 4 << 20;

/// Clones share their state, because a remote log arrives on another thread.
#[derive(Clone)]
pub(super) struct LogOutput {
    /// Omits what was already printed for earlier attempts of a retried job. The attempts append to the same path, so a
    /// later log may begin with an earlier one.
    repeats: Arc<Mutex<RepeatFilter>>,
    /// Whether to omit the states of a progress bar that the terminal would overwrite at once.
    shortens_progress_bars: bool,
}

impl LogOutput {
    pub fn new(args: &LogsArgs) -> Self {
        Self { repeats: Arc::default(), shortens_progress_bars: args.lines.is_some() && io::stdout().is_terminal() }
    }

    /// Collects the output in large blocks, because progress bars are shortened only within one write.
    pub fn writer(&self) -> BufWriter<Self> {
        BufWriter::with_capacity(BLOCK_BYTES, self.clone())
    }

    pub fn repeats(&self) -> MutexGuard<'_, RepeatFilter> {
        self.repeats.lock().expect("a panic ends the process")
    }
}

impl Write for LogOutput {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let mut text = self.repeats().filter(bytes);
        if self.shortens_progress_bars {
            text = omit_overwritten(&text);
        }
        Blocking(io::stdout().lock()).write_all(&text)?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Blocking(io::stdout()).flush()
    }
}
