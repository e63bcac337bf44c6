//! Prepares and starts a job's command for the *supervisor*, the process that runs the job on its host.
//!
//! It checks the paths, takes over the reservation that the job's *ticket* describes, and connects the streams. It
//! starts the command when the *caller*, the submitting process, permits it.

use std::ffi::OsString;
use std::fs::{self, File};
use std::os::fd::{AsRawFd, OwnedFd};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;
use std::{env, io};

use crossbeam::channel::{Receiver, Sender};
use nix::sys::resource::Resource;
use nix::sys::signal::Signal;
use nix::unistd::{Pid, alarm};

use super::channel::{Event, send_to_caller, spawn_event_thread, warn};
use super::ending::TIME_LIMIT_SIGNAL;
use super::gpu_watch::GpuAllowance;
use super::holder::{JobKind, JobTerminationConfig, LeaderKind};
use super::host_watch::WorkerStopMonitor;
use super::priority::JobPriority;
use super::takeover::{TakeoverError, take_over_reservation};
use super::{containers, terminal};
use crate::jobs::find_daemon::FindDaemonError;
use crate::jobs::frames::{JobEnd, JobRole, JobSpec, SupervisorMessage};
use crate::jobs::mpi::server::MpiServer;
use crate::jobs::process_settings::set_soft_limit;
use crate::jobs::sweep::{RecentJob, RecentJobs};
use crate::jobs::{kerberos, mpi, own_variables, paths, program_files, rendezvous};
use crate::launch::gpu_env::{self, GPU_SELECTOR_VARS};
use crate::launch::mpi::MpiSettings;
use crate::os::kerberos::CACHE_VAR;
use crate::os::process::background::{BACKGROUND_MARKER_VAR, JOB_MARKER_VAR};
use crate::os::process::executable;
use crate::os::{clock, entropy};
use crate::scheduler::dispatch::streak::SweepJob;

/// The reservation's holder process enforces the time limit. In case it was killed, the supervisor does so this much
/// later.
const TIME_LIMIT_FALLBACK_SECONDS: u32 = 3;

pub(super) struct StartedJob {
    pub pid: Pid,
    /// The variables that the job has in addition to the supervisor's.
    pub variables: Vec<(OsString, OsString)>,
    pub streams: Streams,
    pub recent_job: Option<RecentJob>,
    /// Set on the first host of an MPI job.
    pub mpi_server: Option<MpiServer>,
}

/// The supervisor's ends of the job's standard streams. With a terminal, they are its master. `errors` is `None` if
/// there is only one output.
pub(super) struct Streams {
    pub input: File,
    pub output: File,
    pub errors: Option<File>,
    /// The job's ends of its output streams, as `/proc/PID/fd` shows them.
    pub output_stream_paths: Vec<PathBuf>,
}

