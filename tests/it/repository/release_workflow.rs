//! `.github/workflows/release.yml` calls existing scripts with valid arguments. Its run on GitHub is not tested here.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

use crate::support::scratch::executable_tempdir;

const PROJECT_DIR: &str = env!("CARGO_MANIFEST_DIR");

/// Returns the workflow's shell commands in order.
fn run_steps(text: &str) -> Vec<&str> {
    text.lines().filter_map(|line| line.trim_start().strip_prefix("- run: ")).collect()
}

#[test]
fn tag_workflow_runs_tests_before_release() {
    let text = fs::read_to_string(Path::new(PROJECT_DIR).join(".github/workflows/release.yml")).unwrap();
    assert!(text.contains(r#"tags: ["v*"]"#), "as docs/internals/releasing.md names them: {text}");
    let is_project_script = |line: &&str| [".ci/", "packaging/", "tests/"].iter().any(|dir| line.starts_with(dir));
    let scripts: Vec<&str> = run_steps(&text).into_iter().filter(is_project_script).collect();
    let [gate, advisories, tests, artefacts, release] = scripts[..] else { panic!("{scripts:?}") };
    for script in [gate, advisories, tests, artefacts, release] {
        let path = Path::new(PROJECT_DIR).join(script.split(' ').next().unwrap());
        assert!(fs::metadata(&path).is_ok_and(|file| file.permissions().mode() & 0o111 != 0), "{}", path.display());
    }
    assert_eq!([gate, tests, artefacts], [".ci/run", "tests/run", ".ci/release"], "packaging/release requires these");
    // With a mismatched version, the script shows that it parsed its arguments but builds nothing.
    let dir = executable_tempdir();
    let output_dir = dir.path().join("release").display().to_string();
    let output = Command::new("sh")
        .args(["-c", &release.replace("target/release-folder", &output_dir)])
        .current_dir(PROJECT_DIR)
        .env_remove("PEERMON_BINARY")
        .envs([("GITHUB_REF_NAME", "v0.0.1-rc.1"), ("CARGO_TARGET_DIR", dir.path().to_str().unwrap())])
        .output()
        .unwrap();
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(stderr.contains("Cargo.toml has version '") && stderr.contains("not '0.0.1-rc.1'"), "{stderr}");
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
