//! Helpers shared by several test targets: sandboxed commands, a fake daemon, host table rows, and skipping of tests
//! that cannot run on this machine.
#![allow(dead_code, reason = "each target uses some of it")]

pub mod command;
pub mod fake_daemon;
pub mod nvml;
pub mod python;
pub mod rows;
pub mod skip;
pub mod troubled_lab;
pub mod trusted;
