//! Which hosts the commands choose, and in which order.

mod cpu_speed;
mod host_selection;
mod large_jobs;
mod open_sessions;
mod ranking;
mod simulate;
mod unusable_addresses;
