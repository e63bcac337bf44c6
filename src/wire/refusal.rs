//! The refusals that clients tell apart. A refusal has no code on the wire, so these texts are part of the protocol.
//! The daemon and the client both take them from here.

/// If the refusal of a drain request starts with this text, the change took effect but could not be saved, and a
/// restart will undo it.
pub const DRAIN_NOT_SAVED_MESSAGE: &str = "it is so until the daemon ends, and not remembered";

pub(crate) const HISTORY_DISABLED_MESSAGE: &str = "history is disabled ([history] hours = 0)";

pub(crate) const NEEDS_PRIVILEGE_MESSAGE: &str =
    "only root, the daemon's own user and group peermon-admin may drain or undrain this host";

/// The owner's user id follows.
pub(crate) const PRIVATE_DAEMON_PREFIX: &str = "the private daemon of user ";

/// The type's number follows.
pub(super) const UNKNOWN_FRAME_PREFIX: &str = "unknown frame type ";

/// Why a daemon refused a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Refusal {
    /// The daemon does not know the request type.
    UnsupportedRequest,
    HistoryDisabled,
    /// Only an administrator or the daemon's own user may make the request.
    NeedsPrivilege,
    /// The drain has changed, but the daemon could not write it to disk.
    DrainNotSaved,
    /// The daemon belongs to another user, who does not share it with this one.
    PrivateDaemon {
        owner_uid: u32,
    },
    Other,
}

impl Refusal {
    pub(crate) fn classify(reason: &str) -> Self {
        match reason {
            HISTORY_DISABLED_MESSAGE => Self::HistoryDisabled,
            NEEDS_PRIVILEGE_MESSAGE => Self::NeedsPrivilege,
            _ if reason.starts_with(DRAIN_NOT_SAVED_MESSAGE) => Self::DrainNotSaved,
            _ if reason.starts_with(UNKNOWN_FRAME_PREFIX) => Self::UnsupportedRequest,
            _ => parse_owner_uid(reason).map_or(Self::Other, |owner_uid| Self::PrivateDaemon { owner_uid }),
        }
    }
}

fn parse_owner_uid(reason: &str) -> Option<u32> {
    let (uid, _) = reason.strip_prefix(PRIVATE_DAEMON_PREFIX)?.split_once(' ')?;
    uid.parse().ok()
}
