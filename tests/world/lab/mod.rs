//! Real daemons, each in its own network namespace.
//!
//! `harness` drives the hosts. It needs root or unprivileged user namespaces. Where a target time is under test, the
//! timeout is three times as long. Measured times are printed, and appear on failure or with `--nocapture`.

mod accounts;
mod addresses;
mod blocked_io;
mod clients;
mod convergence;
mod dns;
mod doctor;
mod eavesdropping;
mod faults;
mod flood;
mod harness;
mod idle;
mod invalid_input;
mod lifecycle;
mod log_lines;
mod metrics;
mod networking;
mod options;
mod other_users;
mod outages;
mod partial_failures;
mod placements;
mod privileges;
mod resources;
mod self_test;
mod unauthorized;

use std::env;
use std::process::Command;
use std::sync::{Mutex, PoisonError};
use std::thread;

use crate::skip;
use harness::Namespace;

/// Set when a single test is rerun as root of a user namespace.
const INSIDE_NAMESPACE_VAR: &str = "PEERMON_TESTS_INSIDE_NAMESPACE";

/// Serializes the tests that keep both cores busy for seconds, so that they do not distort each other's timing.
static HEAVY_TEST_LOCK: Mutex<()> = Mutex::new(());

/// Runs `test` if network namespaces can be created, in a new user namespace if necessary. Otherwise skips it.
pub fn in_lab(test: impl FnOnce()) {
    for tool in ["ip", "setpriv", "unshare"] {
        if Command::new(tool).arg("-V").output().is_err() {
            return skip::because(&format!("{tool} is not installed"));
        }
    }
    match Namespace::check_privilege() {
        Ok(()) => test(),
        Err(reason) if env::var_os(INSIDE_NAMESPACE_VAR).is_some() => skip::because(&reason),
        Err(reason) => match Command::new("unshare").args(["-Urn", "true"]).output() {
            Ok(output) if output.status.success() => rerun_in_user_namespace(),
            _ => skip::because(&format!("{reason}, and unshare -Urn does not help")),
        },
    }
}

/// Like [`in_lab`], but never concurrently with another heavy test.
pub fn in_exclusive_lab(test: impl FnOnce()) {
    let _guard = HEAVY_TEST_LOCK.lock().unwrap_or_else(PoisonError::into_inner);
    in_lab(test);
}

/// Like [`in_lab`], for tests that count or drop packets with nft.
pub fn in_lab_with_nft(test: impl FnOnce()) {
    match Command::new("nft").arg("-v").output() {
        Ok(_) => in_lab(test),
        Err(_) => skip::because("nft is not installed"),
    }
}

fn rerun_in_user_namespace() {
    let name = thread::current().name().expect("test threads are named").to_owned();
    let output = Command::new("unshare")
        .args(["-Urn", "--kill-child"])
        .arg(env::current_exe().unwrap())
        .args(["--exact", &name, "--nocapture"])
        .env(INSIDE_NAMESPACE_VAR, "1")
        .output()
        .unwrap();
    let stderr = String::from_utf8_lossy(&output.stderr);
    eprintln!("{stderr}");
    assert!(output.status.success(), "{name} fails as root of a user namespace");
    if let Some(reason) = stderr.lines().find_map(|line| line.strip_prefix(&format!("skipped: {name}: "))) {
        skip::because(reason);
    }
}
