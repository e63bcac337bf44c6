//! How daemons and clients find, trust and understand each other.

mod client;
mod end_to_end;
mod fuzz;
mod ipv6;
mod trust;
pub(crate) mod wire_golden;
