//! The Prometheus and `OpenMetrics` text formats. Values use base units, and GPU labels follow DCGM.

use std::collections::BTreeMap;
use std::fmt::Write;

use super::escape_to_ascii;
use crate::facts::{Gpus, Presence, Pressure, drain_of, recent_load};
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
const LIVENESS_METRICS: [&str; 3] = ["peermon_alive", "peermon_offered", "peermon_report_age_seconds"];

/// Metrics that reveal user presence.
const PRESENCE_METRICS: [&str; 2] = ["peermon_users", "peermon_console"];

fn single_sample(value: Option<impl Into<f64>>) -> Vec<Sample> {
    value.map(|value| (String::new(), value.into())).into_iter().collect()
}

fn mib(mib: Option<u32>) -> Vec<Sample> {
    single_sample(mib.map(|mib| f64::from(mib) * 1_048_576.0))
}

fn flag(value: bool) -> Vec<Sample> {
    single_sample(Some(f64::from(u8::from(value))))
}

const METRICS: [Metric; 17] = [
    Metric {
        name: "peermon_load1",
        help: "1-minute load average",
        samples: |host| single_sample(host.load1_hundredths.map(|load| f64::from(load) / 100.0)),
    },
    Metric {
        name: "peermon_running_tasks",
        help: "Running and runnable tasks, averaged over 10 seconds",
        samples: |host| single_sample(recent_load::from_host(host).map(|tasks| f64::from(tasks) / 100.0)),
    },
    Metric { name: "peermon_cores", help: "Number of logical CPUs", samples: |host| single_sample(host.cores) },
    Metric {
        name: "peermon_memory_available_bytes",
        help: "Available memory",
        samples: |host| mib(host.memory_available_mib),
    },
    Metric { name: "peermon_memory_total_bytes", help: "Total memory", samples: |host| mib(host.memory_total_mib) },
    Metric {
        name: "peermon_pressure_waiting_ratio",
        help: "Fraction of the last 10 seconds in which tasks stalled (PSI); values below 0.05 are reported as 0",
        samples: |host| {
            let Some(Pressure { cpu, memory, io }) = Pressure::from_host(host) else { return Vec::new() };
            let sample = |(resource, percent)| (format!("resource=\"{resource}\""), f64::from(percent) / 100.0);
            [("cpu", cpu), ("memory", memory), ("io", io)].map(sample).to_vec()
        },
    },
    Metric {
        name: "peermon_users",
        help: "Number of logged-in users",
        samples: |host| single_sample(Presence::from_host(host).map(|presence| presence.users)),
    },
    Metric {
        name: "peermon_console",
        help: "1 if the console is in use",
        samples: |host| Presence::from_host(host).map_or_else(Vec::new, |presence| flag(presence.console)),
    },
    Metric {
        name: "peermon_gpus",
        help: "Number of usable GPUs",
        samples: |host| single_sample(Gpus::from_host(host).map(|gpus| gpus.list.len() as f64)),
    },
    Metric {
        name: "peermon_gpus_free",
        help: "Number of GPUs that are idle and not reserved",
        samples: |host| single_sample(Gpus::from_host(host).and_then(|gpus| gpus.free_count()).map(|free| free as f64)),
    },
    Metric {
        name: "peermon_gpu_memory_free_bytes",
        help: "Free memory of a GPU",
        samples: |host| {
            let gpus = Gpus::from_host(host).unwrap_or_default().list.into_iter().enumerate();
            let sample = |(number, gpu): (usize, crate::facts::Gpu)| {
                let labels = format!("gpu=\"{number}\",model=\"{}\"", escape_label(&gpu.model));
                Some((labels, gpu.memory_free_bytes? as f64))
            };
            gpus.filter_map(sample).collect()
        },
    },
    Metric {
        name: "peermon_drained",
        help: "1 if a user, a file or a health check has drained the host",
        samples: |host| flag(drain_of(host).is_some()),
    },
    Metric {
        name: "peermon_alive",
        help: "1 if the host is reporting",
        samples: |host| flag(host.state.is_available()),
    },
    Metric {
        name: "peermon_offered",
        help: "1 if the host is eligible for new work",
        samples: |host| flag(host.is_available()),
    },
    Metric {
        name: "peermon_pending_jobs",
        help: "Recently placed jobs that the load average does not reflect yet",
        samples: |host| single_sample(Some(f64::from(host.pending_hundredths) / 100.0)),
    },
    Metric {
        name: "peermon_uptime_seconds",
        help: "Time since the host booted",
        samples: |host| single_sample(host.uptime_seconds.map(|uptime| uptime as f64)),
    },
    Metric {
        name: "peermon_report_age_seconds",
        help: "Age of the host's latest report",
        samples: |host| single_sample(Some(host.age_hundredths as f64 / 100.0)),
    },
];

