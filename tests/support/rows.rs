//! Rows to rank and to print.

use std::net::{IpAddr, Ipv4Addr};

use peermon::facts::{Drain, Gpu, Gpus, HostFacts, Presence, Pressure, Space, TMP, Traits, recent_load};
use peermon::model::{HostName, HostState, HostView, NodeId};

/// A fresh host with 4 idle cores and 6 of 8 GiB available. The name is also what its address and id are made
/// from, so different names are different hosts.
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

/// A host with these figures; memory in GiB.
pub fn busy(name: &str, load: f64, cores: u32, memory_gib: u32) -> HostView {
    HostView {
        load1_hundredths: Some((load * 100.0).round() as u32),
        cores: Some(cores),
        memory_available_mib: Some(memory_gib << 10),
        memory_total_mib: Some(memory_gib << 10),
        ..host(name)
    }
}

/// What others know of a host whose figures cannot be read.
pub fn without_figures(host: HostView) -> HostView {
    HostView {
        load1_hundredths: None,
        cores: None,
        memory_available_mib: None,
        memory_total_mib: None,
        uptime_seconds: None,
        ..host
    }
}

/// A host that says all that can be said.
pub fn talkative(host: HostView) -> HostView {
    let mut facts = HostFacts::default();
    recent_load::tell(&mut facts, 0);
    Pressure::default().tell(&mut facts);
    Presence { users: 1, console: true, is_avoided: false }.tell(&mut facts, &["ada".to_owned()]);
    let (yes, no) = (Some(true), Some(false));
    Traits { tells_pressure: true, tells_people: true, needs_reboot: no, is_throttled: yes, has_no_gpus: false }
        .tell(&mut facts);
    Space { swap_used: Some(0), free: vec![(TMP, Some(1 << 30)), ("scratch", Some(1 << 40))] }.tell(&mut facts);
    let gpu = Gpu {
        model: "T4".to_owned(),
        memory_total_bytes: Some(1 << 34),
        memory_free_bytes: Some(1 << 34),
        free: Some(true),
        ..Gpu::default()
    };
    Gpus { trouble: None, list: vec![gpu] }.tell(&mut facts);
    Drain { until: Some(4_000_000_000), ..Drain::default() }.tell(&mut facts);
    peermon::facts::physical_cores::tell(&mut facts, host.cores.unwrap_or(1));
    let mut further = facts.more_slow;
    facts.more_quick.iter().for_each(|(number, bytes)| further.put(number, bytes));
    HostView { further, ..host }
}

/// Somewhere in 10/8 (FNV-1a of the name).
fn address_of(name: &HostName) -> IpAddr {
    let hash =
        name.as_str().bytes().fold(0x811c_9dc5_u32, |hash, byte| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193));
    let [_, b, c, d] = hash.to_be_bytes();
    Ipv4Addr::new(10, b, c, d).into()
}
