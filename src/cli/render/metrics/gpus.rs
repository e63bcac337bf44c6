//! The metrics of each GPU: what `peermon gpus` shows, with its indices.

use super::{Metric, Sample, labels};
use crate::cli::render::gpus::{GpuRow, rows};
use crate::facts::GpuState;
use crate::model::HostView;

pub(super) const METRICS: &[Metric] = &[
    Metric {
        name: "peermon_gpu_info",
        help: "The vendor of a GPU, whether it is a MIG instance, and an explanation of its state",
        samples: |host| {
            let sample = |gpu: &GpuRow| {
                let (mig, note) = (gpu.mig.to_string(), gpu.lasting_note.unwrap_or_default());
                (gpu_labels(gpu, &[("vendor", gpu.vendor.as_str()), ("mig", &mig), ("note", note)]), 1.0)
            };
            rows_with_unique_indices(host).iter().map(sample).collect()
        },
    },
    Metric {
        name: "peermon_gpu_state",
        help: "1 for the current state of a GPU",
        samples: |host| rows_with_unique_indices(host).iter().flat_map(state_samples).collect(),
    },
    Metric {
        name: "peermon_gpu_set_aside",
        help: "1 if a GPU is idle, but kept for a waiting job; its state is then reserved",
        samples: |host| samples_per_gpu(host, |gpu| Some(f64::from(gpu.set_aside))),
    },
    Metric {
        name: "peermon_gpu_state_duration_seconds",
        help: "Time for which a GPU has been in its current state",
        samples: |host| samples_per_gpu(host, |gpu| Some(gpu.state_seconds? as f64)),
    },
    Metric {
        name: "peermon_gpu_utilization_ratio",
        help: "Fraction of the time in which a GPU was working",
        samples: |host| {
            samples_per_gpu(host, |gpu| Some(f64::from(gpu.utilization_percent.or(gpu.asleep.then_some(0))?) / 100.0))
        },
    },
    Metric {
        name: "peermon_gpu_memory_total_bytes",
        help: "Total memory of a GPU",
        samples: |host| samples_per_gpu(host, |gpu| Some(gpu.memory_total_bytes? as f64)),
    },
    Metric {
        name: "peermon_gpu_memory_used_bytes",
        help: "Memory in use on a GPU",
        samples: |host| samples_per_gpu(host, |gpu| Some(gpu.memory_used_bytes? as f64)),
    },
    Metric {
        name: "peermon_gpu_memory_free_bytes",
        help: "Free memory of a GPU that has not failed",
        samples: |host| {
            samples_per_gpu(host, |gpu| (gpu.state != GpuState::Failed).then_some(gpu.memory_free_bytes? as f64))
        },
    },
    Metric {
        name: "peermon_gpu_temperature_celsius",
        help: "Core temperature of a GPU",
        samples: |host| samples_per_gpu(host, |gpu| gpu.temperature_celsius.map(f64::from)),
    },
    Metric {
        name: "peermon_gpu_user_share_ratio",
        help: "Share of a GPU that a user has reserved or is using; its users have equal shares",
        samples: |host| rows_with_unique_indices(host).iter().flat_map(user_samples).collect(),
    },
];

/// Each vendor's indices start at 0, so a host with several vendors has its GPUs numbered consecutively instead.
fn rows_with_unique_indices(host: &HostView) -> Vec<GpuRow> {
    let mut gpus = rows(host);
    if gpus.array_windows().any(|[gpu, next]| gpu.vendor != next.vendor) {
        for (position, gpu) in gpus.iter_mut().enumerate() {
            gpu.index = position;
        }
    }
    gpus
}

fn gpu_labels(gpu: &GpuRow, extra_labels: &[(&str, &str)]) -> String {
    let index = gpu.index.to_string();
    labels(&[&[("gpu", index.as_str()), ("model", gpu.model.as_str())][..], extra_labels].concat())
}

fn samples_per_gpu(host: &HostView, value: fn(&GpuRow) -> Option<f64>) -> Vec<Sample> {
    rows_with_unique_indices(host).iter().filter_map(|gpu| Some((gpu_labels(gpu, &[]), value(gpu)?))).collect()
}

fn state_samples(gpu: &GpuRow) -> Vec<Sample> {
    let sample = |state: GpuState| (gpu_labels(gpu, &[("state", state.as_str())]), f64::from(state == gpu.state));
    std::iter::once(gpu.state)
        .chain(GpuState::ALL.into_iter().filter(|state| *state != gpu.state))
        .map(sample)
        .collect()
}

fn user_samples(gpu: &GpuRow) -> Vec<Sample> {
    let share_per_user = 1.0 / gpu.user_names.len() as f64;
    gpu.user_names.iter().map(|user| (gpu_labels(gpu, &[("user", user)]), share_per_user)).collect()
}
