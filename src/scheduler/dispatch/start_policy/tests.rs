use super::*;

const HOST: NodeId = NodeId::from_u64(1);
const OTHER_HOST: NodeId = NodeId::from_u64(2);
const NOW: Timestamp = Timestamp::ZERO;
const MINUTE: Duration = Duration::from_secs(60);
const MODES: [StartMode; 4] = [StartMode::Foreground, StartMode::Submission, StartMode::Queued, StartMode::Workers];

fn repeat(mode: StartMode, failure: StartFailure, count: usize) -> Vec<NextStep> {
    let mut policy = StartPolicy::new(mode);
    (0..count).map(|_| policy.next_step(HOST, failure, true)).collect()
}

#[test]
fn lost_race_is_always_retried() {
    let failure = StartFailure::Temporary;
    assert!(MODES.iter().all(|mode| repeat(*mode, failure, 1000).iter().all(|step| *step == NextStep::Wait)));
}

#[test]
fn repeated_hold_failure_becomes_host_fault() {
    let steps = repeat(StartMode::Foreground, StartFailure::NotHeld, HOLD_FAILURES_MAX as usize + 1);
    assert!(steps.ends_with(&[NextStep::Wait, NextStep::CheckOtherHosts(Backoff::START.pause(1))]));
}

#[test]
fn repeated_disconnect_becomes_refusal() {
    let steps = repeat(StartMode::Queued, StartFailure::Disconnected, 3);
    assert_eq!(steps, [NextStep::Wait, NextStep::Wait, NextStep::Exclude]);
}

#[test]
fn refused_login_is_never_repeated() {
    for mode in MODES {
        let mut policy = StartPolicy::new(mode);
        let steps = [1, 2, 3].map(|host| policy.next_step(NodeId::from_u64(host), StartFailure::Refused, true));
        let second = if mode == StartMode::Submission { NextStep::Fail } else { NextStep::Exclude };
        assert_eq!(steps, [NextStep::Exclude, second, NextStep::Fail]);
        assert!(!policy.should_check(HOST));
    }
}

#[test]
fn queued_job_outlasts_a_day_of_any_fault() {
    use StartFailure::{HostFault, LoginHung, NoPeermon, NotHeld, Rejected};
    for failure in [LoginHung, NotHeld, NoPeermon, HostFault, Rejected] {
        let (mut policy, mut elapsed, mut logins) = (StartPolicy::new(StartMode::Queued), Duration::ZERO, 0);
        while elapsed < Duration::from_hours(24) {
            logins += 1;
            match policy.next_step(HOST, failure, true) {
                NextStep::Wait => {}
                NextStep::CheckOtherHosts(delay) => elapsed += delay,
                step => panic!("{failure:?} led to {step:?}"),
            }
        }
        assert!((288..310).contains(&logins), "{failure:?}: {logins}");
    }
}

#[test]
fn job_that_cannot_wait_tries_three_hosts() {
    let mut policy = StartPolicy::new(StartMode::Foreground);
    let steps = [1, 2, 3].map(|host| policy.next_step(NodeId::from_u64(host), StartFailure::Temporary, false));
    assert_eq!(steps, [NextStep::Exclude, NextStep::Exclude, NextStep::Fail]);
}

#[test]
fn rejecting_host_is_checked_again_after_a_start() {
    let mut policy = StartPolicy::new(StartMode::Workers);
    policy.next_step(HOST, StartFailure::Rejected, true);
    assert!(!policy.should_check(HOST));
    policy.record_start(HOST);
    assert!(policy.should_check(HOST));
}

#[test]
fn shortage_names_temporary_exclusion_if_waiting_helps() {
    let mut policy = StartPolicy::new(StartMode::Foreground);
    policy.take_step(NOW, HOST, NextStep::Exclude);
    policy.take_step(NOW, OTHER_HOST, NextStep::Wait);

    let remove = |count| policy.remove_excluded_hosts(NOW, &mut vec![1, 2, 3], |host| NodeId::from_u64(*host), count);
    assert_eq!([1, 2, 3].map(remove), [Ok(()), Err(OTHER_HOST), Err(HOST)]);
}

#[test]
fn least_blamed_hosts_are_used() {
    let mut policy = StartPolicy::new(StartMode::Queued);
    let mut blame = |host, blame| {
        policy.take_step(NOW, host, NextStep::Avoid(MINUTE, blame));
        policy.hosts_to_avoid(NOW, &[HOST, OTHER_HOST], 1)
    };
    assert_eq!(blame(HOST, Blame::Suspected), [HOST]);
    assert_eq!(blame(OTHER_HOST, Blame::Suspected), []);
    assert_eq!(blame(HOST, Blame::Confirmed), [HOST]);
}

#[test]
fn worker_failures_expire() {
    let mut policy = StartPolicy::new(StartMode::Workers);
    for _ in 0..100 {
        policy.record_worker_failure(NOW, HOST, Duration::ZERO);
    }
    assert!(policy.is_excluded(NOW.after(MINUTE / 2), HOST) && !policy.is_excluded(NOW, OTHER_HOST));
    assert!(!policy.is_excluded(NOW.after(MINUTE), HOST));
    assert_eq!(policy.worker_failure_count(NOW.after(MINUTE), HOST), 100);
    assert_eq!(policy.worker_failure_count(NOW.after(MINUTE + WORKER_FAILURE_EXPIRY), HOST), 0);
}

#[test]
fn local_login_is_kept_if_it_may_still_work() {
    let gives_up = |mode, failure, can_prompt| StartPolicy::new(mode).gives_up_local_login(failure, can_prompt);
    assert!(!gives_up(StartMode::Submission, StartFailure::Refused, true));
    assert!(!gives_up(StartMode::Queued, StartFailure::Disconnected, false));
    assert!(gives_up(StartMode::Submission, StartFailure::Refused, false));
    assert!(gives_up(StartMode::Queued, StartFailure::LoginHung, false));
}
