//! Stops an MPI job in steps, so that its ranks can use the whole grace period. Open MPI kills them within two seconds
//! if `mpirun` or one of its daemons gets `TERM`.
//!
//! 1. The first host suspends the processes above `mpirun`. Ranks that save their state may exit with 0, and the
//!    script would then run its next line. `TERM` would prevent that too, but `timeout` passes it on to `mpirun`, and a
//!    shell would run its traps while the ranks are still writing.
//! 2. When all hosts have begun, the ranks get `TERM`, or the signal that the caller has forwarded.
//! 3. When no host has a rank left, the supervisor stops the other processes as in any job.
//!
//! Each supervisor reports its [`StopStep`]s to the caller, which answers when all hosts have reached one.

use std::fs;
use std::time::Duration;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use procfs::process::Stat;

use super::descendants::{Descendants, ProcessScope};
use super::processes::has_env_variable;
use crate::jobs::frames::JobSpec;
use crate::jobs::mpi::StopStep;
use crate::model::Timestamp;
use crate::os::clock;

/// How the executables behind `mpirun` and `mpiexec` begin, in Open MPI 4, Open MPI 5 and MPICH.
const LAUNCHERS: [&str; 3] = ["orterun", "prte", "mpiexec.hydra"];

/// Open MPI and MPICH give these to each rank.
const RANK_VARS: [&str; 2] = ["PMIX_RANK", "PMI_RANK"];

/// The longest wait for the other hosts to begin. A silent host must not use up the ranks' time.
const BEGIN_TIMEOUT: Duration = Duration::from_secs(2);

/// Time for MPI to deliver the ranks' last output, and to end by itself. Open MPI 4 needs up to four seconds if a rank
/// was killed, and crashes if it gets `TERM` meanwhile. This must stay below the default `--grace`, or the remaining
/// processes would get `KILL` without a `TERM`.
const MPI_EXIT_TIMEOUT: Duration = Duration::from_millis(4500);

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct MpiStop {
    role: HostRole,
    stage: Stage,
    rank_signal: Signal,
    /// The last step that all other hosts have reached.
    pub step_of_other_hosts: Option<StopStep>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum HostRole {
    First,
    Other { helper: Pid },
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    AwaitingOtherHosts {
        deadline: Timestamp,
    },
    /// No rank has been signalled here yet. MPI may still be starting them.
    SeekingRanks {
        since: Timestamp,
    },
    AwaitingRanks {
        last_seen: Timestamp,
    },
    AwaitingOtherRanks,
}

pub(super) enum MpiStopProgress {
    Waiting,
    /// The caller must be told that this host has no rank left.
    RanksEnded,
    /// The remaining processes can be stopped.
    Finished,
}

impl MpiStop {
    /// Takes the first step, unless MPI is not running on this host. `command` is the job's first process.
    pub fn begin(spec: &JobSpec, command: Pid, descendants: &Descendants, rank_signal: Signal) -> Option<Self> {
        let has_other_hosts = spec.mpi.as_ref()?.hosts.len() > 1;
        let stop = Self {
            role: if spec.runs_mpi_helper() { HostRole::Other { helper: command } } else { HostRole::First },
            stage: Stage::AwaitingOtherHosts { deadline: clock::now().after(BEGIN_TIMEOUT) },
            rank_signal,
            step_of_other_hosts: if has_other_hosts { None } else { Some(StopStep::RanksEnded) },
        };
        if !stop.is_mpi_running(descendants) {
            return None;
        }

        if stop.role == HostRole::First {
            suspend_scripts(&descendants.running_processes_in_scope(ProcessScope::All));
        }
        Some(stop)
    }

    /// Without a caller, this host cannot learn of the others' ranks, and waits only for its own.
    pub fn advance(&mut self, now: Timestamp, descendants: &Descendants, has_caller: bool) -> MpiStopProgress {
        if !self.is_mpi_running(descendants) {
            return MpiStopProgress::Finished;
        }

        if let Stage::AwaitingOtherHosts { deadline } = self.stage
            && (self.step_of_other_hosts.is_some() || deadline <= now)
        {
            self.stage = Stage::SeekingRanks { since: now };
        }

        match self.stage {
            Stage::SeekingRanks { .. } if descendants.has_process(is_rank) => {
                for rank in descendants.running_processes_in_scope(ProcessScope::All).into_iter().filter(is_rank) {
                    signal(&rank, self.rank_signal);
                    signal(&rank, Signal::SIGCONT);
                }
                self.stage = Stage::AwaitingRanks { last_seen: now };
            }
            Stage::AwaitingRanks { .. } if descendants.has_process(is_rank) => {
                self.stage = Stage::AwaitingRanks { last_seen: now };
            }
            Stage::SeekingRanks { since } | Stage::AwaitingRanks { last_seen: since }
                if now.since(since) >= MPI_EXIT_TIMEOUT =>
            {
                self.stage = Stage::AwaitingOtherRanks;
                return MpiStopProgress::RanksEnded;
            }
            Stage::AwaitingOtherRanks if self.step_of_other_hosts == Some(StopStep::RanksEnded) || !has_caller => {
                return MpiStopProgress::Finished;
            }
            _ => {}
        }
        MpiStopProgress::Waiting
    }

    fn is_mpi_running(&self, descendants: &Descendants) -> bool {
        match self.role {
            HostRole::First => descendants.has_process(is_launcher),
            HostRole::Other { helper } => descendants.has_process(|process| process.pid != helper.as_raw()),
        }
    }
}

/// Suspends the ancestors of each `mpirun`. Parents go first, so that none can react to the suspension of its child.
fn suspend_scripts(processes: &[Stat]) {
    let parent_of = |child: &Stat| processes.iter().find(|process| process.pid == child.ppid);

    for launcher in processes.iter().filter(|process| is_launcher(process)) {
        let ancestors: Vec<&Stat> = std::iter::successors(parent_of(launcher), |process| parent_of(process)).collect();
        // A child that `mpirun` has just forked looks like another `mpirun`.
        for script in ancestors.into_iter().rev().take_while(|process| !is_launcher(process)) {
            signal(script, Signal::SIGSTOP);
        }
    }
}

/// The executable decides, because a user's script may be named after `mpirun`.
fn is_launcher(process: &Stat) -> bool {
    let executable = fs::read_link(format!("/proc/{}/exe", process.pid)).unwrap_or_default();
    let name = executable.file_name().unwrap_or_default().to_string_lossy();
    LAUNCHERS.iter().any(|launcher| name.starts_with(launcher))
}

fn is_rank(process: &Stat) -> bool {
    has_env_variable(process.pid, &RANK_VARS)
}

/// Errors are ignored, because the process may end at any time.
fn signal(process: &Stat, signal: Signal) {
    let _ = kill(Pid::from_raw(process.pid), signal);
}
