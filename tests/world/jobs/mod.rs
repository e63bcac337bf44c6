//! `peermon run`, `peermon workers` and GPU reservations, through real sshds.

mod amounts;
mod broken_hosts;
mod cancellation;
mod chaos;
mod context;
mod detached;
mod detached_kills;
mod endings;
mod full_home;
mod holder;
mod job_commands;
pub mod lab;
mod large_queues;
mod listing;
mod next_morning;
mod open_output;
mod outages;
mod queue;
mod ranks;
mod reservations;
mod reuse;
mod run;
mod ssh_setup;
mod time_limits;
mod walk_through;
mod workers;
