//! GPU support: reading drivers, the facts, requests and `peermon gpus`.

mod client_api;
pub(crate) mod drivers;
mod encoding;
mod hardware;
mod listing;
mod metrics;
mod requests;

use peermon::facts::{Gpu, Gpus, HostFacts};
use peermon::model::HostView;

pub(crate) fn idle_gpu(model: &str, mib: u64) -> Gpu {
    Gpu {
        model: model.to_owned(),
        memory_total_bytes: Some(mib << 20),
        memory_free_bytes: Some((mib - 2) << 20),
        utilization_percent: Some(0),
        users: Some(0),
        free: Some(true),
        mig: model.contains(" MIG "),
        ..Gpu::default()
    }
}

fn busy_gpu(model: &str, mib: u64, user: &str) -> Gpu {
    Gpu {
        memory_free_bytes: Some(mib << 19),
        utilization_percent: Some(97),
        temperature_celsius: Some(71),
        users: Some(1),
        user_names: vec![user.to_owned()],
        free: Some(false),
        ..idle_gpu(model, mib)
    }
}

fn gpu_facts(list: Vec<Gpu>) -> HostFacts {
    let mut facts = HostFacts::default();
    Gpus { trouble: None, list }.add_to_facts(&mut facts);
    facts
}

/// A host as a peer sees it after `facts` have been encoded and decoded.
pub(crate) fn peer_view(name: &str, facts: &HostFacts) -> HostView {
    let (received, unreadable) = HostFacts::decode(Some(&facts.encode_report()), &facts.encode_metadata());
    assert_eq!(unreadable, 0);
    let mut optional_facts = received.metadata_facts;
    received.report_facts.iter().for_each(|(number, bytes)| optional_facts.put(number, bytes));
    HostView { further: optional_facts, ..crate::rows::host(name) }
}

pub(crate) fn host_with_gpus(list: Vec<Gpu>) -> HostView {
    peer_view("node1", &gpu_facts(list))
}

/// The mask of the slots of `host` that match `request`, or 0 if there are too few.
fn matching_slots(host: &HostView, request: &str) -> u32 {
    let request: peermon::facts::GpuRequest = request.parse().unwrap();
    if request.is_satisfiable_on(host) == Some(true) { request.matching_gpu_mask(host) } else { 0 }
}
