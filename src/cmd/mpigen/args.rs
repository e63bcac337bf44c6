//! `peermon mpigen`.

use std::path::PathBuf;
use std::str::FromStr;

use clap::Args;
use clap::builder::{PossibleValuesParser, TypedValueParser, ValueParser};

use crate::cli::args::{ChooseArgs, ClientArgs};
use crate::cmd::manual;
use crate::config::values::{Count, ValueError, WaitTime};
use crate::render::hostfile::HostfileFormat;

/// `--slots`
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SlotsArg {
    /// So many.
    Each(Count),
    /// One for each free GPU.
    Gpus,
}

impl FromStr for SlotsArg {
    type Err = ValueError;

    fn from_str(text: &str) -> Result<Self, ValueError> {
        if text == "gpus" { Ok(Self::Gpus) } else { text.parse().map(Self::Each) }
    }
}

/// `peermon mpigen`, `autoMPIgen`
#[derive(Clone, Debug, Args)]
#[command(after_long_help = manual::examples("peermon-mpigen"))]
pub struct MpigenArgs {
    /// Where the host file goes; `-` is stdout
    #[arg(value_name = "HOSTFILE", required_unless_present = "info")]
    pub hostfile: Option<PathBuf>,
    /// How many hosts [default: 1]; with -x: how many CPUs
    #[arg(short, long, visible_alias = "n", value_name = "N", allow_hyphen_values = true)]
    pub num: Option<Count>,
    /// Print what the file would hold, and write none
    #[arg(short, long)]
    pub info: bool,
    /// Show the chosen hosts as a table
    #[arg(short, long)]
    pub verbose: bool,
    /// Addresses instead of names
    #[arg(short = 'I', long = "ip", visible_alias = "IP")]
    pub ip: bool,
    /// So many slots with each host; `gpus`: as many as it has free GPUs
    #[arg(short, long, value_name = "SLOTS|gpus", allow_hyphen_values = true)]
    pub slots: Option<SlotsArg>,
    /// As many slots with each host as it has CPUs
    #[arg(short, long, conflicts_with = "slots")]
    pub quantify: bool,
    /// -n counts CPUs; the last host may have more than are missing
    #[arg(short = 'x', long)]
    pub cpus: bool,
    /// With -x: the last host gets only the slots that are missing
    #[arg(long, requires = "cpus")]
    pub exact: bool,
    /// Whose host file [default: openmpi]
    #[arg(long, value_parser = format_parser())]
    pub format: Option<HostfileFormat>,
    /// Don't tell the daemon that a job starts there
    #[arg(long)]
    pub no_pending: bool,
    /// Wait until there are so many hosts, no longer than TIME (like 10m)
    #[arg(long, value_name = "TIME", num_args = 0..=1, conflicts_with = "info")]
    pub wait: Option<Option<WaitTime>>,
    /// Which hosts.
    #[command(flatten)]
    pub choose: ChooseArgs,
    /// Which daemon.
    #[command(flatten)]
    pub client: ClientArgs,
}

fn format_parser() -> ValueParser {
    let names = HostfileFormat::ALL.map(HostfileFormat::as_str);
    PossibleValuesParser::new(names).try_map(|name| name.parse::<HostfileFormat>()).into()
}
