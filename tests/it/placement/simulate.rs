//! `peermon simulate`.

use std::fs;
use std::io::Read;
use std::process::{Command, Stdio};

use serde_json::Value;

use crate::command::{Outcome, Sandbox, check_failure};
use crate::support::simulation::{metric, simulate_json};

fn run_peermon(arguments: &str) -> Outcome {
    Sandbox::new().run(arguments)
}

#[test]
fn simulated_lab_converges_and_detects_crash_quickly() {
    let run = &simulate_json("-n 12 --hours 0.02")[0];
    assert_eq!((metric(run, "missing"), metric(run, "whole_hosts")), (0.0, 12.0));
    assert!(
        metric(run, "looks") > 1_000.0 && metric(run, "crash_seconds") < 6.0 && metric(run, "leave_seconds") < 2.0,
        "{run}"
    );
    assert!((1.0..6.3).contains(&metric(run, "age_mean_seconds")) && metric(run, "bytes_per_second") < 400.0, "{run}");
    let ages: f64 = run["ages"].as_array().unwrap().iter().filter_map(Value::as_f64).sum();
    assert!((0.999..1.001).contains(&ages), "{ages}");
}

#[cfg(feature = "full-tests")]
#[test]
fn runs_are_deterministic_per_seed() {
    let run = |seed: u32| simulate_json(&format!("-n 8 --hours 0.01 --loss 10% --seed {seed}")).remove(0);
    assert_eq!(run(1), run(1));
    assert_ne!(run(1)["fingerprint"], run(2)["fingerprint"]);
}

#[test]
fn gossip_protocols_are_compared_and_plotted() {
    let dir = tempfile::tempdir().unwrap();
    let plot = dir.path().join("lab.svg");
    let systems = "peermon,peermon1.1,paper,swim,scuttlebutt";
    let output =
        run_peermon(&format!("simulate -n 10 --interval 5 --hours 0.02 --system {systems} --plot {}", plot.display()));
    assert_eq!(output.code, Some(0), "{}", output.stderr);
    let heading = output.stdout.lines().nth(2).unwrap();
    assert!(systems.split(',').all(|system| heading.contains(system)), "{}", output.stdout);
    assert!(output.stdout.contains("crash detection time (1 crashed)"), "{}", output.stdout);
    let svg = fs::read_to_string(&plot).unwrap();
    assert!(svg.starts_with("<svg ") && svg.trim_end().ends_with("</svg>"), "{svg}");
    assert_eq!((svg.matches("<polyline").count(), svg.contains("NaN") || svg.contains("inf")), (15, false));
}

#[test]
fn invalid_simulation_options_are_rejected() {
    check_failure(&run_peermon("simulate -n 1001 --loss 1%"), 2, "more than 1000 hosts", "-n 1000");
    check_failure(
        &run_peermon("simulate --system swim --churn 3"),
        2,
        "require --system peermon",
        "remove these options",
    );
    for invalid_options in [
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
        let output = run_peermon(&format!("simulate {invalid_options}"));
        assert!(output.code == Some(2) && output.stderr.lines().count() == 2, "{invalid_options}: {}", output.stderr);
    }
}

#[test]
fn progress_shows_only_on_terminal_and_includes_warm_up() {
    let args = "simulate --json -n 4 --interval 5 --hours 0.002";
    let terminal = nix::pty::openpty(None, None).unwrap();
    let child = Command::new(env!("CARGO_BIN_EXE_peermon"))
        .args(args.split(' '))
        .stdout(Stdio::piped())
        .stderr(terminal.slave)
        .spawn()
        .unwrap();
    let (mut screen, mut progress_output) = (fs::File::from(terminal.master), String::new());
    // The last update erases the line.
    while !(progress_output.contains("100 %") && progress_output.ends_with("\r\x1b[K")) {
        let mut byte = [0];
        screen.read_exact(&mut byte).expect(&progress_output);
        progress_output.push(byte[0].into());
    }
    for percent in [0, 1, 25, 50, 75] {
        assert!(progress_output.contains(&format!("4 hosts: {percent} %")), "{progress_output:?}");
    }
    let piped = run_peermon(args);
    assert_eq!(piped.stderr, "");
    assert_eq!(piped.stdout.as_bytes(), child.wait_with_output().unwrap().stdout);
}
