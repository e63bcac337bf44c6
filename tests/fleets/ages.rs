//! What a row claims: its figures are of the host that it names, and no younger than they are.

use peermon::cluster::sim::Fleet;
use peermon::model::Label;

use super::{seconds, settle};

/// Runs for `span`, and looks at all rows all the time. The way on the wire takes half a millisecond a hop.
#[track_caller]
fn check_rows(fleet: &mut Fleet, span: f64, case: &str) {
    let end = fleet.elapsed() + seconds(span);
    while fleet.elapsed() < end {
        fleet.run(seconds(0.02));
        let untrue = fleet.untrue_rows(seconds(0.005));
        assert!(untrue.is_empty(), "{case}, after {:?}: {untrue:?}", fleet.elapsed());
    }
}

fn numbered(seed: u64, hosts: usize, interval: f64) -> Fleet {
    let mut fleet = Fleet::new(seed).interval(seconds(interval)).numbered().hosts(hosts);
    settle(&mut fleet);
    fleet
}

#[test]
fn no_row_is_younger_than_it_is_or_shows_figures_of_another_host() {
    for (hosts, interval) in [(3, 20.0), (20, 20.0), (30, 5.0)] {
        let case = |what: &str| format!("{hosts} hosts, T = {interval} s, {what}");
        let mut fleet = numbered(71, hosts, interval);
        check_rows(&mut fleet, interval, &case("at rest"));
        let labels: Vec<Label> = vec!["room=7".parse().expect("a label")];
        fleet.run(seconds(interval * 0.7)).relabel(1, labels);
        check_rows(&mut fleet, interval, &case("a label changed"));
        (0..hosts / 3).for_each(|host| {
            fleet.kill(host);
        });
        check_rows(&mut fleet, 8.0, &case("a third is killed"));
        (0..hosts / 3).for_each(|host| {
            fleet.start(host);
        });
        check_rows(&mut fleet, 10.0, &case("and starts again"));
        fleet.kill(2);
        check_rows(&mut fleet, 8.0, &case("one is killed"));
        fleet.replace_machine(2, "another").start(2);
        check_rows(&mut fleet, 10.0, &case("and another one has its address"));
        fleet.step_wall_clock(1, 3_600);
        check_rows(&mut fleet, 5.0, &case("a wall clock jumped"));
        fleet.move_host(1);
        check_rows(&mut fleet, 5.0, &case("a host moved"));
        fleet.lose(30);
        check_rows(&mut fleet, interval, &case("30 % are lost"));
    }
}
