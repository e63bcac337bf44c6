//! Arguments of `peermon keygen`.

use crate::cmd::manual;
use clap::Args;
use std::path::PathBuf;

/// `peermon keygen`
#[derive(Debug, Args)]
#[command(after_long_help = manual::examples("peermon-keygen"))]
pub struct KeygenArgs {
    /// Where to write it, never over an existing file; `-` is stdout
    #[arg(value_name = "FILE", default_value = "-")]
    pub file: PathBuf,
    /// Make none: say whether each of these holds keys that nobody else can read, and whether they have one in common
    #[arg(long, value_name = "FILE", num_args = 1.., conflicts_with = "file")]
    pub check: Vec<PathBuf>,
}
