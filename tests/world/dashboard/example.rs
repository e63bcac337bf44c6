//! Example labs with history. node5 has a gap, node7 is drained, and node9 is long dead and only in the history.

use std::sync::Arc;
use std::time::Duration;

use peermon::facts::{
    Consumer, Consumers, DiskSpace, Drain, Gpu, GpuPublisher, GpuReservation, Gpus, HealthCheckLevel,
    HealthCheckResult, HostFacts, HostFlags, SchedulingPolicy, TMP_DIR_NAME, Usage, UserPresence, add_custom_facts,
    add_fact_program_error, disk_used,
};
use peermon::history::History;
use peermon::model::job::{JobId, JobList, JobState, JobSummary, Resources, WaitReason};
use peermon::model::{HostState, HostView, Timestamp};

use crate::fake_daemon::{Behavior, FakeDaemon, table};
use crate::rows;

const DAY_SECONDS: u32 = 86_400;

pub(super) fn time_ago(seconds_ago: u32) -> Timestamp {
    Timestamp::ZERO.before(Duration::from_secs(seconds_ago.into()))
}

fn with_facts(host: HostView, mut facts: HostFacts) -> HostView {
    HostFlags {
        reports_pressure: false,
        reports_users: true,
        needs_reboot: None,
        is_throttled: None,
        has_no_gpus: false,
    }
    .add_to_facts(&mut facts);
    let mut optional_facts = facts.metadata_facts;
    facts.report_facts.iter().for_each(|(number, bytes)| optional_facts.put(number, bytes));
    HostView { further: optional_facts, ..host }
}

pub(super) fn gpu(model: &str, gib: u64, user: Option<&str>) -> Gpu {
    let is_free = user.is_none();
    Gpu {
        model: model.to_owned(),
        memory_total_bytes: Some(gib << 30),
        memory_free_bytes: Some(if is_free { gib << 30 } else { gib << 28 }),
        utilization_percent: Some(if is_free { 0 } else { 87 }),
        temperature_celsius: Some(if is_free { 34 } else { 71 }),
        user_names: user.map(str::to_owned).into_iter().collect(),
        free: Some(is_free),
        ..Gpu::default()
    }
}

/// The parts of a host that do not change.
fn host(number: u32) -> HostView {
    let (room, seat) = ((number - 1) / 30, (number - 1) % 30 + 1);
    let user = format!("user{number}");
    let mut facts = HostFacts::default();
    let presence = UserPresence { users: number % 3, console: seat % 6 == 4, should_avoid_host: false };
    presence.add_to_facts(&mut facts, std::slice::from_ref(&user));
    presence.add_seat_to_facts(&mut facts, false);
    DiskSpace { swap_used: Some(0), free: vec![(TMP_DIR_NAME, Some(1 << 35)), ("scratch", Some(1 << 40))] }
        .add_to_facts(&mut facts);
    disk_used::add_to_facts(&mut facts, [35, 57, 94, 41, 18, 26, 63][number as usize % 7]);
    add_custom_facts(&["os=22.04".parse().unwrap()], &mut facts);
    let mut host = rows::host_with_load(&format!("node{number}"), 0.0, 16, 64);
    if let Some(&(model, gib, count)) = [("A100", 80, 8), ("RTX 4090", 24, 4), ("L40S", 48, 4)].get(seat as usize - 1) {
        host = rows::host_with_load(&format!("gpu{number}"), 0.0, 64, 512);
        let list = (0..count).map(|index| gpu(model, gib, (index < 7 - 2 * seat).then_some(user.as_str()))).collect();
        Gpus { trouble: None, list }.add_to_facts(&mut facts);
        let job = GpuReservation { gpus: 1, user: Some(user), since: time_ago(5_400), share_left_mib: None };
        GpuPublisher::default().add_reservations_to_facts(
            time_ago(0),
            &mut facts,
            &[job],
            if number == 1 { 2 } else { 0 },
        );
    }
    if number % 70 == 7 {
        let (by, reason) = ("root".to_owned(), "Replacing a fan".to_owned());
        Drain { author: by, reason, start_seconds_after_boot: 0, until: Some(4_000_000_000) }.add_to_facts(&mut facts);
        host.not_offered = true;
    }
    let labels = [format!("room=B{}", room + 10), format!("seat=B{}-{seat}", room + 10)];
    with_facts(HostView { labels: labels.map(|label| label.parse().unwrap()).to_vec(), ..host }, facts)
}

