//! `peermon serve`.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::str::FromStr;

use clap::Args;

use crate::cli::args::ClientArgs;
use crate::cmd::manual;

/// Where somebody listens.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ListenAt {
    /// TCP.
    Tcp(SocketAddr),
    /// A Unix socket, for a proxy.
    Unix(PathBuf),
}

impl FromStr for ListenAt {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text.strip_prefix("unix:") {
            Some(path) if !path.is_empty() => Ok(Self::Unix(path.into())),
            _ => text.parse().map(Self::Tcp).map_err(|_| "is neither ADDRESS:PORT nor unix:PATH"),
        }
    }
}

/// `peermon serve`
#[derive(Clone, Debug, Args)]
#[command(after_long_help = manual::examples("peermon-serve"))]
pub struct ServeArgs {
    /// Where browsers and programs find it: ADDRESS:PORT, or unix:PATH for a proxy
    #[arg(long, value_name = "WHERE", default_value = "127.0.0.1:9180")]
    pub listen: ListenAt,
    /// Beyond this machine: who may ask, as 192.168.7.0/24 or interfaces; may be given several times
    #[arg(long, value_name = "NETWORK")]
    pub allow: Vec<String>,
    /// A name by which browsers reach it, beside this host's own; may be given several times
    #[arg(long, value_name = "NAME")]
    pub name: Vec<String>,
    /// Beyond this machine: show people too
    #[arg(long)]
    pub people: bool,
    /// A plan of the rooms: names of hosts in rows as they stand, - where nobody sits, # before the name of a room; read at the start
    #[arg(long, value_name = "FILE")]
    pub seats: Option<PathBuf>,
    /// Answer agent checks of HAProxy here
    #[arg(long, value_name = "ADDRESS:PORT")]
    pub haproxy_agent: Option<SocketAddr>,
    /// Which daemon.
    #[command(flatten)]
    pub client: ClientArgs,
}
