//! Arguments of `peermon wait`.

use clap::Args;

use crate::cli::args::ClientArgs;
use crate::commands::help;
use crate::config::values::WaitTime;
use crate::jobs::lookup::StateFilter;

const EXAMPLES: &[(&str, &str)] = &[
    ("peermon wait bert && peermon run --detach -- python evaluate.py", "Submit a job once another has succeeded"),
    ("peermon wait 'seed*'", "Wait for a sweep, and fail if any of its jobs failed"),
    ("peermon wait --timeout 2h kq3vx7ab mz2hd5rt", "Wait up to two hours for two jobs"),
];

/// `peermon wait`
#[derive(Clone, Debug, Args)]
#[command(after_long_help = help::format_examples(EXAMPLES))]
pub struct WaitArgs {
    /// Wait for these jobs: ids, names or quoted patterns
    #[arg(id = "detached_job", value_name = "JOB", required_unless_present_any = ["all", "state", "failed"])]
    pub jobs: Vec<String>,
    /// Wait for all of your unfinished detached jobs, and count the failures that you have not seen
    #[arg(long, conflicts_with_all = ["detached_job", "failed"])]
    pub all: bool,
    /// The states of the jobs when the wait begins.
    #[command(flatten)]
    pub filter: StateFilter,
    /// Give up after TIME, such as 10m, and exit with 124; the jobs continue
    #[arg(short, long, value_name = "TIME")]
    pub timeout: Option<WaitTime>,
    /// The daemon to ask.
    #[command(flatten)]
    pub client: ClientArgs,
}
