//! Splits, restarts of all, dead seeds, loss.

use std::collections::BTreeSet;
use std::thread;
use std::time::{Duration, Instant};

use super::harness::Lab;
use super::{in_a_lab, in_a_lab_that_filters};

const SECOND: Duration = Duration::from_secs(1);

const ALL: [usize; 10] = [0, 1, 2, 3, 4, 5, 6, 7, 8, 9];

/// T of all hosts here.
const T: Duration = SECOND;

/// Time after which a silent host is dead to all.
const REMOVAL: Duration = Duration::from_secs(6);

#[test]
fn halves_that_were_apart_for_ten_removal_times_are_one_network_again_without_a_restart() {
    in_a_lab(|| {
        let mut lab = Lab::settled(10, 3);
        let (one, other) = ALL.split_at(5);
        lab.split(&[one, other]);
        let split = Instant::now();
        lab.expect("each half offers itself alone", REMOVAL, split, |lab| {
            lab.each(|host| {
                let half = if host.address <= lab[4].address { one } else { other };
                let offered = host.offers().map_err(|error| error.to_string())?;
                let is_half = offered == half.iter().map(|place| lab[*place].name.clone()).collect();
                if is_half { Ok(()) } else { Err(format!("offers {offered:?}")) }
            })
        });
        thread::sleep((REMOVAL * 10).saturating_sub(split.elapsed()));
        lab.join(2);
        lab.expect("the network is whole", T * 2 + SECOND * 5, Instant::now(), |lab| lab.all_offer(&ALL));
        for host in lab.hosts_mut() {
            assert!(host.daemon().ended(Duration::ZERO).is_none(), "{} was restarted", host.name);
        }
    });
}

#[test]
fn a_network_whose_hosts_all_restart_at_once_is_whole_again_within_ten_intervals() {
    in_a_lab(|| {
        let mut lab = Lab::settled(10, 3);
        lab.hosts_mut().iter_mut().for_each(super::harness::Host::kill);
        let started = lab.start();
        lab.expect("the network is whole", T * 10, started, |lab| lab.all_offer(&ALL));
    });
}

#[test]
fn without_its_seeds_a_network_goes_on_and_takes_in_a_newcomer_that_knows_one_living_host() {
    in_a_lab(|| {
        let mut lab = Lab::seeded(10, 3);
        lab.settle_first(9);
        lab.hosts_mut()[..3].iter_mut().for_each(super::harness::Host::kill);
        lab.expect("the rest goes on", REMOVAL, Instant::now(), |lab| lab.all_offer(&ALL[3..9]));
        let one = lab[5].address;
        lab[9].write_config("machines.txt", &format!("{one}\n"));
        lab[9].start();
        lab.expect("the newcomer is taken in", SECOND * 2, Instant::now(), |lab| lab.all_offer(&ALL[3..]));
    });
}

#[test]
fn of_packets_a_fifth_gets_lost_for_a_minute_and_no_living_host_is_ever_missing_from_an_answer() {
    in_a_lab_that_filters(|| {
        let lab = Lab::settled(10, 3);
        lab.lose(20);
        let begin = Instant::now();
        let mut answers = 0;
        while begin.elapsed() < Duration::from_secs(60) {
            if let Err(why) = lab.all_offer(&ALL) {
                panic!("after {answers} answers in {:.1?}: {why}", begin.elapsed());
            }
            answers += lab.hosts().len();
            thread::sleep(Duration::from_millis(50));
        }
        eprintln!("{answers} answers in a minute, and {} packets lost", lab.filtered());
        assert!(answers > 2_000 && lab.filtered() > 300, "{answers}, {}", lab.filtered());
    });
}

/// How long real daemons are watched where not all reach each other. Virtual time has hours of it.
const WATCHED: Duration = Duration::from_secs(25);

#[test]
fn who_reaches_both_halves_of_a_network_lacks_nobody_and_says_little_of_it() {
    in_a_lab_that_filters(|| {
        let lab = Lab::settled(10, 3);
        for one in &lab.hosts()[1..5] {
            for other in &lab.hosts()[5..] {
                lab.filter(&format!("ip saddr {} ip daddr {} drop", one.address, other.address));
                lab.filter(&format!("ip saddr {} ip daddr {} drop", other.address, one.address));
            }
        }
        let told: Vec<usize> = lab.hosts().iter().map(|host| host.log().lines().count()).collect();
        let everybody = lab.hosts().iter().map(|host| host.name.clone()).collect::<BTreeSet<_>>();
        let cut = Instant::now();
        let mut looks = 0;
        while cut.elapsed() < WATCHED {
            let offered = lab[0].offers().unwrap();
            let missing: Vec<_> = everybody.difference(&offered).collect();
            assert!(missing.is_empty(), "{missing:?} missing after {:?}, {looks} looks", cut.elapsed());
            looks += 1;
            thread::sleep(Duration::from_millis(20));
        }
        for (host, told) in lab.hosts().iter().zip(told) {
            let log = host.log();
            assert!(log.lines().count() <= told + 2, "{}: {log}", host.name);
        }
    });
}

#[test]
fn the_first_machine_that_crashed_and_knows_only_itself_is_whole_2_seconds_after_its_start() {
    in_a_lab(|| {
        let mut lab = Lab::seeded(4, 1);
        for host in lab.hosts_mut() {
            host.take("-n");
            host.give(&["-n", "20"]);
        }
        lab.settle();
        lab[0].kill();
        lab.expect("it is missed", SECOND * 6, Instant::now(), |lab| lab.all_offer(&[1, 2, 3]));
        thread::sleep(SECOND * 2);
        lab[0].start();
        let started = Instant::now();
        let took = lab.expect("it is back", SECOND * 2, started, |lab| lab.all_offer(&[0, 1, 2, 3]));
        assert!(took < SECOND * 4, "{took:?}");
    });
}
