//! Keeps the *facts* (encoded metrics, each identified by a number) that helper processes submit, and adds them to this
//! host's samples.
//!
//! One helper reads the GPUs, because drivers can hang and the daemon itself has no device access. Another runs the
//! programs in `facts.d`.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::facts::{FactKind, FactSource, HostFacts, permitted_fact_kind};
use crate::model::{OptionalFacts, Timestamp};

/// Helpers report at least once a minute. Their facts expire after this long.
const FACT_TTL: Duration = Duration::from_secs(150);

/// The latest value of each fact, by number.
#[derive(Debug, Default)]
pub(crate) struct ExternalFacts(BTreeMap<u32, (Timestamp, FactSource, Box<[u8]>)>);

impl ExternalFacts {
    /// Replaces all facts from `source`, ignoring any that it may not report.
    pub fn replace_facts_from_source(&mut self, now: Timestamp, source: FactSource, facts: &OptionalFacts) {
        self.0.retain(|_, (_, fact_source, _)| *fact_source != source);
        let allowed = facts.iter().filter(|(number, _)| permitted_fact_kind(source, *number).is_some());
        self.0.extend(allowed.map(|(number, bytes)| (number, (now, source, bytes.into()))));
    }

    /// Adds the unexpired facts.
    pub fn add_to_facts(&mut self, now: Timestamp, facts: &mut HostFacts) {
        self.0.retain(|_, (received_at, ..)| now.since(*received_at) < FACT_TTL);
        for (number, (_, source, bytes)) in &self.0 {
            match permitted_fact_kind(*source, *number) {
                Some(FactKind::Report) => facts.report_facts.put(*number, bytes),
                Some(FactKind::Metadata) => facts.metadata_facts.put(*number, bytes),
                Some(FactKind::Header) | None => {}
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn programs_cannot_replace_sensor_facts() {
        let number =
            (0..).find(|number| permitted_fact_kind(FactSource::Sensor, *number) == Some(FactKind::Report)).unwrap();
        let mut external = ExternalFacts::default();
        for (source, value) in [(FactSource::Sensor, 1), (FactSource::Programs, 2)] {
            let mut facts = OptionalFacts::default();
            facts.put(number, &[value]);
            external.replace_facts_from_source(Timestamp::ZERO, source, &facts);
        }

        let mut sample = HostFacts::default();
        external.add_to_facts(Timestamp::ZERO, &mut sample);
        assert_eq!(sample.report_facts.get(number), Some(&[1][..]));
    }
}
