//! The phases in which a job ends, and the signals that its processes get in each.

use nix::sys::signal::Signal;
use nix::unistd::Pid;

use super::Supervisor;
use super::output::{OUTPUT_CLOSE_TIMEOUT, OUTPUT_WRITERS_SCAN_INTERVAL};
use super::status::StopCause;
use crate::jobs::execution::descendants::ProcessScope;
use crate::jobs::execution::ending::KILL_TIMEOUT;
use crate::jobs::execution::mpi_processes::is_launcher;
use crate::jobs::execution::mpi_stop::{MpiStop, MpiStopProgress};
use crate::jobs::execution::{channel, containers};
use crate::jobs::frames::{Detachment, JobEnd, SupervisorMessage};
use crate::jobs::mpi::StopStep;
use crate::jobs::report::CONTAINER_WARNING;
use crate::model::Timestamp;
use crate::os::clock;

const MISSING_WAIT_MESSAGE: &str =
    "the script ended while mpirun was still running, so the ranks were stopped; add 'wait' at the script's end";

/// A success normally goes from `Running` straight to `Done`. If processes must be ended, the job passes through
/// `Stopping`, possibly after `Closing`, `Retiring` or `StoppingMpi`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum JobPhase {
    /// The command is running, or has ended and left processes that still write to its output.
    Running,
    /// The command has failed, or is that of an MPI job and has ended. At the deadline, the processes that still have its
    /// output open are stopped. A slow reader postpones the deadline until the relayed bytes reach `output_limit`.
    Closing {
        deadline: Timestamp,
        output_limit: usize,
    },
    /// The `--retire` command is running.
    Retiring {
        pid: Pid,
        deadline: Timestamp,
    },
    /// MPI is being stopped before the other processes.
    StoppingMpi(MpiStop),
    Stopping {
        scope: ProcessScope,
        kill_at: Timestamp,
    },
    /// Any remaining processes are left running.
    Done,
}

impl Supervisor {
    pub(super) fn advance_phase(&mut self, now: Timestamp) {
        match self.phase {
            JobPhase::Closing { .. } if self.open_output_count == 0 && !self.may_have_abandoned_mpirun() => {
                if self.must_end_all_processes() {
                    self.stop_processes(ProcessScope::All, Signal::SIGTERM);
                } else {
                    self.phase = JobPhase::Done;
                }
            }
            JobPhase::Running if self.end.is_some() && self.open_output_count == 0 => self.phase = JobPhase::Done,
            JobPhase::Running if self.next_writer_scan.is_some_and(|time| time <= now) => {
                self.next_writer_scan = Some(now.after(OUTPUT_WRITERS_SCAN_INTERVAL));
                self.report_output_writers();
            }
            JobPhase::Closing { output_limit, .. }
                if channel::is_output_blocked() && channel::relayed_bytes() < output_limit =>
            {
                self.phase = JobPhase::Closing { deadline: now.after(OUTPUT_CLOSE_TIMEOUT), output_limit };
            }
            JobPhase::Closing { deadline, .. } if deadline <= now => self.stop_leftover_processes(),
            JobPhase::Retiring { deadline, .. } if deadline <= now => {
                self.warn(format!("--retire did not finish within {:?} (--grace)", self.spec.grace));
                self.stop_processes(ProcessScope::All, Signal::SIGTERM);
            }
            JobPhase::StoppingMpi(stop) => self.advance_mpi_stop(stop, now),
            JobPhase::Stopping { scope, .. } if self.end.is_some() && !self.descendants.is_running(scope) => {
                self.phase = JobPhase::Done;
            }
            JobPhase::Stopping { kill_at, .. } if self.end.is_some() && kill_at.after(KILL_TIMEOUT) <= now => {
                self.warn("some of the job's processes cannot be killed".to_owned());
                self.phase = JobPhase::Done;
            }
            JobPhase::Stopping { scope, kill_at } if kill_at <= now => self.kill_processes(scope),
            _ => {}
        }
    }

