//! `peermon history` and `peermon events`.

use clap::{Args, ValueEnum};

use crate::cli::args::ClientArgs;
use crate::commands::help;
use crate::scheduler::placement::HostPattern;

const HISTORY_EXAMPLES: &[(&str, &str)] = &[
    ("peermon history node7", "Show the last 24 hours of node7"),
    ("peermon history node7 --since 10m", "Show the last ten minutes in detail"),
    ("peermon history node7 --since 7d --until 2d", "Show five days of the past week"),
    ("peermon history --all --since 30d", "Summarise a month of load, memory and GPU use"),
    ("peermon query --at 03:10", "Show all hosts as they were at 03:10"),
    ("peermon history node7 --csv --field load", "Export the load as CSV"),
];

const EVENTS_EXAMPLES: &[(&str, &str)] = &[
    ("peermon events", "List the events of the last 24 hours"),
    ("peermon events --since 22:00", "List the events since 22:00"),
    ("peermon events node7 --since 7d", "List a week of node7's events"),
    ("peermon events --follow --json", "Print each new event as a line of JSON"),
];

/// `--field`
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum HistoryField {
    /// Load average
    Load,
    /// Memory in use
    Memory,
    /// GPUs that are taken, and their utilisation
    Gpus,
    /// Logged-in users (needs people = true in [history])
    Users,
}

/// `peermon history`
#[derive(Clone, Debug, Args)]
#[command(after_long_help = help::format_examples(HISTORY_EXAMPLES))]
pub struct HistoryArgs {
    /// Host name or IP address [default: this host]
    #[arg(value_name = "HOST")]
    pub host: Option<HostPattern>,
    /// Summarise each host and the whole lab
    #[arg(short, long, conflicts_with_all = ["host", "field"])]
    pub all: bool,
    /// Start at TIME, such as 3h or 7d (ago), 03:00 or 'friday 22:00'
    #[arg(long, value_name = "TIME")]
    pub since: Option<String>,
    /// End at TIME instead of now
    #[arg(long, value_name = "TIME")]
    pub until: Option<String>,
    /// Show only this metric
    #[arg(long, value_name = "FIELD", ignore_case = true)]
    pub field: Option<HistoryField>,
    /// Print JSON
    #[arg(long, conflicts_with = "csv")]
    pub json: bool,
    /// Print CSV with one line per sample, or per host with --all
    #[arg(long)]
    pub csv: bool,
    /// Daemon selection.
    #[command(flatten)]
    pub client: ClientArgs,
}

/// `peermon events`
#[derive(Clone, Debug, Args)]
#[command(after_long_help = help::format_examples(EVENTS_EXAMPLES))]
pub struct EventsArgs {
    /// List only the events of this host
    #[arg(value_name = "HOST")]
    pub host: Option<HostPattern>,
    /// Start at TIME, such as 3h or 7d (ago), 03:00 or 'friday 22:00'
    #[arg(long, value_name = "TIME")]
    pub since: Option<String>,
    /// End at TIME instead of now
    #[arg(long, value_name = "TIME")]
    pub until: Option<String>,
    /// Print new events as they happen, until interrupted
    ///
    /// Earlier events are printed only with --since. The command keeps running while the daemon restarts.
    #[arg(short, long, conflicts_with = "until")]
    pub follow: bool,
    /// Print JSON; with --follow, one object per line
    #[arg(long)]
    pub json: bool,
    /// Daemon selection.
    #[command(flatten)]
    pub client: ClientArgs,
}
