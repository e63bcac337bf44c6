//! Keeps a Kerberos ticket for waiting jobs, which may have to log in after their user has logged out.
//!
//! The queue's background process, the runner, copies the ticket of the command that starts it. Later commands refresh
//! the copy.

use std::io;
use std::path::Path;

use super::Submission;
use super::logins::LoginHistory;
use super::queue::Queue;
use crate::cli::console::Console;
use crate::cli::render::units::format_duration;
use crate::jobs::kerberos::{self, TicketCopy};
use crate::jobs::records::HostProcess;
use crate::os::clock;
use crate::os::kerberos::KerberosTicket;

/// Gives this process's ticket to the runner, if both exist. Without `adds_jobs`, it only updates an existing copy.
pub(super) fn pass_ticket_to_runner(queue: &Queue, adds_jobs: bool, console: &Console) {
    let pass = || -> io::Result<()> {
        let Some(ticket) = KerberosTicket::try_current()?.filter(KerberosTicket::is_valid) else { return Ok(()) };
        let Some(runner) = queue.runner().filter(|runner| runner.is_running() == Some(true)) else { return Ok(()) };
        let old = TicketCopy::new(&runner, &ticket.principal).ticket();
        // `keep_ticket` returns false if the settings forbid copies.
        if (adds_jobs || old.is_some())
            && kerberos::keep_ticket(&ticket, &runner)?
            && old.is_some_and(|old| !old.is_valid())
        {
            console.info("the Kerberos ticket of your waiting jobs had expired; they now use your current one");
        }
        Ok(())
    };

    if let Err(error) = pass()
        && (adds_jobs || queue.has_runner())
        && let Some(warning) = kerberos::describe_failure(&error)
    {
        warn_once(queue, console, &warning, &format!("{warning}; jobs that need it will stall when you log out"));
    }
}

/// Warns if the job's ticket would expire before its time limit, even if it started now.
pub(super) fn check_ticket_lifetime(submission: &Submission, queue: &Queue, console: &Console) {
    let Some(ticket) = &submission.kerberos_ticket else { return };
    let is_renewed = kerberos::is_copying_allowed().unwrap_or(false);
    let end = if is_renewed { ticket.renewable_until } else { ticket.expires_at };
    let remaining = end.saturating_sub(clock::wall_seconds());
    let limit = submission.record.time_limit_seconds;

    let warning = if !ticket.is_valid() {
        "your Kerberos ticket has expired; if the job needs it, run 'kinit'".to_owned()
    } else if limit.is_some_and(|limit| remaining < u64::from(limit)) {
        let remaining = format_duration(remaining);
        let option = if is_renewed { "-r" } else { "-l" };
        format!(
            "your Kerberos ticket can last only {remaining}, which is less than --time; \
             if the job needs it, get a longer one with 'kinit {option} DURATION' and submit again"
        )
    } else {
        return;
    };
    warn_once(queue, console, &format!("{:?}", (ticket, ticket.is_valid(), limit)), &warning);
}

/// Chooses the ticket cache with which the runner's child processes log in for a job, in this order:
///
/// 1. The runner's copy, if there is one.
/// 2. The cache of the command that last resumed jobs, if it has a valid ticket for the job's principal and the
///    submitter's cache does not.
/// 3. The submitter's cache.
pub(super) fn cache_for_launch(submission: &Submission, history: &LoginHistory) -> Option<String> {
    let latest = history.latest_kerberos_cache();
    // A job that was submitted without a ticket adopts that of the command that last resumed jobs.
    let Some(original) = submission.kerberos_ticket.clone().or_else(|| KerberosTicket::in_cache(latest.as_ref()?))
    else {
        // No ticket is readable, perhaps because klist is missing. Use the cache only if it is an existing file.
        return latest.filter(|cache| Path::new(cache.trim_start_matches("FILE:")).exists());
    };

    TicketCopy::new(&HostProcess::this_process().ok()?, &original.principal).cache().or_else(|| {
        let is_usable = |cache: &String| {
            KerberosTicket::in_cache(cache)
                .is_some_and(|ticket| ticket.is_valid() && ticket.principal == original.principal)
        };
        latest.filter(|latest| !is_usable(&original.cache) && is_usable(latest)).or(Some(original.cache))
    })
}

/// Warns about each `topic` once in ten minutes, so that a loop of submissions gets one warning. The topic is stored as
/// a passed login check, only because those expire after that time (or at a refused login).
fn warn_once(queue: &Queue, console: &Console, topic: &str, warning: &str) {
    let history = LoginHistory::for_queue(queue);
    if !history.has_check_passed_recently(&topic) {
        history.record_passed_check(&topic);
        console.warn(warning);
    }
}
