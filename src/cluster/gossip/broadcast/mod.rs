//! Two-hop dissemination of records. `relay` sends them through one member of each group of hosts, `relay_selector`
//! chooses that member, and `outbox` paces the messages.

pub(super) mod outbox;
pub(super) mod relay;
pub(super) mod relay_selector;
