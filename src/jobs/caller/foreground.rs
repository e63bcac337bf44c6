//! Runs the job of `peermon run`: finds hosts, tries again until the command starts, and waits for its end.

use std::cell::Cell;
use std::io;
use std::sync::Arc;

use nix::sys::signal::Signal;

use super::host_search::{GiveUp, HostSearch, SkippedHost};
use super::liveness::{HostMonitor, Liveness};
use super::plan::{JobPlan, PlacedJob};
use super::ranks;
use super::remote::{JobNotice, JobOutcome, RemoteJob};
use super::signals::SignalRelay;
use super::status::{JobStatus, describe_signal, io_error_mapper, print_notice};
use super::streams::Streams;
use super::terminal;
use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::cli::render::fold::fold_with_domains;
use crate::jobs::frames::{JobEnd, JobRole};
use crate::jobs::records::{HostProcess, JobRecord};
use crate::launch::reserve::attempts::Connection;
use crate::model::{HostView, NodeId};
use crate::os::clock;
use crate::scheduler::dispatch::start_policy::StartFailure;

/// Whether the job is one command or several ranks.
#[derive(Clone, Copy)]
pub(crate) enum JobRankMode {
    Single,
    Ranks { gpus_per_host: Option<usize> },
}

/// The hooks through which a detached job records its start, and shares the results of logins with other queued jobs.
pub(crate) trait LaunchObserver {
    /// Called when `hosts` are ready, with the supervisor that will keep the job, if any. The command starts only if it returns
    /// true.
    fn try_authorize_start(&self, hosts: &[HostView], supervisor: Option<HostProcess>) -> bool;

    /// The logins that were refused to other launches, and must not be repeated.
    fn refused_logins(&self) -> Vec<(NodeId, Failure)>;

    fn record_refused_login(&self, host: NodeId, failure: &Failure);

    /// Called before the logins of an attempt. It may wait for another launch to find out whether they work.
    fn begin_logins(&self, _: &[Connection]) {}

    /// Called when those logins have started nothing.
    fn end_logins(&self) {}

    /// Called before each wait for hosts, once any host has failed.
    fn record_skipped_hosts(&self, _: &[SkippedHost]) {}

    /// Adds a line to the history that `peermon jobs ID` shows.
    fn record_event(&self, _event: &str, _cause: &str) {}

    /// The record of a detached job.
    fn job_record(&self) -> Option<&JobRecord> {
        None
    }
}

/// The observer of a job that is not detached.
pub(crate) struct NoopLaunchObserver;

impl LaunchObserver for NoopLaunchObserver {
    fn try_authorize_start(&self, _: &[HostView], _: Option<HostProcess>) -> bool {
        true
    }

    fn refused_logins(&self) -> Vec<(NodeId, Failure)> {
        Vec::new()
    }

    fn record_refused_login(&self, _: NodeId, _: &Failure) {}
}

/// One login to each of the job's hosts, and what came of it.
pub(super) struct Attempt {
    /// The hosts that failed, in order, or else the first host.
    pub outcomes: Vec<(HostView, JobOutcome)>,
    /// Whether the observer has authorised the start. Something may then have run, so no further attempt is allowed.
    pub is_committed: bool,
}

/// Returns the status of the job's last attempt.
pub(crate) fn run(
    mut search: HostSearch<'_>,
    rank_mode: JobRankMode,
    signals: &SignalRelay,
) -> Result<JobStatus, GiveUp> {
    let claims = search.requester.open_claims();
    let query = search.launcher.query().clone();
    // If the daemon does not answer, the grants expire.
    signals.set_cleanup(move || _ = claims.withdraw_before_exit(&query));

    let result = try_until_started(&mut search, rank_mode, signals);

    let plan = search.plan;
    let is_signalled = signals.first_received_signal().is_some();
    let has_command_run = result.as_ref().is_ok_and(|(_, outcome)| {
        matches!(outcome, JobOutcome::Detached)
            || matches!(outcome, JobOutcome::Ended(JobEnd::Exited(_) | JobEnd::Signalled(_) | JobEnd::TimeLimit))
    });
    // The job's supervisor normally takes over the reservation (*grant*) and releases it. Release it here if that may
    // not have happened: with several hosts, after a signal, or if the command never ran. A grant without GPUs may be
    // the job slot, which no supervisor holds.
    let may_have_unheld_grant = plan.request.resources.gpus == 0 && plan.spec.detachment.is_none();
    if plan.request.hosts > 1 || !has_command_run || may_have_unheld_grant || is_signalled {
        search.requester.release(search.launcher.query(), |_| true);
    }

    let (host, outcome) = result?;
    if matches!(outcome, JobOutcome::Detached | JobOutcome::Ended(JobEnd::Exited(0))) {
        search.record_success(host.id);
    }

    Ok(match (outcome, signals.first_received_signal()) {
        (outcome, Some(signal)) if StartFailure::of(&outcome).is_some() => JobStatus::from(128 + signal as i32),
        // With several hosts, the rank that failed first has been reported.
        (JobOutcome::Ended(JobEnd::Signalled(signal)), received) if plan.request.hosts == 1 => {
            status_for_killed_job(plan, &host, signal, received)
        }
        (outcome, _) => JobStatus::from_outcome(outcome, &host.name, &plan.spec),
    })
}

