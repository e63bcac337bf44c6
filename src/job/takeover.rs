//! Takes over a grant on the target host, just before the job starts.

use std::ffi::OsStr;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;
use std::{env, fs, io, thread};

use serde::{Deserialize, Serialize};

use super::holder::{self, JobKind};
use crate::cli::reserve::Grant;
use crate::client::{Client, ClientError, Daemon, Place, Port};
use crate::config::Environment;
use crate::config::paths::RuntimeFolders;
use crate::model::NodeId;
use crate::os::{clock, privileges};
use crate::reservation::protocol::{Hold, HoldAnswer};
use crate::ssh::devices::Devices;

/// Covers a restart of the daemon, its grace period and a slow first sample.
const TIMEOUT: Duration = Duration::from_secs(25);
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// Describes a grant to the target host.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Ticket {
    host: u64,
    pub request: u64,
    fitting: u32,
    count: u8,
    pub devices: u32,
    by_uuid: bool,
    /// The caller's client port or socket. The hosts of one network usually agree on them.
    port: Option<String>,
    socket: Option<String>,
}

impl Ticket {
    /// Returns `None` if the grant includes no GPUs.
    pub fn new(host: NodeId, Grant { claim, devices }: Grant, by_uuid: bool, daemon: &Daemon) -> Option<Self> {
        let (port, socket) = match daemon {
            Daemon::OfPort(port) => (Some(port.to_string()), None),
            Daemon::At(Place::Socket(path)) => (None, path.to_str().map(str::to_owned)),
            Daemon::At(Place::Tcp(_)) => (None, None),
        };
        let (host, request, fitting, count) = (host.as_u64(), claim.request, claim.fitting, claim.count);
        (devices != 0).then_some(Self { host, request, fitting, count, devices, by_uuid, port, socket })
    }

    pub fn to_json(&self) -> String {
        serde_json::to_string(self).expect("only strings and numbers")
    }

    /// The request of a job that has not started yet.
    pub(super) fn hold(&self) -> Hold {
        let Self { host, request, fitting, count, .. } = *self;
        Hold { host: NodeId::from_u64(host), request, fitting, count, running_on: 0, age_seconds: 0 }
    }
}

