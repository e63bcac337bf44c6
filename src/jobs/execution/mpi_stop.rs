//! Stops MPI before the rest of its job, so that the ranks and the script each have a grace period. Open MPI kills the
//! ranks within two seconds if `mpirun` or one of its daemons gets `TERM`.
//!
//! 1. The first host suspends the processes above `mpirun`. Ranks that save their state may exit with 0, and the
//!    script would then run its next line. `TERM` would prevent that too, but `timeout` passes it on to `mpirun`, and a
//!    shell would run its traps while the ranks are still writing.
//! 2. Each host reports its [`StopStep`] to the caller, which answers when all hosts have reached one.
//! 3. The ranks get `TERM`, or the signal that the caller has forwarded. If no host has a rank, `mpirun` and the daemons
//!    get `TERM` instead.
//! 4. When MPI has ended on this host, or after `--grace`, the supervisor stops the other processes as in any job.

use std::time::Duration;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use procfs::process::Stat;

use super::descendants::{Descendants, ProcessScope};
use super::mpi_processes::is_launcher;
use crate::jobs::frames::JobSpec;
use crate::jobs::mpi::StopStep;
use crate::launch::ssh::command::EXIT_SSH_FAILED;
use crate::model::Timestamp;
use crate::os::clock;

/// The longest wait for the caller's answer. A silent host must not keep the ranks from being stopped.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);

/// Time for MPI to end once no host has a rank. If it was stopped during its start, it may wait forever for a daemon.
const MPI_EXIT_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct MpiStop {
    stage: Stage,
    rank_signal: Signal,
    grace: Duration,
    /// A job on one host may have no caller, so it answers itself.
    is_only_host: bool,
    pub own_step: StopStep,
    /// The least step of all hosts, with which the caller answers.
    pub common_step: Option<StopStep>,
    /// The status with which the agents must exit, once it is known. A success keeps MPI from killing the ranks, and a
    /// failure makes Open MPI 5 give up its start.
    pub agent_status: Option<i32>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    AwaitingAnswer {
        deadline: Timestamp,
    },
    /// The ranks are signalled once, as soon as this host has any. MPI may still be starting them.
    AwaitingEnd {
        kill_at: Timestamp,
        has_signalled_ranks: bool,
    },
}

pub(super) enum MpiStopProgress {
    Waiting,
    /// MPI's processes have used up their time.
    Overdue,
    Finished,
}

impl MpiStop {
    /// Takes the first step, unless MPI is not running on this host.
    pub fn begin(spec: &JobSpec, descendants: &Descendants, rank_signal: Signal) -> Option<Self> {
        if spec.runs_mpi_helper() {
            if !descendants.is_running(ProcessScope::Mpi) {
                return None;
            }
        } else if descendants.has_process(is_launcher) {
            suspend_scripts(&descendants.running_processes_in_scope(ProcessScope::All));
        } else {
            // A program that was started without `mpirun` may have a daemon too, but must itself get the signal.
            return None;
        }

        let own_step = if descendants.is_running(ProcessScope::Ranks) { StopStep::Begun } else { StopStep::RanksEnded };
        Some(Self {
            stage: Stage::AwaitingAnswer { deadline: clock::now().after(ANSWER_TIMEOUT) },
            rank_signal,
            grace: spec.grace,
            is_only_host: spec.mpi.as_ref().is_some_and(|layout| layout.hosts.len() == 1),
            own_step,
            common_step: None,
            agent_status: None,
        })
    }

    pub fn advance(&mut self, now: Timestamp, descendants: &Descendants) -> MpiStopProgress {
        let has_ranks = descendants.is_running(ProcessScope::Ranks);
        if !has_ranks {
            self.own_step = StopStep::RanksEnded;
        }
        if self.is_only_host {
            self.common_step = Some(self.own_step);
        }
        if !descendants.is_running(ProcessScope::Mpi) {
            return MpiStopProgress::Finished;
        }

        let have_all_ranks_ended = self.common_step == Some(StopStep::RanksEnded);
        if let Stage::AwaitingAnswer { deadline } = self.stage
            && (self.common_step.is_some() || deadline <= now)
        {
            if have_all_ranks_ended {
                descendants.signal_and_continue(ProcessScope::Mpi, Signal::SIGTERM);
            }
            self.agent_status = Some(if have_all_ranks_ended { EXIT_SSH_FAILED } else { 0 });
            self.stage = Stage::AwaitingEnd { kill_at: now.after(self.grace), has_signalled_ranks: false };
        }
        let Stage::AwaitingEnd { kill_at, has_signalled_ranks } = &mut self.stage else {
            return MpiStopProgress::Waiting;
        };

        if !has_ranks {
            // Open MPI 4 sleeps for seconds between its own signals, even if no rank is left. `CHLD` wakes it.
            descendants.signal(ProcessScope::Mpi, Signal::SIGCHLD);
        } else if !*has_signalled_ranks {
            *has_signalled_ranks = true;
            descendants.signal_and_continue(ProcessScope::Ranks, self.rank_signal);
        }

        if have_all_ranks_ended {
            *kill_at = now.after(MPI_EXIT_TIMEOUT).min(*kill_at);
        }
        if *kill_at <= now { MpiStopProgress::Overdue } else { MpiStopProgress::Waiting }
    }
}

/// Suspends the ancestors of each `mpirun`. Parents go first, so that none can react to the suspension of its child.
fn suspend_scripts(processes: &[Stat]) {
    let parent_of = |child: &Stat| processes.iter().find(|process| process.pid == child.ppid);

    for launcher in processes.iter().filter(|process| is_launcher(process)) {
        let ancestors: Vec<&Stat> = std::iter::successors(parent_of(launcher), |process| parent_of(process)).collect();
        // A child that `mpirun` has just forked looks like another `mpirun`.
        for script in ancestors.into_iter().rev().take_while(|process| !is_launcher(process)) {
            // The process may end at any time.
            let _ = kill(Pid::from_raw(script.pid), Signal::SIGSTOP);
        }
    }
}
