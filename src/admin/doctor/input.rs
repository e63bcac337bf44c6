//! Works out which daemon `peermon doctor` should check, and collects that daemon's status and file paths. If no daemon
//! answers, the selected port and the installed files decide which one the user means.
//!
//! A daemon's *scope* is the system or one user. A user's daemon is *private*, and is also *deployed* if `peermon net
//! up` manages it. A *checkup* is a daemon's reply that lists its files. Requesting one starts a *probe* of its peers
//! and seed hosts.

use std::ffi::OsStr;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use super::timeout::with_timeout;
use crate::cli::console::Console;
use crate::cli::daemon_commands;
use crate::cli::down_hosts;
use crate::cli::render::units;
use crate::cli::settings::default_daemon;
use crate::client::{Client, ClientError, DaemonEndpoint, DaemonSelector, HostTable, Port};
use crate::cluster::gossip::CONNECTIVITY_TEST_COOLDOWN;
use crate::config::client::{DaemonPortOrSocket, EnvVariableError, read_settings_files};
use crate::config::daemon::DaemonSettingsError;
use crate::config::file::SettingsFileError;
use crate::config::paths::{DaemonPaths, DaemonScope};
use crate::config::{
    DaemonConfigSources, DaemonSettings, DefaultOrExplicitPath, Environment, FileSettings, FileWarning, deployment,
    system_install, user_install,
};
use crate::model::{BlockedOperation, Checkup, DaemonStatus, FileInUse, RejectCount};
use crate::os::clock;
use crate::os::fs::fuse;
use crate::os::process::{privileges, processes};
use crate::os::{services, shell};

/// Longest wait for the daemon's connectivity probe, with a margin for slow hosts.
const PROBE_TIMEOUT: Duration = Duration::from_millis(2_000);

const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The fix for a daemon that does not belong to root, peermon or this user.
const ASK_OWNER_TO_RESTART_HINT: &str = "ask the daemon's owner to restart it";

/// The state that all checks share.
#[derive(Debug)]
pub(crate) struct DoctorInput {
    pub environment: Environment,
    pub selected_daemon: DaemonSelector,
    /// The owner of the network that the user's settings select, if it is a shared one.
    pub joined_network_owner: Option<String>,
    pub running_daemon: Result<RunningDaemon, ClientError>,
    /// The daemon's settings, or those that it would start with.
    pub settings: Result<DaemonSettings, DaemonSettingsError>,
    pub daemon_scope: DaemonScope,
    /// The deployment's directory, if `peermon net up` manages the daemon.
    pub deployment: Option<PathBuf>,
    /// The user that the daemon runs as, or would run as.
    pub uid: u32,
    pub files: FilePaths,
    /// The paths according to the settings alone, ignoring what the daemon reports.
    pub configured_files: FilePaths,
    /// Warnings or the error from reading this user's client settings.
    pub client_settings_result: Result<Vec<FileWarning>, SettingsFileError>,
}

/// The replies of a running daemon.
#[derive(Debug)]
pub(crate) struct RunningDaemon {
    pub endpoint: DaemonEndpoint,
    /// Its status after the probe.
    pub status: DaemonStatus,
    /// Its reject counters before the probe.
    pub reject_counts_before_probe: Vec<RejectCount>,
    pub table: HostTable,
    /// `None` if the daemon has refused, as it does while it is busy.
    pub checkup: Option<Checkup>,
    /// The daemon's reason for that.
    checkup_refusal: String,
    /// Whether the paths and process IDs that it reports are safe to use in suggested commands.
    pub is_trusted: bool,
    /// The probe began before this command did, so its results may be stale.
    is_probe_stale: bool,
}

/// Reads the settings with a timeout, unless the daemon already reports that the file blocks.
fn read_settings(
    source: &DaemonConfigSources,
    running_daemon: Option<&RunningDaemon>,
) -> Result<DaemonSettings, DaemonSettingsError> {
    let path =
        DaemonPaths::for_scope(source.scope, &source.environment).map(|paths| paths.settings).unwrap_or_default();
    let is_read_blocked =
        running_daemon.is_some_and(|running_daemon| running_daemon.describe_blocked_reads_under(&path).is_some());

    let sources_for_thread = source.clone();
    let settings_path = path.clone();
    let read = move || {
        fuse::wait_until_readable_if_fuse(&settings_path);
        sources_for_thread.read()
    };

    let result = if is_read_blocked { None } else { with_timeout(read) };
    result.unwrap_or_else(|| {
        let error = io::Error::new(io::ErrorKind::TimedOut, "read timed out");
        Err(DaemonSettingsError::File(SettingsFileError::Unreadable { path, error }))
    })
}

