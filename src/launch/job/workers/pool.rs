//! The set of workers: starts them, withdraws them and decides what each ending means.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::mpsc::Sender;
use std::time::Duration;
use std::{io, thread};

use nix::sys::signal::Signal;

use super::backoff::{ATTEMPTS, Backoff, STABLE_AFTER};
use super::events::{Change, Loss};
use super::search::{Demand, Found};
use super::{Event, Plan};
use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::cli::host_query::Question;
use crate::client::Client;
use crate::launch::job::caller::labelled::LabelledOutput;
use crate::launch::job::caller::remote::{JobHandle, Notice, Outcome, RemoteJob, SILENCE_POLL};
use crate::launch::job::caller::status::{Status, cannot, print_notice};
use crate::launch::job::find_daemon::HostDaemon;
use crate::launch::job::frames::{JobEnd, Role, Withdrawal};
use crate::launch::job::target::takeover::Ticket;
use crate::launch::launcher::Connection;
use crate::launch::reserve::Reserver;
use crate::model::{HostView, NodeId, Timestamp};
use crate::os::clock;

/// A host that withdrew its worker is left alone for this long, while gossip catches up.
const GOSSIP_LAG: Duration = Duration::from_secs(10);

#[derive(Clone)]
struct Worker {
    id: String,
    host: HostView,
    job: JobHandle,
    wave: u64,
    /// When its command started.
    joined: Option<Timestamp>,
    leaving: Option<Withdrawal>,
}

impl Worker {
    fn is_stable(&self) -> bool {
        self.joined.is_some_and(|joined| clock::now().since(joined) >= STABLE_AFTER)
    }
}

pub(super) struct Pool<'a> {
    plan: Plan,
    question: Question,
    events: Sender<Event>,
    console: &'a Console,
    /// By serial number, and so oldest first.
    workers: BTreeMap<u64, Worker>,
    serial: u64,
    backoff: Backoff,
    /// The hosts on which the command has started at some time.
    started_on: BTreeSet<NodeId>,
    /// The hosts that gossip reports as down, and when the daemon was asked.
    down: Option<(BTreeSet<NodeId>, Timestamp)>,
    /// Set once the pool is shutting down.
    result: Option<Status>,
}

impl<'a> Pool<'a> {
    pub fn new(plan: Plan, question: Question, events: Sender<Event>, console: &'a Console) -> Self {
        let (workers, backoff) = (BTreeMap::new(), Backoff::default());
        Self {
            plan,
            question,
            events,
            console,
            workers,
            serial: 0,
            backoff,
            started_on: BTreeSet::new(),
            down: None,
            result: None,
        }
    }

    pub fn demand(&self) -> Demand {
        let occupied = self.workers.values().map(|worker| worker.host.id).collect();
        Demand { target: self.plan.count, active: self.active().len(), occupied, backoff: self.backoff.clone() }
    }

    /// Returns the result once the pool has shut down.
    pub fn handle(&mut self, event: Event) -> Option<Status> {
        match event {
            Event::Found(Found::Host(found)) => {
                let (connection, mut reserver) = *found;
                if self.active().len() >= self.plan.count || !self.backoff.allows(clock::now(), connection.host.id) {
                    return_grant(&self.question, &mut reserver);
                } else if let Err(error) = self.start(connection, reserver) {
                    self.shut_down(cannot("start ssh")(error).into());
                }
            }
            Event::Found(Found::Unreachable(host, why)) => {
                self.backoff.host_failed(clock::now(), host, Duration::ZERO);
                if self.started_on.is_empty() {
                    self.count_failure(self.backoff.wave(), why.into(), &[]);
                }
            }
            Event::Found(Found::Failed(why)) => self.shut_down(why.into()),
            Event::Notice(serial, notice) => self.notice(serial, &notice),
            Event::Over(serial, outcome, errors) => self.ended(serial, outcome, &errors),
            Event::Scale(count) if self.result.is_none() => self.scale(count),
            Event::Shutdown(code) => self.shut_down(code.into()),
            Event::Found(Found::NotNeeded) | Event::Scale(_) => {}
        }
        self.result.take_if(|_| self.workers.is_empty())
    }

