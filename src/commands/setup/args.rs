//! Arguments of `peermon setup`, an internal command of `install.sh`.

use std::path::PathBuf;

use clap::{Args, Subcommand};

use crate::config::values::Port;

/// `peermon setup`
#[derive(Clone, Debug, Args)]
pub struct SetupArgs {
    /// The step to run.
    #[command(subcommand)]
    pub step: SetupStep,
}

/// Installation steps that are impractical in shell.
#[derive(Clone, Debug, Subcommand)]
pub enum SetupStep {
    /// Check that the daemon's ports are free
    Ports {
        /// First of the two UDP gossip ports
        port: Port,
        /// TCP client port
        client_port: Port,
    },
    /// Configure the key and seed hosts; may prompt for an invitation code
    Network(NetworkArgs),
    /// Choose and save free ports for a private daemon
    PrivatePorts,
    /// Wait for peers, then print the host table and the next steps
    Next {
        /// Describe a per-user installation
        #[arg(long)]
        user: bool,
        /// Omit the host table
        #[arg(long)]
        no_table: bool,
        /// Wait for these seed hosts
        joins: Vec<String>,
    },
}

/// `peermon setup network`
#[derive(Clone, Debug, Default, Args)]
pub struct NetworkArgs {
    /// Configure a private network
    #[arg(long)]
    pub user: bool,
    /// Keep an existing installation open if its daemon is running without a key
    #[arg(long)]
    pub upgrade: bool,
    /// Prepare an image without generating a key
    #[arg(long)]
    pub image: bool,
    /// Run without a key and accept hosts on the local networks
    #[arg(long)]
    pub open: bool,
    /// Generate a key if there is none
    #[arg(long)]
    pub new_key: bool,
    /// Install the key in FILE
    #[arg(long, value_name = "FILE")]
    pub key_file: Option<PathBuf>,
    /// Create FILE before any change that requires a restart
    #[arg(long, value_name = "FILE")]
    pub mark: Option<PathBuf>,
    /// Add these seed hosts
    pub joins: Vec<String>,
}
