//! Arguments of `peermon ssh-config`.

use std::path::PathBuf;

use clap::{Args, Subcommand};

use crate::cli::args::{ChooseArgs, ClientArgs};
use crate::cmd::manual;
use crate::config::values::Count;
use crate::model::HostName;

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