impl RunningDaemon {
    /// Why the checks that need a checkup are skipped.
    pub fn missing_checkup_message(&self) -> String {
        format!("the daemon refused this check: {}", self.checkup_refusal)
    }

    /// Whether all known hosts have one address, as a collector and a worker on the same machine do.
    pub fn is_single_machine(&self) -> bool {
        self.table.hosts.array_windows().all(|[host, next]| host.address == next.address)
    }

    /// Describes the daemon's blocked reads at or below `path`, if any.
    pub fn describe_blocked_reads_under(&self, path: &Path) -> Option<String> {
        let is_under_path = |blocked_operation: &&BlockedOperation| {
            blocked_operation
                .what
                .strip_prefix("reading ")
                .is_some_and(|stalled_path| Path::new(stalled_path).starts_with(path))
        };
        let describe = |blocked_operation: &BlockedOperation| {
            format!(
                "{} has been blocked for {}",
                blocked_operation.what,
                units::format_age(blocked_operation.since_hundredths)
            )
        };

        let descriptions: Vec<String> = self.status.hanging.iter().filter(is_under_path).map(describe).collect();
        if descriptions.is_empty() { None } else { Some(descriptions.join(", ")) }
    }
}

#[derive(Clone, Debug)]
pub(crate) struct FilePaths {
    pub settings: PathBuf,
    pub seed_file: DefaultOrExplicitPath,
    pub valid_ips: DefaultOrExplicitPath,
    pub key: DefaultOrExplicitPath,
}

impl DoctorInput {
    /// A copy of the daemon's `table`, followed by the hosts that have been down for too long to be in it.
    pub fn known_hosts(&self, table: &HostTable) -> HostTable {
        let client = Client::connect(&self.selected_daemon, &self.environment);
        let expired_hosts = client.and_then(|mut client| down_hosts::request_expired_hosts(&mut client));

        let mut table = table.clone();
        down_hosts::merge_expired_hosts(&mut table, &expired_hosts.unwrap_or_default());
        table
    }

    /// Queries the daemon, which starts its connectivity probe, and locates its files.
    pub fn collect(
        target: DaemonPortOrSocket,
        is_private_requested: bool,
        console: &Console,
    ) -> Result<(Self, Option<Client>), EnvVariableError> {
        let environment = Environment::of_process();
        let (client_files, client_settings_result) = match read_settings_files(&environment) {
            Ok((files, warnings)) => (files, Ok(warnings)),
            Err(error) => (FileSettings::default(), Err(error)),
        };

        let selected_daemon = DaemonSelector::resolve_if_configured(target, &environment, &client_files.client)?
            .unwrap_or_else(|| default_daemon(&environment, console));
        let configured_daemon = client_files.client.socket.map(DaemonSelector::At);
        let joined_network_owner =
            configured_daemon.and_then(|daemon| daemon.shared_network_owner().map(str::to_owned));

        let (running_daemon, client) = match query_daemon(&selected_daemon, &environment) {
            Ok((running_daemon, client)) => (Ok(running_daemon), Some(client)),
            Err(error) => (Err(error), None),
        };
        // A daemon named with --socket may be untrusted and must not choose which files root opens.
        let trusted_daemon = running_daemon.as_ref().ok().filter(|running_daemon| running_daemon.is_trusted);
        let checkup = trusted_daemon.and_then(|running_daemon| running_daemon.checkup.as_ref());

        // A running daemon is the deployed one if its settings are in the deployment's directory. If none answers,
        // decide by the selected port.
        let deployment = deployment::deployment_dir(&environment).filter(|directory| match checkup {
            Some(checkup) => Path::new(OsStr::from_bytes(&checkup.settings.path)).starts_with(directory),
            None => {
                running_daemon.is_err()
                    && directory.join("peermon").exists()
                    && targets_deployed_daemon(&selected_daemon, &environment)
            }
        });
        // A deployed or shared daemon is always private. Otherwise the scope comes from a trusted daemon's checkup,
        // else from the location of its socket, and if no daemon answers, from what is requested or installed.
        let daemon_scope = match (checkup, &running_daemon) {
            _ if deployment.is_some() || selected_daemon.shared_network_owner().is_some() => DaemonScope::User,
            (Some(checkup), _) if checkup.private => DaemonScope::User,
            (Some(_), _) => DaemonScope::System,
            (None, Ok(running_daemon)) => daemon_scope_of(&running_daemon.endpoint),
            (None, Err(_)) => fallback_daemon_scope(is_private_requested, &selected_daemon, &environment),
        };

        let uid = trusted_daemon.and_then(|running_daemon| processes::process_uid(running_daemon.status.pid));
        let default_uid = || match daemon_scope {
            DaemonScope::System => privileges::daemon_account().map_or(0, |account| account.uid),
            DaemonScope::User => privileges::current_uid(),
        };

        let config_dir = deployment.clone().or_else(|| environment.config_folder.clone());
        let environment = Environment { config_folder: config_dir, ..environment };
        let source = DaemonConfigSources {
            flags: FileSettings::default(),
            scope: daemon_scope,
            environment: environment.clone(),
        };
        let settings = read_settings(&source, running_daemon.as_ref().ok());
        let files = FilePaths::resolve_paths(checkup, settings.as_ref().ok(), daemon_scope, &environment);
        let configured_files = FilePaths::resolve_paths(None, settings.as_ref().ok(), daemon_scope, &environment);

        let uid = uid.unwrap_or_else(default_uid);
        Ok((
            Self {
                environment,
                selected_daemon,
                joined_network_owner,
                running_daemon,
                settings,
                daemon_scope,
                deployment,
                uid,
                files,
                configured_files,
                client_settings_result,
            },
            client,
        ))
    }

