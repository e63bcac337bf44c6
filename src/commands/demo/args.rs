//! Arguments of `peermon demo`.

use crate::config::values::DaemonCount;
use clap::Args;

/// `peermon demo`
#[derive(Debug, Args)]
pub struct DemoArgs {
    /// Start this many daemons (1 to 60)
    #[arg(value_name = "N", default_value = "12", allow_hyphen_values = true)]
    pub daemons: DaemonCount,
}
