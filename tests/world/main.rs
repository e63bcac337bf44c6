//! The program in the world: real daemons in network namespaces, sshd, name servers, service managers, packages, installations.
//! `tests/run` runs them and installs what they need; most of them want root. Modules by capability.
#![allow(
    clippy::unwrap_used,
    clippy::disallowed_methods,
    clippy::disallowed_macros,
    reason = "tests stand outside: they start daemons, wait for them, and say what they skipped"
)]

mod booted;
mod browsing;
mod completing;
mod container;
mod demo;
mod dns;
mod documents;
mod engines;
mod guest;
mod install;
mod install_machine;
mod jobs;
mod lab;
mod laptop;
mod launchers;
mod machine;
mod net;
mod other_languages;
mod packages;
mod picture;
mod portable;
mod private;
mod python_installed;
mod readme;
mod real_ssh;
mod recipes;
mod releasing;
mod remembering;
mod returns;
mod rush;
mod sensors;
mod service;
mod serving;
mod shipped;
mod steering;
mod surroundings;
mod top;

#[allow(dead_code, reason = "shared with the fleets")]
#[path = "../fleets/forged.rs"]
mod forged;
#[path = "../support/mod.rs"]
mod support;

use support::{command, fake_daemon, python, rows, skip};
