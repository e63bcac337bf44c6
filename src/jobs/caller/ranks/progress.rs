//! Follows a job on several hosts from the logins to its outcome. This state machine does no I/O: it takes the hosts'
//! events and the caller's signals, and returns what the caller must do.

use nix::sys::signal::Signal;
use signal_hook::consts::SIGTERM;

use crate::jobs::caller::remote::JobOutcome;
use crate::jobs::frames::JobEnd;
use crate::jobs::mpi::StopStep;
use crate::jobs::records::HostProcess;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RankLayout {
    /// Every host runs the command.
    Copies,
    /// Only the first host does.
    Mpi,
}

pub(super) enum Event {
    /// A rank is ready to start. It reports the port (only rank 0), and the supervisor that will keep the job, if any.
    Ready(Option<u16>, Option<HostProcess>),
    /// The answers to [`Action::Authorize`].
    Authorized(u16),
    Refused,
    /// A host of an MPI job has come this far in stopping it.
    StopStep(usize, StopStep),
    Finished(usize, JobOutcome),
    Signal(Signal),
}

pub(super) enum Action {
    /// Ask whether the job may start with this port and supervisor. The answer must be the next event.
    Authorize(u16, Option<HostProcess>),
    Start(u16),
    Stop(usize, Signal),
    /// Stop MPI's helpers, because the command has succeeded.
    DismissHelpers,
    /// Tell the hosts that all of them have reached this step.
    ConfirmStopStep(StopStep),
    /// Tell the user that this rank has ended the job.
    ReportFailure(usize, JobEnd),
}

pub(super) struct RankProgress {
    kind: RankLayout,
    ranks: Vec<Rank>,
    ready_count: usize,
    port: Option<u16>,
    has_started: bool,
    /// What first made the job stop.
    stop: Option<StopOrigin>,
    /// The first signal that the caller has received.
    signal: Option<Signal>,
    /// The signal, if it is the job's outcome.
    cancellation: Option<Signal>,
    /// In the order of their arrival.
    failures: Vec<(usize, JobOutcome)>,
}

#[derive(Clone, Default)]
struct Rank {
    stop_step: Option<StopStep>,
    has_finished: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum StopOrigin {
    Caller,
    /// This host of an MPI job has begun to stop it unasked.
    Host(usize),
}

/// Which failure is the job's outcome: the first in this order, and among equals the first to arrive. A host reports
/// the first two only if no stop had reached it before, so they are never the consequence of a stop.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Precedence {
    TimeLimit,
    Shutdown,
    /// The host has begun to stop the job unasked.
    StoppingHost,
    Other,
}

impl Precedence {
    fn of(rank: usize, outcome: &JobOutcome, stop: Option<StopOrigin>) -> Self {
        match outcome {
            JobOutcome::Ended(JobEnd::TimeLimit) => Self::TimeLimit,
            JobOutcome::RanksStopped => Self::Shutdown,
            _ if stop == Some(StopOrigin::Host(rank)) => Self::StoppingHost,
            _ => Self::Other,
        }
    }
}

impl RankProgress {
    pub fn new(kind: RankLayout, rank_count: usize) -> Self {
        Self {
            kind,
            ranks: vec![Rank::default(); rank_count],
            ready_count: 0,
            port: None,
            has_started: false,
            stop: None,
            signal: None,
            cancellation: None,
            failures: Vec::new(),
        }
    }

    /// Whether the ranks were told to start.
    pub fn has_started(&self) -> bool {
        self.has_started
    }

    pub fn is_over(&self) -> bool {
        self.ranks.iter().all(|rank| rank.has_finished)
    }

    /// The failures, of which the first is the job's outcome, or rank 0's success if there are none.
    pub fn into_outcomes(self) -> Vec<(usize, JobOutcome)> {
        let mut outcomes = self.failures;
        outcomes.sort_by_key(|(rank, outcome)| Precedence::of(*rank, outcome, self.stop));

        if let Some(signal) = self.cancellation {
            outcomes.insert(0, (0, JobOutcome::Cancelled(signal)));
        }
        if outcomes.is_empty() {
            outcomes.push((0, JobOutcome::Ended(JobEnd::Exited(0))));
        }
        outcomes
    }

