//! One GPU or MIG instance. MIG (Multi-Instance GPU) divides an NVIDIA card into instances that jobs use separately.

use serde::{Deserialize, Serialize};

use crate::model::gpu_share::ShareableGpu;

const GIB: u64 = 1 << 30;

/// One GPU or MIG instance. Its serialised form is an element of the `gpu_list` field.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Gpu {
    /// The model name, usually without the vendor.
    pub model: String,
    /// Total memory.
    pub memory_total_bytes: Option<u64>,
    /// Unused memory.
    pub memory_free_bytes: Option<u64>,
    /// Memory that the driver keeps for itself, which is neither free nor used by programs.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub memory_driver_bytes: Option<u64>,
    /// The share of the driver's last sample period in which the GPU was working.
    pub utilization_percent: Option<u8>,
    /// The number of users with compute processes on it; 6 means 6 or more.
    pub users: Option<u8>,
    /// Whether it is idle by its host's rule and not reserved.
    pub free: Option<bool>,
    /// Whether the kernel has suspended it to save power.
    pub asleep: bool,
    /// Whether it accepts no further compute process.
    pub closed: bool,
    /// Its position in the host's list of GPUs, which is also its bit in a reservation. Set when facts are decoded.
    #[serde(skip)]
    pub slot: usize,
    /// Its position among the slots of its vendor, as in `PEERMON_GPUS`. Set when facts are decoded.
    pub index: usize,
    /// The vendor.
    pub vendor: GpuVendor,
    /// Whether it is a MIG instance.
    pub mig: bool,
    /// Whether NVIDIA's Multi-Process Service runs on its host, which can renumber the devices.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub mps: bool,
    /// Whether it uses system memory instead of its own.
    pub unified_memory: bool,
    /// Whether a job has reserved it.
    pub reserved: bool,
    /// If it is shared, the largest further share that it would take. A shared GPU is also `reserved`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub share_left_bytes: Option<u64>,
    /// Whether it is idle, but kept for a waiting job.
    pub set_aside: bool,
    /// The core temperature.
    pub temperature_celsius: Option<u8>,
    /// Whether it slows down to protect itself from heat.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub overheating: bool,
    /// Why it cannot run jobs.
    pub unusable: Option<GpuUnusableReason>,
    /// The number that `nvidia-smi` gives the physical card.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub driver_index: Option<u8>,
    /// The UUID of the physical card. Only the sensor knows it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub card_uuid: Option<String>,
    /// The users who have reserved it or run compute processes on it.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub user_names: Vec<String>,
    /// Its compute processes. Only the sensor knows them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub compute_processes: Vec<ComputeProcess>,
    /// The memory that a desktop holds. Only the sensor knows it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub memory_desktop_bytes: Option<u64>,
    /// Whether its compute mode allows only one process. Only the sensor knows it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub exclusive: bool,
    /// How long it had been in its state when the report was made.
    #[serde(skip)]
    pub state_seconds: Option<u64>,
}

/// A process that computes on a GPU, as the driver lists it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ComputeProcess {
    /// Its id outside all containers.
    pub pid: u32,
    /// The memory that it holds on the GPU.
    pub memory_bytes: Option<u64>,
}

impl Gpu {
    /// Marks it as unable to run jobs, and as taken for readers of the usage fact alone.
    #[must_use]
    pub fn into_unusable(self, reason: GpuUnusableReason) -> Self {
        Self { unusable: Some(reason), free: Some(false), closed: true, ..self }
    }

    /// Its state. A reserved GPU stays `Reserved` while its job computes.
    #[must_use]
    pub fn state(&self) -> GpuState {
        match (self.unusable, self.reserved || self.set_aside, self.free) {
            (Some(GpuUnusableReason::Failed), ..) => GpuState::Failed,
            (Some(_), ..) => GpuState::Unavailable,
            (None, true, _) => GpuState::Reserved,
            (None, false, Some(true)) => GpuState::Free,
            (None, false, Some(false)) => GpuState::Busy,
            (None, false, None) => GpuState::Unknown,
        }
    }

    pub(super) fn has_unidentified_user(&self) -> bool {
        (self.reserved || self.state() == GpuState::Busy) && self.user_names.is_empty()
    }

    /// The memory that programs use.
    #[must_use]
    pub fn memory_used_bytes(&self) -> Option<u64> {
        let allocated_bytes = self.memory_total_bytes?.saturating_sub(self.memory_free_bytes?);
        Some(allocated_bytes.saturating_sub(self.memory_driver_bytes.unwrap_or(0)))
    }

