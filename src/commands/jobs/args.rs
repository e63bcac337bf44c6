//! Arguments of `peermon jobs`.

use clap::{Args, ValueEnum};

use crate::cli::args::ClientArgs;
use crate::commands::help;
use crate::jobs::lookup::StateFilter;
use crate::scheduler::placement::HostPattern;

const EXAMPLES: &[(&str, &str)] = &[
    ("peermon jobs", "List your jobs, including detached ones that ended in the last week"),
    ("peermon jobs --all", "Show what runs in the lab, and who is next"),
    ("peermon jobs --all --host node4", "Show what runs on node4"),
    ("peermon jobs 'seed*' --failed", "List the failures of a sweep, with their causes"),
    ("peermon jobs kq3vx7ab", "Show one job in full, with its CPU time and peak memory"),
    ("peermon jobs --failed --json | jq -r '.jobs[].log'", "Print the log files of your failed jobs"),
];

/// `peermon jobs`
#[derive(Clone, Debug, Args)]
#[command(after_long_help = help::format_examples(EXAMPLES))]
pub struct JobsArgs {
    /// List these jobs: ids, names or quoted patterns; an id shows its job in full
    #[arg(id = "any_job", value_name = "JOB")]
    pub jobs: Vec<String>,
    /// List the running and waiting jobs of all users
    #[arg(short, long, conflicts_with_all = ["any_job", "failed"])]
    pub all: bool,
    /// List only jobs that run or ran on these hosts
    #[arg(long, value_name = "HOST", value_delimiter = ',')]
    pub host: Vec<HostPattern>,
    /// List the running and waiting jobs of these users
    #[arg(short, long, value_name = "USER", value_delimiter = ',', conflicts_with_all = ["any_job", "failed"])]
    pub user: Vec<String>,
    /// The states to list.
    #[command(flatten)]
    pub filter: StateFilter,
    /// Print JSON
    #[arg(long)]
    pub json: bool,
    /// Print ids and names for shell completion
    #[arg(long, value_name = "KIND", hide = true, conflicts_with_all = ["all", "json"])]
    pub words: Option<CompletionKind>,
    /// The daemon to ask.
    #[command(flatten)]
    pub client: ClientArgs,
}

/// `--words`
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum CompletionKind {
    /// Jobs that have a record.
    #[value(help = None)]
    Detached,
    /// Jobs that have not ended.
    #[value(help = None)]
    Unfinished,
    /// Both kinds.
    #[value(help = None)]
    Any,
}
