//! *GPU shares*: reservations of a part of one GPU's memory.
//!
//! A share is a part of the *nominal* size, with which the card is sold. The card *offers* less than that to jobs, so
//! each share is scaled down: on a 48 GB card that offers 45 GiB, a share of 8G may use 7.5 GiB.

use super::OptionalFacts;

/// The most shares on one GPU.
pub const SHARES_PER_GPU_MAX: usize = 8;

/// The fact in which the sensor sends its [`ShareableGpu`]s to its daemon. It is never gossiped.
const FACT_NUMBER: u32 = 62;

/// A GPU that can be divided into shares.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ShareableGpu {
    /// A mask with only this GPU's bit set.
    pub gpu: u32,
    /// The size with which the card is sold.
    pub nominal_mib: u32,
    /// The memory that the idle card has for jobs, beside its driver and any desktop.
    pub offered_mib: u32,
    /// The memory that is unused at present.
    pub free_mib: u32,
}

impl ShareableGpu {
    /// The memory that a share of `share_mib` may use.
    #[must_use]
    pub fn memory_limit_mib(self, share_mib: u32) -> u32 {
        scale(share_mib, self.offered_mib, self.nominal_mib)
    }

    /// The size of the share that may use `memory_mib`.
    #[must_use]
    pub fn share_with_memory_mib(self, memory_mib: u32) -> u32 {
        scale(memory_mib, self.nominal_mib, self.offered_mib)
    }

    /// Adds `gpus` to a sensor reading.
    pub fn add_to_sensor_facts(gpus: &[Self], reading: &mut OptionalFacts) {
        if gpus.is_empty() {
            return;
        }

        let rows: Vec<_> = gpus.iter().map(|gpu| [gpu.gpu, gpu.nominal_mib, gpu.offered_mib, gpu.free_mib]).collect();
        let mut bytes = Vec::new();
        ciborium::into_writer(&rows, &mut bytes).expect("numbers serialise");
        reading.put(FACT_NUMBER, &bytes);
    }

    /// The GPUs in a sensor reading.
    #[must_use]
    pub fn from_sensor_facts(reading: &OptionalFacts) -> Vec<Self> {
        let rows: Option<Vec<[u32; 4]>> = reading.get(FACT_NUMBER).and_then(|bytes| ciborium::from_reader(bytes).ok());
        let to_gpu =
            |[gpu, nominal_mib, offered_mib, free_mib]: [u32; 4]| Self { gpu, nominal_mib, offered_mib, free_mib };
        rows.into_iter().flatten().map(to_gpu).filter(|gpu| gpu.gpu.is_power_of_two()).collect()
    }
}

fn scale(mib: u32, numerator: u32, denominator: u32) -> u32 {
    let scaled = u64::from(mib) * u64::from(numerator) / u64::from(denominator.max(1));
    u32::try_from(scaled).unwrap_or(u32::MAX)
}
