//! Checks the model of the original PeerMon.

use std::time::Duration;

use peermon::sim::original::PeerSelection;

use crate::original_model::run;

#[test]
fn legacy_gossip_model_matches_independent_simulation() {
    // 2,217 B/s, mean 2.95 T, p99 5.4 T, from a simulation of its own with reports of 29 B.
    let outcome = run(1, 500, Duration::from_secs(20), 30, PeerSelection::Random);
    assert!((1_700.0..2_400.0).contains(&outcome.bytes_per_second), "{outcome:?}");
    assert!((2.0..3.6).contains(&outcome.mean_age), "{outcome:?}");
}

#[test]
fn legacy_peer_selection_heuristic_causes_thundering_herd() {
    let random = run(1, 300, Duration::from_secs(20), 30, PeerSelection::Random);
    let heuristic = run(1, 300, Duration::from_secs(20), 30, PeerSelection::Heuristic);
    assert!(heuristic.herd_factor > 4.0 * random.herd_factor.max(1.0), "{random:?} {heuristic:?}");
}
