//! Arguments of `peermon daemon`.

use crate::client::Port;
use crate::commands::help;
use crate::config::sharing::UserOrGroup;
use crate::config::values::{Interval, LogLevel, MaxDatagramSize, NetworkName};
use crate::model::{HostName, Label};
use clap::{ArgAction, Args};
use std::net::IpAddr;
use std::path::PathBuf;

const EXAMPLES: &[(&str, &str)] = &[
    ("peermon daemon", "Run the system daemon (as root), or a private one if there is no system installation"),
    ("peermon daemon -p 1288 -c", "Collect data without accepting work, for example on a DNS server"),
    ("peermon daemon --detach", "Run it in the background"),
    (
        "peermon daemon --user -f seeds --key-file lab.key",
        "Connect to the daemons of the hosts listed in seeds; all need the same key, from peermon keygen lab.key",
    ),
    ("peermon daemon --user --stop", "Stop your private daemon"),
    ("peermon daemon --check && systemctl restart peermon", "Restart only if the configuration is valid"),
];

/// `peermon daemon`
#[derive(Debug, Args)]
#[command(version, display_name = "peermon", disable_version_flag = true)]
#[command(after_long_help = help::format_examples(EXAMPLES))]
pub struct DaemonArgs {
    /// Listen for gossip on this UDP port; PORT+1 is used too [default: 1288]
    #[arg(short, long, value_name = "PORT", allow_hyphen_values = true)]
    pub port: Option<Port>,
    /// Collect metrics only; never send work to this host
    #[arg(short = 'c', long)]
    pub collector: bool,
    /// Read seed hosts from FILE [default: /etc/peermon/machines.txt]
    #[arg(short = 'f', long, value_name = "FILE")]
    pub machines: Option<PathBuf>,
    /// Read allowed address prefixes from FILE [default: /etc/peermon/valid_ips.txt]
    #[arg(short = 'i', long, value_name = "FILE")]
    pub valid_ips: Option<PathBuf>,
    /// Serve local clients on this port, which also names the socket [default: 1981]
    #[arg(short = 'l', long, value_name = "PORT", allow_hyphen_values = true)]
    pub client_port: Option<Port>,
    /// Do not search DNS for peers when no seed hosts are listed
    #[arg(long, hide_short_help = true)]
    pub no_discovery: bool,
    /// Serve clients through the Unix socket only
    #[arg(long, hide_short_help = true)]
    pub no_tcp: bool,
    /// Serve PeerMon 1.1 clients on this port of 127.0.0.1
    #[arg(long, value_name = "PORT", allow_hyphen_values = true, hide_short_help = true)]
    pub legacy_clients: Option<Port>,
    /// Report metrics every SECS seconds, 0.2 to 300; 0 or less selects the default [default: 20]
    #[arg(short = 'n', long, value_name = "SECS", allow_hyphen_values = true)]
    pub interval: Option<Interval>,
    /// Run a private daemon as the current user, configured in ~/.config/peermon
    #[arg(short = 'u', long)]
    pub user: bool,
    /// Also serve these users and @groups; requires --user
    #[arg(long, value_name = "USERS", value_delimiter = ',', requires = "user", hide_short_help = true)]
    pub share: Vec<UserOrGroup>,
    /// Advertise this address to peers
    #[arg(long, value_name = "IP", conflicts_with = "interface")]
    pub advertise: Option<IpAddr>,
    /// Advertise the address of this interface
    #[arg(long, value_name = "IF", hide_short_help = true)]
    pub interface: Option<String>,
    /// Advertise this name [default: the host name]
    #[arg(long, value_name = "NAME", hide_short_help = true)]
    pub name: Option<HostName>,
    /// Attach a label to this host (repeatable)
    #[arg(long = "label", value_name = "K=V")]
    pub labels: Vec<Label>,
    /// Read the cluster key from FILE [default: /etc/peermon/gossip.key, if it exists]
    #[arg(long, value_name = "FILE")]
    pub key_file: Option<PathBuf>,
    /// Join the network with this name and ignore all others [default: default]
    #[arg(long, value_name = "NAME", hide_short_help = true)]
    pub network: Option<NetworkName>,
    /// Limit UDP payloads to this size, 1000 to 1400 [default: 1200]
    #[arg(long, value_name = "BYTES", allow_hyphen_values = true, hide_short_help = true)]
    pub max_datagram: Option<MaxDatagramSize>,
    /// Start in the background and return when the daemon is ready
    #[arg(long)]
    pub detach: bool,
    /// Stop your private daemon on this host
    #[arg(long, conflicts_with_all = ["detach", "check"])]
    pub stop: bool,
    /// Check the configuration and exit
    #[arg(long, conflicts_with = "detach")]
    pub check: bool,
    /// Read this host's metrics from DIR
    #[arg(long, value_name = "DIR", default_value = "/proc", hide_short_help = true)]
    pub proc_root: PathBuf,
    /// Set the log level: error, warn, info or debug [default: info]
    #[arg(long, value_name = "LEVEL")]
    pub log: Option<LogLevel>,
    /// Print the version
    #[arg(short = 'v', short_alias = 'V', long, action = ArgAction::Version)]
    pub version: Option<bool>,
}
