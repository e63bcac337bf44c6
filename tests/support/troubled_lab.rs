//! A lab in which each host has a different kind of trouble.

use peermon::facts::{
    DiskSpace, Gpu, GpuPublisher, GpuReservation, GpuUnusableReason, Gpus, HealthCheckLevel, HealthCheckResult,
    HostFacts, QueueState, TMP_DIR_NAME, add_custom_facts,
};
use peermon::model::{HostState, HostView, Timestamp};

use super::rows::{host, with_all_facts};

fn host_with(name: &str, add_facts: impl FnOnce(&mut HostFacts)) -> HostView {
    let mut facts = HostFacts::default();
    add_facts(&mut facts);
    let mut further = facts.metadata_facts;
    facts.report_facts.iter().for_each(|(number, bytes)| further.put(number, bytes));
    HostView { further, ..host(name) }
}

/// GPU 0 has failed, ada and eve share GPU 1, bob has reserved GPU 2 without using it, and three requests wait.
fn add_gpus(facts: &mut HostFacts) {
    let idle = Gpu {
        model: "A100".to_owned(),
        memory_total_bytes: Some(1 << 35),
        memory_free_bytes: Some(1 << 35),
        utilization_percent: Some(0),
        temperature_celsius: Some(71),
        free: Some(true),
        ..Gpu::default()
    };
    let busy = Gpu {
        memory_free_bytes: Some(1 << 34),
        utilization_percent: Some(97),
        user_names: vec!["ada".to_owned(), "eve".to_owned()],
        free: Some(false),
        ..idle.clone()
    };
    let list = vec![idle.clone().into_unusable(GpuUnusableReason::Failed), busy, idle.clone(), idle];
    Gpus { trouble: None, list }.add_to_facts(facts);
    let job = GpuReservation {
        gpus: 0b100,
        user: Some("bob".to_owned()),
        since: Timestamp::from_micros(0),
        share_left_mib: None,
    };
    GpuPublisher::default().add_reservations_to_facts(Timestamp::from_micros(124_000_000), facts, &[job], 3);
    QueueState { waiting: 3, ..Default::default() }.add_to_facts(facts);
    HealthCheckResult::new(HealthCheckLevel::Warning, "gpu", "GPU 0: failed").add_to_facts(facts);
}

/// The hosts `healthy`, `full`, `sick`, `gpus`, `drained` and `crashed`.
pub fn hosts() -> Vec<HostView> {
    let checks = [
        HealthCheckResult::new(HealthCheckLevel::Failing, "sshd", "refuses port 22"),
        HealthCheckResult::new(HealthCheckLevel::Warning, "fan \"2\"", "slow | noisy"),
    ];
    let disks = DiskSpace { swap_used: Some(1 << 20), free: vec![(TMP_DIR_NAME, Some(1 << 30)), ("scratch", Some(0))] };
    let custom_facts = ["licences=12".parse().unwrap(), "os=trixie".parse().unwrap()];
    vec![
        HostView {
            labels: vec!["rack=7".parse().unwrap()],
            ..host_with("healthy", |facts| assert_eq!(add_custom_facts(&custom_facts, facts), 2))
        },
        host_with("full", |facts| disks.add_to_facts(facts)),
        host_with("sick", |facts| assert_eq!(HealthCheckResult::add_results_to_facts(&checks, facts), 0)),
        host_with("gpus", add_gpus),
        HostView { not_offered: true, ..with_all_facts(host("drained")) },
        HostView { state: HostState::Dead, ..host_with("crashed", |facts| disks.add_to_facts(facts)) },
    ]
}
