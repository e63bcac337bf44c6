//! System tests, grouped by feature: real daemons in network namespaces, sshd, name servers, service managers,
//! packages and installations. `tests/run` installs what they need and runs them. Most need root.
#![allow(
    clippy::unwrap_used,
    clippy::disallowed_methods,
    clippy::disallowed_macros,
    reason = "tests start daemons, wait for them, and print what they skipped"
)]

mod binary_installs;
mod container;
mod dashboard;
mod deaths;
mod demo;
mod dns;
mod doc_pages;
mod engines;
mod events;
mod file_server;
mod first_use;

mod gpu_doctor;
mod guest;
mod history;
mod install;
mod install_errors;
mod install_first_use;
mod install_paths;
mod install_sequences;
mod install_system;
mod isolation;
mod jobs;
mod key_advice;
mod lab;
mod laptop;
mod launchers;
mod machine;
mod net;
mod one_name;
mod packages;
mod portable;
mod python_and_c_clients;
mod python_install;
mod read_only_disk;
mod readme;
mod readme_image;
mod real_ssh;
mod recipes;
mod release;
mod restart_backoff;
mod sensors;
mod serve;
mod service;
mod shell_completion;
mod simulate;
mod slow_host;
mod ssh_placement;
mod systemd_units;
mod teaching_lab;
mod tmp_space;
mod top;
mod transcripts;

#[allow(dead_code, reason = "shared with the fleets")]
#[path = "../fleets/forged.rs"]
mod forged;
#[path = "../support/mod.rs"]
mod support;

use support::{command, fake_daemon, python, rows, skip};
