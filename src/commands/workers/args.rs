//! Arguments of `peermon workers`.

use std::ffi::OsString;

use clap::Args;

use crate::commands::help;
use crate::commands::run::args::{JobArgs, parse_nice};
use crate::config::values::WaitTime;

const EXAMPLES: &[(&str, &str)] = &[
    ("peermon workers -n 8 --memory 8G -- ./worker", "Keep eight workers running."),
    (
        "peermon workers -n 4 --gpu 1 --retire ./checkpoint --grace 1m -- ./worker",
        "Reserve a GPU for each worker, and save its state before it leaves.",
    ),
];

/// `peermon workers`
#[derive(Clone, Debug, Args)]
#[command(after_long_help = help::format_examples(EXAMPLES))]
pub struct WorkersArgs {
    /// Keep one worker on each of N hosts
    #[arg(short, long, value_name = "N", allow_hyphen_values = true, value_parser = parse_count)]
    pub num: usize,
    /// Run this shell command on a worker's host before withdrawing the worker
    #[arg(long, value_name = "COMMAND")]
    pub retire: Option<OsString>,
    /// Lower the workers' priority by N, from 0 to 19; under systemd, other users may not benefit
    #[arg(long, value_name = "N", default_value = "10", allow_hyphen_values = true, value_parser = parse_nice)]
    pub nice: u8,
    /// Print events as JSON lines, and send the workers' output to stderr
    #[arg(long)]
    pub json: bool,
    /// Read 'scale N' lines from stdin, and stop when it closes
    #[arg(long, hide_short_help = true)]
    pub control: bool,
    /// End a worker after TIME without contact
    #[arg(long, value_name = "TIME", default_value = "20s", hide_short_help = true)]
    pub lost_after: WaitTime,
    /// The job of each worker.
    #[command(flatten)]
    pub job: JobArgs,
}

fn parse_count(text: &str) -> Result<usize, String> {
    text.parse().map_err(|_| format!("'{text}' is not a number of hosts"))
}
