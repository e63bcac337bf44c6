//! `peermon upgrade-check`.

use clap::Args;

use crate::cli::args::ClientArgs;
use crate::commands::help;

const EXAMPLES: &[(&str, &str)] = &[
    ("peermon upgrade-check", "Show each host's version"),
    ("peermon upgrade-check --json | jq -r '.versions[1:][].hosts[]'", "List the hosts that need an upgrade"),
];

/// `peermon upgrade-check`
#[derive(Clone, Debug, Args)]
#[command(after_long_help = help::format_examples(EXAMPLES))]
pub struct UpgradeCheckArgs {
    /// Print the versions and their hosts as JSON
    #[arg(long)]
    pub json: bool,
    /// Daemon selection.
    #[command(flatten)]
    pub client: ClientArgs,
}
