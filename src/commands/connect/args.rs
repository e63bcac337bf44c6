//! Arguments of `peermon connect`.

use clap::Args;

use crate::commands::help;
use crate::launch::ssh::gateway::GatewayOptions;

const EXAMPLES: &[(&str, &str)] = &[
    ("peermon ssh-config print --via gate.example.edu", "Print a configuration that uses this command."),
    ("peermon connect --mem-free 32G", "Relay to a host with 32 GiB available (in a ProxyCommand)."),
];

/// `peermon connect`
#[derive(Clone, Debug, Args)]
#[command(after_long_help = help::format_examples(EXAMPLES))]
pub struct ConnectArgs {
    /// Choose the best host again, and keep that one
    #[arg(long)]
    pub new: bool,
    /// The hosts and how to reach them.
    #[command(flatten)]
    pub options: GatewayOptions,
}
