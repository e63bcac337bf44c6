//! Arguments of `peermon run`.

use std::ffi::OsString;
use std::path::PathBuf;

use clap::Args;
use clap::builder::{OsStringValueParser, TypedValueParser};

use crate::cli::args::{ChooseArgs, ClientArgs};
use crate::commands::help;
use crate::config::export::Export;
use crate::config::values::{Count, TimeLimit, WaitTime};
use crate::facts::GpuRequest;
use crate::jobs::caller::environment::EnvVarArg;
use crate::model::job::{JOB_LABEL_BYTES_MAX, is_valid_label};
use crate::model::parse::size;

const EXAMPLES: &[(&str, &str)] = &[
    ("peermon run -- make -j8", "Build on the best host."),
    (
        "peermon run --cpus 4 --memory 16G --time 2h -- ./simulate",
        "Wait for four CPUs and 16 GB, and stop after two hours.",
    ),
    ("peermon run --gpu 2x24G -- python train.py", "Wait for two GPUs with 24 GB each."),
    ("peermon run --gpu 1 -t", "Open a shell with a reserved GPU."),
    ("peermon run --gpu 1 -L 8888:localhost:8888 -- jupyter lab", "Reach a notebook at localhost:8888."),
    ("peermon run -n 2 --gpu 2 -- torchrun train.py", "Train on two hosts with two GPUs each."),
    ("peermon run -n 3 --cpus 2 --mpi -- mpirun ./pi", "Run six MPI ranks on three hosts."),
    (
        "parallel -j8 peermon run --gpu 1 -- python train.py --seed {} ::: {1..100}",
        "Run 100 jobs, eight at a time, each on its own GPU.",
    ),
    ("peermon run --detach --gpu 1 --time 8h --name bert -- python train.py", "Queue a job, print its id and return."),
];

/// Each attempt leaves a record and a log.
const RETRIES_MAX: u32 = 100;

/// `peermon run`
#[derive(Clone, Debug, Args)]
#[command(after_long_help = help::format_examples(EXAMPLES))]
#[command(mut_arg("command", |command| command.required(false).required_unless_present("terminal")))]
#[command(mut_arg("gpu", |gpu| gpu.help_heading(None).display_order(0).value_parser(GpuRequest::parse_allowing_zero)))]
#[command(mut_args(help::hide_reservation_lookalike))]
pub struct RunArgs {
    /// Allocate a terminal; without COMMAND, run your shell
    #[arg(short = 't', long, conflicts_with = "num")]
    pub terminal: bool,
    /// Print the job's id and return; the job survives logout
    #[arg(long, conflicts_with_all = ["terminal", "forwards"])]
    pub detach: bool,
    /// Write a detached job's output to FILE; %j is its id and %x its name [default: peermon-%j.out]
    #[arg(long, value_name = "FILE", requires = "detach")]
    pub log: Option<PathBuf>,
    /// Run a detached job again, up to N times, if it fails or is lost [default: 0]
    #[arg(long, value_name = "N", requires = "detach", allow_hyphen_values = true, value_parser = parse_retries)]
    pub retries: Option<u32>,
    /// Start a detached job only while fewer than N with its --name are running
    #[arg(long, value_name = "N", requires_all = ["detach", "name"], allow_hyphen_values = true)]
    pub max_running: Option<Count>,
    /// Go before your other jobs that wait on this host
    #[arg(long)]
    pub first: bool,
    /// Forward a local port to the job's host, as ssh -L does; may be repeated
    #[arg(short = 'L', value_name = "PORT:HOST:HOSTPORT")]
    pub forwards: Vec<OsString>,
    /// Start one copy on each of N hosts, all or none, with the variables that torchrun needs
    #[arg(short, long, value_name = "N", allow_hyphen_values = true)]
    pub num: Option<Count>,
    /// Start COMMAND only on the first host, and give its mpirun one slot for each reserved GPU or CPU of every host
    #[arg(long, conflicts_with = "terminal")]
    pub mpi: bool,
    /// End the job after it has run for TIME, such as 30m, 8h or 8:00:00 [default: the host's limit]
    #[arg(long, value_name = "TIME", allow_hyphen_values = true)]
    pub time: Option<TimeLimit>,
    /// Lower the job's priority by N, from 0 to 19
    #[arg(long, value_name = "N", default_value = "0", allow_hyphen_values = true, value_parser = parse_nice)]
    #[arg(hide_short_help = true)]
    pub nice: u8,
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
    /// Whether `--gpu 0` was given. See [`RunArgs::normalised`].
    #[arg(skip)]
    pub declines_gpus: bool,
}

