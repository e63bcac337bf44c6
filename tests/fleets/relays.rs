//! Relays that stay: few hosts speak with each other, and one that does not tell is replaced.

use std::collections::BTreeMap;

use peermon::cluster::sim::{Crowd, Fleet, Survey};

use super::{seconds, settled};

/// A tenth of all relays tells nothing, and nobody is late for it: the questions for reports in each of three times 8 T.
fn questions_beside_mute_relays(seed: u64) -> Vec<u64> {
    let (hosts, interval) = (80, 5.0);
    let mut fleet = settled(seed, hosts, interval, 0);
    for mute in (0..hosts).step_by(10) {
        fleet.keep_news_to_itself(mute);
    }
    let mut survey = Survey::default();
    let mut very_old: BTreeMap<(usize, String), u32> = BTreeMap::new();
    let asked = |fleet: &Fleet| fleet.traffic_by_kind().get("look").copied().unwrap_or_default().0;
    let mut questions = Vec::new();
    for _ in 0..3 {
        let before = asked(&fleet);
        for _ in 0..32 {
            fleet.run(seconds(interval / 4.0));
            survey.look(&fleet, seconds(interval));
            for who in 0..hosts {
                let old = fleet.table(who).into_iter().filter(|view| view.age_hundredths as f64 > 250.0 * interval);
                old.for_each(|view| *very_old.entry((who, view.name.to_string())).or_default() += 1);
            }
        }
        questions.push(asked(&fleet) - before);
    }
    assert_eq!(survey.missing, 0);
    assert!(survey.age_percentile(99.0) <= 1.6, "{:.2} T", survey.age_percentile(99.0));
    assert!(very_old.values().all(|times| *times < 2), "{very_old:?}");
    questions
}

#[test]
fn where_a_tenth_of_all_relays_tell_nobody_what_they_hear_all_hear_it_in_time_and_soon_by_others() {
    let questions = [7, 8, 9, 10].map(questions_beside_mute_relays);
    // Whoever hands its news to them finds out, and takes others. How many remain, in groups with several of them, is chance.
    let [first, last] = [0, 2].map(|span| questions.iter().map(|of_seed| of_seed[span]).sum::<u64>());
    assert!(last * 4 < first, "{questions:?}");
}

#[test]
fn a_minute_after_the_start_few_look_for_neighbours_that_they_have_never_spoken_with() {
    let mut fleet = Fleet::new(7).interval(seconds(20.0)).hosts(250);
    fleet.run(seconds(60.0)).count_anew();
    fleet.run(seconds(40.0));
    let broadcasts: u64 = (0..250).map(|host| fleet.lookups(host).broadcasts).sum();
    assert!(broadcasts <= 12 * 40, "{broadcasts} in 40 s; with other relays each time it is 5,800");
}

/// So many whole hosts among stand-ins, settled, for ten minutes.
#[track_caller]
fn check_neighbours(hosts: usize, destinations_max: usize, entries_max: usize) {
    let whole = 12;
    let mut crowd = Crowd::new(10, whole, hosts - whole, seconds(20.0), peermon::cluster::gossip::group_bits(hosts));
    crowd.run(seconds(100.0));
    crowd.count_anew();
    crowd.run(seconds(600.0));
    let mut survey = Survey::default();
    crowd.look(&mut survey);
    assert_eq!(survey.missing, 0);
    for host in 0..whole {
        let (told, known) = (crowd.fleet().destinations(host), crowd.fleet().neighbours(host));
        assert!(told <= destinations_max, "{told} destinations in ten minutes, N={hosts}");
        assert!(known <= entries_max, "{known} entries in the kernel's table, N={hosts}");
        assert_eq!(crowd.fleet().lookups(host).overflows, 0);
    }
}

#[test]
fn among_a_thousand_hosts_each_speaks_with_150_in_ten_minutes_at_most() {
    check_neighbours(1_000, 150, 256);
}

#[test]
fn among_two_thousand_hosts_the_kernels_table_of_neighbours_holds_256_at_most() {
    check_neighbours(2_000, 256, 256);
}
