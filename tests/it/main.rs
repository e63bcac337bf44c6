//! The quick tests: no root, no packages, below a minute together. Modules by capability.
#![allow(
    clippy::unwrap_used,
    clippy::disallowed_methods,
    clippy::disallowed_macros,
    reason = "tests stand outside: they start daemons, wait for them, and say what they skipped"
)]

mod ci_stages;
mod client;
mod command_line;
mod completion_files;
mod deepspeed;
mod doctor;
mod end_to_end;
mod feeds;
mod first_network;
mod fuzz;
mod generated_files;
mod gpus;
mod host_file;
mod host_names;
mod host_state;
mod install_page;
mod inviting;
mod keygen;
mod layering;
mod mpigen;
mod notices;
mod nowhere;
mod old_call;
mod oldest_rust;
mod programs;
mod protocol_page;
mod query;
mod ranking;
mod release_workflow;
mod reminders;
mod sealing;
mod sensing;
mod settings;
mod simulate;
mod ssh;
mod ssh_config;
mod steering;
#[path = "../support/mod.rs"]
mod support;
mod trust;
mod upgrade_check;
mod values;
mod watching;
mod where_expressions;
mod wire_golden;

use support::{command, fake_daemon, rows, skip};
