//! Lets `mpirun` use the hosts of a `run --mpi` job, without ssh between them. See `docs/internals/mpi.md`.
//!
//! The user's command runs only on the first host. The other hosts run a [`helper`] in its place, so that whatever the
//! helper starts is part of the job, with that host's GPUs. MPI starts its daemon on another host in four steps:
//!
//! 1. `mpirun` finds a host file and an [`agent`] through [`variables`], and calls the agent instead of ssh.
//! 2. The agent passes the command line to the [`server`], which is part of the first host's supervisor.
//! 3. The server sends a [`HelperCommand`] to the caller, which writes it to the input of that host's helper.
//! 4. The helper runs the command, and its [`HelperStatus`] returns the same way.

pub mod agent;
pub mod helper;
pub(super) mod server;
pub(super) mod variables;

use std::ffi::{OsStr, OsString};
use std::net::IpAddr;
use std::process::{Command, Stdio};

use serde::{Deserialize, Serialize};

use super::frames::ProcessSettings;
use super::paths;
use crate::model::HostName;
use crate::os::process::privileges;

/// Where an MPI job may start its ranks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct MpiLayout {
    /// The number of ranks on each host.
    pub slots: u16,
    /// The job's hosts in order, or none until they are chosen.
    pub hosts: Vec<MpiHost>,
    /// Always true. A supervisor of 4.0.0 otherwise reports no [`StopStep`].
    pub stops_in_steps: bool,
}

/// How far a host has come in stopping an MPI job. A host without a rank skips the first step.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum StopStep {
    /// The script cannot run its next line any more.
    Begun,
    RanksEnded,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct MpiHost {
    pub name: HostName,
    pub address: IpAddr,
}

/// A shell command that MPI wants to run on another of the job's hosts.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct HelperCommand {
    pub id: u64,
    /// An index into [`MpiLayout::hosts`].
    pub host_index: usize,
    pub line: OsString,
    /// The variables that the job has set or, with `None`, removed since it started.
    pub changed_variables: Vec<(OsString, Option<OsString>)>,
    /// The settings of `mpirun`.
    pub process: ProcessSettings,
}

/// The exit status of the [`HelperCommand`] with this id.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct HelperStatus {
    pub id: u64,
    pub code: i32,
}

/// Runs one of MPI's command lines in a shell that reads no startup file, which could undo the job's environment.
fn shell_command(line: &OsStr) -> Command {
    // Open MPI writes csh's syntax if that is the account's shell, whatever `SHELL` is.
    let account_shell = privileges::current_user().map(|user| user.shell.into_os_string());
    let csh = account_shell.filter(|shell| shell.as_encoded_bytes().ends_with(b"csh"));
    let mut shell = Command::new(csh.as_deref().unwrap_or(paths::default_shell().as_ref()));
    if csh.is_some() {
        shell.arg("-f");
    } else if paths::default_shell().ends_with("bash") {
        shell.arg("--norc");
    }

    // The line runs in `/`, because Open MPI's may source `./.profile`. MPI itself enters the ranks' directory.
    shell.arg("-c").arg(line).current_dir("/").stdin(Stdio::null());
    shell
}
