//! Ends all processes of a job that is cancelled or has reached its time limit.
//!
//! This runs in the *holder*, the process that renews the job's reservation. The job's first process, the *leader*, is
//! either a supervisor or the user's shell.

use std::collections::BTreeSet;
use std::thread;
use std::time::Duration;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use super::holder::{JobKind, JobTerminationConfig, LeaderKind};
use super::job_pipe;
use super::processes::JobProcesses;
use crate::os::clock;
use crate::os::process::identity::ProcessIdentity;

/// Tells a supervisor that its job has reached the time limit.
pub(super) const TIME_LIMIT_SIGNAL: Signal = Signal::SIGALRM;

/// Tells a supervisor that the job's GPUs have been idle for `ssh.gpu_idle_timeout` since its command ended.
pub(super) const IDLE_TIMEOUT_SIGNAL: Signal = Signal::SIGUSR2;

const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Time for killed processes to end. Those of root, or in a hung file system, never do.
pub(super) const KILL_TIMEOUT: Duration = Duration::from_secs(3);

/// Sends `TERM` to the job's processes, and `KILL` after the grace period. A supervisor that is still running does that
/// itself on `supervisor_signal`, so that it can report the end. `keep_holding` is called during the wait.
///
/// Returns whether it signalled any process other than a supervisor.
pub(super) fn end_job(
    job: &JobProcesses,
    leader: ProcessIdentity,
    JobTerminationConfig { kind, leader_kind, grace, .. }: JobTerminationConfig,
    supervisor_signal: Signal,
    mut keep_holding: impl FnMut(),
) -> bool {
    let mut wait_while = |timeout: Duration, condition: &mut dyn FnMut() -> bool| {
        let deadline = clock::now().after(timeout);
        while condition() && clock::now() < deadline {
            keep_holding();
            thread::sleep(POLL_INTERVAL);
        }
    };

    let is_supervised = leader_kind == LeaderKind::Supervisor;
    if is_supervised {
        signal(leader, supervisor_signal);
        // Give the supervisor two grace periods, because MPI's ranks and a `--retire` command have their own.
        // It closes the job's pipe when it has finished, and then waits for the release of the GPUs.
        let is_pipe_open = || !job_pipe::wait_until_closed(Duration::ZERO);
        wait_while(grace * 2 + KILL_TIMEOUT, &mut || leader.is_running() && is_pipe_open());
    }

    let mut known_processes = BTreeSet::from([leader]);
    let mut find_remaining = || -> Vec<ProcessIdentity> {
        // One pass can miss a process that forks and exits while the pass runs.
        known_processes = job.find_with_descendants(&known_processes);
        known_processes = job.find_with_descendants(&known_processes);

        // A supervisor may still be delivering output to a slow reader.
        known_processes.iter().copied().filter(|process| !is_supervised || *process != leader).collect()
    };

    // `CONT` wakes stopped processes, which could not handle `TERM` otherwise.
    let has_signalled = signal_all(&find_remaining(), &[Signal::SIGTERM, Signal::SIGCONT]);
    if kind == JobKind::Login && !is_supervised {
        // An interactive shell ignores TERM.
        signal(leader, Signal::SIGHUP);
    }

    wait_while(grace, &mut || !find_remaining().is_empty());
    wait_while(KILL_TIMEOUT, &mut || signal_all(&find_remaining(), &[Signal::SIGKILL]));
    has_signalled
}

/// Returns whether there were any processes.
fn signal_all(processes: &[ProcessIdentity], signals: &[Signal]) -> bool {
    for process in processes {
        signals.iter().for_each(|number| signal(*process, *number));
    }
    !processes.is_empty()
}

/// Errors are ignored, because the process may end at any time.
pub(super) fn signal(process: ProcessIdentity, signal: Signal) {
    if process.is_running() {
        let _ = kill(Pid::from_raw(process.pid.cast_signed()), signal);
    }
}
