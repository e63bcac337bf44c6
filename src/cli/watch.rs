//! Prints a query's result once or repeatedly (`--watch`).

use std::fmt::Write;
use std::path::Path;
use std::thread;
use std::time::Duration;

use terminal_size::{Height, terminal_size};

use super::console::Console;
use super::exit::{Exit, Failure};
use crate::os::fs::atomic_file;

/// The rendered result of one query.
#[derive(Clone, Debug, Default)]
pub struct RenderedOutput {
    /// For stdout.
    pub text: String,
    /// The output of `--explain`, for stderr.
    pub explanation: String,
    /// Warnings for stderr.
    pub warnings: Vec<String>,
    /// The error to report if the result is incomplete. The text is still printed.
    pub incomplete_result_error: Option<Failure>,
}

/// The assumed height of a terminal whose size is unknown.
const DEFAULT_HEIGHT: usize = 24;

/// Prints one result.
pub fn print_once(
    render: impl FnOnce() -> Result<RenderedOutput, Failure>,
    console: &Console,
) -> Result<Exit, Failure> {
    let output = render()?;
    output.warnings.iter().for_each(|warning| console.warn(warning));
    console.print_stderr(&output.explanation);
    console.print(&output.text)?;
    output.incomplete_result_error.map_or(Ok(Exit::Success), Err)
}

/// Prints a result every `interval` until interrupted. Only a failure of the first query is fatal.
pub fn print_repeatedly(
    mut render: impl FnMut() -> Result<RenderedOutput, Failure>,
    interval: Duration,
    console: &Console,
) -> Result<Exit, Failure> {
    let mut screen = WatchScreen::new(console);
    screen.show(render()?, console)?;
    loop {
        thread::sleep(interval);
        match render() {
            Ok(output) => screen.show(output, console)?,
            Err(failure) => screen.show_failure(failure, console)?,
        }
    }
}

/// Writes the result to `path` atomically: once, or with an `interval` (`--watch`) whenever it changes. Empty output
/// leaves the file alone.
///
/// Without `--watch`, the file is also left alone if too few hosts are found and `has_minimum` is set (`--min`, or
/// `--strict` with `-n`). With `--watch`, such a result is reported but still written, because the file would otherwise
/// keep listing hosts that have stopped matching.
pub fn write_to_file(
    mut render: impl FnMut() -> Result<RenderedOutput, Failure>,
    interval: Option<Duration>,
    path: &Path,
    has_minimum: bool,
    console: &Console,
) -> Result<Exit, Failure> {
    let mut last_written = String::new();
    let mut screen = WatchScreen { is_terminal: false, ..WatchScreen::new(console) };
    let mut has_succeeded = false;
    loop {
        let output = render().or_else(|failure| match interval {
            // After the first result, wait for the daemon to return.
            Some(_) if has_succeeded => {
                Ok(RenderedOutput { incomplete_result_error: Some(failure), ..RenderedOutput::default() })
            }
            _ => Err(failure),
        })?;
        has_succeeded = true;

        console.print_stderr(&output.explanation);
        let misses_minimum = has_minimum && interval.is_none() && output.incomplete_result_error.is_some();
        if !misses_minimum && !output.text.is_empty() && output.text != last_written {
            atomic_file::replace(path, &output.text).map_err(|error| {
                let message = format!("cannot write {} ({error})", path.display());
                Failure::new(Exit::Failed, message, "check that the directory exists, is writable and has free space")
            })?;
            last_written = output.text;
        }

        match interval {
            Some(interval) => {
                screen.print_diagnostics(output.warnings, output.incomplete_result_error, console);
                thread::sleep(interval);
            }
            None => {
                output.warnings.iter().for_each(|warning| console.warn(warning));
                return output.incomplete_result_error.map_or(Ok(Exit::Success), Err);
            }
        }
    }
}

/// The state of a repeating display.
#[derive(Debug)]
pub(crate) struct WatchScreen {
    is_terminal: bool,
    /// The last diagnostics written to stderr, so that a refresh does not repeat them.
    last_diagnostics: Vec<String>,
    is_first_frame: bool,
}

impl WatchScreen {
    /// Creates an empty display.
    pub fn new(console: &Console) -> Self {
        Self { is_terminal: console.is_terminal(), last_diagnostics: Vec::new(), is_first_frame: true }
    }

