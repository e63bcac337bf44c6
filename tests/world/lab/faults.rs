//! Partitions, simultaneous restarts, dead seeds and packet loss.

use std::collections::BTreeSet;
use std::thread;
use std::time::{Duration, Instant};

use super::harness::Lab;
use super::{in_lab, in_lab_with_nft};

const SECOND: Duration = Duration::from_secs(1);

const ALL_HOSTS: [usize; 10] = [0, 1, 2, 3, 4, 5, 6, 7, 8, 9];

/// The gossip interval of all hosts in these tests.
const INTERVAL: Duration = SECOND;

/// The time after which all peers consider a silent host dead.
const REMOVAL_TIME: Duration = Duration::from_secs(6);

#[test]
fn long_partition_heals_without_restart() {
    in_lab(|| {
        let mut lab = Lab::converged(10, 3);
        let (first_half, second_half) = ALL_HOSTS.split_at(5);
        lab.partition(&[first_half, second_half]);
        let split_at = Instant::now();
        lab.wait_until("each half lists only its own hosts", REMOVAL_TIME, split_at, |lab| {
            lab.check_each(|host| {
                let half = if host.address <= lab[4].address { first_half } else { second_half };
                let available = host.available_hosts().map_err(|error| error.to_string())?;
                let lists_own_half = available == half.iter().map(|index| lab[*index].name.clone()).collect();
                if lists_own_half { Ok(()) } else { Err(format!("lists {available:?}")) }
            })
        });
        thread::sleep((REMOVAL_TIME * 10).saturating_sub(split_at.elapsed()));
        lab.heal_partition(2);
        lab.wait_until("the hosts converge", INTERVAL * 2 + SECOND * 5, Instant::now(), |lab| {
            lab.all_see_available(&ALL_HOSTS)
        });
        for host in lab.hosts_mut() {
            assert!(host.daemon().wait_timeout(Duration::ZERO).is_none(), "{} was restarted", host.name);
        }
    });
}

#[test]
fn converges_after_all_hosts_restart() {
    in_lab(|| {
        let mut lab = Lab::converged(10, 3);
        lab.hosts_mut().iter_mut().for_each(super::harness::Host::kill);
        let started = lab.start();
        lab.wait_until("the hosts converge", INTERVAL * 10, started, |lab| lab.all_see_available(&ALL_HOSTS));
    });
}

#[test]
fn new_host_joins_after_original_seeds_die() {
    in_lab(|| {
        let mut lab = Lab::seeded(10, 3);
        lab.converge_first(9);
        lab.hosts_mut()[..3].iter_mut().for_each(super::harness::Host::kill);
        lab.wait_until("the remaining hosts stay available", REMOVAL_TIME, Instant::now(), |lab| {
            lab.all_see_available(&ALL_HOSTS[3..9])
        });
        let live_seed = lab[5].address;
        lab[9].write_config("machines.txt", &format!("{live_seed}\n"));
        lab[9].start();
        lab.wait_until("the new host joins", SECOND * 2, Instant::now(), |lab| lab.all_see_available(&ALL_HOSTS[3..]));
    });
}

#[test]
fn packet_loss_never_excludes_live_hosts() {
    in_lab_with_nft(|| {
        let lab = Lab::converged(10, 3);
        lab.set_packet_loss(20);
        let start = Instant::now();
        let mut queries = 0;
        while start.elapsed() < Duration::from_secs(60) {
            if let Err(error) = lab.all_see_available(&ALL_HOSTS) {
                panic!("after {queries} queries in {:.1?}: {error}", start.elapsed());
            }
            queries += lab.hosts().len();
            thread::sleep(Duration::from_millis(50));
        }
        eprintln!("{queries} queries in a minute, and {} packets lost", lab.counted_packets());
        assert!(queries > 2_000 && lab.counted_packets() > 300, "{queries}, {}", lab.counted_packets());
    });
}

/// How long real daemons are observed during a partial partition. Simulations cover hours.
const OBSERVATION_TIME: Duration = Duration::from_secs(25);

#[test]
fn host_connected_to_both_partitions_lists_all_peers() {
    in_lab_with_nft(|| {
        let lab = Lab::converged(10, 3);
        for left in &lab.hosts()[1..5] {
            for right in &lab.hosts()[5..] {
                lab.add_nft_rule(&format!("ip saddr {} ip daddr {} drop", left.address, right.address));
                lab.add_nft_rule(&format!("ip saddr {} ip daddr {} drop", right.address, left.address));
            }
        }
        let initial_line_counts: Vec<usize> = lab.hosts().iter().map(|host| host.log().lines().count()).collect();
        let all_names = lab.hosts().iter().map(|host| host.name.clone()).collect::<BTreeSet<_>>();
        let partitioned_at = Instant::now();
        let mut polls = 0;
        while partitioned_at.elapsed() < OBSERVATION_TIME {
            let available = lab[0].available_hosts().unwrap();
            let missing: Vec<_> = all_names.difference(&available).collect();
            assert!(missing.is_empty(), "{missing:?} missing after {:?}, {polls} polls", partitioned_at.elapsed());
            polls += 1;
            thread::sleep(Duration::from_millis(20));
        }
        for (host, initial_lines) in lab.hosts().iter().zip(initial_line_counts) {
            let log = host.log();
            assert!(log.lines().count() <= initial_lines + 2, "{}: {log}", host.name);
        }
    });
}

#[test]
fn timing_restarted_sole_seed_rejoins_within_two_seconds() {
    in_lab(|| {
        let mut lab = Lab::seeded(4, 1);
        for host in lab.hosts_mut() {
            host.remove_option("-n");
            host.add_args(&["-n", "20"]);
        }
        lab.converge();
        lab[0].kill();
        lab.wait_until("the host is excluded", SECOND * 6, Instant::now(), |lab| lab.all_see_available(&[1, 2, 3]));
        thread::sleep(SECOND * 2);
        lab[0].start();
        let started = Instant::now();
        let elapsed = lab
            .wait_until("the host is available again", SECOND * 2, started, |lab| lab.all_see_available(&[0, 1, 2, 3]));
        assert!(elapsed < SECOND * 4, "{elapsed:?}");
    });
}
