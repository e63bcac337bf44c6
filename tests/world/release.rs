//! `packaging/release`: its artefacts, used as a user would. They contain the executable under test.

use std::fs;
use std::path::Path;
use std::process::Command;

use tempfile::TempDir;

use crate::command::Outcome;
use crate::machine::Machine;
use crate::portable::{self, GLIBC};
use crate::skip;

/// A clone of the project from which to make a release.
struct ReleaseSource {
    dir: TempDir,
}

impl ReleaseSource {
    /// Returns `None` if the test is skipped.
    fn new() -> Option<Self> {
        let project = Path::new(env!("CARGO_MANIFEST_DIR"));
        if !project.join(".git").exists() {
            skip::because("not a git repository");
            return None;
        }
        if skip::unless_installed(&["/usr/bin/rpmbuild", "/usr/bin/dpkg-deb"]) {
            return None;
        }
        let source = Self { dir: tempfile::tempdir().unwrap() };
        source.run(&format!("git clone --quiet --no-hardlinks '{}' source && mkdir target", project.display()));
        Some(source)
    }

    fn shell(&self, line: &str) -> Outcome {
        let git_identity = ["AUTHOR", "COMMITTER"]
            .map(|role| [(format!("GIT_{role}_NAME"), "a"), (format!("GIT_{role}_EMAIL"), "a@b")]);
        Command::new("sh")
            .args(["-ec", line])
            .current_dir(self.dir.path())
            .envs(git_identity.into_iter().flatten())
            .env("CARGO_TARGET_DIR", self.dir.path().join("target"))
            .env_remove("PEERMON_BINARY")
            .output()
            .unwrap()
            .into()
    }

    #[track_caller]
    fn run(&self, line: &str) -> String {
        let outcome = self.shell(line);
        assert_eq!(outcome.code, Some(0), "{line}: {outcome:?}");
        outcome.stdout
    }

    /// Changes the version everywhere and commits, as docs/internals/releasing.md describes.
    fn bump_version(&self, version: &str) {
        let python_version = version.replace("-rc.", "rc");
        self.run(&format!(
            "cd source
             old=$(sed -n 's/^version = \"\\(.*\\)\"/\\1/p' Cargo.toml | head -n 1)
             sed -i \"s/^version = \\\"$old\\\"/version = \\\"{version}\\\"/\" Cargo.toml
             sed -i '/^name = \"peermon\"$/{{n;s/\".*\"/\"{version}\"/}}' Cargo.lock
             sed -i 's/^version = .*/version = \"{python_version}\"/' packaging/python/pyproject.toml
             sed -i \"s/peermon $old/peermon {version}/\" packaging/man/*.1
             sed -i '0,/^## .*/s//## {version} (2027-01-01)\\n\\nNew.\\n\\n## Older/' CHANGELOG.md
             git commit --quiet --all --message 'peermon {version}'"
        ));
    }
}

#[test]
fn release_requires_matching_versions() {
    let Some(source) = ReleaseSource::new() else { return };
    let refusal = |version: &str| {
        let outcome = source.shell(&format!("source/packaging/release {version}"));
        assert_eq!((outcome.code, outcome.stdout.as_str()), (Some(1), ""), "{outcome:?}");
        outcome.stderr.lines().next().unwrap_or_default().to_owned()
    };
    assert_eq!(refusal("2"), "packaging/release: invalid release version '2'");
    assert!(refusal("9.0.0").contains("Cargo.toml has version"), "{}", refusal("9.0.0"));
    source.bump_version("9.0.0");
    source.run("echo more >>source/README.md");
    assert!(refusal("9.0.0").contains("uncommitted changes"));
    source.run("cd source && git checkout --quiet README.md && sed -i 's/^version.*/version = \"8\"/' packaging/python/pyproject.toml");
    assert!(refusal("9.0.0").contains("pyproject.toml has version '8', not '9.0.0'"));
}

#[test]
fn check_refuses_bad_key_or_maintainer() {
    let Some(source) = ReleaseSource::new() else { return };
    source.bump_version("9.0.0");
    source.run("ssh-keygen -q -t ed25519 -N '' -f key && echo truncated >bad-key");
    let check = |settings: &str| source.shell(&format!("{settings} source/packaging/release --check 9.0.0"));

    for settings in ["", "PEERMON_SIGNING_KEY=key PEERMON_MAINTAINER='A B <a@example.org>'", "PEERMON_MAINTAINER="] {
        let outcome = check(settings);
        assert_eq!((outcome.code, outcome.stdout.as_str()), (Some(0), ""), "{settings}: {outcome:?}");
    }
    for (settings, error) in [
        ("PEERMON_SIGNING_KEY=bad-key", "cannot sign"),
        ("PEERMON_MAINTAINER=a@example.org", "invalid PEERMON_MAINTAINER"),
        ("PEERMON_MAINTAINER='R&D <a@example.org>'", "invalid PEERMON_MAINTAINER"),
    ] {
        let outcome = check(settings);
        assert!(outcome.code == Some(1) && outcome.stderr.contains(error), "{settings}: {outcome:?}");
    }
}

/// Stands in for `packaging/build`, and logs the calls that compile. Only its last program differs between two builds.
const BUILD_STAND_IN: &str = r#"#!/bin/sh
mkdir -p ../target/portable && cd ../target/portable
if [ "$1" != portable ]; then
    touch "peermon.$1"
    exec realpath "peermon.$1"
fi
echo "$*" >>../../calls
touch peermon-9.0.0-x86_64-linux-gnu peermon-9.0.0-x86_64-linux-musl peermon-9.0.0-aarch64-linux-gnu
cp ../../calls peermon-9.0.0-aarch64-linux-musl
"#;

