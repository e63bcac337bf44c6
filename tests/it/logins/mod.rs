//! `smarterSSH` and `peermon ssh-config`, with stand-ins for the remote side.

mod broken_hosts;
mod ssh;
mod ssh_config;
