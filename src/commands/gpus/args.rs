//! Arguments of `peermon gpus`.

use clap::Args;

use crate::cli::args::{ChooseArgs, ClientArgs};
use crate::commands::help;
use crate::model::parse::hostlist::HostList;
use crate::scheduler::placement::HostPattern;

const EXAMPLES: &[(&str, &str)] = &[
    ("peermon gpus", "List all GPUs"),
    ("peermon gpus --free --gpu 24G", "List free GPUs with at least 24 GB"),
    ("peermon gpus node7 --json", "Print the GPUs of node7 as JSON"),
];

/// `peermon gpus`
#[derive(Clone, Debug, Args)]
#[command(after_long_help = help::format_examples(EXAMPLES))]
#[command(mut_arg("gpu", |arg| arg.help("List only GPUs of this model or size, free or not, such as a100 or 24G")))]
#[command(mut_arg("strict", |arg| arg.hide(true)))]
pub struct GpusArgs {
    /// List only the GPUs of these hosts
    #[arg(value_name = "HOST")]
    pub hosts: Vec<HostList<HostPattern>>,
    /// List only free GPUs
    #[arg(long)]
    pub free: bool,
    /// Print JSON
    #[arg(long)]
    pub json: bool,
    /// Host filters and ordering.
    #[command(flatten)]
    pub choose: ChooseArgs,
    /// The daemon to ask.
    #[command(flatten)]
    pub client: ClientArgs,
}
