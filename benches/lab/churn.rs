//! Kills and restarts daemons continuously, by default for an hour.

use std::fs;
use std::process::ExitCode;
use std::thread;
use std::time::{Duration, Instant};

use crate::harness::Lab;
use crate::resident_of;

/// The number of hosts, and their packet loss in percent.
const CHURNED: usize = 30;
const CHURN_LOSS: u8 = 5;

/// The time between kills. Each daemon is restarted after half of this time.
const CHURN_PAUSE: Duration = Duration::from_secs(10);

/// The warm-up time, after which memory use should be stable.
const CHURN_REST_MINUTES: u64 = 5;

/// The maximum factor by which memory may grow after the warm-up.
const CHURN_GROWTH: f64 = 1.1;

/// Prints one row per minute. Exits 1 if any table missed a live host or memory grew by more than `CHURN_GROWTH`.
pub fn run(minutes: u64) -> ExitCode {
    let mut lab = Lab::new(CHURNED);
    lab.seeds(3);
    lab.start();
    let all: Vec<usize> = (0..CHURNED).collect();
    lab.expect("the fleet converges", Duration::from_secs(5), Instant::now(), |lab| lab.all_offer(&all));
    lab.lose(CHURN_LOSS);
    println!("minute  restarts   samples   missing  RSS MiB: first   median      max  growth  files");
    let (begin, mut restarts, mut looks, mut missing) = (Instant::now(), 0, 0u64, 0u64);
    let mut started = vec![begin; CHURNED];
    let (mut at_rest, mut grown) = (None, 0.0);
    for minute in 1..=minutes {
        while begin.elapsed() < Duration::from_secs(60 * minute) {
            // The first six daemons are never killed, so that their memory can be tracked.
            let victim = 6 + restarts * 7 % (CHURNED - 6);
            lab[victim].kill();
            look_for(&lab, CHURN_PAUSE / 2, &started, &mut looks, &mut missing);
            lab[victim].start();
            started[victim] = Instant::now();
            restarts += 1;
            look_for(&lab, CHURN_PAUSE / 2, &started, &mut looks, &mut missing);
        }
        let mut resident: Vec<f64> = lab.hosts_mut()[..6].iter_mut().map(resident_of).collect();
        if minute == CHURN_REST_MINUTES.min(minutes) {
            at_rest = Some(resident.clone());
        }
        if let Some(at_rest) = &at_rest {
            grown = resident.iter().zip(at_rest).map(|(now, then)| now / then).fold(0.0, f64::max);
        }
        let first = resident[0];
        resident.sort_by(f64::total_cmp);
        let files = fs::read_dir(format!("/proc/{}/fd", lab[0].daemon().pid())).unwrap().count();
        println!(
            "{minute:>6} {restarts:>9} {looks:>9} {missing:>9} {first:>15.2} {:>8.2} {:>8.2} {grown:>7.3} {files:>6}",
            resident[3], resident[5]
        );
    }
    if missing == 0 && grown <= CHURN_GROWTH { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// The time within which a restarted host must converge with its peers.
const KNOWN_AFTER: Duration = Duration::from_secs(4);

/// Checks repeatedly during `span` that all hosts that have run for `KNOWN_AFTER` list each other as available.
fn look_for(lab: &Lab, span: Duration, started: &[Instant], looks: &mut u64, missing: &mut u64) {
    let begin = Instant::now();
    while begin.elapsed() < span {
        let runs = |place: &usize| lab[*place].is_running() && started[*place].elapsed() > KNOWN_AFTER;
        let living: Vec<usize> = (0..started.len()).filter(runs).collect();
        for who in &living {
            let Ok(offered) = lab[*who].offers() else { continue };
            *looks += living.len() as u64;
            let lacks: Vec<&str> =
                living.iter().map(|about| lab[*about].name.as_str()).filter(|name| !offered.contains(*name)).collect();
            if !lacks.is_empty() {
                println!("        {} is missing {lacks:?}", lab[*who].name);
                *missing += lacks.len() as u64;
            }
        }
        thread::sleep(Duration::from_millis(500));
    }
}
