//! `peermon drain` and `peermon undrain`.

use clap::Args;

use crate::cli::args::ClientArgs;
use crate::cmd::manual;
use crate::config::ssh_hosts::SshHost;

/// `peermon drain`
#[derive(Clone, Debug, Args)]
#[command(after_long_help = manual::examples("peermon-drain"))]
pub struct DrainArgs {
    /// Hosts [default: this one], and why they take no work from now on; nothing: list those that take none
    #[arg(value_name = "HOST]... [REASON")]
    pub words: Vec<String>,
    /// Until then, like 2h or 18:00
    #[arg(long, value_name = "TIME")]
    pub until: Option<String>,
    /// The reason and its author come on stdin, as from another host
    #[arg(long, hide = true, conflicts_with = "words")]
    pub stdin: bool,
    #[command(flatten)]
    #[allow(missing_docs, reason = "said there")]
    pub client: ClientArgs,
}

/// `peermon undrain`
#[derive(Clone, Debug, Args)]
#[command(after_long_help = manual::examples("peermon-undrain"))]
pub struct UndrainArgs {
    /// These hosts instead of this one, through ssh and sudo
    #[arg(value_name = "[USER@]HOST")]
    pub hosts: Vec<SshHost>,
    #[command(flatten)]
    #[allow(missing_docs, reason = "said there")]
    pub client: ClientArgs,
}
