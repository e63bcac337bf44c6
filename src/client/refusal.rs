//! Classifies a daemon's refusals by the start of their text.
//!
//! A refusal has no error code, and [`ClientError`] is a released type that cannot get another variant. These prefixes
//! are therefore part of the protocol.

use super::{ClientError, DRAIN_NOT_SAVED_MESSAGE};

/// How the error for a full queue begins.
pub(super) const QUEUE_FULL_PREFIX: &str = "too many waiting jobs";

/// How the refusal of another user's private daemon begins. The owner's user id follows.
const PRIVATE_DAEMON_PREFIX: &str = "the private daemon of user ";

const REFUSALS_BY_PREFIX: [(&str, Refusal); 5] = [
    ("unknown frame type ", Refusal::UnsupportedRequest),
    ("history is disabled", Refusal::HistoryDisabled),
    ("only root, ", Refusal::NeedsPrivilege),
    (DRAIN_NOT_SAVED_MESSAGE, Refusal::DrainNotSaved),
    (QUEUE_FULL_PREFIX, Refusal::QueueFull),
];

/// Why a daemon refused a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Refusal {
    /// The daemon is too old to know the request type.
    UnsupportedRequest,
    HistoryDisabled,
    /// Only an administrator or the daemon's own user may make the request.
    NeedsPrivilege,
    /// The drain has changed, but the daemon could not write it to disk.
    DrainNotSaved,
    QueueFull,
    /// The daemon belongs to another user, who does not share it with this one.
    PrivateDaemon {
        owner_uid: u32,
    },
    Other,
}

impl Refusal {
    pub(crate) fn classify(reason: &str) -> Self {
        if let Some(owner_uid) = parse_owner_uid(reason) {
            return Self::PrivateDaemon { owner_uid };
        }
        let entry = REFUSALS_BY_PREFIX.into_iter().find(|(prefix, _)| reason.starts_with(prefix));
        entry.map_or(Self::Other, |(_, refusal)| refusal)
    }
}

fn parse_owner_uid(reason: &str) -> Option<u32> {
    let rest = reason.strip_prefix(PRIVATE_DAEMON_PREFIX)?;
    let (uid, _) = rest.split_once(' ')?;
    uid.parse().ok()
}

impl ClientError {
    /// Why the daemon refused the request, or `None` for any other error.
    pub(crate) fn refusal(&self) -> Option<Refusal> {
        let Self::Refused(reason) = self else { return None };
        Some(Refusal::classify(reason))
    }

    /// Whether an older daemon refused a request because it does not know that request type.
    pub(crate) fn is_unsupported_request(&self) -> bool {
        self.refusal() == Some(Refusal::UnsupportedRequest)
    }

    /// Whether the user already has as many waiting jobs as the daemon accepts.
    pub(crate) fn is_queue_full(&self) -> bool {
        self.refusal() == Some(Refusal::QueueFull)
    }
}
