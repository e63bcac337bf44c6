//! Random combinations of simultaneous faults, chosen by a seed. Some invariants must hold at every check.
//!
//! `PEERMON_SEEDS=1..1000 cargo test --test fleets mixed::` runs a range of seeds, and CI runs a few. A failure prints
//! the command that reproduces it.

use std::collections::BTreeMap;
use std::env;
use std::ops::Range;
use std::time::Duration;

use peermon::model::{BackfillMessage, NodeId};
use peermon::sim::Fleet;

use super::rng::TestRng;
use super::trust::keyring;
use super::{converge, converged_fleet, seconds};
use crate::fleet_ext::FleetExt;

/// Fault episodes per seed. All faults are repaired between episodes.
const EPISODES: usize = 6;

/// The time between two checks.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// No host may stay available for this many seconds after it goes down, except on the small side of a partition.
const MAX_DETECTION_SECONDS: f64 = 35.0;

/// The few hosts on the small side of a partition must detect all the others, one after another. For them, only the
/// expiry of a report after this many intervals is guaranteed.
const EXPIRY_INTERVALS: f64 = 6.0;

/// How much a metric's age may be understated, in seconds: the transit time plus rounding to hundredths.
const TRANSIT_SECONDS: f64 = 0.03;

/// How much older one sample may appear at the next check. Each hop rounds its age up, and the older copy wins.
const ROUNDING_SECONDS: f64 = 0.2;

/// A host that missed a peer's restart may need a digest exchange to learn its session. This allows for two.
const MAX_SESSION_REPAIR_SECONDS: f64 = 10.0;

/// A fault to inject. The first variants affect only one host.
#[derive(Clone, Copy, Debug)]
enum Fault {
    Kill(usize),
    Crash(usize),
    Leave(usize),
    Restart(usize),
    Stop(usize),
    Suspend(usize),
    ClockJump(usize, i64),
    /// The host moves to its other address, and returns after this time unless the episode ends first.
    Move(usize, Duration),
    /// The host's labels change ten times in a second.
    LabelStorm(usize),
    JobStart,
    /// A scripted key rotation on all hosts at once: add the new key, make it the first, then remove the old one.
    KeyRotation,
    Partition(usize),
    CutLink(usize, usize),
    Loss(u32),
    LossyLink(usize),
}

impl Fault {
    fn random(rng: &mut TestRng, hosts: usize) -> Self {
        let host = rng.number_below(hosts);
        match rng.number_below(15) {
            0 => Self::Kill(host),
            1 => Self::Crash(host),
            2 => Self::Leave(host),
            3 => Self::Restart(host),
            4 => Self::Stop(host),
            5 => Self::Suspend(host),
            6 => Self::ClockJump(host, rng.number_below(7_200) as i64 - 3_600),
            7 => Self::LabelStorm(host),
            8 => Self::JobStart,
            9 => Self::KeyRotation,
            10 => Self::Partition(1 + rng.number_below(hosts - 1)),
            11 => Self::CutLink(host, (host + 1 + rng.number_below(hosts - 1)) % hosts),
            12 => Self::Loss(1 + rng.number_below(15) as u32),
            13 => Self::Move(host, rng.duration_below(seconds(20.0))),
            _ => Self::LossyLink(host),
        }
    }

    /// The hosts that this fault may make unavailable. `None` means any host.
    fn affected_hosts(self) -> Option<Vec<usize>> {
        match self {
            Self::Kill(host)
            | Self::Crash(host)
            | Self::Leave(host)
            | Self::Restart(host)
            | Self::Stop(host)
            | Self::Suspend(host)
            | Self::Move(host, _)
            | Self::ClockJump(host, _) => Some(vec![host]),
            Self::LabelStorm(_) | Self::JobStart | Self::Loss(_) => Some(Vec::new()),
            Self::KeyRotation | Self::Partition(_) | Self::CutLink(..) | Self::LossyLink(_) => None,
        }
    }
}

