//! `peermon settings`, which reads and edits the TOML file.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use crate::command::{Outcome, Sandbox, check_failure};

/// A user's settings, with comments and formatting that must be preserved.
const SETTINGS_TEXT: &str = "# ours\n[gossip]\nport = 4000 # mine\n\n[host]\nlabels = ['rack=7', 'gpu=a']\n";

fn sandbox_with_settings(text: &str) -> Sandbox {
    let sandbox = Sandbox::new();
    fs::create_dir_all(sandbox.home.path().join(".config/peermon")).unwrap();
    fs::write(sandbox.home.path().join(".config/peermon/peermon.toml"), text).unwrap();
    sandbox
}

fn read_settings(sandbox: &Sandbox) -> String {
    fs::read_to_string(sandbox.home.path().join(".config/peermon/peermon.toml")).unwrap()
}

#[track_caller]
fn check_stdout(sandbox: &Sandbox, arguments: &str, expected_stdout: &str) {
    let expected = Outcome { stdout: expected_stdout.to_owned(), stderr: String::new(), code: Some(0) };
    let mut outcome = sandbox.run(arguments);
    // No variable hides /tmp, where the socket of this account's real daemon may be.
    outcome.stderr = outcome.stderr.split_inclusive('\n').filter(|line| !line.contains("restart the daemon")).collect();
    assert_eq!(outcome, expected, "{arguments}");
}

#[test]
fn get_and_set_commands_preserve_rest_of_settings_file() {
    let sandbox = sandbox_with_settings(SETTINGS_TEXT);
    check_stdout(&sandbox, "settings get -u gossip.port", "4000\n");
    check_stdout(&sandbox, "settings get -u host.labels", "rack=7\ngpu=a\n");
    check_stdout(&sandbox, "settings get -u client.port", "");
    check_stdout(&sandbox, "settings set -u gossip.port 4001", "");
    check_stdout(&sandbox, "settings set -u gossip.network lab-a", "");
    assert_eq!(read_settings(&sandbox), SETTINGS_TEXT.replace("4000 # mine\n", "4001 # mine\nnetwork = \"lab-a\"\n"));
    check_stdout(&sandbox, "settings check --user", "");
    fs::write(sandbox.home.path().join("other.toml"), "").unwrap();
    check_stdout(&sandbox, "settings set --file other.toml log warn", "");
    check_stdout(&sandbox, "settings get --file other.toml log", "warn\n");
}

#[test]
fn list_and_get_show_defaults() {
    let sandbox = sandbox_with_settings(SETTINGS_TEXT);
    check_stdout(&sandbox, "settings get -u --or-default client.port", "1981\n");
    check_stdout(&sandbox, "settings get -u --or-default gossip.port", "4000\n");
    let count = sandbox.run("settings get -u --or-default dns.count").expect_success();
    assert!(count.stdout.is_empty() && count.stderr.contains("half of the good hosts"), "{count:?}");

    for arguments in ["sense.checks.disk warn", "sense.paths.scratch /scratch", "pool.big.where cores>8"] {
        check_stdout(&sandbox, &format!("settings set -u {arguments}"), "");
    }
    let listing = sandbox.run("settings list -u").stdout;
    let rows: Vec<String> = listing.lines().map(|line| line.split_whitespace().collect::<Vec<_>>().join(" ")).collect();
    for row in [
        "client.port default 1981",
        "dns.count default (half of the good hosts, at most 16)",
        "gossip.port file 4000",
        "host.name default",
        "pool.big.where file cores>8",
        "sense.checks.disk file warn",
        "sense.paths.scratch file /scratch",
    ] {
        assert!(rows.iter().any(|listed| listed == row), "{row}: {listing}");
    }
}

#[test]
fn set_and_keygen_commands_create_config_dir() {
    let sandbox = Sandbox::new();
    let config_dir = sandbox.home.path().join(".config/peermon");
    let _ = fs::remove_dir_all(sandbox.home.path().join(".config"));
    check_stdout(&sandbox, "settings set -u log warn", "");
    assert_eq!(fs::metadata(&config_dir).unwrap().permissions().mode() & 0o777, 0o700);
    fs::remove_dir_all(&config_dir).unwrap();
    check_stdout(&sandbox, &format!("keygen {}/gossip.key", config_dir.display()), "");
}

