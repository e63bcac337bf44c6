//! Runs the job of `peermon run`: finds hosts, tries again until the command starts, and waits for its end.

use std::io;
use std::sync::Arc;

use nix::sys::signal::Signal;

use super::liveness::{HostMonitor, Liveness};
use super::plan::{JobPlan, PlacedJob};
use super::ranks;
use super::remote::{JobNotice, JobOutcome, RemoteJob};
use super::retry::{FAILED_LOGINS_MAX, StartFailure, StartFailureTracker};
use super::signals::SignalRelay;
use super::status::{JobStatus, describe_signal, io_error_mapper, print_notice};
use super::streams::Streams;
use super::terminal;
use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::cli::render::fold::fold_host_names;
use crate::launch::job::frames::{JobEnd, JobRole};
use crate::launch::job::records::HostProcess;
use crate::launch::launcher::Launcher;
use crate::launch::reserve::ReservationRequester;
use crate::launch::ssh::command::EXIT_SSH_FAILED;
use crate::model::{HostView, NodeId};
use crate::os::clock;

/// Whether the job is one command or several ranks.
#[derive(Clone, Copy)]
pub(crate) enum JobRankMode {
    Single,
    Ranks { gpus_per_host: Option<usize> },
}

/// What a detached job adds to its launch.
pub(crate) trait LaunchObserver {
    /// Called when `hosts` are ready, with the supervisor that will keep the job, if any. The command starts only if it returns
    /// true.
    fn try_authorize_start(&self, hosts: &[HostView], supervisor: Option<HostProcess>) -> bool;

    /// The logins that were refused to other launches, and must not be repeated.
    fn refused_logins(&self) -> Vec<(NodeId, Failure)>;

    fn record_refused_login(&self, host: NodeId, failure: &Failure);
}

/// Observes a job whose caller stays.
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

/// Returns the job's status, or an error if peermon itself fails.
pub(crate) fn run(
    plan: &JobPlan,
    rank_mode: JobRankMode,
    mut launcher: Launcher<'_>,
    mut requester: ReservationRequester,
    signals: &SignalRelay,
    observer: &dyn LaunchObserver,
) -> Result<JobStatus, Failure> {
    let monitor = Arc::new(HostMonitor::new(launcher.query.clone()));
    let (mut start_failures, mut failed_logins) = (StartFailureTracker::default(), Vec::<Failure>::new());
    let mut missing_dir_failures = Vec::<Failure>::new();
    loop {
        for (host, failure) in observer.refused_logins() {
            if !failed_logins.contains(&failure) {
                failed_logins.push(failure.clone());
                if failed_logins.len() >= FAILED_LOGINS_MAX {
                    launcher.cancel_reservations(&mut requester);
                    return Ok(JobStatus { code: EXIT_SSH_FAILED, failure: Some(failure) });
                }
                launcher.exclude_host(host, failure);
            }
        }
        let mut connections = match launcher.connect_to_best_hosts(&mut requester) {
            // No other host is eligible.
            Err(failure) if failed_logins.contains(&failure) => {
                return Ok(JobStatus { code: EXIT_SSH_FAILED, failure: Some(failure) });
            }
            Err(failure) if missing_dir_failures.contains(&failure) => {
                return Ok(JobStatus { code: Exit::WrapperFailed as i32, failure: Some(failure) });
            }
            result => result?,
        };
        // Another launch may have been refused while this one waited.
        if observer.refused_logins().iter().any(|(_, failure)| !failed_logins.contains(failure)) {
            launcher.release_reservations(&mut requester);
            continue;
        }
        let names = fold_host_names(connections.iter().map(|connection| connection.host.name.as_str()));
        signals.set_job_description(Some(format!("the job on {names}")));
        let result = match rank_mode {
            JobRankMode::Single => run_single_host_job(
                &plan.assign_to_host(connections.remove(0), JobRole::Single),
                &monitor,
                signals,
                observer,
                &plan.console,
            )
            .map(|outcome| vec![outcome]),
            JobRankMode::Ranks { gpus_per_host } => {
                ranks::run(plan, connections, gpus_per_host, &monitor, signals, observer)
            }
        };
        signals.set_job_description(None);
        let mut outcomes = result
            .map_err(io_error_mapper("start ssh"))
            .inspect_err(|_| launcher.cancel_reservations(&mut requester))?;
        let (host, outcome) = outcomes.remove(0);
        let start_failure = start_failures.record_and_classify_outcome(host.id, &outcome);
        let has_command_run = matches!(outcome, JobOutcome::Detached)
            || matches!(outcome, JobOutcome::Ended(JobEnd::Exited(_) | JobEnd::Signalled(_) | JobEnd::TimeLimit));
        let is_failed_login = matches!(outcome, JobOutcome::NotConnected { .. } | JobOutcome::LoginTimedOut);
        let is_stale_connection = matches!(outcome, JobOutcome::StaleConnection);
        // Nobody sees a detached job fail, so one host without the directory would use up the whole queue.
        let should_try_another_host = matches!(outcome, JobOutcome::Ended(JobEnd::NoDirectory(_)))
            && plan.spec.detachment.is_some()
            && missing_dir_failures.len() + 1 < FAILED_LOGINS_MAX;
        let mut status = match outcome {
            // With several hosts, the rank that failed first has been reported.
            JobOutcome::Ended(JobEnd::Signalled(signal)) if requester.host_count() == 1 => {
                status_for_killed_job(plan, &host, signal, signals.first_received_signal())
            }
            outcome => JobStatus::from_outcome(outcome, &host.name, &plan.spec),
        };
        if let Some(signal) = signals.first_received_signal().filter(|_| start_failure.is_some()) {
            status = JobStatus::from(128 + signal as i32);
        }
        if let (Some(StartFailure::Refused), Some(failure)) = (start_failure, &status.failure) {
            observer.record_refused_login(host.id, failure);
        }
        match (start_failure, status.failure.clone()) {
            (_, Some(_)) if is_stale_connection => {
                launcher.reuse.iter_mut().for_each(|reuse| reuse.should_reuse_idle_connections = false)
            }
            (_, Some(failure)) if should_try_another_host && signals.first_received_signal().is_none() => {
                missing_dir_failures.push(failure.clone());
                launcher.exclude_host(host.id, failure);
            }
            (Some(StartFailure::Temporary), Some(failure)) if requester.may_wait() => {
                launcher.postpone_host(host.id, failure)
            }
            (Some(StartFailure::NoUsablePeermon), Some(failure)) => launcher.exclude_host(host.id, failure),
            (Some(_), Some(failure)) if is_failed_login && failed_logins.len() + 1 < FAILED_LOGINS_MAX => {
                failed_logins.push(failure.clone());
                launcher.exclude_host(host.id, failure);
            }
            _ => {
                // An older supervisor never takes over a grant without GPUs. That of a detached job is never older.
                let may_have_unheld_grant = plan.request.resources.gpus == 0 && plan.spec.detachment.is_none();
                if requester.host_count() > 1
                    || !has_command_run
                    || may_have_unheld_grant
                    || signals.first_received_signal().is_some()
                {
                    launcher.cancel_reservations(&mut requester);
                }
                return Ok(status);
            }
        }
        // Other ranks may have been refused at the same time.
        for (host, outcome) in outcomes {
            if start_failures.record_and_classify_outcome(host.id, &outcome) == Some(StartFailure::Refused) {
                let status = JobStatus::from_outcome(outcome, &host.name, &plan.spec);
                status.failure.iter().for_each(|failure| observer.record_refused_login(host.id, failure));
                let Some(failure) = status.failure.clone().filter(|_| failed_logins.len() + 1 < FAILED_LOGINS_MAX)
                else {
                    launcher.cancel_reservations(&mut requester);
                    return Ok(status);
                };
                failed_logins.push(failure.clone());
                launcher.exclude_host(host.id, failure);
            }
        }
        launcher.release_reservations(&mut requester);
    }
}

