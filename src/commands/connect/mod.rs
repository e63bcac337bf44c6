//! `peermon connect`: a ProxyCommand that relays ssh to the best host.

pub mod args;

use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::launch::ssh::gateway::connect;
use args::ConnectArgs;

/// Relays one connection.
pub fn run(args: &ConnectArgs, console: &Console) -> Result<Exit, Failure> {
    if console.is_terminal() {
        let hint = "use 'peermon ssh' to log in, or 'peermon ssh-config print --via GATEWAY' to set up a laptop";
        return Err(Failure::new(Exit::Usage, "this is a ProxyCommand for ssh and cannot use a terminal", hint));
    }
    connect::run(&args.options, args.new, console)
}
