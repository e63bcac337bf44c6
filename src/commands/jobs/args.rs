//! Arguments of `peermon jobs`.

use clap::builder::{PossibleValuesParser, TypedValueParser};
use clap::{Args, ValueEnum};

use crate::cli::args::ClientArgs;
use crate::commands::help;
use crate::model::job::JobState;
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

/// The options that narrow a selection of jobs.
#[derive(Clone, Debug, Default, Args)]
pub struct StateFilter {
    /// Select only jobs in these states, such as waiting,running
    #[arg(long, value_name = "LIST", value_delimiter = ',', value_parser = state_parser(), hide_possible_values = true)]
    pub state: Vec<JobState>,
    /// Select only jobs that failed, timed out or were lost, and have not been rerun
    #[arg(long, conflicts_with = "state")]
    pub failed: bool,
}

impl StateFilter {
    pub(crate) fn is_empty(&self) -> bool {
        self.state.is_empty() && !self.failed
    }

    pub(crate) fn accepts(&self, state: JobState) -> bool {
        if self.failed { state.is_failure() } else { self.state.is_empty() || self.state.contains(&state) }
    }
}

fn state_parser() -> impl TypedValueParser<Value = JobState> {
    let find = |name: String| JobState::ALL.into_iter().find(|state| name.eq_ignore_ascii_case(state.name()));
    PossibleValuesParser::new(JobState::ALL.map(JobState::name)).try_map(move |name| find(name).ok_or("unknown state"))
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
