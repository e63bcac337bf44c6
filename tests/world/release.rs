//! `packaging/release`: what is published, tried as whoever takes it would. The executable in it is the one that is tested.

use std::fs;
use std::path::Path;
use std::process::Command;

use tempfile::TempDir;

use crate::command::Outcome;
use crate::machine::Machine;
use crate::portable::{self, GLIBC};
use crate::skip;

/// The project as it would be for a release.
struct ReleaseSource {
    folder: TempDir,
}

impl ReleaseSource {
    /// `None`: the test is skipped.
    fn new() -> Option<Self> {
        let project = Path::new(env!("CARGO_MANIFEST_DIR"));
        if !project.join(".git").exists() {
            skip::because("this is no git repository");
            return None;
        }
        if skip::without(&["/usr/bin/rpmbuild", "/usr/bin/dpkg-deb"]) {
            return None;
        }
        let source = Self { folder: tempfile::tempdir().unwrap() };
        source.said(&format!("git clone --quiet --no-hardlinks '{}' source && mkdir target", project.display()));
        Some(source)
    }

    fn shell(&self, line: &str) -> Outcome {
        let git =
            ["AUTHOR", "COMMITTER"].map(|who| [(format!("GIT_{who}_NAME"), "a"), (format!("GIT_{who}_EMAIL"), "a@b")]);
        Command::new("sh")
            .args(["-ec", line])
            .current_dir(self.folder.path())
            .envs(git.into_iter().flatten())
            .env("CARGO_TARGET_DIR", self.folder.path().join("target"))
            .env_remove("PEERMON_BINARY")
            .output()
            .unwrap()
            .into()
    }

    #[track_caller]
    fn said(&self, line: &str) -> String {
        let outcome = self.shell(line);
        assert_eq!(outcome.code, Some(0), "{line}: {outcome:?}");
        outcome.stdout
    }

    /// As docs/internals/releasing.md has it; the tests have passed.
    fn bump(&self, version: &str) {
        let python = version.replace("-rc.", "rc");
        self.said(&format!(
            "cd source
             old=$(sed -n 's/^version = \"\\(.*\\)\"/\\1/p' Cargo.toml | head -n 1)
             sed -i \"s/^version = \\\"$old\\\"/version = \\\"{version}\\\"/\" Cargo.toml
             sed -i '/^name = \"peermon\"$/{{n;s/\".*\"/\"{version}\"/}}' Cargo.lock
             sed -i 's/^version = .*/version = \"{python}\"/' packaging/python/pyproject.toml
             sed -i \"s/peermon $old/peermon {version}/\" packaging/man/*.1
             sed -i '0,/^## .*/s//## {version} (2027-01-01)\\n\\nNew.\\n\\n## Older/' CHANGELOG.md
             git commit --quiet --all --message 'peermon {version}'"
        ));
    }

    fn note_passed(&self) {
        self.said("git -C source rev-parse HEAD | tee target/ci-passed >target/release-passed");
    }
}

#[test]
fn a_release_is_refused_until_all_places_agree_and_the_tests_have_passed() {
    let Some(source) = ReleaseSource::new() else { return };
    let refusal = |version: &str| {
        let outcome = source.shell(&format!("source/packaging/release {version}"));
        assert_eq!((outcome.code, outcome.stdout.as_str()), (Some(1), ""), "{outcome:?}");
        outcome.stderr.lines().next().unwrap_or_default().to_owned()
    };
    assert_eq!(refusal("2"), "packaging/release: invalid release version '2'");
    assert!(refusal("9.0.0").contains("Cargo.toml has version"), "{}", refusal("9.0.0"));
    source.bump("9.0.0");
    assert!(refusal("9.0.0").contains(".ci/run has not passed"));
    source.said("git -C source rev-parse HEAD >target/ci-passed");
    assert!(refusal("9.0.0").contains(".ci/release has not passed"));
    source.note_passed();
    source.said("echo more >>source/README.md");
    assert!(refusal("9.0.0").contains("uncommitted changes"));
    source.said("cd source && git checkout --quiet README.md && sed -i 's/^version.*/version = \"8\"/' packaging/python/pyproject.toml");
    assert!(refusal("9.0.0").contains("pyproject.toml has version '8', not '9.0.0'"));
}

