//! Runs one copy of a job (a *rank*) on each of several hosts, all or none.
//!
//! Each host's supervisor first takes over its GPUs, enters the directory and reports that it is ready. Rank 0 also
//! offers a free port, on which the ranks meet. No command starts until all are ready, and the first failure stops all
//! ranks.
//!
//! An MPI job starts in the same way, but its command runs only as rank 0, and the job ends with that command. It
//! succeeds only if each other host then reports that nothing else has stopped its ranks, because `mpirun` or the
//! script around it may exit with 0 after they were cut off.

mod progress;
#[cfg(test)]
mod proptests;

use std::sync::Arc;
use std::{io, thread};

use crossbeam::channel;

use self::progress::{Action, Event, RankLayout, RankProgress};
use super::foreground::{self, Attempt, LaunchObserver};
use super::labelled::LabelledOutput;
use super::liveness::HostMonitor;
use super::mpi_links::MpiLinks;
use super::plan::JobPlan;
use super::remote::{JobHandle, JobNotice, JobOutcome};
use super::signals::SignalRelay;
use super::status::describe_signal;
use super::streams::Streams;
use crate::cli::console::Console;
use crate::jobs::frames::{JobEnd, JobRole, STOPPED_EXIT_CODE};
use crate::jobs::mpi::MpiHost;
use crate::jobs::rendezvous;
use crate::launch::reserve::attempts::Connection;
use crate::model::HostView;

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

    let kind = if mpi_links.is_some() { RankLayout::Mpi } else { RankLayout::Copies };
    let controller = Controller { kind, jobs: &jobs, hosts: &hosts, observer, console: &plan.console };
    let mut progress = RankProgress::new(kind, jobs.len());
    while !progress.is_over() {
        controller.handle_event(&mut progress, events.recv().expect("the caller has a sender"));
    }

    let is_committed = progress.has_started();
    let outcomes = progress.into_outcomes();
    let has_succeeded = matches!(outcomes[0].1, JobOutcome::Ended(JobEnd::Exited(0)));
    if has_succeeded && mpi_links.is_some_and(|links| links.are_other_hosts_unused()) {
        let host = &hosts[0].name;
        plan.console
            .warn(format_args!("the job used only {host}; start an MPI program with mpirun to use all its hosts"));
    }

    let outcomes = outcomes.into_iter().map(|(rank, outcome)| (hosts[rank].clone(), outcome)).collect();
    Ok(Attempt { outcomes, is_committed })
}

/// Carries out the actions of a [`RankProgress`].
struct Controller<'a> {
    kind: RankLayout,
    jobs: &'a [JobHandle],
    hosts: &'a [HostView],
    observer: &'a dyn LaunchObserver,
    console: &'a Console,
}

impl Controller<'_> {
    fn handle_event(&self, progress: &mut RankProgress, event: Event) {
        let mut actions = Vec::new();
        progress.handle_event(event, &mut actions);

        for action in actions {
            match action {
                Action::Authorize(port, owner) => {
                    let is_authorized = self.observer.try_authorize_start(self.hosts, owner);
                    self.handle_event(progress, if is_authorized { Event::Authorized(port) } else { Event::Refused });
                }
                Action::Start(port) => self.jobs.iter().for_each(|job| job.start(port)),
                Action::Stop(rank, signal) => _ = self.jobs[rank].stop(signal),
                Action::DismissHelpers => self.jobs.iter().for_each(JobHandle::dismiss_helper),
                Action::ConfirmStopStep(step) => self.jobs.iter().for_each(|job| job.confirm_stop_step(step)),
                Action::ReportFailure(rank, end) => self.report_failure(rank, &end),
            }
        }
    }

    fn report_failure(&self, rank: usize, end: &JobEnd) {
        let description = match end {
            JobEnd::Exited(code) if self.kind == RankLayout::Copies => format!("exited with status {code}"),
            JobEnd::Signalled(signal) => format!("was killed by {}", describe_signal(*signal)),
            _ => return,
        };

        let host = &self.hosts[rank].name;
        match self.kind {
            RankLayout::Copies => {
                self.console.info(format_args!("rank {rank} on {host} {description}; ending the job"))
            }
            // MPI numbers its ranks differently.
            RankLayout::Mpi => self.console.info(format_args!("the job {description} on {host}")),
        }
    }
}