fn try_until_started(
    search: &mut HostSearch<'_>,
    rank_mode: JobRankMode,
    signals: &SignalRelay,
) -> Result<(HostView, JobOutcome), GiveUp> {
    let monitor = Arc::new(HostMonitor::new(search.launcher.query().clone()));
    loop {
        let connections = search.connect()?;
        let Attempt { mut outcomes, is_committed } =
            attempt(search.plan, connections, rank_mode, &monitor, signals, search.observer)
                .map_err(io_error_mapper("start the job"))?;
        if is_committed || StartFailure::of(&outcomes[0].1).is_none() || signals.first_received_signal().is_some() {
            return Ok(outcomes.remove(0));
        }
        search.recover(outcomes)?;
    }
}

fn attempt(
    plan: &JobPlan,
    mut connections: Vec<Connection>,
    rank_mode: JobRankMode,
    monitor: &Arc<HostMonitor>,
    signals: &SignalRelay,
    observer: &dyn LaunchObserver,
) -> io::Result<Attempt> {
    let names = fold_with_domains(connections.iter().map(|connection| connection.host.name.as_str()));
    signals.set_job_description(Some(format!("the job on {names}")));

    let result = match rank_mode {
        JobRankMode::Single => {
            let placed_job = plan.assign_to_host(connections.remove(0), JobRole::Single);
            run_single_host_job(&placed_job, monitor, signals, observer, &plan.console)
        }
        JobRankMode::Ranks { gpus_per_host } => {
            ranks::run(plan, connections, gpus_per_host, monitor, signals, observer)
        }
    };

    signals.set_job_description(None);
    result
}

/// The status of a command that a signal has ended. The caller's own signal has been announced already.
fn status_for_killed_job(plan: &JobPlan, host: &HostView, signal: i32, received: Option<Signal>) -> JobStatus {
    let program = plan.spec.command[0].display();
    let mut message = format!("{program} was killed by {} on {}", describe_signal(signal), host.name);
    if let Some(received) = received
        && signal == Signal::SIGKILL as i32
    {
        message += &format!(", because it was still running {:?} after {received} (--grace)", plan.spec.grace);
    }

    let was_signal_already_reported = received.is_some_and(|received| received as i32 == signal);
    JobStatus {
        code: signal.saturating_add(128),
        failure: (!was_signal_already_reported).then(|| Failure::new(Exit::Failed, message, "")),
    }
}

fn run_single_host_job(
    placed_job: &PlacedJob,
    monitor: &HostMonitor,
    signals: &SignalRelay,
    observer: &dyn LaunchObserver,
    console: &Console,
) -> io::Result<Attempt> {
    let job = placed_job.start(Streams::inherited())?;
    let handle = job.handle();
    signals.forward_to(move |signal| handle.stop(signal));

    let handle = job.handle();
    let is_committed = Cell::new(false);
    // Only a detached job reaches this closure. An ordinary job starts as soon as it is ready.
    let outcome = wait_for_job(job, placed_job, monitor, console, drop, |_, supervisor| {
        if observer.try_authorize_start(std::slice::from_ref(&placed_job.host), supervisor) {
            is_committed.set(true);
            handle.start(0);
        } else {
            handle.stop(Signal::SIGTERM);
        }
    });

    terminal::leave_raw_mode();
    Ok(Attempt { outcomes: vec![(placed_job.host.clone(), outcome)], is_committed: is_committed.get() })
}

/// Waits for the end of a job and prints its notices. `on_ready` gets the port that a rank offers, and the supervisor
/// that will keep a detached job. `on_mpi_notice` gets what concerns the other hosts of an MPI job.
pub(super) fn wait_for_job(
    job: RemoteJob,
    placed_job: &PlacedJob,
    monitor: &HostMonitor,
    console: &Console,
    on_mpi_notice: impl Fn(JobNotice),
    on_ready: impl Fn(Option<u16>, Option<HostProcess>),
) -> JobOutcome {
    let PlacedJob { host, spec, .. } = placed_job;
    let handle = job.handle();
    let chosen_at = clock::now();
    let mut has_started = false;
    let mut has_warned = false;
    let mut was_raw = false;
    let mut owner = None;

    job.wait(|notice| match notice {
        JobNotice::Owner(process) => owner = Some(process),
        JobNotice::Ready(port) => on_ready(port, owner.take()),
        JobNotice::Started => has_started = true,
        JobNotice::HelperCommand(_) | JobNotice::StopStep(_) => on_mpi_notice(notice),
        // Drop a warning that a similar job has just had from this host. Warnings after the start concern this job
        // alone, and are always printed.
        JobNotice::Warning(text) if !has_started && placed_job.is_repeated(&text) => {}
        JobNotice::HeartbeatOverdue => match monitor.host_liveness(host.id, chosen_at) {
            Liveness::Up => has_warned = false,
            // A running job only gets a warning, because it survives if the host is merely cut off.
            Liveness::Down if has_started && !has_warned => {
                has_warned = true;
                terminal::run_with_raw_mode_off(|| {
                    console.warn(format_args!(
                        "{} is down or cut off; the job will be given up after {:?} without contact",
                        host.name, spec.lost_after
                    ));
                });
            }
            // Give up a login to a host that is down. This has no effect once the command may have started.
            Liveness::Down => handle.abandon_login(),
            Liveness::Rebooted => handle.report_reboot(),
        },
        // Ctrl-C must work locally while the host cannot receive it.
        JobNotice::ContactLost => {
            was_raw = terminal::leave_raw_mode();
            print_notice(&notice, &host.name, spec, console);
        }
        JobNotice::ContactRestored if was_raw => {
            print_notice(&notice, &host.name, spec, console);
            terminal::enter_raw_mode();
        }
        notice => terminal::run_with_raw_mode_off(|| print_notice(&notice, &host.name, spec, console)),
    })
}
