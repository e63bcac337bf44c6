//! Arguments of `peermon rerun`.

use clap::builder::{OsStringValueParser, TypedValueParser};
use clap::{Args, ValueEnum};

use crate::cli::args::ClientArgs;
use crate::commands::help;
use crate::commands::run::args::{parse_cpus, parse_memory_mib};
use crate::config::values::{Count, TimeLimit};
use crate::facts::GpuRequest;
use crate::jobs::caller::environment::EnvVarArg;
use crate::jobs::lookup::StateFilter;
use crate::model::parse::hostlist::HostList;
use crate::scheduler::placement::HostPattern;

const EXAMPLES: &[(&str, &str)] = &[
    ("peermon rerun 'seed*' --failed", "Submit the failed jobs of a sweep again"),
    ("peermon rerun 'seed*' --state timeout --time 12h", "Give more time to those that reached their limit"),
    ("peermon rerun kq3vx7ab --memory 32G --exclude node3", "Repeat one job with more memory, on another host"),
];

/// `peermon rerun`. The overrides stay text, because they go into a command line.
#[derive(Clone, Debug, Args)]
#[command(after_long_help = help::format_examples(EXAMPLES))]
pub struct RerunArgs {
    /// Submit these jobs again: ids, names or quoted patterns
    #[arg(id = "detached_job", value_name = "JOB", required_unless_present_any = ["state", "failed"])]
    pub jobs: Vec<String>,
    /// The states of the jobs.
    #[command(flatten)]
    pub filter: StateFilter,
    /// Also rerun lost jobs that may still be running
    #[arg(long)]
    pub force: bool,
    /// Choose the version of a shell script that has changed since the submission
    #[arg(long, value_name = "VERSION")]
    pub script: Option<ScriptVersion>,
    /// Put the jobs before your other waiting jobs
    #[arg(long)]
    pub first: bool,
    /// Replace the time limit, such as 12h
    #[arg(long, value_name = "TIME", allow_hyphen_values = true, value_parser = checked(str::parse::<TimeLimit>))]
    pub time: Option<String>,
    /// Replace the reserved memory, such as 32G
    #[arg(long, value_name = "SIZE", allow_hyphen_values = true, value_parser = checked(parse_memory_mib))]
    pub memory: Option<String>,
    /// Replace the reserved GPUs: 2, 24G, 2x24G or a100:2
    #[arg(long, value_name = "[Nx]KIND", value_parser = checked(GpuRequest::parse_allowing_zero))]
    pub gpu: Option<String>,
    /// Replace the number of reserved CPUs
    #[arg(long, value_name = "N", allow_hyphen_values = true, value_parser = checked(parse_cpus))]
    pub cpus: Option<String>,
    /// Replace the limit on running jobs with the same name
    #[arg(long, value_name = "N", allow_hyphen_values = true, value_parser = checked(str::parse::<Count>))]
    pub max_running: Option<String>,
    /// Pass or set an environment variable; may be repeated
    #[arg(long, value_name = "NAME[=VALUE]", value_parser = OsStringValueParser::new().try_map(|text| EnvVarArg::parse(&text)))]
    pub env: Vec<EnvVarArg>,
    /// Replace the excluded hosts, such as login,node[1-3]
    #[arg(long, value_name = "HOSTS", allow_hyphen_values = true, value_parser = checked(str::parse::<HostList<HostPattern>>))]
    pub exclude: Vec<String>,
    /// The daemon to ask about the jobs. A rerun uses that of its original.
    #[command(flatten)]
    pub client: ClientArgs,
}

/// The value of `--script`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum ScriptVersion {
    /// Run what each job was submitted with
    Saved,
    /// Run the file as it is now
    Current,
}

/// Accepts the texts that `parse` accepts.
fn checked<T, E>(parse: fn(&str) -> Result<T, E>) -> impl Fn(&str) -> Result<String, E> + Clone {
    move |text| parse(text).map(|_| text.to_owned())
}
