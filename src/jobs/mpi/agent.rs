//! The *agent*: the program that MPI calls instead of ssh, as `AGENT [OPTION...] HOST WORD...`. It is a link to peermon,
//! beside the socket of the job's [`server`](super::server).

use std::ffi::OsString;
use std::os::unix::net::UnixStream;
use std::os::unix::process::{CommandExt, parent_id};
use std::path::Path;
use std::{env, io, process};

use serde::{Deserialize, Serialize};

use crate::jobs::frames::{self, ProcessSettings};

/// The name of the link.
pub const LINK_NAME: &str = "peermon-mpi-agent";

pub(super) const SOCKET_NAME: &str = "socket";

#[derive(Serialize, Deserialize)]
pub(crate) struct AgentRequest {
    /// The `mpirun` that has called the agent.
    pub(super) launcher_pid: u32,
    /// The first argument. If it is an option, the host is among the words of `line`, and only the server can find it.
    pub(super) host: String,
    pub(super) line: OsString,
    pub(super) environment: Vec<(OsString, OsString)>,
    pub(super) process: ProcessSettings,
}

#[derive(Serialize, Deserialize)]
pub(super) enum AgentReply {
    /// The host is the agent's own, which MPI has not recognised. This is the line without ssh's options and the host.
    Run(OsString),
    Exited(i32),
}

/// Runs `words` on `host` as ssh would, and exits with their status. `link` is the path by which the agent was called.
pub(crate) fn run(link: &Path, host: &str, words: &[OsString]) -> io::Result<()> {
    let request = AgentRequest {
        launcher_pid: parent_id(),
        host: host.to_owned(),
        line: words.join(" ".as_ref()),
        environment: env::vars_os().collect(),
        process: ProcessSettings::current(),
    };
    let server = UnixStream::connect(link.with_file_name(SOCKET_NAME))?;
    frames::write(&server, &request)?;

    match frames::read(&server)? {
        AgentReply::Run(line) => Err(super::shell_command(&line).exec()),
        AgentReply::Exited(code) => process::exit(code),
    }
}
