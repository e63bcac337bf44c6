//! Turns the user's request into a job for one chosen host, just before each login. This decides how much of the
//! environment the job gets, which reservation it takes over, and whether it starts through ssh.
//!
//! By default, a job of `run` on the user's own account gets the whole environment, or does not start on that host.
//! Another account, and a worker on an untrusted host, get a minimal environment, and the user gets a *notice*.

use std::ffi::OsString;
use std::net::TcpListener;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::{env, fmt, io};

use super::advice::AdviceLog;
use super::environment::{CallerEnvironment, EnvInheritance};
use super::remote::{JobHandle, NEVER_LOST, RemoteJob};
use super::streams::Streams;
use super::terminal;
use super::transport::{SshTransport, Transport};
use super::trust::{Distrust, DistrustCause};
use crate::cli::console::Console;
use crate::cli::host_query::HostQuery;
use crate::config::export::Export;
use crate::facts::Gpus;
use crate::jobs::find_daemon::DaemonLocator;
use crate::jobs::frames::{Detachment, JobRole, JobSpec};
use crate::jobs::program_files::{self, ScriptVersions};
use crate::jobs::records::JobStore;
use crate::jobs::ticket::{ReservationTicket, hosted_job_from_request};
use crate::launch::gpu_env::SelectedGpus;
use crate::launch::launcher::LoginAccount;
use crate::launch::reserve::attempts::Connection;
use crate::model::HostView;
use crate::model::job::{HostedJob, JobId, JobRequest};

/// What a command's jobs have in common.
pub(crate) struct JobPlan {
    /// The parts of the job that do not depend on its host.
    pub spec: JobSpec,
    /// What the job asks for on each host.
    pub request: JobRequest,
    pub context: CallerEnvironment,
    /// A host may have these versions of the scripts, as well as the current ones.
    pub submitted_scripts: ScriptVersions,
    pub export: Export,
    /// The way to the local daemon.
    pub query: HostQuery,
    pub gpus_by_uuid: bool,
    /// The values of `-L`. With several hosts, they apply to the first.
    pub port_forwards: Vec<OsString>,
    /// Their local ports, which no other program can take while the job waits for its first login.
    pub held_ports: Mutex<Vec<TcpListener>>,
    /// Whether several logins run at once, so that their prompts would compete for the terminal.
    pub has_concurrent_logins: bool,
    /// Whether the job avoids hosts on which the user's jobs keep failing.
    pub is_sweep_job: bool,
    /// Whether this job is one of many similar ones (a *sweep*) whose warnings the user should see only once.
    pub shares_warnings: bool,
    /// Whether the user may be watching the job's output, on a terminal or in a log.
    pub needs_unbuffered_output: bool,
    /// Whether to name the host when the command has started.
    pub prints_host_name: bool,
    /// Whether the user has been told that a job gets only the minimal environment.
    pub has_shown_minimal_env_notice: AtomicBool,
    pub console: Console,
}

/// A job and the host chosen for it.
pub(crate) struct PlacedJob {
    pub host: HostView,
    pub spec: JobSpec,
    /// Present if [`JobPlan::shares_warnings`] is set.
    sweep_advice: Option<AdviceLog>,
    /// Why the job must not start on this host. Its login then ends before anything is sent.
    pub(super) refusal: Option<Distrust>,
    transport: Transport,
    start_message: Option<String>,
    console: Console,
}

impl JobPlan {
    /// Call this once the command and directory are final, and before the job waits.
    pub fn note_submitted_scripts(&mut self) {
        self.submitted_scripts = ScriptVersions::read(&self.spec);
    }

    /// Prints a warning that applies to all jobs of a sweep, unless an earlier one has.
    pub fn warn_once(&self, warning: impl fmt::Display) {
        if !self.is_repeated(&warning.to_string()) {
            self.console.warn(warning);
        }
    }

    fn is_repeated(&self, warning: &str) -> bool {
        self.shares_warnings && !self.advice_log().is_due(warning)
    }

    pub fn advice_log(&self) -> AdviceLog {
        AdviceLog { store: JobStore::open(&self.query.settings.environment).ok(), job: self.request.id }
    }

    pub fn assign_to_host(&self, connection: Connection, role: JobRole) -> PlacedJob {
        self.assign_job_to_host(self.request.id, connection, role)
    }

    /// Like [`JobPlan::assign_to_host`], for one of several jobs that share this plan.
    pub fn assign_job_to_host(&self, id: JobId, connection: Connection, role: JobRole) -> PlacedJob {
        let port_forwards =
            if matches!(role, JobRole::Rank { is_first: false, .. }) { &[] } else { &self.port_forwards[..] };
        // Free the local ports of `-L`, so that ssh can bind them.
        self.held_ports.lock().expect("a panic ends the process").clear();
        self.place(id, connection, role, port_forwards, self.has_concurrent_logins)
    }

    /// A login that starts nothing and never prompts. It exits with 0 if the job could start on that host.
    pub(super) fn assign_check_to_host(&self, connection: Connection, is_unattended: bool) -> PlacedJob {
        let mut check = self.place(self.request.id, connection, JobRole::Single, &[], true);
        check.spec.detachment = Some(Detachment::Check { log: self.spec.log().map(Into::into) });
        if let Transport::Ssh(ssh) = &mut check.transport {
            ssh.omits_forwarded_agent = is_unattended;
        }
        check
    }

