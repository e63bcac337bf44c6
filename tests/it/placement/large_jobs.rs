//! Other users and other hosts count all slots of a large job as pending.

use std::collections::BTreeMap;
use std::time::Duration;

use peermon::facts::{HostFacts, PlacementSummary};
use peermon::model::{NodeId, Timestamp};
use peermon::scheduler::placement::advertised::{PeerPlacements, RecentPlacements, remote_pending_jobs};
use peermon::scheduler::placement::pending::{AdvertisedJobs, ClientProcess, PendingJobs, PlacedJobs, UserId};

use crate::support::daemon::Host;
use crate::support::wait::{ensure, eventually};

fn id(number: u16) -> NodeId {
    NodeId::derive([127, 0, 0, 1].into(), number, 0)
}

#[test]
fn second_job_gets_the_other_hosts() {
    let mut hosts = vec![Host::new()];
    let seed = hosts[0].address;
    hosts.extend((1..4).map(|_| Host::new()));
    let mut hosts: Vec<Host> = hosts.into_iter().map(|host| host.with_seed(seed)).collect();
    for (number, host) in hosts.iter_mut().enumerate() {
        host.write("proc/cpuinfo", "processor : 0\n\n".repeat(48));
        host.start(&format!("node{number}"));
    }
    hosts[0].wait_for("query --count", "4");
    hosts[1].wait_for("query --count", "4");

    // The slots expire after 12 s, which a busy machine may need. Their trace still sends the next job elsewhere.
    let first = write_host_file(&hosts[0]);
    hosts[1].wait_for("query --count --where pending>0", "2");

    let second = write_host_file(&hosts[1]);
    assert_eq!(second.lines().filter(|line| !first.contains(line)).count(), 2, "{first}{second}");
}

/// Returns the first result. On a busy machine, the daemon may not answer at once.
fn write_host_file(host: &Host) -> String {
    eventually(|| {
        let outcome = host.run("mpigen -I -n 2 --strict -s cores -");
        ensure(outcome.code == Some(0), format_args!("{outcome:?}"))?;
        Ok(outcome.stdout)
    })
}

#[test]
fn peers_count_every_slot() {
    let mut placements = RecentPlacements::default();
    placements.record(Timestamp::ZERO, &AdvertisedJobs { jobs: vec![(id(1), 48), (id(2), 48)], is_parallel: true });
    let mut facts = HostFacts::default();
    placements.add_to_facts(Timestamp::ZERO, &mut facts);

    let report = PeerPlacements::from_report(&facts.encode_report()).unwrap();
    let pending = remote_pending_jobs([(&report, Duration::ZERO)].into_iter(), (0..4).map(id));
    assert_eq!(pending, BTreeMap::from([(id(1), 48.0), (id(2), 48.0)]));
}

#[test]
fn summary_misses_no_host() {
    for (host_count, sizes, mistakes_max) in [(4, 1, 1), (40, 1, 1), (40, 30, 10), (100, 2, 20), (300, 1, 200)] {
        let jobs: BTreeMap<NodeId, u16> =
            (0..host_count).map(|number| (id(number), 8 + 24 * (number % sizes))).collect();
        let mut facts = HostFacts::default();
        PlacementSummary::add_to_facts(&jobs, &mut facts);
        let report = facts.encode_report();
        let summary = PlacementSummary::from_report(&report).unwrap();

        assert!(report.0.len() <= 176);
        assert!(jobs.iter().all(|(host, jobs)| summary.jobs_on(*host) >= Some(*jobs)), "{host_count} hosts");
        let mistakes = (1_000..2_000).filter_map(|number| summary.jobs_on(id(number))).count();
        assert!(mistakes <= mistakes_max, "{host_count} hosts: {mistakes} of 1,000 others");
    }
}

#[test]
fn flood_of_large_jobs_is_limited() {
    let mut pending = PendingJobs::default();
    let mut place_at = |second: u64| -> u32 {
        let now = Timestamp::ZERO.after(Duration::from_secs(second));
        let job = (0..40).map(|number| PlacedJobs { id: id(number), count: 64, cores: Some(64) });
        pending.record_placements(now, ClientProcess { user: UserId(1), process: 1 }, job).unwrap();
        (0..40).map(|number| pending.pending_load_hundredths(now, UserId(2), id(number), Some(64), 0.0)).sum::<u32>()
            / 100
    };

    let seen: Vec<u32> = (0..600).map(&mut place_at).collect();
    assert_eq!(seen[0], 40 * 64);
    assert!(seen[4..].is_sorted_by(|earlier, later| earlier >= later) && seen[599] <= 16, "{seen:?}");
    assert_eq!(place_at(720), 40 * 64);
}
