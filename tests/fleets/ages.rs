//! Every row shows the metrics of the host that it names, and never understates their age.

use peermon::model::Label;
use peermon::sim::Fleet;

use super::{converge, seconds};

/// Runs for `duration` seconds and checks all rows continuously. Each network hop takes half a millisecond.
#[track_caller]
fn check_rows(fleet: &mut Fleet, duration: f64, case: &str) {
    let end = fleet.elapsed() + seconds(duration);
    while fleet.elapsed() < end {
        fleet.run(seconds(0.02));
        let incorrect = fleet.find_sample_mismatches(seconds(0.005));
        assert!(incorrect.is_empty(), "{case}, after {:?}: {incorrect:?}", fleet.elapsed());
    }
}

fn numbered_fleet(seed: u64, hosts: usize, interval: f64) -> Fleet {
    let mut fleet = Fleet::new(seed).interval(seconds(interval)).with_sample_origin_tracking().hosts(hosts);
    converge(&mut fleet);
    fleet
}

#[test]
fn host_table_rows_are_consistent_and_never_understate_age() {
    for (hosts, interval) in [(3, 20.0), (20, 20.0), (30, 5.0)] {
        let case = |phase: &str| format!("{hosts} hosts, T = {interval} s, {phase}");
        let mut fleet = numbered_fleet(71, hosts, interval);
        check_rows(&mut fleet, interval, &case("steady state"));
        let labels: Vec<Label> = vec!["room=7".parse().expect("a label")];
        fleet.run(seconds(interval * 0.7)).reload_labels(1, labels);
        check_rows(&mut fleet, interval, &case("a label changed"));
        (0..hosts / 3).for_each(|host| {
            fleet.kill(host);
        });
        check_rows(&mut fleet, 8.0, &case("a third is killed"));
        (0..hosts / 3).for_each(|host| {
            fleet.start(host);
        });
        check_rows(&mut fleet, 10.0, &case("the killed hosts restart"));
        fleet.kill(2);
        check_rows(&mut fleet, 8.0, &case("one is killed"));
        fleet.replace_machine(2, "another").start(2);
        check_rows(&mut fleet, 10.0, &case("another machine takes its address"));
        fleet.step_wall_clock(1, 3_600);
        check_rows(&mut fleet, 5.0, &case("a wall clock jumped"));
        fleet.change_host_address(1);
        check_rows(&mut fleet, 5.0, &case("a host moved"));
        fleet.set_packet_loss(30);
        check_rows(&mut fleet, interval, &case("30 % loss"));
    }
}