/// Fails without starting the job if the caller has stopped it in the meantime.
pub(super) fn start(
    spec: &JobSpec,
    priority: &JobPriority,
    sender: &Sender<Event>,
    events: &Receiver<Event>,
) -> Result<StartedJob, JobEnd> {
    paths::check(spec, None)?;
    let recent_job = admit(spec)?;

    // Copy the Kerberos ticket, so that the job can outlast the cache that sshd deletes at logout. Only a detached job
    // needs that, so only it gets a warning if the copy fails.
    if !spec.forbids_kerberos_copy
        && let Err(warning) = kerberos::keep_own_ticket()
        && spec.detachment.is_some()
    {
        warn(&warning);
    }

    let mut command = build_command(spec)?;
    acquire_job_reservation(spec, &mut command, events)?;
    env::set_current_dir(&spec.directory).map_err(|error| JobEnd::NoDirectory(error.to_string()))?;
    set_mpi_defaults(spec, &mut command);
    let mut mpi_server = start_mpi_server(spec, sender).map_err(setup_error_mapper("create MPI's host file"))?;

    if let Err(error) = priority.apply_nice(spec.nice) {
        warn(&format!("cannot lower the job's priority: {error}"));
    }

    let streams = connect_streams(spec, &mut command).map_err(setup_error_mapper("create the job's streams"))?;
    wait_for_start_permission(spec, &mut command, sender, events)?;
    if let Some(server) = &mut mpi_server {
        server.configure(&mut command);
    }
    if let Some(warning) = program_files::find_differences(spec) {
        warn(&warning);
    }

    // Adopt the job's orphaned processes. This must follow the start of the holder, which orphans itself to run
    // independently and would be adopted too.
    nix::sys::prctl::set_child_subreaper(true).map_err(setup_error_mapper("become a subreaper"))?;
    if let Some(settings) = spec.process {
        settings.apply().map_err(setup_error_mapper("set the resource limits"))?;
    }

    let child = match priority.spawn(&mut command) {
        Ok(child) => child,
        Err(error) => {
            let is_missing = error.kind() == io::ErrorKind::NotFound;
            let end = if is_missing { JobEnd::NotFound } else { JobEnd::NotExecutable(error.to_string()) };
            if let Some(job) = recent_job {
                job.finish(&end);
            }
            return Err(end);
        }
    };

    // Raise this process's limit on open files again, because the job's may be too low for a supervisor.
    let _ = set_soft_limit(Resource::RLIMIT_NOFILE, u64::MAX);
    let variables = command.get_envs().filter_map(|(name, value)| Some((name.to_owned(), value?.to_owned()))).collect();
    Ok(StartedJob { pid: Pid::from_raw(child.id().cast_signed()), variables, streams, recent_job, mpi_server })
}

fn set_mpi_defaults(spec: &JobSpec, command: &mut Command) {
    let settings = MpiSettings::read(&spec.variables, &spec.command);
    command.envs(settings.shared_host_variables());

    if let (Some(layout), JobRole::Rank { address, .. }) = (&spec.mpi, &spec.role) {
        command.envs(own_variables::with_copies(mpi::variables::for_network(layout, *address, &settings)));
    }
}

/// Returns `None` unless this is the first host of an MPI job.
fn start_mpi_server(spec: &JobSpec, events: &Sender<Event>) -> io::Result<Option<MpiServer>> {
    let (Some(layout), JobRole::Rank { is_first: true, .. }) = (&spec.mpi, &spec.role) else { return Ok(None) };

    let events = events.clone();
    let server = MpiServer::start(layout.clone(), move |event| {
        let _ = events.send(Event::Mpi(event));
    })?;
    Ok(Some(server))
}

/// Keeps a broken host from failing a whole series of jobs (a *sweep*). The host declines a job of a sweep if the
/// user's jobs keep failing here and the job has another host to try.
///
/// An admitted job joins the host's recent jobs. Only a sweep's failures count there, but any job's success resets the
/// count.
fn admit(spec: &JobSpec) -> Result<Option<RecentJob>, JobEnd> {
    let Some(ticket) = spec.ticket.as_ref().or(spec.ticket_without_gpus.as_ref()) else { return Ok(None) };
    let jobs = RecentJobs::open(ticket.daemon.host());
    if let (Ok(jobs), Some(job)) = (&jobs, spec.sweep) {
        jobs.admit(job)?;
    }

    let program = spec.command.first().ok_or(JobEnd::NotFound)?.display().to_string();
    let result = jobs.and_then(|jobs| jobs.add(program, spec.sweep));
    if let (Err(error), Some(SweepJob { has_other_host: true, .. })) = (&result, spec.sweep) {
        warn(&format!("your jobs will not avoid this host if they keep failing here: {error}"));
    }
    Ok(result.ok())
}

fn setup_error_mapper<E: std::fmt::Display>(action: &str) -> impl Fn(E) -> JobEnd {
    move |error| JobEnd::SetupFailed(format!("cannot {action}: {error}"))
}