    /// Describes a GPU of a sensor reading for the ledger, unless it can only be granted whole. `slot` is its position
    /// in that reading.
    #[must_use]
    pub fn to_shareable(&self, slot: usize) -> Option<ShareableGpu> {
        if self.mig || self.exclusive || self.unified_memory || self.unusable.is_some() {
            return None;
        }

        let taken_bytes = self.memory_driver_bytes.unwrap_or(0) + self.memory_desktop_bytes.unwrap_or(0);
        let offered_bytes = self.memory_total_bytes?.checked_sub(taken_bytes)?;
        let free_bytes = if self.asleep { offered_bytes } else { self.memory_free_bytes? };
        let to_mib = |bytes: u64| u32::try_from(bytes >> 20).ok();
        Some(ShareableGpu {
            gpu: 1 << slot,
            nominal_mib: to_mib(self.nominal_memory_bytes()?)?,
            offered_mib: to_mib(offered_bytes)?,
            free_mib: to_mib(free_bytes)?,
        })
    }

    /// The memory size that the card is sold with, which drivers understate.
    ///
    /// Firmware takes up to 0.75 GiB (an RTX 4090 reports 24,564 MiB). ECC on GDDR cards takes a further sixteenth (a
    /// 48 GB L40S reports 46,068 MiB), and such cards come in multiples of 4 GiB.
    #[must_use]
    pub fn nominal_memory_bytes(&self) -> Option<u64> {
        let total = self.memory_total_bytes?;
        if self.unified_memory {
            return Some(total);
        }
        // A total of about 15/16 of the next such multiple indicates ECC.
        let capacity_without_ecc = total.checked_next_multiple_of(4 * GIB)?;
        let has_ecc = (0.92..0.945).contains(&(total as f64 / capacity_without_ecc as f64));
        Some(if has_ecc { capacity_without_ecc } else { total.max((total + GIB * 3 / 4) / GIB * GIB) })
    }
}

/// A GPU vendor. Each has its own device numbering and environment variables.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum GpuVendor {
    /// NVIDIA.
    #[default]
    Nvidia = 0,
    /// AMD.
    Amd = 1,
    /// Intel.
    Intel = 2,
}

impl GpuVendor {
    /// All vendors by wire code, which is also the order of preference on a host that has several.
    pub const ALL: [Self; 3] = [Self::Nvidia, Self::Amd, Self::Intel];

    /// The vendor's name.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Nvidia => "NVIDIA",
            Self::Amd => "AMD",
            Self::Intel => "Intel",
        }
    }
}

/// Why a GPU cannot run jobs. The values are wire codes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum GpuUnusableReason {
    /// The driver returns errors for it, no longer lists it, or reports that it needs a reset or replacement.
    Failed = 1,
    /// MIG mode is enabled, but no instance has been created.
    NoMigInstances = 2,
    /// The compute mode is "prohibited", or the compute driver does not support the card.
    ComputeDisabled = 3,
    /// Integrated graphics, which has a slot only to keep the device numbers of later cards right.
    Integrated = 4,
}

impl GpuUnusableReason {
    pub(super) const ALL: [Self; 4] = [Self::Failed, Self::NoMigInstances, Self::ComputeDisabled, Self::Integrated];

    /// A short description.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Failed => "failed",
            Self::NoMigInstances => "MIG enabled without instances",
            Self::ComputeDisabled => "compute disabled",
            Self::Integrated => "integrated graphics",
        }
    }

    /// Whether the GPU is still included in the `gpus` field.
    pub(super) fn counts_toward_gpu_total(self) -> bool {
        match self {
            Self::Failed | Self::Integrated => false,
            Self::NoMigInstances | Self::ComputeDisabled => true,
        }
    }
}

/// The state of a GPU, as `peermon gpus` shows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum GpuState {
    /// Idle and not reserved.
    Free,
    /// Reserved through peermon, or set aside for a waiting job.
    Reserved,
    /// In use without a reservation.
    Busy,
    /// The card or its driver has failed.
    Failed,
    /// Working, but not open to jobs.
    Unavailable,
    /// The host does not report enough to decide.
    Unknown,
}

impl GpuState {
    /// All states.
    pub const ALL: [Self; 6] = [Self::Free, Self::Reserved, Self::Busy, Self::Failed, Self::Unavailable, Self::Unknown];

    /// The name used in tables and JSON.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Free => "free",
            Self::Reserved => "reserved",
            Self::Busy => "busy",
            Self::Failed => "failed",
            Self::Unavailable => "unavailable",
            Self::Unknown => "unknown",
        }
    }
}
