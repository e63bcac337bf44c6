//! The Prometheus and `OpenMetrics` text formats. Values use base units, and GPU labels follow DCGM.

use std::collections::BTreeMap;
use std::fmt::Write;

use super::safe;
use crate::facts::{Gpus, Presence, Pressure, drain_of, recent_load};
use crate::model::{DaemonStatus, HostState, HostView};

/// One sample: its labels and value.
type Sample = (String, f64);

/// A gauge: its name, help text and samples for one host.
struct Metric {
    name: &'static str,
    about: &'static str,
    of: fn(&HostView) -> Vec<Sample>,
}

/// The only metrics exported for hosts that are down, because the others would be stale.
const LIVENESS_METRICS: [&str; 3] = ["peermon_alive", "peermon_offered", "peermon_report_age_seconds"];

/// Metrics that reveal user presence.
const PRESENCE_METRICS: [&str; 2] = ["peermon_users", "peermon_console"];

fn one(value: Option<impl Into<f64>>) -> Vec<Sample> {
    value.map(|value| (String::new(), value.into())).into_iter().collect()
}

fn mib(mib: Option<u32>) -> Vec<Sample> {
    one(mib.map(|mib| f64::from(mib) * 1_048_576.0))
}

fn flag(is_so: bool) -> Vec<Sample> {
    one(Some(f64::from(u8::from(is_so))))
}

