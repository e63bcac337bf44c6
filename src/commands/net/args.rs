//! `peermon net`

use std::ffi::OsString;
use std::path::PathBuf;

use clap::{Args, Subcommand};

use crate::commands::help;
use crate::config::sharing::UserOrGroup;
use crate::config::ssh_hosts::{self, SshHost};
use crate::config::values::{Count, Port};
use crate::model::parse::hostlist::HostList;

const EXAMPLES: &[(&str, &str)] = &[
    ("peermon net up node1 node2 node3", "Start a network on three hosts"),
    ("peermon net up -f lab.txt -u ada", "Start the hosts listed in lab.txt, logging in as ada"),
    ("peermon net up --ssh-arg -p --ssh-arg 2222 node1", "Use ssh port 2222, now and in later commands"),
    ("peermon net up --share bob,@lab", "Let user bob and group lab use the network"),
    ("peermon net status", "Show which hosts are up"),
    ("peermon net down", "Stop all daemons"),
];

const JOIN_EXAMPLES: &[(&str, &str)] = &[
    ("peermon net join ada", "Use the network that ada shares with you"),
    ("peermon net join ada 'node[1-8]'", "Also copy your peermon to hosts that do not share your home directory"),
];

/// `peermon net`
#[derive(Clone, Debug, Args)]
pub struct NetArgs {
    /// The subcommand.
    #[command(subcommand)]
    pub action: NetAction,
}

/// The subcommands of `peermon net`.
#[derive(Clone, Debug, Subcommand)]
pub enum NetAction {
    /// Install and start a private daemon on each host
    #[command(after_long_help = help::format_examples(EXAMPLES))]
    Up(UpArgs),
    /// Show each host's state, version, uptime and peer count
    Status(StatusArgs),
    /// Stop the network's daemons
    Down(DownArgs),
    /// Add hosts to the network
    Add(AddArgs),
    /// Print the end of a host's daemon log
    Logs(LogsArgs),
    /// Use a network that another user shares with you (unrelated to 'peermon join')
    #[command(after_long_help = help::format_examples(JOIN_EXAMPLES))]
    Join(JoinArgs),
    /// Stop using another user's network
    Leave,
    /// List the network's hosts, for shell completion
    #[command(hide = true)]
    Hosts,
    /// Handle one JSON request from stdin (internal)
    #[command(hide = true)]
    Agent,
}

/// `peermon net up`
#[derive(Clone, Debug, Args)]
pub struct UpArgs {
    /// Start these hosts; accepts ranges such as node[1-8] [default: the saved hosts]
    #[arg(value_name = "[USER@]HOST")]
    pub hosts: Vec<HostList<SshHost>>,
    /// Read hosts from FILE, one per line
    #[arg(short, long, value_name = "FILE")]
    pub file: Option<PathBuf>,
    /// Use UDP ports PORT and PORT+1 for gossip [default: derived from your user ID]
    #[arg(short, long, value_name = "PORT", allow_hyphen_values = true)]
    pub port: Option<Port>,
    /// Use PORT for local clients [default: derived from your user ID]
    #[arg(short = 'l', long, value_name = "PORT", allow_hyphen_values = true)]
    pub client_port: Option<Port>,
    /// Let these users and @groups use the network, separated by commas [default: the saved list]
    #[arg(long, value_name = "USERS", value_delimiter = ',')]
    pub share: Vec<UserOrGroup>,
    /// Stop sharing the network
    #[arg(long, conflicts_with = "share")]
    pub no_share: bool,
    /// Show everyone's user and job names (sets host.share_users on all hosts)
    #[arg(long)]
    pub show_users: bool,
    /// Hide those names again
    #[arg(long, conflicts_with = "show_users")]
    pub hide_users: bool,
    /// SSH options.
    #[command(flatten)]
    pub access: SshAccessArgs,
}

/// `peermon net join`
#[derive(Clone, Debug, Args)]
pub struct JoinArgs {
    /// Trust the daemons of this user
    #[arg(value_name = "OWNER", value_parser = ssh_hosts::parse_user)]
    pub owner: String,
    /// Copy this executable to your account on these hosts; accepts ranges such as node[1-8]
    #[arg(value_name = "[USER@]HOST")]
    pub hosts: Vec<HostList<SshHost>>,
    /// SSH options.
    #[command(flatten)]
    pub access: SshAccessArgs,
}

/// `peermon net status`
#[derive(Clone, Debug, Args)]
pub struct StatusArgs {
    /// SSH options.
    #[command(flatten)]
    pub access: SshAccessArgs,
}

/// `peermon net down`
#[derive(Clone, Debug, Args)]
pub struct DownArgs {
    /// Stop only these hosts and remove them from the network [default: stop all]
    #[arg(value_name = "[USER@]HOST")]
    pub hosts: Vec<HostList<SshHost>>,
    /// Also remove the executable, the key, the host list, the history and the drains
    #[arg(long, conflicts_with = "hosts")]
    pub purge: bool,
    /// SSH options.
    #[command(flatten)]
    pub access: SshAccessArgs,
}

/// `peermon net add`
#[derive(Clone, Debug, Args)]
pub struct AddArgs {
    /// Add these hosts; accepts ranges such as node[1-8]
    #[arg(value_name = "[USER@]HOST", required = true)]
    pub hosts: Vec<HostList<SshHost>>,
    /// SSH options.
    #[command(flatten)]
    pub access: SshAccessArgs,
}

/// `peermon net logs`
#[derive(Clone, Debug, Args)]
pub struct LogsArgs {
    /// Read the log of this host
    #[arg(value_name = "[USER@]HOST")]
    pub host: SshHost,
    /// Print the last N lines
    #[arg(short, long, value_name = "N", default_value = "100", allow_hyphen_values = true)]
    pub num: Count,
    /// SSH options.
    #[command(flatten)]
    pub access: SshAccessArgs,
}

/// SSH options.
#[derive(Clone, Debug, Default, Args)]
#[command(next_help_heading = "SSH options")]
pub struct SshAccessArgs {
    /// Log in as USER on hosts given without USER@
    #[arg(short, long, value_name = "USER", value_parser = ssh_hosts::parse_user)]
    pub user: Option<String>,
    /// Pass ARG to ssh; repeatable [default: the arguments saved by net up]
    #[arg(long = "ssh-arg", value_name = "ARG", allow_hyphen_values = true)]
    pub ssh_args: Vec<OsString>,
    /// Connect to N hosts at a time [default: 16]
    #[arg(short, long, value_name = "N", allow_hyphen_values = true)]
    pub jobs: Option<Count>,
}
