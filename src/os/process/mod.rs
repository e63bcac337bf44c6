//! The identity and privileges of processes, and running other programs.
//!
//! `processes`, `parent`, `status` and `identity` inspect processes through `/proc`. `privileges`, `context` and
//! `background` control what a process may do and what it inherits.

pub mod background;
pub(crate) mod context;
pub(crate) mod executable;
pub mod identity;
pub mod memory_file;
pub mod parent;
pub mod privileges;
pub mod processes;
pub mod restarts;
pub(crate) mod status;
pub mod tool;