fn build_command(spec: &JobSpec) -> Result<Command, JobEnd> {
    let mut words = command_line(spec).into_iter();
    let mut command = if spec.terminal.is_some() {
        terminal::new_session_command()
    } else {
        let mut command = Command::new(words.next().ok_or(JobEnd::NotFound)?);
        command.process_group(0);
        command
    };

    if spec.ticket.is_some() {
        // A selector from the login shell's startup files would apply on top of the reservation.
        for name in GPU_SELECTOR_VARS {
            command.env_remove(name);
        }
    }
    // A detached job uses the copy of the Kerberos ticket. A foreground job does so only if `KRB5CCNAME` names a
    // `FILE:` cache. Any other cache can outlast the copy, and serve the job's background processes.
    if spec.detachment.is_some() || env::var(CACHE_VAR).is_ok_and(|cache| cache.starts_with("FILE:")) {
        command.envs(kerberos::own_cache().map(|cache| (CACHE_VAR, cache)));
    }
    // A supervisor that was started without ssh is marked as a background process. The job must not inherit that mark,
    // because searches for its processes would skip them.
    command.env_remove(BACKGROUND_MARKER_VAR);

    command.args(words).env("PWD", &spec.directory).envs(spec.variables.iter().cloned());
    command.env(JOB_MARKER_VAR, entropy::random_u64().to_string());
    if let Some(missing) =
        paths::job_variable(spec, "TMPDIR").map(Path::new).filter(|path| path.is_absolute() && !path.is_dir())
    {
        warn(&format!("TMPDIR {} does not exist; using /tmp", missing.display()));
        command.env("TMPDIR", "/tmp");
    }
    Ok(command)
}

fn command_line(spec: &JobSpec) -> Vec<OsString> {
    if spec.runs_mpi_helper() {
        return vec![executable::runnable_path().into(), "hold".into(), "mpi-helper".into()];
    }
    paths::shell_wrapper(spec).iter().map(OsString::from).chain(spec.command.iter().cloned()).collect()
}

/// Takes over the job's reservation, and hides the host's GPUs if it has none.
fn acquire_job_reservation(spec: &JobSpec, command: &mut Command, events: &Receiver<Event>) -> Result<(), JobEnd> {
    let mut allowance = GpuAllowance::Any;
    if let Some(daemon) = &spec.hide_gpus {
        let local_host = daemon.find_and_connect().ok().map(|(_, host)| host);
        containers::select_gpus(command, &gpu_env::env_to_hide_gpus(local_host.as_ref()), warn);
        allowance = GpuAllowance::Whole(0);
    }

    let Some(ticket) = spec.ticket.clone().or_else(|| spec.ticket_without_gpus.clone()) else { return Ok(()) };
    let kind = if spec.is_shell() { JobKind::Login } else { JobKind::Command };
    let control = JobTerminationConfig {
        kind,
        leader_kind: LeaderKind::Supervisor,
        has_terminal: spec.terminal.is_some(),
        grace: spec.grace,
    };
    let mut interruption = None;
    let result = take_over_reservation(ticket, allowance, control, command, warn, |delay| {
        interruption = sleep_unless_interrupted(events, delay).err();
        interruption.is_none()
    });

    let time_limit_seconds = result.map_err(|error| match interruption {
        Some(end) => end,
        None if matches!(error, TakeoverError::Expired | TakeoverError::TakenByOtherNetwork) => {
            JobEnd::ResourcesTaken(error.to_string())
        }
        None if error.is_temporary() => JobEnd::NotReserved(error.to_string()),
        None => JobEnd::SetupFailed(error.to_string()),
    })?;

    if let Some(seconds) = time_limit_seconds {
        alarm::set(seconds.saturating_add(TIME_LIMIT_FALLBACK_SECONDS));
    }
    Ok(())
}

