//! `peermon invite` and `peermon join`

use std::str::FromStr;

use clap::Args;

use crate::cli::args::ClientArgs;
use crate::client::Port;
use crate::cluster::session::pairing::{JoinCode, JoinCodeError};
use crate::commands::help;
use crate::config::seeds::{HostAddress, HostAddressError};

const INVITE_EXAMPLES: &[(&str, &str)] = &[
    ("peermon invite", "Invite one host"),
    ("sudo peermon invite --uses 20", "Invite 20 hosts to the system-wide network"),
    ("peermon invite --expire 60", "Make the code valid for one minute"),
];

const JOIN_EXAMPLES: &[(&str, &str)] = &[
    ("peermon join node1", "Join node1's network with your private daemon"),
    ("sudo peermon join 192.168.7.31", "Join with the system daemon"),
    ("peermon join node1:2288", "Use the port that peermon invite printed"),
];

/// `peermon invite`
#[derive(Debug, Args)]
#[command(after_long_help = help::format_examples(INVITE_EXAMPLES))]
pub struct InviteArgs {
    /// Allow N hosts to join with the code
    #[arg(long, value_name = "N", default_value = "1", value_parser = clap::value_parser!(u32).range(1..=1000))]
    pub uses: u32,
    /// Expire the code after this time (at most 10 minutes)
    #[arg(long, value_name = "DURATION", default_value = "10m", value_parser = parse_expiry)]
    pub expire: u32,
    /// Listen on this TCP port [default: the gossip port number]
    #[arg(long, value_name = "PORT", allow_hyphen_values = true)]
    pub listen: Option<Port>,
    /// Daemon selection.
    #[command(flatten)]
    pub client: ClientArgs,
}

/// Parses `--expire` into whole seconds.
fn parse_expiry(text: &str) -> Result<u32, String> {
    let seconds = crate::model::parse::duration::parse(text).map_err(|error| error.to_string())?.as_secs();
    let seconds = u32::try_from(seconds).ok().filter(|seconds| (1..=600).contains(seconds));
    seconds.ok_or_else(|| format!("'{text}' is not between 1s and 10m"))
}

/// `peermon join`
#[derive(Debug, Args)]
#[command(after_long_help = help::format_examples(JOIN_EXAMPLES))]
pub struct JoinArgs {
    /// Connect to the host running peermon invite; prompts for the code if CODE@ is omitted
    #[arg(value_name = "[CODE@]HOST[:PORT]")]
    pub host: Inviter,
    /// Replace an existing cluster key
    #[arg(long)]
    pub replace: bool,
    /// Configure a private daemon, even when run as root
    #[arg(short, long)]
    pub user: bool,
}

/// The inviting host and an optional code.
#[derive(Clone, Debug)]
pub struct Inviter {
    /// The port defaults to the gossip port.
    pub address: HostAddress,
    /// If `None`, the user is prompted.
    pub code: Option<JoinCode>,
}

/// An invalid `[CODE@]HOST[:PORT]` argument.
#[derive(Clone, Debug, thiserror::Error)]
pub enum InviterError {
    /// The code is invalid.
    #[error(transparent)]
    Code(#[from] JoinCodeError),
    /// The host or port is invalid.
    #[error(transparent)]
    Address(#[from] HostAddressError),
}

impl FromStr for Inviter {
    type Err = InviterError;

    fn from_str(text: &str) -> Result<Self, InviterError> {
        let (code, address) = match text.rsplit_once('@') {
            Some((code, address)) => (Some(code.parse()?), address),
            None => (None, text),
        };
        Ok(Self { address: HostAddress::parse(address, Port::GOSSIP)?, code })
    }
}
