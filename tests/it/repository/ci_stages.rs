//! How .ci/stages.sh counts results.

use crate::command::{Outcome, Sandbox};

/// Runs a single stage in an empty directory. Returns the last line and the exit code.
fn run_stage(body: &str) -> (String, Option<i32>) {
    let sandbox = Sandbox::new();
    let script = format!(
        "set -uo pipefail; . \"$0\"; stage_a() {{ {body}; }}
         parse_arguments test a; run_stage a; finish"
    );
    let library = concat!(env!("CARGO_MANIFEST_DIR"), "/.ci/stages.sh");
    let outcome = Outcome::from(sandbox.program("bash", "-c").args([&script, library]).output().unwrap());
    let last_line = outcome.stdout.lines().last().unwrap_or(&outcome.stderr).to_owned();
    (last_line, outcome.code)
}

#[test]
fn stage_results_are_counted() {
    for (body, [passed, failed, skipped]) in [
        ("true", [1, 0, 0]),
        ("false; true", [0, 1, 0]),
        ("skip 'no toolchain'", [0, 0, 1]),
        ("echo 'test result: ok. 0 passed; 0 failed;'", [0, 1, 0]),
        ("echo 'test result: ok. 3 passed; 0 failed;'; exit 101", [3, 1, 0]),
        ("echo 'test result: ok. 3 passed; 0 failed;'; echo 'b: why' >>$PEERMON_TESTS_SKIP_LOG", [2, 0, 1]),
        (
            "echo '  Summary [ 1s] 7 tests run: 4 passed (1 slow), 2 failed, 1 timed out, 9 skipped'; exit 100",
            [4, 3, 0],
        ),
    ] {
        let last_line = format!("{passed} passed, {failed} failed, {skipped} skipped");
        assert_eq!(run_stage(body), (last_line, Some(i32::from(failed > 0))), "{body}");
    }
}