/// The table as it was `seconds_ago` seconds before now.
fn table_at(hosts: &[HostView], seconds_ago: u32) -> Vec<HostView> {
    let vary = |(host, number): (&HostView, u32)| {
        let wave = |period: f64| (f64::from(seconds_ago) / period + f64::from(number) * 2.3).sin();
        let utilization =
            (0.42 + 0.4 * wave(9_000.0) + 0.15 * wave(f64::from(50 + number % 7 * 25)) + 0.04 * wave(13.0)).max(0.02);
        let state = match (number, seconds_ago) {
            (9, ..7_200) => return None,
            (9, 7_200..=10_800) | (5, 200..300) => HostState::Dead,
            _ => HostState::Fresh,
        };
        Some(HostView {
            state,
            load1_hundredths: host.cores.map(|cores| (f64::from(cores) * utilization * 100.0) as u32),
            memory_available_mib: host
                .memory_total_mib
                .map(|total| (f64::from(total) * (0.9 - 0.6 * utilization)) as u32),
            ..host.clone()
        })
    };
    hosts.iter().zip(1..).filter_map(vary).collect()
}

/// Only the first twelve hosts have more than ten minutes of history, to keep the setup fast.
pub fn lab(size: u32) -> FakeDaemon {
    let hosts: Vec<HostView> = (1..=size).map(host).collect();
    let mut history = History::new(time_ago(DAY_SECONDS), 24, true);
    history.set_sample_interval(Duration::from_secs(100));
    for seconds_ago in
        (0..=DAY_SECONDS).rev().step_by(5).filter(|seconds_ago| *seconds_ago <= 600 || seconds_ago % 100 == 0)
    {
        history.record_host_samples(
            time_ago(seconds_ago),
            table_at(if seconds_ago <= 600 { &hosts[..] } else { &hosts[..12] }, seconds_ago).into_iter(),
        );
    }
    FakeDaemon::with_behavior(Behavior::WithHistory(Arc::new((table(table_at(&hosts, 0)), history, time_ago(0)))))
}

/// node2, at seat B12-7, was fully loaded until it died `days` ago.
pub fn lab_with_dead_host(days: u32) -> FakeDaemon {
    let mut history = History::new(time_ago(12 * DAY_SECONDS), 720, false);
    history.set_sample_interval(Duration::from_secs(300));
    for seconds_ago in (0..=12 * DAY_SECONDS).rev().step_by(300) {
        let state = if seconds_ago > days * DAY_SECONDS { HostState::Fresh } else { HostState::Dead };
        let hosts = [
            rows::host("node1"),
            HostView { state, labels: vec!["seat=B12-7".parse().unwrap()], ..rows::host_with_load("node2", 4.0, 4, 8) },
        ];
        history.record_host_samples(time_ago(seconds_ago), hosts.into_iter());
    }
    FakeDaemon::with_behavior(Behavior::WithHistory(Arc::new((table(vec![rows::host("node1")]), history, time_ago(0)))))
}

