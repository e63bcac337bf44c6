//! Arguments of `peermon connect`.

use clap::Args;

use crate::commands::manual;
use crate::launch::ssh::gateway::GatewayOptions;

/// `peermon connect`
#[derive(Clone, Debug, Args)]
#[command(after_long_help = manual::examples("peermon-connect"))]
pub struct ConnectArgs {
    /// Choose the best host again, and keep that one
    #[arg(long)]
    pub new: bool,
    /// The hosts and how to reach them.
    #[command(flatten)]
    pub options: GatewayOptions,
}
