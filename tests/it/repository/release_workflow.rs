//! `.github/workflows/release.yml` calls existing scripts with valid arguments. Its run on GitHub is not tested here.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

use crate::support::scratch::executable_tempdir;

const PROJECT_DIR: &str = env!("CARGO_MANIFEST_DIR");

/// Returns the workflow's lines in order, without the key of a one-line step and the variable that names the signing key.
fn commands(text: &str) -> Vec<&str> {
    let lines = text.lines().map(str::trim_start);
    let lines = lines.map(|line| line.trim_start_matches("- run: "));
    lines.map(|line| line.trim_start_matches("PEERMON_SIGNING_KEY=${KEY:+/run/signing-key} ")).collect()
}

#[test]
fn tag_workflow_runs_tests_before_release() {
    let text = fs::read_to_string(Path::new(PROJECT_DIR).join(".github/workflows/release.yml")).unwrap();
    assert!(text.contains(r#"tags: ["v*"]"#), "as docs/internals/releasing.md names them: {text}");
    assert!(!text.contains("--privileged"), "{text}");

    let is_main_step =
        |line: &&str| ["cargo ", "gh ", "packaging/", "tests/"].iter().any(|start| line.starts_with(start));
    let steps: Vec<&str> = commands(&text).into_iter().filter(is_main_step).collect();
    let [check, tests, build, trial, release, upload] = steps[..] else { panic!("{steps:?}") };
    assert_eq!([tests, build], ["cargo test --locked", "packaging/build portable"]);
    assert!(upload.contains(" --draft "), "{upload}");
    for script in [check, build, trial, release] {
        let path = Path::new(PROJECT_DIR).join(script.split(' ').next().unwrap());
        assert!(fs::metadata(&path).is_ok_and(|file| file.permissions().mode() & 0o111 != 0), "{}", path.display());
    }

    // With a mismatched version, each script shows that it parsed its arguments but builds nothing.
    let mismatch = failure_of(check);
    assert!(mismatch.contains("Cargo.toml has version '") && mismatch.contains("not '0.0.1-rc.1'"), "{mismatch}");
    assert_eq!(failure_of(release), mismatch);
    let missing = failure_of(trial);
    assert!(missing.contains("peermon-0.0.1-rc.1-x86_64-linux-gnu does not exist"), "{missing}");
}

/// Runs a step for a tag that does not match the source, and returns its error message.
fn failure_of(step: &str) -> String {
    let dir = executable_tempdir();
    let output_dir = dir.path().join("release").display().to_string();
    let output = Command::new("sh")
        .args(["-c", &step.replace("target/release-folder", &output_dir)])
        .current_dir(PROJECT_DIR)
        .env_remove("PEERMON_BINARY")
        .envs([("GITHUB_REF_NAME", "v0.0.1-rc.1"), ("CARGO_TARGET_DIR", dir.path().to_str().unwrap())])
        .output()
        .unwrap();
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    String::from_utf8_lossy(&output.stderr).into_owned()
}

#[test]
fn wheel_with_wrong_platform_tag_is_refused() {
    if Command::new("python3").arg("--version").output().is_err() {
        return crate::skip::because("python3 is not installed");
    }
    for (libc, required_glibc, is_built) in
        [("gnu", "2.17", true), ("gnu", "2.3", true), ("gnu", "2.18", false), ("musl", "2.17", false)]
    {
        let directory = executable_tempdir();
        let executable = directory.path().join("program");
        fs::write(&executable, format!("GLIBC_2.2.5\0GLIBC_{required_glibc}\0")).unwrap();
        let output = Command::new(Path::new(PROJECT_DIR).join("packaging/build"))
            .arg("wheel")
            .env("CARGO_BUILD_TARGET", format!("x86_64-unknown-linux-{libc}"))
            .env("CARGO_TARGET_DIR", directory.path())
            .env("PEERMON_BINARY", executable)
            .env("SOURCE_DATE_EPOCH", "1700000000")
            .output()
            .unwrap();
        assert_eq!(
            (output.status.success(), directory.path().join("wheel").exists()),
            (is_built, is_built),
            "{output:?}"
        );
        assert!(
            is_built || String::from_utf8_lossy(&output.stderr).contains(&format!("needs glibc {required_glibc}")),
            "{output:?}"
        );
    }
}