    /// Ends the phase `Closing` at its deadline.
    fn stop_leftover_processes(&mut self) {
        if self.may_have_abandoned_mpirun() && self.descendants.has_process(is_launcher) {
            self.stop_cause = Some(StopCause::MpiFailure(MISSING_WAIT_MESSAGE.to_owned()));
            return self.stop_job(Signal::SIGTERM);
        }

        if let Some(names) = self.descendants.name_output_writers() {
            let result = if self.end == Some(JobEnd::Exited(0)) { "has finished" } else { "failed" };
            self.warn(format!("the command {result}; ending {names}, which still had its output open"));
        }
        let scope = if self.must_end_all_processes() { ProcessScope::All } else { ProcessScope::OutputWriters };
        self.stop_processes(scope, Signal::SIGTERM);
    }

    /// Whether the script of an MPI job has succeeded and left a process. Any process counts, because a final
    /// `nohup mpirun &` has not become `mpirun` yet when the script ends.
    fn may_have_abandoned_mpirun(&self) -> bool {
        self.spec.mpi.is_some() && self.end == Some(JobEnd::Exited(0)) && self.descendants.is_running(ProcessScope::All)
    }

    fn advance_mpi_stop(&mut self, mut stop: MpiStop, now: Timestamp) {
        let reported_step = stop.own_step;
        let progress = stop.advance(now, &self.descendants);
        if stop.own_step != reported_step {
            self.report(SupervisorMessage::StopStep(stop.own_step));
        }
        if let (Some(server), Some(status)) = (&mut self.mpi_server, stop.agent_status) {
            server.release_agents(status);
        }

        match progress {
            MpiStopProgress::Waiting => {
                self.phase = JobPhase::StoppingMpi(stop);
                return;
            }
            MpiStopProgress::Overdue => {
                if self.descendants.is_running(ProcessScope::Ranks) {
                    self.warn(format!(
                        "killing the ranks that are still running after {:?} (--grace)",
                        self.spec.grace
                    ));
                }
                self.kill_processes(ProcessScope::Mpi);
            }
            MpiStopProgress::Finished => {}
        }
        // This is never `INT`, after which bash runs its next line if `mpirun` has exited by itself.
        self.stop_processes(ProcessScope::All, Signal::SIGTERM);
    }

    /// Whether no process may outlast the phase `Closing`: a retry would wait for it, or it may be a rank of MPI.
    fn must_end_all_processes(&self) -> bool {
        let has_retries_left =
            matches!(&self.spec.detachment, Some(Detachment::Job { record, .. }) if record.has_retries_left());
        has_retries_left || self.spec.mpi.is_some()
    }

    /// Stops all processes, in steps if MPI is running.
    pub(super) fn stop_job(&mut self, signal: Signal) {
        self.begin_mpi_stop(signal);
        match self.phase {
            JobPhase::StoppingMpi(_) => {}
            // The hosts of an MPI job stop each other, and a second `TERM` would end what handles the first.
            JobPhase::Stopping { .. } if self.spec.mpi.is_some() && signal == Signal::SIGTERM => {}
            _ => self.stop_processes(ProcessScope::All, signal),
        }
    }

    /// Takes the first step in stopping a running MPI job, and tells the caller.
    pub(super) fn begin_mpi_stop(&mut self, signal: Signal) {
        if self.spec.mpi.is_none() || !matches!(self.phase, JobPhase::Running | JobPhase::Closing { .. }) {
            return;
        }

        let step = match MpiStop::begin(&self.spec, &self.descendants, signal) {
            Some(stop) => {
                self.phase = JobPhase::StoppingMpi(stop);
                stop.own_step
            }
            None => StopStep::RanksEnded,
        };
        self.report(SupervisorMessage::StopStep(step));
    }

    /// Sends `signal`. `KILL` follows after `--grace`, which a further call with the same scope does not extend.
    pub(super) fn stop_processes(&mut self, scope: ProcessScope, signal: Signal) {
        let kill_at = match self.phase {
            JobPhase::Done => return,
            JobPhase::Stopping { scope: current, kill_at } if current == scope => kill_at,
            _ => clock::now().after(self.spec.grace),
        };

        self.descendants.signal_and_continue(scope, signal);
        self.phase = JobPhase::Stopping { scope, kill_at };
    }

    fn kill_processes(&mut self, scope: ProcessScope) {
        let processes = self.descendants.running_processes_in_scope(scope);
        if !self.may_leave_container && processes.iter().any(|stat| containers::is_client(&stat.comm)) {
            self.may_leave_container = true;
            self.warn(CONTAINER_WARNING.to_owned());
        }
        self.descendants.signal(scope, Signal::SIGKILL);
    }
}
