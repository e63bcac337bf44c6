//! Arguments of `peermon keygen`.

use crate::commands::help;
use clap::Args;
use std::path::PathBuf;

const EXAMPLES: &[(&str, &str)] = &[
    ("peermon keygen /etc/peermon/gossip.key", "Create the key for the system-wide network"),
    ("peermon keygen ~/.config/peermon/gossip.key", "Create the key for a private network"),
    ("peermon keygen >> gossip.key", "Append a new key for rotation"),
    ("peermon keygen --check gossip.key new.key", "Check that two files have a key in common"),
];

/// `peermon keygen`
#[derive(Debug, Args)]
#[command(after_long_help = help::format_examples(EXAMPLES))]
pub struct KeygenArgs {
    /// Write the key to FILE, which must not exist; `-` means stdout
    #[arg(value_name = "FILE", default_value = "-")]
    pub file: PathBuf,
    /// Check that these key files are valid and private and have a key in common
    #[arg(long, value_name = "FILE", num_args = 1.., conflicts_with = "file")]
    pub check: Vec<PathBuf>,
}
