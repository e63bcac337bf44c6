//! A department of 61 hosts in `cs.example.edu`, a third of which have been off for minutes, hours or days.
//!
//! | Hosts | Drains and warnings | Off |
//! | --- | --- | --- |
//! | `login` | | Never; it is the local host |
//! | `lab-b12-[01-24]` | 03 is drained, and 05 has a warning | 13 to 20 for three hours, 21 and 22 for five minutes |
//! | `lab-c03-[01-20]` | 02 has `/etc/nologin`, and 07 a warning | 15 to 20 for two and a half days |
//! | Twelve trees, such as `ash` | `oak` is drained, and the drain of `pine` has expired | `oak` and `pine` for three hours; `yew` crashed three days ago, and `elm` five |
//! | `gpu-[1-4]` | | 3 crashed five hours ago, and 4 three days ago |
//!
//! `lab-b12-13` last reported the drain of its shutdown, and `lab-b12-14` runs an older version. Only `gpu-3` has the label
//! `cooling`, 128 cores and H100s. The addresses are reserved for documentation, so a test must not connect to them.

use std::net::IpAddr;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use peermon::facts::{Drain, Gpu, Gpus, HealthCheckLevel, HealthCheckResult, HostFlags, SchedulingPolicy};
use peermon::history::History;
use peermon::model::job::JobList;
use peermon::model::{DaemonStatus, HostState, HostView, NodeId, StateCounts, Timestamp};
use peermon::wire::client::HostTable;

use super::fake_daemon::{self, Behavior, DaemonState, FakeDaemon};
use super::rows::{host_with_load, with_facts};

pub const DOMAIN: &str = "cs.example.edu";

const MINUTE: u64 = 60;
const HOUR: u64 = 60 * MINUTE;
const DAY: u64 = 24 * HOUR;

/// How long the daemon has recorded the department.
const RECORDED_SECONDS: u64 = 6 * DAY;

/// How long a real daemon keeps a down host in its table, and its last readings.
const TABLE_SECONDS: u64 = 20 * MINUTE;
const READINGS_SECONDS: u64 = 4 * DAY;

const TREES: [&str; 12] =
    ["alder", "ash", "beech", "birch", "cedar", "elm", "hazel", "larch", "maple", "oak", "pine", "yew"];

static HOSTS: LazyLock<Vec<HostView>> = LazyLock::new(|| {
    let mut hosts = vec![host("login", "server", 16, 64)];
    hosts.extend((1..=24).map(|number| host(&format!("lab-b12-{number:02}"), "b12", 8, 16)));
    hosts.extend((1..=20).map(|number| host(&format!("lab-c03-{number:02}"), "c03", 12, 32)));
    hosts.extend(TREES.map(|name| host(name, "library", 4, 8)));
    hosts.extend((1..=4).map(|number| host(&format!("gpu-{number}"), "server", 64, 512)));

    for (host, number) in hosts.iter_mut().zip(1..) {
        host.address = IpAddr::from([192, 0, 2, number]);
        host.addresses = vec![host.address];
        host.id = NodeId::derive(host.address, host.port, 0);
        host.load1_hundredths = Some(u32::from(number) * 37 % 300);
    }
    hosts.into_iter().map(with_peculiarities).collect()
});

static HISTORY: LazyLock<History> = LazyLock::new(|| {
    let mut history = History::new(time_ago(RECORDED_SECONDS), 30 * 24, false);
    history.set_sample_interval(Duration::from_secs(HOUR));
    let hourly_ages = (1..=RECORDED_SECONDS / HOUR).rev().map(|hours| hours * HOUR);
    for age in hourly_ages.chain([5 * MINUTE, 0]) {
        history.record_host_samples(time_ago(age), rows_at(age, TABLE_SECONDS).into_iter());
    }
    history
});

/// The daemon of `login`.
pub fn daemon() -> FakeDaemon {
    serve(state())
}

/// The same daemon a minute after a restart. Only its history knows the hosts that are off.
pub fn restarted_daemon() -> FakeDaemon {
    let mut state = state();
    state.table.hosts.retain(|host| host.state.is_available());
    state.table.up_seconds = MINUTE;
    state.status.hosts = count_states(&state.table);
    state.status.up_seconds = MINUTE;
    state.down_hosts.clear();
    serve(state)
}

pub fn serve(state: DaemonState) -> FakeDaemon {
    FakeDaemon::with_behavior(Behavior::Complete(Arc::new(state)))
}

/// What the daemon of `login` knows.
pub fn state() -> DaemonState {
    let table = fake_daemon::table(rows_at(0, TABLE_SECONDS));
    let status = DaemonStatus {
        name: HOSTS[0].name.clone(),
        software: HOSTS[0].software.clone(),
        address: HOSTS[0].address,
        keyed: true,
        hosts: count_states(&table),
        ..fake_daemon::status()
    };

    let mut down_hosts = rows_at(0, READINGS_SECONDS);
    down_hosts.retain(|host| !host.state.is_available());
    down_hosts.sort_by_key(|host| host.id);
    DaemonState {
        table,
        status,
        history: HISTORY.clone(),
        now: time_ago(0),
        down_hosts,
        checkup: None,
        jobs: JobList::default(),
    }
}

