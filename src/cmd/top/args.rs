//! `peermon top`.

use clap::{Args, ValueEnum};

use crate::cli::args::ClientArgs;
use crate::cmd::manual;
use crate::config::values::Seconds;
use crate::placement::Filter;

/// In which order hosts are shown.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum SortKey {
    /// The best first, as all commands choose them
    #[default]
    Best,
    /// By name
    Name,
    /// The most load for each core first
    Load,
    /// The least free memory first
    Memory,
    /// The most free GPUs first
    Gpus,
    /// The most people first
    Users,
    /// The oldest figures first
    Age,
}

/// `peermon top`
#[derive(Clone, Debug, Args)]
#[command(after_long_help = manual::examples("peermon-top"))]
pub struct TopArgs {
    /// Which hosts come first
    #[arg(long, value_name = "KEY", default_value = "best")]
    pub sort: SortKey,
    /// Only hosts where this is so, as 'gpus_free >= 2 && !console'
    #[arg(long = "where", value_name = "EXPR", allow_hyphen_values = true)]
    pub filter: Option<Filter>,
    /// Seconds between two looks
    #[arg(short, long, value_name = "SECS", default_value = "1")]
    pub delay: Seconds,
    /// One picture and out
    #[arg(long)]
    pub once: bool,
    /// Offer nothing that changes hosts
    #[arg(long)]
    pub readonly: bool,
    /// Bars of ASCII signs alone
    #[arg(long)]
    pub ascii: bool,
    /// Which daemon.
    #[command(flatten)]
    pub client: ClientArgs,
}
