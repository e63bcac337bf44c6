//! Kills and restarts daemons continuously, by default for an hour.

use std::fs;
use std::process::ExitCode;
use std::thread;
use std::time::{Duration, Instant};

use crate::harness::Lab;
use crate::resident_mib;

/// The number of hosts, and their packet loss in percent.
const HOSTS: usize = 30;
const LOSS_PERCENT: u8 = 5;

/// The time between kills. Each daemon is restarted after half of this time.
const KILL_INTERVAL: Duration = Duration::from_secs(10);

/// The warm-up time, after which memory use should be stable.
const WARM_UP_MINUTES: u64 = 5;

/// The maximum factor by which memory may grow after the warm-up.
const MEMORY_GROWTH_MAX: f64 = 1.1;

/// Prints one row per minute. Exits 1 if any table missed a live host or memory grew by more than `MEMORY_GROWTH_MAX`.
pub fn run(minutes: u64) -> ExitCode {
    let mut lab = Lab::new(HOSTS);
    lab.set_seeds(3);
    lab.start();
    let all_hosts: Vec<usize> = (0..HOSTS).collect();
    lab.wait_until("the fleet converges", Duration::from_secs(5), Instant::now(), |lab| {
        lab.all_see_available(&all_hosts)
    });
    lab.set_packet_loss(LOSS_PERCENT);
    println!("minute  restarts   samples   missing  RSS MiB: first   median      max  growth  files");
    let (start_time, mut restarts, mut samples, mut missing) = (Instant::now(), 0, 0u64, 0u64);
    let mut started = vec![start_time; HOSTS];
    let (mut baseline, mut growth) = (None, 0.0);
    for minute in 1..=minutes {
        while start_time.elapsed() < Duration::from_secs(60 * minute) {
            // The first six daemons are never killed, so that their memory can be tracked.
            let victim = 6 + restarts * 7 % (HOSTS - 6);
            lab[victim].kill();
            check_availability(&lab, KILL_INTERVAL / 2, &started, &mut samples, &mut missing);
            lab[victim].start();
            started[victim] = Instant::now();
            restarts += 1;
            check_availability(&lab, KILL_INTERVAL / 2, &started, &mut samples, &mut missing);
        }
        let mut resident: Vec<f64> = lab.hosts_mut()[..6].iter_mut().map(resident_mib).collect();
        if minute == WARM_UP_MINUTES.min(minutes) {
            baseline = Some(resident.clone());
        }
        if let Some(baseline) = &baseline {
            growth = resident.iter().zip(baseline).map(|(current, initial)| current / initial).fold(0.0, f64::max);
        }
        let first = resident[0];
        resident.sort_by(f64::total_cmp);
        let files = fs::read_dir(format!("/proc/{}/fd", lab[0].daemon().pid())).unwrap().count();
        println!(
            "{minute:>6} {restarts:>9} {samples:>9} {missing:>9} {first:>15.2} {:>8.2} {:>8.2} {growth:>7.3} {files:>6}",
            resident[3], resident[5]
        );
    }
    if missing == 0 && growth <= MEMORY_GROWTH_MAX { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// The time within which a restarted host must converge with its peers.
const REJOIN_TIME: Duration = Duration::from_secs(4);

/// Checks repeatedly during `duration` that all hosts that have run for `REJOIN_TIME` list each other as available.
fn check_availability(lab: &Lab, duration: Duration, started: &[Instant], samples: &mut u64, missing: &mut u64) {
    let start_time = Instant::now();
    while start_time.elapsed() < duration {
        let has_rejoined = |index: &usize| lab[*index].is_running() && started[*index].elapsed() > REJOIN_TIME;
        let live_hosts: Vec<usize> = (0..started.len()).filter(has_rejoined).collect();
        for observer in &live_hosts {
            let Ok(available) = lab[*observer].available_hosts() else { continue };
            *samples += live_hosts.len() as u64;
            let missing_names: Vec<&str> = live_hosts
                .iter()
                .map(|subject| lab[*subject].name.as_str())
                .filter(|name| !available.contains(*name))
                .collect();
            if !missing_names.is_empty() {
                println!("        {} is missing {missing_names:?}", lab[*observer].name);
                *missing += missing_names.len() as u64;
            }
        }
        thread::sleep(Duration::from_millis(500));
    }
}
