//! Runs [`RankProgress`] against simulated hosts, whose events and messages arrive in a random order.

use std::collections::VecDeque;

use nix::sys::signal::Signal;
use proptest::prelude::*;
use proptest::sample::select;
use signal_hook::consts::{SIGKILL, SIGTERM};

use super::progress::{Action, Event, RankLayout, RankProgress};
use crate::jobs::caller::remote::JobOutcome;
use crate::jobs::frames::JobEnd;
use crate::jobs::mpi::StopStep;

const PORT: u16 = 29_500;

/// What happens on a host, unless the caller's stop arrives first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fate {
    /// The command exits with 0. MPI's helper runs until it is stopped.
    Success,
    Failure,
    TimeLimit,
    Shutdown,
    LostConnection,
    BrokenLogin,
}

#[derive(Clone, Debug)]
struct Scenario {
    kind: RankLayout,
    /// Each host's fate, and how its command ends if it is stopped.
    hosts: Vec<(Fate, JobEnd)>,
    is_authorized: bool,
    /// The turn before which the user presses Ctrl-C.
    signal_turn: Option<usize>,
    /// Whose turn it is, and whether that host reads the caller's messages first. Afterwards the hosts take turns.
    turns: Vec<(usize, bool)>,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum HostState {
    #[default]
    LoggingIn,
    Ready,
    Running,
    Ended,
}

#[derive(Default)]
struct Host {
    state: HostState,
    may_start: bool,
    is_told_to_stop: bool,
    /// The events that the caller has yet to receive.
    outbox: VecDeque<Event>,
    met_fate: Option<Fate>,
}

/// A job that has ended, and what has really happened in it.
struct Run {
    hosts: Vec<Host>,
    has_started: bool,
    outcome: JobOutcome,
    was_signalled_before_ready: bool,
    was_signalled_before_command_end: bool,
}

impl Run {
    fn has_met(&self, fate: Fate) -> bool {
        self.hosts.iter().any(|host| host.met_fate == Some(fate))
    }

    fn has_succeeded(&self) -> bool {
        matches!(self.outcome, JobOutcome::Ended(JobEnd::Exited(0)))
    }
}

impl Host {
    /// Returns the event that reaches the caller in this turn, if any.
    fn take_turn(&mut self, scenario: &Scenario, rank: usize, reads_messages: bool) -> Option<Event> {
        if let Some(event) = self.outbox.pop_front() {
            return Some(event);
        }

        let (fate, stopped_end) = scenario.hosts[rank].clone();
        let is_mpi = scenario.kind == RankLayout::Mpi;
        let is_helper = is_mpi && rank > 0;
        let is_stopped = self.is_told_to_stop && reads_messages;
        match self.state {
            HostState::LoggingIn if is_stopped => self.end(rank, JobOutcome::Cancelled(Signal::SIGTERM)),
            HostState::LoggingIn if fate == Fate::BrokenLogin => self.meet_fate(rank, fate, is_mpi),
            HostState::LoggingIn => {
                self.state = HostState::Ready;
                return Some(Event::Ready((rank == 0).then_some(PORT), None));
            }
            HostState::Ready if self.may_start => self.state = HostState::Running,
            HostState::Ready if is_stopped => self.end(rank, JobOutcome::Ended(JobEnd::Signalled(SIGTERM))),
            HostState::Running if is_stopped => {
                if is_mpi {
                    self.outbox.push_back(Event::StopStep(rank, StopStep::Begun));
                }
                self.end(rank, JobOutcome::Ended(if is_helper { JobEnd::Exited(0) } else { stopped_end }));
            }
            HostState::Running if is_helper && fate == Fate::Success => {}
            HostState::Running => self.meet_fate(rank, fate, is_mpi),
            HostState::Ready | HostState::Ended => {}
        }
        None
    }

