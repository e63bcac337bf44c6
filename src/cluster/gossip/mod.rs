//! The gossip protocol as a state machine without I/O.
//!
//! [`Node::step`] processes one [`NodeInput`], and [`Node::next_deadline`] returns the time of the next [`NodeInput::Tick`].
//! Encoding, encryption and sockets belong to other modules. docs/internals/gossip.md explains the design.
//!
//! N is the number of hosts and T the report interval. A host publishes a *metadata* record, which rarely changes, and
//! a *report*, its periodic metrics record.
//!
//! # Layout
//!
//! Each directory may import only those above it in this list.
//!
//! - `state`: the membership table, affinity groups and expiry.
//! - `failure`: heartbeats, SWIM-style probes, suspicion and reachability.
//! - `broadcast`: two-hop dissemination through one relay per group.
//! - `validate`: admission, address validation, corroboration and signatures.
//! - `repair`: anti-entropy for reports and metadata.
//! - `join`: seeds, initial sync and reconnection.
//! - `node`: [`Node`], which owns the table and connects the components.
//!
//! A component reads a `GossipContext` and returns `Effect`s, so it can be tested without a cluster. Only the node
//! writes the table. `local` produces this host's own records.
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
mod contacts;
mod context;
mod diagnostics;
mod failure;
mod interface;
mod join;
mod local;
mod node;
mod repair;
mod settings;
mod state;
#[cfg(test)]
mod test_records;
mod validate;

pub use diagnostics::CONNECTIVITY_TEST_COOLDOWN;
pub use interface::{Event, MembershipSummary, NodeInput, NodeOutput};
pub use node::Node;
pub use settings::{HOSTS_MAX, Identity, Settings};
pub use state::groups::{DIRECT_MODE_HOSTS_MAX, prefix_bits_for_host_count};
