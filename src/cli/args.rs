//! Options that client commands share: the daemon to query and the hosts to choose.

use clap::Args;
use clap::builder::{PossibleValuesParser, TypedValueParser, ValueParser};

use crate::client::{DaemonLocation, Port};
use crate::config::policy_name::PolicyName;
use crate::config::values::{CostDelta, Count, MemorySize, RandomSeed, Seconds};
use crate::facts::GpuRequest;
use crate::model::parse::hostlist::HostList;
use crate::scheduler::placement::{Filter, HostPattern};

/// Selects the daemon.
#[derive(Clone, Debug, Default, Args)]
#[command(next_help_heading = "Daemon connection")]
pub struct ClientArgs {
    /// Use the local daemon with this client port [default: 1981]
    #[arg(short, long, value_name = "PORT", allow_hyphen_values = true, hide_short_help = true)]
    pub port: Option<Port>,
    /// Connect to the daemon at this Unix socket or TCP address
    #[arg(long, value_name = "PATH|HOST:PORT", conflicts_with = "port", hide_short_help = true)]
    pub socket: Option<DaemonLocation>,
}

/// Choosing hosts: the same on every command.
#[derive(Clone, Debug, Default, Args)]
#[command(next_help_heading = "Choosing hosts")]
pub struct ChooseArgs {
    /// Rank by CPU load per core (with -m: by both)
    #[arg(short, long)]
    pub cpu: bool,
    /// Rank by available memory
    #[arg(short, long)]
    pub mem: bool,
    /// Rank in random order
    #[arg(short, long, hide_short_help = true)]
    pub random: bool,
    /// Select the ranking policy [default: balanced]
    #[arg(long, value_parser = policy_parser(), ignore_case = true, hide_short_help = true)]
    pub policy: Option<PolicyName>,
    /// Treat costs that differ by at most COST as tied [default: 0.1]
    #[arg(long, value_name = "COST", allow_hyphen_values = true, hide_short_help = true)]
    pub cpu_delta: Option<CostDelta>,
    /// Treat memory sizes that differ by at most SIZE as tied, with -m [default: 1G]
    #[arg(long, value_name = "SIZE", allow_hyphen_values = true, hide_short_help = true)]
    pub mem_delta: Option<MemorySize>,
    /// Exclude hosts, such as login,node[1-3]
    #[arg(long, value_name = "HOSTS", allow_hyphen_values = true)]
    pub exclude: Vec<HostList<HostPattern>>,
    /// Require EXPR, such as 'load < 2 && !console'
    #[arg(long = "where", value_name = "EXPR", allow_hyphen_values = true)]
    pub filters: Vec<Filter>,
    /// Use only hosts in this pool from peermon.toml
    #[arg(long, value_name = "NAME")]
    pub pool: Option<String>,
    /// Require free GPUs: 2, 24G, 2x24G, a100:2 or share:8G
    #[arg(long, value_name = "[Nx]KIND")]
    pub gpu: Option<GpuRequest>,
    /// Require SIZE of available memory, such as 32G
    #[arg(long, value_name = "SIZE", allow_hyphen_values = true)]
    pub mem_free: Option<MemorySize>,
    /// Require at least N cores
    #[arg(long, value_name = "N", allow_hyphen_values = true)]
    pub cores: Option<Count>,
    /// Exclude this host
    #[arg(long, hide_short_help = true)]
    pub exclude_self: bool,
    /// Exclude hosts whose metrics are older than DURATION, such as 30s or 2m
    #[arg(long, value_name = "DURATION", allow_hyphen_values = true, hide_short_help = true)]
    pub max_age: Option<Seconds>,
    /// Fail if fewer than N hosts are eligible (exit 4)
    #[arg(long, value_name = "N", allow_hyphen_values = true, hide_short_help = true)]
    pub min: Option<Count>,
    /// Fail if fewer hosts are found than -n requests (exit 5)
    #[arg(long, hide_short_help = true)]
    pub strict: bool,
    /// Seed the random tie-breaking to make the order reproducible
    #[arg(long, value_name = "N", allow_hyphen_values = true, hide_short_help = true)]
    pub seed: Option<RandomSeed>,
    /// Show each host's cost, or why it is excluded
    #[arg(long)]
    pub explain: bool,
}

impl ChooseArgs {
    /// The ids of all these options, for declaring conflicts.
    pub(crate) const OPTION_IDS: [&str; 18] = [
        "cpu",
        "mem",
        "random",
        "policy",
        "cpu_delta",
        "mem_delta",
        "exclude",
        "filters",
        "pool",
        "gpu",
        "mem_free",
        "cores",
        "exclude_self",
        "max_age",
        "min",
        "strict",
        "seed",
        "explain",
    ];

    /// Whether an option requires something of a host's metrics or labels.
    pub(crate) fn has_requirements(&self) -> bool {
        !self.filters.is_empty()
            || self.pool.is_some()
            || self.gpu.is_some()
            || self.mem_free.is_some()
            || self.cores.is_some()
    }
}

fn policy_parser() -> ValueParser {
    let names = PolicyName::ALL.map(PolicyName::as_str);
    PossibleValuesParser::new(names).try_map(|name| name.parse::<PolicyName>()).into()
}
