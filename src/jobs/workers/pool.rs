//! Keeps the requested number of workers running for `peermon workers`, whose main loop passes each event to this pool.
//!
//! A failed worker delays the next one on its host. If the command itself seems to be at fault, all starts may pause.
//! The pool gives up after five such failures in a row. A hundred workers that fail together should count only once, so
//! failures are counted per *wave*: the workers started between two pauses.
//!
//! A worker is *withdrawn* if it is told to stop: by the pool, or by its host for a console user, drain or time limit.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::time::Duration;

use crossbeam::channel::Sender;
use nix::sys::signal::Signal;

use super::events::{LossReason, WorkerChange};
use super::refusals::LoginRefusals;
use super::search::{SearchResult, WorkerDemand};
use super::{Event, PoolConfig};
use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::cli::host_query::HostQuery;
use crate::jobs::caller::labelled::LabelledOutput;
use crate::jobs::caller::liveness::{HostMonitor, Liveness};
use crate::jobs::caller::remote::{JobHandle, JobNotice, JobOutcome};
use crate::jobs::caller::status::{JobStatus, io_error_mapper, print_notice};
use crate::jobs::find_daemon::DaemonLocator;
use crate::jobs::frames::{JobEnd, JobRole, WorkerStopReason};
use crate::launch::reserve::ReservationRequester;
use crate::launch::reserve::attempts::Connection;
use crate::launch::ssh::command::EXIT_SSH_FAILED;
use crate::model::{HostView, NodeId, Timestamp};
use crate::os::{clock, threads};
use crate::scheduler::dispatch::start_policy::{NextStep, StartFailure, StartMode, StartPolicy};
use crate::scheduler::dispatch::waves::{FAILED_WAVES_MAX, STABLE_WORKER_RUNTIME_MIN, Waves};

/// A host that withdrew its worker is left alone for this long, while gossip catches up.
const HOST_DELAY_AFTER_WITHDRAWAL: Duration = Duration::from_secs(10);

#[derive(Clone)]
struct Worker {
    id: String,
    host: HostView,
    job: JobHandle,
    wave: u64,
    /// When its command started.
    joined_at: Option<Timestamp>,
    withdrawal_reason: Option<WorkerStopReason>,
}

impl Worker {
    fn is_stable(&self) -> bool {
        self.joined_at.is_some_and(|joined_at| clock::now().since(joined_at) >= STABLE_WORKER_RUNTIME_MIN)
    }
}

pub(super) struct Pool<'a> {
    config: PoolConfig,
    query: HostQuery,
    events: Sender<Event>,
    console: &'a Console,
    /// By serial number, and so oldest first.
    workers: BTreeMap<u64, Worker>,
    worker_number: u64,
    waves: Waves,
    /// The hosts on which the command has started at some time.
    used_hosts: BTreeSet<NodeId>,
    /// The hosts whose login has failed. Once the command has started somewhere, they are retried occasionally.
    login_refusals: LoginRefusals,
    /// Counts each host's failures, and excludes the host for a while.
    start_policy: StartPolicy,
    monitor: HostMonitor,
    /// Set once the pool is shutting down.
    result: Option<JobStatus>,
}

impl<'a> Pool<'a> {
    pub fn new(config: PoolConfig, query: HostQuery, events: Sender<Event>, console: &'a Console) -> Self {
        Self {
            config,
            monitor: HostMonitor::new(query.clone()),
            query,
            events,
            console,
            workers: BTreeMap::new(),
            worker_number: 0,
            waves: Waves::default(),
            used_hosts: BTreeSet::new(),
            login_refusals: LoginRefusals::default(),
            start_policy: StartPolicy::new(StartMode::Workers),
            result: None,
        }
    }

    pub fn worker_demand(&self) -> WorkerDemand {
        let occupied_host_ids = self.workers.values().map(|worker| worker.host.id).collect();
        // After too many refusals, only the logins that are under way may finish.
        let has_too_many_refused_logins = self.used_hosts.is_empty() && self.start_policy.has_too_many_failed_logins();
        WorkerDemand {
            wanted_workers: if has_too_many_refused_logins { 0 } else { self.config.worker_count },
            active_workers: self.active_workers().len(),
            occupied_hosts: occupied_host_ids,
            waves: self.waves.clone(),
            start_policy: self.start_policy.clone(),
            login_refusals: self.login_refusals.clone(),
            has_any_worker_started: !self.used_hosts.is_empty(),
        }
    }

