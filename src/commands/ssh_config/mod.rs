//! `peermon ssh-config`: manages ssh aliases that connect to the best host, and prepares unattended logins.

pub mod args;
mod prepare;
mod reboot;

use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::launch::ssh::gateway::{keys, stanza};
use crate::launch::ssh::{alias, handover, sticky};
use args::SshConfigAction;

/// Runs a subcommand.
pub fn run(action: &SshConfigAction, console: &Console) -> Result<Exit, Failure> {
    match action {
        SshConfigAction::Install(args) => {
            let exit = alias::install(args, console)?;
            if console.is_stderr_terminal() {
                console.info(format_args!("installed the alias; try 'ssh {}'", args.alias.name));
            }
            Ok(exit)
        }
        SshConfigAction::Remove(args) => alias::remove(args.name.as_ref(), console),
        SshConfigAction::Prepare(args) => prepare::run(args, console),
        SshConfigAction::Print(args) => {
            stanza::print_ssh_config_stanza(&args.laptop.name, &args.via, &args.laptop.options, console)
        }
        SshConfigAction::Keys(args) => keys::print_known_hosts_lines(&args.name, &args.options, console),
        SshConfigAction::Forget(args) => sticky::forget_saved_host(&args.choose, &args.client, console),
        SshConfigAction::Watch(args) => Ok(sticky::lease::hold_lease_until_ssh_ends(args.process, args.inode)),
        SshConfigAction::Pick(args) => alias::pick::run(&args.lab, &args.folder, console),
        SshConfigAction::Keep => handover::run_socket_passing_helper(),
        SshConfigAction::Take(args) => handover::pass_socket_to_ssh(&args.connection, &args.host, args.port),
    }
}
