//! Arguments of `peermon run`.

use std::ffi::OsString;
use std::path::PathBuf;

use clap::Args;
use clap::builder::{OsStringValueParser, TypedValueParser};

use crate::cli::args::{ChooseArgs, ClientArgs};
use crate::commands::help;
use crate::config::export::Export;
use crate::config::values::{Count, WaitTime};
use crate::launch::job::caller::environment::Variable;

const EXAMPLES: &[(&str, &str)] = &[
    ("peermon run -- make -j8", "Build on the best host."),
    ("peermon run --gpu 2x24G -- python train.py", "Wait for two GPUs with 24 GB each."),
    ("peermon run --gpu 1 -t", "Open a shell with a reserved GPU."),
    ("peermon run --gpu 1 -L 8888:localhost:8888 -- jupyter lab", "Reach a notebook at localhost:8888."),
    ("peermon run -n 2 --gpu 2 -- torchrun train.py", "Train on two hosts with two GPUs each."),
    (
        "parallel -j8 peermon run --gpu 1 -- python train.py --seed {} ::: {1..100}",
        "Run 100 jobs, eight at a time, each on its own GPU.",
    ),
    ("peermon run --gpu 1 -- sh -c 'nohup python -u train.py >log 2>&1 &'", "Start a job that outlives its caller."),
];

/// `peermon run`
#[derive(Clone, Debug, Args)]
#[command(after_long_help = help::examples(EXAMPLES))]
#[command(mut_arg("command", |command| command.required(false).required_unless_present("terminal")))]
pub struct RunArgs {
    /// Allocate a terminal; without COMMAND, run your shell
    #[arg(short = 't', long, conflicts_with = "num")]
    pub terminal: bool,
    /// Forward a local port to the job's host, as ssh -L does; may be repeated
    #[arg(short = 'L', value_name = "PORT:HOST:HOSTPORT")]
    pub forwards: Vec<OsString>,
    /// Start one copy on each of N hosts, all or none, with the variables that torchrun needs
    #[arg(short, long, value_name = "N", allow_hyphen_values = true)]
    pub num: Option<Count>,
    /// Wait at most TIME for a host, such as 10m [default: no limit]
    #[arg(long, value_name = "TIME", num_args = 0..=1)]
    pub wait: Option<Option<WaitTime>>,
    /// Fail if no host is available now
    #[arg(long, conflicts_with = "wait")]
    pub no_wait: bool,
    /// End the job after TIME without contact
    #[arg(long, value_name = "TIME", default_value = "5m")]
    pub lost_after: WaitTime,
    /// The job.
    #[command(flatten)]
    pub job: JobArgs,
}

/// The arguments that `run` and `workers` share.
#[derive(Clone, Debug, Args)]
pub struct JobArgs {
    /// The command and its arguments; no shell interprets them
    #[arg(value_name = "COMMAND", required = true, trailing_var_arg = true)]
    pub command: Vec<OsString>,
    /// Run in DIR [default: the current directory]
    #[arg(long, value_name = "DIR")]
    pub chdir: Option<PathBuf>,
    /// Pass or set an environment variable; may be repeated
    #[arg(long, value_name = "NAME[=VALUE]", value_parser = OsStringValueParser::new().try_map(|text| Variable::parse(&text)))]
    pub env: Vec<Variable>,
    /// Pass all of the environment, or a minimal set: auto, all or minimal [default: auto]
    #[arg(long, value_name = "MODE")]
    pub export: Option<Export>,
    /// Kill the job if it is still running TIME after a signal
    #[arg(long, value_name = "TIME", default_value = "5s", hide_short_help = true)]
    pub grace: WaitTime,
    /// Show the candidate hosts and the one chosen
    #[arg(short, long)]
    pub verbose: bool,
    /// Identify NVIDIA GPUs by UUID instead of index
    #[arg(long, requires = "gpu", hide_short_help = true)]
    pub gpu_uuid: bool,
    /// Skip the check that the host's sshd answers
    #[arg(long, hide_short_help = true)]
    pub no_probe: bool,
    /// Log in as USER
    #[arg(short = 'l', value_name = "USER", hide_short_help = true)]
    pub login: Option<OsString>,
    /// Pass an ssh_config(5) option to ssh, such as Port=2222
    #[arg(short = 'o', value_name = "OPTION")]
    pub options: Vec<OsString>,
    /// Use FILE as the ssh configuration
    #[arg(short = 'F', value_name = "FILE", hide_short_help = true)]
    pub config: Option<OsString>,
    /// Host selection.
    #[command(flatten)]
    pub choose: ChooseArgs,
    /// Daemon selection.
    #[command(flatten)]
    pub client: ClientArgs,
}
