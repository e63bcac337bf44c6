//! Loads a client's settings, connects to its daemon, and turns connection errors into messages.

use std::sync::Once;
use std::time::Duration;
use std::{fs, io, thread};

use crossbeam::channel::{self, RecvTimeoutError};

use super::args::ClientArgs;
use super::console::Console;
use super::daemon_commands::{self, has_user_unit};
use super::demo;
use super::exit::{Exit, Failure};
use crate::client::{
    Client, ClientError, DRAIN_NOT_SAVED_MESSAGE, DaemonSelector, Port, Refusal, SkipReason, fallback_port,
};
use crate::config::client::{DaemonPortOrSocket, read_settings_files};
use crate::config::file::SettingsFileError;
use crate::config::paths::{DaemonPaths, DaemonScope, RuntimeDirs};
use crate::config::{Environment, FileSettings, deployment, system_install, user_install};
use crate::os::fs::nfs;
use crate::os::net::shared_socket;
use crate::os::process::{privileges, processes};
use crate::os::services::ServiceManager;
use crate::os::shell;

/// The hint for a user whose `peermon net up` network has no daemon on this host.
const DEPLOYED_DAEMON_HINT: &str =
    "retry on a host of your private network; if this is one, 'peermon net up' restarts its daemon";

/// Longer than an automounter needs for a working server.
const FILE_SERVER_NOTICE_DELAY: Duration = Duration::from_secs(5);

/// The hint if the user's settings file cannot even be looked up, as when a service has kept root's `HOME`.
pub(crate) fn unusable_home_hint(error: &SettingsFileError, environment: &Environment) -> Option<&'static str> {
    let SettingsFileError::Unreadable { path, error } = error else { return None };
    let is_blocked = matches!(error.kind(), io::ErrorKind::PermissionDenied | io::ErrorKind::NotADirectory);
    if !is_blocked || !environment.is_in_own_folder(path) || path.symlink_metadata().is_ok() {
        return None;
    }
    Some(
        "this account cannot enter a directory of that path; correct HOME (or XDG_CONFIG_HOME), or the directory's permissions",
    )
}

/// The kind of daemon that a hint tells the user to start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DaemonRole {
    Worker,
    Collector,
}

/// The environment and the settings files, read once.
#[derive(Clone, Debug)]
pub struct LoadedSettings {
    /// The relevant environment variables.
    pub environment: Environment,
    /// The merged settings files.
    pub files: FileSettings,
    /// The daemon to suggest if none answers.
    pub suggested_role: DaemonRole,
    console: Console,
}

impl LoadedSettings {
    /// Loads the settings. Unknown keys are only warnings, because they may belong to a newer version.
    pub fn load(console: &Console) -> Result<Self, Failure> {
        let environment = Environment::of_process();
        let (files, file_warnings) =
            with_file_server_notice(&environment, console, read_settings_files).map_err(|error| {
                let hint = unusable_home_hint(&error, &environment)
                    .unwrap_or("correct the file; 'man peermon-daemon' lists the settings");
                Failure::new(Exit::Usage, error, hint)
            })?;
        for finding in file_warnings {
            console.warn(finding);
        }
        Ok(Self { environment, files, suggested_role: DaemonRole::Worker, console: console.clone() })
    }

    /// Selects the daemon to query.
    pub fn daemon(&self, args: &ClientArgs) -> Result<DaemonSelector, Failure> {
        Ok(self.configured_daemon(args)?.unwrap_or_else(|| default_daemon(&self.environment, &self.console)))
    }

    /// The daemon that the options, the environment or the settings name, if any.
    pub fn configured_daemon(&self, args: &ClientArgs) -> Result<Option<DaemonSelector>, Failure> {
        let flags = DaemonPortOrSocket { port: args.port, socket: args.socket.clone() };
        DaemonSelector::resolve_if_configured(flags, &self.environment, &self.files.client).map_err(|error| {
            let variable = error.variable;
            Failure::new(Exit::Usage, error, format_args!("correct or unset {variable}"))
        })
    }

