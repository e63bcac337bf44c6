//! Arguments of `peermon daemon`.

use crate::client::Port;
use crate::cmd::manual;
use crate::config::values::{Interval, LogLevel, MaxDatagram, NetworkName};
use crate::model::{HostName, Label};
use clap::{ArgAction, Args};
use std::net::IpAddr;
use std::path::PathBuf;

/// `peermon daemon`
#[derive(Debug, Args)]
#[command(version, display_name = "peermon", disable_version_flag = true)]
#[command(after_long_help = manual::examples("peermon-daemon"))]
pub struct DaemonArgs {
    /// UDP port to listen on; unsolicited datagrams leave from PORT+1 [default: 1288]
    #[arg(short, long, value_name = "PORT", allow_hyphen_values = true)]
    pub port: Option<Port>,
    /// Use the data, offer no resources: never a target of any tool
    #[arg(short = 'c', long)]
    pub collector: bool,
    /// A few peers to start from, one a line [default: /etc/peermon/machines.txt]
    #[arg(short = 'f', long, value_name = "FILE")]
    pub machines: Option<PathBuf>,
    /// Accepted address prefixes, one a line [default: /etc/peermon/valid_ips.txt]
    #[arg(short = 'i', long, value_name = "FILE")]
    pub valid_ips: Option<PathBuf>,
    /// Client interface: names the network on this host [default: 1981]
    #[arg(short = 'l', long, value_name = "PORT", allow_hyphen_values = true)]
    pub client_port: Option<Port>,
    /// Don't look for the network in DNS where no machines are listed
    #[arg(long)]
    pub no_discovery: bool,
    /// Serve clients through the Unix socket only
    #[arg(long)]
    pub no_tcp: bool,
    /// Serve the clients of PeerMon 1.1 at this port of 127.0.0.1, as it did
    #[arg(long, value_name = "PORT", allow_hyphen_values = true)]
    pub legacy_clients: Option<Port>,
    /// Seconds between two reports of this host, 0.2 to 300; 0 or less means the default [default: 20]
    #[arg(short = 'n', long, value_name = "SECS", allow_hyphen_values = true)]
    pub interval: Option<Interval>,
    /// Run as whoever starts it: a private network, with the files of your own config folder
    #[arg(short = 'u', long)]
    pub user: bool,
    /// The address at which others reach this host
    #[arg(long, value_name = "IP", conflicts_with = "interface")]
    pub advertise: Option<IpAddr>,
    /// The interface whose address others are told
    #[arg(long, value_name = "IF")]
    pub interface: Option<String>,
    /// This host's name [default: the host name]
    #[arg(long, value_name = "NAME")]
    pub name: Option<HostName>,
    /// Something to say of this host; may be given several times
    #[arg(long = "label", value_name = "K=V")]
    pub labels: Vec<Label>,
    /// The network's key [default: /etc/peermon/gossip.key, where it exists]
    #[arg(long, value_name = "FILE")]
    pub key_file: Option<PathBuf>,
    /// The network's name; networks of different names never mix [default: default]
    #[arg(long, value_name = "NAME")]
    pub network: Option<NetworkName>,
    /// Largest UDP payload, 1000 to 1400 [default: 1200]
    #[arg(long, value_name = "BYTES", allow_hyphen_values = true)]
    pub max_datagram: Option<MaxDatagram>,
    /// Start in the background; return when the daemon answers
    #[arg(long)]
    pub detach: bool,
    /// Read all settings and files as a daemon would, say what is wrong with them, and start none
    #[arg(long, conflicts_with = "detach")]
    pub check: bool,
    /// Where this host's figures are read
    #[arg(long, value_name = "DIR", default_value = "/proc")]
    pub proc_root: PathBuf,
    /// How much to log: error, warn, info, debug [default: info]
    #[arg(long, value_name = "LEVEL")]
    pub log: Option<LogLevel>,
    /// Print the version
    #[arg(short = 'v', short_alias = 'V', long, action = ArgAction::Version)]
    pub version: Option<bool>,
}
