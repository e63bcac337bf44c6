//! Arguments of `peermon ssh-config`.

use std::ffi::OsString;
use std::path::PathBuf;

use clap::{Args, Subcommand};

use crate::cli::args::{ChooseArgs, ClientArgs};
use crate::commands::help;
use crate::launch::ssh::alias::options::{AliasOptions, InstallArgs};
use crate::launch::ssh::gateway::GatewayOptions;
use crate::launch::ssh::gateway::stanza::Gateway;
use crate::model::HostName;
use crate::model::parse::hostlist::HostList;
use crate::os::process::identity::ProcessIdentity;
use crate::scheduler::placement::{Filter, HostPattern};

const SSH_CONFIG_EXAMPLES: &[(&str, &str)] = &[
    ("peermon ssh-config install && ssh lab", "Log in to the best host, and keep it for later connections."),
    ("peermon ssh-config install --name bigmem -m", "Add an alias that chooses by available memory."),
    ("peermon ssh-config install --no-sticky", "Choose a host for each connection."),
    ("ssh -G lab | grep -i host", "Show the current choice without connecting."),
    ("peermon ssh-config remove", "Remove all aliases."),
];

const SSH_CONFIG_PREPARE_EXAMPLES: &[(&str, &str)] = &[
    ("peermon ssh-config prepare", "Record unknown host keys and test a login to every host."),
    ("peermon ssh-config prepare --yes --where 'gpus > 0'", "Do so for the GPU hosts, without asking."),
];

const SSH_CONFIG_PRINT_EXAMPLES: &[(&str, &str)] = &[
    ("peermon ssh-config print --via ada@gate.example.edu", "Print the alias lab."),
    ("peermon ssh-config print --via gate:2222 --name gpu --gpu 1", "Print an alias for hosts with a free GPU."),
];

const SSH_CONFIG_KEYS_EXAMPLES: &[(&str, &str)] = &[
    ("peermon ssh-config keys --name big --cores 32", "Print the keys for the alias big."),
    ("peermon ssh-config keys --name peermon.cs.example.edu", "Print the keys for the name of dns-update."),
];

/// `peermon ssh-config`
#[derive(Debug, Args)]
#[command(after_long_help = help::format_examples(SSH_CONFIG_EXAMPLES))]
pub struct SshConfigArgs {
    /// The subcommand.
    #[command(subcommand)]
    pub action: SshConfigAction,
}

/// Subcommands of `peermon ssh-config`.
#[derive(Debug, Subcommand)]
pub enum SshConfigAction {
    /// Add an alias to ~/.ssh/config
    #[command(after_long_help = help::format_examples(SSH_CONFIG_EXAMPLES))]
    Install(Box<InstallArgs>),
    /// Remove aliases
    Remove(RemoveArgs),
    /// Record unknown host keys and test a login to every host
    #[command(after_long_help = help::format_examples(SSH_CONFIG_PREPARE_EXAMPLES))]
    Prepare(Box<PrepareArgs>),
    /// Print an alias for a laptop that connects through this host
    #[command(after_long_help = help::format_examples(SSH_CONFIG_PRINT_EXAMPLES))]
    Print(Box<PrintArgs>),
    /// Print the known-hosts lines for a laptop's alias or a DNS name
    #[command(after_long_help = help::format_examples(SSH_CONFIG_KEYS_EXAMPLES))]
    Keys(Box<LaptopArgs>),
    /// Make a sticky alias choose its host again
    Forget(Box<ForgetArgs>),
    /// Choose a host for the calling ssh
    #[command(hide = true)]
    Pick(Box<PickArgs>),
    /// Keep a connection open until ssh takes it
    #[command(hide = true)]
    Keep,
    /// Pass that connection to the calling ssh
    #[command(hide = true)]
    Take(TakeArgs),
    /// Keep the sticky host while an ssh is connected
    #[command(hide = true)]
    Watch(WatchArgs),
}

/// `peermon ssh-config prepare`
#[derive(Clone, Debug, Args)]
pub struct PrepareArgs {
    /// Record unknown host keys without asking
    #[arg(short, long)]
    pub yes: bool,
    /// Exclude hosts, such as login,node[1-3]
    #[arg(long, value_name = "HOSTS", allow_hyphen_values = true)]
    pub exclude: Vec<HostList<HostPattern>>,
    /// Require EXPR, such as 'gpus > 0'
    #[arg(long = "where", value_name = "EXPR", allow_hyphen_values = true)]
    pub filters: Vec<Filter>,
    /// Use only hosts in this pool from peermon.toml
    #[arg(long, value_name = "NAME")]
    pub pool: Option<String>,
    /// Log in as this user
    #[arg(short = 'l', value_name = "USER")]
    pub login: Option<OsString>,
    /// Set an ssh_config(5) option, such as Port=2222
    #[arg(short = 'o', value_name = "OPTION")]
    pub options: Vec<OsString>,
    /// Jump through other hosts
    #[arg(short = 'J', value_name = "HOSTS")]
    pub jump: Option<OsString>,
    /// Use FILE as the ssh configuration
    #[arg(short = 'F', value_name = "FILE")]
    pub config: Option<OsString>,
    /// Daemon selection.
    #[command(flatten)]
    pub client: ClientArgs,
}

/// `peermon ssh-config print`
#[derive(Clone, Debug, Args)]
pub struct PrintArgs {
    /// Reach this host from the laptop as GATEWAY, such as gate or ada@gate:2222
    #[arg(long, value_name = "GATEWAY")]
    pub via: Gateway,
    /// The alias.
    #[command(flatten)]
    pub laptop: LaptopArgs,
}

/// A laptop's alias.
#[derive(Clone, Debug, Args)]
pub struct LaptopArgs {
    /// Name the alias, as in `ssh lab`
    #[arg(long, value_name = "NAME", default_value = "lab")]
    pub name: HostName,
    /// The hosts and how to reach them.
    #[command(flatten)]
    pub options: GatewayOptions,
}

/// `peermon ssh-config forget`
#[derive(Clone, Debug, Args)]
pub struct ForgetArgs {
    /// Host selection.
    #[command(flatten)]
    pub choose: ChooseArgs,
    /// Daemon selection.
    #[command(flatten)]
    pub client: ClientArgs,
}

/// `peermon ssh-config watch`
#[derive(Clone, Debug, Args)]
pub struct WatchArgs {
    /// The id and start time of the ssh process
    pub process: ProcessIdentity,
    /// The inode of its socket
    pub inode: Option<u64>,
}

/// `peermon ssh-config pick`
#[derive(Clone, Debug, Args)]
pub struct PickArgs {
    /// Use DIR as the ssh directory
    #[arg(long, value_name = "DIR")]
    pub folder: PathBuf,
    /// The options given to `install`.
    #[command(flatten)]
    pub lab: AliasOptions,
}

/// `peermon ssh-config take`
#[derive(Clone, Debug, Args)]
pub struct TakeArgs {
    /// The name of the kept connection
    pub connection: String,
    /// The host to connect to if that connection is gone
    pub host: String,
    /// Its ssh port
    pub port: u16,
}

/// `peermon ssh-config remove`
#[derive(Clone, Debug, Args)]
pub struct RemoveArgs {
    /// Remove only this alias [default: all]
    #[arg(long, value_name = "NAME")]
    pub name: Option<HostName>,
}
