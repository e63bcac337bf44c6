//! Access to the three sources of facts about jobs: the daemon, the records, and the jobs' hosts.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::thread;

use crate::cli::args::ClientArgs;
use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::cli::settings::{LoadedSettings, client_failure};
use crate::client::{Client, DaemonSelector, HostTable};
use crate::launch::job::control::remote::{RemoteError, RemoteHost};
use crate::launch::job::control::{Action, Outcome, Subject, host};
use crate::launch::job::detached;
use crate::launch::job::records::{JobRecord, RecordError, SshArgs, Start, Store, StoredJob, this_host};
use crate::model::HostView;
use crate::model::job::{JobId, JobList};

/// Below the default `MaxStartups` of a jump host.
const CONCURRENT_LOGINS_MAX: usize = 8;

/// What a job command works with.
pub(crate) struct Session<'a> {
    pub console: &'a Console,
    pub settings: LoadedSettings,
    pub store: Store,
    pub daemon: DaemonSelector,
    /// Refused logins are not repeated, because a host may lock the account.
    refusals: RefCell<BTreeMap<Place, RemoteError>>,
}

/// The daemon's list and the user's records at one moment.
#[derive(Default)]
pub(crate) struct Snapshot {
    pub list: JobList,
    pub table: Option<HostTable>,
    /// Why the list is empty.
    pub daemon_error: Option<Failure>,
    pub stored: Vec<StoredJob>,
    pub unusable: Vec<(JobId, RecordError)>,
}

/// Where a job's processes or files are.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Place {
    Here,
    Remote { host: String, ssh: SshArgs },
}

/// What a host said about one job.
pub(crate) struct Answer {
    pub id: JobId,
    pub place: Place,
    pub outcome: Result<Outcome, RemoteError>,
}

impl<'a> Session<'a> {
    pub fn open(args: &ClientArgs, console: &'a Console) -> Result<Self, Failure> {
        let settings = LoadedSettings::load(console)?;
        let daemon = settings.daemon(args)?;
        let store = Store::open(&settings.environment).map_err(|error| {
            Failure::new(Exit::Failed, format_args!("cannot find your job records: {error}"), "set HOME")
        })?;
        Ok(Self { console, settings, store, daemon, refusals: RefCell::default() })
    }

    pub fn resume_stalled_jobs(&self) {
        detached::resume(&self.store, self.console);
    }

    /// The records are read after the list, so that a job that has left the list has its end in them.
    pub fn snapshot(&self, own_only: bool) -> Result<Snapshot, Failure> {
        self.add_records(self.ask_daemon(own_only))
    }

    /// Like [`Session::snapshot`], for some of the user's jobs.
    pub fn snapshot_of(&self, ids: &BTreeSet<JobId>) -> Snapshot {
        let mut snapshot = self.ask_daemon(true);
        snapshot.retain(ids);
        snapshot.extend(ids.iter().map(|id| (*id, self.store.load(*id))));
        snapshot
    }

    pub fn add_records(&self, mut snapshot: Snapshot) -> Result<Snapshot, Failure> {
        snapshot.extend(self.store.load_all().map_err(|error| {
            Failure::new(Exit::Failed, format_args!("cannot read {}: {error}", self.store.path().display()), "")
        })?);
        Ok(snapshot)
    }

    /// A snapshot without records.
    pub fn ask_daemon(&self, own_only: bool) -> Snapshot {
        let (mut client, table, _) = match self.settings.request(&self.daemon, Client::hosts) {
            Ok(reply) => reply,
            Err(failure) => return Snapshot { daemon_error: Some(failure), ..Snapshot::default() },
        };
        let snapshot = Snapshot { table: Some(table), ..Snapshot::default() };
        let failure = match client.jobs(own_only) {
            Ok(list) => return Snapshot { list, ..snapshot },
            Err(error) if error.is_from_older_daemon() => {
                Failure::new(Exit::NoDaemon, "this host's daemon is too old to list jobs", "upgrade and restart it")
            }
            Err(error) => client_failure(&error, &self.daemon),
        };
        Snapshot { daemon_error: Some(failure), ..snapshot }
    }