#[test]
fn notes_say_that_checksums_are_unsigned() {
    let Some(source) = ReleaseSource::new() else { return };
    fs::write(source.dir.path().join("source/packaging/build"), BUILD_STAND_IN).unwrap();
    source.bump_version("9.0.0");

    source.run("source/packaging/release 9.0.0 release");

    source.run("cd release && sha256sum --check --quiet SHA256SUMS && test ! -e SHA256SUMS.sig");
    assert!(source.run("cat release/NOTES.md").contains("unsigned"));
}

#[test]
fn release_builds_programs_together_and_compares_them() {
    let Some(source) = ReleaseSource::new() else { return };
    fs::write(source.dir.path().join("source/packaging/build"), BUILD_STAND_IN).unwrap();
    source.bump_version("9.0.0");

    let outcome = source.shell("source/packaging/compare-builds 9.0.0");

    assert_eq!(outcome.stderr.matches("is not reproducible").count(), 1, "{outcome:?}");
    assert_eq!(outcome.code, Some(1), "{outcome:?}");
    assert!(outcome.stderr.contains("peermon-9.0.0-aarch64-linux-musl is not reproducible"), "{outcome:?}");
    let call = "portable x86_64-unknown-linux-gnu x86_64-unknown-linux-musl \
                aarch64-unknown-linux-gnu aarch64-unknown-linux-musl\n";
    assert_eq!(source.run("cat calls"), call.repeat(2));
}

#[test]
fn signed_release_can_be_installed_upgraded_and_downgraded() {
    let Some(executable) = portable::shipped_executable(GLIBC) else { return };
    let Some(source) = ReleaseSource::new() else { return };
    let Some(machine) = Machine::new_for_admin("ada") else { return };
    source.run("ssh-keygen -q -t ed25519 -N '' -f key && printf 'me %s\\n' \"$(cat key.pub)\" >signers");
    source.bump_version("9.0.0-rc.1");
    // Only the x86_64 package is installed here, so the other three programs are placeholders.
    source.run("mkdir programs && touch programs/peermon-9.0.0-rc.1-x86_64-linux-musl programs/peermon-9.0.0-rc.1-aarch64-linux-musl");
    for architecture in ["x86_64", "aarch64"] {
        fs::copy(&executable, source.dir.path().join(format!("programs/peermon-9.0.0-rc.1-{architecture}-linux-gnu")))
            .unwrap();
    }
    let release_dir =
        source.run("PEERMON_PROGRAMS=programs PEERMON_SIGNING_KEY=\"$PWD/key\" source/packaging/release 9.0.0-rc.1");
    let release_dir = release_dir.trim_end();
    source.run(&format!(
        "ssh-keygen -Y verify -f signers -I me -n file -s '{release_dir}/SHA256SUMS.sig' <'{release_dir}/SHA256SUMS'
         cd '{release_dir}' && sha256sum --check --quiet SHA256SUMS"
    ));
    let sums = fs::read_to_string(Path::new(release_dir).join("SHA256SUMS")).unwrap();
    assert!(sums.contains("peermon_9.0.0.rc.1_amd64.deb") && !sums.contains('~'), "GitHub renames a ~: {sums}");
    source.run("PEERMON_PROGRAMS=programs PEERMON_SIGNING_KEY=key source/packaging/release 9.0.0-rc.1 again");
    assert_eq!(source.run("cat again/SHA256SUMS"), sums, "the packages are reproducible");
    let notes = fs::read_to_string(Path::new(release_dir).join("NOTES.md")).unwrap();
    assert_eq!(notes, "## 9.0.0-rc.1 (2027-01-01)\n\nNew.\n\n");
    let files_ending_with = |suffix: &str| {
        let files = fs::read_dir(release_dir).unwrap().map(|file| file.unwrap().path());
        files.filter(|file| file.to_str().unwrap().ends_with(suffix)).collect::<Vec<_>>()
    };
    let counts = [".deb", ".rpm", ".tar.gz", ".whl", "-gnu", "-musl"].map(|suffix| files_ending_with(suffix).len());
    assert_eq!(counts, [2, 2, 3, 4, 2, 2], "two architectures, plus the source archive");
    let native_deb_suffix = format!("_{}.deb", source.run("dpkg --print-architecture").trim());
    fs::copy(&files_ending_with(&native_deb_suffix)[0], machine.path("/mnt/first.deb")).unwrap();
    source.bump_version("9.0.0-rc.2");
    let second_deb = source.run(&format!("PEERMON_BINARY='{}' source/packaging/build deb", executable.display()));
    fs::copy(second_deb.trim_end(), machine.path("/mnt/second.deb")).unwrap();
    machine.stdout_of(
        "rm -f /usr/sbin/policy-rc.d; printf '#!/bin/sh\necho N 2\n' >/usr/sbin/runlevel; chmod 755 /usr/sbin/runlevel",
    );
    let install = |deb: &str| {
        machine.stdout_of(&format!("dpkg --no-triggers --force-confold --install {deb} 2>&1"));
        assert_eq!(machine.available_hosts(), "ada\n", "{deb}");
        machine.stdout_of("dpkg-query -W -f '${Version} ' peermon; cat /etc/peermon/gossip.key")
    };
    let first_state = install("/mnt/first.deb");
    assert!(first_state.starts_with("9.0.0~rc.1 "), "{first_state}");
    assert_eq!(install("/mnt/second.deb"), first_state.replace("rc.1", "rc.2"));
    assert_eq!(install("/mnt/first.deb"), first_state, "a downgrade keeps the key");
}
