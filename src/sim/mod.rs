//! A fleet in virtual time, through the real codec and the real sessions. Pure.
//!
//! [`Fleet`] runs any number of hosts in one thread: each is a loop around the same [`crate::member::Membership`] as a
//! real daemon. `network` is what lies between them; it loses, delays, doubles and parts. Nothing here knows the real
//! time: a run follows from its seed alone, so any failure can be replayed, and a run that is done twice has one
//! [`Fleet::fingerprint`].
//!
//! ```
//! use std::time::Duration;
//! use peermon::sim::Fleet;
//!
//! let mut fleet = Fleet::new(7).interval(Duration::from_secs(5)).hosts(12).loss(10);
//! fleet.run_rounds(4);
//! fleet.split(6).run_rounds(10);
//! fleet.heal().run_rounds(3);
//! fleet.assert_everyone_knows_everyone();
//! ```
//!
//! - `fleet`: hosts are added, started and run.
//! - `faults`: what befalls hosts and network on the way.
//! - `host`: one machine, its clocks, its socket and its daemon.
//! - `outsider`: who captures, replays and forges.
//! - `manner`: what members say of others that don't keep to the protocol.
//! - `neighbours`: the kernels' tables of hardware addresses.
//! - `measure`: what the fleet is asked: who offers whom, ages, traffic.
//! - `crowd`: a few whole hosts among thousands of stand-ins.
//! - `ages`: what is true of the figures in a table.
//! - `scenario`: one lab from its start to its end, as `peermon simulate` shows it.
//! - `rivals`: models of other people's protocols, for comparison; `original`: the PeerMon of the paper, round by round.

mod ages;
mod crowd;
mod faults;
mod fleet;
mod host;
mod manner;
mod measure;
mod neighbours;
mod network;
pub mod original;
mod outsider;
pub mod plot;
mod rivals;
mod scenario;
mod world;

pub use crowd::Crowd;
pub use faults::VmSnapshot;
pub use fleet::Fleet;
pub use measure::Survey;
pub use neighbours::Lookups;
pub use network::{FRAMING, HostTraffic};
pub use outsider::Datagram;
pub use scenario::{Findings, Scenario, SplitLab, SystemModel, WHOLE_MAX};