#[test]
fn invalid_settings_are_reported_and_not_written() {
    let labels: Vec<String> = (0..100).map(|number| format!("'k{number}=1'")).collect();
    let labels = format!("[host]\nlabels = [{}]\n", labels.join(", "));
    for text in ["[gossip]\nprot = 1\n", "[gossip\n", "[choose]\npolicy = 'fast'\n", "[hots]\n", &labels] {
        let sandbox = sandbox_with_settings(text);
        let daemon_check = sandbox.run("daemon --user --check");
        let expected = daemon_check.stderr.replace("peermon daemon: ", "peermon settings: ");
        for arguments in ["settings check -u", "settings set -u gossip.interval 5"] {
            let outcome = sandbox.run(arguments);
            assert_eq!((outcome.stderr.as_str(), outcome.code), (&*expected, Some(2)), "{arguments}: {text}");
        }
        assert_eq!(read_settings(&sandbox), text);
    }
    let sandbox = sandbox_with_settings(SETTINGS_TEXT);
    check_failure(
        &sandbox.run("settings set -u gossip.port 70000"),
        2,
        "cannot set gossip.port: '70000' is not a port",
        "",
    );
    check_failure(
        &sandbox.run("settings set -u host.share_programs yes"),
        2,
        "cannot set host.share_programs",
        "true or false",
    );
    check_failure(&sandbox.run("settings set -u gossip.prot 1"), 2, "(did you mean 'gossip.port'?)", "");
    for (arguments, message) in [
        ("sense.paths.scratch scratch", "must be absolute"),
        ("sense.checks.disk loudly", "warn or drain"),
        ("sense.checks.dsk warn", "did you mean 'sense.checks.disk'"),
        ("pool.big cores>8", "pool.NAME.where"),
        ("pool.big.where cores>", "pool big"),
    ] {
        check_failure(&sandbox.run(&format!("settings set -u {arguments}")), 2, message, "");
    }
    check_failure(&sandbox.run("settings get --file none.toml log"), 2, "cannot read none.toml", "");
    assert_eq!(read_settings(&sandbox), SETTINGS_TEXT);
}

#[test]
fn invalid_mpigen_and_dns_values_are_not_written() {
    const VALID_SETTINGS: &str =
        "[mpigen]\nformat = 'mpich'\n[dns]\nzone = 'lab.test'\nname = 'best'\nserver = '[::1]:53'\n";
    check_stdout(&sandbox_with_settings(VALID_SETTINGS), "settings check -u", "");
    check_failure(&sandbox_with_settings("").run("settings set -u dns.name a..b"), 2, "dns.name", "");
    for (name, valid, invalid) in [
        ("mpigen.format", "mpich", "mpicj"),
        ("dns.zone", "lab.test", "lab..test"),
        ("dns.name", "best", "best.other.test."),
        ("dns.server", "[::1]:53", "[::1]:99999"),
    ] {
        let untouched = sandbox_with_settings(VALID_SETTINGS);
        check_failure(&untouched.run(&format!("settings set -u {name} {invalid}")), 2, name, "");
        assert_eq!(read_settings(&untouched), VALID_SETTINGS);

        let edited = sandbox_with_settings(&VALID_SETTINGS.replace(valid, invalid));
        let outcome = edited.run("settings check -u");
        assert!(outcome.code == Some(0) && outcome.stderr.contains(&format!("peermon.toml: {name}: ")), "{outcome:?}");
        check_stdout(&edited, "settings set -u log warn", "");
    }
}

#[test]
fn invalid_list_element_is_explained() {
    let sandbox = Sandbox::new();
    let outcome = sandbox.peermon("settings set -u host.labels").arg("room=Room 12").output().unwrap().into();
    check_failure(&outcome, 2, "no spaces", "");
    check_failure(&sandbox.run("settings set -u choose.exclude .x"), 2, "cannot start with", "");
}
