//! How .ci/stages.sh counts results and when it approves a release.

use std::fs;
use std::process::Command;

use crate::command::{Outcome, Sandbox};
use crate::skip;

/// Runs a single stage in a new repository. Returns the last line, the exit code and whether a release was approved.
fn run_stage(body: &str) -> (String, Option<i32>, bool) {
    let sandbox = Sandbox::new();
    fs::write(sandbox.home.path().join(".gitignore"), "target\n").unwrap();
    let script = format!(
        "git init -q && git add . && git -c user.name=a -c user.email=a@b commit -qm a
         set -uo pipefail; . \"$0\"; stage_a() {{ {body}; }}
         parse_arguments test a; request_approval approved; run_stage a; finish"
    );
    let library = concat!(env!("CARGO_MANIFEST_DIR"), "/.ci/stages.sh");
    let outcome = Outcome::from(sandbox.program("bash", "-c").args([&script, library]).output().unwrap());
    let last_line = outcome.stdout.lines().last().unwrap_or(&outcome.stderr).to_owned();
    (last_line, outcome.code, sandbox.home.path().join("target/approved").exists())
}

#[test]
fn release_is_approved_only_if_all_tests_pass() {
    if Command::new("git").arg("--version").output().is_err() {
        return skip::because("git is not installed");
    }
    for (body, [passed, failed, skipped], is_approved) in [
        ("true", [1, 0, 0], true),
        ("touch uncommitted", [1, 0, 0], false),
        ("false; true", [0, 1, 0], false),
        ("skip 'no toolchain'", [0, 0, 1], false),
        ("echo 'test result: ok. 0 passed; 0 failed;'", [0, 1, 0], false),
        ("echo 'test result: ok. 3 passed; 0 failed;'; exit 101", [3, 1, 0], false),
        ("echo 'test result: ok. 3 passed; 0 failed;'; echo 'b: why' >>$PEERMON_TESTS_SKIP_LOG", [2, 0, 1], false),
        (
            "echo '  Summary [ 1s] 7 tests run: 4 passed (1 slow), 2 failed, 1 timed out, 9 skipped'; exit 100",
            [4, 3, 0],
            false,
        ),
    ] {
        let last_line = format!("{passed} passed, {failed} failed, {skipped} skipped");
        assert_eq!(run_stage(body), (last_line, Some(i32::from(failed > 0)), is_approved), "{body}");
    }
}
