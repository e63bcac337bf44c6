//! Takes over a job's reservation on the target host, just before the job starts.
//!
//! The submitting side has obtained a short-lived *grant*, which the job's ticket describes. This file asks the daemon
//! to *hold* it, starts the *holder* process that renews it, and restricts the job to its GPUs.

use std::ffi::OsStr;
use std::io::IsTerminal;
use std::os::unix::process::CommandExt;
use std::process::{self, Command};
use std::time::Duration;
use std::{env, io, thread};

use super::gpu_locks::LockOutcome;
use super::gpu_watch::GpuAllowance;
use super::hold::{DaemonAddress, HoldReply};
use super::holder::{self, DaemonContact, JobKind, JobTerminationConfig, LeaderKind};
use super::{containers, gpu_share, shell_warnings};
use crate::client::ClientError;
use crate::jobs::find_daemon::FindDaemonError;
use crate::jobs::ticket::ReservationTicket;
use crate::launch::gpu_env::SelectedGpus;
use crate::model::gpu_id::GpuId;
use crate::model::job::JobId;
use crate::model::reservation::HoldReservationAnswer;
use crate::os::process::background::JOB_ID_VAR;
use crate::os::{clock, threads};

/// Covers a restart of the daemon, its grace period and a slow first sample.
const TAKEOVER_TIMEOUT: Duration = Duration::from_secs(25);
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// How long a job that reserves nothing waits for a daemon that hangs. Its holder then keeps trying.
const BEST_EFFORT_HOLD_TIMEOUT: Duration = Duration::from_millis(500);

/// Time from `TERM` to `KILL` for a login, which has no `--grace`.
const LOGIN_GRACE_PERIOD: Duration = Duration::from_secs(5);

