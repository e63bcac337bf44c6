//! Checks that simulated hosts report the right origin and age for each other's metrics.
//!
//! Each sample carries a unique number as its free memory, which does not affect the protocol. The simulator records
//! which host took each numbered sample and when, and compares the rows of the host tables with that record.

use std::time::Duration;

use crate::facts::{HostFacts, Load};
use crate::model::{HostName, Timestamp};

use super::fleet::Fleet;
use super::host::SimHost;
use super::world::World;

/// One sample.
#[derive(Clone, Debug)]
pub(super) struct SampleOrigin {
    taken_at: Timestamp,
    host: HostName,
}

impl World {
    /// Records a sample that `host` takes now.
    pub fn assign_sample_id(&mut self, facts: HostFacts, host: &SimHost) -> HostFacts {
        let Some(samples) = &mut self.sample_origins else { return facts };
        let sample_id = u32::try_from(samples.len()).unwrap_or(u32::MAX);
        samples.push(SampleOrigin { taken_at: self.now, host: host.name() });
        HostFacts { load: Load { memory_available_mib: Some(sample_id), ..facts.load }, ..facts }
    }
}

impl Fleet {
    /// Starts numbering the samples of all hosts.
    #[must_use]
    pub fn with_sample_origin_tracking(mut self) -> Self {
        self.world.sample_origins.get_or_insert_default();
        self
    }

    /// Finds rows that understate their age by more than `transit_time` or show another host's metrics, with the size
    /// of each error.
    #[must_use]
    pub fn find_sample_mismatches(&self, transit_time: Duration) -> Vec<String> {
        let Some(samples) = &self.world.sample_origins else { return Vec::new() };

        let mut errors = Vec::new();
        for observer in self.live_hosts() {
            for row in self.table(observer) {
                let sample_id = row.memory_available_mib.and_then(|sample_id| usize::try_from(sample_id).ok());
                let Some(sample) = sample_id.and_then(|sample_id| samples.get(sample_id)) else { continue };
                let age = Duration::from_millis(row.age_hundredths * 10);
                let true_age = self.world.now.since(sample.taken_at);

                if age + transit_time < true_age {
                    errors.push(format!("{observer} shows {} at {age:?}, which is {true_age:?} old", row.name));
                }
                if row.name != sample.host {
                    errors.push(format!("{observer} shows the metrics of {} as those of {}", sample.host, row.name));
                }
            }
        }
        errors
    }
}
