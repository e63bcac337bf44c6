//! `peermon doctor`.

use clap::Args;

use crate::cli::args::ClientArgs;
use crate::commands::help;

const EXAMPLES: &[(&str, &str)] = &[
    ("peermon doctor", "Check this host"),
    ("sudo peermon doctor", "Also identify processes and firewall rules"),
    (
        "peermon doctor --json | jq '.checks[] | select(.verdict != \"ok\")'",
        "Print the checks that did not pass, as JSON",
    ),
];

/// `peermon doctor`
#[derive(Debug, Args)]
#[command(after_long_help = help::format_examples(EXAMPLES))]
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
