//! Facts from helper processes. The daemon itself has no device access, because drivers can hang.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::facts::{HostFacts, Kind, Teller, kind_of_told};
use crate::model::{Further, Timestamp};

/// Helpers report at least once a minute. Their facts expire after this long.
const SILENCE_MAX: Duration = Duration::from_secs(150);

/// The latest value of each fact, by number.
#[derive(Debug, Default)]
pub(crate) struct ExternalFacts(BTreeMap<u32, (Timestamp, Teller, Box<[u8]>)>);

impl ExternalFacts {
    /// Replaces all facts from `teller`, ignoring any that it may not report.
    pub fn take(&mut self, now: Timestamp, teller: Teller, facts: &Further) {
        self.0.retain(|_, (_, by, _)| *by != teller);
        let known = facts.iter().filter(|(number, _)| kind_of_told(teller, *number).is_some());
        self.0.extend(known.map(|(number, bytes)| (number, (now, teller, bytes.into()))));
    }

    /// Adds the unexpired facts.
    pub fn add_to(&mut self, now: Timestamp, facts: &mut HostFacts) {
        self.0.retain(|_, (said, ..)| now.since(*said) < SILENCE_MAX);
        for (number, (_, teller, bytes)) in &self.0 {
            match kind_of_told(*teller, *number) {
                Some(Kind::Quick) => facts.more_quick.put(*number, bytes),
                Some(Kind::Slow) => facts.more_slow.put(*number, bytes),
                Some(Kind::Head) | None => {}
            }
        }
    }
}
