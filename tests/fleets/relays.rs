//! Stable relays: each host contacts few peers, and a relay that forwards nothing is replaced.

use std::collections::BTreeMap;

use peermon::sim::{Fleet, HostTableStatistics, HybridFleet};

use super::{converged_fleet, seconds};

/// Mutes a tenth of the relays and checks that no row is late. Returns the report requests in three periods of 8 T.
fn requests_with_mute_relays(seed: u64) -> Vec<u64> {
    let (hosts, interval) = (80, 5.0);
    let mut fleet = converged_fleet(seed, hosts, interval, 0);
    for mute in (0..hosts).step_by(10) {
        fleet.drop_relayed_records(mute);
    }
    let mut survey = HostTableStatistics::default();
    let mut stale_counts: BTreeMap<(usize, String), u32> = BTreeMap::new();
    let request_count = |fleet: &Fleet| fleet.traffic_by_kind().get("look").copied().unwrap_or_default().0;
    let mut requests = Vec::new();
    for _ in 0..3 {
        let before = request_count(&fleet);
        for _ in 0..32 {
            fleet.run(seconds(interval / 4.0));
            survey.sample_all_host_pairs(&fleet, seconds(interval));
            for observer in 0..hosts {
                let stale_rows =
                    fleet.table(observer).into_iter().filter(|view| view.age_hundredths as f64 > 250.0 * interval);
                stale_rows.for_each(|view| *stale_counts.entry((observer, view.name.to_string())).or_default() += 1);
            }
        }
        requests.push(request_count(&fleet) - before);
    }
    assert_eq!(survey.unavailable_pair_count, 0);
    assert!(survey.age_percentile(99.0) <= 1.6, "{:.2} T", survey.age_percentile(99.0));
    assert!(stale_counts.values().all(|times| *times < 2), "{stale_counts:?}");
    requests
}

#[test]
fn unresponsive_relays_are_replaced_before_data_is_stale() {
    let requests = [7, 8, 9, 10].map(requests_with_mute_relays);
    // Hosts that use a mute relay notice and switch. How many remain in groups with several mute relays is random.
    let [first, last] = [0, 2].map(|period| requests.iter().map(|per_period| per_period[period]).sum::<u64>());
    assert!(last * 4 < first, "{requests:?}");
}

#[test]
fn arp_broadcasts_are_rare_after_startup() {
    let mut fleet = Fleet::new(7).interval(seconds(20.0)).hosts(250);
    fleet.run(seconds(60.0)).reset_counters();
    fleet.run(seconds(40.0));
    let broadcasts: u64 = (0..250).map(|host| fleet.arp_lookup_counts(host).broadcast_requests).sum();
    assert!(broadcasts <= 12 * 40, "{broadcasts} in 40 s; changing relays every round gives 5,800");
}

/// Runs twelve fully simulated hosts among stubs, `hosts` in total, for ten minutes after convergence.
#[track_caller]
fn check_neighbor_limits(hosts: usize, max_destinations: usize, max_entries: usize) {
    let full_hosts = 12;
    let mut crowd = HybridFleet::new(
        10,
        full_hosts,
        hosts - full_hosts,
        seconds(20.0),
        peermon::cluster::gossip::prefix_bits_for_host_count(hosts),
    );
    crowd.run(seconds(100.0));
    crowd.reset_counters();
    crowd.run(seconds(600.0));
    let mut survey = HostTableStatistics::default();
    crowd.sample_report_ages(&mut survey);
    assert_eq!(survey.unavailable_pair_count, 0);
    for host in 0..full_hosts {
        let (destinations, neighbor_entries) =
            (crowd.fleet().destination_count(host), crowd.fleet().neighbour_count(host));
        assert!(destinations <= max_destinations, "{destinations} destinations in ten minutes, N={hosts}");
        assert!(neighbor_entries <= max_entries, "{neighbor_entries} entries in the kernel's table, N={hosts}");
        assert_eq!(crowd.fleet().arp_lookup_counts(host).table_overflows, 0);
    }
}

#[test]
fn each_of_1000_hosts_contacts_at_most_150_peers() {
    check_neighbor_limits(1_000, 150, 256);
}

#[test]
fn neighbor_table_stays_small_with_2000_hosts() {
    check_neighbor_limits(2_000, 256, 256);
}
