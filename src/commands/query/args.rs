//! `peermon query`.

use std::path::PathBuf;

use clap::builder::{PossibleValue, PossibleValuesParser, TypedValueParser, ValueParser};
use clap::{Args, ValueEnum};

use crate::cli::args::{ChooseArgs, ClientArgs};
use crate::cli::console::Console;
use crate::cli::render::ColourStyle;
use crate::commands::help;
use crate::config::values::{Count, Seconds, WaitTime};
use crate::facts::{FIELDS, Field};
use crate::scheduler::placement::{Filter, SortKey};

const EXAMPLES: &[(&str, &str)] = &[
    ("peermon query", "List eligible hosts, best first"),
    ("peermon query --all --sort name", "List all hosts by name"),
    ("peermon query -n 3 -c", "List the three hosts with the lowest load per core"),
    ("peermon query --fold --min 8", "Print a host list; exit 4 if it has fewer than 8 hosts"),
    ("peermon query --json | jq '.nodes[0]'", "Show every field of the best host"),
    ("peermon query --explain", "Find out why a host is missing or ranked low"),
    ("peermon query --status", "Check the daemon"),
    ("peermon query --health || [ $? != 3 ]", "Fail only if the daemon needs a restart"),
    ("peermon query --watch", "Refresh the table every 2 seconds"),
    ("peermon query -n 1 --gpu 24G --wait 1h", "Wait up to an hour for a free 24 GB GPU"),
    ("peermon query --check 'load < 2' && make -j2", "Build only if this host's load is low"),
    ("peermon query --watch --write slf", "Maintain a host file for GNU parallel --slf"),
    ("peermon query --output nagios", "Act as a Nagios plugin (exit codes 0 to 3)"),
    ("parallel --limit \"peermon query --check-limit 'mem > 8G'\" ...", "Start jobs only while 8 GiB are available"),
];

/// `--output`
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum OutputFormat {
    /// Aligned columns
    Table,
    /// One name per line
    Names,
    /// One JSON object with stable field names
    Json,
    /// A header and one line per host
    Csv,
    /// A Nagios or Icinga plugin result
    Nagios,
    /// A Checkmk local check result
    Checkmk,
}

/// `--words`
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum CompletionKind {
    /// Fields and labels.
    Where,
    /// Pool names.
    Pool,
    /// Label keys.
    Label,
    /// GPU counts and models.
    Gpu,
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
    const HELP_FIELD_NAME: &str = "help";
    let fields = FIELDS.iter().map(|field| {
        let aliases = [Some(field.short_name()), field.name.strip_suffix("_bytes")].into_iter().flatten();
        PossibleValue::new(field.name).aliases(aliases.filter(|alias| *alias != field.name))
    });
    PossibleValuesParser::new(fields.chain([PossibleValue::new(HELP_FIELD_NAME)]))
        .map(|name| name.to_ascii_lowercase())
        .try_map(|name| if name == HELP_FIELD_NAME { Ok(FieldArg::Help) } else { name.parse().map(FieldArg::Field) })
        .into()
}

