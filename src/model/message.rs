//! Decoded gossip messages and their addressing.
//!
//! A *record* is one unit of gossip about a host, such as its report of metrics or its metadata, which variant names
//! call its *card*. In a large network, a host hands its records to one *relay* in each group of hosts, and the relay
//! sends them to its group. *Anti-entropy* repairs losses by comparing digests. See `docs/internals/gossip.md`.

use std::net::SocketAddr;

use super::claim::{DetailedAnswer, DetailedClaim, RequestId};
use super::history::BackfillMessage;
use super::job_list::JobListMessage;
use super::node::{NodeId, PublicKey, SessionId, Version};
use super::record::Record;
use super::time::{Age, Aged, Timestamp};

/// The version of a host's record that the sender holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct KnownVersion {
    /// The host.
    pub id: NodeId,
    /// The newest version held, or [`Version::default`] if there is none.
    pub version: Version,
}

/// How long a relay may delay records in order to batch them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Urgency {
    /// A quarter of an interval: ordinary reports.
    Routine,
    /// A tenth of a second: metadata, departures, suspicions, refutations and significant changes.
    Urgent,
}

/// Asks the receiver to probe a host that does not answer the sender, as in SWIM.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Inquiry {
    /// Returned in the verdict.
    pub token: u32,
    /// The host to probe. The receiver takes the address from its own table.
    pub suspect: NodeId,
    /// The time since the sender began to ping the suspect. Only contact within that time shows that the suspect is
    /// alive. It must not be zero, which on the wire marks a [`Message::RequestPing`].
    pub silence: Age,
}

/// The answer to an [`Inquiry`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Verdict {
    /// The suspect was heard directly within [`Inquiry::silence`].
    Alive,
    /// The suspect did not answer a direct probe.
    Silent,
}

/// A message between daemons, encrypted and authenticated for a known session.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Message {
    /// Dissemination, first hop: records that the receiver forwards to its group. They are the sender's own, except
    /// that a host retracts its suspicion of another by sending the suspect's report.
    Handover {
        /// The length of the id prefix that defines a group. With 48, each host is its own group.
        bits: u8,
        /// How long the relay may delay the records.
        urgency: Urgency,
        /// The records to forward.
        records: Vec<Aged<Record>>,
    },
    /// Dissemination, second hop: records that are stored but not forwarded.
    Bundle {
        /// The relayed records.
        records: Vec<Aged<Record>>,
    },
    /// The reply to [`Message::Look`], [`Message::AskCards`] and [`Message::WantCards`]. Its records are stored but not
    /// forwarded.
    Found {
        /// The requested records.
        records: Vec<Aged<Record>>,
    },
    /// A request for newer versions of stale reports.
    Look {
        /// The versions that the sender holds.
        known: Vec<KnownVersion>,
    },
    /// Anti-entropy: a digest of all host metadata. The reply is [`Message::Buckets`] if the digests differ, or
    /// [`Message::Agree`] if they match and `confirm` is set.
    CardHash {
        /// The digest.
        hash: u64,
        /// Requests a reply even if the digests match. A joining host counts these confirmations.
        confirm: bool,
    },
    /// Anti-entropy: the digests match.
    Agree,
    /// Anti-entropy: the sender is overloaded; try another peer.
    Busy,
    /// Anti-entropy: a digest for each of the [`Message::BUCKETS`] buckets of host metadata.
    Buckets {
        /// In bucket order.
        hashes: Vec<u32>,
    },
    /// Anti-entropy: a request for newer or missing metadata in an inclusive id range. It cannot be split across
    /// datagrams, so it lists at most [`Message::REQUESTED_HOSTS_MAX`] hosts.
    AskCards {
        /// The first id of the range.
        from: NodeId,
        /// The last id of the range.
        to: NodeId,
        /// The versions that the sender holds in the range. [`Version::MAX`] excludes a host.
        known: Vec<KnownVersion>,
    },
    /// A request for the metadata of specific hosts.
    WantCards {
        /// The hosts.
        ids: Vec<NodeId>,
    },
    /// A keep-alive, sent when there is no other traffic.
    Heartbeat,
    /// A direct probe.
    Ping {
        /// Returned in the pong.
        token: u32,
    },
    /// The reply to a direct probe.
    Pong {
        /// The token of the ping.
        token: u32,
    },
    /// A request for an indirect probe.
    Inquire(Inquiry),
    /// Asks the receiver to ping a host.
    ///
    /// The sender names itself to test whether pings reach it. It names another host to report a broken link: the
    /// sender hears both hosts, but `target` does not hear the receiver.
    RequestPing {
        /// The token of the pings, if the sender names itself.
        token: u32,
        /// The host to ping.
        target: NodeId,
    },
    /// The reply to [`Message::Inquire`].
    Answer {
        /// The token of the inquiry.
        token: u32,
        /// The result of the probe.
        verdict: Verdict,
    },
    /// Informs the receiver that the sender holds a newer version of the receiver's record than the one it sent.
    YourVersion {
        /// The version of the receiver's report or departure that the sender holds.
        version: Version,
    },
    /// Tells a waiter that was refused to ask again now.
    WakeUp(RequestId),
    /// History backfill.
    Past(BackfillMessage),
    /// Requests to reserve resources for jobs. Sent only to hosts that advertise fair queueing.
    DetailedClaims(Vec<DetailedClaim>),
    /// The reply to [`Message::DetailedClaims`].
    DetailedAnswers(Vec<DetailedAnswer>),
    /// The job list protocol. Sent only to hosts that advertise fair queueing.
    JobList(JobListMessage),
}

