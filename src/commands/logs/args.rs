//! Arguments of `peermon logs`.

use clap::Args;

use crate::cli::args::ClientArgs;
use crate::commands::help;

const EXAMPLES: &[(&str, &str)] = &[
    ("peermon logs bert | tail", "Print the last lines of the job named bert"),
    ("peermon logs -f kq3vx7ab", "Follow a job's output until it ends"),
];

/// `peermon logs`
#[derive(Clone, Debug, Args)]
#[command(after_long_help = help::format_examples(EXAMPLES))]
pub struct LogsArgs {
    /// Print the output of this job: an id, the unique start of one, or a name
    #[arg(id = "detached_job", value_name = "ID")]
    pub job: String,
    /// Wait for the job to start, and print new output until it ends
    #[arg(short, long)]
    pub follow: bool,
    /// The daemon to ask.
    #[command(flatten)]
    pub client: ClientArgs,
}
