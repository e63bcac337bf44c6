//! Fast integration tests, grouped by feature. They need neither root nor packages.
#![allow(
    clippy::unwrap_used,
    clippy::disallowed_methods,
    clippy::disallowed_macros,
    reason = "tests start daemons, wait for them, and print what they skipped"
)]

mod broken_hosts;
mod build_script;
mod ci_stages;
mod client;
mod command_line;
mod completion_files;
mod cpu_speed;
mod deepspeed;
mod disk_space;
mod doctor;
mod end_to_end;
mod exports;
mod fact_scripts;
mod fuzz;
mod generated_files;
mod gpus;
mod healthy_hosts;
mod history;
mod host_facts;
mod host_file;
mod host_file_fit;
mod host_names;
mod host_selection;
mod host_state;
mod install_docs;
mod invite;
mod ipv6;
mod jobs;
mod keygen;
mod large_jobs;
#[cfg(feature = "full-tests")]
mod layering;
mod legacy_python_call;
mod man_pages;
mod monitoring;
mod mpigen;
mod msrv;
mod notices;
mod option_effects;
mod protocol_docs;
mod query;
mod query_watch;
mod ranking;
mod release_workflow;
mod reminders;
mod settings;
mod setup_network;
mod simulate;
mod slow_host;
mod ssh;
mod ssh_config;
#[path = "../support/mod.rs"]
mod support;
mod trust;
mod unusable_addresses;
mod upgrade_check;
mod values;
mod where_expressions;
mod wire_golden;

use support::{command, fake_daemon, rows, skip};
