//! `peermon setup`: for `install.sh`, not for people.

use std::path::PathBuf;

use clap::{Args, Subcommand};

use crate::config::values::Port;

/// `peermon setup`
#[derive(Clone, Debug, Args)]
pub struct SetupArgs {
    /// Which step.
    #[command(subcommand)]
    pub step: SetupStep,
}

/// The steps of an installation that want to know more than a shell does.
#[derive(Clone, Debug, Subcommand)]
pub enum SetupStep {
    /// Say whether the machine's daemon could have these ports
    Ports {
        /// UDP, and the one above it
        port: Port,
        /// TCP
        client_port: Port,
    },
    /// Settle which network this installation is in, before its daemon starts: it may make a key, or ask for a code
    Network(NetworkArgs),
    /// Write down ports of a private network that are free, where its user has chosen none
    PrivatePorts,
    /// Wait for the others, print the first table, and what to type next
    Next {
        /// After an installation for one user
        #[arg(long)]
        user: bool,
        /// Whom it should meet
        joins: Vec<String>,
    },
}

/// `peermon setup network`
#[derive(Clone, Debug, Default, Args)]
pub struct NetworkArgs {
    /// A private network
    #[arg(long)]
    pub user: bool,
    /// It was installed before: without a key it goes on as it did
    #[arg(long)]
    pub upgrade: bool,
    /// The files are for another machine, which gets its key there
    #[arg(long)]
    pub image: bool,
    /// Without a key, for the neighbours
    #[arg(long)]
    pub open: bool,
    /// Close it with a new key, where it has none
    #[arg(long)]
    pub new_key: bool,
    /// Close it with this one
    #[arg(long, value_name = "FILE")]
    pub key_file: Option<PathBuf>,
    /// A file to make before anything changes that a running daemon knows only after a restart
    #[arg(long, value_name = "FILE")]
    pub mark: Option<PathBuf>,
    /// Hosts to start from
    pub joins: Vec<String>,
}
