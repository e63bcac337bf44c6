//! Turns the user's request into a job for one host.

use std::ffi::OsString;
use std::net::TcpListener;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::{env, fmt, io};

use super::advice;
use super::environment::{CallerEnvironment, EnvInheritance};
use super::remote::{JobHandle, NEVER_LOST, RemoteJob};
use super::streams::Streams;
use super::terminal;
use super::transport::{SshTransport, Transport};
use crate::cli::console::Console;
use crate::client::DaemonSelector;
use crate::config::export::Export;
use crate::facts::Gpus;
use crate::jobs::find_daemon::DaemonLocator;
use crate::jobs::frames::{Detachment, JobRole, JobSpec};
use crate::jobs::program_files;
use crate::jobs::ticket::{ReservationTicket, held_job_from_request};
use crate::launch::gpu_env::SelectedGpus;
use crate::launch::reserve::attempts::Connection;
use crate::model::HostView;
use crate::model::job::{HeldJob, JobId, JobRequest};
use crate::os::process::privileges;

/// What a command's jobs have in common.
pub(crate) struct JobPlan {
    /// The parts of the job that do not depend on its host.
    pub spec: JobSpec,
    /// What the job asks for on each host.
    pub request: JobRequest,
    pub context: CallerEnvironment,
    pub export: Export,
    pub daemon: DaemonSelector,
    pub gpus_by_uuid: bool,
    /// The values of `-L`. With several hosts, they apply to the first.
    pub port_forwards: Vec<OsString>,
    /// Their local ports, which no other program can take while the job waits for its first login.
    pub held_ports: Mutex<Vec<TcpListener>>,
    /// Whether several logins run at once, so that their prompts would compete for the terminal.
    pub has_concurrent_logins: bool,
    /// Whether the job avoids hosts on which the user's jobs keep failing.
    pub is_sweep_job: bool,
    /// Whether the user reads the warnings of many such commands in one place.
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
    /// The id of the job, if [`JobPlan::shares_warnings`] is set.
    sweep_job_id: Option<JobId>,
    transport: Transport,
    start_message: Option<String>,
    console: Console,
}

impl JobPlan {
    /// Prints a warning that applies to all jobs of a sweep, unless an earlier one has.
    pub fn warn_once(&self, warning: impl fmt::Display) {
        if !self.is_repeated(&warning.to_string()) {
            self.console.warn(warning);
        }
    }

    fn is_repeated(&self, warning: &str) -> bool {
        self.shares_warnings && !advice::is_due(warning, self.request.id)
    }

    pub fn assign_to_host(&self, connection: Connection, role: JobRole) -> PlacedJob {
        self.assign_job_to_host(self.request.id, connection, role)
    }