#[test]
fn a_release_is_made_checked_installed_upgraded_and_taken_back() {
    let Some(program) = portable::program(GLIBC) else { return };
    let Some(source) = ReleaseSource::new() else { return };
    let Some(machine) = Machine::of_an_administrator("ada") else { return };
    source.said("ssh-keygen -q -t ed25519 -N '' -f key && printf 'me %s\\n' \"$(cat key.pub)\" >signers");
    source.bump("9.0.0-rc.1");
    source.note_passed();
    // Only the x86_64 package is installed here, so the other three programs are placeholders.
    source.said("mkdir programs && touch programs/peermon-9.0.0-rc.1-x86_64-linux-musl programs/peermon-9.0.0-rc.1-aarch64-linux-musl");
    for architecture in ["x86_64", "aarch64"] {
        fs::copy(&program, source.folder.path().join(format!("programs/peermon-9.0.0-rc.1-{architecture}-linux-gnu")))
            .unwrap();
    }
    let folder =
        source.said("PEERMON_PROGRAMS=programs PEERMON_SIGNING_KEY=\"$PWD/key\" source/packaging/release 9.0.0-rc.1");
    let folder = folder.trim_end();
    source.said(&format!(
        "ssh-keygen -Y verify -f signers -I me -n file -s '{folder}/SHA256SUMS.sig' <'{folder}/SHA256SUMS'
         cd '{folder}' && sha256sum --check --quiet SHA256SUMS"
    ));
    let sums = fs::read_to_string(Path::new(folder).join("SHA256SUMS")).unwrap();
    assert!(sums.contains("peermon_9.0.0.rc.1_amd64.deb") && !sums.contains('~'), "GitHub renames a ~: {sums}");
    let notes = fs::read_to_string(Path::new(folder).join("NOTES.md")).unwrap();
    assert_eq!(notes, "## 9.0.0-rc.1 (2027-01-01)\n\nNew.\n\n");
    let named = |end: &str| {
        let files = fs::read_dir(folder).unwrap().map(|file| file.unwrap().path());
        files.filter(|file| file.to_str().unwrap().ends_with(end)).collect::<Vec<_>>()
    };
    let counts = [".deb", ".rpm", ".tar.gz", ".whl", "-gnu", "-musl"].map(|end| named(end).len());
    assert_eq!(counts, [2, 2, 3, 4, 2, 2], "for two processors; one archive is the source");
    let own = format!("_{}.deb", source.said("dpkg --print-architecture").trim());
    fs::copy(&named(&own)[0], machine.path("/mnt/first.deb")).unwrap();
    source.bump("9.0.0-rc.2");
    let second = source.said(&format!("PEERMON_BINARY='{}' source/packaging/build deb", program.display()));
    fs::copy(second.trim_end(), machine.path("/mnt/second.deb")).unwrap();
    machine.said(
        "rm -f /usr/sbin/policy-rc.d; printf '#!/bin/sh\necho N 2\n' >/usr/sbin/runlevel; chmod 755 /usr/sbin/runlevel",
    );
    let install = |deb: &str| {
        machine.said(&format!("dpkg --no-triggers --force-confold --install {deb} 2>&1"));
        assert_eq!(machine.offered(), "ada\n", "{deb}");
        machine.said("dpkg-query -W -f '${Version} ' peermon; cat /etc/peermon/gossip.key")
    };
    let first = install("/mnt/first.deb");
    assert!(first.starts_with("9.0.0~rc.1 "), "{first}");
    assert_eq!(install("/mnt/second.deb"), first.replace("rc.1", "rc.2"));
    assert_eq!(install("/mnt/first.deb"), first, "it goes back too, with its key");
}
