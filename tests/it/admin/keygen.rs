//! `peermon keygen` creates private key files that the daemon accepts.

use std::fs::{self, OpenOptions};
use std::os::unix::fs::{MetadataExt, PermissionsExt};

use peermon::cluster::session::Keyring;

use crate::command::{Outcome, Sandbox, binary, check_failure};
use crate::skip;

#[test]
fn generated_keys_are_valid_and_distinct() {
    let [first, second] = [(); 2].map(|()| Sandbox::new().run("keygen"));
    for Outcome { stdout, stderr, code } in [&first, &second] {
        assert_eq!((&**stderr, *code), ("", Some(0)));
        assert!(Keyring::parse(stdout).unwrap().has_secret_key());
    }
    assert_ne!(first.stdout, second.stdout);
    assert_eq!(Sandbox::new().run("keygen -").stdout.lines().count(), first.stdout.lines().count());
    // A second key can be appended to a key file, and both are loaded.
    let keyring = Keyring::parse(&(first.stdout + &second.stdout)).unwrap();
    assert_eq!(keyring.key_ids().len(), 2);
}

#[test]
fn key_file_is_created_silently_with_mode_600() {
    let sandbox = Sandbox::new();
    let outcome = sandbox.run("keygen gossip.key");
    assert_eq!(outcome, Outcome { stdout: String::new(), stderr: String::new(), code: Some(0) });
    let path = sandbox.home.path().join("gossip.key");
    assert_eq!(fs::metadata(&path).unwrap().mode() & 0o7777, 0o600);
    assert!(Keyring::parse(&fs::read_to_string(path).unwrap()).is_ok());
}

#[test]
fn existing_file_is_never_overwritten() {
    let sandbox = Sandbox::new();
    fs::write(sandbox.home.path().join("gossip.key"), "precious").unwrap();
    let message = "peermon keygen: gossip.key already exists";
    check_failure(&sandbox.run("keygen gossip.key"), 1, message, "peermon keygen >> gossip.key");
    assert_eq!(fs::read_to_string(sandbox.home.path().join("gossip.key")).unwrap(), "precious");
    check_failure(&sandbox.run("keygen ."), 1, "cannot write .", "");
    fs::create_dir(sandbox.home.path().join("keys")).unwrap();
    check_failure(&sandbox.run("keygen keys"), 1, "cannot write keys (it is a directory)", "keys/gossip.key");
    check_failure(&sandbox.run("keygen no/such/key"), 1, "cannot write no/such/key (No such file", "mkdir -p");
}

#[test]
fn stdout_write_error_is_reported() {
    let dev_full = OpenOptions::new().write(true).open("/dev/full").unwrap();
    let outcome = Sandbox::new().peermon("keygen").stdout(dev_full).output().unwrap().into();
    check_failure(&outcome, 1, "cannot write the output", "disk space");
}

#[test]
fn full_disk_leaves_no_partial_key() {
    if skip::unless_root("mounts a small file system") {
        return;
    }
    let sandbox = Sandbox::new();
    let script = r#"mount -t tmpfs -o size=4k none "$0" && cd "$0" || exit 77
        head -c 4096 /dev/zero >filler
        "$1" keygen gossip.key; echo "exit $?"; ls -A"#;
    let mut command = sandbox.program("unshare", "--mount sh -c");
    let output = command.arg(script).arg(sandbox.home.path()).arg(binary()).output();
    let outcome: Outcome = match output {
        Ok(output) if output.status.code() != Some(77) && !output.stderr.starts_with(b"unshare:") => output.into(),
        Ok(_) | Err(_) => return skip::because("root is not permitted to mount"),
    };
    assert_eq!(outcome.stdout, "exit 1\nfiller\n", "{outcome:?}");
    let failure = Outcome { stdout: String::new(), code: Some(1), ..outcome };
    check_failure(&failure, 1, "cannot write gossip.key (No space left on device", "choose another path");
}

#[test]
fn check_option_validates_key_files() {
    let sandbox = Sandbox::new();
    let path_of = |name: &str| sandbox.home.path().join(name);
    // The ids of two random keys could collide.
    let old_key = "5d1c08e7b3a9426f90d47be21a6c3f85c47e19b0d26a83f5e0917c4b38ad62f1\n".to_owned();
    let new_key = "a83f51c69e07d24b7c15e9a0438bf62d19e4b07a5c83d6f2604e9b1d7a35c8f0\n".to_owned();
    for (name, key) in [("old", &old_key), ("new", &new_key)] {
        fs::write(path_of(name), key).unwrap();
        fs::set_permissions(path_of(name), fs::Permissions::from_mode(0o600)).unwrap();
    }
    fs::write(path_of("both"), old_key + &new_key).unwrap();
    let count_files = || fs::read_dir(sandbox.home.path()).unwrap().count();
    let file_count = count_files();
    for file_names in ["old", "both old", "old both", "new both"] {
        let chmod_result = fs::set_permissions(path_of("both"), fs::Permissions::from_mode(0o600));
        assert!(
            chmod_result.is_ok() && sandbox.run(&format!("keygen --check {file_names}")).code == Some(0),
            "{file_names}"
        );
    }
    check_failure(&sandbox.run("keygen --check old new"), 1, "new has no key in common with old", "key rotation");
    check_failure(&sandbox.run("keygen --check none"), 1, "there is no key file none", "peermon keygen none");
    fs::set_permissions(path_of("both"), fs::Permissions::from_mode(0o644)).unwrap();
    check_failure(
        &sandbox.run("keygen --check both"),
        1,
        "both is accessible to other users (mode 0644)",
        "chmod 600 both",
    );
    check_failure(&sandbox.run("keygen --check /etc/passwd"), 1, "/etc/passwd is not a key file", "64 hex digits");
    assert_eq!(count_files(), file_count, "--check must not create files");
}

#[test]
fn colliding_key_ids_fail_both_checks() {
    let sandbox = Sandbox::new();
    let path = sandbox.home.path().join("both");
    let keys = [
        "12cc06cc8e29ddebcb8281790ec8e89221c02b9cc4234ab5113c71511d244158",
        "2433a123263ffda0b430af8261a13c70b2827974e12f4d6496bf432cb0f3c7c8",
    ];
    fs::write(&path, keys.join("\n")).unwrap();
    fs::set_permissions(&path, fs::Permissions::from_mode(0o600)).unwrap();

    check_failure(&sandbox.run("keygen --check both"), 1, "same id", "replace the new key");
    check_failure(
        &sandbox.run("daemon --user --check -f /dev/null --key-file both"),
        2,
        "same id",
        "replace the new key",
    );
}