/// A fleet, and the ground truth to check it against.
struct CheckedFleet {
    fleet: Fleet,
    key: u8,
    /// The report interval, in seconds.
    interval: f64,
    /// The hosts on the smaller side of the partition, if there is one.
    small_side: Range<usize>,
    /// For each host that is down: since when, and whether it is only paused.
    down: BTreeMap<usize, (Duration, bool)>,
    /// When each host that has moved returns to its previous address.
    return_times: BTreeMap<usize, Duration>,
    /// For each observer and peer: the sample number and sample time shown at the last check.
    last_samples: BTreeMap<(usize, NodeId), (Option<u32>, f64)>,
    /// The longest that a host stayed available after going down.
    longest_detection: Duration,
}

impl CheckedFleet {
    fn inject(&mut self, fault: Fault) {
        if fault.affected_hosts().is_some_and(|hosts| hosts.iter().any(|host| self.down.contains_key(host))) {
            return;
        }
        let (now, fleet) = (self.fleet.elapsed(), &mut self.fleet);
        match fault {
            Fault::Kill(host) => fleet.kill(host),
            Fault::Crash(host) => fleet.crash(host),
            Fault::Leave(host) => fleet.leave(host),
            Fault::Stop(host) => fleet.stop_process(host),
            Fault::Suspend(host) => fleet.suspend(host),
            Fault::Restart(host) => {
                self.last_samples.retain(|(observer, _), _| *observer != host);
                fleet.kill(host).start(host)
            }
            Fault::ClockJump(host, seconds) => fleet.step_wall_clock(host, seconds),
            Fault::Move(host, duration) => {
                self.return_times.insert(host, now + duration);
                fleet.change_host_address(host)
            }
            Fault::LabelStorm(host) => (0..10).fold(fleet, |fleet, _| {
                let label = format!("turn={}", fleet.elapsed().as_millis()).parse().unwrap();
                fleet.reload_labels(host, vec![label]).run(seconds(0.1))
            }),
            Fault::JobStart => fleet.start_job_on_all_hosts(seconds(2.0), 1_600),
            Fault::KeyRotation => return self.rotate_key(),
            Fault::Partition(count) => {
                self.small_side = if 2 * count <= fleet.len() { 0..count } else { count..fleet.len() };
                fleet.partition(count)
            }
            Fault::CutLink(first, second) => fleet.cut_link(first, second),
            Fault::Loss(percent) => fleet.set_packet_loss(percent),
            Fault::LossyLink(host) => fleet.set_host_packet_loss(host, 30),
        };
        match fault {
            Fault::Kill(host) | Fault::Crash(host) | Fault::Leave(host) => drop(self.down.insert(host, (now, false))),
            Fault::Stop(host) | Fault::Suspend(host) => drop(self.down.insert(host, (now, true))),
            _ => {}
        }
    }

    fn rotate_key(&mut self) {
        let new_key = self.key + 1;
        for key_numbers in [vec![self.key, new_key], vec![new_key, self.key], vec![new_key]] {
            for host in 0..self.fleet.len() {
                self.fleet.reload_keys(host, keyring(&key_numbers));
            }
            self.fleet.run(seconds(1.0));
        }
        self.key = new_key;
    }

    fn return_moved_hosts(&mut self) {
        for (host, time) in self.return_times.clone() {
            if time <= self.fleet.elapsed() && !self.down.contains_key(&host) {
                self.return_times.remove(&host);
                self.fleet.change_host_address(host);
            }
        }
    }

    /// Repairs all faults. A host that has not returned keeps its new address.
    fn repair(&mut self) {
        self.return_times.clear();
        self.small_side = 0..0;
        self.fleet.heal_network().set_packet_loss(0);
        for (host, (_, is_paused)) in std::mem::take(&mut self.down) {
            if is_paused {
                self.fleet.resume(host);
            } else {
                self.fleet.start(host);
                self.last_samples.retain(|(observer, _), _| *observer != host);
            }
        }
    }

    /// How long `observer` may list a host that is down.
    fn detection_limit(&self, observer: usize) -> Duration {
        if self.small_side.contains(&observer) {
            return seconds(MAX_DETECTION_SECONDS.max(EXPIRY_INTERVALS * self.interval));
        }
        seconds(MAX_DETECTION_SECONDS)
    }

