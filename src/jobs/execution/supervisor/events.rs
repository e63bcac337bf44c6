//! What the supervisor does when the caller, a signal or a child has news.

use std::thread;
use std::time::Duration;

use nix::sys::signal::Signal;
use nix::unistd::Pid;

use super::output::OUTPUT_CLOSE_TIMEOUT;
use super::phases::JobPhase;
use super::status::StopCause;
use super::{Supervisor, UNIT_SIGNAL_DELAY};
use crate::jobs::control::administrator;
use crate::jobs::execution::channel::Event;
use crate::jobs::execution::descendants::ProcessScope;
use crate::jobs::execution::ending::TIME_LIMIT_SIGNAL;
use crate::jobs::execution::{job_pipe, terminal};
use crate::jobs::frames::{CANCEL_SIGNAL, JobEnd, JobRole, SupervisorMessage, WorkerStopReason};
use crate::jobs::report::Intervention;
use crate::os::clock;

impl Supervisor {
    /// Handles at most one event.
    pub(super) fn handle_next_event(&mut self, timeout: Duration) {
        match self.events.recv_timeout(timeout) {
            Ok(Event::CallerAlive) => self.last_caller_frame_time = self.last_caller_frame_time.map(|_| clock::now()),
            Ok(Event::Disconnected) => self.last_caller_frame_time = None,
            Ok(Event::Stop(signal)) => self.stop_for_caller(signal),
            Ok(Event::Signal(TIME_LIMIT_SIGNAL)) => self.end_at_time_limit(),
            Ok(Event::Signal(CANCEL_SIGNAL)) => {
                if self.job_id().is_some_and(administrator::has_cancelled) {
                    self.note_intervention(Intervention::Administrator);
                } else {
                    self.warn("the job was cancelled".to_owned());
                }
                self.stop_job(Signal::SIGTERM);
            }
            Ok(Event::Signal(signal)) => {
                self.warn(format!("the job's supervisor received {signal}; ending the job"));
                // The first host of an MPI job must learn of this before `mpirun` exits.
                self.begin_mpi_stop(Signal::SIGTERM);
                thread::sleep(UNIT_SIGNAL_DELAY);
                // If systemd has signalled all processes, send no second TERM. It would end the processes that the job
                // has started to handle the first.
                if self.descendants.were_all_signalled() {
                    self.stop_processes(ProcessScope::All, Signal::SIGCONT);
                } else {
                    self.stop_job(Signal::SIGTERM);
                }
            }
            Ok(Event::Resize(size)) => {
                if let Some(master) = &self.terminal {
                    let _ = terminal::resize(master, size);
                }
            }
            Ok(Event::Withdraw(reason)) if self.phase == JobPhase::Running => self.stop_worker_gracefully(reason),
            Ok(Event::Mpi(event)) => match self.mpi_server.as_mut().map(|server| server.handle_event(event)) {
                Some(Ok(Some(command))) => self.report(SupervisorMessage::HelperCommand(command)),
                Some(Err(reason)) => self.end_after_mpi_failure(reason),
                Some(Ok(None)) | None => {}
            },
            Ok(Event::StopStep(step)) => {
                if let JobPhase::StoppingMpi(stop) = &mut self.phase {
                    stop.common_step = Some(step);
                }
            }
            Ok(Event::IdleTimeout) => self.end_after_idle_timeout(),
            Ok(Event::OutputClosed) => self.open_output_count -= 1,
            Ok(Event::ChildEnded(pid, end)) => self.handle_exit(pid, end),
            Ok(Event::Start(_) | Event::Withdraw(_) | Event::ReportSent) | Err(_) => {}
        }

        self.stop_if_caller_is_gone();
    }

    /// MPI's helper has succeeded if nothing has stopped it before the caller.
    fn stop_for_caller(&mut self, signal: Signal) {
        if self.spec.runs_mpi_helper() && self.phase == JobPhase::Running {
            self.stop_cause = Some(StopCause::HelperDismissed);
        }
        self.stop_job(signal);
    }

    fn stop_if_caller_is_gone(&mut self) {
        if self.spec.detachment.is_some() {
            // The log has taken the caller's place, and never goes away.
            self.last_caller_frame_time = Some(clock::now());
        }
        self.last_caller_frame_time =
            self.last_caller_frame_time.filter(|time| clock::now().since(*time) < self.spec.lost_after);
        if self.last_caller_frame_time.is_none()
            && !matches!(self.phase, JobPhase::StoppingMpi(_) | JobPhase::Stopping { .. })
        {
            if self.spec.is_shell() {
                // Closing the terminal hangs the shell up, as under ssh, and spares what was started with nohup.
                self.phase = JobPhase::Done;
            } else {
                self.stop_job(Signal::SIGTERM);
            }
        }
    }

    /// If the command has ended by itself, the other processes of a worker or a failed rank are stopped at once. A
    /// failed job on one host, and the command of an MPI job, first gets a second for its output to close.
    fn handle_exit(&mut self, child: Pid, end: JobEnd) {
        if matches!(self.phase, JobPhase::Retiring { pid, .. } if pid == child) {
            if let JobEnd::Exited(code @ 1..) = end {
                self.warn(format!("--retire exited with status {code}"));
            }
            return self.stop_processes(ProcessScope::All, Signal::SIGTERM);
        }
        if child != self.pid {
            return;
        }

        if let Some(job) = self.recent_job.take()
            && self.phase == JobPhase::Running
        {
            job.finish(&end);
        }
        if self.phase == JobPhase::Running {
            self.check_for_oom_kill(&end);
        }

        let has_failed = end != JobEnd::Exited(0) && !self.spec.is_shell();
        self.end = Some(end);
        self.next_writer_scan = Some(clock::now().after(OUTPUT_CLOSE_TIMEOUT));
        job_pipe::report_command_end();

        match self.spec.role {
            _ if self.phase != JobPhase::Running => {}
            JobRole::Single if has_failed => self.wait_for_output_to_close(),
            JobRole::Rank { .. } if self.spec.runs_mpi_helper() => self.stop_job(Signal::SIGTERM),
            JobRole::Rank { .. } if self.spec.mpi.is_some() => self.wait_for_output_to_close(),
            JobRole::Single if self.terminal.is_some() => self.phase = JobPhase::Done,
            JobRole::Rank { .. } if has_failed => self.stop_processes(ProcessScope::All, Signal::SIGTERM),
            JobRole::Worker { .. } => self.stop_processes(ProcessScope::All, Signal::SIGTERM),
            JobRole::Single | JobRole::Rank { .. } => {}
        }
    }

    /// Does nothing if the job is already ending for another reason.
    fn end_after_mpi_failure(&mut self, reason: String) {
        if self.phase == JobPhase::Running {
            self.stop_cause = Some(StopCause::MpiFailure(reason));
            self.stop_job(Signal::SIGTERM);
        }
    }

    /// Does nothing if the job is already ending for another reason.
    fn end_at_time_limit(&mut self) {
        if self.phase != JobPhase::Running {
            return;
        }

        self.stop_cause = Some(StopCause::TimeLimit);
        if matches!(self.spec.role, JobRole::Worker { .. }) {
            self.stop_worker_gracefully(WorkerStopReason::TimeLimit);
        } else {
            self.stop_job(Signal::SIGTERM);
        }
    }
}
