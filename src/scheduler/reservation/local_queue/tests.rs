use super::*;
use crate::model::Submission;
use crate::model::job::Resources;

const ADA: u32 = 1_000;

fn at(seconds: u64) -> ClockReadings {
    ClockReadings {
        now: Timestamp::ZERO.after(Duration::from_secs(seconds)),
        unix_micros: (1_800_000_000 + seconds) * MICROS_PER_SECOND,
    }
}

fn process(pid: u32) -> QueueClient {
    QueueClient { uid: ADA, token: ProcessToken(pid.into()), pid: Some(pid) }
}

fn job(number: u64, shape: u64) -> JobRequest {
    JobRequest {
        id: JobId::from_random(number),
        label: String::new(),
        resources: Resources { gpus: 1, ..Resources::default() },
        min_free_memory_mib: 0,
        hosts: 1,
        time_limit_seconds: None,
        age_seconds: 0,
        shape,
        is_first: false,
    }
}

/// Process N registers job N, which was submitted as the Nth.
fn report(queue: &mut LocalQueue, number: u32, reason: Option<WaitReason>, is_avoiding_hosts: bool) -> QueuePosition {
    let status = WaitStatus { submitted: SubmissionKey(number.into()), reason, is_avoiding_hosts };
    queue.report_waiting(at(0), process(number), job(number.into(), 0), status).unwrap()
}

fn queue_of_commands(count: u32) -> LocalQueue {
    let mut queue = LocalQueue::default();
    for number in 1..=count {
        report(&mut queue, number, None, false);
    }
    queue.take_processes_to_wake();
    queue
}

fn turns(queue: &LocalQueue) -> Vec<u64> {
    let awake = queue.waiting_jobs(at(0).now).filter(|job| job.reason != Some(WaitReason::EarlierJobs));
    awake.map(|job| job.request.id.as_u64()).collect()
}

fn woken(queue: &mut LocalQueue) -> Vec<u64> {
    queue.take_processes_to_wake().into_iter().map(|token| token.0).collect()
}

/// The number of requests that the targets are told about.
fn advertised_count(queue: &LocalQueue) -> u32 {
    let followers =
        |number| queue.claim_details(at(0), ADA, String::new(), &job(number, 0), ClaimIntent::default()).followers;
    turns(queue).into_iter().map(|number| 1 + followers(number)).sum()
}

#[test]
fn dequeue_wakes_only_the_next_request() {
    let mut queue = queue_of_commands(100);
    assert_eq!((turns(&queue), advertised_count(&queue)), (vec![1, 2, 3], 100));
    queue.dequeue(at(0), process(2), &[JobId::from_random(2)]);
    assert_eq!((turns(&queue), woken(&mut queue), advertised_count(&queue)), (vec![1, 3, 4], vec![4], 99));
    assert_eq!(report(&mut queue, 100, None, false), QueuePosition { has_turn: false, ahead: 98 });
}

#[test]
fn older_request_displaces_newest_active_request() {
    let mut queue = LocalQueue::default();
    for number in [7, 5, 6] {
        assert!(report(&mut queue, number, None, false).has_turn);
    }
    woken(&mut queue);
    report(&mut queue, 1, None, false);
    assert_eq!((turns(&queue), woken(&mut queue)), (vec![1, 5, 6], vec![1, 7]));
}

#[test]
fn each_user_has_an_independent_queue() {
    let (mut queue, bob) = (queue_of_commands(10), QueueClient { uid: ADA + 1, ..process(1) });
    queue.enqueue(at(0), bob, vec![job(50, 0)]).unwrap();
    assert_eq!(queue.turns(at(0), bob), [JobId::from_random(50)]);
    queue.dequeue(at(0), bob, &[JobId::from_random(1)]);
    assert_eq!(turns(&queue), [1, 2, 3, 50]);
    queue.resolve_user_names(|uid| Some(format!("user{uid}")));
    assert_eq!(queue.waiting_jobs(at(0).now).last().map(|job| job.user), Some("user1001"));
}

#[test]
fn active_requests_per_user_are_bounded() {
    let mut queue = LocalQueue::default();
    queue.enqueue(at(0), process(1), (0..400).map(|number| job(number, number / 10)).collect()).unwrap();
    let first_of_each_shape: Vec<u64> = (0..ACTIVE_JOBS_PER_USER_MAX as u64).map(|shape| shape * 10).collect();
    assert_eq!(queue.turns(at(0), process(1)).len(), ACTIVE_JOBS_PER_USER_MAX);
    assert_eq!((turns(&queue), advertised_count(&queue)), (first_of_each_shape, 400));
}

