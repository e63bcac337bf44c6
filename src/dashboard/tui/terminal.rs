//! Puts the terminal in raw mode and restores it on exit.

use std::io::{self, Stdout};
use std::os::fd::AsFd;
use std::{panic, process};

use nix::poll::{PollFd, PollFlags, poll};
use ratatui::Terminal;
use ratatui::backend::CrosstermBackend;
use ratatui::crossterm::event::{DisableMouseCapture, EnableMouseCapture};
use ratatui::crossterm::execute;
use ratatui::crossterm::terminal::{EnterAlternateScreen, LeaveAlternateScreen, disable_raw_mode, enable_raw_mode};
use signal_hook::consts::{SIGHUP, SIGTERM};
use signal_hook::iterator::Signals;

use crate::os::threads;

/// The longest time until a hangup is noticed.
const HANGUP_POLL_INTERVAL_MS: u16 = 500;

/// The terminal in raw mode. It is restored on drop and on panic.
pub(super) struct RawTerminal(pub Terminal<CrosstermBackend<Stdout>>);

impl RawTerminal {
    pub fn open() -> io::Result<Self> {
        exit_on_hangup_or_signal()?;

        let previous_hook = panic::take_hook();
        panic::set_hook(Box::new(move |panic| {
            restore_terminal();
            previous_hook(panic);
        }));

        enter_raw_mode()?;
        Ok(Self(Terminal::new(CrosstermBackend::new(io::stdout()))?))
    }

    /// Restores the terminal while `task` runs.
    pub fn run_with_terminal_restored<T>(&mut self, task: impl FnOnce() -> T) -> io::Result<T> {
        restore_terminal();
        let result = task();
        enter_raw_mode()?;
        self.0.clear()?;
        Ok(result)
    }
}

fn enter_raw_mode() -> io::Result<()> {
    enable_raw_mode()?;
    execute!(io::stdout(), EnterAlternateScreen, EnableMouseCapture)
}

fn restore_terminal() {
    let _ = execute!(io::stdout(), DisableMouseCapture, LeaveAlternateScreen, ratatui::crossterm::cursor::Show);
    let _ = disable_raw_mode();
}

impl Drop for RawTerminal {
    fn drop(&mut self) {
        restore_terminal();
    }
}

/// Exits on SIGTERM, SIGHUP or a hangup without a signal. This needs threads, because crossterm
/// never returns from reading a terminal that has been closed.
fn exit_on_hangup_or_signal() -> io::Result<()> {
    let mut signals = Signals::new([SIGTERM, SIGHUP])?;
    threads::spawn_named("signals", move || {
        if signals.forever().next().is_some() {
            restore_terminal();
            process::exit(0);
        }
    })?;

    threads::spawn_named("hangup", || {
        // With no events requested, poll reports only hangups and errors.
        while poll(&mut [PollFd::new(io::stdout().as_fd(), PollFlags::empty())], HANGUP_POLL_INTERVAL_MS) != Ok(1) {}
        process::exit(0);
    })?;
    Ok(())
}
