//! Two-hop dissemination of reports through relays.

pub(super) mod outbox;
pub(super) mod relay;
pub(super) mod relay_selector;
