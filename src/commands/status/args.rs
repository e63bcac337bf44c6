//! Arguments of `peermon status`.

use clap::Args;

use crate::cli::args::ClientArgs;
use crate::commands::manual;

/// `peermon status`
#[derive(Clone, Debug, Args)]
#[command(after_long_help = manual::examples("peermon-status"))]
pub struct StatusArgs {
    /// Print the daemon's status as JSON
    #[arg(long)]
    pub json: bool,
    /// The daemon to query.
    #[command(flatten)]
    pub client: ClientArgs,
}