    /// Waits for the connectivity probe, and then updates the daemon's status.
    pub fn wait_for_probe(&mut self, client: Option<Client>) {
        let (Ok(running_daemon), Some(mut client)) = (&mut self.running_daemon, client) else { return };
        // If the daemon returned an earlier probe because of its rate limit, wait until it allows a new one.
        if let Some(checkup) = &mut running_daemon.checkup
            && running_daemon.is_probe_stale
        {
            std::thread::sleep(CONNECTIVITY_TEST_COOLDOWN.saturating_sub(probe_age(checkup)) + POLL_INTERVAL);
            match client.checkup() {
                Ok(newer) => *checkup = newer,
                Err(_) => return,
            }
        }

        let start = clock::now();
        while let Some(checkup) = &mut running_daemon.checkup
            && !checkup.is_over
            && clock::now().since(start) < PROBE_TIMEOUT
        {
            std::thread::sleep(POLL_INTERVAL);
            match client.checkup() {
                Ok(newer) => *checkup = newer,
                // The daemon is stopping or restarting: use the partial results.
                Err(_) => return,
            }
        }

        if let Ok(status) = client.status() {
            running_daemon.status = status;
        }
    }

    /// Whether socket ownership proves that the daemon is this user's. A TCP port proves nothing, because root binds it
    /// before dropping privileges.
    pub fn is_current_users_daemon(&self) -> bool {
        match self.running_daemon.as_ref().map(|running_daemon| &running_daemon.endpoint) {
            Ok(DaemonEndpoint::Unix(socket)) => {
                privileges::is_owned_by_current_user(socket)
                    && socket.parent().is_some_and(privileges::is_owned_by_current_user)
            }
            Ok(DaemonEndpoint::Tcp(_)) | Err(_) => false,
        }
    }

    /// The gossip port.
    pub fn port(&self) -> u16 {
        match (&self.running_daemon, &self.settings) {
            (Ok(running_daemon), _) => running_daemon.status.port,
            (Err(_), Ok(settings)) => settings.port.get(),
            (Err(_), Err(_)) => Port::GOSSIP.get(),
        }
    }

    pub fn client_port(&self) -> Port {
        match (&self.selected_daemon, &self.settings) {
            (DaemonSelector::OfPort(port), _) => *port,
            (DaemonSelector::At(_), Ok(settings)) => settings.client_port,
            (DaemonSelector::At(_), Err(_)) => Port::CLIENT,
        }
    }

