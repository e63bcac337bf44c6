//! Makes the shell or command of a login use its GPUs.

use std::ffi::OsString;

use super::args::SshArgs;
use crate::cli::console::Console;
use crate::jobs::caller::bootstrap;
use crate::jobs::ticket::ReservationTicket;
use crate::launch::gpu_env::SelectedGpus;
use crate::launch::ssh::command::SshCommand;

pub(super) struct SessionGpus {
    pub devices: SelectedGpus,
    /// Describes the reservation, which the remote command renews. `None` with `--print`, which reserves nothing.
    pub ticket: Option<ReservationTicket>,
}

impl SessionGpus {
    /// A command line that runs `command` on the GPUs.
    pub fn wrap(&self, command: &[OsString]) -> String {
        match &self.ticket {
            Some(ticket) => bootstrap::reserved_gpu_shell_command(ticket, &self.devices, command),
            None => self.devices.remote_command(command),
        }
    }

    /// Wraps and appends the user's command, or else a configured `RemoteCommand`.
    pub fn append_command(&self, mut ssh: SshCommand, args: &SshArgs, console: &Console) -> SshCommand {
        let mut command = args.command.clone();
        if let Some(configured) = ssh.effective_config().remote_command {
            // ssh refuses to take a command from both places.
            ssh = ssh.with_options(&[("RemoteCommand", "none".to_owned())]);
            if command.is_empty() {
                command.push(configured.into());
            } else {
                console.info("running your command instead of the RemoteCommand in the ssh configuration");
            }
        }

        // ssh allocates a terminal by default only if it is given no command.
        let needs_terminal = command.is_empty() && args.ssh.terminal == 0 && !args.ssh.no_terminal;
        if needs_terminal {
            ssh = ssh.with_flag("-t");
        }
        ssh.with_remote_command(&[self.wrap(&command).into()])
    }
}
