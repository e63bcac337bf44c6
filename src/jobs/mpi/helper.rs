//! The *helper*: the command of an MPI job on every host but the first. It reads [`HelperCommand`]s from its input, and
//! writes a [`HelperStatus`] for each to its output. It runs until the job is stopped.

use std::io;
use std::os::unix::process::ExitStatusExt;
use std::process::Child;

use super::{HelperCommand, HelperStatus};
use crate::cli::console::Console;
use crate::cli::exit::Exit;
use crate::jobs::frames;
use crate::os::threads;

pub(crate) fn run(console: &Console) -> io::Result<()> {
    loop {
        let command: HelperCommand = frames::read(io::stdin().lock())?;
        let console = console.clone();

        let shell = spawn(&command);

        // A script may run several `mpirun`s at once.
        threads::spawn(move || {
            let code = match shell.and_then(|mut shell| shell.wait()) {
                Ok(status) => status.code().unwrap_or_else(|| 128 + status.signal().unwrap_or(0)),
                Err(error) => {
                    console.warn(format_args!("cannot start a shell for MPI: {error}"));
                    Exit::SshNotExecutable as i32
                }
            };
            frames::write(io::stdout().lock(), &HelperStatus { id: command.id, code })
        });
    }
}

/// Only one thread may call this, because the shell inherits its umask and limits from the whole process.
fn spawn(command: &HelperCommand) -> io::Result<Child> {
    command.process.apply()?;

    let mut shell = super::shell_command(&command.line);
    for (name, value) in &command.changed_variables {
        match value {
            Some(value) => shell.env(name, value),
            None => shell.env_remove(name),
        };
    }

    // The helper's own output carries only frames. The ranks' output reaches `mpirun` through MPI.
    shell.stdout(io::stderr()).spawn()
}