    /// Performs `action` in each place, and caches the ends that hosts report. Logins run concurrently, except those for
    /// which ssh has to prompt.
    pub fn act(
        &self,
        action: Action,
        mut jobs: BTreeMap<Place, Vec<Subject>>,
        snapshot: &Snapshot,
        may_prompt: bool,
    ) -> Vec<Answer> {
        let (settings, store, daemon) = (&self.settings, &self.store, &self.daemon);
        let ask = &|place: &Place, subjects: &[Subject], may_prompt: bool| match place {
            Place::Here => {
                Ok(host::act(action, subjects, store, daemon, snapshot.table.as_ref().map(|table| table.own)))
            }
            Place::Remote { host, ssh } => {
                RemoteHost::new(settings, daemon, host, snapshot.host(host), ssh, may_prompt)
                    .act(action, subjects, store, daemon)
            }
        };
        let mut replies = Vec::new();
        for (place, error) in self.refusals.borrow().iter() {
            replies.extend(jobs.remove_entry(place).map(|entry| (entry, Err(error.clone()))));
        }
        let jobs: Vec<(Place, Vec<Subject>)> = jobs.into_iter().collect();
        let prompts_at_once = may_prompt && jobs.len() == 1;
        for batch in jobs.chunks(CONCURRENT_LOGINS_MAX) {
            let results: Vec<_> = thread::scope(|scope| {
                let threads: Vec<_> = batch
                    .iter()
                    .map(|(place, subjects)| scope.spawn(move || ask(place, subjects, prompts_at_once)))
                    .collect();
                threads.into_iter().map(|thread| thread.join().expect("a panic ends the process")).collect()
            });
            for ((place, subjects), mut result) in batch.iter().zip(results) {
                if may_prompt && !prompts_at_once && result.as_ref().is_err_and(RemoteError::needs_prompt) {
                    result = ask(place, subjects, true);
                }
                if let Some(error) = result.as_ref().err().filter(|error| error.needs_prompt()) {
                    self.refusals.borrow_mut().insert(place.clone(), error.clone());
                }
                replies.push(((place.clone(), subjects.clone()), result));
            }
        }
        let mut answers = Vec::new();
        for ((place, subjects), result) in replies {
            let outcomes = result.map(BTreeMap::from_iter);
            for Subject { id, owner } in subjects {
                let no_answer = || Outcome::Failed("the host's reply omits the job".to_owned());
                let outcome = match &outcomes {
                    Ok(outcomes) => Ok(outcomes.get(&id).cloned().unwrap_or_else(no_answer)),
                    Err(error) => Err(error.clone()),
                };
                if let (Some(_), Ok(Outcome::Ended(end))) = (owner, &outcome) {
                    // Without this copy the next command asks again.
                    let _ = self.store.end(id, end);
                }
                answers.push(Answer { id, place: place.clone(), outcome });
            }
        }
        answers
    }
}

impl Snapshot {
    fn extend(&mut self, records: impl IntoIterator<Item = (JobId, Result<StoredJob, RecordError>)>) {
        for (id, result) in records {
            match result {
                Ok(job) => self.stored.push(job),
                Err(RecordError::Missing) => {}
                Err(error) => self.unusable.push((id, error)),
            }
        }
    }

    pub fn retain(&mut self, ids: &BTreeSet<JobId>) {
        self.list.jobs.retain(|job| ids.contains(&job.id));
        self.stored.retain(|job| ids.contains(&job.record.id));
        self.unusable.retain(|(id, _)| ids.contains(id));
    }

    /// Finds a host by its advertised name or, failing that, by a kernel name that differs only in the domain.
    pub fn host(&self, name: &str) -> Option<&HostView> {
        let hosts = &self.table.as_ref()?.hosts;
        let short = name.split('.').next().unwrap_or(name);
        // A host that has changed its address appears twice for a while.
        let exact = hosts.iter().filter(|host| host.name.as_str() == name).min_by_key(|host| host.state);
        exact.or_else(|| {
            let is_match = |host: &&HostView| {
                host.name.as_str().eq_ignore_ascii_case(short) || host.name.short().eq_ignore_ascii_case(name)
            };
            hosts.iter().filter(is_match).min_by_key(|host| host.state)
        })
    }

    pub fn own_host(&self) -> Option<&HostView> {
        let table = self.table.as_ref()?;
        table.hosts.iter().find(|host| host.id == table.own)
    }

    /// The name under which the network knows the job's submitting host.
    pub fn origin_name(&self, record: &JobRecord) -> String {
        let own = || self.own_host().filter(|_| record.origin == this_host());
        self.host(&record.origin).or_else(own).map_or_else(|| record.origin.clone(), |host| host.name.to_string())
    }

    /// The host of the job's owner.
    pub fn owner_host_name(&self, record: &JobRecord, start: &Start) -> String {
        match &start.hosts[..] {
            [host] => host.to_string(),
            _ => self.origin_name(record),
        }
    }

    /// Where the job's owner and log are. A coordinator runs as the submitting user, whatever `-l` said.
    pub fn owner_place(&self, record: &JobRecord, start: &Start) -> Place {
        let ssh = SshArgs { login: record.ssh.login.clone().filter(|_| start.hosts.len() == 1), ..record.ssh.clone() };
        if ssh.login.is_none() && start.owner.host == this_host() && start.owner.is_running().is_some() {
            Place::Here
        } else {
            Place::Remote { host: self.owner_host_name(record, start), ssh }
        }
    }
}
