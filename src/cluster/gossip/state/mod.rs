//! The membership table and the values derived from it. `roster` stores and merges records, and `outgoing` reads them
//! for sending. `live_set` summarises the table, using the age limits of `expiry` and the `groups` for broadcasts.
//! `incarnation` bounds the acceptable versions.

pub(super) mod expiry;
pub(super) mod groups;
pub(super) mod incarnation;
pub(super) mod live_set;
pub(super) mod outgoing;
pub(super) mod roster;
