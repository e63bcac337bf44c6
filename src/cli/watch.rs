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
pub struct Picture {
    /// For stdout.
    pub text: String,
    /// The output of `--explain`, for stderr.
    pub explanation: String,
    /// Warnings for stderr.
    pub warnings: Vec<String>,
    /// The error to report if the result is incomplete. The text is still printed.
    pub shortfall: Option<Failure>,
}

/// The assumed height of a terminal whose size is unknown.
const HEIGHT_DEFAULT: usize = 24;

/// Prints one result.
pub fn once(look: impl Fn() -> Result<Picture, Failure>, console: &Console) -> Result<Exit, Failure> {
    let picture = look()?;
    picture.warnings.iter().for_each(|warning| console.warn(warning));
    console.explain(&picture.explanation);
    console.print(&picture.text)?;
    picture.shortfall.map_or(Ok(Exit::Done), Err)
}

/// Prints a result every `pause` until interrupted. Only a failure of the first query is fatal.
pub fn for_ever(
    look: impl Fn() -> Result<Picture, Failure>,
    pause: Duration,
    console: &Console,
) -> Result<Exit, Failure> {
    let mut screen = Screen::of(console);
    screen.show(look()?, console)?;
    loop {
        thread::sleep(pause);
        match look() {
            Ok(picture) => screen.show(picture, console)?,
            Err(failure) => screen.fail(failure, console)?,
        }
    }
}

/// Replaces the file at `path` atomically whenever the result changes. An empty result leaves it as it is.
pub fn into_file(
    look: impl Fn() -> Result<Picture, Failure>,
    pause: Option<Duration>,
    path: &Path,
    console: &Console,
) -> Result<Exit, Failure> {
    let (mut written, mut screen) = (String::new(), Screen { is_terminal: false, ..Screen::of(console) });
    let mut was_answered = false;
    loop {
        let picture = look().or_else(|failure| match pause {
            // After the first result, wait for the daemon to return.
            Some(_) if was_answered => Ok(Picture { shortfall: Some(failure), ..Picture::default() }),
            _ => Err(failure),
        })?;
        was_answered = true;
        if !picture.text.is_empty() && picture.text != written {
            atomic_file::replace(path, &picture.text).map_err(|error| {
                let what = format!("cannot write {} ({error})", path.display());
                Failure::new(Exit::Failed, what, "check that the directory exists, is writable and has free space")
            })?;
            written = picture.text;
        }
        match pause {
            Some(pause) => {
                screen.say(picture.warnings, picture.shortfall, console);
                thread::sleep(pause);
            }
            None => {
                picture.warnings.iter().for_each(|warning| console.warn(warning));
                return picture.shortfall.map_or(Ok(Exit::Done), Err);
            }
        }
    }
}

/// The state of a repeating display.
#[derive(Debug)]
pub(crate) struct Screen {
    is_terminal: bool,
    /// The last diagnostics written to stderr, so that a refresh does not repeat them.
    said: Vec<String>,
    is_first: bool,
}

impl Screen {
    /// Creates an empty display.
    pub fn of(console: &Console) -> Self {
        Self { is_terminal: console.is_terminal(), said: Vec::new(), is_first: true }
    }

    fn show(&mut self, picture: Picture, console: &Console) -> Result<(), Failure> {
        let Picture { text, explanation, warnings, shortfall } = picture;
        if self.is_terminal {
            let mut notes = warnings;
            notes.extend(shortfall.map(|failure| failure.what));
            self.draw(&(explanation + &text), &notes, console)
        } else {
            self.say(warnings, shortfall, console);
            console.explain(&explanation);
            console.print(&text)
        }
    }

    fn fail(&mut self, failure: Failure, console: &Console) -> Result<(), Failure> {
        if self.is_terminal {
            self.draw("", &[failure.what, failure.hint], console)
        } else {
            self.say(Vec::new(), Some(failure), console);
            Ok(())
        }
    }

    fn say(&mut self, warnings: Vec<String>, failure: Option<Failure>, console: &Console) {
        let mut words = warnings.clone();
        words.extend(failure.iter().map(|failure| failure.what.clone()));
        if words != self.said {
            warnings.iter().for_each(|warning| console.warn(warning));
            failure.iter().for_each(|failure| console.fail(failure));
            self.said = words;
        }
    }

    /// Redraws the terminal without flicker. The text is cut to fit; `notes` are always visible.
    pub fn draw(&mut self, text: &str, notes: &[String], console: &Console) -> Result<(), Failure> {
        let height = terminal_size().map_or(HEIGHT_DEFAULT, |(_, Height(rows))| rows.into());
        let frame = frame(text, notes, height);
        let clear = if std::mem::replace(&mut self.is_first, false) { "\x1b[2J" } else { "" };
        console.print(&format!("{clear}{frame}"))
    }
}

/// Renders one frame for a terminal of `height` lines.
fn frame(text: &str, notes: &[String], height: usize) -> String {
    let lines: Vec<&str> = text.lines().collect();
    // The last line stays free for the cursor.
    let room = height.saturating_sub(1 + notes.len()).max(1);
    let shown = if lines.len() > room { room - 1 } else { lines.len() };
    let hidden = lines.len() - shown;
    let mut frame = "\x1b[H\x1b[?7l".to_owned();
    let mut line = |line: &str| write!(frame, "{line}\x1b[K\r\n").expect("writing to a String cannot fail");
    lines[..shown].iter().for_each(|text| line(text));
    if hidden > 0 {
        line(&format!("({hidden} more)"));
    }
    notes.iter().for_each(|note| line(note));
    frame + "\x1b[J\x1b[?7h"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check_frame(text: &str, notes: &[&str], height: usize, expected: &[&str]) {
        let notes: Vec<String> = notes.iter().map(ToString::to_string).collect();
        let drawn = frame(text, &notes, height);
        let inside = drawn.strip_prefix("\x1b[H\x1b[?7l").unwrap().strip_suffix("\x1b[J\x1b[?7h").unwrap();
        let lines: Vec<&str> = inside.split_terminator("\x1b[K\r\n").collect();
        assert_eq!(lines, expected);
        assert!(lines.len() < height.max(3 + notes.len()), "the cursor has a line of its own");
    }

    #[test]
    fn a_picture_never_is_higher_than_the_terminal_and_says_what_is_hidden() {
        check_frame("a\nb\nc\n", &[], 24, &["a", "b", "c"]);
        check_frame("a\nb\nc\n", &[], 4, &["a", "b", "c"]);
        check_frame("a\nb\nc\nd\n", &[], 4, &["a", "b", "(2 more)"]);
        check_frame("a\nb\nc\n", &["note"], 4, &["a", "(2 more)", "note"]);
        check_frame("", &["gone"], 24, &["gone"]);
        check_frame("a\nb\n", &["note"], 1, &["(2 more)", "note"]);
    }
}
