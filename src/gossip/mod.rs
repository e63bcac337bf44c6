//! The gossip protocol as a state machine without I/O.
//!
//! [`Node::step`] processes one [`Input`], and [`Node::next_deadline`] returns the time of the next [`Input::Tick`].
//! Encoding, encryption and sockets belong to other modules. docs/internals/gossip.md explains the design.
//!
//! N is the number of hosts and T the report interval. A *card* is a host's metadata record, and a *report* is its
//! periodic metrics record.
//!
//! # Layout
//!
//! Each directory may import only those above it in this list.
//!
//! - `state`: the membership table, affinity groups and expiry.
//! - `failure`: heartbeats, SWIM-style probes, suspicion and reachability.
//! - `broadcast`: two-hop dissemination through one relay per group.
//! - `validate`: admission, address validation, corroboration and signatures.
//! - `repair`: anti-entropy for reports and cards.
//! - `join`: seeds, initial sync and reconnection.
//! - `node`: [`Node`], which owns the table and connects the components.
//!
//! A component reads a `Context` and returns `Effect`s, so it can be tested without a cluster. Only the node writes
//! the table. `local` produces this host's own records.
//!
//! # Invariants
//!
//! - `step` never fails or blocks, and its output is bounded.
//! - Equal inputs and seeds give equal outputs: there is no clock, system randomness or `HashMap` iteration.
//! - Merging is commutative, associative and idempotent. Only a host raises its own version.
//! - Records carry ages, rounded up at each hop, so clocks need not be synchronised.
//! - No message can remove a live host or grow the table beyond [`Settings::hosts_max`].
//! - Unknown records and fields are relayed unchanged.

mod broadcast;
mod context;
mod diagnostics;
mod failure;
mod join;
mod local;
mod node;
mod rate_limit;
mod repair;
mod settings;
mod state;
mod validate;

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use crate::authentic::SessionKeys;
use crate::model::{
    Body, Destination, HostName, Member, Message, NetworkList, NodeId, Sender, SessionId, StateCounts, Statement,
};

pub use diagnostics::EXAMINATION_PAUSE;
pub use node::Node;
pub use settings::{HOSTS_MAX, Identity, Omission, Settings};
pub use state::groups::group_bits;

/// An input to the state machine.
#[derive(Clone, Debug, PartialEq)]
pub enum Input {
    /// A deadline expired. Extra ticks are harmless.
    Tick,
    /// The response to [`Output::Measure`].
    Measured(Statement),
    /// An authenticated datagram arrived.
    Received {
        /// Its sender.
        sender: Sender,
        /// Time spent in the socket buffer.
        lag: Duration,
        /// The payload.
        message: Message,
    },
    /// A peer answered our hello.
    Welcomed {
        /// The peer's address.
        address: SocketAddr,
        /// The peer's session.
        session: SessionId,
    },
    /// An ICMP port unreachable error arrived.
    Refused {
        /// The destination of the rejected datagram.
        address: SocketAddr,
    },
    /// A datagram with one of our key ids failed to decrypt, and was large enough to answer with hellos without
    /// amplification (`session::Session::take_stray`).
    Strayed {
        /// The source address, which may be spoofed.
        from: SocketAddr,
    },
    /// The complete list of resolved seed addresses.
    Seeds(Vec<SocketAddr>),
    /// The configuration was reloaded.
    Reload {
        /// The allowed addresses.
        valid: NetworkList,
        /// The host metadata that comes from the configuration.
        slow: Body,
        /// Ids (first hash byte) of the cluster keys, in order of preference.
        key_ids: Vec<u8>,
    },
    /// The local state changed and must be broadcast immediately.
    Restate,
    /// The local addresses changed. A new advertised address causes a departure and a join.
    Moved(Identity),
    /// The wall clock jumped relative to the boot clock, as after a snapshot restore. The node responds with
    /// [`Output::DrawSession`].
    ClockJumped {
        /// The Unix time, as a hint for the next incarnation.
        wall_seconds: u64,
    },
    /// The session is exhausted (`session::Session::is_spent`). The node responds with [`Output::DrawSession`].
    SessionSpent,
    /// The response to [`Output::DrawSession`]. The session layer already has these keys.
    SessionDrawn(SessionKeys),
    /// Start a connectivity check for `peermon doctor`. [`super::Node::examination`] returns the results.
    Examine,
    /// Leave the cluster. This is the last step.
    Leave,
}

/// An action for the caller to perform.
#[derive(Clone, Debug, PartialEq)]
pub enum Output {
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
    Admit(Member),
    /// Remove a member.
    Dismiss(NodeId),
    /// Count a forged record from this address.
    Forged(IpAddr),
    /// Sample the local metrics and respond with [`Input::Measured`].
    Measure,
    /// Generate a session from system entropy and respond with [`Input::SessionDrawn`].
    DrawSession,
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
    Suspected { name: HostName, address: SocketAddr, by: NodeId },
    /// A suspicion was refuted.
    Recovered { name: HostName, address: SocketAddr },
    /// A host has not reported for 6 T.
    Lost { name: HostName, address: SocketAddr },
    /// No member has been heard for 10 s.
    Isolated,
    /// A member was heard again.
    Reconnected,
    /// Another host appears to use our id, for example a cloned machine.
    Twin,
}

/// Membership status for `--status`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Summary {
    /// Host counts by state, including the local host.
    pub hosts: StateCounts,
    /// Time since a member was last heard.
    pub last_heard: Option<Duration>,
    /// No member has been heard for 10 s.
    pub isolated: bool,
    /// See [`Event::Twin`].
    pub twin: bool,
    /// Live members that lack our preferred key.
    pub lacking_first_key: u32,
}