/// node2 ran short of memory two hours ago, and died an hour later. The kernel killed no process.
pub fn lab_with_memory_death() -> FakeDaemon {
    let warning = HealthCheckResult::new(HealthCheckLevel::Warning, "memory", "almost none is available");
    let starved = rows::with_facts(rows::host("node2"), |facts| warning.add_to_facts(facts));

    let mut history = History::new(time_ago(10_800), 24, false);
    history.set_sample_interval(Duration::from_secs(100));
    for seconds_ago in (0..=10_800).rev().step_by(100) {
        let node2 = match seconds_ago {
            ..3_600 => HostView { state: HostState::Dead, ..starved.clone() },
            3_600..7_200 => starved.clone(),
            _ => rows::host("node2"),
        };
        history.record_host_samples(time_ago(seconds_ago), [rows::host("node1"), node2].into_iter());
    }
    FakeDaemon::with_behavior(Behavior::WithHistory(Arc::new((table(vec![rows::host("node1")]), history, time_ago(0)))))
}

/// Two days of node1 and node2. The daemon was off from five hours ago until two hours ago.
pub fn lab_with_unobserved_hours() -> FakeDaemon {
    let hosts = vec![rows::host("node1"), rows::host("node2")];
    let mut history = History::new(time_ago(2 * DAY_SECONDS), 720, false);
    history.set_sample_interval(Duration::from_secs(100));
    for seconds_ago in (0..=2 * DAY_SECONDS).rev().step_by(100).filter(|age| !(7_201..18_000).contains(age)) {
        history.record_host_samples(time_ago(seconds_ago), hosts.iter().cloned());
    }
    FakeDaemon::with_behavior(Behavior::WithHistory(Arc::new((table(hosts), history, time_ago(0)))))
}

/// One host, node1, with `<i>` in every text that can hold it. Names and labels cannot.
pub fn lab_with_markup() -> FakeDaemon {
    let mut facts = HostFacts::default();
    Drain { author: "<i>by".to_owned(), reason: "<i>reason".to_owned(), ..Drain::default() }.add_to_facts(&mut facts);
    HealthCheckResult::new(HealthCheckLevel::Warning, "disk", "<i>check").add_to_facts(&mut facts);
    UserPresence { users: 1, console: false, should_avoid_host: false }
        .add_to_facts(&mut facts, &["<i>user".to_owned()]);
    DiskSpace { swap_used: None, free: vec![(TMP_DIR_NAME, None), ("<i>disk", Some(1 << 30))] }
        .add_to_facts(&mut facts);
    Gpus { trouble: None, list: vec![gpu("<i>model", 8, Some("<i>user"))] }.add_to_facts(&mut facts);
    add_custom_facts(&["os=<i>fact".parse().unwrap()], &mut facts);
    add_fact_program_error("<i>error", &mut facts);
    let consumer =
        Consumer { user: Some("<i>owner".to_owned()), program: Some("<i>program".to_owned()), usage: Usage::default() };
    Consumers { list: vec![consumer], ..Consumers::default() }.add_to_facts(&mut facts, usize::MAX);
    let host = with_facts(HostView { not_offered: true, software: "<i>version".into(), ..rows::host("node1") }, facts);
    let mut history = History::new(time_ago(100), 24, true);
    history.record_host_samples(time_ago(50), [rows::host("node1")].into_iter());
    history.record_host_samples(time_ago(0), [host.clone()].into_iter());
    FakeDaemon::with_behavior(Behavior::WithHistory(Arc::new((table(vec![host]), history, time_ago(0)))))
}

/// A job that runs on `hosts`, or waits if there are none.
pub(super) fn job(number: u64, user: Option<&str>, label: Option<String>, hosts: &[&str]) -> JobSummary {
    JobSummary {
        id: JobId::from_random(number),
        user: user.map(str::to_owned),
        is_own: false,
        label,
        state: if hosts.is_empty() { JobState::Waiting } else { JobState::Running },
        origin: None,
        hosts: hosts.iter().map(|name| name.parse().unwrap()).collect(),
        host_count: u16::try_from(hosts.len().max(1)).unwrap(),
        resources: Resources { gpus: 2, cpus: 0, memory_mib: 0, gpu_share_mib: 0 },
        age_seconds: 300,
        gpu_idle_seconds: None,
        reason: hosts.is_empty().then_some(WaitReason::Gpus),
        time_limit_seconds: None,
        pids: Vec::new(),
    }
}