    /// Whether the requested client port differs from the configured one, so that the settings describe another daemon.
    pub fn port_differs_from_settings(&self) -> bool {
        match (&self.selected_daemon, &self.settings) {
            (DaemonSelector::OfPort(port), Ok(settings)) => *port != settings.client_port,
            (DaemonSelector::At(_), Ok(_)) | (DaemonSelector::OfPort(_) | DaemonSelector::At(_), Err(_)) => false,
        }
    }

    /// The command that runs these checks on another host of the network.
    pub fn remote_doctor_command(&self) -> String {
        // A private installation is rarely in the PATH of a non-interactive login.
        let current_exe = || if self.daemon_scope == DaemonScope::User { std::env::current_exe().ok() } else { None };
        let executable = self.deployment.as_ref().map(|directory| directory.join("bin/peermon")).or_else(current_exe);
        // Quoted twice, for the local and the remote shell.
        let executable =
            executable.map_or_else(|| "peermon".to_owned(), |path| shell::quote(&shell::quote_path(&path)));

        let deployed_port = if self.deployment.is_some() { deployment::client_port(&self.environment) } else { None };
        match deployed_port.unwrap_or_else(|| self.client_port()) {
            Port::CLIENT => format!("{executable} doctor"),
            port => format!("{executable} doctor -p {port}"),
        }
    }

    /// The prefix of a suggested command that signals the daemon or changes its files.
    pub fn sudo_prefix(&self) -> &'static str {
        match self.daemon_scope {
            DaemonScope::System => shell::sudo_prefix(),
            DaemonScope::User => shell::same_user_prefix(),
        }
    }

    pub fn reload_command(&self) -> String {
        match (self.daemon_scope, &self.running_daemon) {
            (DaemonScope::System, _) if is_system_service_installed() => {
                services::root_service_command("reload", "peermon")
            }
            (DaemonScope::System | DaemonScope::User, Ok(running_daemon)) if !running_daemon.is_trusted => {
                ASK_OWNER_TO_RESTART_HINT.to_owned()
            }
            (DaemonScope::System | DaemonScope::User, Ok(running_daemon)) => {
                format!("{}kill -HUP {}", self.sudo_prefix(), running_daemon.status.pid)
            }
            (DaemonScope::System | DaemonScope::User, Err(_)) => "start the daemon".to_owned(),
        }
    }

    pub fn restart_command(&self) -> String {
        match (self.daemon_scope, &self.running_daemon) {
            (DaemonScope::System, _) if is_system_service_installed() => {
                services::root_service_command("restart", "peermon")
            }
            (DaemonScope::System | DaemonScope::User, Ok(running_daemon)) if !running_daemon.is_trusted => {
                ASK_OWNER_TO_RESTART_HINT.to_owned()
            }
            (DaemonScope::System | DaemonScope::User, Ok(running_daemon)) => {
                format!("{}kill {} and start the daemon again", self.sudo_prefix(), running_daemon.status.pid)
            }
            (_, Err(_)) if self.deployment.is_some() => "peermon net up".to_owned(),
            (DaemonScope::System, Err(_)) => shell::sudo_peermon("daemon --detach"),
            (DaemonScope::User, Err(_)) => daemon_commands::start(DaemonScope::User),
        }
    }
}

/// Whether this host was booted with systemd.
pub(crate) fn has_systemd() -> bool {
    Path::new("/run/systemd/system").exists()
}

fn is_system_service_installed() -> bool {
    const SERVICE_FILE_PATHS: [&str; 4] = [
        "/usr/lib/systemd/system/peermon.service",
        "/etc/systemd/system/peermon.service",
        "/usr/local/lib/systemd/system/peermon.service",
        "/etc/init.d/peermon",
    ];
    SERVICE_FILE_PATHS.iter().any(|file| Path::new(file).exists())
}

fn query_daemon(
    selected_daemon: &DaemonSelector,
    environment: &Environment,
) -> Result<(RunningDaemon, Client), ClientError> {
    let mut client = Client::connect(selected_daemon, environment)?;
    let status = client.status()?;
    let table = client.hosts()?;

    let requested_at = clock::now();
    let (checkup, checkup_refusal) = match client.checkup() {
        Ok(checkup) => (Some(checkup), String::new()),
        Err(ClientError::Refused(reason)) => (None, reason),
        Err(error) => return Err(error),
    };
    let is_probe_stale = checkup.as_ref().is_some_and(|checkup| probe_age(checkup) > clock::now().since(requested_at));

    let reject_counts_before_probe = status.rejects.clone();
    let endpoint = client.daemon().clone();
    let is_trusted = client.is_trusted();
    Ok((
        RunningDaemon {
            endpoint,
            status,
            reject_counts_before_probe,
            table,
            checkup,
            checkup_refusal,
            is_trusted,
            is_probe_stale,
        },
        client,
    ))
}

