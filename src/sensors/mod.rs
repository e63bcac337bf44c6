//! Reads this host's load, memory, free space and logged-in users.
//!
//! Each [`Metric`] has its own [`MetricProbe`] and period, because any one read can hang. `daemon::sensors` schedules
//! the probes. [`Readings`] combines the results into [`HostFacts`](crate::facts::HostFacts). An unreadable or invalid
//! value is unknown, never zero (docs/internals/failures.md).
//!
//! `gpu`, `checks` and `programs` have no probes, because `peermon sense` runs them outside the daemon. `consumers` has
//! a schedule of its own.
#![allow(clippy::disallowed_methods, reason = "I/O layer: reads kernel interfaces")]

mod activity;
mod cgroup;
pub mod checks;
mod condition;
pub mod consumers;
mod container;
mod cpus;
mod disk_usage;
mod drain_files;
pub mod gpu;
mod local_disks;
mod machine;
mod metric;
mod mounts;
mod pressure;
mod probe;
mod processor;
mod procfs;
pub mod programs;
mod reading;
mod run_queue;
mod source;
mod sshd;
#[cfg(test)]
mod tests;
mod users;
mod utmp;
mod volumes;

pub use container::Container;
pub use disk_usage::DiskUsage;
pub use local_disks::{LocalDisk, unreported_home_disk};
pub use machine::{LocalMachine, SystemdSlice};
pub use metric::{Metric, MetricValue, ROOT_DIR_NAME};
pub use probe::MetricProbe;
pub use reading::{Readings, Symptoms, sample};
pub use source::{OpenFileLimit, ReadContext};
pub use sshd::SshdReading;
pub(crate) use volumes::Volume;