    /// Like [`JobPlan::assign_to_host`], for one of several jobs that share this plan.
    pub fn assign_job_to_host(&self, id: JobId, connection: Connection, role: JobRole) -> PlacedJob {
        let port_forwards =
            if matches!(role, JobRole::Rank { is_first: false, .. }) { &[] } else { &self.port_forwards[..] };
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

    fn place(
        &self,
        id: JobId,
        Connection { host, grant, ssh, sweep }: Connection,
        role: JobRole,
        port_forwards: &[OsString],
        must_not_prompt: bool,
    ) -> PlacedJob {
        let is_name_trusted = ssh.as_ref().is_none_or(|ssh| ssh.is_name_trusted);
        let ssh = ssh.map(|ssh| Box::new(SshTransport::new(ssh, port_forwards, must_not_prompt)));
        let user = ssh.as_ref().and_then(|ssh| ssh.user.as_deref());
        let env_inheritance = self.env_inheritance(&host, is_name_trusted, user, &role);
        let transport = ssh.map_or_else(|| Transport::Local(self.daemon.clone()), Transport::Ssh);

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

        let daemon = DaemonLocator::new(host.id, &self.daemon);
        let job = HeldJob { id, ..held_job_from_request(&self.request) };
        let ticket = ReservationTicket::new(daemon.clone(), job, grant, self.gpus_by_uuid);
        let (ticket, ticket_without_gpus) = if ticket.has_gpus() { (Some(ticket), None) } else { (None, Some(ticket)) };

        let devices = grant.and_then(|grant| SelectedGpus::new(&host, grant.gpu_mask, false));
        let devices = devices.map_or_else(String::new, |gpus| format!(", {gpus}"));
        let has_gpus = Gpus::from_host_including_unusable(&host).is_some_and(|gpus| !gpus.list.is_empty());
        let should_hide_reserved_gpus = has_gpus && ticket.is_none() && !self.context.selects_gpus();

        let mut spec = JobSpec {
            variables,
            ticket,
            ticket_without_gpus,
            role,
            process: (env_inheritance == EnvInheritance::All).then_some(self.context.process),
            hide_reserved_gpus: should_hide_reserved_gpus.then_some(daemon),
            sweep: self.is_sweep_job.then_some(sweep),
            ..self.spec.clone()
        };
        if matches!(transport, Transport::Ssh(_)) {
            spec.program_files = program_files::describe(&spec);
        } else if self.request.hosts == 1 && spec.detachment.is_none() {
            spec.lost_after = NEVER_LOST;
        }
        if let Some(Detachment::Job { host: name, .. }) = &mut spec.detachment {
            *name = Some(host.name.clone());
            // The submission has checked only one host's name, so the user may not have seen this notice.
            if self.export == Export::Auto && !is_name_trusted {
                spec.log_warning = Some(minimal_env_notice(&untrusted_name_reason(&host)));
            }
            if let (Transport::Local(_), Some(parts)) = (&transport, &self.context.local_shortfall) {
                spec.log_warning = Some(format!("the job got these from the shell that started your queue: {parts}"));
            }
        }

        let start_message = self.prints_host_name.then(|| format!("running on {}{devices}", host.name));
        let sweep_job_id = self.shares_warnings.then_some(id);
        PlacedJob { host, spec, sweep_job_id, transport, start_message, console: self.console.clone() }
    }

    /// The environment can hold secrets, so by default it goes only to the user's own account on a trusted host.
    fn env_inheritance(
        &self,
        host: &HostView,
        is_name_trusted: bool,
        user: Option<&str>,
        role: &JobRole,
    ) -> EnvInheritance {
        let reason = match (self.export, user.filter(|user| !privileges::is_current_user(user.as_ref()))) {
            (Export::All, _) => return EnvInheritance::All,
            (Export::Minimal, _) => return EnvInheritance::Minimal,
            (Export::Auto, Some(user)) => format!("the login is to another account ({user})"),
            (Export::Auto, None) if !is_name_trusted => untrusted_name_reason(host),
            (Export::Auto, None) if matches!(role, JobRole::Worker { .. }) => return EnvInheritance::SearchPaths,
            (Export::Auto, None) => return EnvInheritance::All,
        };

        if !self.has_shown_minimal_env_notice.swap(true, Ordering::Relaxed) && !self.is_repeated(&reason) {
            self.console.info(minimal_env_notice(&reason));
        }
        EnvInheritance::Minimal
    }
}

fn untrusted_name_reason(host: &HostView) -> String {
    format!("the name {} does not resolve to that host and [ssh] names is not set", host.name)
}

fn minimal_env_notice(reason: &str) -> String {
    format!("passing only a minimal environment, because {reason}; use --export all to pass everything")
}

impl PlacedJob {
    /// Whether an earlier job of the sweep got this warning from the same host.
    pub(super) fn is_repeated(&self, warning: &str) -> bool {
        self.sweep_job_id.is_some_and(|id| !advice::is_due((self.host.id, warning), id))
    }

    /// Starts the login.
    pub fn start(&self, streams: Streams) -> io::Result<RemoteJob> {
        let host = self.host.name.clone();
        let console = self.console.clone();
        let start_message = self.start_message.clone();

        let has_terminal = self.spec.terminal.is_some();
        let ticket = self.spec.ticket.as_ref().or(self.spec.ticket_without_gpus.as_ref());
        let protocol_v2_features = [
            (has_terminal, "allocate a terminal"),
            (self.spec.process.is_some(), "apply your umask and limits"),
            (self.spec.hide_reserved_gpus.is_some(), "hide reserved GPUs"),
            (ticket.is_some_and(ReservationTicket::has_cpus_or_memory), "hold --cpus and --memory"),
            (ticket.is_some_and(|ticket| ticket.time_limit_seconds().is_some()), "enforce --time"),
        ];

        let on_start = move |version, job: JobHandle| {
            let unsupported_features: Vec<_> =
                protocol_v2_features.iter().filter(|(is_used, _)| *is_used).map(|(_, text)| *text).collect();
            if version < 2 && !unsupported_features.is_empty() {
                console.warn(format_args!(
                    "{host} has an older peermon, which cannot {}",
                    unsupported_features.join(" or ")
                ));
            }
            if let Some(text) = &start_message {
                console.info(text);
            }

            if version >= 2 && has_terminal {
                // The window may have changed while the job waited.
                job.resize(terminal::size());
                if let Err(error) = terminal::watch_window_size(move |size| job.resize(size)) {
                    console.warn(format_args!("cannot follow the window size: {error}"));
                }
                terminal::enter_raw_mode();
            }
        };

        RemoteJob::start(&self.transport, self.spec.clone(), streams, on_start)
    }
}
