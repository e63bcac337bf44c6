//! The options stored with an alias.

use clap::Args;

use crate::cli::args::{ChooseArgs, ClientArgs};
use crate::config::values::Count;
use crate::model::HostName;

/// `peermon ssh-config install`
#[derive(Clone, Debug, Args)]
pub struct InstallArgs {
    /// Choose a host for each connection, as with ranking or filter options
    #[arg(long, conflicts_with = "sticky")]
    pub no_sticky: bool,
    /// The stored options.
    #[command(flatten)]
    pub alias: AliasOptions,
}

/// The options that the alias passes on to `ssh-config pick`.
#[derive(Clone, Debug, Args)]
pub struct AliasOptions {
    /// Name the alias, as in `ssh lab`
    #[arg(long, value_name = "NAME", default_value = "lab")]
    pub name: HostName,
    /// Keep one host while any connection is open, and for 8 hours afterwards
    #[arg(long)]
    pub sticky: bool,
    /// Try at most N hosts [default: all tied for best, plus 5]
    #[arg(short, long, visible_alias = "n", value_name = "N", allow_hyphen_values = true, hide_short_help = true)]
    pub num: Option<Count>,
    /// Skip the check that the host's sshd answers
    #[arg(long, hide_short_help = true)]
    pub no_probe: bool,
    /// Do not count this login as pending load
    #[arg(long, hide_short_help = true)]
    pub no_pending: bool,
    /// Host selection.
    #[command(flatten)]
    pub choose: ChooseArgs,
    /// Daemon selection.
    #[command(flatten)]
    pub client: ClientArgs,
}
