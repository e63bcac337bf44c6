//! Arguments of `peermon serve`.

use std::net::SocketAddr;
use std::path::PathBuf;

use clap::Args;
use nix::unistd::Group;

use crate::cli::args::ClientArgs;
use crate::commands::help;
use crate::dashboard::web::listener::{ListenAddress, parse_tcp_address};

const EXAMPLES: &[(&str, &str)] = &[
    ("peermon serve", "Serve the dashboard at http://127.0.0.1:9180/"),
    ("peermon serve --listen 0.0.0.0:9180 --allow interfaces", "Serve this host's networks"),
    ("peermon serve --haproxy-agent 127.0.0.1:1990", "Also report host weights to HAProxy"),
];

/// `peermon serve`
#[derive(Clone, Debug, Args)]
#[command(after_long_help = help::format_examples(EXAMPLES))]
pub struct ServeArgs {
    /// Listen on PORT (loopback only), ADDRESS:PORT or unix:PATH
    #[arg(long, value_name = "ADDRESS", default_value = "127.0.0.1:9180")]
    pub listen: ListenAddress,
    /// Let members of GROUP connect to the Unix socket
    #[arg(long, value_name = "GROUP", value_parser = parse_group_id, hide_short_help = true)]
    pub listen_group: Option<u32>,
    /// Set the permissions of the Unix socket, in octal
    #[arg(long, value_name = "MODE", value_parser = parse_file_mode, hide_short_help = true)]
    pub listen_mode: Option<u32>,
    /// Accept clients from NETWORK, such as 192.168.7.0/24 or 'interfaces' (repeatable)
    #[arg(long, value_name = "NETWORK")]
    pub allow: Vec<String>,
    /// Accept NAME in URLs as well as this host's own names (repeatable)
    #[arg(long, value_name = "NAME")]
    pub name: Vec<String>,
    /// Show users and job names even when listening on a network address
    #[arg(long)]
    pub people: bool,
    /// Hide users and job names, for example behind a reverse proxy
    #[arg(long, conflicts_with = "people")]
    pub no_people: bool,
    /// Draw the room map from the seat plan in FILE
    #[arg(long, value_name = "FILE")]
    pub seats: Option<PathBuf>,
    /// Answer HAProxy agent checks on this address
    #[arg(long, value_name = "ADDRESS:PORT", value_parser = parse_tcp_address)]
    pub haproxy_agent: Option<SocketAddr>,
    /// The daemon to query.
    #[command(flatten)]
    pub client: ClientArgs,
}

fn parse_group_id(text: &str) -> Result<u32, &'static str> {
    let by_name = Group::from_name(text).ok().flatten().map(|group| group.gid.as_raw());
    by_name.or_else(|| text.parse().ok()).ok_or("unknown group")
}

fn parse_file_mode(text: &str) -> Result<u32, &'static str> {
    u32::from_str_radix(text, 8).ok().filter(|mode| *mode <= 0o777).ok_or("expected an octal mode such as 660")
}
