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

/// Inputs per target, beside those of the corpus.
const INPUTS: usize = 5_000;

/// Where the generator begins, so that each run is the same.
const SEED: u64 = 1;

/// So many of the inputs at least must be taken, and so many refused, or the search is in a place where nothing is found.
const TAKEN_MIN: usize = INPUTS / 1_000;

#[test]
fn nothing_that_anybody_sends_breaks_a_session() {
    check_target("sealed");
}

#[test]
fn what_is_repeated_damaged_or_late_never_opens() {
    check_target("exchange");
}

#[test]
fn nothing_that_a_member_says_breaks_a_host() {
    check_target("opened");
}

#[test]
fn no_conversation_makes_a_host_forget_itself_or_others() {
    check_target("conversation");
}

#[test]
fn nothing_that_a_client_asks_breaks_the_daemon() {
    check_target("request");
}

#[test]
fn nothing_that_a_daemon_answers_breaks_a_client() {
    check_target("reply");
}

#[test]
fn nothing_that_stands_in_a_settings_file_breaks_who_reads_it() {
    check_target("config");
}

#[test]
fn nothing_that_stands_in_an_expression_breaks_who_reads_it() {
    check_target("filter");
}

#[test]
fn nothing_that_stands_in_proc_breaks_who_reads_it() {
    check_target("proc");
}

#[test]
fn a_broken_promise_is_told_with_seed_and_input() {
    let target = Target { name: "planted", body: |bytes| bytes != b"\x07\xff" || panic!("broken") };
    assert!(run(target, b"\x07", "whole"));
    let panic = catch_unwind(|| run(target, b"\x07\xff", "input 3 of seed 1")).unwrap_err();
    let said = panic.downcast_ref::<String>().unwrap();
    assert!(said.contains("planted") && said.contains("input 3 of seed 1") && said.contains(" 07ff "), "{said}");
}

#[test]
fn one_seed_gives_one_row_of_inputs() {
    let corpus = [b"[1, 2]".to_vec(), b"port = 1288\n".to_vec()];
    let row = |seed| {
        let mut mutator = Mutator::new(seed, &corpus);
        (0..100).map(|_| mutator.next_input()).collect::<Vec<_>>()
    };
    assert_eq!(row(1), row(1));
    assert_ne!(row(1), row(2));
}

fn corpus_folder(target: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fuzz/corpus").join(target)
}

/// The corpus of `target` and what is made of it.
#[track_caller]
fn check_target(name: &str) {
    let target = TARGETS.into_iter().find(|target| target.name == name).unwrap();
    let mut files: Vec<PathBuf> = fs::read_dir(corpus_folder(name)).unwrap().map(|file| file.unwrap().path()).collect();
    files.sort();
    let corpus: Vec<Vec<u8>> = files.iter().map(|file| fs::read(file).unwrap()).collect();
    for (file, input) in files.iter().zip(&corpus) {
        run(target, input, &file.display().to_string());
    }
    let mut mutator = Mutator::new(SEED, &corpus);
    let inputs =
        (0..INPUTS).map(|number| run(target, &mutator.next_input(), &format!("input {number} of seed {SEED}")));
    let taken = inputs.filter(|is_taken| *is_taken).count();
    assert!((TAKEN_MIN..=INPUTS - TAKEN_MIN).contains(&taken), "{taken} of {INPUTS} inputs were taken");
}

/// Whether `input` was taken. Where a promise is broken, says by which input, in a form that can be kept.
#[track_caller]
fn run(target: Target, input: &[u8], what: &str) -> bool {
    catch_unwind(AssertUnwindSafe(|| (target.body)(input))).unwrap_or_else(|_| {
        let hex: String = input.iter().map(|byte| format!("{byte:02x}")).collect();
        let name = target.name;
        panic!("target {name}, {what}: echo {hex} | xxd -r -p > tests/fuzz/corpus/{name}/what_it_shows")
    })
}
