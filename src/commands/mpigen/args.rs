//! `peermon mpigen`.

use std::path::PathBuf;
use std::str::FromStr;

use clap::Args;
use clap::builder::{PossibleValuesParser, TypedValueParser, ValueParser};

use crate::cli::args::{ChooseArgs, ClientArgs};
use crate::cli::render::hostfile::HostfileFormat;
use crate::commands::help;
use crate::config::values::{Count, ValueError, WaitTime};

const EXAMPLES: &[(&str, &str)] = &[
    ("autoMPIgen -n 20 -s cores hosts", "Write one slot per core for the 20 best hosts"),
    ("autoMPIgen -n 64 -s cores -x --exact hosts", "Choose idle cores for exactly 64 ranks"),
    ("autoMPIgen -n 20 -I -s 4 hosts", "Write addresses, with four slots each"),
    ("autoMPIgen -n 4 -q --format slurm h", "Write a file for SLURM_HOSTFILE=h srun --distribution=arbitrary"),
    (
        "autoMPIgen -n 4 -s gpus --format deepspeed --print-include hosts",
        "Choose four GPU hosts, and print their free GPUs for deepspeed --include",
    ),
    (
        "torchrun $(autoMPIgen -n 2 -s gpus --format torchrun -) train.py",
        "Generate the torchrun options that all hosts share",
    ),
    ("autoMPIgen -n 8 -q --format parallel h && parallel --sshloginfile h ...", "Run GNU parallel on eight hosts"),
];

/// `--slots`
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SlotsArg {
    /// A fixed number.
    Fixed(Count),
    /// One for each physical core.
    Cores,
    /// One for each free GPU.
    Gpus,
}

impl FromStr for SlotsArg {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text.trim().to_ascii_lowercase().as_str() {
            "cores" => Ok(Self::Cores),
            "gpus" => Ok(Self::Gpus),
            _ => {
                text.parse().map(Self::Fixed).map_err(|error: ValueError| format!("{error} (or use 'cores' or 'gpus')"))
            }
        }
    }
}

/// `peermon mpigen`, `autoMPIgen`
#[derive(Clone, Debug, Args)]
#[command(after_long_help = help::format_examples(EXAMPLES), mut_args(help::show_original_option))]
pub struct MpigenArgs {
    /// Write the host file here (- for stdout)
    #[arg(value_name = "HOSTFILE", required_unless_present = "info")]
    pub hostfile: Option<PathBuf>,
    /// Choose up to N hosts, or with -x enough hosts for N slots [default: 1]
    #[arg(short, long, visible_alias = "n", value_name = "N", allow_hyphen_values = true)]
    pub num: Option<Count>,
    /// Print the host file instead of writing it
    #[arg(short, long)]
    pub info: bool,
    /// Show the chosen hosts as a table
    #[arg(short, long)]
    pub verbose: bool,
    /// Write IP addresses instead of names
    #[arg(short = 'I', long = "ip", visible_alias = "IP")]
    pub ip: bool,
    /// Give each host N slots, one per physical core, or one per free GPU
    #[arg(short, long, value_name = "N|cores|gpus", allow_hyphen_values = true)]
    pub slots: Option<SlotsArg>,
    /// Give each host one slot per CPU, counting hardware threads
    #[arg(short, long, conflicts_with = "slots")]
    pub quantify: bool,
    /// Make -n count slots instead of hosts (needs -q or -s cores)
    #[arg(short = 'x', long)]
    pub cpus: bool,
    /// Write exactly N slots in total, or fail (needs -x)
    #[arg(long, requires = "cpus")]
    pub exact: bool,
    /// Write the format of this launcher [default: openmpi]
    #[arg(long, value_parser = format_parser(), ignore_case = true)]
    pub format: Option<HostfileFormat>,
    /// Print the value for deepspeed --include that selects the free GPUs
    #[arg(long, hide_short_help = true, conflicts_with = "info")]
    pub print_include: bool,
    /// Do not count the job as pending load on the chosen hosts
    #[arg(long, hide_short_help = true)]
    pub no_pending: bool,
    /// Wait until enough hosts are available, for at most TIME (such as 10m)
    #[arg(long, value_name = "TIME", num_args = 0..=1, conflicts_with = "info")]
    pub wait: Option<Option<WaitTime>>,
    /// Host selection.
    #[command(flatten)]
    pub choose: ChooseArgs,
    /// Daemon selection.
    #[command(flatten)]
    pub client: ClientArgs,
}

fn format_parser() -> ValueParser {
    let names = HostfileFormat::ALL.map(HostfileFormat::as_str);
    PossibleValuesParser::new(names).try_map(|name| name.to_ascii_lowercase().parse::<HostfileFormat>()).into()
}
