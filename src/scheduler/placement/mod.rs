//! Ranks hosts for all commands. This module does no I/O, and the caller supplies the random seed.
//!
//! [`rank()`] orders the eligible hosts and records why the others are excluded.
//! [`Policy`] defines a host's cost and [`SelectionCriteria`] its eligibility. [`pending`] tracks recently placed jobs, and
//! [`dns_selection`] selects the hosts for a DNS name. [`fit_slots`] chooses those of a parallel job.

pub mod advertised;
pub mod burst;
mod criteria;
pub mod dns_selection;
mod filter;
mod fit;
mod occupancy;
pub mod pending;
mod policy;
mod rank;
mod slots;
mod ties;

pub use criteria::{ExclusionReason, HostPattern, SelectionCriteria, find_hosts_by_name};
pub use filter::{Filter, FilterError, SortKey};
pub use fit::{busy_cpus, fit_slots};
pub use policy::{ClassicPolicySortKey, Cost, Policy};
pub use rank::{RankedHost, Ranking, rank};
pub use slots::{HostSlots, SlotAssignment, SlotRequest, SlotsPerHost, assign_equal_slots, assign_slots};
