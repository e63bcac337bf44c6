//! `peermon simulate`: labs that are nowhere.

use std::fs;
use std::io::Read;
use std::process::{Command, Stdio};

use serde_json::Value;

use crate::command::{Outcome, Place, check_failure};

fn peermon(arguments: &str) -> Outcome {
    Place::new().run(arguments)
}

#[track_caller]
fn runs(words: &str) -> Vec<Value> {
    let output = peermon(&format!("simulate --json --interval 5 {words}"));
    assert_eq!(output.code, Some(0), "{}", output.stderr);
    let mut found: Value = serde_json::from_str(&output.stdout).unwrap();
    found["runs"].as_array_mut().unwrap().drain(..).collect()
}

fn number(run: &Value, name: &str) -> f64 {
    run[name].as_f64().unwrap_or_else(|| panic!("{name} in {run}"))
}

#[test]
fn a_quiet_lab_is_whole_and_knows_of_a_crash_soon() {
    let run = &runs("-n 12 --hours 0.02")[0];
    assert_eq!((number(run, "missing"), number(run, "whole_hosts")), (0.0, 12.0));
    assert!(
        number(run, "looks") > 1_000.0 && number(run, "crash_seconds") < 6.0 && number(run, "leave_seconds") < 2.0,
        "{run}"
    );
    assert!((1.0..6.3).contains(&number(run, "age_mean_seconds")) && number(run, "bytes_per_second") < 400.0, "{run}");
    let ages: f64 = run["ages"].as_array().unwrap().iter().filter_map(Value::as_f64).sum();
    assert!((0.999..1.001).contains(&ages), "{ages}");
}

#[test]
fn the_same_options_give_the_same_run_and_another_seed_another() {
    let run = |seed: u32| runs(&format!("-n 8 --hours 0.01 --loss 10% --seed {seed}")).remove(0);
    assert_eq!(run(1), run(1));
    assert_ne!(run(1)["fingerprint"], run(2)["fingerprint"]);
}

#[test]
fn what_befalls_a_lab_is_seen_in_its_figures() {
    let run = |words: &str| runs(&format!("-n 12 --hours 0.05 {words}")).remove(0);
    let quiet = run("");
    let split = run("--split 50:50,1m..2m");
    assert!(number(&split, "missing") > 0.0, "{split}");
    let deaf = run("--loss 100");
    assert!(
        deaf["age_mean_seconds"].is_null() && deaf["crash_seconds"].is_null() && deaf["leave_seconds"].is_null(),
        "{deaf}"
    );
    let killed = run("--kill 50%");
    assert_eq!(number(&killed, "crashed"), 6.0);
    for words in ["--churn 200", "--slow 30%", "--cut 20%", "--loss 20% --delay 1..50"] {
        let run = run(words);
        assert_ne!(run["fingerprint"], quiet["fingerprint"], "{words}");
        assert!(number(&run, "missing") < 0.3 * number(&run, "looks"), "{words}: {run}");
    }
}

#[test]
fn systems_stand_side_by_side_and_are_drawn() {
    let folder = tempfile::tempdir().unwrap();
    let plot = folder.path().join("lab.svg");
    let systems = "peermon,peermon1.1,paper,swim,scuttlebutt";
    let output =
        peermon(&format!("simulate -n 10 --interval 5 --hours 0.02 --system {systems} --plot {}", plot.display()));
    assert_eq!(output.code, Some(0), "{}", output.stderr);
    let heading = output.stdout.lines().nth(2).unwrap();
    assert!(systems.split(',').all(|system| heading.contains(system)), "{}", output.stdout);
    assert!(output.stdout.contains("crash detection time (1 crashed)"), "{}", output.stdout);
    let drawn = fs::read_to_string(&plot).unwrap();
    assert!(drawn.starts_with("<svg ") && drawn.trim_end().ends_with("</svg>"), "{drawn}");
    assert_eq!((drawn.matches("<polyline").count(), drawn.contains("NaN") || drawn.contains("inf")), (15, false));
}

#[test]
fn above_a_thousand_most_are_stand_ins_and_no_fault_is_simulated() {
    check_failure(&peermon("simulate -n 1001 --loss 1%"), 2, "more than 1000 hosts", "-n 1000");
    check_failure(&peermon("simulate --system swim --churn 3"), 2, "require --system peermon", "remove these options");
    for wrong in [
        "-n 1",
        "--hours -1",
        "--hours nan",
        "--hours 0",
        "--loss 0.4",
        "--split 1:1,1m..9m",
        "-n 2000 --system swim",
        "--kill 101",
        "--split 1:1",
        "--delay x",
        "--system raft",
    ] {
        let output = peermon(&format!("simulate {wrong}"));
        assert!(output.code == Some(2) && output.stderr.lines().count() == 2, "{wrong}: {}", output.stderr);
    }
}

#[test]
fn progress_covers_the_warm_up_and_needs_a_terminal() {
    let words = "simulate --json -n 4 --interval 5 --hours 0.002";
    let terminal = nix::pty::openpty(None, None).unwrap();
    let child = Command::new(env!("CARGO_BIN_EXE_peermon"))
        .args(words.split(' '))
        .stdout(Stdio::piped())
        .stderr(terminal.slave)
        .spawn()
        .unwrap();
    let (mut screen, mut shown) = (fs::File::from(terminal.master), String::new());
    // The last update erases the line.
    while !(shown.contains("100 %") && shown.ends_with("\r\x1b[K")) {
        let mut byte = [0];
        screen.read_exact(&mut byte).expect(&shown);
        shown.push(byte[0].into());
    }
    for percent in [0, 1, 25, 50, 75] {
        assert!(shown.contains(&format!("4 hosts: {percent} %")), "{shown:?}");
    }
    let piped = peermon(words);
    assert_eq!(piped.stderr, "");
    assert_eq!(piped.stdout.as_bytes(), child.wait_with_output().unwrap().stdout);
}