    /// Completes the job's description for the host of `connection`. It starts nothing, but may print the notice.
    fn place(
        &self,
        id: JobId,
        Connection { host, grant, mut ssh, sweep }: Connection,
        role: JobRole,
        port_forwards: &[OsString],
        must_not_prompt: bool,
    ) -> PlacedJob {
        let is_worker = matches!(role, JobRole::Worker { .. });
        let distrust = match (self.export, &mut ssh) {
            (Export::Auto, Some(ssh)) => Distrust::of_login(ssh, &self.query),
            _ => None,
        };
        let env_inheritance = match (self.export, &distrust) {
            (Export::Minimal, _) | (_, Some(_)) => EnvInheritance::Minimal,
            (Export::Auto, None) if is_worker => EnvInheritance::SearchPaths,
            (Export::Auto | Export::All, None) => EnvInheritance::All,
        };
        let gets_umask_and_limits = env_inheritance == EnvInheritance::All
            || ssh.as_mut().is_none_or(|ssh| !matches!(ssh.account(), LoginAccount::Other(_)));

        let ssh = ssh.map(|ssh| Box::new(SshTransport::new(ssh, port_forwards, must_not_prompt)));
        let transport = ssh.map_or_else(|| Transport::Local(self.query.daemon.clone()), Transport::Ssh);

        let mut variables = self.context.variables(env_inheritance, self.request.resources.cpus);
        if self.needs_unbuffered_output && self.spec.terminal.is_none() {
            // Python would buffer its output, because it sees a pipe.
            variables.insert(0, ("PYTHONUNBUFFERED".into(), "1".into()));
        }
        if self.spec.terminal.is_some()
            && let Some(terminal_type) = env::var_os("TERM")
        {
            variables.insert(0, ("TERM".into(), terminal_type));
        }

        let daemon = DaemonLocator::new(host.id, &self.query.daemon);
        let job = HostedJob { id, ..hosted_job_from_request(&self.request) };
        let ticket = ReservationTicket::new(daemon.clone(), job, grant, self.gpus_by_uuid);
        let (ticket, ticket_without_gpus) = if ticket.has_gpus() { (Some(ticket), None) } else { (None, Some(ticket)) };

        let devices = grant.and_then(|grant| SelectedGpus::new(&host, grant.gpu_mask, false));
        let devices = devices.map_or_default(|gpus| format!(", {gpus}"));
        // A job that reserves no GPU sees none, unless `--env` chooses its GPUs.
        let may_have_gpus = Gpus::from_host_including_unusable(&host).is_none_or(|gpus| !gpus.list.is_empty());
        let should_hide_gpus = may_have_gpus && ticket.is_none() && !self.context.selects_gpus();

        let mut spec = JobSpec {
            variables,
            ticket,
            ticket_without_gpus,
            role,
            process: gets_umask_and_limits.then_some(self.context.process),
            hide_gpus: should_hide_gpus.then_some(daemon),
            sweep: self.is_sweep_job.then_some(sweep),
            ..self.spec.clone()
        };
        // Over ssh, describe the command's files, so that the target can compare its copies. A local foreground job on
        // one host is never declared lost, because its silence only means that one side is suspended.
        if matches!(transport, Transport::Ssh(_)) {
            spec.program_files = program_files::describe(&spec, &self.submitted_scripts);
        } else if self.request.hosts == 1 && spec.detachment.is_none() {
            spec.lost_after = NEVER_LOST;
        }

        if let Some(Detachment::Job { host: name, .. }) = &mut spec.detachment {
            *name = Some(host.name.clone());
            // Without ssh, a queued job may lack its submitter's limits, priority or groups.
            if let (Transport::Local(_), Some(parts)) = (&transport, &self.context.local_shortfall) {
                spec.log_warning = Some(format!("the job got these from the shell that started your queue: {parts}"));
            }
        }

        let refusal = match distrust {
            Some(distrust) if is_worker || distrust.cause == DistrustCause::OtherAccount => {
                self.report_minimal_environment(&distrust.reason);
                None
            }
            refusal => refusal,
        };
        let start_message = self.prints_host_name.then(|| format!("running on {}{devices}", host.name));
        let sweep_advice = self.shares_warnings.then(|| self.advice_log());
        PlacedJob { host, spec, sweep_advice, refusal, transport, start_message, console: self.console.clone() }
    }

    fn report_minimal_environment(&self, reason: &str) {
        if !self.has_shown_minimal_env_notice.swap(true, Ordering::Relaxed) && !self.is_repeated(reason) {
            self.console.info(format_args!(
                "passing only a minimal environment, because {reason}; use --export all to pass everything"
            ));
        }
    }
}

impl PlacedJob {
    /// Whether an earlier job of the sweep got this warning from the same host.
    pub(super) fn is_repeated(&self, warning: &str) -> bool {
        self.sweep_advice.as_ref().is_some_and(|log| !log.is_due((self.host.id, warning)))
    }

    /// Starts the login.
    pub fn start(&self, streams: Streams) -> io::Result<RemoteJob> {
        let console = self.console.clone();
        let start_message = self.start_message.clone();

        let has_terminal = self.spec.terminal.is_some();

        let on_start = move |job: JobHandle| {
            if let Some(text) = &start_message {
                console.info(text);
            }

            if has_terminal {
                // The window may have changed while the job waited.
                job.resize(terminal::size());
                if let Err(error) = terminal::watch_window_size(move |size| job.resize(size)) {
                    console.warn(format_args!("cannot follow the window size: {error}"));
                }
                terminal::enter_raw_mode();
            }
        };

        RemoteJob::start(&self.transport, self.spec.clone(), self.refusal.clone(), streams, on_start)
    }
}
