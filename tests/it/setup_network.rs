//! Which network a first installation is in (`peermon setup network`, which install.sh calls).

use std::fs;
use std::os::unix::fs::PermissionsExt;

use crate::command::{Outcome, Place, check_failure};

fn settle(place: &Place, options: &str) -> Outcome {
    place.run(&format!("setup network --user {options}"))
}

fn text(place: &Place, name: &str) -> Option<String> {
    fs::read_to_string(place.home.path().join(".config/peermon").join(name)).ok()
}

#[test]
fn a_first_installation_makes_a_key_that_stays_and_is_nobody_elses() {
    let place = Place::new();
    let silent = Outcome { stdout: String::new(), stderr: String::new(), code: Some(0) };
    assert_eq!(settle(&place, ""), silent);
    let key = text(&place, "gossip.key").unwrap();
    let path = place.home.path().join(".config/peermon/gossip.key");
    assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o7777, 0o600);
    assert_eq!(place.run("daemon --user --check").code, Some(0));
    for options in ["", "--upgrade", "-- node1"] {
        assert_eq!(settle(&place, options), silent, "{options}");
        assert_eq!(text(&place, "gossip.key").as_ref(), Some(&key), "{options}");
    }
    assert!(text(&place, "machines.txt").unwrap().ends_with("\nnode1\n"), "who has the key types no code");
    let what = "--open: this host already has a key";
    check_failure(&settle(&place, "--open"), 2, what, "rm ");
    assert_eq!(text(&place, "gossip.key"), Some(key));
}

#[test]
fn who_is_to_join_and_has_neither_key_nor_code_is_told_where_codes_come_from_and_nothing_is_made() {
    let place = Place::new();
    let outcome = settle(&place, "-- node1");
    assert_eq!(outcome.code, Some(2), "{outcome:?}");
    for part in ["install.sh: no code was entered\n", "hint: run peermon invite", "--open"] {
        assert!(outcome.stderr.contains(part), "{part}: {outcome:?}");
    }
    assert_eq!(text(&place, "gossip.key"), None);
}

#[test]
fn an_open_network_is_for_the_neighbours_says_so_and_stays_open() {
    let place = Place::new();
    let said = "install.sh: this network is open: anyone on this host's local networks can join it, read metrics and forge them\n";
    for options in ["--open -- node1", "", "--upgrade"] {
        let outcome = settle(&place, options);
        assert_eq!((outcome.stderr.as_str(), outcome.code), (said, Some(0)), "{options}");
        assert_eq!(text(&place, "gossip.key"), None, "{options}");
    }
    assert_eq!(text(&place, "valid_ips.txt").as_deref(), Some("interfaces\n"));
    assert!(text(&place, "machines.txt").unwrap().ends_with("\nnode1\n"));
    assert_eq!(place.run("daemon --user --check").code, Some(0));
    // Who is accepted somebody may have said before.
    let place = Place::new().with_settings("# mine\n");
    fs::write(place.home.path().join(".config/peermon/valid_ips.txt"), "130.58.68\n").unwrap();
    assert!(settle(&place, "--open").stderr.contains("anyone with an address listed in "));
    assert_eq!(text(&place, "valid_ips.txt").as_deref(), Some("130.58.68\n"));
}

#[test]
fn an_installation_that_had_no_key_goes_on_without_until_it_is_to_have_one() {
    let place = Place::new();
    let outcome = settle(&place, "--upgrade");
    assert_eq!((text(&place, "gossip.key"), text(&place, "valid_ips.txt")), (None, None));
    assert!(outcome.stderr.contains("this network is open: anyone who can reach UDP port 1288 can"), "{outcome:?}");
    assert_eq!(settle(&place, "--upgrade --new-key").stderr, "");
    assert!(
        text(&place, "gossip.key").is_some() && text(&place, "peermon.toml").unwrap().contains("require_key = true")
    );
}
