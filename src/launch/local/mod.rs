//! Decides whether a login or job on this machine may start without ssh.
//!
//! It usually may, and [`login`] then does what sshd would have done. The main exception is a request that needs ssh,
//! such as another account or a forwarded port.

pub mod login;

use std::sync::Arc;

use crossbeam::atomic::AtomicCell;

use super::ssh::command::{LoginSettings, SshCommand, passthrough_args};
use super::ssh::config_cache::ConfigFile;
use super::ssh::options::SshOptions;
use crate::cli::host_query::HostQuery;
use crate::client::{Client, HostTable, local_daemons};
use crate::model::{HostView, NodeId};
use crate::os::logind;
use crate::os::process::privileges;

/// The ssh_config keywords that can ask for a real login. Without them, `ssh -G` need not run.
const LOGIN_KEYWORDS: [&str; 5] = ["user", "remotecommand", "localforward", "remoteforward", "dynamicforward"];

const OTHER_ACCOUNT_REASON: &str = "the login is to another account";

/// What is to be started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Work {
    /// The shell or command of `smarterSSH`.
    #[default]
    Login,
    /// A job that ends with its caller or coordinator.
    Job,
    JobWithForwardedPorts,
    DetachedJob,
}

/// How work reaches the daemon's own host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Access {
    Direct,
    /// Through ssh, so that a detached job outlives the desktop session or service that submits it. If the login fails,
    /// the job starts directly.
    SshIfPossible,
    /// Only through ssh, for this reason.
    Ssh(&'static str),
}

/// The daemon's own host, and how this command reaches it.
#[derive(Clone, Debug, Default)]
pub(crate) struct LocalHost {
    work: Work,
    /// The process that will start a queued job, if it is running already.
    pub runner_pid: Option<i32>,
    /// `None` until the daemon has answered. Clones share it.
    decision: Arc<AtomicCell<Option<(NodeId, Access)>>>,
}

impl LocalHost {
    pub fn new(work: Work) -> Self {
        Self { work, ..Self::default() }
    }

    /// Finds this host in `table`, and decides how to reach it. If the daemon does not answer now, the next call
    /// decides.
    pub fn identify(&self, table: &HostTable, query: &HostQuery, login: &LoginSettings) {
        let id = self.find_worker_beside_collector(table, query).unwrap_or(table.own);
        // A failed lookup of the user's own account looks like another account, so that decision is made again.
        if matches!(self.access(id), None | Some(Access::Ssh(OTHER_ACCOUNT_REASON))) {
            let access = self.decide(id, table, query, login);
            tracing::debug!("access to this host: {access:?}");
            self.decision.store(access.map(|access| (id, access)));
        }
    }

    /// A collector is a daemon that accepts no jobs. If the queried daemon is one, returns the host of an ordinary daemon
    /// on this machine, which logins then treat as the local host.
    fn find_worker_beside_collector(&self, table: &HostTable, query: &HostQuery) -> Option<NodeId> {
        let collector = table.hosts.iter().find(|host| host.id == table.own && host.collector)?;
        let is_candidate = |host: &&HostView| !host.collector && collector.addresses.contains(&host.address);
        let candidates: Vec<NodeId> = table.hosts.iter().filter(is_candidate).map(|host| host.id).collect();
        if self.work != Work::Login || candidates.is_empty() {
            return None;
        }

        // A container can share this machine's name and address, so its daemon is asked.
        for mut client in local_daemons::connect_all(None, &query.settings.environment) {
            if let Ok(HostTable { own, .. }) = client.hosts()
                && candidates.contains(&own)
                && matches!(client.is_on_this_machine(), Ok(true))
            {
                return Some(own);
            }
        }
        None
    }

    /// Returns `None` for any other host.
    pub fn access(&self, host: NodeId) -> Option<Access> {
        let (own, access) = self.decision.load()?;
        (own == host).then_some(access)
    }

