//! Gives `jobs`, `logs`, `cancel`, `wait` and `rerun` access to the user's jobs. It reads the daemon's list of jobs and
//! the user's job records, and reaches each job either locally or over ssh.
//!
//! A detached job is reached where its *owner* runs, the process that writes its log and records its end. The owner is
//! the *supervisor* on the job's host. For a job on several hosts it is a *coordinator* on the submitting host.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::slice;

use crate::cli::args::ClientArgs;
use crate::cli::console::Console;
use crate::cli::demo;
use crate::cli::exit::{Exit, Failure};
use crate::cli::render::fold::CommonDomain;
use crate::cli::settings::{DaemonAnswer, LoadedSettings, client_failure};
use crate::client::{Client, DaemonSelector, HostTable};
use crate::jobs::control::concurrency::ask_all;
use crate::jobs::control::remote::{RemoteError, RemoteHost};
use crate::jobs::control::{Action, Outcome, TargetJob, host};
use crate::jobs::detached;
use crate::jobs::ignore_error;
use crate::jobs::records::{
    JobProgress, JobRecord, JobStore, RecordError, SshArgs, StartRecord, StoredJob, local_hostname,
};
use crate::model::job::{JobId, JobList, JobState};
use crate::model::job_list::JobScope;
use crate::model::{HostName, HostView};
use crate::os::kerberos;

pub(crate) struct JobSession<'a> {
    pub console: &'a Console,
    pub settings: LoadedSettings,
    pub store: JobStore,
    pub daemon: DaemonSelector,
    pub client_args: ClientArgs,
    /// The refused logins for checking or cancelling jobs. They are not repeated, because a host may lock the account.
    cached_login_failures: RefCell<BTreeMap<JobLocation, RemoteError>>,
    /// The failed logins for reading logs. Such a login may ask for a password, so it is tried even after a refused
    /// check.
    failed_log_logins: RefCell<BTreeMap<JobLocation, RemoteError>>,
}

/// The daemon's list and the user's records at one moment.
#[derive(Default)]
pub(crate) struct JobSnapshot {
    pub list: JobList,
    pub table: Option<HostTable>,
    /// Why the list is empty.
    pub daemon_error: Option<Failure>,
    pub stored: Vec<StoredJob>,
    pub unusable_records: Vec<(JobId, RecordError)>,
}

/// Where a job's processes or files are.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum JobLocation {
    Local,
    Remote { host: String, ssh: SshArgs },
}

pub(crate) struct ActionReply {
    pub id: JobId,
    pub place: JobLocation,
    pub outcome: Result<Outcome, RemoteError>,
}

impl<'a> JobSession<'a> {
    pub fn open(args: &ClientArgs, console: &'a Console) -> Result<Self, Failure> {
        let mut settings = LoadedSettings::load(console)?;
        let daemon = settings.daemon(args)?;
        demo::reject_unusable_demo(&daemon)?;
        demo::adapt_settings(&mut settings, &daemon, console);

        let store = JobStore::open(&settings.environment).map_err(|error| {
            Failure::new(Exit::Failed, format_args!("cannot find your job records: {error}"), "set HOME")
        })?;
        store.expire_saved_submissions_if_due();

        Ok(Self {
            console,
            settings,
            store,
            daemon,
            client_args: args.clone(),
            cached_login_failures: RefCell::default(),
            failed_log_logins: RefCell::default(),
        })
    }

    /// Whether the user trusts a host name that only gossip has supplied.
    pub fn may_log_in_to(&self, host: &HostName) -> bool {
        self.settings.files.ssh.allows_name(host)
    }

    /// Whether the daemon is known to run on another machine or in another container, where process ids differ.
    pub fn is_daemon_elsewhere(&self) -> bool {
        let client = Client::connect(&self.daemon, &self.settings.environment);
        matches!(client.and_then(|mut client| client.is_on_this_machine()), Ok(false))
    }

    pub fn resume_stalled_jobs(&self) {
        detached::resume_local_jobs(&self.store, self.console);
    }

