//! State that survives a restart of the daemon.

pub(super) mod drain;
pub(super) mod history;
