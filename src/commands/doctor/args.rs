//! `peermon doctor`.

use clap::Args;

use crate::cli::args::ClientArgs;
use crate::commands::manual;

/// `peermon doctor`
#[derive(Debug, Args)]
#[command(after_long_help = manual::examples("peermon-doctor"))]
pub struct DoctorArgs {
    /// Print the results as one JSON object
    #[arg(long)]
    pub json: bool,
    /// Check your private network's configuration if no daemon answers
    #[arg(short = 'u', long)]
    pub user: bool,
    /// Daemon selection.
    #[command(flatten)]
    pub client: ClientArgs,
}
