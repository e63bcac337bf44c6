//! Runs of `peermon simulate` that need an optimised program. The others are in tests/it/placement/simulate.rs.

use crate::support::simulation::{metric, simulate_json};

#[test]
fn injected_faults_affect_metrics() {
    let run = |args: &str| simulate_json(&format!("-n 12 --hours 0.05 {args}")).remove(0);
    let quiet = run("");
    let split = run("--split 50:50,1m..2m");
    assert!(metric(&split, "missing") > 0.0, "{split}");
    let total_loss = run("--loss 100");
    assert!(
        total_loss["age_mean_seconds"].is_null()
            && total_loss["crash_seconds"].is_null()
            && total_loss["leave_seconds"].is_null(),
        "{total_loss}"
    );
    let killed = run("--kill 50%");
    assert_eq!(metric(&killed, "crashed"), 6.0);
    for args in ["--churn 200", "--slow 30%", "--cut 20%", "--loss 20% --delay 1..50"] {
        let run = run(args);
        assert_ne!(run["fingerprint"], quiet["fingerprint"], "{args}");
        assert!(metric(&run, "missing") < 0.3 * metric(&run, "looks"), "{args}: {run}");
    }
}
