//! The options that are passed on to ssh.

use std::ffi::OsString;

use clap::{ArgAction, Args};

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
