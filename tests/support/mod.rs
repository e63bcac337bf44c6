//! What several test targets share: commands that are run in a place of their own, a daemon that answers what it is told to,
//! rows of a table, and tests that say why they cannot run here.
#![allow(dead_code, reason = "each target uses some of it")]

pub mod command;
pub mod fake_daemon;
pub mod nvml;
pub mod python;
pub mod rows;
pub mod skip;
pub mod trusted;
