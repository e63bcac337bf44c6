//! The Prometheus series of single GPUs.

use peermon::cli::render::metrics;
use peermon::facts::{Gpu, GpuVendor, Gpus};
use peermon::model::HostView;

use super::{host_with_gpus, idle_gpu};

/// The lines of the metric `name` for `host`, from the `gpu` label on.
fn samples(host: &HostView, name: &str) -> Vec<String> {
    let options = metrics::Options { with_instance_label: true, ..Default::default() };
    let text = metrics::text(&[host], std::slice::from_ref(host), None, options);
    let prefix = format!("peermon_{name}{{instance=\"node1\",");
    text.lines().filter_map(|line| line.strip_prefix(prefix.as_str())).map(str::to_owned).collect()
}

#[test]
fn free_memory_excludes_driver_memory() {
    let gpu = Gpu { memory_free_bytes: Some(15 << 30), memory_driver_bytes: Some(512 << 20), ..idle_gpu("T4", 16_384) };
    let host = host_with_gpus(vec![gpu]);
    let free = Gpus::from_host(&host).unwrap().list[0].memory_free_bytes.unwrap();
    assert_eq!(samples(&host, "gpu_memory_free_bytes"), [format!(r#"gpu="0",model="T4"}} {free}"#)]);
}

#[test]
fn sleeping_gpu_has_zero_utilization() {
    let host = host_with_gpus(vec![Gpu { asleep: true, utilization_percent: None, ..idle_gpu("T4", 16_384) }]);
    assert_eq!(samples(&host, "gpu_utilization_ratio"), [r#"gpu="0",model="T4"} 0"#]);
}

#[test]
fn mixed_vendors_get_distinct_gpu_labels() {
    let host = host_with_gpus(vec![idle_gpu("X", 16_384), Gpu { vendor: GpuVendor::Amd, ..idle_gpu("X", 16_384) }]);
    let lines = samples(&host, "gpu_memory_free_bytes");
    let labels: Vec<&str> = lines.iter().filter_map(|line| line.split(',').next()).collect();
    assert_eq!(labels, [r#"gpu="0""#, r#"gpu="1""#]);
}

#[test]
fn metrics_include_set_aside_gpus_and_queue_length() {
    let host = super::listing::host_with_set_aside_gpu();
    let gpus_with_1 = |name: &str, label: &str| -> Vec<String> {
        let lines = samples(&host, name).into_iter().filter(|line| line.contains(label) && line.ends_with(" 1"));
        lines.map(|line| line[..7].to_owned()).collect()
    };
    assert_eq!(gpus_with_1("gpu_set_aside", ""), [r#"gpu="1""#]);
    assert_eq!(gpus_with_1("gpu_state", "\"free\""), [r#"gpu="2""#]);
    let text = metrics::text(&[&host], std::slice::from_ref(&host), None, metrics::Options::default());
    assert!(
        text.lines().any(|line| line.starts_with("peermon_gpu_waiting_requests") && line.ends_with(" 1000")),
        "{text}"
    );
}
