use super::*;

const HOUR: u64 = 3600;

fn at(seconds: u64) -> Timestamp {
    Timestamp::from_micros(0).after(Duration::from_secs(seconds))
}

fn obstacle(rejections: &[(&str, bool)]) -> Obstacle {
    let rejections = rejections.iter().map(|(host, is_rejected)| ((*host).to_owned(), *is_rejected)).collect();
    Obstacle { rejections, ..Obstacle::new("cause".to_owned()) }
}

/// The seconds at which checks were made and at which jobs failed.
#[derive(Default)]
struct History {
    checks: Vec<u64>,
    failures: Vec<u64>,
}

/// Runs 1,000 jobs in `group_count` groups for twelve hours. `check` gives the answer of a check at each second.
fn simulate(group_count: u64, check: impl Fn(u64) -> Obstacle) -> History {
    let mut jobs: BTreeMap<JobId, u64> = (0..1000).map(|id| (JobId::from_random(id), id % group_count)).collect();
    let (mut delays, mut history, mut now) = (Delays::default(), History::default(), at(0));
    for (id, group) in &jobs {
        delays.record_obstacle(*group, *id, obstacle(&[]), now);
    }
    while let Some(pause) = delays.time_until_next_check(now).filter(|_| now < at(12 * HOUR)) {
        now = now.after(pause);
        let (id, second) = (delays.take_due_check(now, |_| false).unwrap(), now.since(at(0)).as_secs());
        let group = jobs[&id];
        history.checks.push(second);
        if delays.record_obstacle(group, id, check(second), now).is_none() {
            history.failures.extend(jobs.values().filter(|other| **other == group).map(|_| second));
            jobs.retain(|_, other| *other != group);
            delays.replace_job(group, id, None);
        }
    }
    history
}

#[test]
fn rejected_sweep_fails_together_after_fifteen_minutes() {
    let history = simulate(1, |_| obstacle(&[("a", true), ("b", true)]));
    assert_eq!(history.failures, [2 + 15 * 60; 1000]);
    assert_eq!(history.checks, [2, 6, 14, 30, 62, 126, 254, 510, 810, 902]);
}

#[test]
fn unrelated_rejected_jobs_are_checked_slowly() {
    let History { checks, failures } = simulate(1000, |_| obstacle(&[("a", true)]));
    assert!(failures.len() == 1000 && failures.iter().all(|second| (15 * 60..HOUR / 2).contains(second)));
    assert!(checks.windows(3).all(|seconds| seconds[0] < seconds[2]));
}

#[test]
fn other_trouble_never_fails_a_job() {
    // Bad settings, a missing daemon and a full home stop the check before it asks a host. A host that is drained, down or
    // unreachable, or has no peermon, disk space or ticket, does not reject the job.
    for rejections in [&[][..], &[("a", false)], &[("a", true), ("b", false)]] {
        let history = simulate(1, |_| obstacle(rejections));
        assert!(history.failures.is_empty() && (144..160).contains(&history.checks.len()), "{rejections:?}");
    }
}

#[test]
fn host_that_left_the_table_still_counts() {
    let check = |second| if second < 60 { obstacle(&[("a", true), ("b", false)]) } else { obstacle(&[("a", true)]) };
    assert!(simulate(1, check).failures.is_empty());
}

#[test]
fn last_host_gets_its_own_fifteen_minutes() {
    let history = simulate(1, |second| obstacle(&[("a", true), ("b", second >= 5 * HOUR)]));
    assert!((5 * HOUR + 15 * 60..=5 * HOUR + 20 * 60).contains(&history.failures[0]));
}

#[test]
fn delay_grows_until_a_job_starts() {
    let (mut delays, id) = (Delays::default(), JobId::from_random(1));
    let fail_after_passed_check = |delays: &mut Delays| {
        delays.record_obstacle(0, id, obstacle(&[]), at(0));
        let delay = delays.time_until_next_check(at(0)).unwrap().as_secs();
        delays.release(0);
        delay
    };
    assert_eq!([(); 3].map(|()| fail_after_passed_check(&mut delays)), [2, 4, 8]);
    delays.record_progress(0);
    assert_eq!(fail_after_passed_check(&mut delays), 2);
}

#[test]
fn hanging_check_holds_others_up_briefly() {
    let (mut delays, ids) = (Delays::default(), [1, 2].map(JobId::from_random));
    for id in ids {
        delays.record_obstacle(id.as_u64(), id, obstacle(&[]), at(0));
    }
    let checks = [2, 61, 62, 600].map(|second| delays.take_due_check(at(second), |_| true));
    assert_eq!(checks, [Some(ids[0]), None, Some(ids[1]), None]);
}
