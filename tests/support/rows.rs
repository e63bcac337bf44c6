//! Host table rows for ranking and rendering tests.

use std::net::{IpAddr, Ipv4Addr};

use peermon::facts::{
    Activity, Consumers, DiskSpace, Drain, Gpu, Gpus, HostFacts, HostFlags, Pressure, Processor, TMP_DIR_NAME,
    UserPresence, recent_load,
};
use peermon::model::{HostName, HostState, HostView, NodeId};

/// A fresh host with 4 idle cores and 6 of 8 GiB available. Its address and id are derived from the name, so different
/// names give different hosts.
pub fn host(name: &str) -> HostView {
    let name: HostName = name.parse().unwrap();
    let address = address_of(&name);
    HostView {
        id: NodeId::derive(address, 1288, 0),
        name,
        address,
        addresses: vec![address],
        port: 1288,
        state: HostState::Fresh,
        age_hundredths: 150,
        load1_hundredths: Some(0),
        pending_hundredths: 0,
        cores: Some(4),
        memory_available_mib: Some(6 << 10),
        memory_total_mib: Some(8 << 10),
        uptime_seconds: Some(86_400),
        collector: false,
        labels: Vec::new(),
        software: "2.0.0".into(),
        not_offered: false,
        further: Default::default(),
    }
}

/// A host with this load, core count and memory.
pub fn host_with_load(name: &str, load: f64, cores: u32, memory_gib: u32) -> HostView {
    HostView {
        load1_hundredths: Some((load * 100.0).round() as u32),
        cores: Some(cores),
        memory_available_mib: Some(memory_gib << 10),
        memory_total_mib: Some(memory_gib << 10),
        ..host(name)
    }
}

/// The row of a host whose metrics cannot be read.
pub fn without_metrics(host: HostView) -> HostView {
    HostView {
        load1_hundredths: None,
        cores: None,
        memory_available_mib: None,
        memory_total_mib: None,
        uptime_seconds: None,
        ..host
    }
}

/// `host` with the optional facts that `add` adds.
pub fn with_facts(mut host: HostView, add: impl FnOnce(&mut HostFacts)) -> HostView {
    let mut facts = HostFacts::default();
    add(&mut facts);
    for (number, bytes) in facts.metadata_facts.iter().chain(facts.report_facts.iter()) {
        host.further.put(number, bytes);
    }
    host
}

pub fn with_user_count(host: HostView, users: u32) -> HostView {
    with_facts(host, |facts| {
        HostFlags { reports_users: true, ..HostFlags::default() }.add_to_facts(facts);
        UserPresence { users, ..UserPresence::default() }.add_to_facts(facts, &[]);
    })
}

/// Logins prefer `stray`, and all other work `crowded`. The late host only lowers the quartile of the users.
pub fn stray_load_lab() -> Vec<HostView> {
    let desktop = |name, load, users| with_user_count(host_with_load(name, load, 8, 16), users);
    let late = HostView { state: HostState::Late, ..desktop("late", 0.0, 0) };
    vec![desktop("crowded", 0.0, 3), desktop("stray", 1.0, 0), late]
}

pub fn with_clock(host: HostView, mhz: u32) -> HostView {
    with_facts(host, |facts| Processor { max_mhz: Some(mhz), ..Processor::default() }.add_to_facts(facts))
}

/// A host that reports every optional fact.
pub fn with_all_facts(host: HostView) -> HostView {
    let mut facts = HostFacts::default();
    recent_load::add_to_facts(&mut facts, 0);
    Pressure::default().add_to_facts(&mut facts);
    UserPresence { users: 1, console: true, should_avoid_host: false }.add_to_facts(&mut facts, &["ada".to_owned()]);
    let (yes, no) = (Some(true), Some(false));
    HostFlags { reports_pressure: true, reports_users: true, needs_reboot: no, is_throttled: yes, has_no_gpus: false }
        .add_to_facts(&mut facts);
    DiskSpace { swap_used: Some(0), free: vec![(TMP_DIR_NAME, Some(1 << 30)), ("scratch", Some(1 << 40))] }
        .add_to_facts(&mut facts);
    let gpu = Gpu {
        model: "T4".to_owned(),
        memory_total_bytes: Some(1 << 34),
        memory_free_bytes: Some(1 << 34),
        free: Some(true),
        ..Gpu::default()
    };
    Gpus { trouble: None, list: vec![gpu] }.add_to_facts(&mut facts);
    Drain { until: Some(4_000_000_000), ..Drain::default() }.add_to_facts(&mut facts);
    peermon::facts::physical_cores::add_to_facts(&mut facts, host.cores.unwrap_or(1));
    Processor { max_mhz: Some(3_000), architecture: "x86_64".into(), model: "Xeon".into() }.add_to_facts(&mut facts);
    peermon::facts::disk_used::add_to_facts(&mut facts, 42);
    let rate = Some(1 << 20);
    Activity {
        cpu_percent: Some(50),
        io_waiting_percent: Some(0),
        disk_read: rate,
        disk_write: rate,
        net_receive: rate,
        net_send: rate,
    }
    .add_to_facts(&mut facts);
    Consumers::default().add_to_facts(&mut facts, usize::MAX);
    let mut optional_facts = facts.metadata_facts;
    facts.report_facts.iter().for_each(|(number, bytes)| optional_facts.put(number, bytes));
    HostView { further: optional_facts, ..host }
}

/// An address in 10/8, derived from the FNV-1a hash of the name.
fn address_of(name: &HostName) -> IpAddr {
    let hash =
        name.as_str().bytes().fold(0x811c_9dc5_u32, |hash, byte| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193));
    let [_, b, c, d] = hash.to_be_bytes();
    Ipv4Addr::new(10, b, c, d).into()
}
