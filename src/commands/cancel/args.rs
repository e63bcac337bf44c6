//! Arguments of `peermon cancel`.

use std::ffi::OsString;

use clap::Args;

use crate::cli::args::ClientArgs;
use crate::commands::help;
use crate::jobs::lookup::StateFilter;

const EXAMPLES: &[(&str, &str)] = &[
    ("peermon cancel kq3vx7ab bert", "Cancel two jobs, one by id and one by name"),
    ("peermon cancel 'seed*' --state waiting", "Cancel the jobs of a sweep that have not started"),
    ("peermon cancel --all", "Cancel all of your jobs, and end your GPU logins"),
];

/// `peermon cancel`
#[derive(Clone, Debug, Args)]
#[command(after_long_help = help::format_examples(EXAMPLES))]
pub struct CancelArgs {
    /// Cancel these jobs: ids, names or quoted patterns
    #[arg(id = "unfinished_job", value_name = "JOB", required_unless_present_any = ["all", "state", "failed"])]
    pub jobs: Vec<String>,
    /// Cancel all of your waiting and running jobs
    #[arg(long, conflicts_with = "unfinished_job")]
    pub all: bool,
    /// The states of the jobs.
    #[command(flatten)]
    pub filter: StateFilter,
    /// Dismiss detached jobs whose host is gone for good
    #[arg(long)]
    pub force: bool,
    /// Log in as USER, for a foreground job that was started with -l
    #[arg(short = 'l', value_name = "USER", hide_short_help = true)]
    pub login: Option<OsString>,
    /// Pass an ssh_config(5) option to ssh, for a foreground job that needed it
    #[arg(short = 'o', value_name = "OPTION", hide_short_help = true)]
    pub options: Vec<OsString>,
    /// Use FILE as the ssh configuration, for a foreground job that needed it
    #[arg(short = 'F', value_name = "FILE", hide_short_help = true)]
    pub config: Option<OsString>,
    /// The daemon to ask.
    #[command(flatten)]
    pub client: ClientArgs,
}