    /// Connects to `daemon` and makes one request.
    pub fn request<T>(
        &self,
        daemon: &DaemonSelector,
        send_request: impl FnOnce(&mut Client) -> Result<T, ClientError>,
    ) -> Result<DaemonAnswer<T>, Failure> {
        let to_failure = |error: ClientError| client_failure_for_role(&error, daemon, self.suggested_role);
        let mut client = Client::connect(daemon, &self.environment).map_err(to_failure)?;
        tracing::debug!("asking the daemon at {}", client.daemon());
        let reply = send_request(&mut client).map_err(to_failure)?;

        let warnings = client
            .skipped_listeners()
            .iter()
            .map(|attempt| format!("ignored {attempt}: not run by root, peermon or you"));
        let warnings = warnings.collect();
        Ok(DaemonAnswer { client, reply, warnings })
    }
}

/// The result of [`LoadedSettings::request`].
pub struct DaemonAnswer<T> {
    pub client: Client,
    pub reply: T,
    /// The warnings about untrusted listeners that were skipped.
    pub warnings: Vec<String>,
}

/// Calls `read`, a command's first access to the home directory, and tells the user if that blocks.
fn with_file_server_notice<T>(environment: &Environment, console: &Console, read: fn(&Environment) -> T) -> T {
    let Some(directory) = &environment.config_folder else { return read(environment) };

    let (finished, receiver) = channel::unbounded::<()>();
    let notice = format!("waiting for the file system of {}; its server may be down", directory.display());
    let console = console.clone();
    let timer = thread::Builder::new().spawn(move || {
        if receiver.recv_timeout(FILE_SERVER_NOTICE_DELAY) == Err(RecvTimeoutError::Timeout) {
            console.info(notice);
        }
    });

    // Contact the file server while the timer runs. The settings might come from a cache, and a later access would then
    // block without a notice.
    nfs::revalidate_parent(directory);
    let result = read(environment);

    drop(finished);
    // The command may go on to block signals, which this thread would still receive.
    let _ = timer.map(thread::JoinHandle::join);
    result
}

/// The daemon to query if the user has named none. A fallback to the saved network is announced once, on a terminal.
pub(crate) fn default_daemon(environment: &Environment, console: &Console) -> DaemonSelector {
    static DEFAULT_DAEMON_NOTICE_ONCE: Once = Once::new();
    let Some(port) = fallback_port(environment) else { return DaemonSelector::default() };
    if console.is_stderr_terminal() {
        DEFAULT_DAEMON_NOTICE_ONCE.call_once(|| {
            console.info(format_args!("using your network from 'peermon net up' (PEERMON_CLIENT_PORT={port})"));
        });
    }
    DaemonSelector::OfPort(port)
}

/// Adds an exit code and a hint to a client error.
#[must_use]
pub fn client_failure(error: &ClientError, daemon: &DaemonSelector) -> Failure {
    client_failure_for_role(error, daemon, DaemonRole::Worker)
}

fn client_failure_for_role(error: &ClientError, daemon: &DaemonSelector, role: DaemonRole) -> Failure {
    if let Some(hint) = daemon.shared_network_owner().and_then(|owner| shared_network_hint(error, owner)) {
        let exit = if matches!(error, ClientError::NoDaemon(_)) { Exit::NoDaemon } else { Exit::Refused };
        return Failure::new(exit, error, hint);
    }

    let (exit, hint) = match error {
        ClientError::Settings(_) => {
            (Exit::Usage, "use an IP address instead of the name, or correct the settings".to_owned())
        }
        ClientError::NoDaemon(_) => (Exit::NoDaemon, no_daemon_hint(daemon, role)),
        ClientError::Untrusted(attempts) => {
            let owner = attempts.iter().find_map(|attempt| match attempt.why {
                SkipReason::Stranger { uid } => Some(processes::user_name(uid)),
                SkipReason::Io(_) | SkipReason::Unknown => None,
            });
            let advice = owner.map_or_else(
                || "use --socket to connect anyway".to_owned(),
                |owner| format!("this is probably {}", other_users_network_advice(&owner)),
            );
            (
                Exit::Refused,
                format!("only daemons run by root, {} or you are trusted; {advice}", privileges::DAEMON_USER),
            )
        }
        ClientError::Timeout(_) => {
            let status_command =
                ServiceManager::for_service("peermon").map(|manager| manager.command("status", "peermon"));
            let status_command = status_command.unwrap_or_else(|| "ps -C peermon -o pid,stat,etime,user".to_owned());
            (
                Exit::NoDaemon,
                format!("the daemon may be suspended or the host out of memory; check with '{status_command}'"),
            )
        }
        ClientError::Io { .. } => (Exit::NoDaemon, "the daemon may be restarting; try again".to_owned()),
        ClientError::Protocol { .. } | ClientError::OtherReply(_) => (
            Exit::NoDaemon,
            "restart the daemon if peermon was upgraded; otherwise check whether another program uses the port"
                .to_owned(),
        ),
        ClientError::Refused(reason) => {
            let hint = match Refusal::classify(reason) {
                Refusal::DrainNotSaved => return unsaved_drain_failure(reason),
                Refusal::HistoryDisabled => "use another host, or change the setting and restart the daemon".to_owned(),
                Refusal::NeedsPrivilege => "run the command with sudo".to_owned(),
                Refusal::PrivateDaemon { owner_uid } => private_daemon_hint(owner_uid),
                Refusal::UnsupportedRequest | Refusal::Other => {
                    "if peermon was upgraded, restart the daemon".to_owned()
                }
            };
            (Exit::Refused, hint)
        }
    };
    Failure::new(exit, error, hint)
}