    /// Checks the invariants.
    fn check_invariants(&mut self, unaffected: Option<&[usize]>) -> Result<(), String> {
        let (now, fleet) = (self.fleet.elapsed(), &self.fleet);
        let incorrect = fleet.find_sample_mismatches(seconds(TRANSIT_SECONDS));
        if let Some(row) = incorrect.first() {
            return Err(row.clone());
        }
        for observer in fleet.live_hosts() {
            for row in fleet.table(observer) {
                let sampled_at = now.as_secs_f64() - row.age_hundredths as f64 / 100.0;
                let sample_number = row.memory_available_mib;
                let is_regression =
                    |(previous_number, previous_time): (Option<u32>, f64)| match sample_number.zip(previous_number) {
                        Some((sample_number, previous_number)) if sample_number != previous_number => {
                            sample_number < previous_number
                        }
                        Some(_) => sampled_at + ROUNDING_SECONDS < previous_time,
                        None => sampled_at + TRANSIT_SECONDS < previous_time,
                    };
                if self.last_samples.insert((observer, row.id), (sample_number, sampled_at)).is_some_and(is_regression)
                {
                    return Err(format!("{observer} shows older metrics of {} than before", row.name));
                }
            }
        }
        for (host, (since, _)) in &self.down {
            // An isolated host cannot tell which peers are down. It keeps its table and reports its isolation.
            let is_connected =
                |observer: &usize| fleet.membership_summary(*observer).is_some_and(|summary| !summary.isolated);
            let id = fleet.initial_host_id(*host);
            let listed_by =
                fleet.live_hosts().filter(is_connected).filter(|observer| fleet.lists_as_available(*observer, id));
            for observer in listed_by {
                self.longest_detection = self.longest_detection.max(now - *since);
                if now - *since > self.detection_limit(observer) {
                    return Err(format!("{observer} lists {host}, which has been down since {since:?}"));
                }
            }
        }
        for observer in unaffected.unwrap_or_default() {
            for peer in unaffected.unwrap_or_default() {
                if !fleet.lists_as_available(*observer, fleet.id(*peer)) {
                    return Err(format!("{observer} does not list {peer}, although neither had a fault"));
                }
            }
        }
        Ok(())
    }
}

/// Checks that each live host can send every other a message that needs their session. Converged tables do not show that,
/// because reports also arrive through relays.
pub(super) fn check_sessions(fleet: &mut Fleet) -> Result<(), String> {
    let hosts: Vec<usize> = fleet.live_hosts().collect();
    for &sender in &hosts {
        for &receiver in hosts.iter().filter(|host| **host != sender) {
            fleet.send_backfill(sender, fleet.id(receiver), BackfillMessage::Asked([0].into()));
        }
    }
    fleet.run(CHECK_INTERVAL);

    for &receiver in &hosts {
        let received = fleet.take_backfill(receiver);
        for &sender in hosts.iter().filter(|host| **host != receiver) {
            if !received.iter().any(|(id, _)| *id == fleet.id(sender)) {
                return Err(format!("{receiver} did not receive a request from {sender}"));
            }
        }
    }
    Ok(())
}

fn wait_for_sessions(fleet: &mut Fleet) -> Result<(), String> {
    let deadline = fleet.elapsed() + seconds(MAX_SESSION_REPAIR_SECONDS);
    loop {
        let result = check_sessions(fleet);
        if result.is_ok() || fleet.elapsed() >= deadline {
            return result;
        }
    }
}

