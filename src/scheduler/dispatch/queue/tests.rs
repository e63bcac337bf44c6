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

fn job(number: u64) -> QueuedJob {
    QueuedJob {
        id: id(number),
        shape: 7,
        group: 9,
        submitted_at: Timestamp::ZERO,
        sequence: number,
        is_first: false,
        name: "fit".to_owned(),
        max_running: None,
        wait_limit: Some(WAIT_LIMIT),
    }
}

fn running(count: u32) -> Event {
    counted(count, &[])
}

fn counted(count: u32, stopping: &[u64]) -> Event {
    let running = [("fit".to_owned(), count), ("other".to_owned(), 9)].into();
    Event::Counted { running, stopping: stopping.iter().copied().map(id).collect() }
}

fn change_limit(dispatcher: &mut Dispatcher, numbers: &[u64], limit: Option<u32>) {
    for number in numbers {
        assert_eq!(handle(dispatcher, 0, Event::LimitChanged(id(*number), limit)), []);
    }
}

fn states(dispatcher: &Dispatcher) -> Vec<WaitState> {
    dispatcher.states().values().copied().collect()
}

/// Three similar jobs, of which 1 and 2 have a launch.
fn sweep() -> Dispatcher {
    let mut dispatcher = Dispatcher::default();
    for number in 1..=3 {
        handle(&mut dispatcher, 0, Event::Submitted(job(number)));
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

#[test]
fn limit_admits_oldest_jobs() {
    const HELD: WaitState = WaitState::Held { limit: 2 };
    let dispatcher = &mut Dispatcher::default();
    for number in [3, 2] {
        handle(dispatcher, 0, Event::Submitted(QueuedJob { max_running: Some(2), ..job(number) }));
    }
    assert_eq!(handle(dispatcher, 0, turns(&[2, 3])), []);

    handle(dispatcher, 0, running(1));
    assert_eq!(handle(dispatcher, 0, turns(&[2, 3])), [(2, Decision::Launch)]);

    // An older job does not take the place of one that may be starting.
    handle(dispatcher, 0, Event::Submitted(QueuedJob { max_running: Some(2), ..job(1) }));
    assert_eq!(handle(dispatcher, 0, running(1)), []);
    assert_eq!(states(dispatcher), [HELD, WaitState::Admitted, HELD]);

    assert_eq!(handle(dispatcher, 0, running(2)), [(2, Decision::Stop(StopReason::Held))]);
    assert_eq!(states(dispatcher), [HELD; 3]);
}

#[test]
fn changed_limit_holds_the_newest_jobs() {
    let stopped = Decision::Stop(StopReason::Held);
    let dispatcher = &mut sweep();
    change_limit(dispatcher, &[1, 2, 3], Some(2));
    assert_eq!(handle(dispatcher, 0, running(1)), [(2, stopped.clone())]);

    change_limit(dispatcher, &[1, 2, 3], Some(0));
    assert_eq!(handle(dispatcher, 0, running(0)), [(1, stopped)]);
    assert_eq!(states(dispatcher), [WaitState::Held { limit: 0 }; 3]);
    assert_eq!(handle(dispatcher, 0, turns(&[1, 2, 3])), []);

    change_limit(dispatcher, &[1, 2, 3], None);
    assert_eq!(handle(dispatcher, 0, turns(&[1, 2])), [(1, Decision::Launch), (2, Decision::Launch)]);
}

#[test]
fn place_is_free_only_when_its_launch_has_ended() {
    let dispatcher = &mut sweep();
    change_limit(dispatcher, &[1, 2, 3], Some(2));
    handle(dispatcher, 0, running(0));

    change_limit(dispatcher, &[2], Some(0));
    assert_eq!(handle(dispatcher, 0, running(0)), [(2, Decision::Stop(StopReason::Held))]);
    handle(dispatcher, 0, counted(0, &[2]));
    assert_eq!(handle(dispatcher, 0, turns(&[3])), []);

    handle(dispatcher, 0, running(0));
    assert_eq!(handle(dispatcher, 0, turns(&[3])), [(3, Decision::Launch)]);
}

#[test]
fn first_job_takes_a_place_under_a_limit() {
    let dispatcher = &mut sweep();
    change_limit(dispatcher, &[1, 2, 3], Some(2));
    handle(dispatcher, 0, Event::Submitted(QueuedJob { is_first: true, max_running: Some(2), ..job(4) }));
    assert_eq!(handle(dispatcher, 0, running(0)), [(2, Decision::Stop(StopReason::Held))]);
    assert_eq!(handle(dispatcher, 0, turns(&[4])), []);

    handle(dispatcher, 0, running(0));
    assert_eq!(handle(dispatcher, 0, turns(&[4])), [(4, Decision::Launch)]);
}

#[test]
fn wait_limit_ends_paused_job() {
    let dispatcher = &mut Dispatcher::default();
    handle(dispatcher, 0, Event::Submitted(QueuedJob { max_running: Some(0), ..job(1) }));

    let timeout = FailReason::TimedOut { limit: WAIT_LIMIT, cause: None };
    assert_eq!(handle(dispatcher, 100, Event::TimePassed), [(1, Decision::Fail(timeout))]);
}

#[test]
fn end_of_delay_admits_only_delayed_jobs() {
    const HELD: WaitState = WaitState::Held { limit: 1 };
    let dispatcher = &mut sweep();
    handle(dispatcher, 0, Event::Stalled(id(3)));
    handle(dispatcher, 0, Event::Submitted(QueuedJob { max_running: Some(1), ..job(4) }));
    handle(dispatcher, 0, Event::LaunchEnded(id(1), LaunchResult::Blocked(obstacle())));
    assert_eq!(states(dispatcher), [WaitState::Delayed, WaitState::Delayed, WaitState::Stalled, HELD]);

    handle(dispatcher, 2, Event::LaunchEnded(id(1), LaunchResult::Ready));
    assert_eq!(states(dispatcher), [WaitState::Admitted, WaitState::Admitted, WaitState::Stalled, HELD]);
}