fn unsaved_drain_failure(reason: &str) -> Failure {
    let message = reason.replacen(DRAIN_NOT_SAVED_MESSAGE, "the change took effect but could not be saved", 1);
    let hint = format!(
        "{} and repeat the command, or the change will be lost when the daemon restarts",
        hint_for_write_error(reason)
    );
    Failure::new(Exit::Failed, message, hint)
}

/// The hint for a user of the network that `owner` shares, if the usual one does not apply.
pub(crate) fn shared_network_hint(error: &ClientError, owner: &str) -> Option<String> {
    match error {
        ClientError::NoDaemon(_) => Some(format!(
            "{owner} shares no network on this host; use one of its hosts, ask {owner} to run 'peermon net up --share \
             USERS', or stop using it with 'peermon net leave'"
        )),
        ClientError::Untrusted(_) => Some(format!(
            "the listener does not run as {owner} and may be an impostor; tell {owner} or an administrator"
        )),
        _ => match error.refusal()? {
            Refusal::PrivateDaemon { .. } => Some(format!(
                "ask {owner} to include you in 'peermon net up --share USERS', or stop using it with 'peermon net leave'"
            )),
            Refusal::NeedsPrivilege => Some(format!("ask {owner}, who owns this network")),
            _ => None,
        },
    }
}

/// The hint for a refusal by another user's private daemon.
pub(crate) fn private_daemon_hint(owner_uid: u32) -> String {
    format!("this is {}", other_users_network_advice(&processes::user_name(owner_uid)))
}

fn other_users_network_advice(owner: &str) -> String {
    const ALTERNATIVES: &str =
        "start your own with 'peermon net up HOSTS', or ask an administrator to install peermon for all users";
    // An account without a name cannot share its network.
    if privileges::uid_of_user(owner).is_none() {
        return format!("the private network of {owner}; {ALTERNATIVES}");
    }
    format!(
        "the private network of user {owner}, which you can use with 'peermon net join {owner}' if {owner} shares it \
         with you; otherwise {ALTERNATIVES}"
    )
}

/// What to do about the daemon's write error, which reaches the client only as text.
fn hint_for_write_error(reason: &str) -> &'static str {
    const HINTS_BY_CAUSE: [(&str, &str); 4] = [
        ("no space", "free some disk space"),
        ("quota", "free some disk space"),
        ("read-only", "remount the daemon's state directory read-write"),
        ("permission denied", "give the daemon write access to its state directory"),
    ];

    let reason = reason.to_ascii_lowercase();
    let matching_entry = HINTS_BY_CAUSE.iter().find(|(cause, _)| reason.contains(cause));
    matching_entry.map_or("check the file system of the daemon's state directory", |(_, remedy)| remedy)
}

