//! Arguments of `peermon sense`, which the daemon or a service manager starts.

use std::path::PathBuf;

use clap::Args;

use crate::cli::args::ClientArgs;

/// `peermon sense`
#[derive(Clone, Debug, Args)]
pub struct SenseArgs {
    /// Read this host's metrics from DIR
    #[arg(long, value_name = "DIR", default_value = "/proc")]
    pub proc_root: PathBuf,
    /// Print GPU readings as JSON lines instead of sending them to the daemon
    #[arg(long)]
    pub read: bool,
    /// Exit after one reading unless a GPU is busy
    #[arg(long, requires = "read")]
    pub glance: bool,
    /// Run the programs in DIR and publish their output instead of reading GPUs
    #[arg(long, value_name = "DIR", conflicts_with = "read")]
    pub programs: Option<PathBuf>,
    /// Also find the heaviest processes when the system daemon asks
    #[arg(long, conflicts_with_all = ["read", "programs"])]
    pub consumers: bool,
    /// Run each program once and exit
    #[arg(long, requires = "programs")]
    pub once: bool,
    #[command(flatten)]
    #[allow(missing_docs, reason = "documented on the type")]
    pub client: ClientArgs,
}
