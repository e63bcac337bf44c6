//! Times of the day, as people type and read them.

use std::time::Duration;

use super::exit::{Exit, Failure};
use crate::facts::quantity;
use crate::os::{clock, tool};
use crate::render::one_line;

/// `date` answers at once.
const DATE_MAX: Duration = Duration::from_secs(2);

const DAY: u64 = 86_400;

/// `2h`, in seconds.
fn span(text: &str) -> Option<u64> {
    let seconds = quantity(text).filter(|seconds| *seconds >= 1.0)?;
    (!text.ends_with(|char: char| char.is_ascii_digit())).then_some(seconds as u64)
}

/// `18:00`, in seconds since 1970.
fn time(text: &str) -> Option<u64> {
    let is_time = text.len() <= 20
        && text.contains(':')
        && text.bytes().all(|byte| byte.is_ascii_digit() || b":- T".contains(&byte));
    tool::ask("date", &["-d", Some(text).filter(|_| is_time)?, "+%s"], DATE_MAX)?.trim().parse().ok()
}

/// A time that is still to come, in seconds since 1970.
pub(crate) fn to_come(text: &str) -> Result<u64, Failure> {
    let now = clock::wall_seconds();
    match span(text).map(|seconds| now + seconds).or_else(|| time(text)) {
        Some(at) if at > now => Ok(at),
        Some(at) if at + DAY > now => Ok(at + DAY),
        Some(_) | None => Err(no_time(text, "no time to come: 2h, 30m, 18:00")),
    }
}

/// How many seconds ago that was.
pub(crate) fn gone(text: &str) -> Result<u64, Failure> {
    let now = clock::wall_seconds();
    match span(text).or_else(|| time(text).map(|at| if at > now { (now + DAY).saturating_sub(at) } else { now - at })) {
        Some(ago) if ago <= DAY => Ok(ago),
        Some(_) | None => Err(no_time(text, "no time of the last day: 2h, 30m, 03:10")),
    }
}

fn no_time(text: &str, what: &str) -> Failure {
    Failure::new(Exit::Usage, format_args!("'{}' is {what}", one_line(text)), "s, m and h stand behind a number")
}

/// As `date` has it here.
pub(crate) fn shown(at: u64) -> String {
    let said = tool::ask("date", &["-d", &format!("@{at}"), "+%Y-%m-%dT%H:%M"], DATE_MAX);
    said.map_or_else(|| format!("@{at}"), |said| said.trim().to_owned())
}

/// Says when something was, as a time of this place's day.
pub(crate) fn clock_here() -> impl Fn(u64) -> String {
    let said = tool::ask("date", &["+%z"], DATE_MAX).unwrap_or_default();
    let minutes = |text: &str| text.parse::<i64>().ok().map(|number| number / 100 * 60 + number % 100);
    let (here, now) = (minutes(said.trim()).unwrap_or(0) * 60, clock::wall_seconds());
    move |ago| {
        let at = now.saturating_sub(ago).saturating_add_signed(here) % DAY;
        format!("{:02}:{:02}:{:02}", at / 3_600, at / 60 % 60, at % 60)
    }
}
