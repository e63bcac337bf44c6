//! An MPI course: each student repeatedly writes a host file and runs a job on it.

use peermon::scheduler::placement::{Policy, SlotRequest, SlotsPerHost, assign_slots, fit_slots};
use rand::RngExt;

use super::lab::{Host, Lab, Origin, index_of};
use super::machines::{EIGHT_CORES, MPI_COURSE, Machine, STRAY_LOADS, Site, all_sites};
use super::{BALANCED, Results, classic, mean, own_limit, seeds};

const COURSE_SECONDS: u32 = 3_600;

/// What each doubling of a job's hosts adds to its time.
const NETWORK_COST: f64 = 0.1;

/// Hosts and their slots.
type HostFile = Vec<(usize, u32)>;

#[derive(Clone, Copy, Debug)]
struct Course {
    name: &'static str,
    /// In a lab of 320 cores. Other labs get students in proportion.
    students: u32,
    ranks: u32,
    /// On one idle host at 4 GHz.
    job_seconds: f64,
    /// The mean pause between a student's jobs.
    pause_seconds: u32,
    /// The seconds from the file to mpirun, one of which is chosen at random. `None` is never.
    delays: &'static [Option<u32>],
    origin: Origin,
}

const AT_ONCE: Course = Course {
    name: "at once",
    students: 30,
    ranks: 32,
    job_seconds: 5.0,
    pause_seconds: 115,
    delays: &[Some(0)],
    origin: Origin::OneHost,
};
const LONG_JOBS: Course = Course { name: "long jobs", students: 12, job_seconds: 90.0, pause_seconds: 240, ..AT_ONCE };

const COURSES: [Course; 7] = [
    AT_ONCE,
    Course { name: "after 30 s", delays: &[Some(30)], ..AT_ONCE },
    Course { name: "half never", delays: &[Some(0), None], ..AT_ONCE },
    Course { name: "mixed delays", delays: &[Some(0), Some(30), None], ..AT_ONCE },
    LONG_JOBS,
    Course { name: "long, after 30 s", delays: &[Some(30)], ..LONG_JOBS },
    Course { name: "lone user", students: 1, ranks: 24, pause_seconds: 40, ..AT_ONCE },
];

/// Each course from one host and, unless it has only one student, from many.
fn from_each_origin(courses: &[Course]) -> impl Iterator<Item = Course> {
    let all = courses.iter().flat_map(|course| Origin::ALL.map(|origin| Course { origin, ..*course }));
    all.filter(|course| course.students > 1 || course.origin == Origin::OneHost)
}

enum Student {
    Thinking { until: u32 },
    Typing { until: u32, file: HostFile },
    Running { since: u32, file: HostFile, work: f64 },
}

#[derive(Default)]
struct Outcome {
    run_times: Vec<f64>,
    /// The jobs for which the lab had room, and those of them that oversubscribed a host or took a console user's.
    with_room: f64,
    oversubscribing: f64,
    at_consoles: f64,
}

fn write_file(lab: &mut Lab, policy: Policy, origin: usize, user: u32, ranks: u32) -> HostFile {
    let table = lab.table(origin, user);
    let ranking = lab.rank(&table, policy);
    let request = SlotRequest::CpusExactly(ranks);
    let assignment = if policy.weighs_expected_load() {
        fit_slots(&ranking.eligible, request, SlotsPerHost::PerCore, &[])
    } else {
        assign_slots(&ranking.eligible, request, SlotsPerHost::PerCore)
    };

    let file: HostFile = assignment.hosts.iter().map(|line| (index_of(line.host), line.rank_count())).collect();
    lab.place(origin, user, &file);
    file
}

/// The pace of a job whose slowest rank runs at `ghz`.
fn job_speed(ghz: f64, file: &HostFile) -> f64 {
    ghz / 4.0 / (1.0 + NETWORK_COST * (file.len() as f64).log2())
}

/// The fastest file for the true state of the lab that leaves console users alone.
fn omniscient_file(hosts: &[Host], ranks: u32) -> HostFile {
    let speeds: Vec<Vec<f64>> = hosts
        .iter()
        .map(|Host { machine, tasks, .. }| {
            let slots = if machine.has_console_user { 0 } else { machine.cores };
            (1..=slots).map(|slots| machine.slowest_rank_speed(tasks + slots)).collect()
        })
        .collect();
    let mut paces = speeds.concat();
    paces.sort_by(f64::total_cmp);
    paces.dedup();

    let files = paces.into_iter().filter_map(|pace| {
        let room = speeds.iter().map(|speeds| speeds.partition_point(|speed| *speed >= pace) as u32);
        let file = fewest_hosts(room.enumerate().collect(), ranks)?;
        Some((job_speed(pace, &file), file))
    });
    files.max_by(|a, b| a.0.total_cmp(&b.0)).unwrap().1
}

