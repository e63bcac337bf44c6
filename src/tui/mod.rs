//! The terminal interface of `peermon top`.

pub mod listing;
pub mod screen;
pub mod table;
