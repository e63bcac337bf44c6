//! Example labs with history. node5 has a gap, node7 is drained, and node9 died so long ago that only the history knows it.

use std::sync::Arc;
use std::time::Duration;

use peermon::cluster::history::History;
use peermon::facts::{
    CheckLevel, CheckResult, Drain, Gpu, GpuPublisher, GpuReservation, Gpus, HostFacts, Presence, Space, TMP, Traits,
    tell_own, tell_own_error,
};
use peermon::model::{HostState, HostView, Timestamp};

use crate::fake_daemon::{Answer, FakeDaemon, table};
use crate::rows;

const DAY: u32 = 86_400;

fn time(ago: u32) -> Timestamp {
    Timestamp::ZERO.after(Duration::from_secs((DAY - ago).into()))
}

fn with_facts(host: HostView, mut facts: HostFacts) -> HostView {
    Traits { tells_pressure: false, tells_people: true, needs_reboot: None, is_throttled: None, has_no_gpus: false }
        .tell(&mut facts);
    let mut further = facts.more_slow;
    facts.more_quick.iter().for_each(|(number, bytes)| further.put(number, bytes));
    HostView { further, ..host }
}

fn gpu(model: &str, gib: u64, user: Option<&str>) -> Gpu {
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
    Presence { users: number % 3, console: seat % 6 == 4, is_avoided: false }
        .tell(&mut facts, std::slice::from_ref(&user));
    Space { swap_used: Some(0), free: vec![(TMP, Some(1 << 35)), ("scratch", Some(1 << 40))] }.tell(&mut facts);
    tell_own(&["os=22.04".parse().unwrap()], &mut facts);
    let mut host = rows::busy(&format!("node{number}"), 0.0, 16, 64);
    if let Some(&(model, gib, count)) = [("A100", 80, 8), ("RTX 4090", 24, 4), ("L40S", 48, 4)].get(seat as usize - 1) {
        host = rows::busy(&format!("gpu{number}"), 0.0, 64, 512);
        let list = (0..count).map(|index| gpu(model, gib, (index < 7 - 2 * seat).then_some(user.as_str()))).collect();
        Gpus { trouble: None, list }.tell(&mut facts);
        let job = GpuReservation { gpus: 1, user: Some(user), since: time(5_400) };
        GpuPublisher::default().publish(time(0), &mut facts, &[job], if number == 1 { 2 } else { 0 });
    }
    if number % 70 == 7 {
        let (by, reason) = ("root".to_owned(), "Replacing a fan".to_owned());
        Drain { by, reason, began: 0, until: Some(4_000_000_000) }.tell(&mut facts);
        host.not_offered = true;
    }
    let labels = [format!("room=B{}", room + 10), format!("seat=B{}-{seat}", room + 10)];
    with_facts(HostView { labels: labels.map(|label| label.parse().unwrap()).to_vec(), ..host }, facts)
}

/// The table as it was `ago` seconds before now.
fn sample(hosts: &[HostView], ago: u32) -> Vec<HostView> {
    let vary = |(host, number): (&HostView, u32)| {
        let wave = |period: f64| (f64::from(ago) / period + f64::from(number) * 2.3).sin();
        let busy =
            (0.42 + 0.4 * wave(9_000.0) + 0.15 * wave(f64::from(50 + number % 7 * 25)) + 0.04 * wave(13.0)).max(0.02);
        let state = match (number, ago) {
            (9, ..7_200) => return None,
            (9, 7_200..=10_800) | (5, 200..300) => HostState::Dead,
            _ => HostState::Fresh,
        };
        Some(HostView {
            state,
            load1_hundredths: host.cores.map(|cores| (f64::from(cores) * busy * 100.0) as u32),
            memory_available_mib: host.memory_total_mib.map(|total| (f64::from(total) * (0.9 - 0.6 * busy)) as u32),
            ..host.clone()
        })
    };
    hosts.iter().zip(1..).filter_map(vary).collect()
}

/// Only the first twelve hosts have more than ten minutes of history, to keep the setup fast.
pub fn lab(size: u32) -> FakeDaemon {
    let hosts: Vec<HostView> = (1..=size).map(host).collect();
    let mut history = History::new(time(DAY), 24, true);
    for ago in (0..=DAY).rev().step_by(5).filter(|ago| *ago <= 600 || ago % 100 == 0) {
        history.note(time(ago), sample(if ago <= 600 { &hosts[..] } else { &hosts[..12] }, ago).into_iter());
    }
    FakeDaemon::answering(Answer::WithHistory(Arc::new((table(sample(&hosts, 0)), history, time(0)))))
}

/// One host, node1, with `<i>` in every text that can hold it. Names and labels cannot.
pub fn lab_with_markup() -> FakeDaemon {
    let mut facts = HostFacts::default();
    Drain { by: "<i>by".to_owned(), reason: "<i>reason".to_owned(), ..Drain::default() }.tell(&mut facts);
    CheckResult::new(CheckLevel::Warning, "disk", "<i>check").tell(&mut facts);
    Presence { users: 1, console: false, is_avoided: false }.tell(&mut facts, &["<i>user".to_owned()]);
    Space { swap_used: None, free: vec![(TMP, None), ("<i>disk", Some(1 << 30))] }.tell(&mut facts);
    Gpus { trouble: None, list: vec![gpu("<i>model", 8, Some("<i>user"))] }.tell(&mut facts);
    tell_own(&["os=<i>fact".parse().unwrap()], &mut facts);
    tell_own_error("<i>error", &mut facts);
    let host = with_facts(HostView { not_offered: true, software: "<i>version".into(), ..rows::host("node1") }, facts);
    let mut history = History::new(time(100), 24, true);
    history.note(time(50), [rows::host("node1")].into_iter());
    history.note(time(0), [host.clone()].into_iter());
    FakeDaemon::answering(Answer::WithHistory(Arc::new((table(vec![host]), history, time(0)))))
}
