//! `peermon setup network`, which install.sh calls to choose the network of a new installation.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use crate::command::{Outcome, Sandbox, check_failure};

fn setup_network(sandbox: &Sandbox, options: &str) -> Outcome {
    sandbox.run(&format!("setup network --user {options}"))
}

fn read_config_file(sandbox: &Sandbox, name: &str) -> Option<String> {
    fs::read_to_string(sandbox.home.path().join(".config/peermon").join(name)).ok()
}

#[test]
fn cluster_key_is_created_once_with_mode_600() {
    let sandbox = Sandbox::new();
    let silent_success = Outcome { stdout: String::new(), stderr: String::new(), code: Some(0) };
    assert_eq!(setup_network(&sandbox, ""), silent_success);
    let key = read_config_file(&sandbox, "gossip.key").unwrap();
    let path = sandbox.home.path().join(".config/peermon/gossip.key");
    assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o7777, 0o600);
    assert_eq!(sandbox.run("daemon --user --check").code, Some(0));
    for options in ["", "--upgrade", "-- localhost"] {
        assert_eq!(setup_network(&sandbox, options), silent_success, "{options}");
        assert_eq!(read_config_file(&sandbox, "gossip.key").as_ref(), Some(&key), "{options}");
    }
    assert!(
        read_config_file(&sandbox, "machines.txt").unwrap().ends_with("\nlocalhost\n"),
        "a host with a key needs no invitation code"
    );
    let message = "--open: this host already has a key";
    check_failure(&setup_network(&sandbox, "--open"), 2, message, "rm ");
    assert_eq!(read_config_file(&sandbox, "gossip.key"), Some(key));
}

#[test]
fn joining_without_key_or_code_suggests_invite() {
    let sandbox = Sandbox::new();
    let outcome = setup_network(&sandbox, "-- localhost");
    assert_eq!(outcome.code, Some(2), "{outcome:?}");
    for part in ["install.sh: no code was entered\n", "hint: run peermon invite", "--open"] {
        assert!(outcome.stderr.contains(part), "{part}: {outcome:?}");
    }
    assert_eq!(read_config_file(&sandbox, "gossip.key"), None);
}

#[test]
fn open_network_warns_and_accepts_only_local_subnets() {
    let sandbox = Sandbox::new();
    let warning = "install.sh: this network is open: anyone on this host's local networks can join it, read metrics and forge them\n";
    for options in ["--open -- localhost", "", "--upgrade"] {
        let outcome = setup_network(&sandbox, options);
        assert_eq!((outcome.stderr.as_str(), outcome.code), (warning, Some(0)), "{options}");
        assert_eq!(read_config_file(&sandbox, "gossip.key"), None, "{options}");
    }
    assert_eq!(read_config_file(&sandbox, "valid_ips.txt").as_deref(), Some("interfaces\n"));
    assert!(read_config_file(&sandbox, "machines.txt").unwrap().ends_with("\nlocalhost\n"));
    assert_eq!(sandbox.run("daemon --user --check").code, Some(0));
    // An existing allowlist is kept.
    let sandbox = Sandbox::new().with_settings("# mine\n");
    fs::write(sandbox.home.path().join(".config/peermon/valid_ips.txt"), "130.58.68\n").unwrap();
    assert!(setup_network(&sandbox, "--open").stderr.contains("anyone with an address listed in "));
    assert_eq!(read_config_file(&sandbox, "valid_ips.txt").as_deref(), Some("130.58.68\n"));
}

#[test]
fn upgrade_replaces_deleted_key() {
    let sandbox = Sandbox::new();
    let outcome = setup_network(&sandbox, "--upgrade");
    assert!(outcome.stderr.contains("created the cluster key"), "{outcome:?}");
    assert!(read_config_file(&sandbox, "gossip.key").is_some());
}

#[test]
fn open_upgrade_creates_key_only_on_request() {
    let sandbox = Sandbox::new().with_settings("[gossip]\nrequire_key = false\n");
    let outcome = setup_network(&sandbox, "--upgrade");
    assert_eq!((read_config_file(&sandbox, "gossip.key"), read_config_file(&sandbox, "valid_ips.txt")), (None, None));
    assert!(outcome.stderr.contains("this network is open: anyone who can reach UDP port 1288 can"), "{outcome:?}");
    assert_eq!(setup_network(&sandbox, "--upgrade --new-key").stderr, "");
    assert!(
        read_config_file(&sandbox, "gossip.key").is_some()
            && read_config_file(&sandbox, "peermon.toml").unwrap().contains("require_key = true")
    );
}

#[test]
fn seeds_are_appended_in_any_encoding() {
    let sandbox = Sandbox::new();
    setup_network(&sandbox, "").expect_success();
    let path = sandbox.home.path().join(".config/peermon/machines.txt");

    for text in ["127.0.0.1", "\u{feff}127.0.0.1\r\n", "127.0.0.1\r"] {
        let utf16 =
            |order: fn(u16) -> [u8; 2]| format!("\u{feff}{text}").encode_utf16().flat_map(order).collect::<Vec<u8>>();
        for bytes in [utf16(u16::to_le_bytes), utf16(u16::to_be_bytes), text.into()] {
            fs::write(&path, &bytes).unwrap();
            setup_network(&sandbox, "-- 127.0.0.1").expect_success();
            assert_eq!(fs::read(&path).unwrap(), bytes, "the seed is already listed");

            setup_network(&sandbox, "-- 127.0.0.2").expect_success();
            assert_eq!(fs::read_to_string(&path).unwrap(), "127.0.0.1\n127.0.0.2\n");
        }
    }
}
