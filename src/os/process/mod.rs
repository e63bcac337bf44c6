//! The identity and privileges of processes, and running other programs.
//!
//! `processes`, `parent` and `status` inspect processes through `/proc`, and `identity` recognises one despite the
//! reuse of ids. `privileges` looks up accounts and drops root, and `context` copies limits and priority. `tool` runs a
//! program with a timeout, `background` separates a process from a job, `restarts` slows a failing service, and
//! `memory_file` shares data without a disk.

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