/// Why the job must not start.
#[derive(Debug, thiserror::Error)]
pub(crate) enum TakeoverError {
    #[error("the GPU reservation expired before the login completed, and the GPUs are now taken")]
    Expired,
    #[error("cannot hold the GPU reservation: the host's daemon does not answer")]
    NoDaemon,
    #[error("cannot hold the GPU reservation: the host's daemon belongs to another user")]
    ForeignDaemon,
    #[error("cannot hold the GPU reservation: the host has no current GPU metrics")]
    NoSample,
    #[error("cannot hold the GPU reservation: {0}")]
    Client(#[from] ClientError),
    #[error("cannot set up the GPUs: {0}")]
    Io(#[from] io::Error),
}

/// Reserves the GPUs for this process and its descendants, and restricts `command` to them.
pub(super) fn take_over(
    ticket: &Ticket,
    kind: JobKind,
    command: &mut Command,
    warn: impl Fn(&str),
) -> Result<(), TakeoverError> {
    let deadline = clock::now().after(TIMEOUT);
    let (client, held, devices) = loop {
        match attempt(ticket) {
            Err(TakeoverError::NoDaemon | TakeoverError::NoSample | TakeoverError::Client(_))
                if clock::now() < deadline =>
            {
                thread::sleep(RETRY_PAUSE);
            }
            result => break result?,
        }
    };
    match held {
        Some(held) => {
            holder::start(Ticket { devices: held, ..ticket.clone() }, kind, client.daemon(), command, &warn)?;
            if held != ticket.devices {
                warn(&format!("the reservation expired during the login; using {devices} instead"));
            }
        }
        None => warn("the host runs an older daemon; the GPUs are reserved only briefly"),
    }
    command.envs(devices.environment()?);
    Ok(())
}

/// Replaces this process with the user's shell, so that signals, the terminal and the exit status work as with plain ssh.
/// `unheld` is the equivalent `sh` command without a holder. Returns only on failure.
pub(crate) fn exec_shell(ticket: &Ticket, line: &OsStr, unheld: &OsStr, warn: impl Fn(&str)) -> TakeoverError {
    let mut shell = Command::new(env::var_os("SHELL").unwrap_or_else(|| "/bin/sh".into()));
    let (kind, arguments) = if line.is_empty() {
        (JobKind::Login, vec![OsStr::new("-l")])
    } else {
        (JobKind::Command, vec![OsStr::new("-c"), line])
    };
    match take_over(ticket, kind, shell.args(arguments), &warn) {
        Ok(()) => shell.exec().into(),
        // A login under another name cannot use the caller's private daemon.
        Err(error @ TakeoverError::ForeignDaemon) => {
            warn(&format!("{error}; the GPUs are reserved only briefly"));
            Command::new("/bin/sh").arg("-c").arg(unheld).exec().into()
        }
        Err(error) => error,
    }
}

/// Returns the daemon, the held GPUs (`None` with an older daemon) and their description.
fn attempt(ticket: &Ticket) -> Result<(Client, Option<u32>, Devices), TakeoverError> {
    let (environment, hold) = (Environment::of_process(), ticket.hold());
    let port = ticket.port.as_ref().and_then(|port| port.parse().ok()).unwrap_or(Port::CLIENT);
    let connect = |daemon: Daemon| Client::connect(&daemon, &environment);
    let (by_port, missing) = match connect(Daemon::OfPort(port)) {
        Err(ClientError::Untrusted(_)) if ticket.port.is_some() => (None, TakeoverError::ForeignDaemon),
        result => (result.ok(), TakeoverError::NoDaemon),
    };
    let others = sockets(ticket, &environment).flat_map(|path| connect(Daemon::At(Place::Socket(path))));
    let configured = std::iter::once_with(Client::find).flatten();
    for mut client in by_port.into_iter().chain(configured).chain(others.filter(Client::is_trusted)) {
        let Some(table) = client.hosts().ok().filter(|table| table.own == hold.host) else { continue };
        let held = match client.hold(hold) {
            Ok(HoldAnswer::Held { devices, .. }) => Some(devices),
            Ok(HoldAnswer::Settling) => return Err(TakeoverError::NoSample),
            Ok(HoldAnswer::Unavailable) => return Err(TakeoverError::Expired),
            Ok(HoldAnswer::WrongDaemon) => continue,
            Err(error) if error.is_from_older_daemon() => None,
            Err(error) => return Err(error.into()),
        };
        let own = table.hosts.iter().find(|host| host.id == table.own);
        let devices = own.and_then(|own| Devices::new(own, held.unwrap_or(ticket.devices), ticket.by_uuid));
        return Ok((client, held, devices.ok_or(TakeoverError::NoSample)?));
    }
    Err(missing)
}

/// The client sockets in this user's runtime directories and in the directory of the caller's socket.
fn sockets(ticket: &Ticket, environment: &Environment) -> impl Iterator<Item = PathBuf> {
    let uid = privileges::own_uid();
    let RuntimeFolders { session, detached, system } = RuntimeFolders::of(environment, uid);
    // Without pam_systemd, an ssh session has no XDG_RUNTIME_DIR.
    let session = session.unwrap_or_else(|| format!("/run/user/{uid}/peermon").into());
    let callers = ticket.socket.as_deref().and_then(|socket| Path::new(socket).parent()).map(Path::to_owned);
    let directories = callers.into_iter().chain([session, system]).chain(detached);
    directories.flat_map(fs::read_dir).flatten().flatten().map(|entry| entry.path()).filter(|path| {
        let port = path.file_name().and_then(OsStr::to_str).and_then(|name| name.strip_suffix(".sock"));
        port.is_some_and(|port| port.parse::<u16>().is_ok())
    })
}