const METRICS: [Metric; 17] = [
    Metric {
        name: "peermon_load1",
        about: "1-minute load average",
        of: |host| one(host.load1_hundredths.map(|load| f64::from(load) / 100.0)),
    },
    Metric {
        name: "peermon_running_tasks",
        about: "Running and runnable tasks, averaged over 10 seconds",
        of: |host| one(recent_load::of(host).map(|tasks| f64::from(tasks) / 100.0)),
    },
    Metric { name: "peermon_cores", about: "Number of logical CPUs", of: |host| one(host.cores) },
    Metric {
        name: "peermon_memory_available_bytes",
        about: "Available memory",
        of: |host| mib(host.memory_available_mib),
    },
    Metric { name: "peermon_memory_total_bytes", about: "Total memory", of: |host| mib(host.memory_total_mib) },
    Metric {
        name: "peermon_pressure_waiting_ratio",
        about: "Fraction of the last 10 seconds in which tasks stalled (PSI); values below 0.05 are reported as 0",
        of: |host| {
            let Some(Pressure { cpu, memory, io }) = Pressure::of(host) else { return Vec::new() };
            let sample = |(resource, percent)| (format!("resource=\"{resource}\""), f64::from(percent) / 100.0);
            [("cpu", cpu), ("memory", memory), ("io", io)].map(sample).to_vec()
        },
    },
    Metric {
        name: "peermon_users",
        about: "Number of logged-in users",
        of: |host| one(Presence::of(host).map(|there| there.users)),
    },
    Metric {
        name: "peermon_console",
        about: "1 if the console is in use",
        of: |host| Presence::of(host).map_or_else(Vec::new, |there| flag(there.console)),
    },
    Metric {
        name: "peermon_gpus",
        about: "Number of usable GPUs",
        of: |host| one(Gpus::of(host).map(|gpus| gpus.list.len() as f64)),
    },
    Metric {
        name: "peermon_gpus_free",
        about: "Number of GPUs that are idle and not reserved",
        of: |host| one(Gpus::of(host).and_then(|gpus| gpus.free()).map(|free| free as f64)),
    },
    Metric {
        name: "peermon_gpu_memory_free_bytes",
        about: "Free memory of a GPU",
        of: |host| {
            let gpus = Gpus::of(host).unwrap_or_default().list.into_iter().enumerate();
            let sample = |(number, gpu): (usize, crate::facts::Gpu)| {
                let labels = format!("gpu=\"{number}\",model=\"{}\"", escaped(&gpu.model));
                Some((labels, gpu.memory_free_bytes? as f64))
            };
            gpus.filter_map(sample).collect()
        },
    },
    Metric {
        name: "peermon_drained",
        about: "1 if a user, a file or a health check has drained the host",
        of: |host| flag(drain_of(host).is_some()),
    },
    Metric { name: "peermon_alive", about: "1 if the host is reporting", of: |host| flag(host.state.is_offered()) },
    Metric {
        name: "peermon_offered",
        about: "1 if the host is eligible for new work",
        of: |host| flag(host.is_offered()),
    },
    Metric {
        name: "peermon_pending_jobs",
        about: "Recently placed jobs that the load average does not reflect yet",
        of: |host| one(Some(f64::from(host.pending_hundredths) / 100.0)),
    },
    Metric {
        name: "peermon_uptime_seconds",
        about: "Time since the host booted",
        of: |host| one(host.uptime_seconds.map(|up| up as f64)),
    },
    Metric {
        name: "peermon_report_age_seconds",
        about: "Age of the host's latest report",
        of: |host| one(Some(host.age_hundredths as f64 / 100.0)),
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

/// Formats the metrics of `shown` and counts `all` by state. `is_named` adds an `instance` label, `has_people` includes user presence,
/// and `open` selects `OpenMetrics`.
#[must_use]
pub fn text(
    shown: &[&HostView],
    is_named: bool,
    has_people: bool,
    all: &[HostView],
    daemon: Option<&DaemonStatus>,
    open: bool,
) -> String {
    let mut text = String::new();
    let mut family = |name: &str, kind: &str, about: &str, samples: &[Sample]| {
        // OpenMetrics names a counter family without the suffix of its samples.
        let family = if open { name.trim_end_matches("_total") } else { name };
        write!(text, "# HELP {family} {about}\n# TYPE {family} {kind}\n").expect("writing to a String cannot fail");
        for (labels, value) in samples {
            let labels = if labels.is_empty() { String::new() } else { format!("{{{labels}}}") };
            writeln!(text, "{name}{labels} {value}").expect("writing to a String cannot fail");
        }
    };
    let mut name_counts = BTreeMap::new();
    for host in shown {
        *name_counts.entry(&host.name).or_insert(0) += 1;
    }
    let is_shown = |metric: &&Metric| has_people || !PRESENCE_METRICS.contains(&metric.name);
    for metric in METRICS.iter().filter(is_shown) {
        let of = |host: &&HostView| {
            let instance = match (is_named, name_counts[&host.name]) {
                (false, _) => String::new(),
                (true, 1) => format!("instance=\"{}\"", host.name),
                // Hosts that share a name would otherwise produce duplicate series.
                (true, _) => format!("instance=\"{}\",node_id=\"{}\"", host.name, host.id),
            };
            let both = move |(labels, value): Sample| {
                let parts: Vec<String> =
                    [instance.clone(), labels].into_iter().filter(|part| !part.is_empty()).collect();
                (parts.join(","), value)
            };
            (metric.of)(host).into_iter().map(both)
        };
        let is_exported = |host: &&&HostView| host.state.is_offered() || LIVENESS_METRICS.contains(&metric.name);
        let samples: Vec<Sample> = shown.iter().filter(is_exported).flat_map(of).collect();
        family(metric.name, "gauge", metric.about, &samples);
    }
    let states = [HostState::Fresh, HostState::Late, HostState::Suspect, HostState::Left, HostState::Dead];
    let count = |state: HostState| {
        let count = all.iter().filter(|host| host.state == state).count();
        (format!("state=\"{}\"", state.as_str()), count as f64)
    };
    family("peermon_hosts", "gauge", "Number of known hosts by state", &states.map(count));
    if let Some(daemon) = daemon {
        let both = |received: u64, sent: u64| {
            [("received", received), ("sent", sent)].map(|(way, count)| (format!("direction=\"{way}\""), count as f64))
        };
        family(
            "peermon_datagrams_total",
            "counter",
            "Gossip datagrams sent and received by this daemon",
            &both(daemon.datagrams_in, daemon.datagrams_out),
        );
        family(
            "peermon_datagram_bytes_total",
            "counter",
            "Payload bytes of gossip datagrams",
            &both(daemon.bytes_in, daemon.bytes_out),
        );
    }
    if open { text + "# EOF\n" } else { text }
}

fn escaped(text: &str) -> String {
    safe(text).replace('\\', "\\\\").replace('"', "\\\"")
}