    /// Returns the result once the pool has shut down.
    pub fn handle_event(&mut self, event: Event) -> Option<JobStatus> {
        match event {
            Event::SearchDone(SearchResult::Host(found)) => {
                let (connection, mut requester) = *found;
                // The search worked from an earlier copy of this state, so check again that the host is wanted. If it
                // is not, release its reservation.
                if self.active_workers().len() >= self.config.worker_count
                    || !self.waves.may_start(clock::now())
                    || self.start_policy.is_excluded(clock::now(), connection.host.id)
                    || !self.login_refusals.may_ask(clock::now(), connection.host.id)
                {
                    requester.release(&self.query, |_| true);
                } else if let Err(error) = self.start_worker(connection, requester) {
                    self.shut_down(io_error_mapper("start ssh")(error).into());
                }
            }
            Event::SearchDone(SearchResult::Refused(failure)) => {
                self.shut_down(JobStatus { code: EXIT_SSH_FAILED, failure: Some(failure) });
            }
            Event::SearchDone(SearchResult::Failed(failure)) => self.shut_down(failure.into()),
            Event::Notice(worker_number, notice) => self.handle_notice(worker_number, &notice),
            Event::Finished(worker_number, outcome, stderr_lines) => {
                self.handle_worker_end(worker_number, outcome, &stderr_lines)
            }
            Event::Scale(count) if self.result.is_none() => self.set_worker_count(count),
            Event::Shutdown(code) => self.shut_down(code.into()),
            Event::SearchDone(SearchResult::NotNeeded) | Event::Scale(_) => {}
        }

        let has_no_worker_started = self.used_hosts.is_empty() && self.workers.is_empty();
        if has_no_worker_started && self.start_policy.has_too_many_failed_logins() {
            self.shut_down(JobStatus { code: EXIT_SSH_FAILED, failure: self.login_refusals.any_failure().cloned() });
        }
        if self.workers.is_empty() { self.result.take() } else { None }
    }

    /// The workers that are not leaving.
    fn active_workers(&self) -> Vec<u64> {
        self.workers
            .iter()
            .filter(|(_, worker)| worker.withdrawal_reason.is_none())
            .map(|(worker_number, _)| *worker_number)
            .collect()
    }

    fn start_worker(&mut self, connection: Connection, mut requester: ReservationRequester) -> io::Result<()> {
        self.worker_number += 1;
        let worker_number = self.worker_number;
        let query = self.query.clone();
        let events = self.events.clone();
        let id = format!("{}-{worker_number}", connection.host.name);
        let host = connection.host.clone();
        self.login_refusals.record_attempt(clock::now(), host.id);

        let role = JobRole::Worker {
            daemon: DaemonLocator::new(host.id, &query.daemon),
            retire: self.config.retire_command.clone(),
        };
        let mut placed_job = self.config.plan.assign_job_to_host(requester.job_id(), connection, role);
        placed_job.spec.variables.extend([
            ("PEERMON_WORKER".into(), id.as_str().into()),
            ("PEERMON_WORKER_HOST".into(), host.name.as_str().into()),
            ("PEERMON_WORKER_ADDRESS".into(), host.address.to_string().into()),
        ]);

        let output = LabelledOutput::new(&host.name, self.config.should_print_json);
        let job = placed_job.start(output.streams(false))?;
        let worker = Worker {
            id,
            host,
            job: job.handle(),
            wave: self.waves.current(),
            joined_at: None,
            withdrawal_reason: None,
        };
        self.workers.insert(worker_number, worker);

        threads::spawn(move || {
            let outcome = job.wait(|notice| {
                let _ = events.send(Event::Notice(worker_number, notice));
            });
            let outcome = output.finish().map_or_else(JobOutcome::StreamFailed, |()| outcome);
            requester.release(&query, |_| true);
            // The pool may have ended.
            let _ = events.send(Event::Finished(worker_number, outcome, output.last_stderr_lines()));
        });
        Ok(())
    }

