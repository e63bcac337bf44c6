//! Reports a test that cannot run on this machine as skipped: `return skip::because("no nft here");`
#![allow(clippy::disallowed_methods, reason = "the test runner configures it through the environment")]

use std::io::Write;
use std::path::Path;
use std::process::Command;
use std::thread;

/// Set to 1 if every test must run, as in CI. A skip is then a failure.
const REQUIRED_VAR: &str = "PEERMON_TESTS_REQUIRED";

/// Names the file in which .ci/stages.sh counts skipped tests.
const SKIP_LOG_VAR: &str = "PEERMON_TESTS_SKIP_LOG";

/// Reports the calling test as skipped. Writes to the real stderr, because the test runner captures `eprintln`.
///
/// # Panics
/// If `PEERMON_TESTS_REQUIRED=1` is set.
pub fn because(reason: &str) {
    let name = thread::current().name().unwrap_or("a test").to_owned();
    assert!(!is_required(), "{name} must run here ({REQUIRED_VAR}=1), but: {reason}");
    // Use a single write, so that the lines of parallel tests do not interleave.
    let line = format!("\nskipped: {name}: {reason}\n");
    std::io::stderr().write_all(line.as_bytes()).expect("cannot write to stderr");
    if let Some(path) = std::env::var_os(SKIP_LOG_VAR) {
        let mut log = std::fs::File::options().append(true).open(path).expect("cannot open the skip log");
        log.write_all(format!("{name}: {}\n", reason.replace('\n', " ")).as_bytes())
            .expect("cannot write the skip log");
    }
}

/// Skips the calling test and returns true unless it runs as root. `action` says what needs root.
pub fn unless_root(action: &str) -> bool {
    let is_root = nix::unistd::geteuid().is_root();
    if !is_root {
        because(&format!("only root {action}"));
    }
    !is_root
}

/// Skips the calling test and returns true if any of these programs is missing.
pub fn unless_installed(programs: &[&str]) -> bool {
    let missing = programs.iter().find(|program| !Path::new(program).exists());
    if let Some(program) = missing {
        because(&format!("no {program} here"));
    }
    missing.is_some()
}

/// Skips the calling test and returns true unless `program` is in the PATH.
pub fn unless_in_path(program: &str) -> bool {
    let is_installed = Command::new(program).arg("--version").output().is_ok();
    if !is_installed {
        because(&format!("{program} is not installed"));
    }
    !is_installed
}

fn is_required() -> bool {
    std::env::var_os(REQUIRED_VAR).is_some_and(|value| value == "1")
}

#[cfg(test)]
mod tests {
    use std::process::{Command, Output};

    /// Set in the child run of the test below, which then only skips.
    const CHILD_RUN_VAR: &str = "PEERMON_TESTS_PROBE_SKIP";
    const TEST_NAME: &str = "support::skip::tests::skip_is_reported_and_fails_only_if_required";

    #[test]
    fn skip_is_reported_and_fails_only_if_required() {
        if std::env::var_os(CHILD_RUN_VAR).is_some() {
            return super::because("no nft here");
        }
        let skipped = run_child("0");
        assert!(skipped.status.success());
        let stderr = String::from_utf8_lossy(&skipped.stderr);
        assert!(stderr.lines().any(|line| line == format!("skipped: {TEST_NAME}: no nft here")), "{stderr}");
        assert!(!run_child("1").status.success());
    }

    fn run_child(required: &str) -> Output {
        Command::new(std::env::current_exe().unwrap())
            .args(["--exact", TEST_NAME])
            .env(CHILD_RUN_VAR, "1")
            .env_remove(super::SKIP_LOG_VAR)
            .env(super::REQUIRED_VAR, required)
            .output()
            .unwrap()
    }
}
