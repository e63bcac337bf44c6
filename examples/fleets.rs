//! Prints a fingerprint of several simulations, covering the bytes and timing of every datagram.
//!
//!     cargo run --profile test --example fleets
//!
//! Compare the output before and after a refactoring to confirm that gossip behaves the same. The fingerprints are not
//! a stable interface: an intended protocol change alters them.
#![allow(clippy::disallowed_macros, reason = "the example prints its results")]

use std::time::Duration;

use peermon::sim::Fleet;

/// The events applied to a fleet.
type Scenario = fn(&mut Fleet);

/// Name, hosts, report interval in seconds, packet loss in percent, and scenario.
const RUNS: &[(&str, usize, u64, u32, Scenario)] = &[
    ("quiet", 2, 20, 0, quiet),
    ("quiet", 20, 1, 0, quiet),
    ("quiet", 20, 20, 0, quiet),
    ("quiet", 32, 5, 0, quiet),
    ("quiet", 100, 5, 10, quiet),
    ("hosts crash, are killed, leave and come back", 40, 5, 10, crash_and_restart),
    ("partial connectivity", 20, 20, 0, partial_connectivity),
    ("partial connectivity", 40, 5, 0, partial_connectivity),
    ("a partition heals", 30, 5, 0, partition_and_heal),
    ("machines sleep, are copied, restored and moved", 25, 5, 0, suspend_clone_and_restore),
];

fn quiet(fleet: &mut Fleet) {
    fleet.run_rounds(6);
}

fn crash_and_restart(fleet: &mut Fleet) {
    fleet.crash(3).kill(7).leave(11).run(Duration::from_secs(20));
    fleet.set_seeds(3, &[]).start(3).start(7).start(11).set_load(5, 900).run(Duration::from_secs(20));
}

fn partial_connectivity(fleet: &mut Fleet) {
    fleet.cut_link(1, 2).cut_link(1, 3).block_one_way(4, 5).add_stateful_firewall(6).run(Duration::from_secs(200));
    fleet.crash(1).run(Duration::from_secs(20)).heal_network().run(Duration::from_secs(60));
}

fn partition_and_heal(fleet: &mut Fleet) {
    fleet.partition(10).run(Duration::from_secs(90)).heal_network().run(Duration::from_secs(30));
}

fn suspend_clone_and_restore(fleet: &mut Fleet) {
    let snapshot = fleet.snapshot(4);
    fleet.suspend(2).stop_process(3).clone_machine(5);
    fleet
        .run(Duration::from_secs(12))
        .resume(2)
        .resume(3)
        .change_host_address(6)
        .restore_snapshot(4, &snapshot)
        .step_wall_clock(7, 60);
    fleet.clone_at_same_address(8);
    fleet.run(Duration::from_secs(60));
}

fn main() {
    for (index, (name, hosts, interval, loss, scenario)) in RUNS.iter().enumerate() {
        let mut fleet = Fleet::new(index as u64 + 1).interval(Duration::from_secs(*interval)).hosts(*hosts);
        fleet.run(Duration::from_secs(10)).set_packet_loss(*loss).run_rounds(2);
        scenario(&mut fleet);
        println!("{:016x}  {name}, N={hosts}, T={interval} s, {loss} % loss", fleet.simulation_fingerprint());
    }
}
