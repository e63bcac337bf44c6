//! The options that are passed on to ssh.

use std::ffi::OsString;

use clap::{ArgAction, Args};

/// Options passed to ssh(1) unchanged.
#[derive(Clone, Debug, Default, Args)]
#[command(next_help_heading = "Options passed to ssh")]
#[allow(missing_docs, reason = "these are ssh's own flags")]
pub struct SshOptions {
    /// Log in as this user
    #[arg(short = 'l', value_name = "USER", hide_short_help = true)]
    pub login: Option<OsString>,
    /// Set an ssh_config(5) option, such as Port=2222
    #[arg(short = 'o', value_name = "OPTION")]
    pub options: Vec<OsString>,
    /// Forward a local port
    #[arg(short = 'L', value_name = "FORWARD")]
    pub local_forwards: Vec<OsString>,
    /// Forward a remote port
    #[arg(short = 'R', value_name = "FORWARD", hide_short_help = true)]
    pub remote_forwards: Vec<OsString>,
    /// Open a SOCKS proxy
    #[arg(short = 'D', value_name = "FORWARD", hide_short_help = true)]
    pub dynamic_forwards: Vec<OsString>,
    /// Jump through other hosts
    #[arg(short = 'J', value_name = "HOSTS", hide_short_help = true)]
    pub jump: Option<OsString>,
    /// Use FILE as the ssh configuration
    #[arg(short = 'F', value_name = "FILE", hide_short_help = true)]
    pub config: Option<OsString>,
    /// Log to a file
    #[arg(short = 'E', value_name = "FILE", hide_short_help = true)]
    pub log: Option<OsString>,
    /// Forward the agent
    #[arg(short = 'A', hide_short_help = true)]
    pub agent: bool,
    /// Forward X11
    #[arg(short = 'X', hide_short_help = true)]
    pub x11: bool,
    /// Forward trusted X11
    #[arg(short = 'Y', hide_short_help = true)]
    pub trusted_x11: bool,
    /// Allocate a terminal; give twice to force it
    #[arg(short = 't', action = ArgAction::Count)]
    pub terminal: u8,
    /// Do not allocate a terminal
    #[arg(short = 'T', hide_short_help = true)]
    pub no_terminal: bool,
    /// Do not run a remote command
    #[arg(short = 'N', hide_short_help = true)]
    pub no_command: bool,
    /// Go to the background
    #[arg(short = 'f', hide_short_help = true)]
    pub background: bool,
    /// Compress the connection
    #[arg(short = 'C', hide_short_help = true)]
    pub compress: bool,
    /// Use IPv4 only
    #[arg(short = '4', hide_short_help = true)]
    pub ipv4: bool,
    /// Use IPv6 only
    #[arg(short = '6', hide_short_help = true)]
    pub ipv6: bool,
    /// Pass one more argument to ssh; may be repeated
    #[arg(long = "ssh-arg", value_name = "ARG", allow_hyphen_values = true, hide_short_help = true)]
    pub others: Vec<OsString>,
}
