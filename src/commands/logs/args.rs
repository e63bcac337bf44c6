//! Arguments of `peermon logs`.

use clap::Args;

use crate::cli::args::ClientArgs;
use crate::commands::help;
use crate::jobs::lookup::StateFilter;

const EXAMPLES: &[(&str, &str)] = &[
    ("peermon logs bert", "Print the output of the job named bert"),
    ("peermon logs -n 5 'seed*' --failed", "Print the last five lines of each failed job of a sweep"),
    ("peermon logs -f kq3vx7ab", "Follow a job's output until it ends"),
];

/// `peermon logs`
#[derive(Clone, Debug, Args)]
#[command(after_long_help = help::format_examples(EXAMPLES))]
pub struct LogsArgs {
    /// Print the output of these jobs: ids, names or quoted patterns
    #[arg(id = "detached_job", value_name = "JOB", required_unless_present_any = ["state", "failed"])]
    pub jobs: Vec<String>,
    /// Print only the last N lines of each job
    #[arg(short = 'n', long, value_name = "N", value_parser = parse_line_count)]
    pub lines: Option<u64>,
    /// The states of the jobs.
    #[command(flatten)]
    pub filter: StateFilter,
    /// Print new output until the job ends; follow several jobs one at a time
    #[arg(short, long)]
    pub follow: bool,
    /// The daemon to ask.
    #[command(flatten)]
    pub client: ClientArgs,
}

fn parse_line_count(text: &str) -> Result<u64, String> {
    text.parse().map_err(|_| format!("'{text}' is not a number of lines"))
}
