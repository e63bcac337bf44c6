//! The identity and privileges of processes, and running other programs.

pub mod background;
pub(crate) mod context;
pub mod identity;
pub mod memory_file;
pub mod parent;
pub mod privileges;
pub mod processes;
pub mod restarts;
pub(crate) mod status;
pub mod tool;
