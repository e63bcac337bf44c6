//! `peermon settings`

use std::path::PathBuf;

use clap::{Args, Subcommand};

use crate::commands::help;
use crate::config::edit::SettingName;

const EXAMPLES: &[(&str, &str)] = &[
    ("sudo peermon settings set gossip.interval 5", "Report every 5 seconds after the next restart"),
    ("peermon settings set --user host.labels rack=7 gpu=a100", "Set a list in your own settings"),
    ("sudo peermon settings set sense.checks.disk warn", "Enable a health check"),
    ("peermon settings get gossip.port", "Print the port"),
    ("peermon settings list", "List all settings and their defaults"),
    ("peermon settings check --file new.toml", "Check a file before deploying it"),
];

/// `peermon settings`
#[derive(Clone, Debug, Args)]
#[command(after_long_help = help::format_examples(EXAMPLES))]
pub struct SettingsArgs {
    /// The subcommand.
    #[command(subcommand)]
    pub action: SettingsAction,
}

/// The subcommands of `peermon settings`.
#[derive(Clone, Debug, Subcommand)]
pub enum SettingsAction {
    /// Print a setting's value
    Get(GetArgs),
    /// Change one setting and keep the rest of the file
    Set(SetArgs),
    /// List all settings with their values or defaults
    List(SettingsFileArgs),
    /// Check the file for errors
    Check(SettingsFileArgs),
}

/// `peermon settings get`
#[derive(Clone, Debug, Args)]
pub struct GetArgs {
    /// Setting name, such as gossip.interval
    #[arg(value_name = "KEY")]
    pub name: SettingName,
    /// Print the default if the file does not set KEY, even if the output is not a terminal
    #[arg(long)]
    pub or_default: bool,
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
    /// Use your own settings file (the default if there is no system installation)
    #[arg(short, long)]
    pub user: bool,
    /// Use this settings file [default: /etc/peermon/peermon.toml]
    #[arg(short, long, value_name = "FILE", conflicts_with = "user")]
    pub file: Option<PathBuf>,
}
