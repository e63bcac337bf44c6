//! `peermon run`, `peermon workers` and GPU reservations, through real sshds.

pub mod lab;
mod ranks;
mod reservations;
mod run;
mod ssh_setup;
mod workers;