/// Runs one seed. Returns the total simulated host time, and the longest that a dead host stayed available.
fn run(seed: u64) -> Result<(Duration, Duration), String> {
    let mut rng = TestRng::new(seed);
    // Groups and relays start above 20 hosts, and contacts above 32. A check takes quadratic time.
    let hosts = if seed.is_multiple_of(10) { 21 + rng.number_below(24) } else { 3 + rng.number_below(18) };
    let interval = [1.0, 5.0, 20.0][rng.number_below(3)];
    let fleet = Fleet::new(seed).interval(seconds(interval)).keys(keyring(&[1])).with_sample_origin_tracking();
    let mut lab = CheckedFleet {
        fleet: fleet.hosts(hosts),
        key: 1,
        interval,
        small_side: 0..0,
        down: BTreeMap::new(),
        return_times: BTreeMap::new(),
        last_samples: BTreeMap::new(),
        longest_detection: Duration::ZERO,
    };
    converge(&mut lab.fleet);
    for episode in 0..EPISODES {
        let faults: Vec<Fault> = (0..=rng.number_below(4)).map(|_| Fault::random(&mut rng, hosts)).collect();
        let affected: Option<Vec<Vec<usize>>> = faults.iter().map(|fault| fault.affected_hosts()).collect();
        let unaffected = affected.map(|affected| {
            let affected = affected.concat();
            (0..hosts).filter(|host| !affected.contains(host)).collect::<Vec<usize>>()
        });
        let with_context =
            |error: String| format!("{hosts} hosts, T = {interval} s, episode {episode}, {faults:?}: {error}");
        let deadline = lab.fleet.elapsed() + seconds(2.0) + rng.duration_below(seconds(40.0));
        for fault in &faults {
            lab.inject(*fault);
            lab.fleet.run(rng.duration_below(seconds(1.0)));
        }
        while lab.fleet.elapsed() < deadline {
            lab.return_moved_hosts();
            lab.fleet.run(CHECK_INTERVAL);
            lab.check_invariants(unaffected.as_deref()).map_err(with_context)?;
        }
        lab.repair();
        let convergence_time = lab.fleet.run_until(seconds(2.0 * interval + 10.0), CHECK_INTERVAL, Fleet::is_converged);
        if convergence_time.is_none() {
            return Err(with_context("not converged 2 T + 10 s after the repair".to_owned()));
        }
        lab.fleet.run(seconds(interval));
        lab.check_invariants(None).map_err(with_context)?;
        wait_for_sessions(&mut lab.fleet).map_err(with_context)?;
        lab.fleet.clear_events();
    }
    Ok((lab.fleet.elapsed() * hosts as u32, lab.longest_detection))
}

/// Both starts publish the same metadata version, with different sessions.
#[test]
fn sessions_survive_two_quick_restarts() {
    for seed in 1..=20 {
        let mut fleet = converged_fleet(seed, 5, 5.0, 0);
        fleet.kill(2).start(2).run(seconds(0.25));
        fleet.kill(2).run(seconds(0.5));
        fleet.start(2).run(seconds(10.0));
        assert_eq!(wait_for_sessions(&mut fleet), Ok(()), "seed {seed}");
    }
}

/// Two starts of a daemon share a metadata version.
#[test]
fn restart_under_packet_loss_keeps_sessions() {
    run(53).unwrap();
}

/// A host misses a suspicion, whose accuser then restarts with another key.
#[test]
fn suspicion_outlives_its_accuser() {
    run(125).unwrap();
}

/// A host that has moved holds a dead and unverified entry of its former self, which no digest covers.
#[test]
fn digest_does_not_verify_dead_entries() {
    for seed in [180, 260, 750] {
        run(seed).unwrap();
    }
}

#[test]
fn invariants_hold_under_random_faults() {
    let seed_range = env::var("PEERMON_SEEDS").unwrap_or_else(|_| "1..12".to_owned());
    let (first_seed, last_seed) = seed_range.split_once("..").expect("PEERMON_SEEDS=FROM..TO");
    let (first_seed, last_seed): (u64, u64) = (first_seed.parse().unwrap(), last_seed.parse().unwrap());
    let (mut failed, mut host_time, mut longest) = (Vec::new(), Duration::ZERO, (Duration::ZERO, first_seed));
    for seed in first_seed..=last_seed {
        match run(seed) {
            Ok((time, detection_time)) => {
                (host_time, longest) = (host_time + time, longest.max((detection_time, seed)))
            }
            Err(error) => {
                failed.push(format!("{error}\n  again: PEERMON_SEEDS={seed}..{seed} cargo test --test fleets mixed::"))
            }
        }
    }
    let (days, (detection_time, seed)) = (host_time.as_secs_f64() / 86_400.0, longest);
    println!("{days:.1} host days; a dead host stayed available for {detection_time:.1?} at most (seed {seed})");
    assert!(failed.is_empty(), "{} of {} seeds:\n{}", failed.len(), last_seed + 1 - first_seed, failed.join("\n"));
}
