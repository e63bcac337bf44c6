//! `peermon history` and `peermon events`.

use clap::{Args, ValueEnum};

use crate::cli::args::ClientArgs;
use crate::commands::manual;
use crate::scheduler::placement::HostPattern;

/// `--field`
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum HistoryField {
    /// Running and waiting tasks as a percentage of the cores
    Load,
    /// Memory in use
    Memory,
    /// GPUs in use
    Gpus,
    /// Logged-in users (needs people = true in [history])
    Users,
}

/// `peermon history`
#[derive(Clone, Debug, Args)]
#[command(after_long_help = manual::examples("peermon-history"))]
pub struct HistoryArgs {
    /// Host name or IP address
    #[arg(value_name = "HOST")]
    pub host: HostPattern,
    /// Start at TIME, such as 3h (ago), 03:00 or 'yesterday 22:00'
    #[arg(long, value_name = "TIME")]
    pub since: Option<String>,
    /// Show only this metric
    #[arg(long, value_name = "FIELD", ignore_case = true)]
    pub field: Option<HistoryField>,
    /// Print JSON
    #[arg(long, conflicts_with = "csv")]
    pub json: bool,
    /// Print CSV with one line per sample
    #[arg(long)]
    pub csv: bool,
    /// Daemon selection.
    #[command(flatten)]
    pub client: ClientArgs,
}

/// `peermon events`
#[derive(Clone, Debug, Args)]
#[command(after_long_help = manual::examples("peermon-events"))]
pub struct EventsArgs {
    /// Start at TIME, such as 3h (ago), 03:00 or 'yesterday 22:00'
    #[arg(long, value_name = "TIME")]
    pub since: Option<String>,
    /// Print JSON
    #[arg(long)]
    pub json: bool,
    /// Daemon selection.
    #[command(flatten)]
    pub client: ClientArgs,
}