    /// The workers that are not leaving.
    fn active(&self) -> Vec<u64> {
        self.workers.iter().filter(|(_, worker)| worker.leaving.is_none()).map(|(serial, _)| *serial).collect()
    }

    fn start(&mut self, Connection { host, grant, ssh }: Connection, mut reserver: Reserver) -> io::Result<()> {
        self.serial += 1;
        let (serial, question, events) = (self.serial, self.question.clone(), self.events.clone());
        let (id, mut spec) = (format!("{}-{serial}", host.name), self.plan.spec.clone());
        spec.ticket = grant.and_then(|grant| Ticket::new(host.id, grant, self.plan.gpus_by_uuid, &question.daemon));
        spec.role =
            Role::Worker { daemon: HostDaemon::new(host.id, &question.daemon), retire: self.plan.retire.clone() };
        spec.variables.extend([
            ("PEERMON_WORKER".into(), id.as_str().into()),
            ("PEERMON_WORKER_HOST".into(), host.name.as_str().into()),
            ("PEERMON_WORKER_ADDRESS".into(), host.address.to_string().into()),
        ]);
        let output = LabelledOutput::new(&host.name, self.plan.json);
        let job = RemoteJob::start(ssh, spec, output.streams(false))?;
        let worker = Worker { id, host, job: job.handle(), wave: self.backoff.wave(), joined: None, leaving: None };
        self.workers.insert(serial, worker);
        thread::spawn(move || {
            let outcome = job.wait(|notice| drop(events.send(Event::Notice(serial, notice))));
            let outcome = output.finish().map_or_else(Outcome::StreamFailed, |()| outcome);
            return_grant(&question, &mut reserver);
            let _ = events.send(Event::Over(serial, outcome, output.last_errors()));
        });
        Ok(())
    }

    fn notice(&mut self, serial: u64, notice: &Notice) {
        let Some(worker) = self.workers.get_mut(&serial) else { return };
        match notice {
            Notice::Started if worker.leaving.is_none() => {
                worker.joined = Some(clock::now());
                self.started_on.insert(worker.host.id);
                let worker = worker.clone();
                self.announce(&worker, Change::Joined);
            }
            Notice::Leaving(reason) => self.mark_leaving(serial, *reason),
            Notice::Overdue => {
                let (host, job) = (worker.host.id, worker.job.clone());
                if self.is_down(host) {
                    job.host_is_down();
                }
            }
            _ => print_notice(notice, &worker.host.name, &self.plan.spec, self.console),
        }
    }

    /// An unknown host is not down: the local daemon may have just restarted.
    fn is_down(&mut self, host: NodeId) -> bool {
        self.down.take_if(|(_, asked)| clock::now().since(*asked) >= SILENCE_POLL / 2);
        let (down, _) = self.down.get_or_insert_with(|| {
            let hosts = connect(&self.question)
                .and_then(|mut client| client.hosts().ok())
                .into_iter()
                .flat_map(|table| table.hosts);
            (hosts.filter(|host| !host.state.is_offered()).map(|host| host.id).collect(), clock::now())
        });
        down.contains(&host)
    }