impl Message {
    /// The number of metadata buckets: all digests fit in one datagram, and one change affects a 64th of the table.
    pub const BUCKETS: usize = 64;

    /// The maximum number of entries in [`Message::AskCards`]. At about 20 bytes each, they fit the smallest datagram.
    pub const REQUESTED_HOSTS_MAX: usize = 40;

    /// Estimates the memory that the message uses while queued, in bytes.
    #[must_use]
    pub fn memory_usage(&self) -> usize {
        let record_size = |record: &Aged<Record>| {
            let boxed_size =
                if matches!(record.value, Record::Card(_)) { size_of::<super::metadata::HostMetadata>() } else { 0 };
            size_of::<Aged<Record>>() + boxed_size + record.value.wire_bytes()
        };
        let payload_size = match self {
            Self::Past(backfill) => backfill.as_bytes().len(),
            Self::DetailedClaims(claims) => size_of_val(claims.as_slice()),
            Self::DetailedAnswers(answers) => size_of_val(answers.as_slice()),
            Self::JobList(JobListMessage::Reply(chunk)) => chunk.bytes.len(),
            _ => 0,
        };

        size_of::<Self>() + payload_size + self.records().iter().map(record_size).sum::<usize>()
    }

    /// Returns the records that the message carries, if any.
    #[must_use]
    pub fn records(&self) -> &[Aged<Record>] {
        match self {
            Self::Handover { records, .. } | Self::Bundle { records } | Self::Found { records } => records,
            Self::Look { .. }
            | Self::CardHash { .. }
            | Self::Agree
            | Self::Busy
            | Self::Buckets { .. }
            | Self::AskCards { .. }
            | Self::WantCards { .. }
            | Self::Heartbeat
            | Self::Ping { .. }
            | Self::Pong { .. }
            | Self::Inquire(_)
            | Self::RequestPing { .. }
            | Self::Answer { .. }
            | Self::YourVersion { .. }
            | Self::DetailedClaims(_)
            | Self::WakeUp(_)
            | Self::DetailedAnswers(_)
            | Self::JobList(_)
            | Self::Past(_) => &[],
        }
    }

    /// Returns the records for modification, or `None` if this type of message carries none.
    pub fn records_mut(&mut self) -> Option<&mut Vec<Aged<Record>>> {
        match self {
            Self::Handover { records, .. } | Self::Bundle { records } | Self::Found { records } => Some(records),
            Self::Look { .. }
            | Self::CardHash { .. }
            | Self::Agree
            | Self::Busy
            | Self::Buckets { .. }
            | Self::AskCards { .. }
            | Self::WantCards { .. }
            | Self::Heartbeat
            | Self::Ping { .. }
            | Self::Pong { .. }
            | Self::Inquire(_)
            | Self::RequestPing { .. }
            | Self::Answer { .. }
            | Self::YourVersion { .. }
            | Self::DetailedClaims(_)
            | Self::WakeUp(_)
            | Self::DetailedAnswers(_)
            | Self::JobList(_)
            | Self::Past(_) => None,
        }
    }

    /// Adds the time between `since` and `now` to the age of each record.
    #[must_use]
    pub fn with_added_age(mut self, now: Timestamp, since: Timestamp) -> Self {
        let elapsed_hundredths = Age::between(now, since).as_hundredths();
        for record in self.records_mut().into_iter().flatten() {
            record.age = Age::from_hundredths(record.age.as_hundredths().saturating_add(elapsed_hundredths));
        }
        self
    }

    /// Returns whether this is a reply. Replies are sent from the gossip port, other messages from the next port up.
    #[must_use]
    pub fn is_reply(&self) -> bool {
        match self {
            Self::Found { .. }
            | Self::Agree
            | Self::Busy
            | Self::Buckets { .. }
            | Self::AskCards { .. }
            | Self::Pong { .. }
            | Self::Answer { .. }
            | Self::WakeUp(_)
            | Self::DetailedAnswers(_)
            | Self::JobList(JobListMessage::Reply(_))
            | Self::Past(BackfillMessage::Told(_)) => true,
            Self::Handover { .. }
            | Self::Bundle { .. }
            | Self::Look { .. }
            | Self::CardHash { .. }
            | Self::WantCards { .. }
            | Self::Heartbeat
            | Self::Ping { .. }
            | Self::Inquire(_)
            | Self::RequestPing { .. }
            | Self::YourVersion { .. }
            | Self::DetailedClaims(_)
            | Self::JobList(JobListMessage::Request(_))
            | Self::Past(BackfillMessage::Asked(_)) => false,
        }
    }
}

/// The sender of an authenticated datagram.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Sender {
    /// The source address.
    pub address: SocketAddr,
    /// The sender's session, for which replies are encrypted.
    pub session: SessionId,
    /// The member that owns the session, if known.
    pub member: Option<NodeId>,
}

/// The recipient of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Destination {
    /// A known host. Its metadata provides the address, session and key.
    Member(NodeId),
    /// An unknown host that sent a request.
    Stranger {
        /// The source address of the request.
        address: SocketAddr,
        /// The session that sent the request.
        session: SessionId,
    },
}

/// What the encryption layer needs to know about a peer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    /// The peer's id.
    pub id: NodeId,
    /// The peer's gossip address.
    pub address: SocketAddr,
    /// The peer's current session.
    pub session: SessionId,
    /// The ids of the cluster keys that the peer holds.
    pub key_ids: Vec<u8>,
    /// The session's public key, if it has one.
    pub key: Option<PublicKey>,
}
