//! The holder: a detached process that renews a reservation until the job's last process has ended.

use std::ffi::OsString;
use std::fs::OpenOptions;
use std::io::{self, Read, Write};
use std::net::SocketAddr;
use std::os::unix::fs::OpenOptionsExt;
use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};
use std::time::Duration;

use nix::fcntl::{FcntlArg, OFlag, fcntl};
use nix::unistd::setsid;
use serde::{Deserialize, Serialize};

use super::processes::{JobLeaderProcess, JobProcesses};
use super::wrong_gpu::WrongGpuCheck;
use crate::client::{Client, DaemonEndpoint, DaemonLocation, DaemonSelector};
use crate::config::Environment;
use crate::config::client::read_settings_files;
use crate::config::seeds::HostAddress;
use crate::launch::job::ticket::ReservationTicket;
use crate::model::reservation::{HoldReservationAnswer, HoldReservationRequest};
use crate::os::clock;
use crate::os::process::background::{self, RESERVATION_PIPE_FD_MIN, RESERVATION_VAR};

/// Well inside the grace period of a restarted daemon.
const RENEWAL_INTERVAL: Duration = Duration::from_secs(1);

/// The default of `[ssh] gpu_idle_timeout`.
const DEFAULT_IDLE_TIMEOUT: Duration = Duration::from_secs(30 * 60);

/// Decides whether a reservation can lapse while the job's first process is running.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum JobKind {
    Command,
    Login,
}

/// The holder's instructions.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct ReservationHolderConfig {
    ticket: ReservationTicket,
    kind: JobKind,
    leader: JobLeaderProcess,
    daemon: DaemonAddress,
    idle_timeout: Duration,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
enum DaemonAddress {
    Unix(OsString),
    Tcp(SocketAddr),
}

impl ReservationHolderConfig {
    fn build_hold_subcommand(&self, name: &str) -> io::Result<Command> {
        let mut command = Command::new("/proc/self/exe");
        command.arg0("peermon").args(["hold", name, &serde_json::to_string(self)?]).current_dir("/");
        background::exclude_from_jobs(&mut command);
        Ok(command)
    }

    fn connect(&self) -> Option<Client> {
        let endpoint = match &self.daemon {
            DaemonAddress::Unix(path) => DaemonLocation::Socket(path.into()),
            DaemonAddress::Tcp(address) => DaemonLocation::Tcp(HostAddress::Address(*address)),
        };
        Client::connect(&DaemonSelector::At(endpoint), &Environment::default()).ok()
    }

    /// Returns how long the GPUs have been idle, if the daemon answers.
    fn renew_reservation(&self, age: Duration) -> Option<Duration> {
        let age_seconds = u32::try_from(age.as_secs()).unwrap_or(u32::MAX);
        let hold =
            HoldReservationRequest { running_on: self.ticket.devices, age_seconds, ..self.ticket.hold_request() };
        match self.connect()?.hold(hold).ok()? {
            HoldReservationAnswer::Held { idle_seconds, .. } => Some(Duration::from_secs(idle_seconds.into())),
            HoldReservationAnswer::Settling
            | HoldReservationAnswer::Unavailable
            | HoldReservationAnswer::WrongDaemon => None,
        }
    }

    fn warn_reservation_expired(&self) {
        let idle = match self.idle_timeout.as_secs() {
            seconds @ ..120 => format!("{seconds} seconds"),
            seconds => format!("{} minutes", seconds / 60),
        };
        self.write_to_job_stderr(&format!(
            "your GPU reservation has lapsed after {idle} without use. Other jobs may now get these GPUs."
        ));
    }

    /// Writes a line to the error stream of the job's first process. After a logout there is none.
    fn write_to_job_stderr(&self, message: &str) {
        let flags = OFlag::O_NOCTTY | OFlag::O_NONBLOCK;
        let stream = OpenOptions::new().append(true).custom_flags(flags.bits()).open(self.leader.stderr_path());
        if let Ok(mut stream) = stream
            && self.leader.is_running()
        {
            // The terminal may be in raw mode and in the middle of a line.
            let _ = stream.write_all(format!("\r\npeermon: {message}\r\n").as_bytes());
        }
    }
}

/// Starts a holder for this process and its descendants, and marks `command` as part of the job.
pub(super) fn start_reservation_holder(
    ticket: ReservationTicket,
    kind: JobKind,
    daemon: &DaemonEndpoint,
    command: &mut Command,
    warn: impl Fn(&str),
) -> io::Result<()> {
    command.env(RESERVATION_VAR, ticket.request.to_string());
    let settings = read_settings_files(&Environment::of_process())
        .inspect_err(|error| warn(&format!("ignoring the settings: {error}")));
    let idle_timeout = settings.ok().and_then(|(settings, _)| settings.ssh.gpu_idle_timeout);
    let config = ReservationHolderConfig {
        ticket,
        kind,
        leader: JobLeaderProcess::this_process()?,
        daemon: match daemon {
            DaemonEndpoint::Unix(path) => DaemonAddress::Unix(std::path::absolute(path)?.into()),
            DaemonEndpoint::Tcp(address) => DaemonAddress::Tcp(*address),
        },
        idle_timeout: idle_timeout.map_or(DEFAULT_IDLE_TIMEOUT, |timeout| timeout.0),
    };
    let (reader, writer) = io::pipe()?;
    let mut parent =
        config.build_hold_subcommand("detach")?.stdin(reader).stdout(Stdio::piped()).stderr(Stdio::null()).spawn()?;
    let ready = parent.stdout.take().expect("stdout is piped").read_exact(&mut [0]);
    parent.wait()?;
    ready.map_err(|_| io::Error::other("the reservation holder did not start"))?;
    // The duplicate stays open on purpose, and is not close-on-exec.
    fcntl(&writer, FcntlArg::F_DUPFD(RESERVATION_PIPE_FD_MIN))?;
    Ok(())
}

/// The middle step of a double fork: the holder must be neither a child of the job nor in its session.
pub(crate) fn spawn_detached_holder(config: &ReservationHolderConfig) -> io::Result<()> {
    setsid()?;
    background::close_reservation_pipes();
    config.build_hold_subcommand("watch")?.spawn().map(drop)
}

/// Holds the reservation. Standard input is the pipe that the job inherits.
pub(crate) fn renew_until_job_ends(config: &ReservationHolderConfig) -> io::Result<()> {
    // Otherwise `ps` and `top` would show the name "exe".
    nix::sys::prctl::set_name(c"peermon-hold")?;
    let mut job = JobProcesses::new(config.leader, config.ticket.request);
    let started = clock::now();
    config.renew_reservation(Duration::ZERO);
    io::stdout().write_all(b"\n")?;
    let mut command_seen_at = started;
    let mut wrong_gpu = WrongGpuCheck::new(started, config.ticket.devices);
    while job.wait_and_check_running(RENEWAL_INTERVAL) {
        if let Some(warning) = wrong_gpu.run_if_due(&job, || config.connect()?.gpu_processes().ok()) {
            config.write_to_job_stderr(&warning);
        }
        let (now, has_leader) = (clock::now(), config.leader.is_running());
        let idle = config.renew_reservation(now.since(started));
        if has_leader && config.kind == JobKind::Command {
            command_seen_at = now;
        } else if idle.is_some_and(|idle| idle.min(now.since(command_seen_at)) >= config.idle_timeout) {
            config.warn_reservation_expired();
            break;
        }
    }
    // A daemon that misses this notices that the processes have ended.
    let _ = config.connect().map(|mut daemon| daemon.release(config.ticket.request));
    Ok(())
}