    /// The records are read after the list, so that a job that has left the list has its end in them.
    pub fn snapshot(&self, scope: JobScope) -> Result<JobSnapshot, Failure> {
        self.add_stored_jobs(self.fetch_daemon_snapshot(scope))
    }

    /// Like [`JobSession::snapshot`], for some of the user's jobs.
    pub fn snapshot_for_jobs(&self, ids: &BTreeSet<JobId>) -> JobSnapshot {
        self.add_records(self.fetch_daemon_snapshot(JobScope::Own), ids)
    }

    /// Limits a snapshot without records to these jobs, and reads their records.
    pub fn add_records(&self, mut snapshot: JobSnapshot, ids: &BTreeSet<JobId>) -> JobSnapshot {
        snapshot.retain_jobs(ids);
        snapshot.add_loaded_records(ids.iter().map(|id| (*id, self.store.load(*id))));
        snapshot
    }

    pub fn add_stored_jobs(&self, mut snapshot: JobSnapshot) -> Result<JobSnapshot, Failure> {
        snapshot.add_loaded_records(self.store.load_all().map_err(|error| {
            let hint = kerberos::describe_unusable_ticket().map_or_default(|problem| format!("{problem}; run 'kinit'"));
            Failure::new(Exit::Failed, format_args!("cannot read {}: {error}", self.store.path().display()), hint)
        })?);
        Ok(snapshot)
    }

    /// A snapshot without records.
    pub fn fetch_daemon_snapshot(&self, scope: JobScope) -> JobSnapshot {
        let DaemonAnswer { mut client, reply: table, .. } = match self.settings.request(&self.daemon, Client::hosts) {
            Ok(reply) => reply,
            Err(failure) => return JobSnapshot { daemon_error: Some(failure), ..JobSnapshot::default() },
        };

        let snapshot = JobSnapshot { table: Some(table), ..JobSnapshot::default() };
        match client.list_jobs(scope) {
            Ok(list) => JobSnapshot { list, ..snapshot },
            Err(error) => JobSnapshot { daemon_error: Some(client_failure(&error, &self.daemon)), ..snapshot },
        }
    }

    /// Calls `log_in`, unless a login to `place` has already failed.
    pub fn log_in_unless_failed<T>(
        &self,
        place: &JobLocation,
        log_in: impl FnOnce() -> Result<T, RemoteError>,
    ) -> Result<T, RemoteError> {
        let mut failures = self.failed_log_logins.borrow_mut();
        if let Some(error) = failures.get(place) {
            return Err(error.clone());
        }

        let result = log_in();
        if let Err(error @ RemoteError::Login { .. }) = &result {
            failures.insert(place.clone(), error.clone());
        }
        result
    }

