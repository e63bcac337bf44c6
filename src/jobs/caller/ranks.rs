//! Runs one copy of a job (a *rank*) on each of several hosts, all or none.
//!
//! Each host's supervisor first takes over its GPUs, enters the directory and reports that it is ready. Rank 0 also
//! offers a free port, on which the ranks meet. No command starts until all are ready, and the first failure stops all
//! ranks.
//!
//! An MPI job starts in the same way, but its command runs only as rank 0, and the job ends with that command. It
//! succeeds only if each other host then reports that nothing else has stopped its ranks, because `mpirun` or the
//! script around it may exit with 0 after they were cut off.

use std::sync::Arc;
use std::{io, thread};

use crossbeam::channel::{self, Receiver};
use nix::sys::signal::Signal;
use signal_hook::consts::SIGTERM;

use super::foreground::{self, Attempt, LaunchObserver};
use super::labelled::LabelledOutput;
use super::liveness::HostMonitor;
use super::mpi_links::{MpiLinks, StopBarrier};
use super::plan::JobPlan;
use super::remote::{JobHandle, JobNotice, JobOutcome};
use super::signals::SignalRelay;
use super::status::describe_signal;
use super::streams::Streams;
use crate::cli::console::Console;
use crate::jobs::frames::{JobEnd, JobRole, STOPPED_EXIT_CODE};
use crate::jobs::mpi::{MpiHost, StopStep};
use crate::jobs::records::HostProcess;
use crate::jobs::rendezvous;
use crate::launch::reserve::attempts::Connection;
use crate::model::HostView;