/// Why the job must not start.
#[derive(Debug, thiserror::Error)]
pub(crate) enum TakeoverError {
    #[error("the reservation expired before the login completed, and its resources are now taken")]
    Expired,
    #[error("a job of another network on this host has just taken the GPUs")]
    TakenByOtherNetwork,
    #[error("cannot hold the reservation: {0}")]
    Daemon(#[from] FindDaemonError),
    #[error("cannot hold the reservation: the host has no current metrics")]
    NoSample,
    #[error("cannot hold the reservation: {0}")]
    Client(#[from] ClientError),
    #[error("cannot set up the reservation: {0}")]
    Io(#[from] io::Error),
}

impl TakeoverError {
    /// Whether the daemon may recover, for example after a restart.
    pub(super) fn is_temporary(&self) -> bool {
        matches!(self, Self::Daemon(FindDaemonError::NoResponse) | Self::NoSample | Self::Client(_))
    }
}

struct InitialHoldResult {
    daemon: DaemonAddress,
    reply: HoldReply,
    /// The job's GPUs, with their slot mask.
    gpus: Option<(u32, SelectedGpus)>,
    gpu_ids: Vec<GpuId>,
}

/// Keeps the reservation until this process and its descendants have ended, and restricts `command` to its GPUs.
/// Returns the job's time limit in seconds. `wait_before_retry` sleeps between attempts, and returns false to give up.
///
/// `allowance` applies if the job has reserved no GPUs.
pub(super) fn take_over_reservation(
    mut ticket: ReservationTicket,
    mut allowance: GpuAllowance,
    control: JobTerminationConfig,
    command: &mut Command,
    warn: impl Fn(&str),
    mut wait_before_retry: impl FnMut(Duration) -> bool,
) -> Result<Option<u32>, TakeoverError> {
    let job_id = ticket.job_id();
    command.env(JOB_ID_VAR, job_id.to_string());
    if ticket.resources().is_empty() {
        return Ok(hold_without_resources(ticket, allowance, control, command, warn));
    }

    let deadline = clock::now().after(TAKEOVER_TIMEOUT);
    let InitialHoldResult { daemon, reply, gpus, gpu_ids } = loop {
        match try_hold_reservation(&ticket) {
            Err(error) if error.is_temporary() && clock::now() < deadline && wait_before_retry(RETRY_DELAY) => {}
            result => break result?,
        }
    };

    if let Some(notice) = reply.apply_max_job_time(&mut ticket) {
        warn(&notice);
    }
    // If the grant has expired, the daemon may hold other GPUs in its place. The holder must renew those.
    if let Some((held_gpu_mask, devices)) = &gpus {
        if *held_gpu_mask != ticket.devices {
            warn(&format!("the reservation expired during the login; using {devices} instead"));
        }
        ticket.devices = *held_gpu_mask;

        let limit_mib = reply.limits.gpu_memory_mib;
        if limit_mib == 0 {
            ticket = ticket.with_whole_gpus();
            allowance = GpuAllowance::Whole(*held_gpu_mask);
        } else {
            let total_bytes = devices.memory_total_bytes.ok_or(TakeoverError::NoSample)?;
            gpu_share::limit_frameworks(command, limit_mib, total_bytes);
            allowance = GpuAllowance::Share { gpu: *held_gpu_mask, limit_mib };
        }
    }

    let time_limit_seconds = ticket.time_limit_seconds();
    let daemon = DaemonContact::Answered(daemon);
    match holder::start_reservation_holder(ticket, control, daemon, (gpu_ids, allowance), command, &warn)? {
        LockOutcome::Locked => {}
        LockOutcome::Taken => return Err(TakeoverError::TakenByOtherNetwork),
        LockOutcome::Failed => warn("cannot lock the GPUs; other networks on this host may reserve them too"),
    }

    if let Some((_, devices)) = gpus {
        select_gpus(&devices, job_id, control.kind, command, warn)?;
    }
    Ok(time_limit_seconds)
}

/// A job that reserves nothing still needs a holder, for `peermon jobs` and its time limit. The job starts even if
/// the holder fails.
fn hold_without_resources(
    mut ticket: ReservationTicket,
    allowance: GpuAllowance,
    control: JobTerminationConfig,
    command: &mut Command,
    warn: impl Fn(&str),
) -> Option<u32> {
    let ticket_copy = ticket.clone();
    let daemon = match run_with_timeout(move || try_hold_reservation(&ticket_copy).ok()) {
        Some(hold) => {
            if let Some(notice) = hold.reply.apply_max_job_time(&mut ticket) {
                warn(&notice);
            }
            DaemonContact::Answered(hold.daemon)
        }
        None => DaemonContact::Unanswered,
    };

    let time_limit_seconds = ticket.time_limit_seconds();
    if let Err(error) =
        holder::start_reservation_holder(ticket, control, daemon, (Vec::new(), allowance), command, &warn)
    {
        warn(&format!("'peermon jobs' may not list this job: {error}"));
    }
    time_limit_seconds
}

fn run_with_timeout<T: Send + 'static>(task: impl FnOnce() -> Option<T> + Send + 'static) -> Option<T> {
    threads::run_with_timeout(BEST_EFFORT_HOLD_TIMEOUT, task)?
}

fn select_gpus(
    devices: &SelectedGpus,
    job: JobId,
    kind: JobKind,
    command: &mut Command,
    warn: impl Fn(&str),
) -> io::Result<()> {
    containers::select_gpus(command, &devices.environment()?, &warn);

    if kind == JobKind::Login {
        shell_warnings::warn_if_startup_files_set_gpus(&warn);
    }
    let mentions_tmux = |word: &OsStr| word.to_string_lossy().contains("tmux");
    if kind == JobKind::Login || command.get_args().chain([command.get_program()]).any(mentions_tmux) {
        shell_warnings::warn_if_tmux_server_running(job, &warn);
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

    let wait_before_retry = |delay| {
        thread::sleep(delay);
        true
    };
    let control = JobTerminationConfig {
        kind,
        leader_kind: LeaderKind::Shell,
        has_terminal: io::stderr().is_terminal(),
        grace: LOGIN_GRACE_PERIOD,
    };

    shell.args(arguments);
    match take_over_reservation(ticket.clone(), GpuAllowance::Any, control, &mut shell, &warn, wait_before_retry) {
        Ok(_) => shell.exec().into(),
        // A login under another name cannot use the caller's private daemon.
        Err(error @ TakeoverError::Daemon(FindDaemonError::OtherUser)) => {
            warn(&format!("{error}; the GPUs are reserved only briefly"));
            Command::new("/bin/sh").arg("-c").arg(fallback_command).exec().into()
        }
        Err(error) => error,
    }
}

fn try_hold_reservation(ticket: &ReservationTicket) -> Result<InitialHoldResult, TakeoverError> {
    let (mut client, local_host) = ticket.daemon.find_and_connect()?;
    let daemon = DaemonAddress::from_client(&client)?;
    let mut gpu_ids = if ticket.has_gpus() { client.gpu_ids()? } else { Vec::new() };

    let reply = daemon.hold(ticket.hold_request(), ticket.hosted_job(process::id()), Vec::new())?;
    let gpu_mask = match reply.answer {
        HoldReservationAnswer::Held { devices, .. } => devices,
        HoldReservationAnswer::NotReady => return Err(TakeoverError::NoSample),
        HoldReservationAnswer::Unavailable => return Err(TakeoverError::Expired),
        // Another daemon made the grant. Treat that one as not answering, which is a temporary error.
        HoldReservationAnswer::WrongDaemon => return Err(FindDaemonError::NoResponse.into()),
    };

    let gpus = if ticket.has_gpus() {
        let devices = SelectedGpus::new(&local_host, gpu_mask, ticket.by_uuid).ok_or(TakeoverError::NoSample)?;
        Some((gpu_mask, devices))
    } else {
        None
    };
    gpu_ids.retain(|id| id.mask() & gpu_mask != 0);
    Ok(InitialHoldResult { daemon, reply, gpus, gpu_ids })
}
