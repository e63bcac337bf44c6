//! GPU support: reading drivers, the facts, requests and `peermon gpus`.

mod drivers;
mod encoding;
mod listing;
mod requests;

use peermon::facts::{Gpu, Gpus, HostFacts};
use peermon::model::HostView;

fn idle(model: &str, mib: u64) -> Gpu {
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

fn busy(model: &str, mib: u64, user: &str) -> Gpu {
    Gpu {
        memory_free_bytes: Some(mib << 19),
        utilization_percent: Some(97),
        temperature_celsius: Some(71),
        users: Some(1),
        user_names: vec![user.to_owned()],
        free: Some(false),
        ..idle(model, mib)
    }
}

fn facts(list: Vec<Gpu>) -> HostFacts {
    let mut facts = HostFacts::default();
    Gpus { trouble: None, list }.tell(&mut facts);
    facts
}

/// A host as a peer sees it after `facts` have been encoded and decoded.
fn view(name: &str, facts: &HostFacts) -> HostView {
    let (received, unreadable) = HostFacts::heard(Some(&facts.quick()), &facts.slow());
    assert_eq!(unreadable, 0);
    let mut further = received.more_slow;
    received.more_quick.iter().for_each(|(number, bytes)| further.put(number, bytes));
    HostView { further, ..crate::rows::host(name) }
}

fn host(list: Vec<Gpu>) -> HostView {
    view("node1", &facts(list))
}

/// The mask of the slots of `host` that match `request`, or 0 if there are too few.
fn matching(host: &HostView, request: &str) -> u32 {
    let request: peermon::facts::GpuWish = request.parse().unwrap();
    if request.fits(host) == Some(true) { request.places(host) } else { 0 }
}
