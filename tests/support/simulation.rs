//! Runs `peermon simulate` and reads its report.

use serde_json::Value;

use super::command::Sandbox;

/// The runs of a simulation with a 5 s interval.
#[track_caller]
pub fn simulate_json(args: &str) -> Vec<Value> {
    let output = Sandbox::new().run(&format!("simulate --json --interval 5 {args}"));
    assert_eq!(output.code, Some(0), "{}", output.stderr);
    let mut report: Value = serde_json::from_str(&output.stdout).unwrap();
    std::mem::take(report["runs"].as_array_mut().unwrap())
}

pub fn metric(run: &Value, name: &str) -> f64 {
    run[name].as_f64().unwrap_or_else(|| panic!("{name} in {run}"))
}
