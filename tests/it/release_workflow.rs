//! `.github/workflows/release.yml` runs what is there, as it wants to be called. What the service makes of it shows only there.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

const PROJECT: &str = env!("CARGO_MANIFEST_DIR");

/// The lines of shell in it, in order.
fn lines(text: &str) -> Vec<&str> {
    text.lines().filter_map(|line| line.trim_start().strip_prefix("- run: ")).collect()
}

#[test]
fn a_tag_runs_the_tests_and_then_makes_a_release_of_its_version() {
    let text = fs::read_to_string(Path::new(PROJECT).join(".github/workflows/release.yml")).unwrap();
    assert!(text.contains(r#"tags: ["v*"]"#), "as docs/internals/releasing.md names them: {text}");
    let ours = |line: &&str| [".ci/", "packaging/", "tests/"].iter().any(|folder| line.starts_with(folder));
    let scripts: Vec<&str> = lines(&text).into_iter().filter(ours).collect();
    let [tests, artefacts, release] = scripts[..] else { panic!("{scripts:?}") };
    for script in [tests, artefacts, release] {
        let path = Path::new(PROJECT).join(script.split(' ').next().unwrap());
        assert!(fs::metadata(&path).is_ok_and(|file| file.permissions().mode() & 0o111 != 0), "{}", path.display());
    }
    assert_eq!([tests, artefacts], [".ci/run", ".ci/release"], "packaging/release requires both");
    // A version that this is not: so it says that it understood, and makes nothing.
    let folder = tempfile::tempdir().unwrap();
    let made = folder.path().join("release").display().to_string();
    let run = Command::new("sh")
        .args(["-c", &release.replace("target/release-folder", &made)])
        .current_dir(PROJECT)
        .env_remove("PEERMON_BINARY")
        .envs([("GITHUB_REF_NAME", "v0.0.1-rc.1"), ("CARGO_TARGET_DIR", folder.path().to_str().unwrap())])
        .output()
        .unwrap();
    let said = String::from_utf8_lossy(&run.stderr);
    assert!(said.contains("Cargo.toml has version '") && said.contains("not '0.0.1-rc.1'"), "{said}");
}

#[test]
fn wheel_with_a_false_tag_is_refused() {
    if Command::new("python3").arg("--version").output().is_err() {
        return crate::skip::because("no python3 here");
    }
    for (libc, needs, is_built) in
        [("gnu", "2.17", true), ("gnu", "2.3", true), ("gnu", "2.18", false), ("musl", "2.17", false)]
    {
        let directory = tempfile::tempdir().unwrap();
        let program = directory.path().join("program");
        fs::write(&program, format!("GLIBC_2.2.5\0GLIBC_{needs}\0")).unwrap();
        let output = Command::new(Path::new(PROJECT).join("packaging/build"))
            .arg("wheel")
            .env("CARGO_BUILD_TARGET", format!("x86_64-unknown-linux-{libc}"))
            .env("CARGO_TARGET_DIR", directory.path())
            .env("PEERMON_BINARY", program)
            .env("SOURCE_DATE_EPOCH", "1700000000")
            .output()
            .unwrap();
        assert_eq!(
            (output.status.success(), directory.path().join("wheel").exists()),
            (is_built, is_built),
            "{output:?}"
        );
        assert!(
            is_built || String::from_utf8_lossy(&output.stderr).contains(&format!("needs glibc {needs}")),
            "{output:?}"
        );
    }
}
