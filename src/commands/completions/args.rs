//! `peermon completions`.

use clap::{Args, ValueEnum};

use crate::commands::manual;

/// `peermon completions`
#[derive(Clone, Copy, Debug, Args)]
#[command(after_long_help = manual::examples("peermon-completions"))]
pub struct CompletionsArgs {
    /// Generate completions for this shell
    #[arg(value_name = "SHELL", value_enum)]
    pub shell: Shell,
}

/// A shell for which completions are available.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Shell {
    /// GNU Bash.
    #[value(help = None)]
    Bash,
    /// The Z shell.
    #[value(help = None)]
    Zsh,
    /// fish.
    #[value(help = None)]
    Fish,
}