/// The age of the probe at the time of the reply.
fn probe_age(checkup: &Checkup) -> Duration {
    Duration::from_millis(checkup.examined_hundredths.saturating_mul(10))
}

fn daemon_scope_of(endpoint: &DaemonEndpoint) -> DaemonScope {
    match endpoint {
        DaemonEndpoint::Unix(path) if !path.starts_with("/run/peermon") => DaemonScope::User,
        DaemonEndpoint::Unix(_) | DaemonEndpoint::Tcp(_) => DaemonScope::System,
    }
}

/// Guesses whether the user means the deployed daemon, when none answers at the selected port. The first matching rule
/// decides:
///
/// 1. Yes, if the port is the deployment's.
/// 2. No, if the user has a key for another private daemon, and so may mean that one.
/// 3. Yes, if the port is not the default and the deployment records no port, as after `net down`.
/// 4. No, if the system has a configuration directory, which suggests a system daemon. Otherwise yes.
fn targets_deployed_daemon(selected_daemon: &DaemonSelector, environment: &Environment) -> bool {
    let DaemonSelector::OfPort(port) = selected_daemon else { return false };
    match deployment::client_port(environment) {
        Some(deployed_port) if deployed_port == *port => true,
        _ if has_user_scope_key(environment) => false,
        None if *port != Port::CLIENT => true,
        Some(_) | None => !environment.system_config_folder().exists(),
    }
}

fn has_user_scope_key(environment: &Environment) -> bool {
    DaemonPaths::for_scope(DaemonScope::User, environment).is_some_and(|paths| paths.key.exists())
}

/// The scope to check if no daemon answers: that of `peermon daemon`, unless a private one is selected or installed.
fn fallback_daemon_scope(
    is_private_requested: bool,
    selected_daemon: &DaemonSelector,
    environment: &Environment,
) -> DaemonScope {
    let is_installed_for_user = user_install::has_port_on_this_host(environment, Port::CLIENT);
    let selects_user_daemon = || *selected_daemon != DaemonSelector::default() && has_user_scope_key(environment);

    if is_private_requested || is_installed_for_user || selects_user_daemon() {
        DaemonScope::User
    } else {
        system_install::default_scope(environment)
    }
}

impl FilePaths {
    /// Prefers the paths that the daemon reports, then the settings, then the defaults.
    fn resolve_paths(
        checkup: Option<&Checkup>,
        settings: Option<&DaemonSettings>,
        daemon_scope: DaemonScope,
        environment: &Environment,
    ) -> Self {
        let path = |file: &FileInUse| PathBuf::from(OsStr::from_bytes(&file.path));
        let source = |file: &FileInUse| {
            if file.named {
                DefaultOrExplicitPath::Explicit(path(file))
            } else {
                DefaultOrExplicitPath::Default(path(file))
            }
        };
        let paths = DaemonPaths::for_scope(daemon_scope, environment);
        let default_settings = paths.as_ref().map(|paths| paths.settings.clone()).unwrap_or_default();

        match (checkup, settings) {
            (Some(checkup), _) => Self {
                settings: path(&checkup.settings),
                seed_file: source(&checkup.machines),
                valid_ips: source(&checkup.valid_ips),
                key: source(&checkup.key),
            },
            (None, Some(settings)) => Self {
                settings: default_settings,
                seed_file: settings.seeds.clone(),
                valid_ips: settings.valid_ips.clone(),
                key: settings.key.clone(),
            },
            (None, None) => {
                let default_path = |path: fn(&DaemonPaths) -> &PathBuf| {
                    DefaultOrExplicitPath::Default(paths.as_ref().map(|paths| path(paths).clone()).unwrap_or_default())
                };
                Self {
                    settings: default_settings,
                    seed_file: default_path(|paths| &paths.seeds),
                    valid_ips: default_path(|paths| &paths.valid_ips),
                    key: default_path(|paths| &paths.key),
                }
            }
        }
    }
}