/// The names of all metrics.
#[must_use]
pub fn names() -> Vec<&'static str> {
    METRICS
        .iter()
        .map(|metric| metric.name)
        .chain(["peermon_hosts", "peermon_datagrams_total", "peermon_datagram_bytes_total"])
        .collect()
}

/// Formats the metrics of `hosts` and counts `all_hosts` by state.
#[must_use]
pub fn text(
    hosts: &[&HostView],
    with_instance_label: bool,
    include_presence: bool,
    all_hosts: &[HostView],
    daemon: Option<&DaemonStatus>,
    is_openmetrics: bool,
) -> String {
    let mut text = String::new();
    let mut write_family = |name: &str, kind: &str, help: &str, samples: &[Sample]| {
        // OpenMetrics names a counter family without the suffix of its samples.
        let family = if is_openmetrics { name.trim_end_matches("_total") } else { name };
        write!(text, "# HELP {family} {help}\n# TYPE {family} {kind}\n").expect("writing to a String cannot fail");
        for (labels, value) in samples {
            let labels = if labels.is_empty() { String::new() } else { format!("{{{labels}}}") };
            writeln!(text, "{name}{labels} {value}").expect("writing to a String cannot fail");
        }
    };
    let mut name_counts = BTreeMap::new();
    for host in hosts {
        *name_counts.entry(&host.name).or_insert(0) += 1;
    }
    let is_shown = |metric: &&Metric| include_presence || !PRESENCE_METRICS.contains(&metric.name);
    for metric in METRICS.iter().filter(is_shown) {
        let host_samples = |host: &&HostView| {
            let instance = match (with_instance_label, name_counts[&host.name]) {
                (false, _) => String::new(),
                (true, 1) => format!("instance=\"{}\"", host.name),
                // Hosts that share a name would otherwise produce duplicate series.
                (true, _) => format!("instance=\"{}\",node_id=\"{}\"", host.name, host.id),
            };
            let add_instance = move |(labels, value): Sample| {
                let parts: Vec<String> =
                    [instance.clone(), labels].into_iter().filter(|part| !part.is_empty()).collect();
                (parts.join(","), value)
            };
            (metric.samples)(host).into_iter().map(add_instance)
        };
        let is_exported = |host: &&&HostView| host.state.is_available() || LIVENESS_METRICS.contains(&metric.name);
        let samples: Vec<Sample> = hosts.iter().filter(is_exported).flat_map(host_samples).collect();
        write_family(metric.name, "gauge", metric.help, &samples);
    }
    let states = [HostState::Fresh, HostState::Late, HostState::Suspect, HostState::Left, HostState::Dead];
    let count = |state: HostState| {
        let count = all_hosts.iter().filter(|host| host.state == state).count();
        (format!("state=\"{}\"", state.as_str()), count as f64)
    };
    write_family("peermon_hosts", "gauge", "Number of known hosts by state", &states.map(count));
    if let Some(daemon) = daemon {
        let by_direction = |received: u64, sent: u64| {
            [("received", received), ("sent", sent)]
                .map(|(direction, count)| (format!("direction=\"{direction}\""), count as f64))
        };
        write_family(
            "peermon_datagrams_total",
            "counter",
            "Gossip datagrams sent and received by this daemon",
            &by_direction(daemon.datagrams_in, daemon.datagrams_out),
        );
        write_family(
            "peermon_datagram_bytes_total",
            "counter",
            "Payload bytes of gossip datagrams",
            &by_direction(daemon.bytes_in, daemon.bytes_out),
        );
    }
    if is_openmetrics { text + "# EOF\n" } else { text }
}

fn escape_label(text: &str) -> String {
    escape_to_ascii(text).replace('\\', "\\\\").replace('"', "\\\"")
}
