//! A lab with known contents, in which every view must give the same answers.
//!
//! | Host | State | GPUs |
//! | --- | --- | --- |
//! | login | collector; ada is logged in | 1 idle |
//! | gpu1 | up; its console is unused; out of memory nine hours ago | reserved by ada, reserved by adam, 2 free |
//! | gpu2 | failing; its console is in use | failed, used by ada without a reservation |
//! | gpu3 | drained by carol | 2 idle |
//! | gpu4 | dead for two hours, and drained and too hot before that | 2 idle |
//! | gpu5 | stopped | 1 idle |
//! | gpu6 | thrashing | 1 idle |
//! | node11 | warning; dead for an hour last night | |
//! | node12 | drained by a failing check | |
//!
//! All GPUs are the model RTX 6000 Ada. Only gpu1, gpu2 and node11 accept work, and they have 14.8 idle cores in all.
//! The job `train` of ada and `metadata` of adam run on gpu1, and carol's `adam-lr3` waits.

use std::sync::Arc;
use std::time::Duration;

use peermon::facts::{
    Drain, Gpu, GpuPublisher, GpuReservation, GpuUnusableReason, Gpus, HEALTH_DRAIN_AUTHOR, HealthCheckLevel,
    HealthCheckResult, Pressure, UserPresence,
};
use peermon::history::History;
use peermon::model::job::JobList;
use peermon::model::{HostState, HostView};

use super::example::{gpu, job, time_ago};
use crate::fake_daemon::{Behavior, DaemonState, FakeDaemon, status, table};
use crate::rows::{host, host_with_load, with_facts, with_user_count};

const HOUR: u32 = 3_600;
const MODEL: &str = "RTX 6000 Ada";

fn idle_gpus(count: usize) -> Vec<Gpu> {
    vec![gpu(MODEL, 48, None); count]
}

/// Each of `users` reserves one GPU, starting with the first.
fn with_gpus(host: HostView, list: Vec<Gpu>, users: &[&str]) -> HostView {
    let reserve = |(slot, user): (usize, &&str)| GpuReservation {
        gpus: 1 << slot,
        user: Some((*user).to_owned()),
        since: time_ago(60),
        share_left_mib: None,
    };
    let reservations: Vec<_> = users.iter().enumerate().map(reserve).collect();
    with_facts(host, |facts| {
        Gpus { trouble: None, list }.add_to_facts(facts);
        GpuPublisher::default().add_reservations_to_facts(time_ago(0), facts, &reservations, 0);
    })
}

fn drained(host: HostView, author: &str, reason: &str) -> HostView {
    let drain = Drain::new(author, reason, 0, None);
    with_facts(HostView { not_offered: true, ..host }, |facts| drain.add_to_facts(facts))
}

fn with_check(host: HostView, level: HealthCheckLevel, name: &str, message: &str) -> HostView {
    with_facts(host, |facts| HealthCheckResult::new(level, name, message).add_to_facts(facts))
}

fn hosts_at(seconds_ago: u32) -> Vec<HostView> {
    let is_last_night = (8 * HOUR..9 * HOUR).contains(&seconds_ago);
    let in_state = |state, applies: bool, host: HostView| if applies { HostView { state, ..host } } else { host };

    let presence = UserPresence { users: 1, ..UserPresence::default() };
    let login = HostView { collector: true, labels: vec!["seat=B1-1".parse().unwrap()], ..host("login") };
    let login = with_facts(login, |facts| presence.add_to_facts(facts, &["ada".to_owned()]));

    let mut gpu1 = with_gpus(with_user_count(host_with_load("gpu1", 1.2, 8, 64), 0), idle_gpus(4), &["ada", "adam"]);
    if is_last_night {
        gpu1 = with_check(gpu1, HealthCheckLevel::Warning, "oom", "1 process killed");
    }
    let failed_card = gpu(MODEL, 48, None).into_unusable(GpuUnusableReason::Failed);
    let at_console = UserPresence { users: 1, console: true, ..UserPresence::default() };
    let gpu2 = with_facts(host("gpu2"), |facts| at_console.add_to_facts(facts, &[]));
    let gpu4 = drained(with_gpus(host("gpu4"), idle_gpus(2), &[]), "carol", "fan");
    let gpu4 = with_check(gpu4, HealthCheckLevel::Warning, "heat.gpu", "a GPU is too hot");
    let thrashing = Pressure { memory: 60, ..Pressure::default() };
    let node11 = with_check(host("node11"), HealthCheckLevel::Warning, "disk", "4% free");
    let node12 = with_check(host("node12"), HealthCheckLevel::Drained, "nfs", "is stale");

    vec![
        with_gpus(login, idle_gpus(1), &[]),
        gpu1,
        with_gpus(gpu2, vec![failed_card, gpu(MODEL, 48, Some("ada"))], &[]),
        drained(with_gpus(host("gpu3"), idle_gpus(2), &[]), "carol", "new disk"),
        in_state(HostState::Dead, seconds_ago < 2 * HOUR, gpu4),
        in_state(HostState::Left, seconds_ago < HOUR, with_gpus(host("gpu5"), idle_gpus(1), &[])),
        with_facts(with_gpus(host("gpu6"), idle_gpus(1), &[]), |facts| thrashing.add_to_facts(facts)),
        in_state(HostState::Dead, is_last_night, node11),
        drained(node12, HEALTH_DRAIN_AUTHOR, "nfs: is stale"),
    ]
}

pub fn start() -> FakeDaemon {
    let mut history = History::new(time_ago(12 * HOUR), 24, false);
    history.set_sample_interval(Duration::from_secs(100));
    for seconds_ago in (0..=12 * HOUR).rev().step_by(100) {
        history.record_host_samples(time_ago(seconds_ago), hosts_at(seconds_ago).into_iter());
    }

    let jobs = vec![
        job(0, Some("ada"), Some("train".to_owned()), &["gpu1"]),
        job(1, Some("adam"), Some("metadata".to_owned()), &["gpu1"]),
        job(2, Some("carol"), Some("adam-lr3".to_owned()), &[]),
    ];
    let jobs = JobList { jobs, ..JobList::default() };

    let table = table(hosts_at(0));
    let state =
        DaemonState { table, status: status(), history, now: time_ago(0), down_hosts: Vec::new(), checkup: None, jobs };
    FakeDaemon::with_behavior(Behavior::Complete(Arc::new(state)))
}