/// `peermon query`
#[derive(Debug, Args)]
#[command(after_long_help = help::format_examples(EXAMPLES))]
pub struct QueryArgs {
    /// List at most N hosts
    #[arg(short, long, visible_alias = "n", value_name = "N", allow_hyphen_values = true)]
    pub num: Option<Count>,
    /// Include drained, down and other unavailable hosts
    #[arg(long)]
    pub all: bool,
    /// Print table, names, json, csv, nagios or checkmk
    ///
    /// The default is a table on a terminal and names otherwise.
    #[arg(long, value_name = "FORMAT", ignore_case = true, hide_possible_values = true)]
    pub output: Option<OutputFormat>,
    /// Print JSON (same as --output json)
    #[arg(long, conflicts_with = "output")]
    pub json: bool,
    /// Select columns, such as name,load; 'help' lists them
    #[arg(long, value_delimiter = ',', value_parser = field_parser(), ignore_case = true, hide_possible_values = true)]
    pub fields: Vec<FieldArg>,
    /// Sort by fields, such as name or -mem,load
    ///
    /// A leading - reverses the order. label.KEY, fact.KEY and free.NAME also work. Hosts are sorted before -n is applied.
    #[arg(long, value_name = "FIELDS", value_delimiter = ',', allow_hyphen_values = true)]
    #[arg(conflicts_with_all = ["at", "status", "health", "check", "check_limit"])]
    pub sort: Vec<SortKey>,
    /// Print IP addresses instead of names
    #[arg(short = 'I', long = "ip", visible_alias = "IP", hide_short_help = true)]
    pub ip: bool,
    /// Print a compact host list, such as node[1-3,7]
    ///
    /// Slurm, ClusterShell and peermon accept this form. Only numbers at the end of a name are folded.
    #[arg(long, conflicts_with_all = ["output", "json", "fields", "count"])]
    pub fold: bool,
    /// Print only the number of hosts
    #[arg(long, conflicts_with_all = ["output", "json", "fields"], hide_short_help = true)]
    pub count: bool,
    /// Show only this host
    #[arg(long = "self", hide_short_help = true)]
    pub only_self: bool,
    /// Show all hosts as they were at TIME, such as 03:10 or 2h (ago); --json is the only other output option
    #[arg(long, value_name = "TIME", visible_alias = "ago")]
    #[arg(conflicts_with_all = ["all", "num", "output", "fields", "ip", "fold", "count", "only_self", "watch", "write", "status", "health", "wait", "check"])]
    #[arg(conflicts_with_all = ChooseArgs::OPTION_IDS, hide_short_help = true)]
    pub at: Option<String>,
    /// Repeat every INTERVAL [default: 2s]; with --json, print one object per line
    #[arg(long, value_name = "INTERVAL", num_args = 0..=1, default_missing_value = "2", hide_short_help = true)]
    pub watch: Option<Seconds>,
    /// Write the output to FILE atomically, unless it is empty or --min or --strict is not met; with --watch, keep the file up to date
    #[arg(long, value_name = "FILE", hide_short_help = true)]
    pub write: Option<PathBuf>,
    /// Show the daemon's health and counters
    #[arg(long, conflicts_with_all = ["all", "num", "fields", "ip", "fold", "count", "only_self"])]
    #[arg(conflicts_with_all = ChooseArgs::OPTION_IDS, hide_short_help = true)]
    pub status: bool,
    /// Exit 3 if the daemon does not answer or has stalled (for watchdogs; reads no settings files)
    #[arg(long, conflicts_with_all = ["all", "num", "fields", "ip", "fold", "count", "only_self", "status", "watch", "write", "output", "json"])]
    #[arg(conflicts_with_all = ChooseArgs::OPTION_IDS, hide_short_help = true)]
    pub health: bool,
    /// With --output nagios or checkmk, warn if more than N hosts are down [default: 5% of the hosts]
    #[arg(long, value_name = "N", allow_negative_numbers = true, hide_short_help = true)]
    pub max_down: Option<usize>,
    /// With --output nagios or checkmk, let failed checks, full disks and failed GPUs change the state
    #[arg(long, hide_short_help = true)]
    pub checks: bool,
    /// List field or pool names for shell completion
    #[arg(long, hide = true, value_name = "KIND")]
    pub words: Option<CompletionKind>,
    /// Wait until enough hosts are eligible, for at most DURATION, such as 1h30m
    #[arg(long, value_name = "DURATION", num_args = 0..=1, conflicts_with_all = ["all", "watch"], hide_short_help = true)]
    pub wait: Option<Option<WaitTime>>,
    /// Exit 0 if this host matches EXPR, otherwise 4
    #[arg(long, value_name = "EXPR", conflicts_with_all = ["all", "num", "fields", "ip", "fold", "count", "only_self", "output", "json"])]
    #[arg(conflicts_with_all = ["watch", "status"], hide_short_help = true)]
    pub check: Option<Filter>,
    /// Exit 0 if this host matches EXPR, otherwise 1, even on errors (for parallel --limit)
    #[arg(long, value_name = "EXPR", conflicts_with_all = ["check", "wait"])]
    #[arg(conflicts_with_all = ["all", "num", "fields", "ip", "fold", "count", "only_self", "output", "json", "watch", "status"], hide_short_help = true)]
    pub check_limit: Option<Filter>,
    /// Host selection.
    #[command(flatten)]
    pub choose: ChooseArgs,
    /// Daemon selection.
    #[command(flatten)]
    pub client: ClientArgs,
}

impl QueryArgs {
    /// Whether the output is for Nagios or Checkmk.
    pub(crate) fn has_monitoring_output(&self) -> bool {
        matches!(self.output, Some(OutputFormat::Nagios | OutputFormat::Checkmk))
    }

    pub(super) fn colour_style(&self, console: &Console) -> ColourStyle {
        if self.write.is_some() { ColourStyle::Plain } else { console.colour_style() }
    }
}
