//! The state machine: what to tell whom, what to believe. Pure.
//!
//! [`Node::step`] is the only entrance; [`Node::next_deadline`] tells when it next wants [`Input::Tick`].
//! It speaks typed messages and counts records; bytes, keys and sockets are others' affair. N is the number
//! of hosts, T the interval at which a host tells its load. docs/gossip.md has the reasons and the figures.
//!
//! # The six rules
//!
//! 1. **Groups** (`groups`). A host's group is the first b bits of its id, b = round(log2 sqrt(3 N)): groups
//!    of about sqrt(N / 3) hosts (the affinity groups of Kelips, Gupta et al. 2003). Among few hosts
//!    everybody is a group.
//! 2. **Relays: hand over, hold, bundle** (`relay`, `first_hops`, `outbox`). Each T a host hands its report to one member of each
//!    group, the same for half an hour; that relay holds it for T/4, so that many share a datagram, and tells its whole group: two
//!    hops, one copy. Urgent news (a card, a leave, a suspicion, a job start) takes the same way with a hold of
//!    0.1 s. What comes in a bundle is never forwarded.
//! 3. **Pull what is old** (`look`). Twelve times per T a host asks another for whatever is older than 1.35 T here. Nothing old,
//!    nothing sent. Whom it asks, here and in rule 4, is one of its relays, and each twelfth time the next host of a walk.
//! 4. **Anti-entropy over cards** (`sync`, `rounds`, `join`, `greet`; Demers et al., PODC 1987). Four times per T a host compares a
//!    digest of all cards with another host, and asks for those that it lacks. A newcomer does so every half
//!    second until three hosts in a row agree. Hellos to seeds and to the dead join what a split has parted, and greet who
//!    comes back.
//! 5. **Probes and suspicion** (`watch`, `inquiry`, `doubt`, `reach`; SWIM: Das, Gupta and Motivala, DSN 2002). The next three hosts
//!    on the ring of ids watch a host: silence, a direct probe (ping), indirect ones by third hosts, and then a suspicion, which
//!    takes the host from the offer unless it is refuted. Who heard the suspect pings it before it believes that. Who lives and
//!    does not answer here is left to others to watch.
//! 6. **Incarnations** (`owners`, `own`; SWIM too). Who says something about itself that is older than what is held
//!    is told; it goes above, if need be with a new incarnation. So a restarted, restored or forged host is right again in one
//!    exchange. What is kept of a host that left, so that old copies do not bring it back, is a tombstone.
//!
//! Who counts is settled before all of them (`proof`, `voices`): a host that answered where its card says that it is, or of which
//! two members tell. So is whose word something is (`authors`).
//!
//! # Rules as machines
//!
//! Rules 2 to 6 are machines (`rules`): each owns its state and its deadline, reads a `Scene`, and says what it wants as
//! `Effect`s, which the node carries out. So each has its tests beside it, without a fleet. What is taken from others (`intake`) is
//! a method of [`Node`], since it writes the table.
//!
//! # Invariants
//!
//! - `step` can't fail and never blocks; its outputs are bounded; the same inputs give the same outputs, so
//!   nothing here iterates over a `HashMap`, asks a clock or draws from the system's randomness.
//! - Merging (`roster`) is commutative, associative and idempotent: order and repetition of datagrams leave
//!   no trace. Only a host itself raises its version.
//! - Between hosts only ages travel, rounded up: no hop makes a record younger, no two clocks are compared.
//! - Nothing that a peer says makes this host forget a host that lives, or hold more than
//!   [`Settings::hosts_max`] hosts.
//! - Records and fields that this version doesn't understand are relayed as they came.
//! - What is to be randomly chosen comes from one generator, seeded by the shell.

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