    fn handle_notice(&mut self, worker_number: u64, notice: &JobNotice) {
        let Some(worker) = self.workers.get_mut(&worker_number) else { return };
        match notice {
            JobNotice::Started if worker.withdrawal_reason.is_none() => {
                worker.joined_at = Some(clock::now());
                self.used_hosts.insert(worker.host.id);
                self.start_policy.record_start(worker.host.id);
                self.login_refusals.record_success(clock::now(), worker.host.id);
                let worker = worker.clone();
                self.print_worker_change(&worker, WorkerChange::Joined);
            }
            JobNotice::Leaving(reason) => self.mark_leaving(worker_number, *reason),
            JobNotice::HeartbeatOverdue => {
                if self.monitor.host_liveness(worker.host.id, worker.joined_at.unwrap_or_else(clock::now))
                    != Liveness::Up
                {
                    worker.job.report_host_down();
                }
            }
            _ => print_notice(notice, &worker.host.name, &self.config.plan.spec, self.console),
        }
    }

    fn handle_worker_end(&mut self, worker_number: u64, outcome: JobOutcome, stderr_lines: &[String]) {
        // A worker that has run for a minute shows that the command works, which resets the failed waves.
        if self.workers.values().any(Worker::is_stable) {
            self.waves.record_command_success();
        }

        let Some(worker) = self.workers.remove(&worker_number) else { return };
        let now = clock::now();
        let host = worker.host.id;
        if worker.is_stable() {
            self.start_policy.record_stable_worker(host);
        }

        match (outcome, worker.withdrawal_reason) {
            (outcome @ JobOutcome::StreamFailed(_), _) => {
                self.shut_down(JobStatus::from_outcome(outcome, &worker.host.name, &self.config.plan.spec));
                self.print_worker_change(&worker, WorkerChange::Left(WorkerStopReason::Shutdown));
            }
            (JobOutcome::HostDown, _) => self.handle_lost_worker(&worker, LossReason::Down),
            (JobOutcome::TimedOut, _) if worker.joined_at.is_some() => {
                self.handle_lost_worker(&worker, LossReason::Timeout)
            }
            (JobOutcome::Disconnected, _) if worker.joined_at.is_some() => {
                self.handle_lost_worker(&worker, LossReason::Disconnected)
            }
            // A withdrawn worker has not failed. `Declined` means that its host withdrew it before the start.
            (JobOutcome::Ended(JobEnd::Declined(reason)), None) | (_, Some(reason)) => {
                // `CheckOtherHosts` only excludes the host for the delay. The pool runs no checks.
                if matches!(reason, WorkerStopReason::Console | WorkerStopReason::Drained) {
                    self.start_policy.take_step(now, host, NextStep::CheckOtherHosts(HOST_DELAY_AFTER_WITHDRAWAL));
                }
                self.print_worker_change(&worker, WorkerChange::Left(reason));
            }
            (outcome, None) => self.handle_failed_worker(&worker, outcome, stderr_lines, now),
        }
    }

    /// Handles a worker that could not start, or that ended without being withdrawn.
    fn handle_failed_worker(&mut self, worker: &Worker, outcome: JobOutcome, stderr_lines: &[String], now: Timestamp) {
        let host = worker.host.id;
        // The command is at fault if it ran and ended. It is also at fault if a host that ran it before cannot use its
        // program or directory (`Rejected`), which has probably been removed. Anything else is the host's fault.
        let failure = StartFailure::of(&outcome);
        let is_host_fault = match failure {
            Some(failure) if failure.is_rejection() => !self.used_hosts.contains(&host),
            _ => !matches!(outcome, JobOutcome::Ended(JobEnd::Exited(_) | JobEnd::Signalled(_))),
        };
        // Count and classify the failure; the step's own pause is not applied. `true` allows a later attempt.
        let step = failure.map(|failure| self.start_policy.next_step(host, failure, true));

        let status = JobStatus::from_outcome(outcome, &worker.host.name, &self.config.plan.spec);
        match &status.failure {
            Some(failure) => self.console.warn(&failure.message),
            None => self.print_worker_change(worker, WorkerChange::Lost(LossReason::Exited(status.code))),
        }

        // Keep workers off this host for a pause that grows with its failures.
        self.start_policy.record_worker_failure(now, host, Duration::ZERO);
        // `step` is `None` if the command may have started.
        match step {
            Some(NextStep::Retry | NextStep::Wait | NextStep::Avoid(..)) => {}
            // The login has failed.
            Some(NextStep::Exclude | NextStep::Fail) => {
                if let Some(failure) = status.failure {
                    self.login_refusals.record_refusal(now, host, failure);
                }
            }
            // `CheckOtherHosts` means that the host or the command may be at fault. A host's fault counts towards
            // giving up only until the command has started somewhere.
            Some(NextStep::CheckOtherHosts(_)) | None if !is_host_fault || self.used_hosts.is_empty() => {
                self.record_command_failure_or_stop(worker.wave, status, stderr_lines)
            }
            Some(NextStep::CheckOtherHosts(_)) | None => {}
        }
    }

