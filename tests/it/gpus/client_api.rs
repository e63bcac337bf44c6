//! Free GPUs in the public Rust API.

use std::env;

use peermon::facts::{DriverFault, Gpu, Gpus, HostFacts};
use peermon::model::{HostState, HostView};

use super::{busy_gpu, host_with_gpus, idle_gpu, listing, peer_view};
use crate::command::{Outcome, Sandbox};

#[path = "../../../examples/free_gpus.rs"]
mod example;

/// Set in the copy of the test program that runs the example, which needs its own environment and output.
const RUN_EXAMPLE: &str = "PEERMON_TESTS_RUN_EXAMPLE";

#[test]
fn example_lists_free_gpus() {
    if env::var_os(RUN_EXAMPLE).is_some() {
        example::main().unwrap();
        return;
    }

    let daemon = listing::lab();
    let sandbox = Sandbox::new();
    let mut command = sandbox.program(env::current_exe().unwrap(), "example_lists_free_gpus --nocapture");
    command.env(RUN_EXAMPLE, "1").env("PEERMON_SOCKET", daemon.socket());
    let outcome = Outcome::from(command.output().unwrap());

    // GPUs 0 to 2 of node2 are failed, busy and reserved. node11 and node12 are unavailable.
    let expected = "login: unknown\nnode10: 1 free\n  GPU 0: T4\nnode2: 1 free\n  GPU 3: A100\n";
    assert!(outcome.stdout.contains(expected), "{outcome:?}");
    assert_eq!(outcome.code, Some(0));
}

#[test]
fn unavailable_host_has_no_free_gpus() {
    let host = host_with_gpus(vec![idle_gpu("T4", 15_360)]);
    assert_eq!(host.free_gpus().unwrap().len(), 1);

    assert_eq!(HostView { not_offered: true, ..host.clone() }.free_gpus(), Some(Vec::new()));
    assert_eq!(HostView { state: HostState::Dead, ..host }.free_gpus(), Some(Vec::new()));
}

#[test]
fn unknown_gpus_differ_from_busy_ones() {
    assert_eq!(host_with_gpus(vec![busy_gpu("T4", 15_360, "ada")]).free_gpus(), Some(Vec::new()));

    let unreadable = Gpu { model: "T4".to_owned(), ..Gpu::default() };
    assert_eq!(host_with_gpus(vec![unreadable]).free_gpus(), None);

    let mut facts = HostFacts::default();
    Gpus { trouble: Some(DriverFault::Stuck), list: vec![idle_gpu("T4", 15_360)] }.add_to_facts(&mut facts);
    assert_eq!(peer_view("node1", &facts).free_gpus(), None);
}
