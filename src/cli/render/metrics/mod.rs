//! The Prometheus and `OpenMetrics` text formats. Values use base units.

mod gpus;
mod hosts;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;

use super::escape_to_one_line;
use crate::model::{DaemonStatus, HostState, HostView};

/// One sample: its labels and value.
type Sample = (String, f64);

/// A gauge: its name, help text and samples for one host.
struct Metric {
    name: &'static str,
    help: &'static str,
    samples: fn(&HostView) -> Vec<Sample>,
}

/// The only metrics exported for hosts that are down, because the others would be stale.
const LIVENESS_METRICS: [&str; 4] = ["peermon_alive", "peermon_state", "peermon_offered", "peermon_report_age_seconds"];

/// Metrics that reveal user presence.
const USER_PRESENCE_METRICS: [&str; 4] =
    ["peermon_users", "peermon_console", "peermon_user_info", "peermon_gpu_user_share_ratio"];

const HOST_STATES: [HostState; 5] =
    [HostState::Fresh, HostState::Late, HostState::Suspect, HostState::Left, HostState::Dead];

fn all_metrics() -> impl Iterator<Item = &'static Metric> {
    hosts::METRICS.iter().chain(gpus::METRICS)
}

/// Formats label names and their untrusted values.
fn labels(pairs: &[(&str, &str)]) -> String {
    let escape = |value: &str| escape_to_one_line(value).replace('\\', "\\\\").replace('"', "\\\"");
    pairs.iter().map(|(name, value)| format!("{name}=\"{}\"", escape(value))).collect::<Vec<_>>().join(",")
}

/// A sample whose information is in its labels.
fn info_sample(pairs: &[(&str, &str)]) -> Sample {
    (labels(pairs), 1.0)
}

/// The names of all metrics.
#[must_use]
pub fn metric_names() -> Vec<&'static str> {
    all_metrics()
        .map(|metric| metric.name)
        .chain(["peermon_hosts", "peermon_isolated", "peermon_datagrams_total", "peermon_datagram_bytes_total"])
        .collect()
}

/// The labels, metrics and dialect of [`text`].
#[derive(Clone, Copy, Debug, Default)]
pub struct Options {
    pub with_instance_label: bool,
    pub include_user_presence: bool,
    pub is_openmetrics: bool,
}

/// Formats the metrics of `hosts` and counts `all_hosts` by state.
#[must_use]
pub fn text(hosts: &[&HostView], all_hosts: &[HostView], daemon: Option<&DaemonStatus>, options: Options) -> String {
    let Options { with_instance_label, include_user_presence, is_openmetrics } = options;
    let mut text = String::new();
    let mut write_family = |name: &str, kind: &str, help: &str, samples: &[Sample]| {
        // OpenMetrics names a counter family without the suffix of its samples.
        let family_name = if is_openmetrics { name.trim_end_matches("_total") } else { name };
        write!(text, "# HELP {family_name} {help}\n# TYPE {family_name} {kind}\n")
            .expect("writing to a String cannot fail");

        // A peer can report the same name twice, and a duplicate series can fail the whole scrape.
        let mut written_labels = BTreeSet::new();
        for (labels, value) in samples.iter().filter(|(labels, _)| written_labels.insert(labels)) {
            let labels = if labels.is_empty() { String::new() } else { format!("{{{labels}}}") };
            writeln!(text, "{name}{labels} {value}").expect("writing to a String cannot fail");
        }
    };

    let mut name_counts = BTreeMap::new();
    for host in hosts {
        *name_counts.entry(&host.name).or_insert(0) += 1;
    }

    let is_shown = |metric: &&Metric| include_user_presence || !USER_PRESENCE_METRICS.contains(&metric.name);
    for metric in all_metrics().filter(is_shown) {
        let host_samples = |host: &&HostView| {
            let instance_labels = match (with_instance_label, name_counts[&host.name]) {
                (false, _) => String::new(),
                (true, 1) => format!("instance=\"{}\"", host.name),
                // Hosts that share a name would otherwise produce duplicate series.
                (true, _) => format!("instance=\"{}\",node_id=\"{}\"", host.name, host.id),
            };
            let add_instance = move |(labels, value): Sample| {
                let parts: Vec<String> =
                    [instance_labels.clone(), labels].into_iter().filter(|part| !part.is_empty()).collect();
                (parts.join(","), value)
            };
            (metric.samples)(host).into_iter().map(add_instance)
        };

        let is_exported = |host: &&&HostView| host.state.is_available() || LIVENESS_METRICS.contains(&metric.name);
        let samples: Vec<Sample> = hosts.iter().filter(is_exported).flat_map(host_samples).collect();
        write_family(metric.name, "gauge", metric.help, &samples);
    }

    let count = |state: HostState| {
        let count = all_hosts.iter().filter(|host| host.state == state).count();
        (format!("state=\"{}\"", state.as_str()), count as f64)
    };
    write_family("peermon_hosts", "gauge", "Number of known hosts by state", &HOST_STATES.map(count));

    if let Some(daemon) = daemon {
        let isolated = [(String::new(), f64::from(daemon.isolated))];
        write_family("peermon_isolated", "gauge", "1 if this daemon has lost contact with all peers", &isolated);

        let samples_by_direction = |received: u64, sent: u64| {
            [("received", received), ("sent", sent)]
                .map(|(direction, count)| (format!("direction=\"{direction}\""), count as f64))
        };
        write_family(
            "peermon_datagrams_total",
            "counter",
            "Gossip datagrams sent and received by this daemon",
            &samples_by_direction(daemon.datagrams_in, daemon.datagrams_out),
        );
        write_family(
            "peermon_datagram_bytes_total",
            "counter",
            "Payload bytes of gossip datagrams",
            &samples_by_direction(daemon.bytes_in, daemon.bytes_out),
        );
    }

    if is_openmetrics { text + "# EOF\n" } else { text }
}
