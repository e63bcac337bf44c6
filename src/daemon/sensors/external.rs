//! What sensors outside of this process say of this host: the daemon is kept from devices, and their drivers hang.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::facts::{HostFacts, Kind, Teller, kind_of_told};
use crate::model::{Further, Timestamp};

/// A sensor speaks every few seconds, or each minute where nothing happens. Who is silent for longer has ended, and what it said is
/// no longer known.
const SILENCE_MAX: Duration = Duration::from_secs(150);

/// The newest that was said, by number of the fact.
#[derive(Debug, Default)]
pub(crate) struct Sensed(BTreeMap<u32, (Timestamp, Teller, Box<[u8]>)>);

impl Sensed {
    /// Takes in what somebody says; what it cannot know is passed over, and what it does not say any more is not known.
    pub fn take(&mut self, now: Timestamp, teller: Teller, facts: &Further) {
        self.0.retain(|_, (_, by, _)| *by != teller);
        let known = facts.iter().filter(|(number, _)| kind_of_told(teller, *number).is_some());
        self.0.extend(known.map(|(number, bytes)| (number, (now, teller, bytes.into()))));
    }

    /// Adds what is known now.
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