    fn ended(&mut self, serial: u64, outcome: Outcome, errors: &[String]) {
        if self.workers.values().any(Worker::is_stable) {
            self.backoff.command_worked();
        }
        let Some(worker) = self.workers.remove(&serial) else { return };
        let (now, host) = (clock::now(), worker.host.id);
        if worker.is_stable() {
            self.backoff.host_worked(host);
        }
        match (outcome, worker.leaving) {
            (outcome @ Outcome::StreamFailed(_), _) => {
                self.shut_down(Status::of(outcome, &worker.host.name, &self.plan.spec));
                self.announce(&worker, Change::Left(Withdrawal::Shutdown));
            }
            (Outcome::HostDown, _) => self.lost(&worker, Loss::Down),
            (Outcome::TimedOut, _) if worker.joined.is_some() => self.lost(&worker, Loss::Timeout),
            (Outcome::Disconnected, _) if worker.joined.is_some() => self.lost(&worker, Loss::Disconnected),
            (Outcome::Ended(JobEnd::Declined(reason)), None) | (_, Some(reason)) => {
                if matches!(reason, Withdrawal::Console | Withdrawal::Drained) {
                    self.backoff.postpone(now, host, GOSSIP_LAG);
                }
                self.announce(&worker, Change::Left(reason));
            }
            (outcome, None) => {
                // Once the command has run somewhere, hosts that cannot be used are no reason to give up.
                let is_hosts_fault = match outcome {
                    Outcome::Ended(JobEnd::Exited(_) | JobEnd::Signalled(_)) => false,
                    // If it started here before, the files have been removed.
                    Outcome::Ended(JobEnd::NoDirectory(_) | JobEnd::NotFound | JobEnd::NotExecutable(_)) => {
                        !self.started_on.contains(&host)
                    }
                    _ => true,
                };
                let status = Status::of(outcome, &worker.host.name, &self.plan.spec);
                match &status.failure {
                    Some(failure) => self.console.warn(&failure.what),
                    None => self.announce(&worker, Change::Lost(Loss::Exited(status.code))),
                }
                self.backoff.host_failed(now, host, Duration::ZERO);
                if !is_hosts_fault || self.started_on.is_empty() {
                    self.count_failure(worker.wave, status, errors);
                }
            }
        }
    }

    /// The worker may still be running, so its host gets no other until it must have ended.
    fn lost(&mut self, worker: &Worker, loss: Loss) {
        self.backoff.host_failed(clock::now(), worker.host.id, self.plan.spec.lost_after + self.plan.spec.grace);
        self.announce(worker, Change::Lost(loss));
    }

    fn count_failure(&mut self, wave: u64, Status { code, failure }: Status, errors: &[String]) {
        let oldest = self.workers.values().map(|worker| worker.wave).min();
        if !self.backoff.command_failed(clock::now(), wave, oldest) {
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
        let errors: String = errors.iter().map(|line| format!("\n    {line}")).collect();
        failure.what = format!("giving up after {ATTEMPTS} attempts: {}{errors}", failure.what);
        self.shut_down(Status { code: code.max(1), failure: Some(failure) });
    }

    fn scale(&mut self, count: usize) {
        self.plan.count = count;
        let mut active = self.active();
        active.sort_by_key(|serial| self.workers[serial].joined.is_none());
        for serial in active.into_iter().skip(count) {
            let worker = &self.workers[&serial];
            if worker.joined.is_some() {
                worker.job.retire();
            } else {
                worker.job.stop(Signal::SIGTERM);
            }
            self.mark_leaving(serial, Withdrawal::Scaled);
        }
    }

    fn shut_down(&mut self, status: Status) {
        if self.result.is_some() {
            return;
        }
        (self.result, self.plan.count) = (Some(status), 0);
        // Stop all of them first, because printing can block.
        for worker in self.workers.values() {
            worker.job.stop(Signal::SIGTERM);
        }
        for serial in self.active() {
            self.mark_leaving(serial, Withdrawal::Shutdown);
        }
    }

    fn mark_leaving(&mut self, serial: u64, reason: Withdrawal) {
        if let Some(worker) = self.workers.get_mut(&serial).filter(|worker| worker.leaving.is_none()) {
            worker.leaving = Some(reason);
            let worker = worker.clone();
            self.announce(&worker, Change::Leaving(reason));
        }
    }

    /// Prints nothing about a worker that never joined.
    fn announce(&mut self, worker: &Worker, change: Change) {
        if worker.joined.is_none() {
            return;
        }
        if !self.plan.json {
            change.print_text(&worker.host, self.console);
        } else if let Err(failure) = change.print_json(&worker.id, &worker.host, self.console) {
            self.shut_down(failure.into());
        }
    }
}

fn connect(question: &Question) -> Option<Client> {
    Client::connect(&question.daemon, &question.settings.environment).ok()
}

/// Has no effect on a grant that a holder took over. If the daemon is down, the grant expires instead.
fn return_grant(question: &Question, reserver: &mut Reserver) {
    if let Some(mut client) = connect(question) {
        reserver.cancel(&mut client, |_| true);
    }
}