    pub fn handle_event(&mut self, event: Event, out: &mut Vec<Action>) {
        match event {
            Event::Ready(port, owner) => {
                self.ready_count += 1;
                self.port = self.port.or(port);
                if let Some(port) = self.port
                    && self.are_all_ready()
                    && self.stop.is_none()
                {
                    out.push(Action::Authorize(port, owner));
                }
            }
            Event::Authorized(port) => {
                self.has_started = true;
                out.push(Action::Start(port));
            }
            Event::Refused => self.stop_all_ranks(Signal::SIGTERM, out),
            Event::Signal(signal) => {
                self.signal.get_or_insert(signal);
                self.stop_all_ranks(signal, out);
                if !self.are_all_ready() {
                    self.cancellation = Some(signal);
                }
            }
            Event::StopStep(rank, step) => {
                if self.stop.is_none() {
                    self.stop = Some(StopOrigin::Host(rank));
                    let others = (0..self.ranks.len()).filter(|other| *other != rank);
                    out.extend(others.map(|other| Action::Stop(other, Signal::SIGTERM)));
                }
                self.record_stop_step(rank, step, out);
            }
            Event::Finished(rank, outcome) => {
                self.ranks[rank].has_finished = true;
                if self.kind == RankLayout::Mpi {
                    self.record_stop_step(rank, StopStep::RanksEnded, out);
                }
                self.handle_outcome(rank, outcome, out);
            }
        }
    }

    fn handle_outcome(&mut self, rank: usize, outcome: JobOutcome, out: &mut Vec<Action>) {
        let is_mpi_command = self.kind == RankLayout::Mpi && rank == 0;

        match outcome {
            // `mpirun` may exit with 0 although the signal has stopped its ranks.
            JobOutcome::Ended(JobEnd::Exited(0) | JobEnd::Signalled(SIGTERM))
                if is_mpi_command && self.signal.is_some() =>
            {
                self.cancellation = self.signal;
            }
            JobOutcome::Ended(JobEnd::Exited(0)) if is_mpi_command && self.stop.is_none() => {
                self.stop = Some(StopOrigin::Caller);
                out.push(Action::DismissHelpers);
            }
            JobOutcome::Ended(JobEnd::Exited(0)) => {}
            // These two outcomes would tell the user that nothing ran. After the start, other ranks may have run.
            JobOutcome::Interrupted | JobOutcome::StaleConnection if self.has_started => {
                self.handle_failure(rank, JobOutcome::Disconnected, out);
            }
            _ => self.handle_failure(rank, outcome, out),
        }
    }

    /// The first failure stops all ranks.
    fn handle_failure(&mut self, rank: usize, outcome: JobOutcome, out: &mut Vec<Action>) {
        if self.stop.is_none() && self.ranks.len() > 1 {
            self.stop_all_ranks(Signal::SIGTERM, out);
            if let JobOutcome::Ended(end) = &outcome {
                out.push(Action::ReportFailure(rank, end.clone()));
            }
        }
        self.failures.push((rank, outcome));
    }

    fn stop_all_ranks(&mut self, signal: Signal, out: &mut Vec<Action>) {
        self.stop.get_or_insert(StopOrigin::Caller);
        out.extend((0..self.ranks.len()).map(|rank| Action::Stop(rank, signal)));
    }

    /// A step is confirmed once every host has reported it.
    fn record_stop_step(&mut self, rank: usize, step: StopStep, out: &mut Vec<Action>) {
        let previous = self.common_stop_step();
        self.ranks[rank].stop_step = Some(step);

        if let Some(step) = self.common_stop_step()
            && Some(step) > previous
        {
            out.push(Action::ConfirmStopStep(step));
        }
    }

    fn common_stop_step(&self) -> Option<StopStep> {
        self.ranks.iter().map(|rank| rank.stop_step).min()?
    }

    fn are_all_ready(&self) -> bool {
        self.ready_count == self.ranks.len()
    }
}
