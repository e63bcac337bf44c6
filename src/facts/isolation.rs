//! Marks the reports of a host that hears no peer. A peer that receives one knows that the host can send but not
//! receive.
//!
//! The report's `not_offered` flag makes the host unavailable, even for older versions. This empty fact gives the
//! reason.

use super::body::HostFacts;
use super::fact::{Fact, FactKind};
use crate::model::HostView;

const FACT_NUMBER: u32 = 44;

/// A change is not marked as urgent, because gossip broadcasts it anyway, without the rate limit on urgent facts.
pub(super) const ISOLATED_HOST_FACT: Fact =
    Fact::optional(FACT_NUMBER, FactKind::Report, &[], <[u8]>::is_empty, |_, _| false);

/// Adds the mark to this host's facts.
pub fn mark_isolated(facts: &mut HostFacts) {
    facts.report_facts.put(FACT_NUMBER, &[]);
}

/// Whether `host` reports that it hears no peer.
#[must_use]
pub fn is_isolated(host: &HostView) -> bool {
    host.further.get(FACT_NUMBER).is_some()
}
