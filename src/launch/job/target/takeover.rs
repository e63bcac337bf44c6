//! Takes over a grant on the target host, just before the job starts.

use std::ffi::OsStr;
use std::os::unix::process::CommandExt;
use std::process::Command;
use std::time::Duration;
use std::{env, io, thread};

use super::holder::{self, JobKind};
use super::shell_warnings;
use crate::client::{Client, ClientError};
use crate::launch::gpu_env::SelectedGpus;
use crate::launch::job::find_daemon::FindDaemonError;
use crate::launch::job::ticket::ReservationTicket;
use crate::model::reservation::HoldReservationAnswer;
use crate::os::clock;

/// Covers a restart of the daemon, its grace period and a slow first sample.
const TAKEOVER_TIMEOUT: Duration = Duration::from_secs(25);
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// Why the job must not start.
#[derive(Debug, thiserror::Error)]
pub(crate) enum TakeoverError {
    #[error("the GPU reservation expired before the login completed, and the GPUs are now taken")]
    Expired,
    #[error("cannot hold the GPU reservation: {0}")]
    Daemon(#[from] FindDaemonError),
    #[error("cannot hold the GPU reservation: the host has no current GPU metrics")]
    NoSample,
    #[error("cannot hold the GPU reservation: {0}")]
    Client(#[from] ClientError),
    #[error("cannot set up the GPUs: {0}")]
    Io(#[from] io::Error),
}

impl TakeoverError {
    /// Whether the daemon may recover, for example after a restart.
    pub(super) fn is_temporary(&self) -> bool {
        matches!(self, Self::Daemon(FindDaemonError::NoResponse) | Self::NoSample | Self::Client(_))
    }
}

/// Reserves the GPUs for this process and its descendants, and restricts `command` to them. `pause` sleeps between
/// attempts, and returns false to give up.
pub(super) fn take_over_reservation(
    ticket: &ReservationTicket,
    kind: JobKind,
    command: &mut Command,
    warn: impl Fn(&str),
    mut pause: impl FnMut(Duration) -> bool,
) -> Result<(), TakeoverError> {
    let deadline = clock::now().after(TAKEOVER_TIMEOUT);
    let (client, held_gpu_mask, devices) = loop {
        match try_hold_reservation(ticket) {
            Err(error) if error.is_temporary() && clock::now() < deadline && pause(RETRY_DELAY) => {}
            result => break result?,
        }
    };
    match held_gpu_mask {
        Some(held_gpu_mask) => {
            holder::start_reservation_holder(
                ReservationTicket { devices: held_gpu_mask, ..ticket.clone() },
                kind,
                client.daemon(),
                command,
                &warn,
            )?;
            if held_gpu_mask != ticket.devices {
                warn(&format!("the reservation expired during the login; using {devices} instead"));
            }
        }
        None => warn("the host runs an older daemon; the GPUs are reserved only briefly"),
    }
    command.envs(devices.environment()?);
    if kind == JobKind::Login {
        shell_warnings::warn_if_startup_files_set_gpus(&warn);
    }
    let mentions_tmux = |word: &OsStr| word.to_string_lossy().contains("tmux");
    if kind == JobKind::Login || command.get_args().chain([command.get_program()]).any(mentions_tmux) {
        shell_warnings::warn_if_tmux_server_running(&devices.index_list(), &warn);
    }
    Ok(())
}

/// Replaces this process with the user's shell, so that signals, the terminal and the exit status work as with plain ssh.
/// `fallback_command` is the equivalent `sh` command without a holder. Returns only on failure.
pub(crate) fn exec_shell(
    ticket: &ReservationTicket,
    command_line: &OsStr,
    fallback_command: &OsStr,
    warn: impl Fn(&str),
) -> TakeoverError {
    let mut shell = Command::new(env::var_os("SHELL").unwrap_or_else(|| "/bin/sh".into()));
    let (kind, arguments) = if command_line.is_empty() {
        (JobKind::Login, vec![OsStr::new("-l")])
    } else {
        (JobKind::Command, vec![OsStr::new("-c"), command_line])
    };
    let pause = |delay| {
        thread::sleep(delay);
        true
    };
    match take_over_reservation(ticket, kind, shell.args(arguments), &warn, pause) {
        Ok(()) => shell.exec().into(),
        // A login under another name cannot use the caller's private daemon.
        Err(error @ TakeoverError::Daemon(FindDaemonError::OtherUser)) => {
            warn(&format!("{error}; the GPUs are reserved only briefly"));
            Command::new("/bin/sh").arg("-c").arg(fallback_command).exec().into()
        }
        Err(error) => error,
    }
}

/// Returns the daemon, the held GPUs (`None` with an older daemon) and their description.
fn try_hold_reservation(ticket: &ReservationTicket) -> Result<(Client, Option<u32>, SelectedGpus), TakeoverError> {
    let (mut client, local_host) = ticket.daemon.find_and_connect()?;
    let held_gpu_mask = match client.hold(ticket.hold_request()) {
        Ok(HoldReservationAnswer::Held { devices, .. }) => Some(devices),
        Ok(HoldReservationAnswer::Settling) => return Err(TakeoverError::NoSample),
        Ok(HoldReservationAnswer::Unavailable) => return Err(TakeoverError::Expired),
        Ok(HoldReservationAnswer::WrongDaemon) => return Err(FindDaemonError::NoResponse.into()),
        Err(error) if error.is_from_older_daemon() => None,
        Err(error) => return Err(error.into()),
    };
    let devices = SelectedGpus::new(&local_host, held_gpu_mask.unwrap_or(ticket.devices), ticket.by_uuid);
    Ok((client, held_gpu_mask, devices.ok_or(TakeoverError::NoSample)?))
}
