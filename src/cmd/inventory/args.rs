//! `peermon inventory`.

use clap::Args;

use crate::cli::args::ClientArgs;
use crate::cmd::manual;

/// `peermon inventory`
#[derive(Clone, Debug, Args)]
#[command(after_long_help = manual::examples("peermon-inventory"))]
pub struct InventoryArgs {
    /// All hosts in groups, with their variables: what is printed without an option too
    #[arg(long)]
    pub list: bool,
    /// The variables of one host
    #[arg(long, value_name = "NAME", conflicts_with = "list")]
    pub host: Option<String>,
    /// Which daemon.
    #[command(flatten)]
    pub client: ClientArgs,
}
