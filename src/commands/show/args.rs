//! `peermon show`.

use clap::Args;

use crate::cli::args::ClientArgs;
use crate::commands::manual;
use crate::scheduler::placement::HostPattern;

/// `peermon show`
#[derive(Clone, Debug, Args)]
#[command(after_long_help = manual::examples("peermon-show"))]
pub struct ShowArgs {
    /// Show the host with this name or address
    #[arg(value_name = "HOST")]
    pub host: HostPattern,
    /// Print JSON in the format of peermon query --json
    #[arg(long)]
    pub json: bool,
    /// The daemon to query.
    #[command(flatten)]
    pub client: ClientArgs,
}