#[test]
fn stuck_requests_do_not_block_later_requests() {
    let mut queue = queue_of_commands(10);
    for number in 1..=4 {
        report(&mut queue, number, Some(WaitReason::Unreachable), true);
    }
    assert_eq!(turns(&queue), [1, 2, 3, 5, 6, 7]);
}

#[test]
fn starting_a_detached_job_activates_next_request() {
    let (mut queue, runner) = (LocalQueue::default(), process(99));
    queue.enqueue(at(0), runner, (1..=9).map(|number| job(number, 0)).collect()).unwrap();
    report(&mut queue, 1, Some(WaitReason::Starting), false);
    queue.dequeue(at(0), process(1), &[JobId::from_random(1)]);
    assert_eq!(queue.turns(at(0), runner), [1, 2, 3, 4].map(JobId::from_random));
    let first = queue.waiting_jobs(at(5).now).next().unwrap();
    assert_eq!((first.reason, first.pid, first.age_seconds), (Some(WaitReason::Starting), Some(99), 5));
}

/// Reports `job` in second `now`, as submitted at `submitted`. Its id is that of its process.
fn report_at(queue: &mut LocalQueue, now: u64, job: &JobRequest, submitted: u64, reason: Option<WaitReason>) {
    let status = WaitStatus { submitted: SubmissionKey(submitted), reason, is_avoiding_hosts: false };
    queue.report_waiting(at(now), process(job.id.as_u64() as u32), job.clone(), status).unwrap();
}

/// The second that the job's claims state as their date or first turn.
fn stated_second(queue: &LocalQueue, job: &JobRequest) -> u64 {
    let details = queue.claim_details(at(99), ADA, String::new(), job, ClaimIntent::default());
    let (ClaimOrder::SingleHost { date_unix_seconds: second }
    | ClaimOrder::MultiHost { first_turn_unix_seconds: second }
    | ClaimOrder::Interactive { first_turn_unix_seconds: second }) = details.order;
    second - at(0).unix_micros / MICROS_PER_SECOND
}

/// Job N was submitted in second N, and all were registered in second 10.
fn queue_of(jobs: &[JobRequest]) -> LocalQueue {
    let mut queue = LocalQueue::default();
    for job in jobs {
        report_at(&mut queue, 10, job, at(job.id.as_u64()).unix_micros, None);
    }
    queue
}

#[test]
fn start_dates_only_later_jobs() {
    let jobs = [1, 2, 3, 4, 5].map(|number| job(number, 0));
    let mut queue = queue_of(&jobs);
    report_at(&mut queue, 20, &jobs[1], 0, Some(WaitReason::Starting));
    assert_eq!(jobs.map(|job| stated_second(&queue, &job)), [1, 2, 20, 20, 20]);
}

#[test]
fn cancellation_dates_no_job() {
    let jobs = [1, 2, 3, 4].map(|number| job(number, 0));
    let mut queue = queue_of(&jobs);
    report_at(&mut queue, 20, &jobs[0], 0, None);
    queue.dequeue(at(20), process(1), &[jobs[0].id]);
    assert_eq!([1, 2, 3].map(|index| stated_second(&queue, &jobs[index])), [2, 3, 4]);
}

#[test]
fn cpu_job_dates_no_gpu_job() {
    let cpu_job = |number| JobRequest { resources: Resources { cpus: 1, ..Resources::default() }, ..job(number, 1) };
    let jobs = [cpu_job(1), job(2, 0), cpu_job(3)];
    let mut queue = queue_of(&jobs);
    report_at(&mut queue, 20, &jobs[0], 0, Some(WaitReason::Starting));
    assert_eq!(jobs.map(|job| stated_second(&queue, &job)), [1, 2, 20]);
}

#[test]
fn repeated_login_dates_jobs_once() {
    let jobs = [1, 2].map(|number| job(number, 0));
    let mut queue = queue_of(&jobs);
    for now in [20, 30] {
        report_at(&mut queue, now, &jobs[0], 0, Some(WaitReason::Starting));
        report_at(&mut queue, now + 1, &jobs[0], 0, None);
    }
    assert_eq!(stated_second(&queue, &jobs[1]), 20);
}

#[test]
fn plain_login_dates_no_job() {
    let login = JobRequest { resources: Resources::default(), ..job(1, 1) };
    let cpu_job = JobRequest { resources: Resources { cpus: 1, ..Resources::default() }, ..job(2, 2) };
    let jobs = [login, cpu_job];
    let mut queue = queue_of(&jobs);
    report_at(&mut queue, 20, &jobs[0], 0, Some(WaitReason::Starting));
    assert_eq!(stated_second(&queue, &jobs[1]), 2);
}

fn interactive_at(second: u64) -> u64 {
    SubmissionKey::from(Submission { unix_micros: at(second).unix_micros, is_interactive: true }).0
}