/// What the world tells the state machine.
#[derive(Clone, Debug, PartialEq)]
pub enum Input {
    /// A deadline has come (ticks at other times do no harm).
    Tick,
    /// The answer to [`Output::Measure`].
    Measured(Statement),
    /// A datagram opened.
    Received {
        /// Who sent it.
        sender: Sender,
        /// How long it lay in the socket.
        lag: Duration,
        /// What it said.
        message: Message,
    },
    /// A hello of ours was answered.
    Welcomed {
        /// Who answered.
        address: SocketAddr,
        /// The session to seal for.
        session: SessionId,
    },
    /// Nobody listens there (ICMP port unreachable).
    Refused {
        /// Where a datagram of ours went.
        address: SocketAddr,
    },
    /// A datagram did not open that was sealed for somebody with a key of ours, and was no shorter than the hellos
    /// that may answer it (`session::Session::take_stray`).
    Strayed {
        /// Who sent it, or somebody in its name.
        from: SocketAddr,
    },
    /// Where to look for the network: the resolved lines of machines.txt, all of them.
    Seeds(Vec<SocketAddr>),
    /// Files were read again.
    Reload {
        /// Which addresses may take part.
        valid: NetworkList,
        /// What the settings say of this host.
        slow: Body,
        /// First byte of the hash of each key of ours, in order.
        key_ids: Vec<u8>,
    },
    /// What this host says of itself is no longer so: others are to know at once.
    Restate,
    /// This host's addresses changed: a leave, and a new host.
    Moved(Identity),
    /// The wall clock jumped against the boot clock (resumed or restored from a snapshot): the shell has
    /// drawn nothing yet; the node answers with [`Output::DrawSession`].
    ClockJumped {
        /// The wall clock now, seconds since 1970: a hint for the next incarnation.
        wall_seconds: u64,
    },
    /// The sealing has used up its session (`session::Session::is_spent`): the node answers with
    /// [`Output::DrawSession`].
    SessionSpent,
    /// The answer to [`Output::DrawSession`]; the shell has given them to the sealing too.
    SessionDrawn(SessionKeys),
    /// Look who answers, for `peermon doctor`: [`Node::examination`] tells what came of it.
    Examine,
    /// Say goodbye: the outputs are the last ones.
    Leave,
}

/// What the state machine wants done.
#[derive(Clone, Debug, PartialEq)]
pub enum Output {
    /// Seal and send.
    Send {
        /// To whom.
        to: Destination,
        /// What.
        message: Message,
    },
    /// Send a hello to learn the session of whoever listens there.
    Hello {
        /// Where.
        to: SocketAddr,
    },
    /// From now on this host is a member (or its address, session or keys changed).
    Admit(Member),
    /// From now on it is not.
    Dismiss(NodeId),
    /// Somebody there said in another's name what that one did not say.
    Forged(IpAddr),
    /// Read this host's figures and answer with [`Input::Measured`].
    Measure,
    /// Draw a new session from the system's entropy, and answer with [`Input::SessionDrawn`].
    DrawSession,
    /// Something that an operator wants to read in the log.
    Event(Event),
}

/// What the log tells.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "fields are the host that the event is about")]
pub enum Event {
    /// A host was heard of for the first time, or again after it was gone.
    Joined { name: HostName, address: SocketAddr },
    /// A host said that it leaves.
    Left { name: HostName, address: SocketAddr },
    /// A watcher believes that a host has crashed.
    Suspected { name: HostName, address: SocketAddr, by: NodeId },
    /// A suspicion was wrong.
    Recovered { name: HostName, address: SocketAddr },
    /// Nothing was heard of a host for 6 T.
    Lost { name: HostName, address: SocketAddr },
    /// Nothing was heard from any member for 10 s.
    Isolated,
    /// A member was heard again.
    Reconnected,
    /// Another host seems to run with this one's id: a cloned machine?
    Twin,
}

/// What a daemon knows of its own place in the network, for `--status`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Summary {
    /// Hosts by state, this one included.
    pub hosts: StateCounts,
    /// Time since a member was last heard.
    pub last_heard: Option<Duration>,
    /// Nothing heard from any member for 10 s.
    pub isolated: bool,
    /// See [`Event::Twin`].
    pub twin: bool,
    /// Living members whose card lacks the key that this host puts first.
    pub lacking_first_key: u32,
}
