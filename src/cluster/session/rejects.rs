//! The reasons for rejecting a datagram, each with a counter and its last sender.

use std::net::IpAddr;

use crate::model::RejectCount;

/// Why a datagram was rejected, in the order of the checks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum RejectReason {
    /// It was queued in the socket too long and was not processed.
    Late,
    /// The sender's address is not in valid_ips.
    Address,
    /// Wrong magic, length or kind: another program, or noise.
    NotPeermon,
    /// A wire version above ours.
    NewerVersion,
    /// A wire version below ours.
    OlderVersion,
    /// It is encrypted with a key that is not in our keyring.
    UnknownKey,
    /// It comes from this host's own session: a hello to itself, a reflected datagram or a clone.
    OwnSession,
    /// Its counter was already seen in that session, or is too old to check.
    Replay,
    /// Authentication failed.
    DecryptionFailed,
    /// An unsolicited or late welcome.
    UnsolicitedWelcome,
    /// A member exceeded its rate limit.
    MemberRateLimit,
    /// Non-members at one address exceeded their rate limit.
    NonMemberRateLimit,
    /// One address sent too many hellos.
    HelloRateLimit,
    /// The session is unknown and the session table is full. This host is about to start a new session.
    SessionTableFull,
    /// A peer reports a counter in this host's session that this host has not reached.
    SessionUsedElsewhere,
    /// It was decrypted but contains a forged record. Its other records are accepted.
    Forged,
    /// It was decrypted but is not a valid message.
    Malformed,
    /// It was decrypted but has a message type that this version does not know.
    UnknownMessageType,
}

impl RejectReason {
    /// All reasons, in the order in which they are checked.
    pub const ALL: [Self; 18] = [
        Self::Late,
        Self::Address,
        Self::NotPeermon,
        Self::NewerVersion,
        Self::OlderVersion,
        Self::UnknownKey,
        Self::OwnSession,
        Self::Replay,
        Self::DecryptionFailed,
        Self::UnsolicitedWelcome,
        Self::MemberRateLimit,
        Self::NonMemberRateLimit,
        Self::HelloRateLimit,
        Self::SessionTableFull,
        Self::SessionUsedElsewhere,
        Self::Forged,
        Self::Malformed,
        Self::UnknownMessageType,
    ];

    /// Whether the sender appears to have another key, network name or wire version.
    pub(crate) fn is_incompatibility(self) -> bool {
        matches!(self, Self::UnknownKey | Self::DecryptionFailed | Self::NewerVersion | Self::OlderVersion)
    }

    /// The stable name in `--status` and its JSON.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Late => "late",
            Self::Address => "address",
            Self::NotPeermon => "not_ours",
            Self::NewerVersion => "newer_version",
            Self::OlderVersion => "older_version",
            Self::UnknownKey => "unknown_key",
            Self::OwnSession => "own_session",
            Self::Replay => "replay",
            Self::DecryptionFailed => "does_not_open",
            Self::UnsolicitedWelcome => "unasked_welcome",
            Self::MemberRateLimit => "member_budget",
            Self::NonMemberRateLimit => "stranger_budget",
            Self::HelloRateLimit => "hello_budget",
            Self::SessionTableFull => "crowded",
            Self::SessionUsedElsewhere => "overtaken",
            Self::Forged => "forged",
            Self::Malformed => "malformed",
            Self::UnknownMessageType => "newer_message",
        }
    }

    /// Looks up a reason by name.
    #[must_use]
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|reason| reason.as_str() == name)
    }

    /// The explanation shown by `--status`.
    #[must_use]
    pub const fn explanation(self) -> &'static str {
        match self {
            Self::Late => "queued for over a second because this host was overloaded or suspended",
            Self::Address => "the sender's address is not in valid_ips",
            Self::NotPeermon => "not a peermon datagram; another program may be using this port",
            Self::OlderVersion => "sent by an older peermon (wire version 1); upgrade that host",
            Self::NewerVersion => "sent by a newer peermon with an incompatible protocol; upgrade this host",
            Self::UnknownKey => "encrypted with a key that this host does not have, or only one side has a key",
            Self::OwnSession => "sent by this host (it is in its own seed list) or by a clone of it",
            Self::Replay => "duplicated by the network or replayed",
            Self::DecryptionFailed => {
                "decryption failed: another network name, sent before this daemon restarted, or corrupted"
            }
            Self::UnsolicitedWelcome => "unsolicited or late handshake response",
            Self::MemberRateLimit => "a member exceeded its rate limit",
            Self::NonMemberRateLimit => "unverified hosts at one address exceeded their rate limit",
            Self::HelloRateLimit => "too many handshakes from one address",
            Self::SessionTableFull => "the session table is full; this host is starting a new session",
            Self::SessionUsedElsewhere => {
                "a clone or another key holder is using this host's session; starting a new one"
            }
            Self::Forged => "a key holder forged or altered another host's record",
            Self::Malformed => "invalid message from a faulty or malicious key holder",
            Self::UnknownMessageType => "unknown message type, sent by a newer peermon",
        }
    }
}

/// The count for each reason.
#[derive(Clone, Debug, Default)]
pub(super) struct RejectCounters {
    counts: [RejectStats; RejectReason::ALL.len()],
}

#[derive(Clone, Copy, Debug, Default)]
struct RejectStats {
    count: u64,
    last_sender: Option<IpAddr>,
}

impl RejectCounters {
    pub fn record(&mut self, reason: RejectReason, sender: IpAddr) {
        let stats = &mut self.counts[reason as usize];
        stats.count = stats.count.saturating_add(1);
        stats.last_sender = Some(sender);
    }

    /// The reasons that occurred, most frequent first.
    pub fn list(&self) -> Vec<RejectCount> {
        let nonzero_counts = RejectReason::ALL.into_iter().zip(&self.counts).filter(|(_, stats)| stats.count > 0);
        let mut list: Vec<RejectCount> = nonzero_counts
            .map(|(reason, stats)| RejectCount {
                reason: reason.as_str().to_owned(),
                count: stats.count,
                last_sender: stats.last_sender,
            })
            .collect();
        list.sort_by_key(|reject| std::cmp::Reverse(reject.count));
        list
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reject_reason_names_are_unique_and_round_trip() {
        for (index, reason) in RejectReason::ALL.into_iter().enumerate() {
            assert_eq!(reason as usize, index);
            assert_eq!(RejectReason::from_name(reason.as_str()), Some(reason));
            assert!(reason.as_str().bytes().all(|byte| byte.is_ascii_lowercase() || byte == b'_'));
            assert!(!reason.explanation().is_empty());
        }
        assert_eq!(RejectReason::from_name("bad luck"), None);
    }

    #[test]
    fn reject_counts_sort_by_frequency_and_never_overflow() {
        let sender = |host| IpAddr::from([192, 0, 2, host]);
        let mut rejects = RejectCounters::default();
        rejects.record(RejectReason::Replay, sender(1));
        rejects.record(RejectReason::NotPeermon, sender(2));
        rejects.record(RejectReason::NotPeermon, sender(3));
        let listed: Vec<_> =
            rejects.list().into_iter().map(|reject| (reject.reason, reject.count, reject.last_sender)).collect();
        let expected = [("not_ours", 2, sender(3)), ("replay", 1, sender(1))];
        assert_eq!(listed, expected.map(|(reason, count, last)| (reason.to_owned(), count, Some(last))));
        rejects.counts[RejectReason::Replay as usize].count = u64::MAX;
        rejects.record(RejectReason::Replay, sender(1));
        assert_eq!(rejects.list()[0].count, u64::MAX);
    }
}