#[test]
fn other_claims_state_their_first_turn() {
    let first = job(1, 0);
    let shell = job(2, 0);
    let ranks = JobRequest { hosts: 2, ..job(3, 1) };
    let mut queue = queue_of(std::slice::from_ref(&ranks));
    report_at(&mut queue, 10, &first, interactive_at(1), None);
    report_at(&mut queue, 10, &shell, interactive_at(2), None);

    report_at(&mut queue, 20, &first, 0, Some(WaitReason::Starting));
    assert_eq!([shell, ranks].map(|job| stated_second(&queue, &job)), [10, 10]);
}

#[test]
fn released_jobs_get_their_turns_in_order() {
    let mut queue = LocalQueue::default();
    queue.enqueue(at(0), process(99), vec![job(1, HELD_SHAPE), job(2, HELD_SHAPE), job(3, 0)]).unwrap();
    assert_eq!(queue.turns(at(0), process(99)), [JobId::from_random(3)]);

    queue.enqueue(at(9), process(99), vec![job(1, 0), job(2, 0)]).unwrap();
    assert_eq!(queue.turns(at(9), process(99)), [1, 3].map(JobId::from_random));

    report_at(&mut queue, 9, &job(1, 0), 0, None);
    assert_eq!(queue.turns(at(9), process(99)), [1, 2, 3].map(JobId::from_random));
}

fn first_job(number: u64) -> JobRequest {
    JobRequest { is_first: true, ..job(number, 0) }
}

fn stated_submission(queue: &LocalQueue, job: &JobRequest) -> u64 {
    queue.claim_details(at(99), ADA, String::new(), job, ClaimIntent::default()).submitted_unix_micros
}

#[test]
fn first_jobs_take_the_place_of_the_oldest() {
    // After a restart of the daemon, the jobs can register in any order.
    let jobs = [first_job(6), job(2, 0), first_job(5), job(1, 0), job(3, 0)];
    let queue = queue_of(&jobs);
    assert_eq!(turns(&queue), [5, 6, 1]);

    let oldest = at(1).unix_micros;
    assert_eq!([2, 0, 3].map(|index: usize| stated_submission(&queue, &jobs[index])), [oldest - 2, oldest - 1, oldest]);
    assert_eq!(jobs.map(|job| stated_second(&queue, &job)), [1, 2, 1, 1, 3]);
}

#[test]
fn first_job_gains_no_date() {
    let jobs = [job(1, 0), job(2, 0), first_job(8), first_job(9)];
    let mut queue = queue_of(&jobs);
    report_at(&mut queue, 20, &jobs[2], 0, Some(WaitReason::Starting));
    assert_eq!([3, 0, 1].map(|index: usize| stated_second(&queue, &jobs[index])), [20, 20, 20]);

    // An ordinary job that starts has used its date, which leaves the job with `--first` its own.
    let mut queue = queue_of(&jobs);
    report_at(&mut queue, 20, &jobs[0], 0, Some(WaitReason::Starting));
    assert_eq!(stated_second(&queue, &jobs[2]), 8);
}

#[test]
fn first_cpu_jobs_use_the_date_of_a_gpu_job_once() {
    let cpu_job = |number| JobRequest { resources: Resources { cpus: 1, ..Resources::default() }, ..first_job(number) };
    let jobs = [job(1, 0), cpu_job(8), cpu_job(25)];
    let mut queue = queue_of(&jobs[..2]);
    assert_eq!(stated_second(&queue, &jobs[1]), 1);

    // The start uses up the borrowed date, which leaves that job its own.
    report_at(&mut queue, 20, &jobs[1], 0, Some(WaitReason::Starting));
    report_at(&mut queue, 25, &jobs[2], at(25).unix_micros, None);
    assert_eq!(jobs.map(|job| stated_second(&queue, &job)), [1, 8, 20]);
}

#[test]
fn first_job_borrows_nothing_from_a_lesser_request() {
    let nothing = Resources::default();
    let one_cpu = Resources { cpus: 1, ..nothing };
    let one_gpu = Resources { gpus: 1, ..nothing };
    for (older, first) in [(nothing, one_gpu), (one_cpu, one_gpu), (nothing, one_cpu)] {
        let jobs = [JobRequest { resources: older, ..job(1, 1) }, JobRequest { resources: first, ..first_job(8) }];
        assert_eq!(stated_second(&queue_of(&jobs), &jobs[1]), 8);
    }
}

