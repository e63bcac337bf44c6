//! Chooses the state that job commands show for a detached job when its record has no end and its host does not confirm
//! it. The state depends on what the daemon knows about that host.

use crate::jobs::control::remote::RemoteError;
use crate::jobs::records::CancelRequest;
use crate::model::job::JobState;

/// Time for a new job to reach the daemon's queue.
const QUEUE_REGISTRATION_GRACE_SECONDS: u64 = 5;

/// How long a host may be unreachable before its jobs count as lost, as with the default of `run --lost-after`.
const LOST_AFTER_SECONDS: u64 = 300;

/// What the daemon knows about the host that should list a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum HostStatus {
    /// It has sent its jobs.
    JobsReported,
    /// Its list is missing, or there is no daemon to ask.
    Unknown,
    /// It has not reported for this many seconds.
    Down(u64),
    /// The daemon does not know the host. The value is the daemon's uptime in seconds.
    NotInTable(u64),
}

pub(super) type StateWithNote = (JobState, Option<String>);

/// The state of a job that was queued on another host `age_seconds` ago, and that no daemon lists. If it should be
/// listed by now, it is *stalled*: it will not start until its queue is resumed.
pub(super) fn infer_unlisted_job_state(origin: &str, status: HostStatus, age_seconds: u64) -> StateWithNote {
    let reason = match status {
        HostStatus::Unknown => return (JobState::Waiting, Some(format!("not confirmed by {origin}"))),
        _ if age_seconds < QUEUE_REGISTRATION_GRACE_SECONDS => return (JobState::Waiting, None),
        HostStatus::JobsReported => resume_hint(origin),
        HostStatus::Down(_) => format!("{origin} is down; when it is back, run 'peermon jobs' there"),
        HostStatus::NotInTable(_) => format!("{origin} is down or in another network; run 'peermon jobs' there"),
    };
    (JobState::Stalled, Some(reason))
}

pub(super) fn resume_hint(origin: &str) -> String {
    format!("run 'peermon jobs' on {origin} to resume it")
}

/// The state of a job that has started and that no daemon lists, after asking its host has failed with `error`.
///
/// The job is presumed `lost` if the host has sent a list without it, or if the host has been down or missing from
/// the table for [`LOST_AFTER_SECONDS`] and ssh cannot reach or resolve it. Otherwise it counts as running. The
/// presumption is not recorded.
pub(super) fn infer_unconfirmed_job_state(host: &str, status: HostStatus, error: &RemoteError) -> StateWithNote {
    match status {
        HostStatus::JobsReported => {
            (JobState::Lost, Some(format!("no longer on {host}, and its result is unknown: {error}")))
        }
        HostStatus::Down(LOST_AFTER_SECONDS..) | HostStatus::NotInTable(LOST_AFTER_SECONDS..)
            if error.is_unreachable() || error.is_unknown_host() =>
        {
            (JobState::Lost, Some(format!("{host} is down")))
        }
        _ if error.is_unreachable() => (JobState::Running, Some(format!("no contact with {host}"))),
        _ => (JobState::Running, Some(format!("not confirmed by {host}: {error}"))),
    }
}

/// Adds to the note of a job that the user has cancelled and that has not ended.
pub(super) fn describe_cancel_request(request: CancelRequest, note: Option<String>) -> String {
    let description = match request {
        CancelRequest::Pending => "cancellation pending",
        CancelRequest::Refused => "its host refused the login to cancel it; run 'peermon cancel' again",
    };
    note.map_or_else(|| description.to_owned(), |note| format!("{description}; {note}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::launch::ssh::login_error::LoginError;

    #[test]
    fn old_job_missing_from_queue_is_reported_stalled() {
        for (status, age, expected) in [
            (HostStatus::JobsReported, 1, JobState::Waiting),
            (HostStatus::JobsReported, 60, JobState::Stalled),
            (HostStatus::Down(9), 60, JobState::Stalled),
            (HostStatus::NotInTable(9), 60, JobState::Stalled),
            (HostStatus::Unknown, 60, JobState::Waiting),
        ] {
            let (state, note) = infer_unlisted_job_state("login1", status, age);
            assert_eq!((state, note.is_some_and(|note| note.contains("login1"))), (expected, age > 1), "{status:?}");
        }
    }

    #[test]
    fn job_is_not_marked_lost_during_short_outage() {
        let error = |cause| RemoteError::Login { cause, message: String::new() };
        let (unreachable, denied) = (error(LoginError::Network(String::new())), error(LoginError::Denied));
        for (status, error, expected) in [
            (HostStatus::Down(LOST_AFTER_SECONDS - 1), &unreachable, JobState::Running),
            (HostStatus::Down(LOST_AFTER_SECONDS), &unreachable, JobState::Lost),
            (HostStatus::NotInTable(LOST_AFTER_SECONDS - 1), &unreachable, JobState::Running),
            (HostStatus::NotInTable(LOST_AFTER_SECONDS), &unreachable, JobState::Lost),
            (HostStatus::Unknown, &unreachable, JobState::Running),
            (HostStatus::Down(LOST_AFTER_SECONDS), &denied, JobState::Running),
            (HostStatus::NotInTable(LOST_AFTER_SECONDS), &denied, JobState::Running),
            (HostStatus::JobsReported, &denied, JobState::Lost),
        ] {
            let (state, note) = infer_unconfirmed_job_state("node3", status, error);
            assert_eq!(state, expected, "{status:?}, {error:?}");
            assert!(note.unwrap().contains("node3"));
        }
    }
}
