//! `peermon drain` and `peermon undrain`.

use clap::Args;

use crate::cli::args::ClientArgs;
use crate::commands::help;

const DRAIN_EXAMPLES: &[(&str, &str)] = &[
    ("sudo peermon drain \"new disk\" --until 18:00", "Drain this host until 18:00"),
    ("peermon drain 'node[1-3,7]' --reason exam --until 'tomorrow 08:00'", "Drain four hosts overnight"),
    ("peermon drain --list", "List drained hosts"),
];

const UNDRAIN_EXAMPLES: &[(&str, &str)] = &[
    ("sudo peermon undrain", "Return this host to service"),
    ("peermon undrain 'node[1-3,7]'", "Return four hosts to service"),
];

/// `peermon drain`
#[derive(Clone, Debug, Args)]
#[command(after_long_help = help::format_examples(DRAIN_EXAMPLES))]
#[command(override_usage = "peermon drain [OPTIONS] [HOSTS]... [REASON]")]
pub struct DrainArgs {
    /// Hosts such as node7 or 'node[1-3]' [default: this host]. Without --reason, the last argument is the reason
    #[arg(value_name = "HOSTS")]
    pub words: Vec<String>,
    /// Record TEXT as the reason, and treat all arguments as hosts
    #[arg(short, long, value_name = "TEXT")]
    pub reason: Option<String>,
    /// List drained hosts (the default without arguments)
    #[arg(short, long, conflicts_with_all = ["reason", "until"])]
    pub list: bool,
    /// End the drain at TIME: 2h, 18:00, 'tomorrow 08:00', monday or a date
    #[arg(long, value_name = "TIME")]
    pub until: Option<String>,
    /// Read the request as JSON from stdin (used over ssh)
    #[arg(long, hide = true, conflicts_with = "words")]
    pub stdin: bool,
    /// The local daemon.
    #[command(flatten)]
    pub client: ClientArgs,
}

/// `peermon undrain`
#[derive(Clone, Debug, Args)]
#[command(after_long_help = help::format_examples(UNDRAIN_EXAMPLES))]
pub struct UndrainArgs {
    /// Hosts such as node7, root@node7 or 'node[1-3]' [default: this host]
    #[arg(value_name = "HOSTS")]
    pub hosts: Vec<String>,
    /// The local daemon.
    #[command(flatten)]
    pub client: ClientArgs,
}