enum Event {
    /// A rank is ready to start. It reports the port (only rank 0), and the supervisor that will keep the job, if any.
    Ready(Option<u16>, Option<HostProcess>),
    /// A host of an MPI job has come this far in stopping it.
    StopStep(usize, StopStep),
    Finished(usize, JobOutcome),
    Signal(Signal),
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum JobKind {
    /// Every host runs the command.
    Copies,
    /// Only the first host does.
    Mpi,
}

/// Waits for all copies. `gpus` is the number on each host.
pub(super) fn run(
    plan: &JobPlan,
    connections: Vec<Connection>,
    gpus: Option<usize>,
    monitor: &Arc<HostMonitor>,
    signals: &SignalRelay,
    observer: &dyn LaunchObserver,
) -> io::Result<Attempt> {
    let hosts: Vec<HostView> = connections.iter().map(|connection| connection.host.clone()).collect();
    let (sender, events) = channel::unbounded();
    let mut jobs: Vec<JobHandle> = Vec::new();
    let signal_sender = sender.clone();
    signals.forward_to(move |signal| signal_sender.send(Event::Signal(signal)).is_ok());

    let mpi_links = plan.spec.mpi.is_some().then(|| MpiLinks::new(hosts.len()));
    for (rank, connection) in connections.into_iter().enumerate() {
        let mut placed =
            plan.assign_to_host(connection, JobRole::Rank { address: hosts[rank].address, is_first: rank == 0 });
        placed.spec.variables.splice(..0, rendezvous::variables(&hosts, rank, gpus));
        if let Some(layout) = &mut placed.spec.mpi {
            layout.hosts =
                hosts.iter().map(|host| MpiHost { name: host.name.clone(), address: host.address }).collect();
        }

        let output = LabelledOutput::new(&placed.host.name, false);
        let streams = match &mpi_links {
            Some(_) if rank == 0 => MpiLinks::first_host_streams(),
            Some(links) => links.helper_streams(rank, jobs[0].clone())?,
            None if hosts.len() > 1 => output.streams(rank == 0),
            None => Streams::inherited(),
        };
        let job = placed.start(streams)?;
        jobs.push(job.handle());

        let events = sender.clone();
        let monitor = Arc::clone(monitor);
        let console = plan.console.clone();
        let mpi_links = mpi_links.clone();
        thread::spawn(move || {
            let on_mpi_notice = |notice| match (notice, &mpi_links) {
                // Only the first host may start commands on the others.
                (JobNotice::HelperCommand(command), Some(links)) if rank == 0 => links.send(command),
                (JobNotice::StopStep(step), Some(_)) => {
                    let _ = events.send(Event::StopStep(rank, step));
                }
                _ => {}
            };
            let outcome = foreground::wait_for_job(job, &placed, &monitor, &console, on_mpi_notice, |port, owner| {
                let _ = events.send(Event::Ready(port, owner));
            });
            let outcome = output.finish().map_or_else(JobOutcome::StreamFailed, |()| outcome);
            let outcome = match outcome {
                JobOutcome::Ended(JobEnd::Exited(STOPPED_EXIT_CODE)) if placed.spec.runs_mpi_helper() => {
                    JobOutcome::RanksStopped
                }
                outcome => outcome,
            };
            let _ = events.send(Event::Finished(rank, outcome));
        });
    }

    let kind = if mpi_links.is_some() { JobKind::Mpi } else { JobKind::Copies };
    let (outcomes, is_committed) = supervise_ranks(kind, &jobs, &hosts, &events, observer, &plan.console);
    let has_succeeded = matches!(outcomes[0].1, JobOutcome::Ended(JobEnd::Exited(0)));
    if has_succeeded && mpi_links.is_some_and(|links| links.are_other_hosts_unused()) {
        let host = &hosts[0].name;
        plan.console
            .warn(format_args!("the job used only {host}; start an MPI program with mpirun to use all its hosts"));
    }

    let outcomes = outcomes.into_iter().map(|(rank, outcome)| (hosts[rank].clone(), outcome)).collect();
    Ok(Attempt { outcomes, is_committed })
}

/// Starts the ranks once all are ready, and waits for their end. Returns the failures in order, or rank 0's success if
/// none failed. The flag says whether the ranks were told to start.
fn supervise_ranks(
    kind: JobKind,
    jobs: &[JobHandle],
    hosts: &[HostView],
    events: &Receiver<Event>,
    observer: &dyn LaunchObserver,
    console: &Console,
) -> (Vec<(usize, JobOutcome)>, bool) {
    let stop_all_ranks = |signal| jobs.iter().for_each(|job| _ = job.stop(signal));
    let mut unready_rank_count = jobs.len();
    let mut running_rank_count = jobs.len();
    let mut port = None;
    let mut failures = Vec::new();
    let mut has_started = false;
    let mut is_stopping = false;
    let mut received_signal = None;
    let mut stop_barrier = StopBarrier::new(jobs);
    // The host of an MPI job that has begun to stop it unasked.
    let mut stopping_host = None;

    while running_rank_count > 0 {
        let event = events.recv().expect("the caller has a sender");
        if let (JobKind::Mpi, Event::Finished(rank, _)) = (kind, &event) {
            stop_barrier.record(*rank, StopStep::RanksEnded);
        }

        match event {
            Event::Ready(offered_port, owner) => {
                unready_rank_count -= 1;
                port = port.or(offered_port);
                if let Some(port) = port
                    && unready_rank_count == 0
                    && !is_stopping
                {
                    has_started = observer.try_authorize_start(hosts, owner);
                    if has_started {
                        jobs.iter().for_each(|job| job.start(port));
                    } else {
                        is_stopping = true;
                        stop_all_ranks(Signal::SIGTERM);
                    }
                }
            }
            Event::Signal(signal) => {
                is_stopping = true;
                received_signal.get_or_insert(signal);
                stop_all_ranks(signal);
                // A signal before all ranks are ready goes first among the failures, and so becomes the job's outcome.
                if unready_rank_count > 0 {
                    failures.insert(0, (0, JobOutcome::Cancelled(signal)));
                }
            }
            Event::StopStep(rank, step) => {
                if !is_stopping {
                    is_stopping = true;
                    stopping_host = Some(rank);
                    for (_, job) in jobs.iter().enumerate().filter(|(other, _)| *other != rank) {
                        job.stop(Signal::SIGTERM);
                    }
                }
                stop_barrier.record(rank, step);
            }
            // `mpirun` may exit with 0 although the signal has stopped its ranks.
            Event::Finished(0, JobOutcome::Ended(JobEnd::Exited(0) | JobEnd::Signalled(SIGTERM)))
                if kind == JobKind::Mpi
                    && let Some(signal) = received_signal =>
            {
                running_rank_count -= 1;
                failures.insert(0, (0, JobOutcome::Cancelled(signal)));
            }
            Event::Finished(0, JobOutcome::Ended(JobEnd::Exited(0))) if kind == JobKind::Mpi => {
                running_rank_count -= 1;
                if !is_stopping {
                    jobs.iter().for_each(JobHandle::dismiss_helper);
                }
                is_stopping = true;
            }
            Event::Finished(_, JobOutcome::Ended(JobEnd::Exited(0))) => running_rank_count -= 1,
            Event::Finished(rank @ 1.., outcome) if kind == JobKind::Mpi && has_started && is_stopping => {
                running_rank_count -= 1;
                match outcome {
                    // 3.1.0 reports the ordinary stop in this way.
                    JobOutcome::Ended(JobEnd::Signalled(SIGTERM)) => {}
                    // These explain whatever has become of the command.
                    JobOutcome::Ended(JobEnd::TimeLimit) | JobOutcome::RanksStopped => {
                        failures.insert(0, (rank, outcome));
                    }
                    _ if stopping_host == Some(rank) => failures.insert(0, (rank, outcome)),
                    _ => failures.push((rank, outcome)),
                }
            }
            Event::Finished(rank, outcome) => {
                running_rank_count -= 1;
                if !is_stopping && jobs.len() > 1 {
                    stop_all_ranks(Signal::SIGTERM);
                    report_failure(kind, rank, hosts, &outcome, console);
                }
                is_stopping = true;

                // These two outcomes would tell the user that nothing ran. After the start, other ranks may have run.
                let is_partly_started =
                    has_started && matches!(outcome, JobOutcome::Interrupted | JobOutcome::StaleConnection);
                failures.push((rank, if is_partly_started { JobOutcome::Disconnected } else { outcome }));
            }
        }
    }

    if failures.is_empty() {
        return (vec![(0, JobOutcome::Ended(JobEnd::Exited(0)))], has_started);
    }
    (failures, has_started)
}

fn report_failure(kind: JobKind, rank: usize, hosts: &[HostView], outcome: &JobOutcome, console: &Console) {
    let description = match outcome {
        JobOutcome::Ended(JobEnd::Exited(code)) if kind == JobKind::Copies => format!("exited with status {code}"),
        JobOutcome::Ended(JobEnd::Signalled(signal)) => format!("was killed by {}", describe_signal(*signal)),
        _ => return,
    };

    let host = &hosts[rank].name;
    match kind {
        JobKind::Copies => console.info(format_args!("rank {rank} on {host} {description}; ending the job")),
        // MPI numbers its ranks differently.
        JobKind::Mpi => console.info(format_args!("the job {description} on {host}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn interrupted_rank_is_retried_only_if_no_rank_started() {
        let first_outcome = |last_ready: Option<Event>| {
            let (sender, events) = channel::unbounded();
            let finished = [Event::Finished(0, JobOutcome::Interrupted), Event::Finished(1, JobOutcome::Disconnected)];
            for event in [Event::Ready(Some(29_500), None)].into_iter().chain(last_ready).chain(finished) {
                assert!(sender.send(event).is_ok());
            }
            let jobs = [JobHandle::for_finished_job(), JobHandle::for_finished_job()];
            let (mut failures, has_started) = supervise_ranks(
                JobKind::Copies,
                &jobs,
                &[],
                &events,
                &foreground::NoopLaunchObserver,
                &Console::new("test"),
            );
            (failures.remove(0).1, has_started)
        };
        assert!(matches!(first_outcome(None), (JobOutcome::Interrupted, false)));
        assert!(matches!(first_outcome(Some(Event::Ready(None, None))), (JobOutcome::Disconnected, true)));
    }
}
