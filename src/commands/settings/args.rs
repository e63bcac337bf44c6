//! `peermon settings`

use std::path::PathBuf;

use clap::{Args, Subcommand};

use crate::commands::manual;
use crate::config::edit::SettingName;

/// `peermon settings`
#[derive(Clone, Debug, Args)]
#[command(after_long_help = manual::examples("peermon-settings"))]
pub struct SettingsArgs {
    /// The subcommand.
    #[command(subcommand)]
    pub action: SettingsAction,
}

/// The subcommands of `peermon settings`.
#[derive(Clone, Debug, Subcommand)]
pub enum SettingsAction {
    /// Print a setting's value, or nothing if the file does not set it
    Get(GetArgs),
    /// Change one setting and keep the rest of the file
    Set(SetArgs),
    /// Check the file for errors
    Check(SettingsFileArgs),
}

/// `peermon settings get`
#[derive(Clone, Debug, Args)]
pub struct GetArgs {
    /// Setting name, such as gossip.interval
    #[arg(value_name = "KEY")]
    pub name: SettingName,
    /// The file to read.
    #[command(flatten)]
    pub file: SettingsFileArgs,
}

/// `peermon settings set`
#[derive(Clone, Debug, Args)]
pub struct SetArgs {
    /// Setting name, such as gossip.interval
    #[arg(value_name = "KEY")]
    pub name: SettingName,
    /// New value; give several for a list
    #[arg(value_name = "VALUE", required = true)]
    pub values: Vec<String>,
    /// The file to change.
    #[command(flatten)]
    pub file: SettingsFileArgs,
}

/// Selects the settings file.
#[derive(Clone, Debug, Args)]
pub struct SettingsFileArgs {
    /// Use your own settings file instead of the system's
    #[arg(short, long)]
    pub user: bool,
    /// Use this settings file [default: /etc/peermon/peermon.toml]
    #[arg(short, long, value_name = "FILE", conflicts_with = "user")]
    pub file: Option<PathBuf>,
}
