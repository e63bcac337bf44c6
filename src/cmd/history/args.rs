//! `peermon history` and `peermon events`.

use clap::{Args, ValueEnum};

use crate::cli::args::ClientArgs;
use crate::cmd::manual;
use crate::placement::HostPattern;

/// `--field`
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum HistoryField {
    /// Tasks that run or wait, of its cores
    Load,
    /// Memory in use
    Memory,
    /// GPUs on which somebody computes
    Gpus,
    /// People who are logged in, where the daemon keeps that
    Users,
}

/// `peermon history`
#[derive(Clone, Debug, Args)]
#[command(after_long_help = manual::examples("peermon-history"))]
pub struct HistoryArgs {
    /// A name or an address
    #[arg(value_name = "HOST")]
    pub host: HostPattern,
    /// Only since then: 3h, 30m, or a time of the day like 03:00
    #[arg(long, value_name = "TIME")]
    pub since: Option<String>,
    /// Only this figure
    #[arg(long, value_name = "FIELD")]
    pub field: Option<HistoryField>,
    /// One object
    #[arg(long, conflicts_with = "csv")]
    pub json: bool,
    /// A line for each step
    #[arg(long)]
    pub csv: bool,
    /// Which daemon.
    #[command(flatten)]
    pub client: ClientArgs,
}

/// `peermon events`
#[derive(Clone, Debug, Args)]
#[command(after_long_help = manual::examples("peermon-events"))]
pub struct EventsArgs {
    /// Only since then: 3h, 30m, or a time of the day like 03:00
    #[arg(long, value_name = "TIME")]
    pub since: Option<String>,
    /// One object
    #[arg(long)]
    pub json: bool,
    /// Which daemon.
    #[command(flatten)]
    pub client: ClientArgs,
}
