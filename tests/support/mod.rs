//! Helpers shared by several test targets: sandboxed commands, real and fake daemons, a stand-in for ssh, polling, host
//! table rows, and skipping of tests that cannot run on this machine.
#![allow(dead_code, reason = "each target uses some of it")]

pub mod c_programs;
pub mod command;
pub mod daemon;
pub mod department;
pub mod dns_update;
pub mod fake_daemon;
pub mod fake_name_server;
pub mod kernel;
pub mod local_ssh;
pub mod nvml;
pub mod orphans;
pub mod ports;
pub mod process;
pub mod python;
pub mod records;
pub mod rows;
pub mod scratch;
pub mod shifted_clock;
pub mod simulation;
pub mod skip;
pub mod troubled_lab;
pub mod trusted;
pub mod wait;
