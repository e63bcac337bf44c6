//! The caller's terminal during a job with `-t`.

use std::sync::{Mutex, MutexGuard, Once, PoisonError};
use std::{io, panic, thread};

use rustix::termios::{self, InputModes, OptionalActions, SpecialCodeIndex, Termios};
use signal_hook::consts::SIGWINCH;
use signal_hook::iterator::Signals;

use crate::jobs::frames::{TerminalSpec, WindowSize};

/// The modes to restore, while the terminal is raw.
static SAVED_MODES: Mutex<Option<Termios>> = Mutex::new(None);

/// Describes the terminal on standard input, if there is one.
pub(crate) fn local_terminal_spec(is_shell: bool) -> Option<TerminalSpec> {
    let modes = termios::tcgetattr(io::stdin()).ok()?;
    let erase = modes.special_codes[SpecialCodeIndex::VERASE];
    let is_utf8 = modes.input_modes.contains(InputModes::IUTF8);
    Some(TerminalSpec { size: size(), erase, is_utf8, is_shell })
}

pub(super) fn size() -> WindowSize {
    let size = termios::tcgetwinsize(io::stdin());
    size.map(|size| WindowSize { rows: size.ws_row, columns: size.ws_col }).unwrap_or_default()
}

/// Reports each new size, until `resize` returns false.
pub(super) fn watch_window_size(resize: impl Fn(WindowSize) -> bool + Send + 'static) -> io::Result<()> {
    let mut signals = Signals::new([SIGWINCH])?;
    thread::spawn(move || signals.forever().all(|_| resize(size())));
    Ok(())
}

/// Passes every key to the job, including Ctrl-C.
pub(super) fn enter_raw_mode() {
    static PANIC_HOOK: Once = Once::new();
    PANIC_HOOK.call_once(|| {
        let previous_panic_hook = panic::take_hook();
        panic::set_hook(Box::new(move |panic| {
            leave_raw_mode();
            previous_panic_hook(panic);
        }));
    });

    let mut saved = saved_modes();
    if saved.is_none()
        && let Ok(modes) = termios::tcgetattr(io::stdin())
    {
        let mut raw = modes.clone();
        raw.make_raw();
        *saved = termios::tcsetattr(io::stdin(), OptionalActions::Now, &raw).ok().map(|()| modes);
    }
}

/// Leaves raw mode. Returns whether the terminal was in it.
pub(super) fn leave_raw_mode() -> bool {
    saved_modes().take().map(|modes| termios::tcsetattr(io::stdin(), OptionalActions::Now, &modes)).is_some()
}

/// Runs `print` with the terminal in its ordinary mode.
pub(super) fn run_with_raw_mode_off(print: impl FnOnce()) {
    let was_raw = leave_raw_mode();
    print();
    if was_raw {
        enter_raw_mode();
    }
}

fn saved_modes() -> MutexGuard<'static, Option<Termios>> {
    SAVED_MODES.lock().unwrap_or_else(PoisonError::into_inner)
}