    /// Performs `action` in each place, and caches the ends that hosts report. Logins run concurrently, except those for
    /// which ssh has to prompt.
    pub fn perform_job_action(
        &self,
        action: Action,
        mut jobs: BTreeMap<JobLocation, Vec<TargetJob>>,
        snapshot: &JobSnapshot,
        may_prompt: bool,
    ) -> Vec<ActionReply> {
        let Self { settings, store, daemon, .. } = self;
        // A check without prompts may be repeated by a script, so it skips hosts that have recently refused the login.
        let may_be_polled = action == Action::Check && !may_prompt;
        let run_at_location = &|place: &JobLocation, subjects: &[TargetJob], may_prompt: bool| match place {
            JobLocation::Local => Ok(host::perform_job_action(
                action,
                subjects,
                store,
                daemon,
                snapshot.table.as_ref().map(|table| table.own),
            )),
            JobLocation::Remote { host, ssh } => {
                let remote = RemoteHost::new(settings, daemon, host, snapshot.host(host), ssh, may_prompt)
                    .with_recorded_address(host, snapshot.recorded_address(host));
                let ask = || remote.perform_job_action(action, subjects, store, daemon);
                match snapshot.host(host) {
                    Some(view) if may_be_polled => detached::queries::ask_unless_refused(store, view.id, ssh, ask),
                    _ => ask(),
                }
            }
        };

        let mut replies = Vec::new();
        for (place, error) in self.cached_login_failures.borrow().iter() {
            replies.extend(jobs.remove_entry(place).map(|entry| (entry, Err(error.clone()))));
        }

        let jobs: Vec<(JobLocation, Vec<TargetJob>)> = jobs.into_iter().collect();
        // Concurrent logins cannot share the terminal. If prompts are allowed, those that need one are repeated below,
        // one at a time.
        let may_prompt_immediately = may_prompt && jobs.len() == 1;
        let results = ask_all(&jobs, |(place, subjects)| run_at_location(place, subjects, may_prompt_immediately));
        for ((place, subjects), mut result) in jobs.iter().zip(results) {
            if may_prompt && !may_prompt_immediately && result.as_ref().is_err_and(RemoteError::needs_interactive_login)
            {
                result = run_at_location(place, subjects, true);
            }
            if let Some(error) = result.as_ref().err().filter(|error| error.needs_interactive_login()) {
                self.cached_login_failures.borrow_mut().insert(place.clone(), error.clone());
            }
            replies.push(((place.clone(), subjects.clone()), result));
        }

        let mut action_replies = Vec::new();
        for ((place, subjects), result) in replies {
            if let (JobLocation::Remote { host, .. }, Err(error)) = (&place, &result) {
                tracing::debug!("cannot ask {host} about its jobs: {error}");
            }
            let outcomes = result.map(BTreeMap::from_iter);
            for TargetJob { id, owner, .. } in subjects {
                let missing_outcome = || Outcome::Failed("the host's reply omits the job".to_owned());
                let mut outcome = match &outcomes {
                    Ok(outcomes) => Ok(outcomes.get(&id).cloned().unwrap_or_else(missing_outcome)),
                    Err(error) => Err(error.clone()),
                };
                // Copy a started detached job's end to this host's records, or the next command would ask again.
                if let (Some(_), Ok(Outcome::Ended(end))) = (owner, &mut outcome) {
                    *end = self.store.apply_cancel_request(id, end.clone());
                    ignore_error("record the job's end", self.store.end(id, end));
                }
                action_replies.push(ActionReply { id, place: place.clone(), outcome });
            }
        }
        action_replies
    }
}

