//! `peermon completions`.

use clap::{Args, ValueEnum};

use crate::commands::help;

const EXAMPLES: &[(&str, &str)] = &[
    (
        "source <(peermon completions bash)",
        "Add this to ~/.bashrc; for zsh, add the equivalent to ~/.zshrc after compinit",
    ),
    ("peermon completions fish >~/.config/fish/conf.d/peermon.fish", "Install completions for fish"),
];

/// `peermon completions`
#[derive(Clone, Copy, Debug, Args)]
#[command(after_long_help = help::format_examples(EXAMPLES))]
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
