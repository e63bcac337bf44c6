//! Checks the origin and age of the metrics in a host table against ground truth.
//!
//! Each sample carries a unique number as its free memory, which does not affect the protocol. That number identifies
//! the host that took the sample and the time.

use std::time::Duration;

use crate::facts::{HostFacts, Load};
use crate::model::{HostName, Timestamp};

use super::fleet::Fleet;
use super::host::SimHost;
use super::world::World;

/// One sample.
#[derive(Clone, Debug)]
pub(super) struct Measured {
    at: Timestamp,
    by: HostName,
}

impl World {
    /// Records a sample that host `by` takes now.
    pub fn number(&mut self, read: HostFacts, by: &SimHost) -> HostFacts {
        let Some(measured) = &mut self.measured else { return read };
        let number = u32::try_from(measured.len()).unwrap_or(u32::MAX);
        measured.push(Measured { at: self.now, by: by.name() });
        HostFacts { load: Load { memory_available_mib: Some(number), ..read.load }, ..read }
    }
}

impl Fleet {
    /// Starts numbering the samples of all hosts.
    #[must_use]
    pub fn numbered(mut self) -> Self {
        self.world.measured.get_or_insert_default();
        self
    }

    /// Finds rows that understate their age by more than `wire` or show another host's metrics, with the size of each
    /// error.
    #[must_use]
    pub fn untrue_rows(&self, wire: Duration) -> Vec<String> {
        let Some(measured) = &self.world.measured else { return Vec::new() };
        let mut untrue = Vec::new();
        for who in self.living() {
            for row in self.table(who) {
                let number = row.memory_available_mib.and_then(|number| usize::try_from(number).ok());
                let Some(reading) = number.and_then(|number| measured.get(number)) else { continue };
                let (age, truth) = (Duration::from_millis(row.age_hundredths * 10), self.world.now.since(reading.at));
                if age + wire < truth {
                    untrue.push(format!("{who} shows {} at {age:?}, which is {truth:?} old", row.name));
                }
                if row.name != reading.by {
                    untrue.push(format!("{who} shows the metrics of {} as those of {}", reading.by, row.name));
                }
            }
        }
        untrue
    }
}
