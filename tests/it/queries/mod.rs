//! `peermon query`, and the output for monitoring systems and other programs.

mod exports;
mod monitoring;
mod query;
mod query_watch;