fn host(short_name: &str, room: &str, cores: u32, memory_gib: u32) -> HostView {
    let host = HostView {
        labels: vec![format!("room={room}").parse().unwrap()],
        software: "2.7.0".into(),
        ..host_with_load(&format!("{short_name}.{DOMAIN}"), 0.0, cores, memory_gib)
    };
    with_facts(host, |facts| {
        SchedulingPolicy::default().add_to_facts(facts);
        HostFlags { has_no_gpus: !short_name.starts_with("gpu"), ..HostFlags::default() }.add_to_facts(facts);
    })
}

fn with_peculiarities(mut host: HostView) -> HostView {
    let uptime = host.uptime_seconds;
    let drain = |author, reason| Drain::new(author, reason, 6 * HOUR, uptime);
    match host.name.short() {
        "lab-b12-03" => with_drain(host, &drain("ada", "new disk")),
        "lab-b12-05" => with_warning(host, "disk", "/tmp is 97% full"),
        "lab-b12-13" => with_drain(host, &drain("/run/nologin", "System is going down.")),
        "lab-b12-14" => HostView { software: "2.6.0".into(), ..host },
        "lab-c03-02" => with_drain(host, &drain("/etc/nologin", "closed")),
        "lab-c03-07" => with_warning(host, "clock", "not synchronised"),
        "oak" => with_drain(host, &drain("ada", "broken fan")),
        "pine" => with_drain(host, &Drain { until: Some(1_700_000_000), ..drain("bob", "exam") }),
        "gpu-1" | "gpu-2" | "gpu-4" => with_gpus(host, "A100"),
        "gpu-3" => {
            host.cores = Some(128);
            host.labels.insert(0, "cooling=water".parse().unwrap());
            with_gpus(host, "H100")
        }
        _ => host,
    }
}

/// How the host went down, and how many seconds ago.
fn departure(host: &HostView) -> Option<(HostState, u64)> {
    let name = host.name.short();
    match name {
        "lab-b12-21" | "lab-b12-22" => Some((HostState::Left, 5 * MINUTE)),
        "oak" | "pine" => Some((HostState::Left, 3 * HOUR)),
        "gpu-3" => Some((HostState::Dead, 5 * HOUR)),
        "gpu-4" | "yew" => Some((HostState::Dead, 3 * DAY)),
        "elm" => Some((HostState::Dead, 5 * DAY)),
        _ if ("lab-b12-13"..="lab-b12-20").contains(&name) => Some((HostState::Left, 3 * HOUR)),
        _ if ("lab-c03-15"..="lab-c03-20").contains(&name) => Some((HostState::Left, 60 * HOUR)),
        _ => None,
    }
}

/// The hosts as they were `age` seconds ago, without those that had then been down for more than `down_seconds_max`.
fn rows_at(age: u64, down_seconds_max: u64) -> Vec<HostView> {
    let mut rows = Vec::new();
    for host in HOSTS.iter().cloned() {
        match departure(&host).filter(|(_, departure_age)| *departure_age >= age) {
            None => rows.push(host),
            Some((_, departure_age)) if departure_age - age > down_seconds_max => {}
            Some((state, departure_age)) => {
                rows.push(HostView { state, age_hundredths: (departure_age - age) * 100, ..host });
            }
        }
    }
    rows
}

fn with_drain(host: HostView, drain: &Drain) -> HostView {
    with_facts(HostView { not_offered: true, ..host }, |facts| drain.add_to_facts(facts))
}

fn with_warning(host: HostView, name: &str, reason: &str) -> HostView {
    with_facts(host, |facts| HealthCheckResult::new(HealthCheckLevel::Warning, name, reason).add_to_facts(facts))
}

fn with_gpus(host: HostView, model: &str) -> HostView {
    let gpu = Gpu {
        model: model.to_owned(),
        memory_total_bytes: Some(80 << 30),
        memory_free_bytes: Some(80 << 30),
        utilization_percent: Some(0),
        free: Some(true),
        ..Gpu::default()
    };
    with_facts(host, |facts| Gpus { trouble: None, list: vec![gpu; 2] }.add_to_facts(facts))
}

fn count_states(table: &HostTable) -> StateCounts {
    let count = |state| table.hosts.iter().filter(|host| host.state == state).count() as u32;
    StateCounts { fresh: count(HostState::Fresh), left: count(HostState::Left), ..StateCounts::default() }
}

fn time_ago(seconds: u64) -> Timestamp {
    Timestamp::from_micros(0).after(Duration::from_secs(RECORDED_SECONDS - seconds))
}
