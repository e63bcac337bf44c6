//! `peermon top`.

use clap::Args;

use crate::cli::args::ClientArgs;
use crate::commands::help;
use crate::config::values::Seconds;
use crate::dashboard::tui::listing::{SortKey, View};
use crate::facts::GpuRequest;
use crate::scheduler::placement::Filter;

const EXAMPLES: &[(&str, &str)] = &[
    ("peermon top --group room", "Show all hosts by room"),
    ("peermon top --view gpus", "Show one row per GPU"),
    ("peermon top --view jobs", "Show running and waiting jobs, with totals per user"),
    ("peermon top --once", "Print one snapshot"),
];

/// `peermon top`
#[derive(Clone, Debug, Args)]
#[command(after_long_help = help::format_examples(EXAMPLES))]
pub struct TopArgs {
    /// Sort hosts by KEY
    #[arg(long, value_name = "KEY", default_value = "best", ignore_case = true)]
    pub sort: SortKey,
    /// Show only hosts that match EXPR, such as 'gpus_free >= 2'
    #[arg(long = "where", value_name = "EXPR", allow_hyphen_values = true)]
    pub filter: Option<Filter>,
    /// Show only hosts in this pool from peermon.toml
    #[arg(long, value_name = "NAME")]
    pub pool: Option<String>,
    /// Show only hosts with these GPUs free: 2, 24G, 2x24G or a100:2
    #[arg(long, value_name = "[Nx]KIND")]
    pub gpu: Option<GpuRequest>,
    /// Start in this view
    #[arg(long, default_value = "hosts", ignore_case = true)]
    pub view: View,
    /// Group hosts by this label
    #[arg(long, value_name = "LABEL")]
    pub group: Option<String>,
    /// Refresh at this interval
    #[arg(short, long, value_name = "SECS", default_value = "1")]
    pub delay: Seconds,
    /// Print one snapshot and exit
    #[arg(long)]
    pub once: bool,
    /// Disable the drain and undrain keys
    #[arg(long)]
    pub readonly: bool,
    /// Draw with ASCII characters only
    #[arg(long)]
    pub ascii: bool,
    /// The daemon to query.
    #[command(flatten)]
    pub client: ClientArgs,
}
