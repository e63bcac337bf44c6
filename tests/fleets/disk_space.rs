//! The traffic that the percentage of the fullest disk causes.

use std::time::Duration;

use peermon::facts::{HostFacts, disk_used};
use peermon::sim::Fleet;

/// Every disk changes each minute, and one of them fills up.
#[test]
fn disks_add_under_one_percent_of_traffic() {
    const HOSTS: usize = 12;
    let [without, with] = [false, true].map(|has_disks| {
        let mut fleet = Fleet::new(1).interval(Duration::from_secs(5)).hosts(HOSTS);
        for minute in 0..=50 {
            for index in 0..HOSTS {
                let percent = if index == 0 { 50 + minute } else { 50 + minute % 3 };
                let mut facts = HostFacts { uptime_seconds: Some(60 * u64::from(minute)), ..HostFacts::default() };
                if has_disks {
                    disk_used::add_to_facts(&mut facts, percent);
                }
                fleet.set_facts(index, facts);
            }
            fleet.run(Duration::from_secs(60));
        }
        let percent = disk_used::from_host(&fleet.host_as_seen_by(1, fleet.id(0)).unwrap());
        assert_eq!(percent, has_disks.then_some(100));
        fleet.total_traffic().sent_bytes
    });
    assert!(with * 100 <= without * 101, "{with} bytes, up from {without}");
}