    /// This host, if the work can start there whatever the state of its sshd.
    pub fn id_if_ssh_is_optional(&self) -> Option<NodeId> {
        match self.decision.load()? {
            (own, Access::Direct | Access::SshIfPossible) => Some(own),
            (_, Access::Ssh(_)) => None,
        }
    }

    /// Changes [`Access::SshIfPossible`] to [`Access::Direct`].
    pub fn give_up_ssh(&self) {
        if let Some((own, Access::SshIfPossible)) = self.decision.load() {
            self.decision.store(Some((own, Access::Direct)));
        }
    }

    fn decide(&self, id: NodeId, table: &HostTable, query: &HostQuery, login: &LoginSettings) -> Option<Access> {
        if let Some(reason) = self.explicit_ssh_request(query, login) {
            return Some(Access::Ssh(reason));
        }

        let host = table.hosts.iter().find(|host| host.id == id && !host.collector)?;
        let mut client = Client::connect(&query.daemon, &query.settings.environment).ok()?;
        if !client.is_on_this_machine().ok()? {
            return Some(Access::Ssh("this command runs in another container or on another machine"));
        }

        if let Some(reason) = self.configured_ssh_request(login, host.name.as_str()) {
            return Some(Access::Ssh(reason));
        }
        if self.work == Work::DetachedJob && self.would_end_with_unit() {
            return Some(Access::SshIfPossible);
        }
        Some(Access::Direct)
    }

    /// Whether a job started without ssh would be killed with the desktop or service (the systemd *unit*) that starts
    /// it.
    fn would_end_with_unit(&self) -> bool {
        let is_runner_in_unit = self.runner_pid.is_some_and(|pid| logind::is_in_unit(&pid.to_string()));
        (is_runner_in_unit || logind::is_in_unit("self")) && !logind::can_leave_unit()
    }

    /// What asks for ssh on the command line or in peermon's settings.
    fn explicit_ssh_request(&self, query: &HostQuery, login: &LoginSettings) -> Option<&'static str> {
        let settings = &query.settings;
        if settings.files.ssh.always == Some(true) {
            return Some("ssh.always is set");
        }
        if settings.environment.ssh.is_some() || settings.files.ssh.program.is_some() {
            return Some("PEERMON_SSH or ssh.program is set");
        }
        if login.login_names().any(|name| !privileges::is_current_user(name)) {
            return Some(OTHER_ACCOUNT_REASON);
        }

        // Any ssh option asks for ssh, except `-l` (checked above), `-T` and a single `-t`. The last two only choose
        // between this terminal and none, whereas `-tt` creates one.
        let terminal = login.options.terminal.saturating_sub(1);
        let other_options = SshOptions { login: None, terminal, no_terminal: false, ..login.options.clone() };
        if self.work == Work::JobWithForwardedPorts || !passthrough_args(&other_options).is_empty() {
            return Some("an ssh option or a forwarding was given");
        }
        None
    }

    /// What asks for ssh in its own configuration. Jobs ignore configured commands and forwardings on every host.
    fn configured_ssh_request(&self, login: &LoginSettings, host_name: &str) -> Option<&'static str> {
        if !ConfigFile::may_set_any(&login.options, &LOGIN_KEYWORDS) {
            return None;
        }

        let config = login.effective_config(&SshCommand::new(&login.program, [], host_name));
        let has_other_user = config.user.is_some_and(|user| !privileges::is_current_user(user.as_ref()));
        if has_other_user && login.login_names().next().is_none() {
            return Some("the ssh configuration names another account");
        }
        if self.work == Work::Login && (config.has_port_forwards || config.remote_command.is_some()) {
            return Some("the ssh configuration has a forwarding or a RemoteCommand");
        }
        None
    }
}

/// Whether the daemon confirms that it runs on this machine.
pub(crate) fn is_daemon_on_this_machine(query: &HostQuery) -> bool {
    let client = Client::connect(&query.daemon, &query.settings.environment);
    matches!(client.and_then(|mut client| client.is_on_this_machine()), Ok(true))
}
