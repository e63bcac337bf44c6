//! Arguments of `peermon ssh-config`.

use std::path::PathBuf;

use clap::{Args, Subcommand};

use crate::cmd::manual;
use crate::model::HostName;
use crate::ssh::alias::options::AliasOptions;

/// `peermon ssh-config`
#[derive(Debug, Args)]
#[command(after_long_help = manual::examples("peermon-ssh-config"))]
pub struct SshConfigArgs {
    /// The subcommand.
    #[command(subcommand)]
    pub action: SshConfigAction,
}

/// Subcommands of `peermon ssh-config`.
#[derive(Debug, Subcommand)]
pub enum SshConfigAction {
    /// Add an alias to ~/.ssh/config
    #[command(after_long_help = manual::examples("peermon-ssh-config"))]
    Install(Box<AliasOptions>),
    /// Remove aliases
    Remove(RemoveArgs),
    /// Choose a host for the calling ssh
    #[command(hide = true)]
    Pick(Box<PickArgs>),
    /// Keep a connection open until ssh takes it
    #[command(hide = true)]
    Keep,
    /// Pass that connection to the calling ssh
    #[command(hide = true)]
    Take(TakeArgs),
}

/// `peermon ssh-config pick`
#[derive(Clone, Debug, Args)]
pub struct PickArgs {
    /// Use DIR as the ssh directory
    #[arg(long, value_name = "DIR")]
    pub folder: PathBuf,
    /// The options given to `install`.
    #[command(flatten)]
    pub lab: AliasOptions,
}

/// `peermon ssh-config take`
#[derive(Clone, Debug, Args)]
pub struct TakeArgs {
    /// The name of the kept connection
    pub connection: String,
    /// The host to connect to if that connection is gone
    pub host: String,
    /// Its ssh port
    pub port: u16,
}

/// `peermon ssh-config remove`
#[derive(Clone, Debug, Args)]
pub struct RemoveArgs {
    /// Remove only this alias [default: all]
    #[arg(long, value_name = "NAME")]
    pub name: Option<HostName>,
}