fn connect_streams(spec: &JobSpec, command: &mut Command) -> io::Result<Streams> {
    let name = |stream: &OwnedFd| fs::read_link(format!("/proc/self/fd/{}", stream.as_raw_fd()));
    if let Some(terminal) = spec.terminal {
        let (master, slave) = terminal::open_pseudo_terminal(terminal)?;
        let output_stream_paths = vec![name(&slave)?];
        command.stdin(slave.try_clone()?).stdout(slave.try_clone()?).stderr(slave);
        return Ok(Streams { input: master.try_clone()?, output: master, errors: None, output_stream_paths });
    }

    let create_pipe = || io::pipe().map(|(reader, writer)| (OwnedFd::from(reader), OwnedFd::from(writer)));
    if spec.detachment.is_some() {
        // One pipe keeps the order of the two streams in the log.
        let (stdin, input) = create_pipe()?;
        let (output, stdout) = create_pipe()?;
        let output_stream_paths = vec![name(&stdout)?];
        command.stdin(stdin).stdout(stdout.try_clone()?).stderr(stdout);
        return Ok(Streams { input: input.into(), output: output.into(), errors: None, output_stream_paths });
    }

    let (stdin, input) = create_pipe()?;
    let (output, stdout) = create_pipe()?;
    let (errors, stderr) = create_pipe()?;
    let output_stream_paths = vec![name(&stdout)?, name(&stderr)?];
    command.stdin(stdin).stdout(stdout).stderr(stderr);
    Ok(Streams { input: input.into(), output: output.into(), errors: Some(errors.into()), output_stream_paths })
}

/// Completes the preparations for the job's role, and waits for the caller's permission. Until it has given that, the
/// caller knows that it can safely try again elsewhere.
fn wait_for_start_permission(
    spec: &JobSpec,
    command: &mut Command,
    sender: &Sender<Event>,
    events: &Receiver<Event>,
) -> Result<(), JobEnd> {
    let request_permission = |port| {
        let _ = send_to_caller(&SupervisorMessage::Ready(port));
        loop {
            let event = events.recv_timeout(spec.lost_after).unwrap_or(Event::Disconnected);
            if let Event::Start(port) = event {
                return Ok(port);
            }
            fail_if_interrupted(&event)?;
        }
    };

    match &spec.role {
        JobRole::Single => {
            if let Err(error) = rendezvous::set_default_master_port(command) {
                warn(&format!("MASTER_PORT is not set, because no port is free: {error}"));
            }
            request_permission(None)?;
        }
        JobRole::Rank { address, is_first } => {
            rendezvous::set_network_interface_env(command, *address, warn);
            let reserved_port = if *is_first {
                Some(rendezvous::reserve_port(*address).map_err(setup_error_mapper("find a free port"))?)
            } else {
                None
            };
            let port = request_permission(reserved_port.as_ref().map(|(_listener, port)| *port))?;
            rendezvous::set_master_port_env(command, port);
        }
        JobRole::Worker { daemon, .. } => {
            let stop_monitor = WorkerStopMonitor::new(daemon.clone()).map_err(|error| match error {
                FindDaemonError::NoResponse => JobEnd::NotReserved(error.to_string()),
                _ => JobEnd::SetupFailed(error.to_string()),
            })?;
            if let Some(reason) = stop_monitor.worker_stop_reason() {
                return Err(JobEnd::Declined(reason));
            }
            request_permission(None)?;
            spawn_event_thread(sender, move |_| Event::Withdraw(stop_monitor.wait_for_stop_reason()));
        }
    }

    sleep_unless_interrupted(events, Duration::ZERO)
}

/// Sleeps, and fails if the job must not start any more.
fn sleep_unless_interrupted(events: &Receiver<Event>, duration: Duration) -> Result<(), JobEnd> {
    let deadline = clock::now().after(duration);
    while let Ok(event) = events.recv_timeout(deadline.since(clock::now())) {
        fail_if_interrupted(&event)?;
    }
    Ok(())
}

fn fail_if_interrupted(event: &Event) -> Result<(), JobEnd> {
    match event {
        Event::Stop(signal) => Err(JobEnd::Signalled(*signal as i32)),
        Event::Signal(TIME_LIMIT_SIGNAL) => {
            Err(JobEnd::SetupFailed("the time limit was reached before the job started".to_owned()))
        }
        Event::Signal(_) => Err(JobEnd::Signalled(Signal::SIGTERM as i32)),
        Event::Withdraw(reason) => Err(JobEnd::Declined(*reason)),
        Event::Disconnected => Err(JobEnd::SetupFailed("lost contact before the job started".to_owned())),
        _ => Ok(()),
    }
}
