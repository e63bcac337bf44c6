//! `autoMPIgen` and the host files that it writes.

mod deepspeed;
mod host_file;
mod host_file_fit;
mod host_names;
mod logins;
mod mpigen;
