//! Checks this version against the interfaces of released versions. See README.md in this directory.
#![allow(clippy::unwrap_used, clippy::disallowed_methods, reason = "tests start daemons and wait for them")]
#![allow(unexpected_cfgs, reason = "the record script sets `recording`")]

mod accepted_logins;
mod activity_facts;
mod fixture;
mod flags;
mod frames;
mod gpu_facts;
mod gpu_locks;
mod gpu_shares;
mod host;
mod job_records;
mod jobs;
mod known_names;
mod limited_jobs;
mod occupancy_facts;
mod outputs;
mod placement_facts;
mod retries;
mod rust_api;
mod saved_scripts;
mod sticky_hosts;
mod stored_files;
#[path = "../support/mod.rs"]
mod support;
mod sweeps;

use std::path::PathBuf;

use support::{command, fake_daemon, skip};

#[test]
fn commands_and_flags_of_past_versions_still_exist() {
    fixture::check("flags.txt", &flags::all()).unwrap();
}

#[test]
fn python_program_for_past_versions_still_runs() {
    let host = host::Host::running();
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/compat/python_api.py");
    let socket = host.socket();
    let environment = [("PEERMON_SOCKET", socket.to_str().unwrap())];
    let Some(outcome) = support::python::run_python(&host.sandbox, &[script], &environment) else { return };
    assert_eq!((outcome.code, outcome.stdout.as_str()), (Some(0), "node1\n"), "{}", outcome.stderr);
}

#[test]
fn dask_api_of_past_versions_still_exists() {
    check_python_api("dask_api.py", "dask-api.txt");
}

#[test]
fn released_plugin_api_still_exists() {
    check_python_api("plugin_api.py", "plugin-api.txt");
}

/// Checks that `script` still prints every line of each release's fixture.
fn check_python_api(script: &str, fixture_name: &str) {
    let script = format!("{}/tests/compat/{script}", env!("CARGO_MANIFEST_DIR"));
    let Some(outcome) = support::python::run_python(&command::Sandbox::new(), &[&script], &[]) else { return };
    assert_eq!(outcome.code, Some(0), "{}", outcome.stderr);
    for release in fixture::compatible_releases() {
        let old = fixture::read(&release.join(fixture_name));
        let missing: Vec<&str> = old.lines().filter(|line| !outcome.stdout.lines().any(|new| new == *line)).collect();
        assert!(missing.is_empty(), "released, but now missing: {missing:?}");
    }
}

/// Each function writes fixtures from the program in `PEERMON_BINARY`. Only the `record` script builds them as tests.
macro_rules! recorders {
    ($($name:ident: $record:path,)*) => {$(
        #[cfg_attr(recording, test)]
        #[allow(dead_code, reason = "always compiled, so that it still builds at the next release")]
        fn $name() {
            $record(&PathBuf::from(std::env::var_os("PEERMON_FIXTURES").expect("run tests/compat/record")));
        }
    )*};
}

recorders! {
    record_command_outputs: outputs::record,
    record_client_frames: frames::record,
    record_unknown_request_refusal: frames::record_refusal,
    record_stored_files: stored_files::record,
    record_host_lists: stored_files::record_host_lists,
    record_job_channel: jobs::record,
    record_gpu_facts: gpu_facts::record,
    record_gpu_locks: gpu_locks::record,
    record_job_records: job_records::record,
    record_sweep: sweeps::record,
    record_saved_scripts: saved_scripts::record,
    record_limited_jobs: limited_jobs::record,
    record_gpu_shares: gpu_shares::record,
    record_retry: retries::record,
    record_month: stored_files::record_month,
    record_recent_logins: stored_files::record_recent_logins,
    record_activity_facts: activity_facts::record,
    record_placement_facts: placement_facts::record,
    record_occupancy_facts: occupancy_facts::record,
    record_journal: stored_files::record_journal,
    record_job_list: frames::record_job_list,
    record_sticky_hosts: sticky_hosts::record,
    record_accepted_logins: accepted_logins::record,
    record_known_names: known_names::record,
}
