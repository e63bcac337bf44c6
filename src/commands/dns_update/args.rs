//! `peermon dns-update`.

use std::path::PathBuf;

use clap::{Args, ValueEnum};
use ipnet::IpNet;

use crate::cli::args::{ChooseArgs, ClientArgs};
use crate::commands::help;
use crate::config::values::{Count, Percent, Timeout, Ttl};
use crate::dns::Zone;
use crate::model::NetworkList;

const EXAMPLES: &[(&str, &str)] = &[
    (
        "peermon dns-update --zone cs.example.edu",
        "Point peermon.cs.example.edu at the best hosts, using the local name server",
    ),
    (
        "peermon dns-update --zone cs.example.edu --name cslab --key-file /etc/peermon/dns.key",
        "Update cslab.cs.example.edu with a TSIG key",
    ),
    (
        "peermon dns-update --zone cs.example.edu --server ns1.example.edu --key-file dns.key --dry-run | nsupdate -k dns.key",
        "Send the update through nsupdate",
    ),
    ("peermon dns-update --zone cs.example.edu --dry-run --explain", "Preview the update and explain the ranking"),
    (
        "* * * * * for s in 0 15 15 15; do sleep $s; /usr/local/bin/peermon dns-update --zone cs.example.edu --n 5 --cron; done",
        "Run every 15 seconds from a crontab, as peermon-dns.timer does",
    ),
];

/// `--family`
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum FamilyArg {
    /// IPv4 addresses (A)
    #[value(name = "4")]
    V4,
    /// IPv6 addresses (AAAA)
    #[value(name = "6")]
    V6,
    /// Both IPv4 and IPv6 addresses
    Both,
}

/// `peermon dns-update`
#[derive(Clone, Debug, Args)]
#[command(after_long_help = help::format_examples(EXAMPLES))]
pub struct DnsUpdateArgs {
    /// Update a name in ZONE
    #[arg(long, value_name = "ZONE")]
    pub zone: Option<Zone>,
    /// Update this label or fully qualified name [default: peermon]
    #[arg(long, value_name = "LABEL", allow_hyphen_values = true)]
    pub name: Option<String>,
    /// Publish the best N hosts [default: half of those tied for best, at least 5 (fewer with under 9 hosts), at most 16]
    #[arg(short, long, visible_alias = "n", value_name = "N", allow_hyphen_values = true)]
    pub num: Option<Count>,
    /// Set the records' time to live [default: 5]
    #[arg(long, value_name = "SECS", allow_hyphen_values = true)]
    pub ttl: Option<Ttl>,
    /// Send the update to this primary server [default: 127.0.0.1]
    #[arg(long, value_name = "HOST[:PORT]")]
    pub server: Option<String>,
    /// Sign the update with the TSIG key in FILE
    #[arg(long, value_name = "FILE")]
    pub key_file: Option<PathBuf>,
    /// Sign with BIND's session key, for `update-policy local` [default file: /run/named/session.key]
    #[arg(hide_short_help = true)]
    #[arg(long, value_name = "FILE", num_args = 0..=1, require_equals = true, conflicts_with = "key_file")]
    #[arg(default_missing_value = BIND_SESSION_KEY_PATH)]
    pub local_key: Option<PathBuf>,
    /// Publish only this address family [default: 4 if hosts have fewer IPv6 than IPv4 addresses, otherwise both]
    #[arg(hide_short_help = true)]
    #[arg(long, ignore_case = true)]
    pub family: Option<FamilyArg>,
    /// Publish only addresses in these comma-separated networks, such as 130.58.68 or 10.0.0.0/8 [default: valid_ips,
    /// this host's networks and, with a cluster key, advertised addresses]
    #[arg(hide_short_help = true)]
    #[arg(long, value_name = "CIDR", value_delimiter = ',', value_parser = NetworkList::parse_line)]
    pub only_network: Vec<IpNet>,
    /// Keep a published host until its cost exceeds its replacement's by PERCENT [default: 15]
    #[arg(hide_short_help = true)]
    #[arg(long, value_name = "PERCENT", allow_hyphen_values = true)]
    pub hysteresis: Option<Percent>,
    /// Limit the whole DNS exchange to this time, from 0.1 to 60 seconds [default: 5]
    #[arg(hide_short_help = true)]
    #[arg(long, value_name = "SECS", allow_hyphen_values = true)]
    pub timeout: Option<Timeout>,
    /// Query the server and print the update as an nsupdate script; without a server, print the records
    #[arg(long)]
    pub dry_run: bool,
    /// Log to syslog, and print only a new failure, or a lasting one once a day
    #[arg(long)]
    pub cron: bool,
    /// Host selection.
    #[command(flatten)]
    pub choose: ChooseArgs,
    /// Daemon selection.
    #[command(flatten)]
    pub client: ClientArgs,
}

/// BIND's default `session-keyfile` on Debian, Fedora and SUSE.
const BIND_SESSION_KEY_PATH: &str = "/run/named/session.key";
