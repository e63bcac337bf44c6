//! `peermon inventory`.

use clap::Args;

use crate::cli::args::ClientArgs;
use crate::commands::manual;

/// `peermon inventory`
#[derive(Clone, Debug, Args)]
#[command(after_long_help = manual::examples("peermon-inventory"))]
pub struct InventoryArgs {
    /// Print all groups, hosts and variables (the default)
    #[arg(long)]
    pub list: bool,
    /// Print the variables of one host
    #[arg(long, value_name = "NAME", conflicts_with = "list")]
    pub host: Option<String>,
    /// Daemon selection.
    #[command(flatten)]
    pub client: ClientArgs,
}