    /// Keeps new workers off the host until the lost one, which may still be running, must have ended.
    fn handle_lost_worker(&mut self, worker: &Worker, loss: LossReason) {
        self.start_policy.record_worker_failure(
            clock::now(),
            worker.host.id,
            self.config.plan.spec.lost_after + self.config.plan.spec.grace,
        );
        self.print_worker_change(worker, WorkerChange::Lost(loss));
    }

    /// Counts the failure against `wave`, unless that wave has already failed or a worker of an earlier one is still
    /// running. Shuts the pool down once too many waves have failed in a row.
    fn record_command_failure_or_stop(
        &mut self,
        wave: u64,
        JobStatus { code, failure }: JobStatus,
        stderr_lines: &[String],
    ) {
        let oldest_wave = self.workers.values().map(|worker| worker.wave).min();
        if !self.waves.record_command_failure(clock::now(), wave, oldest_wave) {
            return;
        }

        let mut failure = failure.unwrap_or_else(|| {
            let hint =
                "a worker must stay in the foreground; to run a command once on each host, use 'peermon run -n N'";
            Failure::new(
                Exit::Failed,
                format_args!("the command exited with status {code}"),
                if code == 0 { hint } else { "" },
            )
        });
        let stderr_lines: String = stderr_lines.iter().map(|line| format!("\n    {line}")).collect();
        failure.message = format!("giving up after {FAILED_WAVES_MAX} attempts: {}{stderr_lines}", failure.message);
        self.shut_down(JobStatus { code: code.max(1), failure: Some(failure) });
    }

    fn set_worker_count(&mut self, count: usize) {
        self.config.worker_count = count;
        let mut active_workers = self.active_workers();
        // Keep the oldest running workers, and withdraw those that are still starting first.
        active_workers.sort_by_key(|worker_number| self.workers[worker_number].joined_at.is_none());
        for worker_number in active_workers.into_iter().skip(count) {
            let worker = &self.workers[&worker_number];
            if worker.joined_at.is_some() {
                worker.job.request_worker_shutdown();
            } else {
                worker.job.stop(Signal::SIGTERM);
            }
            self.mark_leaving(worker_number, WorkerStopReason::Scaled);
        }
    }

    fn shut_down(&mut self, status: JobStatus) {
        if self.result.is_some() {
            return;
        }
        self.result = Some(status);
        self.config.worker_count = 0;

        // Stop all of them first, because printing can block.
        for worker in self.workers.values() {
            worker.job.stop(Signal::SIGTERM);
        }
        for worker_number in self.active_workers() {
            self.mark_leaving(worker_number, WorkerStopReason::Shutdown);
        }
    }

    fn mark_leaving(&mut self, worker_number: u64, reason: WorkerStopReason) {
        if let Some(worker) = self.workers.get_mut(&worker_number).filter(|worker| worker.withdrawal_reason.is_none()) {
            worker.withdrawal_reason = Some(reason);
            let worker = worker.clone();
            self.print_worker_change(&worker, WorkerChange::Leaving(reason));
        }
    }

    /// Prints nothing about a worker that never joined.
    fn print_worker_change(&mut self, worker: &Worker, change: WorkerChange) {
        if worker.joined_at.is_none() {
            return;
        }
        if !self.config.should_print_json {
            change.print_text(&worker.host, self.console);
        } else if let Err(failure) = change.print_json(&worker.id, &worker.host, self.console) {
            self.shut_down(failure.into());
        }
    }
}
