//! Lets `peermon demo`, which runs under one account, submit jobs in the names of simulated users.

use std::env;
use std::os::unix::process::parent_id;
use std::sync::LazyLock;

use super::command::{ReservationCall, ReservationOperation};
use crate::model::reservation::QueueRequest;

/// The simulated users, separated by commas. Only the demo sets it, for the daemons that it starts.
pub const DEMO_USERS_VAR: &str = "PEERMON_DEMO_USERS";

/// Their uids start here, in a range that systemd keeps free of accounts.
pub const FIRST_DEMO_UID: u32 = 1 << 31;

static DEMO_USER_NAMES: LazyLock<Vec<String>> =
    LazyLock::new(|| env::var(DEMO_USERS_VAR).iter().flat_map(|names| names.split(',')).map(str::to_owned).collect());

/// The simulated user to whom a reservation request is attributed. `None` unless the request names a job and comes from
/// this daemon's parent process, which is the demo. The job's id modulo the number of users selects the user.
pub(super) fn simulated_uid(call: &ReservationCall) -> Option<u32> {
    if DEMO_USER_NAMES.is_empty() || call.client.process != u64::from(parent_id()) {
        return None;
    }
    let id = match &call.operation {
        ReservationOperation::Queue(QueueRequest::Hold(_, job, _)) => job.id,
        ReservationOperation::Queue(QueueRequest::Wait(_, job, _) | QueueRequest::Claim(_, _, job, _)) => job.id,
        _ => return None,
    };
    Some(FIRST_DEMO_UID + (id.as_u64() % DEMO_USER_NAMES.len() as u64) as u32)
}

/// The name of a simulated user.
pub(super) fn name(uid: u32) -> Option<String> {
    DEMO_USER_NAMES.get(uid.checked_sub(FIRST_DEMO_UID)? as usize).cloned()
}
