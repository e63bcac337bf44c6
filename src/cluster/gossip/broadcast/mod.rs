//! Two-hop dissemination of reports through relays.

pub(super) mod first_hops;
pub(super) mod outbox;
pub(super) mod relay;
