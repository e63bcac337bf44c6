use super::*;

const HOST: NodeId = NodeId::from_u64(1);
const MODES: [StartMode; 4] = [StartMode::Foreground, StartMode::Submission, StartMode::Queued, StartMode::Workers];

fn repeat(mode: StartMode, failure: StartFailure, count: usize) -> Vec<NextStep> {
    let mut policy = StartPolicy::new(mode);
    (0..count).map(|_| policy.next_step(HOST, failure, true)).collect()
}

#[test]
fn command_that_may_have_run_is_final() {
    let ends = [JobEnd::Exited(127), JobEnd::Signalled(9), JobEnd::TimeLimit].map(JobOutcome::Ended);
    let losses = [JobOutcome::Detached, JobOutcome::Disconnected, JobOutcome::TimedOut, JobOutcome::Rebooted];
    assert!(ends.iter().chain(&losses).all(|outcome| StartFailure::of(outcome).is_none()));
}

#[test]
fn lost_race_is_always_retried() {
    let failure = StartFailure::of(&JobOutcome::Ended(JobEnd::ResourcesTaken(String::new()))).unwrap();
    assert!(MODES.iter().all(|mode| repeat(*mode, failure, 1000).iter().all(|step| *step == NextStep::Wait)));
}

#[test]
fn repeated_hold_failure_becomes_host_fault() {
    let steps = repeat(StartMode::Foreground, StartFailure::NotHeld, HOLD_FAILURES_MAX as usize + 1);
    assert!(steps.ends_with(&[NextStep::Wait, NextStep::CheckOtherHosts(RETRY_DELAY_MIN)]));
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
        while elapsed < Duration::from_secs(24 * 3600) {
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
