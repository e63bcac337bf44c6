//! What the sensors report about this host's GPUs, CPUs and memory.
//!
//! Samples show reserved jobs and other work alike, so this file estimates which part is other work.

use std::time::Duration;

use super::request::ALL_GPUS_MASK;
use super::usage::Holdings;
use crate::model::Timestamp;
use crate::model::gpu_share::ShareableGpu;

/// Maximum age of the sample on which a grant of GPUs is based.
const GPU_SAMPLE_AGE_MAX: Duration = Duration::from_secs(5);

/// A driver can take this long to report a GPU as free after its job has ended.
const DRIVER_RELEASE_DELAY_MAX: Duration = Duration::from_millis(1_500);

/// A GPU that is still busy this long after its release is used by something other than the job.
const JOB_TEARDOWN_TIME_MAX: Duration = Duration::from_secs(30);

/// The time constant of the kernel's one-minute load average.
const LOAD_TIME_CONSTANT: Duration = Duration::from_secs(60);

/// Load that no reservation explains is rounded to whole CPUs, upwards from this fraction: 0.7 takes no CPU, and 0.8
/// takes one. Less is the noise of an idle host.
const BUSY_CPU_LOAD_MIN: f64 = 0.75;

/// Jobs that reserve nothing else claim the *job slot*. It counts as a small share of the host, so that users take
/// turns at it.
const JOB_SLOT_USAGE_SHARE: f64 = 0.01;

/// A measurement of this host's CPUs and memory.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct HostSample {
    /// The number of CPUs that can be reserved.
    pub cores: u16,
    /// The one-minute load average.
    pub load: f64,
    /// Installed memory.
    pub memory_total_mib: u32,
    /// Memory available to new programs.
    pub memory_available_mib: u32,
}

/// What the locks of the other peermon networks on this machine show, apart from the GPUs that they have reserved.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OtherNetworkLocks {
    /// The uid and the GPU mask of each running job whose user is known.
    pub jobs: Vec<(u32, u32)>,
    /// The GPUs that are shared here, and for which such a network waits.
    pub awaited_gpu_mask: u32,
}

/// The latest samples. Masks have one bit per GPU, as in [`crate::model::Claim::fitting`].
#[derive(Clone, Debug, Default)]
pub(super) struct Measurements {
    pub installed_gpu_mask: u32,
    pub idle_gpu_mask: u32,
    /// Reserved by another network on this machine.
    pub other_network_gpu_mask: u32,
    pub other_network_locks: OtherNetworkLocks,
    pub shareable_gpus: Vec<ShareableGpu>,
    pub gpus_sampled_at: Option<Timestamp>,
    /// Released GPUs that have not been seen idle since, and the time of their last release.
    releases: Vec<(u32, Timestamp)>,
    pub host: HostSample,
    pub host_sampled_at: Option<Timestamp>,
    /// The part of the load average that reserved jobs explain, if they use all their CPUs.
    reserved_load: f64,
    reserved_load_at_sample: f64,
}

impl Measurements {
    /// Averages the reserved CPUs as the kernel averages the load, so that the two can be subtracted.
    pub fn advance(&mut self, elapsed: Duration, reserved_cpus: u32) {
        let weight = 1.0 - (-elapsed.div_duration_f64(LOAD_TIME_CONSTANT)).exp();
        self.reserved_load += (f64::from(reserved_cpus) - self.reserved_load) * weight;
    }

    pub fn record_gpus(&mut self, now: Timestamp, installed_gpu_mask: u32, idle_gpu_mask: u32) {
        self.installed_gpu_mask = installed_gpu_mask;
        self.idle_gpu_mask = idle_gpu_mask;
        self.gpus_sampled_at = Some(now);
        self.releases.iter_mut().for_each(|(gpu_mask, _)| *gpu_mask &= !idle_gpu_mask);
    }

