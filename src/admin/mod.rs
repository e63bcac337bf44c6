//! Tools for administrators: `deploy` adds hosts to a network, and [`doctor`] diagnoses it.

pub(crate) mod deploy;
pub mod doctor;