/// The hint for a user who gave a local daemon's gossip port as the client port. It is `None` if no daemon gossips on `port`.
pub(crate) fn gossip_port_hint(port: Port) -> Option<String> {
    let environment = Environment::of_process();
    let dirs = RuntimeDirs::for_user(&environment, privileges::current_uid());
    let dirs = dirs.session_daemon_dir.into_iter().chain(dirs.detached_daemon_dirs).chain([dirs.system]);

    dirs.flat_map(fs::read_dir).flatten().flatten().find_map(|entry| {
        let client_port = entry.file_name().to_str()?.strip_suffix(".sock")?.parse().ok()?;
        let status = Client::connect(&DaemonSelector::OfPort(client_port), &environment).ok()?.status().ok()?;
        (status.port == port.get())
            .then(|| format!("{port} is the daemon's gossip port, but commands need its client port: -p {client_port}"))
    })
}

/// Guesses which daemon the user meant, and says how to select or start it.
fn no_daemon_hint(daemon: &DaemonSelector, role: DaemonRole) -> String {
    if let DaemonSelector::OfPort(port) = *daemon
        && port != Port::CLIENT
        && let Some(hint) = gossip_port_hint(port)
    {
        return hint;
    }

    let environment = Environment::of_process();
    // `deployed_port` is the client port of the user's `peermon net up` network.
    match (daemon, deployment::client_port(&environment)) {
        (DaemonSelector::OfPort(port), Some(deployed_port)) if *port == deployed_port => {
            DEPLOYED_DAEMON_HINT.to_owned()
        }
        // The command used another port, so suggest that network, unless a demo is running.
        (DaemonSelector::OfPort(port), Some(deployed_port)) if demo::find_running_demo_socket().is_none() => {
            let selection_hint = match Client::connect(&DaemonSelector::OfPort(deployed_port), &environment) {
                Ok(_) => deployment::port_selection_hint(deployed_port),
                Err(_) => DEPLOYED_DAEMON_HINT.to_owned(),
            };

            // The default port may also have been meant for an installed daemon.
            let has_user_config =
                DaemonPaths::for_scope(DaemonScope::User, &environment).is_some_and(|paths| paths.seeds.exists());
            if *port == Port::CLIENT
                && (has_user_config || has_user_unit() || environment.system_config_folder().exists())
            {
                format!("'peermon doctor' shows how to start the installed daemon; {selection_hint}")
            } else {
                selection_hint
            }
        }
        _ => start_hint(daemon, role),
    }
}

fn start_hint(daemon: &DaemonSelector, role: DaemonRole) -> String {
    match daemon {
        DaemonSelector::OfPort(Port::CLIENT) => {
            if let Some(socket) = demo::find_running_demo_socket() {
                return format!("to use the running demo: export PEERMON_SOCKET={}", shell::quote_path(&socket));
            }

            let is_colleague =
                |owner: &String| privileges::uid_of_user(owner).is_some_and(|uid| uid != privileges::current_uid());
            if let Some(owner) = shared_socket::apparent_owners().into_iter().find(is_colleague) {
                return format!("this host runs {}", other_users_network_advice(&owner));
            }

            let environment = Environment::of_process();
            let scope = if user_install::has_port_on_this_host(&environment, Port::CLIENT) {
                DaemonScope::User
            } else {
                system_install::default_scope(&environment)
            };

            let hint = format!("start it with: {}", daemon_commands::start(scope));
            // A service keeps its role, but a plain `-c` lasts for one run.
            if role == DaemonRole::Collector && daemon_commands::service(scope, "start").is_none() {
                return format!("{hint} -c; omit -c only if this host should get logins and jobs");
            }
            hint
        }
        DaemonSelector::OfPort(port) => {
            format!(
                "check that the daemon is running and that {port} is its client port (daemon -l), or run 'peermon doctor'"
            )
        }
        DaemonSelector::At(_) if demo::is_unusable(daemon) => demo::ENDED_HINT.to_owned(),
        DaemonSelector::At(_) => {
            "check that the daemon is running, or remove --socket or PEERMON_SOCKET to use the default daemon"
                .to_owned()
        }
    }
}

#[cfg(test)]
impl LoadedSettings {
    pub(super) fn without_environment(files: FileSettings, console: &Console) -> Self {
        Self {
            environment: Environment::default(),
            files,
            suggested_role: DaemonRole::Worker,
            console: console.clone(),
        }
    }
}
