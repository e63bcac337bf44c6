//! `peermon invite` and `peermon join`

use std::str::FromStr;

use clap::Args;

use crate::cli::args::ClientArgs;
use crate::client::Port;
use crate::cmd::manual;
use crate::config::machines::{Machine, MachineError};
use crate::session::pairing::{JoinCode, JoinCodeError};

/// `peermon invite`
#[derive(Debug, Args)]
#[command(after_long_help = manual::examples("peermon-invite"))]
pub struct InviteArgs {
    /// How many machines may join with the code
    #[arg(long, value_name = "N", default_value = "1", value_parser = clap::value_parser!(u32).range(1..=1000))]
    pub uses: u32,
    /// For how long the code is worth something, 600 at most
    #[arg(long, value_name = "SECS", default_value = "600", value_parser = clap::value_parser!(u32).range(1..=600))]
    pub expire: u32,
    /// TCP port to which the others come [default: as the gossip's]
    #[arg(long, value_name = "PORT", allow_hyphen_values = true)]
    pub listen: Option<Port>,
    /// Which daemon.
    #[command(flatten)]
    pub client: ClientArgs,
}

/// `peermon join`
#[derive(Debug, Args)]
#[command(after_long_help = manual::examples("peermon-join"))]
pub struct JoinArgs {
    /// Where peermon invite waits; it asks for the code where none stands before an @
    #[arg(value_name = "[CODE@]HOST[:PORT]")]
    pub host: Inviter,
    /// Take the new key in the place of another network's
    #[arg(long)]
    pub replace: bool,
    /// As root: for a private network of root's, not for the host's
    #[arg(short, long)]
    pub user: bool,
}

/// Where `peermon invite` waits, and the code, where that was typed with it.
#[derive(Clone, Debug)]
pub struct Inviter {
    /// Its port is the gossip's, unless it was typed.
    pub machine: Machine,
    /// `None`: it is asked for.
    pub code: Option<JoinCode>,
}

/// Why a text names nobody who invites.
#[derive(Clone, Debug, thiserror::Error)]
pub enum InviterError {
    /// What stands before the @.
    #[error(transparent)]
    Code(#[from] JoinCodeError),
    /// What stands behind it.
    #[error(transparent)]
    Machine(#[from] MachineError),
}

impl FromStr for Inviter {
    type Err = InviterError;

    fn from_str(text: &str) -> Result<Self, InviterError> {
        let (code, machine) = match text.rsplit_once('@') {
            Some((code, machine)) => (Some(code.parse()?), machine),
            None => (None, text),
        };
        Ok(Self { machine: Machine::parse(machine, Port::GOSSIP)?, code })
    }
}
