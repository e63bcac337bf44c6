//! `peermon completions`: prints the embedded completion scripts, for installations that lack the files.

pub mod args;

use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use args::{CompletionsArgs, Shell};

/// Prints the completions for all three program names.
pub fn run(args: CompletionsArgs, console: &Console) -> Result<Exit, Failure> {
    let scripts = match args.shell {
        Shell::Bash => [
            include_str!("../../../completions/peermon.bash"),
            include_str!("../../../completions/smarterSSH.bash"),
            include_str!("../../../completions/autoMPIgen.bash"),
        ],
        Shell::Zsh => [
            include_str!("../../../completions/_peermon"),
            include_str!("../../../completions/_smarterSSH"),
            include_str!("../../../completions/_autoMPIgen"),
        ],
        Shell::Fish => [
            include_str!("../../../completions/peermon.fish"),
            include_str!("../../../completions/smarterSSH.fish"),
            include_str!("../../../completions/autoMPIgen.fish"),
        ],
    };
    console.print(&scripts.concat())?;
    Ok(Exit::Success)
}
