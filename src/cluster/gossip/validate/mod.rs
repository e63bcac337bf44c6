//! Checks that a received record must pass before it is trusted.

pub(super) mod address;
pub(super) mod admission;
pub(super) mod corroboration;
pub(super) mod signatures;
