//! Marks the reports of a host that hears no peer. A peer that receives one knows that the host can send but not
//! receive.
//!
//! The mark only explains why the host gets no work. A separate flag in the report
//! keeps the work away.

use super::body::HostFacts;
use super::fact::{Fact, FactKind};
use crate::model::HostView;

const FACT_NUMBER: u32 = 44;

/// The fact has no content. Its changes are never urgent (`|_, _| false`), because gossip broadcasts them anyway,
/// without the rate limit on urgent facts.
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