#[test]
fn first_job_on_several_hosts_exchanges_its_turn() {
    let jobs = [job(1, 0), first_job(20)].map(|job| JobRequest { hosts: 2, ..job });
    let mut queue = queue_of(&jobs[..1]);
    report_at(&mut queue, 20, &jobs[1], at(20).unix_micros, None);
    assert_eq!(jobs.map(|job| stated_second(&queue, &job)), [20, 10]);
}

#[test]
fn first_job_on_several_hosts_borrows_no_submission() {
    let jobs = [job(1, 0), job(2, 0), JobRequest { hosts: 2, ..first_job(30) }];
    let mut queue = queue_of(&jobs[..2]);
    report_at(&mut queue, 20, &jobs[0], 0, Some(WaitReason::Starting));
    report_at(&mut queue, 30, &jobs[2], at(30).unix_micros, None);

    let details = queue.claim_details(at(99), ADA, String::new(), &jobs[2], ClaimIntent::default());
    assert_eq!(details.submitted_unix_micros, at(30).unix_micros);
    assert!(matches!(details.order, ClaimOrder::Interactive { .. }));
}

#[test]
fn first_job_changes_no_listed_age() {
    let mut queue = LocalQueue::default();
    queue.enqueue(at(0), process(99), vec![JobRequest { age_seconds: 60, ..job(1, 0) }, first_job(2)]).unwrap();
    assert_eq!(queue.waiting_jobs(at(0).now).map(|job| job.age_seconds).collect::<Vec<_>>(), [0, 60]);
}

#[test]
fn runner_owns_the_order() {
    let mut queue = LocalQueue::default();
    let runner = process(99);
    for number in [1, 2, 3] {
        report(&mut queue, number, None, false);
    }
    queue.enqueue(at(0), runner, [3, 4, 1, 2].map(|number| job(number, 0)).into()).unwrap();
    assert_eq!(queue.turns(at(0), runner), [3, 4, 1].map(JobId::from_random));

    // Later registrations move nothing.
    report(&mut queue, 2, None, false);
    queue.enqueue(at(5), runner, vec![job(3, 0)]).unwrap();
    assert_eq!(queue.turns(at(5), runner), [3, 4, 1].map(JobId::from_random));
}

#[test]
fn dead_processes_leave_the_queue() {
    let mut queue = queue_of_commands(200);
    for _ in 0..200_usize.div_ceil(PROCESS_CHECKS_PER_TICK) {
        queue.tick(at(1), |pid| pid != 1 && pid != 200);
        assert_eq!(turns(&queue), [2, 3, 4]);
    }
    assert_eq!(advertised_count(&queue), 198);
    queue.tick(at(2), |_| false);
    assert!(queue.is_idle());
}

#[test]
fn unresponsive_client_is_skipped_until_it_resumes() {
    let mut queue = queue_of_commands(4);
    let unwatched = QueueClient { pid: None, ..process(5) };
    queue.enqueue(at(0), unwatched, vec![job(5, 1)]).unwrap();
    (2..=4).for_each(|number| queue.record_activity(at(30), process(number)));
    queue.tick(at(50), |_| true);
    assert_eq!((turns(&queue), queue.waiting_jobs(at(50).now).count()), (vec![2, 3, 4], 4));
    queue.record_activity(at(60), process(1));
    assert_eq!(turns(&queue), [1, 2, 3]);
}

#[test]
fn per_user_queue_limit_rejects_only_new_jobs() {
    let (mut queue, limit) = (LocalQueue::default(), WAITING_JOBS_PER_USER_MAX as u64);
    queue.enqueue(at(0), process(1), (1..limit).map(|number| job(number, 0)).collect()).unwrap();
    assert_eq!(queue.enqueue(at(0), process(1), vec![job(limit, 0), job(limit + 1, 0)]), Err(QueueFull));
    assert_eq!(queue.enqueue(at(0), process(2), vec![job(1, 0), job(limit, 0)]), Ok(()));
    let status = WaitStatus { submitted: SubmissionKey(0), reason: None, is_avoiding_hosts: false };
    assert_eq!(queue.report_waiting(at(0), process(3), job(limit + 1, 0), status), Err(QueueFull));
    assert_eq!(queue.waiting_jobs(at(0).now).count(), WAITING_JOBS_PER_USER_MAX);
    assert_eq!(queue.enqueue(at(0), QueueClient { uid: 0, ..process(4) }, vec![job(1, 0)]), Ok(()));
}

#[test]
fn processes_tracked_per_job_are_bounded() {
    let mut queue = LocalQueue::default();
    (1..100).for_each(|pid| queue.enqueue(at(0), process(pid), vec![job(1, 0)]).unwrap());
    queue.tick(at(1), |_| true);
    assert_eq!((queue.users[&ADA].processes.len(), turns(&queue)), (PROCESSES_PER_JOB_MAX, vec![1]));
}
