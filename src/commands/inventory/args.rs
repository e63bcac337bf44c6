//! `peermon inventory`.

use clap::Args;

use crate::cli::args::ClientArgs;
use crate::commands::help;

const EXAMPLES: &[(&str, &str)] = &[
    ("ln -s \"$(command -v peermon)\" peermon-inventory", "Create the link"),
    ("ansible -i peermon-inventory gpu_free -m ping", "Ping all hosts that have a free GPU"),
    (
        "ansible-playbook -i peermon-inventory --limit 'offered:!gpu' site.yml",
        "Run a playbook on the available hosts without a GPU",
    ),
];

/// `peermon inventory`
#[derive(Clone, Debug, Args)]
#[command(after_long_help = help::format_examples(EXAMPLES))]
pub struct InventoryArgs {
    /// Print all groups, hosts and variables (the default)
    #[arg(long)]
    pub list: bool,
    /// Print the variables of one host
    #[arg(long, value_name = "NAME", conflicts_with = "list")]
    pub host: Option<String>,
    /// Daemon selection.
    #[command(flatten)]
    pub client: ClientArgs,
}
