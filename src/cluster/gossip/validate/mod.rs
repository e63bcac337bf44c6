//! Checks that a received record must pass before it is trusted. `admission` applies limits, `signatures` checks the
//! author, and `address` holds back metadata that conflicts with a known host. A new host is then stored, but is used
//! only once `corroboration` has verified it.

pub(super) mod address;
pub(super) mod admission;
pub(super) mod corroboration;
pub(super) mod signatures;
