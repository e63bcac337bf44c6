//! `peermon ssh`, `peermon ssh-config`.

use std::ffi::OsString;
use std::path::PathBuf;
use std::str::FromStr;

use clap::{ArgAction, Args, Subcommand};

use crate::cli::args::{ChooseArgs, ClientArgs};
use crate::cmd::manual;
use crate::config::values::{Count, WaitTime};
use crate::model::HostName;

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
    pub whom: Option<LoginTarget>,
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
        let pool = self.whom.as_ref().and_then(|whom| whom.pool.clone());
        ChooseArgs { pool: pool.or_else(|| self.choose.pool.clone()), ..self.choose.clone() }
    }
}

/// Options of ssh(1) that go on to it as they are.
#[derive(Clone, Debug, Default, Args)]
#[command(next_help_heading = "Passed on to ssh")]
#[allow(missing_docs, reason = "they are ssh's")]
pub struct SshOptions {
    /// Log in as this user
    #[arg(short = 'l', value_name = "USER")]
    pub login: Option<OsString>,
    /// An option as in ssh_config(5)
    #[arg(short = 'o', value_name = "OPTION")]
    pub options: Vec<OsString>,
    /// Forward a local port
    #[arg(short = 'L', value_name = "FORWARD")]
    pub local_forwards: Vec<OsString>,
    /// Forward a remote port
    #[arg(short = 'R', value_name = "FORWARD")]
    pub remote_forwards: Vec<OsString>,
    /// Be a SOCKS proxy
    #[arg(short = 'D', value_name = "FORWARD")]
    pub dynamic_forwards: Vec<OsString>,
    /// Jump through other hosts
    #[arg(short = 'J', value_name = "HOSTS")]
    pub jump: Option<OsString>,
    /// Another ssh_config
    #[arg(short = 'F', value_name = "FILE")]
    pub config: Option<OsString>,
    /// Log to a file
    #[arg(short = 'E', value_name = "FILE")]
    pub log: Option<OsString>,
    /// Forward the agent
    #[arg(short = 'A')]
    pub agent: bool,
    /// Forward X11
    #[arg(short = 'X')]
    pub x11: bool,
    /// Forward trusted X11
    #[arg(short = 'Y')]
    pub trusted_x11: bool,
    /// Ask for a terminal; twice: insist
    #[arg(short = 't', action = ArgAction::Count)]
    pub terminal: u8,
    /// Ask for no terminal
    #[arg(short = 'T')]
    pub no_terminal: bool,
    /// Run no command
    #[arg(short = 'N')]
    pub no_command: bool,
    /// Go to the background
    #[arg(short = 'f')]
    pub background: bool,
    /// Compress
    #[arg(short = 'C')]
    pub compress: bool,
    /// IPv4 only
    #[arg(short = '4')]
    pub ipv4: bool,
    /// IPv6 only
    #[arg(short = '6')]
    pub ipv6: bool,
    /// Anything else for ssh, one argument each
    #[arg(long = "ssh-arg", value_name = "ARG", allow_hyphen_values = true)]
    pub others: Vec<OsString>,
}

/// `peermon ssh-config`
#[derive(Debug, Args)]
#[command(after_long_help = manual::examples("peermon-ssh-config"))]
pub struct SshConfigArgs {
    /// What to do.
    #[command(subcommand)]
    pub action: SshConfigAction,
}

/// What `peermon ssh-config` does.
#[derive(Debug, Subcommand)]
pub enum SshConfigAction {
    /// Make the name, in ~/.ssh
    Install(Box<LabArgs>),
    /// Take it away again
    Remove(RemoveArgs),
    /// Say where the ssh that runs this goes
    #[command(hide = true)]
    Pick(Box<PickArgs>),
    /// Have a connection until ssh takes it
    #[command(hide = true)]
    Keep,
    /// Pass that connection on to the ssh that runs this
    #[command(hide = true)]
    Take(TakeArgs),
}

/// `peermon ssh-config install`; what it writes has ssh run `peermon ssh-config pick`, with the same options.
#[derive(Clone, Debug, Args)]
#[command(after_long_help = manual::examples("peermon-ssh-config"))]
pub struct LabArgs {
    /// What is typed as the host, as in `ssh lab`
    #[arg(long, value_name = "NAME", default_value = "lab")]
    pub name: HostName,
    /// How many hosts are tried in turn [default: all that are as good as the best, and 5 more]
    #[arg(short, long, visible_alias = "n", value_name = "N", allow_hyphen_values = true)]
    pub num: Option<Count>,
    /// Take the best host without trying whether its sshd greets
    #[arg(long)]
    pub no_probe: bool,
    /// Don't tell the daemon that somebody goes there
    #[arg(long)]
    pub no_pending: bool,
    /// Which hosts.
    #[command(flatten)]
    pub choose: ChooseArgs,
    /// Which daemon.
    #[command(flatten)]
    pub client: ClientArgs,
}

/// `peermon ssh-config pick`
#[derive(Clone, Debug, Args)]
pub struct PickArgs {
    /// The user's ssh folder, as it was when this was installed
    #[arg(long, value_name = "FOLDER")]
    pub folder: PathBuf,
    /// As they were typed then.
    #[command(flatten)]
    pub lab: LabArgs,
}

/// `peermon ssh-config take`
#[derive(Clone, Debug, Args)]
pub struct TakeArgs {
    /// Which connection
    pub connection: String,
    /// Where it goes
    pub host: String,
    /// To which port
    pub port: u16,
}

/// `peermon ssh-config remove`
#[derive(Clone, Debug, Args)]
pub struct RemoveArgs {
    /// Only this name [default: all that were made]
    #[arg(long, value_name = "NAME")]
    pub name: Option<HostName>,
}
