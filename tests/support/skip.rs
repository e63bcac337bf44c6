//! A test that can't run here says so by name, and counts as skipped: `return skip::because("no nft here");`

use std::io::Write;
use std::path::Path;
use std::thread;

/// Set to 1 where every test must run, as in CI: there a skip is a failure.
const REQUIRED: &str = "PEERMON_TESTS_REQUIRED";

/// Names the file in which .ci/stages.sh counts skipped tests.
const LOG: &str = "PEERMON_TESTS_SKIP_LOG";

/// Reports the calling test as skipped. Writes to the real stderr, because the test runner captures `eprintln`.
///
/// # Panics
/// Where `PEERMON_TESTS_REQUIRED=1` is set.
pub fn because(reason: &str) {
    let name = thread::current().name().unwrap_or("a test").to_owned();
    assert!(!is_required(), "{name} must run here ({REQUIRED}=1), but: {reason}");
    // One write, so that lines of tests that run side by side don't mix.
    let line = format!("\nskipped: {name}: {reason}\n");
    std::io::stderr().write_all(line.as_bytes()).expect("stderr takes a line");
    if let Some(path) = std::env::var_os(LOG) {
        let mut log = std::fs::File::options().append(true).open(path).expect("the skip log opens");
        log.write_all(format!("{name}: {}\n", reason.replace('\n', " ")).as_bytes()).expect("the skip log is writable");
    }
}

/// Whether the calling test is skipped since only root does this: `if skip::without_root("boots a container") { return; }`.
pub fn without_root(does: &str) -> bool {
    let is_root = nix::unistd::geteuid().is_root();
    if !is_root {
        because(&format!("only root {does}"));
    }
    !is_root
}

/// Whether the calling test is skipped since one of these programs is not here.
pub fn without(programs: &[&str]) -> bool {
    let missing = programs.iter().find(|program| !Path::new(program).exists());
    if let Some(program) = missing {
        because(&format!("no {program} here"));
    }
    missing.is_some()
}

fn is_required() -> bool {
    std::env::var_os(REQUIRED).is_some_and(|value| value == "1")
}

#[cfg(test)]
mod tests {
    use std::process::{Command, Output};

    /// Set in the inner run of the test below, whose only act is to skip.
    const PROBE: &str = "PEERMON_TESTS_PROBE_SKIP";
    const NAME: &str = "support::skip::tests::a_test_that_cannot_run_is_named_and_fails_only_where_all_are_required";

    #[test]
    fn a_test_that_cannot_run_is_named_and_fails_only_where_all_are_required() {
        if std::env::var_os(PROBE).is_some() {
            return super::because("no nft here");
        }
        let skipped = run_myself("0");
        assert!(skipped.status.success());
        let said = String::from_utf8_lossy(&skipped.stderr);
        assert!(said.lines().any(|line| line == format!("skipped: {NAME}: no nft here")), "{said}");
        assert!(!run_myself("1").status.success());
    }

    fn run_myself(required: &str) -> Output {
        Command::new(std::env::current_exe().unwrap())
            .args(["--exact", NAME])
            .env(PROBE, "1")
            .env_remove(super::LOG)
            .env(super::REQUIRED, required)
            .output()
            .unwrap()
    }
}
