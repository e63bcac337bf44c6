//! Arguments of `peermon status`.

use clap::Args;

use crate::cli::args::ClientArgs;
use crate::commands::help;

const EXAMPLES: &[(&str, &str)] = &[("peermon status", "Check the daemon and see which hosts are drained or down")];

/// `peermon status`
#[derive(Clone, Debug, Args)]
#[command(after_long_help = help::format_examples(EXAMPLES))]
pub struct StatusArgs {
    /// Print the daemon's status as JSON
    #[arg(long)]
    pub json: bool,
    /// The daemon to query.
    #[command(flatten)]
    pub client: ClientArgs,
}
