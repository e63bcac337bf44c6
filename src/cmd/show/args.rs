//! `peermon show`.

use clap::Args;

use crate::cli::args::ClientArgs;
use crate::cmd::manual;
use crate::placement::HostPattern;

/// `peermon show`
#[derive(Clone, Debug, Args)]
#[command(after_long_help = manual::examples("peermon-show"))]
pub struct ShowArgs {
    /// A name or an address
    #[arg(value_name = "HOST")]
    pub host: HostPattern,
    /// One object, as peermon query --json has it
    #[arg(long)]
    pub json: bool,
    #[command(flatten)]
    #[allow(missing_docs, reason = "said there")]
    pub client: ClientArgs,
}
