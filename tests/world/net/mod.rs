//! `peermon net` over real sshds, with each host in its own namespaces. None of the sshds has sftp.

mod arguments;
mod commands;
mod failures;
mod gpu_locks;
mod isolation;
mod lifecycle;
mod platforms;
mod shared_homes;
mod sharing;
pub mod ssh_lab;
