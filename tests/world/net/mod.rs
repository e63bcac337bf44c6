//! `peermon net` over real sshds, each host in namespaces of its own. None of the sshds has sftp.

mod arguments;
mod commands;
mod failures;
mod isolation;
mod lifecycle;
mod platforms;
mod shared_homes;
pub mod ssh_lab;
