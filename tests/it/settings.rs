//! `peermon settings`: what scripts and administrators type instead of `sed` over TOML.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use crate::command::{Outcome, Place, check_failure};

/// A user's settings, with all that is to stay.
const TEXT: &str = "# ours\n[gossip]\nport = 4000 # mine\n\n[host]\nlabels = ['rack=7', 'gpu=a']\n";

fn place(text: &str) -> Place {
    let place = Place::new();
    fs::create_dir_all(place.home.path().join(".config/peermon")).unwrap();
    fs::write(place.home.path().join(".config/peermon/peermon.toml"), text).unwrap();
    place
}

fn written(place: &Place) -> String {
    fs::read_to_string(place.home.path().join(".config/peermon/peermon.toml")).unwrap()
}

#[track_caller]
fn check_said(place: &Place, arguments: &str, said: &str) {
    let expected = Outcome { stdout: said.to_owned(), stderr: String::new(), code: Some(0) };
    assert_eq!(place.run(arguments), expected, "{arguments}");
}

#[test]
fn one_setting_is_read_and_changed_and_all_else_in_the_file_stays() {
    let place = place(TEXT);
    check_said(&place, "settings get -u gossip.port", "4000\n");
    check_said(&place, "settings get -u host.labels", "rack=7\ngpu=a\n");
    check_said(&place, "settings get -u client.port", "");
    check_said(&place, "settings set -u gossip.port 4001", "");
    check_said(&place, "settings set -u gossip.network lab-a", "");
    assert_eq!(written(&place), TEXT.replace("4000 # mine\n", "4001 # mine\nnetwork = \"lab-a\"\n"));
    check_said(&place, "settings check --user", "");
    fs::write(place.home.path().join("other.toml"), "").unwrap();
    check_said(&place, "settings set --file other.toml log warn", "");
    check_said(&place, "settings get --file other.toml log", "warn\n");
}

#[test]
fn the_first_setting_and_the_first_key_make_the_folder_for_them() {
    let place = Place::new();
    let folder = place.home.path().join(".config/peermon");
    let _ = fs::remove_dir_all(place.home.path().join(".config"));
    check_said(&place, "settings set -u log warn", "");
    assert_eq!(fs::metadata(&folder).unwrap().permissions().mode() & 0o777, 0o700);
    fs::remove_dir_all(&folder).unwrap();
    check_said(&place, &format!("keygen {}/gossip.key", folder.display()), "");
}

#[test]
fn what_a_daemon_would_refuse_is_refused_in_the_same_words_and_not_written() {
    let labels: Vec<String> = (0..100).map(|number| format!("'k{number}=1'")).collect();
    let labels = format!("[host]\nlabels = [{}]\n", labels.join(", "));
    for text in ["[gossip]\nprot = 1\n", "[gossip\n", "[choose]\npolicy = 'fast'\n", "[hots]\n", &labels] {
        let place = place(text);
        let daemon = place.run("daemon --user --check");
        let expected = daemon.stderr.replace("peermon daemon: ", "peermon settings: ");
        for arguments in ["settings check -u", "settings set -u gossip.interval 5"] {
            let outcome = place.run(arguments);
            assert_eq!((outcome.stderr.as_str(), outcome.code), (&*expected, Some(2)), "{arguments}: {text}");
        }
        assert_eq!(written(&place), text);
    }
    let place = place(TEXT);
    check_failure(&place.run("settings set -u gossip.port 70000"), 2, "peermon.toml:3: '70000' is not a port", "");
    check_failure(&place.run("settings set -u gossip.prot 1"), 2, "(did you mean 'gossip.port'?)", "");
    let own = "entries of [sense.paths] can only be changed by editing";
    check_failure(&place.run("settings set -u sense.paths.scratch /scratch"), 2, own, "");
    check_failure(&place.run("settings get --file none.toml log"), 2, "cannot read none.toml", "");
    assert_eq!(written(&place), TEXT);
}

#[test]
fn values_that_mpigen_or_dns_update_would_reject_are_reported_and_not_written() {
    const VALID: &str = "[mpigen]\nformat = 'mpich'\n[dns]\nzone = 'lab.test'\nname = 'best'\nserver = '[::1]:53'\n";
    check_said(&place(VALID), "settings check -u", "");
    check_failure(&place("").run("settings set -u dns.name a..b"), 2, "dns.name", "");
    for (name, valid, invalid) in [
        ("mpigen.format", "mpich", "mpicj"),
        ("dns.zone", "lab.test", "lab..test"),
        ("dns.name", "best", "best.other.test."),
        ("dns.server", "[::1]:53", "[::1]:99999"),
    ] {
        let untouched = place(VALID);
        check_failure(&untouched.run(&format!("settings set -u {name} {invalid}")), 2, name, "");
        assert_eq!(written(&untouched), VALID);

        let edited = place(&VALID.replace(valid, invalid));
        let outcome = edited.run("settings check -u");
        assert!(outcome.code == Some(0) && outcome.stderr.contains(&format!("peermon.toml: {name}: ")), "{outcome:?}");
        check_said(&edited, "settings set -u log warn", "");
    }
}
