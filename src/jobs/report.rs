//! What a supervisor knows about an ended job besides its exit status.

use serde::{Deserialize, Serialize};

use super::records::{EndRecord, ResourceUsage};
use crate::model::job::JobState;

pub(crate) const CONTAINER_WARNING: &str = "a container's client had to be killed, so the container may still be running; \
    stop it yourself, and start containers with --init";

/// Something that the host has done to a job. If there are several, the last in this order is reported.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum Intervention {
    /// The victim was in the job's control group, but is unknown.
    PossibleOomKill,
    OomKill,
    Administrator,
}

impl Intervention {
    pub fn message(self) -> &'static str {
        match self {
            Self::PossibleOomKill => "out of memory: the kernel killed a process, possibly of this job",
            Self::OomKill => "out of memory: the kernel killed a process of this job",
            Self::Administrator => "the job was cancelled by an administrator",
        }
    }

    pub fn explain(self, is_host_out_of_memory: bool) -> String {
        if is_host_out_of_memory && self != Self::Administrator {
            return format!("{}, because the host ran out of memory", self.message());
        }
        self.message().to_owned()
    }
}

/// Why the host has killed a job's processes on a GPU.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum GpuOffence {
    ExceededShare { used_mib: u32, limit_mib: u32 },
    OtherUsersGpu,
}

impl GpuOffence {
    /// The cause, and what to change.
    pub fn explain(self) -> String {
        match self {
            Self::ExceededShare { used_mib, limit_mib } => format!(
                "the job used {used_mib} MiB of GPU memory, more than its share of {limit_mib} MiB; ask for a larger share"
            ),
            Self::OtherUsersGpu => {
                "the job used a GPU that another user has reserved; ask for GPUs with --gpu, and do \
                not set CUDA_VISIBLE_DEVICES or a similar variable yourself"
                    .to_owned()
            }
        }
    }
}

/// A job's usage, and what its host has done to it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct JobReport {
    #[serde(flatten)]
    pub usage: ResourceUsage,
    #[serde(default)]
    pub intervention: Option<Intervention>,
    /// Whether a kill hit a job that had exceeded neither its reservation nor a limit.
    #[serde(default)]
    pub is_host_out_of_memory: bool,
    #[serde(default)]
    pub may_leave_container: bool,
    /// Whether the job was cancelled on this host, which the coordinator of several hosts cannot see otherwise.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_cancelled: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gpu_offence: Option<GpuOffence>,
}

impl JobReport {
    /// Adds the report of another rank.
    pub fn combine(self, other: Self) -> Self {
        Self {
            usage: self.usage.combine(other.usage),
            intervention: self.intervention.max(other.intervention),
            is_host_out_of_memory: self.is_host_out_of_memory || other.is_host_out_of_memory,
            may_leave_container: self.may_leave_container || other.may_leave_container,
            is_cancelled: self.is_cancelled || other.is_cancelled,
            gpu_offence: self.gpu_offence.or(other.gpu_offence),
        }
    }

    pub fn add_to(self, end: &mut EndRecord) {
        end.usage = Some(self.usage);
        if self.may_leave_container {
            prepend_message(end, CONTAINER_WARNING);
        }
        if self.is_cancelled || self.intervention == Some(Intervention::Administrator) {
            end.state = JobState::Cancelled;
        }
        if let Some(offence) = self.gpu_offence {
            prepend_message(end, &offence.explain());
        }
        if let Some(intervention) = self.intervention {
            prepend_message(end, &intervention.explain(self.is_host_out_of_memory));
        }
    }
}

fn prepend_message(end: &mut EndRecord, text: &str) {
    let details = end.message.take().map_or_default(|message| format!("; {message}"));
    end.message = Some(format!("{text}{details}"));
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::jobs::frames;

    fn transmit<T: serde::de::DeserializeOwned>(value: &impl Serialize) -> T {
        let mut bytes = Vec::new();
        frames::write(&mut bytes, value).unwrap();
        frames::read(&bytes[..]).unwrap()
    }

    #[test]
    fn report_is_compatible_with_plain_usage() {
        let usage = ResourceUsage { cpu_millis: 7, peak_memory_bytes: 1 << 40, ..ResourceUsage::default() };
        let report = JobReport {
            usage,
            intervention: Some(Intervention::OomKill),
            is_host_out_of_memory: true,
            may_leave_container: true,
            is_cancelled: true,
            gpu_offence: Some(GpuOffence::ExceededShare { used_mib: 2, limit_mib: 1 }),
        };

        assert_eq!(transmit::<ResourceUsage>(&report), usage);
        assert_eq!(
            transmit::<JobReport>(&usage),
            JobReport {
                usage,
                intervention: None,
                is_host_out_of_memory: false,
                may_leave_container: false,
                is_cancelled: false,
                gpu_offence: None,
            }
        );
    }
}
