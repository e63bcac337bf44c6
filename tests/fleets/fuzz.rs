//! Runs each fuzz target on its corpus and on thousands of mutations of it. tests/fuzz/README.md describes longer runs.

#[allow(unused_imports, reason = "the seed generator in tests/it uses the rest")]
#[path = "../fuzz/bodies/mod.rs"]
mod bodies;
mod mutator;

use std::fs;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};

use bodies::{TARGETS, Target};
use mutator::Mutator;

/// Mutated inputs per target, in addition to the corpus.
const INPUT_COUNT: usize = 5_000;

/// A fixed seed, so that every run is the same.
const SEED: u64 = 1;

/// At least this many inputs must be accepted, and as many rejected. Otherwise the mutations test too little.
const MIN_ACCEPTED: usize = INPUT_COUNT / 1_000;

#[test]
fn session_survives_arbitrary_datagrams() {
    check_target("sealed");
}

#[test]
fn replayed_corrupt_or_late_datagrams_are_rejected() {
    check_target("exchange");
}

#[test]
fn host_survives_arbitrary_messages_from_peers() {
    check_target("opened");
}

#[test]
fn fuzzed_message_sequences_never_remove_known_hosts() {
    check_target("conversation");
}

#[test]
fn daemon_survives_arbitrary_requests() {
    check_target("request");
}

#[test]
fn client_survives_arbitrary_replies() {
    check_target("reply");
}

#[test]
fn config_parsers_survive_arbitrary_input() {
    check_target("config");
}

#[test]
fn filter_parser_survives_arbitrary_input() {
    check_target("filter");
}

#[test]
fn proc_parsers_survive_arbitrary_input() {
    check_target("proc");
}

#[test]
fn fuzz_failure_reports_random_seed_and_input() {
    let target = Target { name: "planted", body: |bytes| bytes != b"\x07\xff" || panic!("broken") };
    assert!(run(target, b"\x07", "whole"));
    let panic = catch_unwind(|| run(target, b"\x07\xff", "input 3 of seed 1")).unwrap_err();
    let message = panic.downcast_ref::<String>().unwrap();
    assert!(
        message.contains("planted") && message.contains("input 3 of seed 1") && message.contains(" 07ff "),
        "{message}"
    );
}

#[test]
fn mutator_is_deterministic() {
    let corpus = [b"[1, 2]".to_vec(), b"port = 1288\n".to_vec()];
    let inputs_for_seed = |seed| {
        let mut mutator = Mutator::new(seed, &corpus);
        (0..100).map(|_| mutator.next_input()).collect::<Vec<_>>()
    };
    assert_eq!(inputs_for_seed(1), inputs_for_seed(1));
    assert_ne!(inputs_for_seed(1), inputs_for_seed(2));
}

fn corpus_dir(target: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fuzz/corpus").join(target)
}

/// Runs the target on its corpus and on mutations of it.
#[track_caller]
fn check_target(name: &str) {
    let target = TARGETS.into_iter().find(|target| target.name == name).unwrap();
    let mut files: Vec<PathBuf> = fs::read_dir(corpus_dir(name)).unwrap().map(|file| file.unwrap().path()).collect();
    files.sort();
    let corpus: Vec<Vec<u8>> = files.iter().map(|file| fs::read(file).unwrap()).collect();
    for (file, input) in files.iter().zip(&corpus) {
        run(target, input, &file.display().to_string());
    }
    let mut mutator = Mutator::new(SEED, &corpus);
    let inputs =
        (0..INPUT_COUNT).map(|number| run(target, &mutator.next_input(), &format!("input {number} of seed {SEED}")));
    let accepted = inputs.filter(|is_accepted| *is_accepted).count();
    assert!(
        (MIN_ACCEPTED..=INPUT_COUNT - MIN_ACCEPTED).contains(&accepted),
        "{accepted} of {INPUT_COUNT} inputs were accepted"
    );
}

/// Returns whether `input` was accepted. If the target panics, prints a command that saves the input to the corpus.
#[track_caller]
fn run(target: Target, input: &[u8], label: &str) -> bool {
    catch_unwind(AssertUnwindSafe(|| (target.body)(input))).unwrap_or_else(|_| {
        let hex: String = input.iter().map(|byte| format!("{byte:02x}")).collect();
        let name = target.name;
        panic!("target {name}, {label}: echo {hex} | xxd -r -p > tests/fuzz/corpus/{name}/what_it_shows")
    })
}
