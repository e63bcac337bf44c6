//! Arguments of `peermon hold`.

use std::ffi::OsString;
use std::path::PathBuf;

use clap::{Args, Subcommand};

use crate::cli::args::ClientArgs;

/// `peermon hold`
#[derive(Debug, Args)]
pub struct HoldArgs {
    /// Leave the caller's session first, as a login would
    #[arg(long)]
    pub new_session: bool,
    /// Lower that session's priority by N
    #[arg(long, value_name = "N", default_value = "0")]
    pub nice: u8,
    /// The step to run.
    #[command(subcommand)]
    pub step: HoldStep,
}

/// The processes that `smarterSSH --gpu` and `peermon run` start on the target host.
#[derive(Debug, Subcommand)]
pub enum HoldStep {
    /// Print the supported protocol versions
    Protocol,
    /// Take over a reservation and execute the user's shell
    Shell {
        /// The reservation, as JSON
        ticket: String,
        /// The shell command; empty for a login
        command: OsString,
        /// The sh command to run if the daemon belongs to another user
        unheld: OsString,
    },
    /// Execute the user's shell, as sshd would
    Login {
        /// The shell command; empty for a login
        command: OsString,
    },
    /// Run the job described on standard input
    Supervise,
    /// Start a supervisor that may outlive the login
    SuperviseDetached,
    /// Start the waiting detached jobs of this host
    Runner {
        /// The directory of the job records
        store: PathBuf,
    },
    /// Launch the detached job described on standard input
    Launch {
        /// The job's id, for the process list
        id: String,
    },
    /// Submit the detached job described on standard input again
    Rerun,
    /// Renew a copy of a Kerberos ticket until its owner ends
    Renew,
    /// Check, cancel or read jobs, as standard input requests
    Job,
    /// Cancel detached jobs when their hosts answer
    Cancel {
        /// The ids of the jobs
        ids: Vec<String>,
        /// The daemon to ask.
        #[command(flatten)]
        client: ClientArgs,
    },
    /// Find out whether these detached jobs have ended and stopped
    Survey {
        /// The ids of the jobs
        ids: Vec<String>,
        /// The daemon to ask.
        #[command(flatten)]
        client: ClientArgs,
    },
    /// Run a command on one of an MPI job's hosts, in place of ssh
    MpiAgent {
        /// The link by which MPI has called this program
        link: PathBuf,
        /// The host's address or name, or the first of ssh's options
        host: String,
        /// The words of a shell command
        words: Vec<OsString>,
    },
    /// Run the commands of an MPI job that arrive on standard input
    MpiHelper,
    /// Execute a command in a new session on the terminal of standard input
    Terminal {
        /// The program
        program: OsString,
        /// Its arguments
        arguments: Vec<OsString>,
    },
    /// Replace a holder if it is killed
    Standby {
        /// The job's id, for the process list
        id: String,
    },
    /// Hold a reservation until its job ends
    Watch {
        /// The job's id, for the process list
        id: String,
    },
}