impl JobSnapshot {
    /// The domain that messages and tables omit.
    pub fn common_domain(&self) -> CommonDomain<'_> {
        self.table.as_ref().map(|table| CommonDomain::of(&table.hosts)).unwrap_or_default()
    }

    fn add_loaded_records(&mut self, records: impl IntoIterator<Item = (JobId, Result<StoredJob, RecordError>)>) {
        for (id, result) in records {
            match result {
                Ok(job) => self.stored.push(job),
                Err(RecordError::Missing) => {}
                Err(error) => self.unusable_records.push((id, error)),
            }
        }
    }

    pub fn retain_jobs(&mut self, ids: &BTreeSet<JobId>) {
        self.list.jobs.retain(|job| ids.contains(&job.id));
        self.stored.retain(|job| ids.contains(&job.record.id));
        self.unusable_records.retain(|(id, _)| ids.contains(id));
    }

    /// Finds a host by its advertised name or, failing that, by a kernel name that differs only in the domain.
    pub fn host(&self, name: &str) -> Option<&HostView> {
        let HostTable { hosts, own, .. } = self.table.as_ref()?;
        let short = name.split('.').next().unwrap_or(name);
        // Prefer the best state, because a host that has changed its address appears twice for a while. If this host
        // ties with another of the same name, prefer the other, because only that one needs a login.
        let exact_match =
            hosts.iter().filter(|host| host.name.as_str() == name).min_by_key(|host| (host.state, host.id == *own));
        exact_match.or_else(|| {
            let is_match = |host: &&HostView| {
                host.name.as_str().eq_ignore_ascii_case(short) || host.name.short().eq_ignore_ascii_case(name)
            };
            hosts.iter().filter(is_match).min_by_key(|host| host.state)
        })
    }

    /// The address that host `name` had when it last started one of these jobs.
    fn recorded_address(&self, name: &str) -> Option<IpAddr> {
        let starts = self.stored.iter().filter_map(|job| match &job.progress {
            JobProgress::Started(start) | JobProgress::Ended(Some(start), _) => Some(start),
            JobProgress::Waiting | JobProgress::Ended(None, _) => None,
        });
        let starts_on_host = starts.filter(|start| start.address.is_some() && start.hosts[0].as_str() == name);
        starts_on_host.max_by_key(|start| start.at)?.address
    }

    pub fn local_host_view(&self) -> Option<&HostView> {
        self.table.as_ref()?.own_host()
    }

    /// The name under which the network knows the job's submitting host.
    pub fn submit_host_name(&self, record: &JobRecord) -> String {
        let own = || if record.origin == local_hostname() { self.local_host_view() } else { None };
        self.host(&record.origin).or_else(own).map_or_else(|| record.origin.clone(), |host| host.name.to_string())
    }

    /// The host of the job's owner.
    pub fn owner_process_host(&self, record: &JobRecord, start: &StartRecord) -> String {
        match &start.hosts[..] {
            [host] => host.to_string(),
            _ => self.submit_host_name(record),
        }
    }

    /// Where the job's owner and log are. A coordinator runs as the submitting user, whatever `-l` said.
    ///
    /// An owner with this host's kernel name but another boot id has two explanations. Either this host has rebooted,
    /// or the owner runs on a *clone*, another machine with the same kernel name. A local check would report the owner
    /// dead in both cases, so a possible clone is asked over ssh.
    pub fn owner_process_location(&self, record: &JobRecord, start: &StartRecord) -> JobLocation {
        let login = if start.hosts.len() == 1 { record.ssh.login.clone() } else { None };
        let ssh = SshArgs { login, ..record.ssh.clone() };
        let host = self.owner_process_host(record, start);

        let has_rebooted = || {
            // A supervisor that is still listed cannot have died in a reboot. A coordinator is never listed. It may be
            // on a clone if its job is listed, and no host in the network has the submitting host's kernel name.
            let may_be_clone = match start.hosts[..] {
                [_] => self.lists_supervisor(record.id, start),
                _ => self.host(&record.origin).is_none() && self.list.jobs.iter().any(|job| job.id == record.id),
            };
            !may_be_clone && self.local_host_view().is_some_and(|own| own.name.as_str() == host)
        };
        // `is_running` returns `None` for a process that cannot be seen from here, as in another container.
        let is_visible = start.owner.host == local_hostname() && start.owner.is_running().is_some();
        if ssh.is_own_account() && is_visible && (start.owner.is_of_this_boot() || has_rebooted()) {
            JobLocation::Local
        } else {
            JobLocation::Remote { host, ssh }
        }
    }

    /// Whether the daemon lists the supervisor of this job on one host. Processes that outlive the supervisor do not
    /// count, because they are listed under another pid.
    pub fn lists_supervisor(&self, id: JobId, start: &StartRecord) -> bool {
        let mut pids = self.list.jobs.iter().filter(|job| job.id == id).flat_map(|job| &job.pids);
        pids.any(|(host, pid)| start.hosts[..] == *slice::from_ref(host) && pid.cast_signed() == start.owner.pid)
    }

    /// The start of a job that may be running. That includes a job that was given up as lost and is listed again.
    pub fn unfinished_start<'j>(&self, job: &'j StoredJob) -> Option<&'j StartRecord> {
        match &job.progress {
            JobProgress::Started(start) => Some(start),
            JobProgress::Ended(Some(start), end) if end.state == JobState::Lost => {
                self.lists_supervisor(job.record.id, start).then_some(start)
            }
            JobProgress::Waiting | JobProgress::Ended(..) => None,
        }
    }
}
