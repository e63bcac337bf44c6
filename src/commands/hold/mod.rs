//! `peermon hold`: the hidden command with which peermon starts its helper processes for jobs, locally or over ssh.
//!
//! Each *step* is a subcommand that runs one kind of helper. The main ones are:
//!
//! - the *supervisor*, which runs a job's command on its host and relays its streams;
//! - the *holder* (`Watch`), which renews the job's reservation, and a *standby* that replaces it if it is killed;
//! - the *runner*, which serves the queue of detached jobs, and a *launch* for each job that it tries to start.
//!
//! `Shell`, `Login` and `Terminal` replace this process with another program, so they return only on failure.

pub mod args;

use std::error::Error;
use std::io::ErrorKind;

use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::jobs::caller::bootstrap;
use crate::jobs::control;
use crate::jobs::detached::runner;
use crate::jobs::execution::{detach, holder, standby, supervisor, takeover, terminal};
use crate::jobs::kerberos::renewer;
use crate::jobs::lookup::{deferred_cancel, runner_survey};
use crate::jobs::mpi::{agent, helper};
use crate::jobs::records::JobStore;
use crate::launch::local::login;
use args::{HoldArgs, HoldStep};

/// Runs one step.
pub fn run(args: &HoldArgs, console: &Console) -> Result<Exit, Failure> {
    dispatch(args, console).map_err(|error| Failure::new(Exit::WrapperFailed, error, ""))
}

fn dispatch(args: &HoldArgs, console: &Console) -> Result<Exit, Box<dyn Error>> {
    if args.new_session {
        login::enter_new_session(args.nice)?;
    }

    match &args.step {
        HoldStep::Protocol => console.print(bootstrap::PROTOCOL_PROBE_REPLY).map_err(|failure| failure.message)?,
        HoldStep::Shell { ticket, command, unheld } => {
            let warn = |warning: &str| console.warn(warning);
            return Err(takeover::exec_shell(&serde_json::from_str(ticket)?, command, unheld, warn).into());
        }
        HoldStep::Login { command } => super::ssh::local::exec_shell(command)?,
        HoldStep::Supervise => supervisor::supervise()?,
        HoldStep::SuperviseDetached => detach::start_supervisor()?,
        HoldStep::Runner { store } => runner::run(JobStore::at(store.clone()))?,
        HoldStep::Launch { .. } => super::run::launch_detached()?,
        HoldStep::Rerun => super::run::resubmit()?,
        HoldStep::Renew => renewer::run()?,
        HoldStep::Job => control::host::serve()?,
        HoldStep::Cancel { ids, client } => {
            deferred_cancel::run(ids, client, console).map_err(|failure| failure.message)?
        }
        HoldStep::Survey { ids, client } => {
            runner_survey::run(ids, client, console).map_err(|failure| failure.message)?
        }
        HoldStep::MpiAgent { link, host, words } => agent::run(link, host, words)?,
        HoldStep::MpiHelper => helper::run(console)?,
        HoldStep::Terminal { program, arguments } => {
            let error = terminal::exec_in_new_session(program, arguments, |warning| console.warn(warning));
            let program = program.display();
            let (exit, message) = match error.kind() {
                ErrorKind::NotFound => (Exit::SshNotFound, format!("{program}: command not found")),
                _ => (Exit::SshNotExecutable, format!("cannot execute {program}: {error}")),
            };
            Console::new("peermon run").info(message);
            return Ok(exit);
        }
        HoldStep::Standby { .. } => standby::replace_holder_when_killed()?,
        HoldStep::Watch { .. } => holder::renew_until_job_ends()?,
    }
    Ok(Exit::Success)
}
