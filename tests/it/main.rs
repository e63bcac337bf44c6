//! Fast integration tests, grouped by feature. They need neither root nor packages.
#![allow(
    clippy::unwrap_used,
    clippy::disallowed_methods,
    clippy::disallowed_macros,
    reason = "tests start daemons, wait for them, and print what they skipped"
)]

mod admin;
mod department;
mod dns;
mod gpus;
mod history;
mod host_files;
mod jobs;
mod logins;
mod placement;
mod protocols;
mod queries;
mod repository;
mod sensing;
#[path = "../support/mod.rs"]
mod support;
mod usage;

use support::{command, fake_daemon, rows, skip};
