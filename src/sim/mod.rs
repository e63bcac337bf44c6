//! A deterministic simulator that uses the real protocol, encoding and encryption. This module does no I/O.
//!
//! [`Fleet`] runs any number of hosts in one thread in virtual time, each with the daemon's
//! [`crate::cluster::membership::Membership`]. A run depends only on its seed, so failures can be replayed and identical runs have
//! the same [`Fleet::simulation_fingerprint`].
//!
//! ```
//! use std::time::Duration;
//! use peermon::sim::Fleet;
//!
//! let mut fleet = Fleet::new(7).interval(Duration::from_secs(5)).hosts(12).packet_loss_percent(10);
//! fleet.run_rounds(4);
//! fleet.partition(6).run_rounds(10);
//! fleet.heal_network().run_rounds(3);
//! assert!(fleet.is_converged());
//! ```
//!
//! - `fleet`, `host`: the fleet and its hosts.
//! - `network`, `neighbours`: packet delivery and ARP caches.
//! - `faults`: host and network failures.
//! - `attacker`, `byzantine`: network attackers and malicious members.
//! - `measure`, `ages`: measurements and their ground truth.
//! - `hybrid_fleet`: a few complete hosts among thousands of traffic generators.
//! - `scenario`: one run of `peermon simulate`.
//! - `rivals`, `original`: models of other protocols and of the PeerMon paper.

mod ages;
mod attacker;
mod byzantine;
mod faults;
mod fleet;
mod host;
mod hybrid_fleet;
mod measure;
mod neighbours;
mod network;
mod original;
pub mod plot;
mod rivals;
mod scenario;
mod world;

pub use crate::model::rng::SeededRng;
pub use attacker::Datagram;
pub use faults::VmSnapshot;
pub use fleet::Fleet;
pub use hybrid_fleet::HybridFleet;
pub use measure::HostTableStatistics;
pub use neighbours::ArpLookupCounts;
pub use network::{FRAMING_BYTES, HostTraffic};
pub use rivals::{DATAGRAM_BYTES_MAX, ENCRYPTION_OVERHEAD_BYTES, REPORT_BYTES};
pub use scenario::{FULL_SIMULATION_HOSTS_MAX, Partition, Scenario, SimulationResults, SystemModel};
