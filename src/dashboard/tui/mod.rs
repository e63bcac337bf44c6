//! The terminal interface of `peermon top`. `app` and `terminal` do the I/O, except that `screen` checks whether a
//! file exists before it is replaced.
//!
//! `app` polls the daemon and passes keys to `screen`, which holds the state and divides the window. `listing` decides
//! which rows appear.

#[allow(clippy::disallowed_methods, reason = "I/O layer: uses threads and processes")]
pub mod app;
mod charts;
mod gpu_bars;
mod header;
mod host_pane;
pub mod jobs;
pub mod listing;
mod pager;
pub mod screen;
pub mod table;
#[allow(clippy::disallowed_methods, reason = "I/O layer: uses threads and signals")]
mod terminal;
pub mod theme;