fn fewest_hosts(mut room: HostFile, mut ranks: u32) -> Option<HostFile> {
    room.sort_by_key(|(_, slots)| *slots);
    let mut file = Vec::new();
    while ranks > 0 {
        let (index, slots) = room.pop()?;
        file.push((index, slots.min(ranks)));
        ranks -= slots.min(ranks);
    }
    Some(file)
}

fn start_job(hosts: &mut [Host], file: &HostFile, ranks: u32, outcome: &mut Outcome) {
    let usable = hosts.iter().filter(|host| !host.machine.has_console_user);
    let room: u32 = usable.map(|host| host.machine.cores.saturating_sub(host.machine.busy + host.tasks)).sum();
    for (index, slots) in file {
        hosts[*index].tasks += slots;
    }

    if room >= ranks {
        let mut used = file.iter().map(|(index, _)| &hosts[*index]);
        outcome.with_room += 1.0;
        outcome.at_consoles += f64::from(used.clone().any(|host| host.machine.has_console_user));
        outcome.oversubscribing += f64::from(used.any(|host| host.tasks + host.machine.busy > host.machine.threads));
    }
}

/// Without a policy, a scheduler that knows everything chooses the hosts when mpirun starts.
fn play_once(site: Site, course: Course, policy: Option<Policy>, seed: u64, outcome: &mut Outcome) {
    let mut lab = Lab::new(&site.machines(), seed);
    let cores: u32 = lab.hosts.iter().map(|host| host.machine.cores).sum();
    let mut students: Vec<Student> = (0..(course.students * cores / 320).max(1))
        .map(|_| Student::Thinking { until: lab.rng.random_range(0..course.pause_seconds) })
        .collect();

    for now in 0..COURSE_SECONDS {
        let student_count = students.len() as f64;
        for (user, student) in (0..).zip(&mut students) {
            let pause = course.pause_seconds / 2 + lab.rng.random_range(0..course.pause_seconds);
            if matches!(student, Student::Thinking { until } if *until <= now) {
                lab.run_until(f64::from(now) + f64::from(user) / student_count);
                let origin = lab.origin_of(user, course.origin);
                let file = policy.map(|policy| write_file(&mut lab, policy, origin, user, course.ranks));
                *student = match course.delays[lab.rng.random_range(0..course.delays.len())] {
                    Some(delay) => Student::Typing { until: now + delay, file: file.unwrap_or_default() },
                    None => Student::Thinking { until: now + pause },
                };
            }

            if let Student::Running { since, file, work } = student {
                let used = file.iter().map(|(index, _)| &lab.hosts[*index]);
                let slowest =
                    used.map(|host| host.machine.slowest_rank_speed(host.tasks)).fold(f64::INFINITY, f64::min);
                let speed = job_speed(slowest, file);
                *work -= speed;
                if *work <= 0.0 {
                    outcome.run_times.push(f64::from(now - *since) + *work / speed);
                    file.iter().for_each(|(index, slots)| lab.hosts[*index].tasks -= slots);
                    *student = Student::Thinking { until: now + pause };
                }
            }

            if let Student::Typing { until, file } = student
                && *until <= now
            {
                let file = if policy.is_some() { file.clone() } else { omniscient_file(&lab.hosts, course.ranks) };
                start_job(&mut lab.hosts, &file, course.ranks, outcome);
                *student = Student::Running { since: now, file, work: course.job_seconds };
            }
        }
        lab.run_until(f64::from(now + 1));
    }
}

fn play(site: Site, course: Course, policy: Option<Policy>) -> Outcome {
    // This lab is nearly full, and an hour has few long jobs. Their mean over four seeds is uncertain by as much as the limit allows.
    let is_noisy = site.name == MPI_COURSE.name && course.job_seconds >= LONG_JOBS.job_seconds;
    let mut outcome = Outcome::default();
    for seed in seeds(if is_noisy { 0..=39 } else { 0..=3 }) {
        play_once(site, course, policy, seed, &mut outcome);
    }
    outcome
}

const ORDERS: [Policy; 3] = [BALANCED, Policy::Random, classic(Policy::CLASSIC_MPI_MEMORY_STEP_KIB)];