impl RunArgs {
    /// Replaces `--gpu 0` by `declines_gpus`, because all other code takes a GPU request to mean at least one.
    pub(super) fn normalised(&self) -> Self {
        let mut args = self.clone();
        args.declines_gpus = args.job.choose.gpu.take_if(|request| request.count == 0).is_some();
        args
    }
}

impl RunArgs {
    /// The number of hosts, if the job is made of ranks. An MPI job always is, even on one host.
    pub(crate) fn rank_count(&self) -> Option<Count> {
        self.num.or(self.mpi.then_some(Count(1)))
    }
}

/// The arguments that `run` and `workers` share.
#[derive(Clone, Debug, Args)]
pub struct JobArgs {
    /// The command and its arguments; no shell interprets them
    #[arg(value_name = "COMMAND", required = true, trailing_var_arg = true)]
    pub command: Vec<OsString>,
    /// Reserve N CPUs on each host, and set OMP_NUM_THREADS and its relatives
    #[allow(clippy::doc_markdown, reason = "this is help text")]
    #[arg(long, value_name = "N", allow_hyphen_values = true, value_parser = parse_cpus)]
    pub cpus: Option<u16>,
    /// Reserve SIZE of memory on each host, such as 16G
    #[arg(long, value_name = "SIZE", allow_hyphen_values = true, value_parser = parse_memory_mib)]
    pub memory: Option<u32>,
    /// Show the job as NAME in 'peermon jobs'
    #[arg(long, value_name = "NAME", value_parser = parse_name)]
    pub name: Option<String>,
    /// Run in DIR [default: the current directory]
    #[arg(long, value_name = "DIR")]
    pub chdir: Option<PathBuf>,
    /// Pass or set an environment variable; may be repeated
    #[arg(long, value_name = "NAME[=VALUE]", value_parser = OsStringValueParser::new().try_map(|text| EnvVarArg::parse(&text)))]
    pub env: Vec<EnvVarArg>,
    /// Pass all of the environment, or a minimal set: auto, all or minimal [default: auto]
    #[arg(long, value_name = "MODE")]
    pub export: Option<Export>,
    /// Kill the job if it is still running TIME after a signal or its time limit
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

pub(crate) fn parse_cpus(text: &str) -> Result<u16, String> {
    let cpus = text.trim().parse().ok().filter(|cpus| *cpus > 0);
    cpus.ok_or_else(|| format!("'{text}' is not a number of CPUs (1 to {})", u16::MAX))
}

pub(crate) fn parse_memory_mib(text: &str) -> Result<u32, String> {
    let bytes = size::parse_memory(text).map_err(|error| error.to_string())?;
    let mib = u32::try_from(bytes.div_ceil(1 << 20)).map_err(|_| format!("'{text}' is too large"))?;
    if mib == 0 { Err("omit --memory to reserve none".to_owned()) } else { Ok(mib) }
}

fn parse_retries(text: &str) -> Result<u32, String> {
    let retries = text.trim().parse().ok().filter(|retries| *retries <= RETRIES_MAX);
    retries.ok_or_else(|| format!("'{text}' is not a number from 0 to {RETRIES_MAX}"))
}

fn parse_name(text: &str) -> Result<String, String> {
    let is_valid_name = !text.trim().is_empty() && is_valid_label(text);
    is_valid_name
        .then(|| text.to_owned())
        .ok_or_else(|| format!("expected 1 to {JOB_LABEL_BYTES_MAX} bytes of printable text"))
}

pub(crate) fn parse_nice(text: &str) -> Result<u8, String> {
    text.parse().ok().filter(|nice| *nice <= 19).ok_or_else(|| format!("'{text}' is not a number from 0 to 19"))
}
