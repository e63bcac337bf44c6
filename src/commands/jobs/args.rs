//! Arguments of `peermon jobs`.

use clap::{Args, ValueEnum};

use crate::cli::args::ClientArgs;
use crate::commands::help;

const EXAMPLES: &[(&str, &str)] = &[
    ("peermon jobs", "List your jobs, including detached ones that ended in the last week"),
    ("peermon jobs --all", "Show what runs in the lab, and who is next"),
    ("peermon jobs --json | jq -r '.jobs[] | select(.state == \"failed\").id'", "Print the ids of your failed jobs"),
];

/// `peermon jobs`
#[derive(Clone, Debug, Args)]
#[command(after_long_help = help::format_examples(EXAMPLES))]
pub struct JobsArgs {
    /// List the running and waiting jobs of all users
    #[arg(short, long)]
    pub all: bool,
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
}
