//! A probe that accepts only a host that has sent its ssh banner.
//!
//! The ordinary probe settles for a silent connection if it finds nothing better. A sticky choice must not, because it
//! would tie the user to a hung sshd.

use std::net::TcpStream;
use std::thread;
use std::time::{Duration, Instant};

use super::candidates::report_retry;
use crate::cli::console::Console;
use crate::model::HostView;
use crate::os::net::probe::{self, ProbeOutcome, ProbeResult, ProbeTarget};

/// Extra time for a busy sshd to send its banner.
const BANNER_TIMEOUT: Duration = Duration::from_secs(4);

/// A sole candidate is retried for this long, which covers a lost packet or a restart of sshd.
const RETRY_SPAN: Duration = Duration::from_secs(2);
const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// Probes `hosts` in order. A returned connection is in blocking mode, and its banner is unread.
pub(crate) fn first(
    hosts: &[&HostView],
    mut target: impl FnMut(usize) -> ProbeTarget,
    console: &Console,
) -> ProbeOutcome {
    let start = Instant::now();
    let mut answers = Vec::new();
    while answers.len() < hosts.len() {
        let tried = answers.len();
        let rest = &hosts[tried..];
        let outcome = probe::first_to_greet(
            rest.len(),
            |index| target(tried + index),
            |found| report_retry(rest, found, console),
        );
        let may_recover = hosts.len() == 1 && matches!(outcome.answers[0], ProbeResult::Refused | ProbeResult::Silent);
        if may_recover && start.elapsed() < RETRY_SPAN {
            thread::sleep(RETRY_PAUSE);
            continue;
        }
        if outcome.connection.as_ref().is_none_or(has_banner) {
            answers.extend(outcome.answers);
            return ProbeOutcome { answers, connection: outcome.connection };
        }
        let failed = outcome.answers.into_iter().take_while(|answer| *answer != ProbeResult::NotTried);
        answers.extend(failed.map(|answer| if answer == ProbeResult::Taken { ProbeResult::HoldsBack } else { answer }));
    }
    ProbeOutcome { answers, connection: None }
}

fn has_banner(connection: &TcpStream) -> bool {
    let mut start = [0; 4];
    let length = connection
        .set_nonblocking(false)
        .and_then(|()| connection.set_read_timeout(Some(BANNER_TIMEOUT)))
        .and_then(|()| connection.peek(&mut start));
    length.is_ok_and(|length| length > 0 && b"SSH-".starts_with(&start[..length]))
        && connection.set_read_timeout(None).is_ok()
}
