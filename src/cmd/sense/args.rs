//! `peermon sense`: started by service managers and daemons, not by people.

use std::path::PathBuf;

use clap::Args;

use crate::cli::args::ClientArgs;

/// `peermon sense`
#[derive(Clone, Debug, Args)]
pub struct SenseArgs {
    /// Where this host's figures are read
    #[arg(long, value_name = "DIR", default_value = "/proc")]
    pub proc_root: PathBuf,
    /// Read the GPUs and print them, a line each time; what calls it ends it when it hangs
    #[arg(long)]
    pub read: bool,
    /// With --read: once, unless somebody computes
    #[arg(long, requires = "read")]
    pub glance: bool,
    /// Run the programs in this folder instead, and tell what they print
    #[arg(long, value_name = "DIR", conflicts_with = "read")]
    pub programs: Option<PathBuf>,
    /// With --programs: each of them once
    #[arg(long, requires = "programs")]
    pub once: bool,
    #[command(flatten)]
    #[allow(missing_docs, reason = "said there")]
    pub client: ClientArgs,
}
