//! Finds the best host whose sshd really answers, by waiting for its greeting (the *banner*).
//!
//! The ordinary probe settles for a silent connection if it finds nothing better. A choice that later logins will keep
//! must not, because it would tie the user to a hung sshd.

use std::net::TcpStream;
use std::thread;
use std::time::{Duration, Instant};

use super::candidates::report_retry;
use crate::cli::console::Console;
use crate::model::HostView;
use crate::os::net::probe::{self, ProbeResult, ProbeSummary, ProbeTarget};

/// Extra time for a busy sshd to send its banner.
const BANNER_TIMEOUT: Duration = Duration::from_secs(4);

/// A sole candidate is retried for this long, which covers a restart of sshd.
const RETRY_TIMEOUT: Duration = Duration::from_secs(2);
const RETRY_INTERVAL: Duration = Duration::from_millis(200);

/// Probes `hosts` in order. A returned connection is in blocking mode, and its banner is unread.
pub(crate) fn first_host_with_ssh_banner(
    hosts: &[&HostView],
    mut target: impl FnMut(usize) -> ProbeTarget,
    console: &Console,
) -> ProbeSummary {
    let start = Instant::now();
    let mut results = Vec::new();
    // Each pass runs the ordinary probe on the hosts that have no result yet.
    while results.len() < hosts.len() {
        let tried_count = results.len();
        let rest = &hosts[tried_count..];
        let outcome = probe::find_first_responsive(
            rest.len(),
            |index| target(tried_count + index),
            |partial_results| report_retry(rest, partial_results, console),
        );

        let should_retry_single_host =
            hosts.len() == 1 && matches!(outcome.results[0], ProbeResult::Refused | ProbeResult::TimedOut);
        if should_retry_single_host && start.elapsed() < RETRY_TIMEOUT {
            thread::sleep(RETRY_INTERVAL);
            continue;
        }

        // No connection means that every host failed, or that one was chosen without a probe. Either result is final.
        if outcome.connection.as_ref().is_none_or(has_banner) {
            results.extend(outcome.results);
            return ProbeSummary { results, connection: outcome.connection };
        }

        // The chosen host stayed silent, so count it as failed.
        let failed = outcome.results.into_iter().take_while(|result| *result != ProbeResult::NotTried);
        results.extend(failed.map(|result| if result == ProbeResult::Chosen { ProbeResult::NoBanner } else { result }));
    }
    ProbeSummary { results, connection: None }
}

fn has_banner(connection: &TcpStream) -> bool {
    let mut prefix = [0; 4];
    let length = connection
        .set_nonblocking(false)
        .and_then(|()| connection.set_read_timeout(Some(BANNER_TIMEOUT)))
        .and_then(|()| connection.peek(&mut prefix));
    length.is_ok_and(|length| length > 0 && b"SSH-".starts_with(&prefix[..length]))
        && connection.set_read_timeout(None).is_ok()
}
