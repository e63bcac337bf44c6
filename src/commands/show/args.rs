//! `peermon show`.

use clap::Args;

use crate::cli::args::ClientArgs;
use crate::commands::help;
use crate::scheduler::placement::HostPattern;

const EXAMPLES: &[(&str, &str)] = &[
    ("peermon show", "Show the details of this host"),
    ("peermon show node7", "Show the details of node7"),
    ("peermon show 192.168.7.31 --json", "Print the host with this address as JSON"),
];

/// `peermon show`
#[derive(Clone, Debug, Args)]
#[command(after_long_help = help::format_examples(EXAMPLES))]
pub struct ShowArgs {
    /// Show the host with this name or address [default: this host]
    #[arg(value_name = "HOST")]
    pub host: Option<HostPattern>,
    /// Print JSON in the format of peermon query --json, with the running jobs
    #[arg(long)]
    pub json: bool,
    /// The daemon to query.
    #[command(flatten)]
    pub client: ClientArgs,
}
