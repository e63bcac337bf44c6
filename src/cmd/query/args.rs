//! `peermon query`.

use std::path::PathBuf;

use clap::builder::{PossibleValue, PossibleValuesParser, TypedValueParser, ValueParser};
use clap::{Args, ValueEnum};

use crate::cli::args::{ChooseArgs, ClientArgs};
use crate::cmd::manual;
use crate::config::values::{Count, Seconds, WaitTime};
use crate::facts::{FIELDS, Field};
use crate::placement::Filter;

/// `--output`
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum OutputFormat {
    /// For people
    Table,
    /// One name a line, best first
    Names,
    /// One object; the names of its fields are stable
    Json,
    /// A header and a line for each host
    Csv,
    /// A line for Nagios and Icinga, whose exit codes it has
    Nagios,
    /// A line for a local check of Checkmk
    Checkmk,
}

/// `--words`
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum CompletedWords {
    /// Fields and labels.
    Where,
    /// What the settings name.
    Pool,
}

/// `--fields`
#[derive(Clone, Copy, Debug)]
pub enum FieldArg {
    /// `help`
    Help,
    /// A column.
    Field(Field),
}

fn field_parser() -> ValueParser {
    const HELP: &str = "help";
    let fields = FIELDS.iter().map(|field| match field.short_name() {
        short if short == field.name => PossibleValue::new(field.name),
        short => PossibleValue::new(field.name).alias(short),
    });
    PossibleValuesParser::new(fields.chain([PossibleValue::new(HELP)]))
        .try_map(|name| if name == HELP { Ok(FieldArg::Help) } else { name.parse().map(FieldArg::Field) })
        .into()
}

/// `peermon query`
#[derive(Debug, Args)]
#[command(after_long_help = manual::examples("peermon-query"))]
pub struct QueryArgs {
    /// How many hosts [default: all that are offered]
    #[arg(short, long, visible_alias = "n", value_name = "N", allow_hyphen_values = true)]
    pub num: Option<Count>,
    /// Also suspect, left and dead hosts, and collectors
    #[arg(long)]
    pub all: bool,
    /// What to print [default: table on a terminal, names in a pipe]
    #[arg(long, value_name = "FORMAT")]
    pub output: Option<OutputFormat>,
    /// Short for --output json
    #[arg(long, conflicts_with = "output")]
    pub json: bool,
    /// Which columns, with commas between; `help` lists them
    #[arg(long, value_delimiter = ',', value_parser = field_parser(), hide_possible_values = true)]
    pub fields: Vec<FieldArg>,
    /// Addresses instead of names
    #[arg(short = 'I', long = "ip", visible_alias = "IP")]
    pub ip: bool,
    /// Names folded, as ClusterShell and Slurm both read them: node[1-3,7]; only a number at the end is folded
    #[arg(long, conflicts_with_all = ["output", "json", "fields", "count"])]
    pub fold: bool,
    /// Only how many hosts there are
    #[arg(long, conflicts_with_all = ["output", "json", "fields"])]
    pub count: bool,
    /// Only this host
    #[arg(long = "self")]
    pub only_self: bool,
    /// All hosts as this one knew them then: 2h (ago), or a time of the day like 03:10; goes with --json alone
    #[arg(long, value_name = "TIME", visible_alias = "ago")]
    #[arg(conflicts_with_all = ["all", "num", "output", "fields", "ip", "fold", "count", "only_self", "watch", "write", "status", "health", "wait", "check"])]
    #[arg(conflicts_with_all = ChooseArgs::OPTIONS)]
    pub at: Option<String>,
    /// Again and again, each SECS seconds (with --json: one object a line)
    #[arg(long, value_name = "SECS", num_args = 0..=1, default_missing_value = "2")]
    pub watch: Option<Seconds>,
    /// Keep this file so instead of printing: whole or as it was, and never empty; with --watch, for as long as it runs
    #[arg(long, value_name = "FILE")]
    pub write: Option<PathBuf>,
    /// The daemon itself: is it well, who is refused, and why
    #[arg(long, conflicts_with_all = ["all", "num", "fields", "ip", "fold", "count", "only_self"])]
    #[arg(conflicts_with_all = ChooseArgs::OPTIONS)]
    pub status: bool,
    /// Whether the daemon is to be started again, for what watches it: reads no settings, prints nothing, exit code 3 where
    /// nobody answers or the gossip stands still
    #[arg(long, conflicts_with_all = ["all", "num", "fields", "ip", "fold", "count", "only_self", "status", "watch", "write", "output", "json"])]
    #[arg(conflicts_with_all = ChooseArgs::OPTIONS)]
    pub health: bool,
    /// For completions: what may stand in an expression, or the names of pools
    #[arg(long, hide = true, value_name = "WHERE|POOL")]
    pub words: Option<CompletedWords>,
    /// Wait until there are as many hosts as are wanted, no longer than TIME (like 10m)
    #[arg(long, value_name = "TIME", num_args = 0..=1, conflicts_with_all = ["all", "watch"])]
    pub wait: Option<Option<WaitTime>>,
    /// Print nothing, and end with 0 where this is so of this host, else with 4
    #[arg(long, value_name = "EXPR", conflicts_with_all = ["all", "num", "fields", "ip", "fold", "count", "only_self", "output", "json"])]
    #[arg(conflicts_with_all = ["watch", "status"])]
    pub check: Option<Filter>,
    /// The same for `parallel --limit`: 0 or 1, and 1 whatever goes wrong
    #[arg(long, value_name = "EXPR", conflicts_with_all = ["check", "wait"])]
    #[arg(conflicts_with_all = ["all", "num", "fields", "ip", "fold", "count", "only_self", "output", "json", "watch", "status"])]
    pub check_limit: Option<Filter>,
    /// Which hosts.
    #[command(flatten)]
    pub choose: ChooseArgs,
    /// Which daemon.
    #[command(flatten)]
    pub client: ClientArgs,
}
