//! The metrics of a host as a whole.

use super::{HOST_STATES, Metric, Sample, info_sample, labels};
use crate::facts::{
    Activity, CustomValue, Gpus, HostFlags, Pressure, Problem, UserPresence, custom_error_of, custom_facts_of,
    disk_space_of, disk_used, drain_of, physical_cores, recent_load,
};

pub(super) const METRICS: &[Metric] = &[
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
        samples: |host| bytes_sample_from_mib(host.memory_available_mib),
    },
    Metric {
        name: "peermon_memory_total_bytes",
        help: "Total memory",
        samples: |host| bytes_sample_from_mib(host.memory_total_mib),
    },
    Metric {
        name: "peermon_pressure_waiting_ratio",
        help: "Fraction of the last 10 seconds in which tasks stalled (PSI); values below 0.05 are reported as 0",
        samples: |host| {
            let Some(Pressure { cpu, memory, io }) = Pressure::from_host(host) else { return Vec::new() };
            let sample = |(resource, percent)| (labels(&[("resource", resource)]), f64::from(percent) / 100.0);
            [("cpu", cpu), ("memory", memory), ("io", io)].map(sample).to_vec()
        },
    },
    Metric {
        name: "peermon_users",
        help: "Number of logged-in users",
        samples: |host| single_sample(UserPresence::from_host(host).map(|presence| presence.users)),
    },
    Metric {
        name: "peermon_console",
        help: "1 if the console is in use",
        samples: |host| UserPresence::from_host(host).map_or_default(|presence| boolean_sample(presence.console)),
    },
    Metric {
        name: "peermon_gpus",
        help: "Number of usable GPUs",
        samples: |host| single_sample(Gpus::from_host(host).map(|gpus| gpus.list.len() as f64)),
    },
    Metric {
        name: "peermon_gpus_free",
        help: "Number of GPUs that a job could get",
        samples: |host| single_sample(Gpus::free_on(host).map(|free| free as f64)),
    },
    Metric {
        name: "peermon_drained",
        help: "1 if a user, a file or a health check has drained the host",
        samples: |host| boolean_sample(drain_of(host).is_some()),
    },
    Metric {
        name: "peermon_alive",
        help: "1 if the host is reporting",
        samples: |host| boolean_sample(host.state.is_available()),
    },
    Metric {
        name: "peermon_offered",
        help: "1 if the host is eligible for new work",
        samples: |host| boolean_sample(host.is_available()),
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
    Metric {
        name: "peermon_state",
        help: "1 for the current liveness state of the host",
        samples: |host| {
            HOST_STATES.map(|state| (labels(&[("state", state.as_str())]), f64::from(state == host.state))).to_vec()
        },
    },
    Metric {
        name: "peermon_host_info",
        help: "The address of the host and its peermon version",
        samples: |host| vec![info_sample(&[("address", &host.address.to_string()), ("version", &host.software)])],
    },
    Metric {
        name: "peermon_label_info",
        help: "A label of the host",
        samples: |host| {
            host.labels.iter().map(|label| info_sample(&[("name", label.key()), ("value", label.value())])).collect()
        },
    },
    Metric {
        name: "peermon_collector",
        help: "1 if the host only monitors the others",
        samples: |host| boolean_sample(host.collector),
    },
    Metric {
        name: "peermon_physical_cores",
        help: "Number of physical CPU cores",
        samples: |host| single_sample(physical_cores::from_host(host)),
    },
    Metric {
        name: "peermon_swap_used_bytes",
        help: "Swap space in use",
        samples: |host| single_sample(disk_space_of(host).and_then(|space| Some(space.swap_used? as f64))),
    },
    Metric {
        name: "peermon_disk_free_bytes",
        help: "Free space in /tmp or a directory of sense.paths",
        samples: |host| {
            let dirs = disk_space_of(host).unwrap_or_default().free.into_iter();
            dirs.filter_map(|(name, free)| Some((labels(&[("disk", name)]), free? as f64))).collect()
        },
    },
    Metric {
        name: "peermon_check_failing",
        help: "1 for each health check that does not pass; the level is warning or failing",
        samples: |host| {
            let sample = |check: &Problem| info_sample(&[("check", &check.name), ("level", check.severity.as_str())]);
            Problem::from_health_checks(host).iter().map(sample).collect()
        },
    },
    Metric {
        name: "peermon_problems",
        help: "Number of failed checks, full disks and failed GPUs",
        samples: |host| single_sample(Some(Problem::list(host).len() as f64)),
    },
    Metric {
        name: "peermon_reboot_required",
        help: "1 if the host needs a reboot",
        samples: |host| single_sample(HostFlags::from_host(host).needs_reboot),
    },
    Metric {
        name: "peermon_cpu_throttled",
        help: "1 if the CPU was thermally throttled in the last 5 minutes",
        samples: |host| single_sample(HostFlags::from_host(host).is_throttled),
    },
    Metric {
        name: "peermon_drain_info",
        help: "The reason why the host is drained",
        samples: |host| drain_of(host).iter().map(|drain| info_sample(&[("reason", &drain.reason)])).collect(),
    },
    Metric {
        name: "peermon_drain_duration_seconds",
        help: "Time since the host was drained",
        samples: |host| single_sample(drain_of(host).and_then(|drain| Some(drain.seconds_since_drained(host)? as f64))),
    },
    Metric {
        name: "peermon_drain_end_timestamp_seconds",
        help: "When the drain expires, in Unix time",
        samples: |host| single_sample(drain_of(host).and_then(|drain| Some(drain.until? as f64))),
    },
    Metric {
        name: "peermon_user_info",
        help: "A logged-in user, if the host shares names",
        samples: |host| UserPresence::names(host).iter().map(|name| info_sample(&[("user", name)])).collect(),
    },
    Metric {
        name: "peermon_fact",
        help: "A number printed by a program in facts.d",
        samples: |host| {
            let sample = |(name, value): (String, Option<CustomValue>)| match value? {
                CustomValue::Number(number) => Some((labels(&[("name", &name)]), number)),
                CustomValue::Text(_) => None,
            };
            custom_facts_of(host).into_iter().filter_map(sample).collect()
        },
    },
    Metric {
        name: "peermon_fact_info",
        help: "A text printed by a program in facts.d",
        samples: |host| {
            let sample = |(name, value): (String, Option<CustomValue>)| match value? {
                CustomValue::Text(text) => Some(info_sample(&[("name", &name), ("value", &text)])),
                CustomValue::Number(_) => None,
            };
            custom_facts_of(host).into_iter().filter_map(sample).collect()
        },
    },
    Metric {
        name: "peermon_facts_error",
        help: "1 if a program in facts.d has failed or printed an invalid line",
        samples: |host| boolean_sample(custom_error_of(host).is_some()),
    },
    Metric {
        name: "peermon_gpu_waiting_requests",
        help: "Number of requests queued at the host; a request can be queued at several hosts",
        samples: |host| single_sample(Gpus::queued_request_count(host)),
    },
    Metric {
        name: "peermon_cpu_utilization_ratio",
        help: "Utilisation of all CPUs over 20 seconds",
        samples: |host| single_sample(Activity::from_host(host).cpu_percent.map(|percent| f64::from(percent) / 100.0)),
    },
    Metric {
        name: "peermon_io_waiting_ratio",
        help: "Fraction of the last 10 seconds in which some task waited for I/O",
        samples: |host| {
            single_sample(Activity::from_host(host).io_waiting_percent.map(|percent| f64::from(percent) / 100.0))
        },
    },
    Metric {
        name: "peermon_disk_read_bytes_per_second",
        help: "Reads from disks over 20 seconds; 0 if below 64 KiB/s",
        samples: |host| single_sample(Activity::from_host(host).disk_read.map(|rate| rate as f64)),
    },
    Metric {
        name: "peermon_disk_write_bytes_per_second",
        help: "Writes to disks over 20 seconds; 0 if below 64 KiB/s",
        samples: |host| single_sample(Activity::from_host(host).disk_write.map(|rate| rate as f64)),
    },
    Metric {
        name: "peermon_net_receive_bytes_per_second",
        help: "Incoming traffic over 20 seconds; 0 if below 64 KiB/s",
        samples: |host| single_sample(Activity::from_host(host).net_receive.map(|rate| rate as f64)),
    },
    Metric {
        name: "peermon_net_send_bytes_per_second",
        help: "Outgoing traffic over 20 seconds; 0 if below 64 KiB/s",
        samples: |host| single_sample(Activity::from_host(host).net_send.map(|rate| rate as f64)),
    },
    Metric {
        name: "peermon_disk_used_ratio",
        help: "Used fraction of the fullest local file system",
        samples: |host| single_sample(disk_used::from_host(host).map(|percent| f64::from(percent) / 100.0)),
    },
];

fn single_sample(value: Option<impl Into<f64>>) -> Vec<Sample> {
    value.map(|value| (String::new(), value.into())).into_iter().collect()
}

fn bytes_sample_from_mib(mib: Option<u32>) -> Vec<Sample> {
    single_sample(mib.map(|mib| f64::from(mib) * 1_048_576.0))
}

fn boolean_sample(value: bool) -> Vec<Sample> {
    single_sample(Some(value))
}
