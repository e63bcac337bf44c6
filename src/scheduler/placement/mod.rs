//! Ranks hosts for all commands. This module does no I/O, and the caller supplies the random seed.
//!
//! [`rank()`] orders the eligible hosts and records why the others are excluded; [`pick`] takes the best few.
//! [`Policy`] defines a host's cost and [`Criteria`] its eligibility. [`pending`] tracks recently placed jobs, and
//! [`dns_selection`] selects the hosts for a DNS name.

mod criteria;
pub mod dns_selection;
mod filter;
pub mod pending;
mod policy;
mod rank;
mod slots;
mod ties;

pub use criteria::{Criteria, Exclusion, HostPattern, hosts_named};
pub use filter::{Filter, FilterError, SortKey};
pub use policy::{ClassicKey, Cost, Policy};
pub use rank::{Ranked, Ranking, pick, rank};
pub use slots::{HostSlots, SlotAssignment, SlotRequest, SlotsPerHost, assign_slots};