#[test]
fn course_gets_idle_cores() {
    let mut results = Results::new("files that oversubscribe and that take a console: default, random, PeerMon 1.1");
    for course in from_each_origin(&COURSES[..3]) {
        let outcomes = ORDERS.map(|policy| play(MPI_COURSE, course, Some(policy)));
        let shares = outcomes.map(|it| [it.oversubscribing / it.with_room, it.at_consoles / it.with_room]);
        results.add(
            MPI_COURSE,
            &course.origin.label(course.name),
            shares.as_flattened(),
            shares[0][0] <= 0.15 && shares[0][1] <= 0.05,
        );
    }
    results.check();
}

#[test]
fn default_order_keeps_up_with_the_others() {
    const STRAY_LOADS_SCORES: [(&str, f64); 13] = [
        ("at once, one host", 1.164),
        ("at once, many hosts", 1.177),
        ("after 30 s, one host", 1.143),
        ("after 30 s, many hosts", 1.164),
        ("half never, one host", 1.172),
        ("half never, many hosts", 1.180),
        ("mixed delays, one host", 1.227),
        ("mixed delays, many hosts", 1.244),
        ("long jobs, one host", 1.050),
        ("long jobs, many hosts", 1.077),
        ("long, after 30 s, one host", 1.140),
        ("long, after 30 s, many hosts", 1.149),
        ("lone user, one host", 1.000),
    ];

    let mut results = Results::new("autoMPIgen, random choice, PeerMon 1.1");
    for site in all_sites() {
        for course in from_each_origin(&COURSES) {
            let best = mean(play(site, course, None).run_times);
            let scores = ORDERS.map(|policy| mean(play(site, course, Some(policy)).run_times) / best);

            let row = course.origin.label(course.name);
            let goal = if site.name == STRAY_LOADS.name {
                own_limit(&STRAY_LOADS_SCORES, &row)
            } else {
                1.05 * scores[1].min(scores[2])
            };
            results.add(site, &row, &scores, scores[0] <= goal);
        }
    }
    results.check();
}

/// Eight idle hosts, and then two busy ones.
fn small_lab(seed: u64) -> Lab {
    Lab::new(&[vec![EIGHT_CORES; 8], vec![Machine { busy: 5, ..EIGHT_CORES }; 2]].concat(), seed)
}

#[test]
fn unused_files_send_nobody_to_busy_hosts() {
    for (seed, origin) in (0..10).zip(Origin::ALL.into_iter().cycle()) {
        let mut lab = small_lab(seed);
        for round in 0..40 {
            lab.run_until(f64::from(15 * round));
            let file = write_file(&mut lab, BALANCED, 0, 0, 32);
            assert!(file.iter().all(|(index, slots)| *index < 8 && *slots == 8), "seed {seed}: {file:?}");

            lab.run_until(f64::from(15 * round + 1));
            let table = lab.table(lab.origin_of(1, origin), 1);
            let ranking = lab.rank(&table, BALANCED);
            let other = fit_slots(&ranking.eligible, SlotRequest::Cpus(32), SlotsPerHost::PerCore, &[]);
            let mut chosen = other.hosts.iter().map(|line| line.host).chain(ranking.best(1));
            assert!(chosen.all(|host| index_of(host) < 8), "seed {seed}, round {round}");
        }
    }
}

#[test]
fn second_user_gets_other_hosts() {
    let cases = [1.0, 10.0, 45.0].into_iter().flat_map(|seconds| Origin::ALL.map(|origin| (seconds, origin)));
    for (seed, (seconds, origin)) in (0..).zip(cases) {
        let mut lab = small_lab(seed);
        let first = write_file(&mut lab, BALANCED, 0, 0, 32);
        lab.run_until(seconds);
        let origin = lab.origin_of(1, origin);
        let second = write_file(&mut lab, BALANCED, origin, 1, 32);
        assert!(first.iter().all(|(a, _)| second.iter().all(|(b, _)| a != b)), "{first:?}, then {second:?}");
    }
}

#[test]
fn logins_avoid_a_job_that_has_started() {
    for (seed, origin) in (0..10).zip(Origin::ALL.into_iter().cycle()) {
        let mut lab = small_lab(seed);
        let file = write_file(&mut lab, BALANCED, 0, 0, 64);
        start_job(&mut lab.hosts, &file, 64, &mut Outcome::default());
        for second in 1..180 {
            lab.run_until(second.into());
            let table = lab.table(lab.origin_of(1, origin), 1);
            let mut used = file.iter().map(|(index, _)| BALANCED.cost(&table[*index]).total());
            assert!(used.all(|cost| cost > 0.6), "seed {seed}, after {second} s");
        }
    }
}
