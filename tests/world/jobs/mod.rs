//! `peermon run` and GPU reservations, through real sshds.

mod lab;
mod reservations;
mod run;
