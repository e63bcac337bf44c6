//! Arguments of `peermon ssh`.

use std::ffi::OsString;
use std::str::FromStr;

use clap::Args;

use crate::cli::args::{ChooseArgs, ClientArgs};
use crate::cmd::manual;
use crate::config::values::{Count, WaitTime};
use crate::model::HostName;
use crate::ssh::options::SshOptions;

/// `peermon ssh`, `smarterSSH`
#[derive(Clone, Debug, Args)]
#[command(after_long_help = manual::examples("peermon-ssh"))]
pub struct SshArgs {
    /// List the best hosts instead of logging in
    #[arg(short, long)]
    pub info: bool,
    /// How many hosts are tried in turn [default: all that are as good as the best, and 5 more]; with -i: listed [default: 1]
    #[arg(short, long, visible_alias = "n", value_name = "N", allow_hyphen_values = true)]
    pub num: Option<Count>,
    /// Show the hosts that come into question, and what becomes of them
    #[arg(short, long)]
    pub verbose: bool,
    /// Addresses instead of names
    #[arg(short = 'I', long = "ip", visible_alias = "IP")]
    pub ip: bool,
    /// Print the command instead of running it; no host is tried
    #[arg(long, conflicts_with = "info")]
    pub print: bool,
    /// Take the best host without trying whether its sshd greets
    #[arg(long)]
    pub no_probe: bool,
    /// Don't tell the daemon that somebody goes there
    #[arg(long)]
    pub no_pending: bool,
    /// Where there is none now, wait for one, no longer than TIME (like 10m); who came first is first
    #[arg(long, value_name = "TIME", num_args = 0..=1, conflicts_with_all = ["info", "print"])]
    pub wait: Option<Option<WaitTime>>,
    /// The same host as the last time, as long as it is nearly as good as the best
    #[arg(long)]
    pub sticky: bool,
    /// Exactly this host, for `peermon top`
    #[arg(long, hide = true, value_name = "NAME", conflicts_with_all = ["info", "wait", "sticky", "back"])]
    pub host: Option<HostName>,
    /// To the host where you were last
    #[arg(long, conflicts_with_all = ["info", "wait", "sticky"])]
    pub back: bool,
    /// With --gpu: name the GPUs by their UUIDs instead of their numbers
    #[arg(long, requires = "gpu")]
    pub gpu_uuid: bool,
    /// Which hosts.
    #[command(flatten)]
    pub choose: ChooseArgs,
    /// Which daemon.
    #[command(flatten)]
    pub client: ClientArgs,
    /// What goes on to ssh.
    #[command(flatten)]
    pub ssh: SshOptions,
    /// As whom to log in, and to the best of which pool of the settings: ada@, @gpu or ada@gpu
    #[arg(value_name = "[USER]@[POOL]")]
    pub target: Option<LoginTarget>,
    /// What to run there, after --
    #[arg(value_name = "COMMAND", last = true)]
    pub command: Vec<OsString>,
}

/// `alice@`, as before a host's name; in its place may stand a pool.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LoginTarget {
    /// As whom.
    pub user: Option<String>,
    /// Among which hosts.
    pub pool: Option<String>,
}

impl FromStr for LoginTarget {
    type Err = &'static str;

    /// A user may have an @ of its own, as users of a domain have; ssh splits at the last one.
    fn from_str(typed: &str) -> Result<Self, &'static str> {
        let some = |text: &str| Some(text.to_owned()).filter(|text| !text.is_empty());
        match typed.rsplit_once('@').map(|(user, pool)| Self { user: some(user), pool: some(pool) }) {
            None => Err("is no USER@; a host is chosen for you, and a command comes after --"),
            Some(Self { user: None, pool: None }) => {
                Err("a user's name is missing before the @, or a pool's behind it")
            }
            Some(target) => Ok(target),
        }
    }
}

impl SshArgs {
    /// Which hosts: the pool may stand behind an @.
    #[must_use]
    pub fn chosen(&self) -> ChooseArgs {
        let pool = self.target.as_ref().and_then(|target| target.pool.clone());
        ChooseArgs { pool: pool.or_else(|| self.choose.pool.clone()), ..self.choose.clone() }
    }
}
