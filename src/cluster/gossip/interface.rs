//! The inputs and outputs of the gossip state machine, `Node`.
//!
//! A *session* is a daemon's identity for encryption, which is new at every start. A peer learns it in a handshake, by
//! sending a *hello* and receiving a *welcome*. T is the report interval.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use super::settings::Identity;
use crate::cluster::auth::SessionKeys;
use crate::model::{
    Body, Destination, HostName, LocalSample, Member, Message, NetworkList, NodeId, Sender, SessionId, StateCounts,
};

/// An input to the state machine.
#[derive(Clone, Debug, PartialEq)]
pub enum NodeInput {
    /// A deadline expired. Extra ticks are harmless.
    Tick,
    /// The response to [`NodeOutput::TakeSample`].
    SampleTaken(LocalSample),
    /// An authenticated datagram arrived.
    Received {
        /// Its sender.
        sender: Sender,
        /// Time spent in the socket buffer.
        queue_delay: Duration,
        /// The payload.
        message: Message,
    },
    /// A peer answered our hello.
    WelcomeReceived {
        /// The peer's address.
        address: SocketAddr,
        /// The peer's session.
        session: SessionId,
    },
    /// An ICMP port unreachable error arrived.
    PortUnreachable {
        /// The destination of the rejected datagram.
        address: SocketAddr,
    },
    /// A datagram with one of our key ids failed to decrypt, and was large enough to answer with hellos without
    /// amplification (`session::Session::should_send_hello_to_stale_peer`).
    UndecryptableDatagram {
        /// The source address, which may be spoofed.
        source: SocketAddr,
    },
    /// The complete list of resolved seed addresses.
    Seeds(Vec<SocketAddr>),
    /// The configuration was reloaded.
    Reload {
        /// The allowed addresses.
        allowed_networks: NetworkList,
        /// The host metadata that comes from the configuration.
        encoded_metadata: Body,
        /// Ids (first hash byte) of the cluster keys, in order of preference.
        key_ids: Vec<u8>,
    },
    /// The local state changed and must be broadcast immediately.
    LocalStateChanged,
    /// The local addresses changed. A new advertised address causes a departure and a join.
    AddressChanged(Identity),
    /// The wall clock jumped relative to the boot clock, as after a snapshot restore. The node responds with
    /// [`NodeOutput::GenerateSession`].
    ClockJumped {
        /// The Unix time, as a hint for the next incarnation.
        unix_seconds: u64,
    },
    /// The session is exhausted (`session::Session::is_counter_exhausted`). The node responds with [`NodeOutput::GenerateSession`].
    SessionExhausted,
    /// The response to [`NodeOutput::GenerateSession`]. The session layer already has these keys.
    SessionGenerated(SessionKeys),
    /// Start a connectivity check for `peermon doctor`. [`super::Node::connectivity_test_results`] returns the results.
    StartConnectivityTest,
    /// Leave the cluster. This is the last step.
    Leave,
}

/// An action for the caller to perform.
#[derive(Clone, Debug, PartialEq)]
pub enum NodeOutput {
    /// Encrypt and send a message.
    Send {
        /// The recipient.
        to: Destination,
        /// The payload.
        message: Message,
    },
    /// Send a hello to learn a peer's session.
    Hello {
        /// The recipient.
        to: SocketAddr,
    },
    /// Add a member, or update its address, session or keys.
    AddMember(Member),
    /// Remove a member.
    RemoveMember(NodeId),
    /// Count a forged record from this address.
    ReportForgery(IpAddr),
    /// Sample the local metrics and respond with [`NodeInput::SampleTaken`].
    TakeSample,
    /// Generate a session from system entropy and respond with [`NodeInput::SessionGenerated`].
    GenerateSession,
    /// Log an event.
    Event(Event),
}

/// A membership event for the log.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "fields are the host that the event is about")]
pub enum Event {
    /// A host joined or returned.
    Joined { name: HostName, address: SocketAddr },
    /// A host announced its departure.
    Left { name: HostName, address: SocketAddr },
    /// A watcher suspects that a host has crashed.
    Suspected { name: HostName, address: SocketAddr, accuser: NodeId },
    /// A suspicion was refuted.
    Recovered { name: HostName, address: SocketAddr },
    /// A host has not reported for 6 T.
    Lost { name: HostName, address: SocketAddr },
    /// No member has been heard for 10 s.
    Isolated,
    /// A member was heard again.
    Reconnected,
    /// Another host appears to use our id, for example a cloned machine.
    DuplicateId,
}

/// Membership status for `--status`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MembershipSummary {
    /// Host counts by state, including the local host.
    pub hosts: StateCounts,
    /// Time since a member was last heard.
    pub last_heard: Option<Duration>,
    /// No member has been heard for 10 s.
    pub isolated: bool,
    /// Time since the end of the latest stall, such as a suspend, that made a fresh peer look dead.
    pub since_long_stall: Option<Duration>,
    /// The table says nothing about the peers, because no report has arrived since that stall, or no member has been heard
    /// for 10 s that include any stall.
    pub is_awaiting_report: bool,
    /// See [`Event::DuplicateId`].
    pub has_duplicate_id: bool,
    /// Live members that lack our preferred key.
    pub members_without_preferred_key: u32,
}
