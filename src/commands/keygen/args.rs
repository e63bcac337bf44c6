//! Arguments of `peermon keygen`.

use crate::commands::manual;
use clap::Args;
use std::path::PathBuf;

/// `peermon keygen`
#[derive(Debug, Args)]
#[command(after_long_help = manual::examples("peermon-keygen"))]
pub struct KeygenArgs {
    /// Write the key to FILE, which must not exist; `-` means stdout
    #[arg(value_name = "FILE", default_value = "-")]
    pub file: PathBuf,
    /// Check that these key files are valid and private and have a key in common
    #[arg(long, value_name = "FILE", num_args = 1.., conflicts_with = "file")]
    pub check: Vec<PathBuf>,
}