    pub fn record_host(&mut self, now: Timestamp, sample: HostSample) {
        self.host = sample;
        self.host_sampled_at = Some(now);
        self.reserved_load_at_sample = self.reserved_load;
    }

    pub fn record_release(&mut self, now: Timestamp, gpu_mask: u32) {
        self.releases.retain_mut(|(mask, _)| {
            *mask &= !gpu_mask;
            *mask != 0
        });
        self.releases.push((gpu_mask, now));
    }

    /// Adds the CPUs of a job that is already running to the average at once, because the load already includes them.
    pub fn record_restored_cpus(&mut self, cpus: u32) {
        self.reserved_load += f64::from(cpus);
        self.reserved_load_at_sample += f64::from(cpus);
    }

    /// The GPU whose bit is the only one in `gpu_mask`, if it can be divided into shares.
    pub fn shareable_gpu(&self, gpu_mask: u32) -> Option<ShareableGpu> {
        self.shareable_gpus.iter().copied().find(|gpu| gpu.gpu == gpu_mask)
    }

    pub fn has_recent_gpu_sample(&self, now: Timestamp) -> bool {
        self.gpus_sampled_at.is_some_and(|sampled_at| now.since(sampled_at) <= GPU_SAMPLE_AGE_MAX)
    }

    /// The GPUs that a new sample might show as idle.
    pub fn possibly_idle_gpu_mask(&self, now: Timestamp) -> u32 {
        let released_gpu_mask = self.gpus_released_within(now, DRIVER_RELEASE_DELAY_MAX);
        if self.has_recent_gpu_sample(now) { self.idle_gpu_mask | released_gpu_mask } else { ALL_GPUS_MASK }
    }

    /// The GPUs that would be free if all reserved jobs ended: those that are idle, reserved or recently released.
    ///
    /// `restored_at` ends the grace period after the daemon's start, in which running jobs restore their reservations.
    /// An earlier sample could mistake such a job for unreserved work, so all installed GPUs count as usable until
    /// there is a sample from that time or later.
    pub fn usable_gpu_mask(&self, reserved_gpu_mask: u32, restored_at: Timestamp) -> u32 {
        let Some(sampled_at) = self.gpus_sampled_at.filter(|at| *at >= restored_at) else {
            return self.installed_gpu_mask;
        };
        let released_gpu_mask = self.gpus_released_within(sampled_at, JOB_TEARDOWN_TIME_MAX);
        self.installed_gpu_mask & (self.idle_gpu_mask | reserved_gpu_mask | released_gpu_mask)
    }

    /// The CPUs that are not occupied by unreserved work.
    pub fn usable_cpus(&self) -> u32 {
        // The cast truncates, so adding 0.25 first rounds up from `BUSY_CPU_LOAD_MIN`: an unreserved load of 2.7
        // takes two CPUs, and 2.8 takes three. The cast turns a negative value into zero.
        let busy_cpus = self.host.load - self.reserved_load_at_sample + (1.0 - BUSY_CPU_LOAD_MIN);
        u32::from(self.host.cores).saturating_sub(busy_cpus as u32)
    }

    /// The largest fraction of any resource, as in dominant resource fairness.
    pub fn dominant_share(&self, held: Holdings) -> f64 {
        let fraction = |part: f64, total: u32| part / f64::from(total.max(1)).max(part);
        fraction(held.gpus, self.installed_gpu_mask.count_ones())
            .max(fraction(held.cpus.into(), self.host.cores.into()))
            .max(fraction(held.memory_mib.into(), self.host.memory_total_mib))
            .max(if held.has_job_slot { JOB_SLOT_USAGE_SHARE } else { 0.0 })
    }

    fn gpus_released_within(&self, now: Timestamp, period: Duration) -> u32 {
        let recent_releases = self.releases.iter().filter(|(_, released_at)| now.since(*released_at) < period);
        recent_releases.fold(0, |all, (gpu_mask, _)| all | gpu_mask)
    }
}
