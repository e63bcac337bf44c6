//! The membership table and the values derived from it.

pub(super) mod expiry;
pub(super) mod groups;
pub(super) mod incarnation;
pub(super) mod live_set;
pub(super) mod outgoing;
pub(super) mod roster;
