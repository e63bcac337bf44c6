//! `peermon settings`

use std::path::PathBuf;

use clap::{Args, Subcommand};

use crate::cmd::manual;
use crate::config::edit::SettingName;

/// `peermon settings`
#[derive(Clone, Debug, Args)]
#[command(after_long_help = manual::examples("peermon-settings"))]
pub struct SettingsArgs {
    /// What to do.
    #[command(subcommand)]
    pub action: SettingsAction,
}

/// What `peermon settings` does.
#[derive(Clone, Debug, Subcommand)]
pub enum SettingsAction {
    /// Print what the file says; nothing where it leaves it to the default
    Get(GetArgs),
    /// Write a value, and leave all else as it is
    Set(SetArgs),
    /// Say what a daemon would refuse in the file
    Check(WhichFileArgs),
}

/// `peermon settings get`
#[derive(Clone, Debug, Args)]
pub struct GetArgs {
    /// As in the file: gossip.interval
    #[arg(value_name = "KEY")]
    pub name: SettingName,
    /// Of which file.
    #[command(flatten)]
    pub file: WhichFileArgs,
}

/// `peermon settings set`
#[derive(Clone, Debug, Args)]
pub struct SetArgs {
    /// As in the file: gossip.interval
    #[arg(value_name = "KEY")]
    pub name: SettingName,
    /// Several make a list
    #[arg(value_name = "VALUE", required = true)]
    pub values: Vec<String>,
    /// In which file.
    #[command(flatten)]
    pub file: WhichFileArgs,
}

/// Whose settings.
#[derive(Clone, Debug, Args)]
pub struct WhichFileArgs {
    /// Those of your private network, not the host's
    #[arg(short, long)]
    pub user: bool,
    /// Those in this file [default: /etc/peermon/peermon.toml]
    #[arg(short, long, value_name = "FILE", conflicts_with = "user")]
    pub file: Option<PathBuf>,
}