/// Two running jobs, and a waiting sweep of 60. One user's name is hidden, and another's and a label have markup.
pub(super) fn job_list() -> JobList {
    let mut jobs =
        vec![job(0, Some("<i>user"), Some("<i>label".to_owned()), &["gpu1", "gpu2"]), job(1, None, None, &["gpu3"])];
    jobs.extend((1..=60).map(|number| job(1 + number, Some("ada"), Some(format!("sweep-{number}")), &[])));
    JobList { jobs, silent_hosts: vec!["node4".parse().unwrap()], hides_names: true, ..JobList::default() }
}

/// Four hosts with the jobs of [`job_list`].
pub fn lab_with_jobs() -> FakeDaemon {
    let hosts =
        (1..=4).map(|number| rows::with_facts(host(number), |facts| SchedulingPolicy::default().add_to_facts(facts)));
    FakeDaemon::with_behavior(Behavior::WithJobs(Arc::new((table(hosts.collect()), job_list()))))
}

/// Two hosts on which only shares run, and the shares of ada, ada and carol that wait.
///
/// | GPU | Shares | Left |
/// | --- | --- | --- |
/// | gpu1/0 | ada, ada | 12G |
/// | gpu1/1 | bob, bob | 4G |
/// | gpu1/2 | bob | Nothing |
/// | gpu1/3 | None: it is free, but has only 6G | |
/// | gpu2/0 | ada | 20G, but the host is drained |
pub fn lab_with_shares() -> FakeDaemon {
    let gpu1 = [("ada", Some(12)), ("bob", Some(4)), ("bob", Some(0)), ("", None)];
    let gpu2 = HostView { not_offered: true, ..host_with_shares("gpu2", &[("ada", Some(20))]) };
    let gpu2 = rows::with_facts(gpu2, |facts| Drain::new("root", "fan", 0, None).add_to_facts(facts));

    let users = ["ada", "ada", "bob", "bob", "bob", "ada", "ada", "ada", "carol"];
    let mut jobs = Vec::new();
    for (number, user) in (0..).zip(users) {
        let hosts: &[&str] = match number {
            0..5 => &["gpu1"],
            5 => &["gpu2"],
            _ => &[],
        };
        let resources = Resources { gpus: 1, cpus: 0, memory_mib: 0, gpu_share_mib: 4 << 10 };
        jobs.push(JobSummary { resources, ..job(number, Some(user), None, hosts) });
    }

    let table = table(vec![host_with_shares("gpu1", &gpu1), gpu2]);
    FakeDaemon::with_behavior(Behavior::WithJobs(Arc::new((table, JobList { jobs, ..JobList::default() }))))
}

/// Each GPU is given as the user of its first share and the GiB that it has left, or `None` if it is free.
fn host_with_shares(name: &str, gpus: &[(&str, Option<u32>)]) -> HostView {
    let mut list = Vec::new();
    let mut reservations = Vec::new();
    for (slot, (user, left_gib)) in gpus.iter().enumerate() {
        let Some(left_gib) = left_gib else {
            list.push(gpu("RTX 2060", 6, None));
            continue;
        };
        list.push(gpu("RTX 4090", 24, None));
        let user = Some((*user).to_owned());
        let share_left_mib = Some(left_gib << 10);
        reservations.push(GpuReservation { gpus: 1 << slot, user, since: time_ago(60), share_left_mib });
    }

    rows::with_facts(rows::host(name), |facts| {
        SchedulingPolicy::default().add_to_facts(facts);
        Gpus { trouble: None, list }.add_to_facts(facts);
        GpuPublisher::default().add_reservations_to_facts(time_ago(0), facts, &reservations, 0);
    })
}
