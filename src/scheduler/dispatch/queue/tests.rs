use super::*;

const WAIT_LIMIT: Duration = Duration::from_secs(100);

fn id(number: u64) -> JobId {
    JobId::from_random(number)
}

fn turns(numbers: &[u64]) -> Event {
    Event::Turns(numbers.iter().copied().map(id).collect())
}

fn obstacle() -> Obstacle {
    Obstacle::new("cause".to_owned())
}

fn delay() -> Decision {
    Decision::Delay { cause: "cause".to_owned(), pause: Duration::from_secs(2) }
}

fn handle(dispatcher: &mut Dispatcher, second: i64, event: Event) -> Vec<(u64, Decision)> {
    let actions = dispatcher.handle_event(Timestamp::from_micros(second * 1_000_000), event);
    actions.into_iter().map(|action| (action.job.as_u64(), action.decision)).collect()
}

/// Three similar jobs, of which 1 and 2 have a launch.
fn sweep() -> Dispatcher {
    let mut dispatcher = Dispatcher::default();
    for id in [1, 2, 3].map(id) {
        let job = QueuedJob { id, shape: 7, group: 9, submitted_at: Timestamp::ZERO, wait_limit: Some(WAIT_LIMIT) };
        handle(&mut dispatcher, 0, Event::Submitted(job));
    }
    assert_eq!(handle(&mut dispatcher, 0, turns(&[1, 2])), [(1, Decision::Launch), (2, Decision::Launch)]);
    dispatcher
}

#[test]
fn one_job_checks_for_its_group() {
    let dispatcher = &mut sweep();
    let actions = handle(dispatcher, 0, Event::LaunchEnded(id(1), LaunchResult::Blocked(obstacle())));
    assert_eq!(actions, [(2, Decision::Stop(StopReason::GroupDelayed)), (1, delay())]);
    assert_eq!(handle(dispatcher, 1, turns(&[1, 2, 3])), []);
    assert_eq!(handle(dispatcher, 2, turns(&[1, 2, 3])), [(1, Decision::Check)]);

    handle(dispatcher, 2, Event::Removed(id(1)));
    assert_eq!(handle(dispatcher, 2, turns(&[2, 3])), [(2, Decision::Check)]);

    handle(dispatcher, 3, Event::LaunchEnded(id(2), LaunchResult::Ready));
    assert_eq!(handle(dispatcher, 3, turns(&[3])), [(3, Decision::Launch)]);
}

#[test]
fn trouble_of_one_job_delays_no_other() {
    let own_obstacle = LaunchResult::Blocked(Obstacle { concerns_only_this_job: true, ..obstacle() });
    let damage = LaunchResult::Damaged(String::new());
    for (result, decision) in [(own_obstacle, delay()), (damage, Decision::Fail(FailReason::Damaged(String::new())))] {
        let dispatcher = &mut sweep();
        assert_eq!(handle(dispatcher, 0, Event::LaunchEnded(id(1), result)), [(1, decision)]);
        assert_eq!(handle(dispatcher, 0, turns(&[1, 2, 3])), [(3, Decision::Launch)]);
    }
}

#[test]
fn third_crash_delays_the_job() {
    let dispatcher = &mut sweep();
    let relaunches = [(); 3].map(|()| {
        handle(dispatcher, 0, Event::LaunchEnded(id(1), LaunchResult::Crashed(obstacle())));
        handle(dispatcher, 0, turns(&[1])).len()
    });
    assert_eq!(relaunches, [1, 1, 0]);
}

#[test]
fn wait_limit_ends_jobs_without_launch() {
    let dispatcher = &mut sweep();
    assert_eq!(handle(dispatcher, 99, Event::TimePassed), []);

    let timeout = FailReason::TimedOut { limit: WAIT_LIMIT, cause: None };
    assert_eq!(handle(dispatcher, 100, Event::TimePassed), [(3, Decision::Fail(timeout))]);
}
