//! `peermon upgrade-check`.

use clap::Args;

use crate::cli::args::ClientArgs;
use crate::commands::manual;

/// `peermon upgrade-check`
#[derive(Clone, Debug, Args)]
#[command(after_long_help = manual::examples("peermon-upgrade-check"))]
pub struct UpgradeCheckArgs {
    /// Print the versions and their hosts as JSON
    #[arg(long)]
    pub json: bool,
    /// Daemon selection.
    #[command(flatten)]
    pub client: ClientArgs,
}
