//! Command output: data goes to stdout, diagnostics to stderr.

use std::env;
use std::ffi::CStr;
use std::fmt;
use std::io::{self, IsTerminal, Write};
use std::panic;
use std::process;

use nix::syslog::{Facility, LogFlags, Severity, openlog, syslog};

use super::exit::{Exit, Failure};
use crate::cli::render::{ColourStyle, escape_to_one_line};
use crate::os::blocking::Blocking;
use crate::os::journal;

/// The output streams of one command, and the prefix of its messages.
#[derive(Clone, Debug)]
pub struct Console {
    program: String,
    uses_syslog: bool,
}

impl Console {
    /// Prefixes messages with `program`, such as `peermon query`.
    pub fn new(program: impl Into<String>) -> Self {
        Self { program: program.into(), uses_syslog: false }
    }

    /// A console that sends its diagnostics to syslog under `tag`, instead of stderr.
    #[must_use]
    pub fn to_syslog(&self, tag: &'static CStr) -> Self {
        // This fails only for a tag that is no C string.
        let _ = openlog(Some(tag), LogFlags::empty(), Facility::LOG_USER);
        Self { uses_syslog: true, ..self.clone() }
    }

    /// Whether stdout is a terminal.
    #[must_use]
    pub fn is_terminal(&self) -> bool {
        io::stdout().is_terminal()
    }

    /// Uses colour on a capable terminal unless `NO_COLOR` is set.
    #[must_use]
    pub fn colour_style(&self) -> ColourStyle {
        let is_env_var_set = |name| env::var_os(name).is_some_and(|value| !value.is_empty());
        let is_dumb_terminal = env::var_os("TERM").is_none_or(|term| term == "dumb");
        if self.is_terminal() && !is_dumb_terminal && !is_env_var_set("NO_COLOR") {
            ColourStyle::Colour
        } else {
            ColourStyle::Plain
        }
    }

    /// The locale that determines the character set, or an empty string.
    #[must_use]
    pub fn locale(&self) -> String {
        let mut values = ["LC_ALL", "LC_CTYPE", "LANG"].into_iter().filter_map(|name| env::var(name).ok());
        values.find(|value| !value.is_empty()).unwrap_or_default()
    }

    /// Writes to stdout. Exits quietly with status 0 if the reader has closed the pipe.
    pub fn print(&self, data: &str) -> Result<(), Failure> {
        let mut stdout = Blocking(io::stdout().lock());
        match stdout.write_all(data.as_bytes()).and_then(|()| stdout.flush()) {
            Ok(()) => Ok(()),
            Err(error) if error.kind() == io::ErrorKind::BrokenPipe => process::exit(i32::from(Exit::Success as u8)),
            Err(error) => Err(Failure::new(
                Exit::Failed,
                format_args!("cannot write the output ({error})"),
                "free some disk space or redirect the output",
            )),
        }
    }

    /// Whether stderr is a terminal.
    #[must_use]
    pub fn is_stderr_terminal(&self) -> bool {
        io::stderr().is_terminal()
    }

    /// Prints an informational message to stderr.
    pub fn info(&self, message: impl fmt::Display) {
        self.report(Severity::LOG_INFO, message, None);
    }

    /// Like [`Self::info`], for an event that the journal should keep when it drops routine messages.
    pub fn notice(&self, message: impl fmt::Display) {
        self.report(Severity::LOG_NOTICE, message, None);
    }

    /// Replaces the progress line on the terminal.
    pub fn progress(&self, message: &str) {
        write_stderr(&format!("\r\x1b[K{message}"));
    }

    /// Prints multi-line text to stderr, without a prefix.
    pub fn print_stderr(&self, text: &str) {
        if self.uses_syslog { write_syslog(Severity::LOG_INFO, text) } else { write_stderr(text) }
    }

    /// Prints a warning to stderr.
    pub fn warn(&self, message: impl fmt::Display) {
        self.report(Severity::LOG_WARNING, format_args!("warning: {message}"), None);
    }

    /// Prints an error to stderr, followed by its hint if it has one.
    pub fn print_failure(&self, failure: &Failure) {
        self.report(Severity::LOG_ERR, &failure.message, Some(&failure.hint));
    }

    fn report(&self, severity: Severity, message: impl fmt::Display, hint: Option<&str>) {
        let message = format!("{}: {message}", self.program);
        if self.uses_syslog {
            write_syslog(severity, &format_diagnostic("", &message, hint));
        } else {
            write_diagnostic(severity, &message, hint);
        }
    }
}

/// Installs a hook that reports a panic in any thread as an ordinary error and exits with status 1.
pub fn install_panic_hook() {
    panic::set_hook(Box::new(|panic| {
        let location =
            panic.location().map_or_default(|location| format!(" ({}:{})", location.file(), location.line()));
        let payload = panic.payload();
        let text = payload.downcast_ref::<&str>().copied();
        let message = text.or_else(|| payload.downcast_ref::<String>().map(String::as_str)).unwrap_or("no message");

        write_diagnostic(
            Severity::LOG_ERR,
            &format!("peermon: internal error: {message}{location}"),
            Some("this is a bug; please report this line and the command that you ran"),
        );
        process::exit(i32::from(Exit::Failed as u8));
    }));
}

/// Writes a message and its hint in one call, so that concurrent processes do not interleave.
fn write_diagnostic(severity: Severity, message: &str, hint: Option<&str>) {
    let is_stderr_journal = journal::is_stderr_journal_stream(env::var_os("JOURNAL_STREAM").as_deref());
    let priority = if is_stderr_journal { format!("<{}>", severity as u8) } else { String::new() };
    write_stderr(&format_diagnostic(&priority, message, hint));
}

/// Starts each line with `priority`. Text after [`CONTINUATION_LINE_PREFIX`] is indented on its own line.
fn format_diagnostic(priority: &str, message: &str, hint: Option<&str>) -> String {
    let hint = hint
        .filter(|hint| !hint.is_empty())
        .map_or_default(|hint| format!("{priority}hint: {}\n", escape_to_one_line(hint)));
    let lines: Vec<String> = message.split(CONTINUATION_LINE_PREFIX).map(escape_to_one_line).collect();
    // The journal needs the priority on every line, so insert it between the prefix's newline and its indentation.
    let text = lines.join(&format!("{}{priority}{}", &CONTINUATION_LINE_PREFIX[..1], &CONTINUATION_LINE_PREFIX[1..]));

    format!("{priority}{text}\n{hint}")
}

fn write_syslog(severity: Severity, text: &str) {
    for line in text.lines() {
        let _ = syslog(severity, line);
    }
}

/// Errors are ignored because they cannot be reported.
fn write_stderr(text: &str) {
    let _ = Blocking(io::stderr().lock()).write_all(text.as_bytes());
}

/// Starts a continuation line, such as a quoted expression and its error marker.
const CONTINUATION_LINE_PREFIX: &str = "\n    ";