    fn meet_fate(&mut self, rank: usize, fate: Fate, is_mpi: bool) {
        self.met_fate = Some(fate);
        if is_mpi && matches!(fate, Fate::TimeLimit | Fate::Shutdown) {
            self.outbox.push_back(Event::StopStep(rank, StopStep::Begun));
        }

        let outcome = match fate {
            Fate::Success => JobOutcome::Ended(JobEnd::Exited(0)),
            Fate::Failure => JobOutcome::Ended(JobEnd::Exited(1)),
            Fate::TimeLimit => JobOutcome::Ended(JobEnd::TimeLimit),
            Fate::Shutdown if is_mpi && rank > 0 => JobOutcome::RanksStopped,
            Fate::Shutdown => JobOutcome::Ended(JobEnd::Signalled(SIGTERM)),
            Fate::LostConnection => JobOutcome::Disconnected,
            Fate::BrokenLogin => JobOutcome::Interrupted,
        };
        self.end(rank, outcome);
    }

    fn end(&mut self, rank: usize, outcome: JobOutcome) {
        self.state = HostState::Ended;
        self.outbox.push_back(Event::Finished(rank, outcome));
    }
}

fn deliver(event: Event, scenario: &Scenario, progress: &mut RankProgress, hosts: &mut [Host]) {
    let mut actions = Vec::new();
    progress.handle_event(event, &mut actions);

    for action in actions {
        match action {
            Action::Authorize(port, _) => {
                let answer = if scenario.is_authorized { Event::Authorized(port) } else { Event::Refused };
                deliver(answer, scenario, progress, hosts);
            }
            Action::Start(port) => {
                assert!(port == PORT && scenario.is_authorized);
                assert!(hosts.iter().all(|host| host.state == HostState::Ready && !host.is_told_to_stop));
                hosts.iter_mut().for_each(|host| host.may_start = true);
            }
            Action::Stop(rank, _) => hosts[rank].is_told_to_stop = true,
            Action::DismissHelpers => hosts.iter_mut().for_each(|host| host.is_told_to_stop = true),
            Action::ConfirmStopStep(_) => assert!(hosts.iter().all(|host| host.state == HostState::Ended)),
            Action::ReportFailure(..) => {}
        }
    }
}

/// Panics if the job does not end.
fn simulate(scenario: &Scenario) -> Run {
    let count = scenario.hosts.len();
    let mut hosts: Vec<Host> = (0..count).map(|_| Host::default()).collect();
    let mut progress = RankProgress::new(scenario.kind, count);
    let mut ready_count = 0;
    let mut has_command_ended = false;
    let mut was_signalled_before_ready = false;
    let mut was_signalled_before_command_end = false;

    let fair_turns = (0..20 * count).map(|rank| (rank, true));
    for (turn, (rank, reads_messages)) in scenario.turns.iter().copied().chain(fair_turns).enumerate() {
        if progress.is_over() {
            break;
        }
        if scenario.signal_turn == Some(turn) {
            was_signalled_before_ready = ready_count < count;
            was_signalled_before_command_end = !has_command_ended;
            deliver(Event::Signal(Signal::SIGINT), scenario, &mut progress, &mut hosts);
        }

        let rank = rank % count;
        if let Some(event) = hosts[rank].take_turn(scenario, rank, reads_messages) {
            ready_count += usize::from(matches!(event, Event::Ready(..)));
            has_command_ended |= matches!(event, Event::Finished(0, _));
            deliver(event, scenario, &mut progress, &mut hosts);
        }
    }
    assert!(progress.is_over(), "a host was never stopped");

    let has_started = progress.has_started();
    let (_, outcome) = progress.into_outcomes().remove(0);
    Run { hosts, has_started, outcome, was_signalled_before_ready, was_signalled_before_command_end }
}

fn scenarios() -> impl Strategy<Value = Scenario> {
    let faults = vec![Fate::Failure, Fate::TimeLimit, Fate::Shutdown, Fate::LostConnection, Fate::BrokenLogin];
    let fates = prop_oneof![Just(Fate::Success), select(faults)];
    let stopped_ends =
        select(vec![JobEnd::Exited(0), JobEnd::Exited(1), JobEnd::Signalled(SIGTERM), JobEnd::Signalled(SIGKILL)]);

    (
        select(vec![RankLayout::Copies, RankLayout::Mpi]),
        prop::collection::vec((fates, stopped_ends), 1..=4),
        prop::bool::weighted(0.9),
        prop::option::of(0..30_usize),
        prop::collection::vec((0..12_usize, any::<bool>()), 0..40),
    )
        .prop_map(|(kind, hosts, is_authorized, signal_turn, turns)| Scenario {
            kind,
            hosts,
            is_authorized,
            signal_turn,
            turns,
        })
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: if cfg!(feature = "full-tests") { 10_000 } else { 1_000 },
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    fn success_needs_undisturbed_commands(scenario in scenarios()) {
        let run = simulate(&scenario);
        if !run.has_succeeded() {
            return Ok(());
        }

        prop_assert!(run.has_started);
        prop_assert!(run.hosts.iter().all(|host| matches!(host.met_fate, None | Some(Fate::Success))));
        if scenario.kind == RankLayout::Mpi {
            prop_assert!(run.hosts[0].met_fate == Some(Fate::Success) && !run.was_signalled_before_command_end);
        } else if scenario.signal_turn.is_none() {
            // Like a job on one host, copies that answer the user's signal with 0 keep that status.
            prop_assert!(run.hosts.iter().all(|host| host.met_fate == Some(Fate::Success)));
        }
    }

    #[test]
    fn undisturbed_job_succeeds(mut scenario in scenarios()) {
        scenario.hosts.iter_mut().for_each(|(fate, _)| *fate = Fate::Success);
        let run = simulate(&Scenario { is_authorized: true, signal_turn: None, ..scenario });
        prop_assert!(run.has_succeeded(), "{:?}", run.outcome);
    }

    #[test]
    fn signal_before_the_start_wins(scenario in scenarios()) {
        let run = simulate(&scenario);
        if run.was_signalled_before_ready {
            prop_assert!(!run.has_started);
            prop_assert!(matches!(run.outcome, JobOutcome::Cancelled(Signal::SIGINT)), "{:?}", run.outcome);
        }
    }

    /// A command that answers the signal with a failure of its own keeps that status, as on one host.
    #[test]
    fn signal_wins_over_what_it_does_to_mpi(scenario in scenarios()) {
        let stopped_end = scenario.hosts[0].1.clone();
        let run = simulate(&Scenario { kind: RankLayout::Mpi, ..scenario });
        let is_ended_by_stop =
            run.hosts[0].met_fate.is_none() && matches!(stopped_end, JobEnd::Exited(0) | JobEnd::Signalled(SIGTERM));
        if run.has_started && run.was_signalled_before_command_end && is_ended_by_stop {
            prop_assert!(matches!(run.outcome, JobOutcome::Cancelled(Signal::SIGINT)), "{:?}", run.outcome);
        }
    }

    #[test]
    fn time_limit_wins_over_other_failures(scenario in scenarios()) {
        let run = simulate(&Scenario { signal_turn: None, ..scenario });
        let has_timed_out = matches!(run.outcome, JobOutcome::Ended(JobEnd::TimeLimit));
        prop_assert_eq!(has_timed_out, run.has_met(Fate::TimeLimit), "{:?}", run.outcome);
    }

    #[test]
    fn broken_login_can_be_retried(scenario in scenarios()) {
        let run = simulate(&Scenario { signal_turn: None, ..scenario });
        if run.has_met(Fate::BrokenLogin) {
            prop_assert!(!run.has_started && matches!(run.outcome, JobOutcome::Interrupted), "{:?}", run.outcome);
        }
    }
}

#[test]
fn interrupted_rank_is_not_retried_after_the_start() {
    let mut progress = RankProgress::new(RankLayout::Copies, 2);
    for event in [
        Event::Ready(Some(PORT), None),
        Event::Ready(None, None),
        Event::Authorized(PORT),
        Event::Finished(0, JobOutcome::Interrupted),
        Event::Finished(1, JobOutcome::Ended(JobEnd::Signalled(SIGTERM))),
    ] {
        progress.handle_event(event, &mut Vec::new());
    }

    assert!(progress.has_started());
    assert!(matches!(progress.into_outcomes()[0], (0, JobOutcome::Disconnected)));
}
