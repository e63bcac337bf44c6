//! `doctor` on a server whose seeds do not respond, although its peers reach it.

use peermon::model::{Checkup, ConfiguredProperties, FileInUse, PeerFinding, Reachability, SeedFinding, SeedState};
use serde_json::Value;

use super::run;
use crate::support::department;

/// The result of the check `seeds`, if these are the seeds and only `ash` responds. The name `deleted` does not resolve.
fn check_silent_seeds(seeds: &[&str]) -> Value {
    let mut state = department::state();
    let peer = state.table.hosts.iter().find(|host| host.name.short() == "ash").unwrap();
    let silent_seed = |seed: &&str| {
        let state = match *seed {
            "ash" => SeedState::Answers,
            "deleted" => SeedState::Unresolved,
            _ => SeedState::Silent,
        };
        SeedFinding { machine: format!("{seed}:1288"), state }
    };
    state.checkup = Some(Checkup {
        private: false,
        settings: FileInUse::default(),
        machines: FileInUse::default(),
        valid_ips: FileInUse::default(),
        key: FileInUse::default(),
        proc_root: b"/proc".as_slice().into(),
        bound: None,
        intervals: Vec::new(),
        examined_hundredths: 0,
        is_over: true,
        peers: vec![PeerFinding { name: peer.name.clone(), address: peer.address, reach: Reachability::Reaches }],
        seeds: seeds.iter().map(silent_seed).collect(),
        given: ConfiguredProperties::default(),
    });

    let report: Value = serde_json::from_str(&run(&department::serve(state), "doctor --json").stdout).unwrap();
    report["checks"].as_array().unwrap().iter().find(|check| check["check"] == "seeds").unwrap().clone()
}

#[test]
fn seeds_that_are_off_cause_a_warning() {
    // 192.0.2.16 is lab-b12-15.
    let result = check_silent_seeds(&["lab-b12-21", "192.0.2.16", "lab-c03-15.cs.example.edu"]);
    assert_eq!(result["verdict"], "warn", "{result}");
    assert!(result["says"].as_str().unwrap().contains("down, or have returned with another key"), "{result}");
    assert!(!result.to_string().contains("--replace"), "{result}");
}

#[test]
fn forgotten_seed_causes_a_warning() {
    let result = check_silent_seeds(&["oak", "stranger"]);
    assert_eq!(result["verdict"], "warn", "{result}");
    assert!(result["says"].as_str().unwrap().contains("another key"), "{result}");
    // The name may be an alias of a running host.
    assert!(result["fix"].as_str().unwrap().contains("port 1289"), "{result}");
}

#[test]
fn seed_may_lose_its_name() {
    assert_eq!(check_silent_seeds(&["192.0.2.16", "deleted"])["verdict"], "warn");
    assert_eq!(check_silent_seeds(&["deleted"])["verdict"], "FAIL");
}

#[test]
fn running_seed_reveals_the_firewall() {
    for other_seed in ["oak", "stranger", "deleted"] {
        let result = check_silent_seeds(&[other_seed, "birch"]);
        assert_eq!(result["verdict"], "FAIL", "{result}");
        assert!(result["says"].as_str().unwrap().contains("port 1289 are blocked"), "{result}");
    }
}

/// This host and ash may both have missed a key change.
#[test]
fn advice_does_not_spread_retired_key() {
    let result = check_silent_seeds(&["ash", "oak"]).to_string();
    assert!(result.contains("run on a HOST that has the current key"), "{result}");
    assert!(!result.contains("run on this host"), "{result}");
}
