//! Hosts that members invent: nobody counts who has not shown that it is there.

use std::net::IpAddr;

use peermon::cluster::sim::{Fleet, Survey};
use peermon::model::Message;

use super::{GLANCE, seconds, settled};
use crate::forged::invented;

const INVENTED: u32 = 2_000;
const PER_DATAGRAM: u32 = 4;

/// Pairs of a living host and an invented one that it offers.
fn offered_inventions(fleet: &Fleet) -> usize {
    let is_invented = |address: IpAddr| matches!(address, IpAddr::V4(address) if address.octets()[0] == 11);
    let offers =
        |who: usize| fleet.table(who).iter().filter(|view| is_invented(view.address) && view.is_offered()).count();
    fleet.living().map(offers).sum()
}

/// Each of `liars` tells everybody once of the same 2,000 hosts, within five seconds. Returns the most that were offered.
fn lie(fleet: &mut Fleet, liars: &[usize], interval: f64) -> usize {
    let mut offered = 0;
    for number in (0..INVENTED).step_by(PER_DATAGRAM as usize) {
        for liar in liars {
            fleet.speak(*liar, &Message::Bundle { records: invented(number, PER_DATAGRAM, 1, interval) });
        }
        fleet.run(seconds(0.01));
        if number % 100 == 0 {
            offered = offered.max(offered_inventions(fleet));
        }
    }
    offered
}

/// Two rounds and ten seconds, and the most invented hosts that were offered meanwhile.
fn survey(fleet: &mut Fleet) -> (Survey, usize) {
    let (mut survey, mut offered) = (Survey::default(), 0);
    let end = fleet.elapsed() + 2 * fleet.round() + seconds(10.0);
    while fleet.elapsed() < end {
        fleet.run(seconds(0.5));
        survey.look(fleet, fleet.round());
        offered = offered.max(offered_inventions(fleet));
    }
    (survey, offered)
}

/// The `liars` among `hosts` invent at most `offered_max` hosts that each of the others offers for a moment, and spoil nothing.
#[track_caller]
fn check_lies(hosts: usize, liars: &[usize], offered_max: usize) {
    for interval in [1.0, 20.0] {
        let mut fleet = settled(88, hosts, interval, 0);
        let (usual, _) = survey(&mut fleet);
        let at_once = lie(&mut fleet, liars, interval);
        let (told, later) = survey(&mut fleet);
        let case = format!("T = {interval} s");
        assert!(at_once.max(later) <= offered_max * hosts, "{case}: {at_once} and {later} offered");
        assert_eq!((told.missing, told.dead), (0, 0), "{case}");
        let ages = (told.mean_age(), usual.mean_age());
        assert!(ages.0 <= 1.1 * ages.1, "{case}: {ages:?} T");

        lie(&mut fleet, liars, interval);
        let killed = fleet.id(20);
        fleet.kill(20);
        let took = fleet.run_until(seconds(6.0), GLANCE, |fleet| fleet.offered_by(killed) == 0);
        assert!(took.is_some(), "{case}: offered by {} after 6 s", fleet.offered_by(killed));
    }
}

#[test]
fn two_thousand_invented_hosts_are_offered_by_nobody_make_nobody_late_and_hide_no_crash() {
    check_lies(60, &[7], 0);
}

#[test]
fn of_two_thousand_hosts_that_three_members_invent_together_a_dozen_are_offered_for_seconds_and_nobody_is_late() {
    check_lies(30, &[7, 8, 9], 12);
}