    fn show(&mut self, output: RenderedOutput, console: &Console) -> Result<(), Failure> {
        let RenderedOutput { text, explanation, warnings, incomplete_result_error } = output;
        if self.is_terminal {
            let mut notes = warnings;
            notes.extend(incomplete_result_error.map(|failure| failure.message));
            self.draw(&(explanation + &text), &notes, console)
        } else {
            self.print_diagnostics(warnings, incomplete_result_error, console);
            console.print_stderr(&explanation);
            console.print(&text)
        }
    }

    fn show_failure(&mut self, failure: Failure, console: &Console) -> Result<(), Failure> {
        if self.is_terminal {
            self.draw("", &[failure.message, failure.hint], console)
        } else {
            self.print_diagnostics(Vec::new(), Some(failure), console);
            Ok(())
        }
    }

    fn print_diagnostics(&mut self, warnings: Vec<String>, failure: Option<Failure>, console: &Console) {
        let mut diagnostics = warnings.clone();
        diagnostics.extend(failure.iter().map(|failure| failure.message.clone()));
        if diagnostics != self.last_diagnostics {
            warnings.iter().for_each(|warning| console.warn(warning));
            failure.iter().for_each(|failure| console.print_failure(failure));
            self.last_diagnostics = diagnostics;
        }
    }

    /// Redraws the terminal without flicker. The text is cut to fit; `notes` are always visible.
    pub fn draw(&mut self, text: &str, notes: &[String], console: &Console) -> Result<(), Failure> {
        let height = terminal_size().map_or(DEFAULT_HEIGHT, |(_, Height(rows))| rows.into());
        let frame = render_frame(text, notes, height);
        let clear_screen_code = if std::mem::replace(&mut self.is_first_frame, false) { "\x1b[2J" } else { "" };
        console.print(&format!("{clear_screen_code}{frame}"))
    }
}

/// Renders one frame for a terminal of `height` lines.
fn render_frame(text: &str, notes: &[String], height: usize) -> String {
    let lines: Vec<&str> = text.lines().collect();
    // The last line stays free for the cursor.
    let available_line_count = height.saturating_sub(1 + notes.len()).max(1);
    let visible_line_count = if lines.len() > available_line_count { available_line_count - 1 } else { lines.len() };
    let hidden_line_count = lines.len() - visible_line_count;

    // Move to the top left and turn line wrapping off. The frame ends by erasing the rest and turning it on again.
    let mut frame = "\x1b[H\x1b[?7l".to_owned();
    let mut push_line =
        |push_line: &str| write!(frame, "{push_line}\x1b[K\r\n").expect("writing to a String cannot fail");
    lines[..visible_line_count].iter().for_each(|text| push_line(text));
    if hidden_line_count > 0 {
        push_line(&format!("({hidden_line_count} more)"));
    }
    notes.iter().for_each(|note| push_line(note));
    frame + "\x1b[J\x1b[?7h"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn assert_rendered_frame(text: &str, notes: &[&str], height: usize, expected: &[&str]) {
        let notes: Vec<String> = notes.iter().map(ToString::to_string).collect();
        let rendered = render_frame(text, &notes, height);
        let body = rendered.strip_prefix("\x1b[H\x1b[?7l").unwrap().strip_suffix("\x1b[J\x1b[?7h").unwrap();
        let lines: Vec<&str> = body.split_terminator("\x1b[K\r\n").collect();
        assert_eq!(lines, expected);
        assert!(lines.len() < height.max(3 + notes.len()), "the cursor has a line of its own");
    }

    #[test]
    fn watch_output_is_truncated_to_terminal_height() {
        assert_rendered_frame("a\nb\nc\n", &[], 24, &["a", "b", "c"]);
        assert_rendered_frame("a\nb\nc\n", &[], 4, &["a", "b", "c"]);
        assert_rendered_frame("a\nb\nc\nd\n", &[], 4, &["a", "b", "(2 more)"]);
        assert_rendered_frame("a\nb\nc\n", &["note"], 4, &["a", "(2 more)", "note"]);
        assert_rendered_frame("", &["gone"], 24, &["gone"]);
        assert_rendered_frame("a\nb\n", &["note"], 1, &["(2 more)", "note"]);
    }
}