/// The status of a command that a signal has ended. The caller's own signal has been announced already.
fn status_for_killed_job(plan: &JobPlan, host: &HostView, signal: i32, received: Option<Signal>) -> JobStatus {
    let program = plan.spec.command[0].display();
    let mut message = format!("{program} was killed by {} on {}", describe_signal(signal), host.name);
    if let Some(received) = received.filter(|_| signal == Signal::SIGKILL as i32) {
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
) -> io::Result<(HostView, JobOutcome)> {
    let job = placed_job.start(Streams::inherited())?;
    let handle = job.handle();
    signals.forward_to(move |signal| handle.stop(signal));
    let handle = job.handle();
    let outcome = wait_for_job(job, placed_job, monitor, console, |_, supervisor| {
        if observer.try_authorize_start(std::slice::from_ref(&placed_job.host), supervisor) {
            handle.start(0);
        } else {
            handle.stop(Signal::SIGTERM);
        }
    });
    terminal::leave_raw_mode();
    Ok((placed_job.host.clone(), outcome))
}

/// Waits for the end of a job and prints its notices. `on_ready` gets the port that a rank offers, and the supervisor
/// that will keep a detached job.
pub(super) fn wait_for_job(
    job: RemoteJob,
    PlacedJob { host, spec, .. }: &PlacedJob,
    monitor: &HostMonitor,
    console: &Console,
    on_ready: impl Fn(Option<u16>, Option<HostProcess>),
) -> JobOutcome {
    let (handle, chosen_at) = (job.handle(), clock::now());
    let (mut has_started, mut has_warned, mut was_raw) = (false, false, false);
    let mut owner = None;
    job.wait(|notice| match notice {
        JobNotice::Owner(process) => owner = Some(process),
        JobNotice::Ready(port) => on_ready(port, owner.take()),
        JobNotice::Started => has_started = true,
        JobNotice::HeartbeatOverdue => match monitor.host_liveness(host.id, chosen_at) {
            Liveness::Up => has_warned = false,
            // The host may only be cut off, and then a running job survives.
            Liveness::Down if has_started && !std::mem::replace(&mut has_warned, true) => {
                terminal::run_with_raw_mode_off(|| {
                    console.warn(format_args!(
                        "{} is down or cut off; the job will be given up after {:?} without contact",
                        host.name, spec.lost_after
                    ));
                });
            }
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
