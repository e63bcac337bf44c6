//! Kills and restarts daemons continuously, by default for an hour.

use std::fs;
use std::process::ExitCode;
use std::thread;
use std::time::{Duration, Instant};

use crate::harness::Lab;
use crate::{memory_mib, resident_mib};

/// The number of hosts, and their packet loss in percent.
const HOSTS: usize = 30;
const LOSS_PERCENT: u8 = 5;

/// The default time between kills. Each daemon is restarted after half of this time.
pub const KILL_INTERVAL: Duration = Duration::from_secs(10);

/// The warm-up time, after which memory use should be stable.
const WARM_UP_MINUTES: u64 = 5;

/// The maximum factor by which memory may grow after the warm-up, at the default time between kills.
const MEMORY_GROWTH_MAX: f64 = 1.1;

/// The same for the last quarter of a faster run. Only that fills the tables of ended sessions, and so levels off.
const FINAL_GROWTH_MAX: f64 = 1.02;

/// Prints one row per minute. Exits 1 if any table missed a live host or memory grew too much.
pub fn run(minutes: u64, kill_interval: Duration) -> ExitCode {
    let mut lab = Lab::new(HOSTS);
    lab.set_seeds(3);
    lab.start();
    let all_hosts: Vec<usize> = (0..HOSTS).collect();
    lab.wait_until("the fleet converges", Duration::from_secs(5), Instant::now(), |lab| {
        lab.all_see_available(&all_hosts)
    });
    lab.set_packet_loss(LOSS_PERCENT);
    println!("minute  restarts   samples   missing  RSS MiB: first  of it heap   median      max  growth  files");
    let (start_time, mut restarts, mut samples, mut missing) = (Instant::now(), 0, 0u64, 0u64);
    let mut started = vec![start_time; HOSTS];
    let mut resident_by_minute: Vec<Vec<f64>> = Vec::new();
    for minute in 1..=minutes {
        while start_time.elapsed() < Duration::from_secs(60 * minute) {
            // The first six daemons are never killed, so that their memory can be tracked.
            let victim = 6 + restarts * 7 % (HOSTS - 6);
            lab[victim].kill();
            check_availability(&lab, kill_interval / 2, &started, &mut samples, &mut missing);
            lab[victim].start();
            started[victim] = Instant::now();
            restarts += 1;
            check_availability(&lab, kill_interval / 2, &started, &mut samples, &mut missing);
        }
        let mut resident: Vec<f64> = lab.hosts_mut()[..6].iter_mut().map(resident_mib).collect();
        resident_by_minute.push(resident.clone());
        let growth = growth_since(&resident_by_minute, WARM_UP_MINUTES);
        let (first, heap) = (resident[0], memory_mib(&mut lab[0], "RssAnon:"));
        resident.sort_by(f64::total_cmp);
        let files = fs::read_dir(format!("/proc/{}/fd", lab[0].daemon().pid())).unwrap().count();
        println!(
            "{minute:>6} {restarts:>9} {samples:>9} {missing:>9} {first:>15.2} {heap:>11.2} {:>8.2} {:>8.2} {growth:>7.3} {files:>6}",
            resident[3], resident[5]
        );
    }
    let final_growth = growth_since(&resident_by_minute, minutes - minutes / 4);
    println!("growth in the last quarter: {final_growth:.3}");
    let is_growth_limited = if kill_interval < KILL_INTERVAL {
        final_growth <= FINAL_GROWTH_MAX
    } else {
        growth_since(&resident_by_minute, WARM_UP_MINUTES) <= MEMORY_GROWTH_MAX
    };
    if missing == 0 && is_growth_limited { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// The largest factor by which a daemon has grown since the end of `minute`.
fn growth_since(resident_by_minute: &[Vec<f64>], minute: u64) -> f64 {
    let Some((earlier, latest)) = resident_by_minute.get(minute as usize - 1).zip(resident_by_minute.last()) else {
        return 1.0;
    };
    latest.iter().zip(earlier).map(|(latest, earlier)| latest / earlier).fold(0.0, f64::max)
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
        thread::sleep(duration.min(Duration::from_millis(500)));
    }
}
