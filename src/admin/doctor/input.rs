//! Collects the input of the checks: the daemon's status and the locations of its files.

use std::ffi::OsStr;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use super::timeout::with_timeout;
use crate::cli::render::units;
use crate::client::{Candidate, Client, ClientError, Daemon, HostTable, Port};
use crate::cluster::gossip::EXAMINATION_PAUSE;
use crate::config::client::{ClientLayer, VariableError, read_files};
use crate::config::daemon::DaemonSettingsError;
use crate::config::file::FileError;
use crate::config::paths::{DaemonPaths, Realm};
use crate::config::{DaemonSettings, DaemonSource, Environment, FileSettings, FileSource, FileWarning, deployment};
use crate::model::{Checkup, DaemonStatus, FileInUse, Hanging, RejectCount};
use crate::os::clock;
use crate::os::fs::fuse;
use crate::os::process::{privileges, processes};
use crate::os::{services, shell};

/// Longest wait for the daemon's connectivity probe, with a margin for slow hosts.
const EXAMINATION_MAX: Duration = Duration::from_millis(2_000);

/// Polling interval while the probe runs.
const PAUSE: Duration = Duration::from_millis(50);

/// The fix for a daemon that does not belong to root, peermon or this user.
const ASK_ITS_USER: &str = "ask the daemon's owner to restart it";

/// The state that all checks share.
#[derive(Debug)]
pub(crate) struct CheckInput {
    pub environment: Environment,
    /// The daemon that the user selected.
    pub wanted: Daemon,
    pub running: Result<RunningDaemon, ClientError>,
    /// The daemon's settings, or those that it would start with.
    pub settings: Result<DaemonSettings, DaemonSettingsError>,
    pub realm: Realm,
    /// The deployment's directory, if `peermon net up` manages the daemon.
    pub deployment: Option<PathBuf>,
    /// The user that the daemon runs as, or would run as.
    pub uid: u32,
    pub files: FilePaths,
    /// The paths according to the settings alone, ignoring what the daemon reports.
    pub known: FilePaths,
    /// Warnings or the error from reading this user's client settings.
    pub client_settings: Result<Vec<FileWarning>, FileError>,
}

/// The replies of a running daemon.
#[derive(Debug)]
pub(crate) struct RunningDaemon {
    pub at: Candidate,
    /// Its status after the probe.
    pub status: DaemonStatus,
    /// Its reject counters before the probe.
    pub refused_before: Vec<RejectCount>,
    pub table: HostTable,
    /// `None` if the daemon is too old to support checkups.
    pub checkup: Option<Checkup>,
    /// Whether the paths and process IDs that it reports are safe to use in suggested commands.
    pub is_trusted: bool,
    /// The probe began before this command did, so its results may be stale.
    is_earlier: bool,
}

/// Reads the settings with a timeout, unless the daemon already reports that the file blocks.
fn read_settings(
    source: &DaemonSource,
    running: Option<&RunningDaemon>,
) -> Result<DaemonSettings, DaemonSettingsError> {
    let path = DaemonPaths::of(source.realm, &source.environment).map(|paths| paths.settings).unwrap_or_default();
    let hangs = running.is_some_and(|running| running.hangs_at(&path).is_some());
    let (from, at) = (source.clone(), path.clone());
    let read = move || {
        fuse::wait_for(&at);
        from.read()
    };
    let read = if hangs { None } else { with_timeout(read) };
    read.unwrap_or_else(|| {
        let error = io::Error::new(io::ErrorKind::TimedOut, "read timed out");
        Err(DaemonSettingsError::File(FileError::Unreadable { path, error }))
    })
}

impl RunningDaemon {
    /// Describes the daemon's blocked reads at or below `path`, if any.
    pub fn hangs_at(&self, path: &Path) -> Option<String> {
        let is_at = |hanging: &&Hanging| {
            hanging.what.strip_prefix("reading ").is_some_and(|read| Path::new(read).starts_with(path))
        };
        let said = |hanging: &Hanging| {
            format!("{} has been blocked for {}", hanging.what, units::age(hanging.since_hundredths))
        };
        let said: Vec<String> = self.status.hanging.iter().filter(is_at).map(said).collect();
        (!said.is_empty()).then(|| said.join(", "))
    }
}

/// The paths of the configuration files.
#[derive(Clone, Debug)]
pub(crate) struct FilePaths {
    pub settings: PathBuf,
    pub machines: FileSource,
    pub valid_ips: FileSource,
    pub key: FileSource,
}

impl CheckInput {
    /// Queries the daemon, which starts its connectivity probe, and locates its files.
    pub fn collect(target: ClientLayer, private: bool) -> Result<(Self, Option<Client>), VariableError> {
        let environment = Environment::of_process();
        let (client_files, client_settings) = match read_files(&environment) {
            Ok((files, odd)) => (files, Ok(odd)),
            Err(error) => (FileSettings::default(), Err(error)),
        };
        let wanted = Daemon::settle(target, &environment, &client_files.client)?;
        let (running, client) = match ask(&wanted, &environment) {
            Ok((running, client)) => (Ok(running), Some(client)),
            Err(error) => (Err(error), None),
        };
        // A daemon named with --socket may be untrusted and must not choose which files root opens.
        let trusted = running.as_ref().ok().filter(|running| running.is_trusted);
        let checkup = trusted.and_then(|running| running.checkup.as_ref());
        let deployment = deployment::directory(&environment).filter(|directory| match checkup {
            Some(checkup) => Path::new(OsStr::from_bytes(&checkup.settings.path)).starts_with(directory),
            None => running.is_err() && directory.join("peermon").exists() && means_deployment(&wanted, &environment),
        });
        let realm = match (checkup, &running) {
            _ if deployment.is_some() => Realm::User,
            (Some(checkup), _) if checkup.private => Realm::User,
            (Some(_), _) => Realm::System,
            (None, Ok(running)) => realm_of(&running.at),
            (None, Err(_)) => realm_to_look_at(private, &wanted, &environment),
        };
        let uid = trusted.and_then(|running| processes::uid_of(running.status.pid));
        let usual_uid = || match realm {
            Realm::System => privileges::account().map_or(0, |account| account.uid),
            Realm::User => privileges::own_uid(),
        };
        let config_folder = deployment.clone().or_else(|| environment.config_folder.clone());
        let environment = Environment { config_folder, ..environment };
        let source = DaemonSource { flags: FileSettings::default(), realm, environment: environment.clone() };
        let settings = read_settings(&source, running.as_ref().ok());
        let files = FilePaths::find(checkup, settings.as_ref().ok(), realm, &environment);
        let known = FilePaths::find(None, settings.as_ref().ok(), realm, &environment);
        let uid = uid.unwrap_or_else(usual_uid);
        Ok((
            Self { environment, wanted, running, settings, realm, deployment, uid, files, known, client_settings },
            client,
        ))
    }

    /// Waits for the connectivity probe to finish.
    pub fn finish(&mut self, client: Option<Client>) {
        let (Ok(running), Some(mut client)) = (&mut self.running, client) else { return };
        if let Some(checkup) = &mut running.checkup
            && running.is_earlier
        {
            std::thread::sleep(EXAMINATION_PAUSE.saturating_sub(age(checkup)) + PAUSE);
            match client.checkup() {
                Ok(newer) => *checkup = newer,
                Err(_) => return,
            }
        }
        let begin = clock::now();
        while let Some(checkup) = &mut running.checkup
            && !checkup.is_over
            && clock::now().since(begin) < EXAMINATION_MAX
        {
            std::thread::sleep(PAUSE);
            match client.checkup() {
                Ok(newer) => *checkup = newer,
                // The daemon is stopping or restarting: use the partial results.
                Err(_) => return,
            }
        }
        if let Ok(status) = client.status() {
            running.status = status;
        }
    }

    /// Whether socket ownership proves that the daemon is this user's. A TCP port proves nothing, because root binds it
    /// before dropping privileges.
    pub fn is_own_daemon(&self) -> bool {
        match self.running.as_ref().map(|running| &running.at) {
            Ok(Candidate::Unix(socket)) => privileges::owns(socket) && socket.parent().is_some_and(privileges::owns),
            Ok(Candidate::Tcp(_)) | Err(_) => false,
        }
    }

    /// The gossip port.
    pub fn port(&self) -> u16 {
        match (&self.running, &self.settings) {
            (Ok(running), _) => running.status.port,
            (Err(_), Ok(settings)) => settings.port.get(),
            (Err(_), Err(_)) => Port::GOSSIP.get(),
        }
    }

    /// The client port.
    pub fn client_port(&self) -> Port {
        match (&self.wanted, &self.settings) {
            (Daemon::OfPort(port), _) => *port,
            (Daemon::At(_), Ok(settings)) => settings.client_port,
            (Daemon::At(_), Err(_)) => Port::CLIENT,
        }
    }

    /// Whether the requested client port differs from the configured one, so that the settings describe another daemon.
    pub fn is_other_network(&self) -> bool {
        match (&self.wanted, &self.settings) {
            (Daemon::OfPort(port), Ok(settings)) => *port != settings.client_port,
            (Daemon::At(_), Ok(_)) | (Daemon::OfPort(_) | Daemon::At(_), Err(_)) => false,
        }
    }

    /// The command that runs these checks on another host of the network.
    pub fn remote_doctor(&self) -> String {
        // A private installation is rarely in the PATH of a non-interactive login.
        let own = || std::env::current_exe().ok().filter(|_| self.realm == Realm::User);
        let program = self.deployment.as_ref().map(|directory| directory.join("bin/peermon")).or_else(own);
        // Quoted twice, for the local and the remote shell.
        let program = program.map_or_else(|| "peermon".to_owned(), |path| shell::word(&shell::path(&path)));
        let deployed = self.deployment.as_ref().and_then(|_| deployment::client_port(&self.environment));
        match deployed.unwrap_or_else(|| self.client_port()) {
            Port::CLIENT => format!("{program} doctor"),
            port => format!("{program} doctor -p {port}"),
        }
    }

    /// The command that reloads the daemon.
    pub fn reload(&self) -> String {
        match (self.realm, &self.running) {
            (Realm::System, _) if is_service() => services::typed("reload", "peermon"),
            (Realm::System | Realm::User, Ok(running)) if !running.is_trusted => ASK_ITS_USER.to_owned(),
            (Realm::System | Realm::User, Ok(running)) => format!("kill -HUP {}", running.status.pid),
            (Realm::System | Realm::User, Err(_)) => "start the daemon".to_owned(),
        }
    }

    /// The command that restarts the daemon.
    pub fn restart(&self) -> String {
        match (self.realm, &self.running) {
            (Realm::System, _) if is_service() => services::typed("restart", "peermon"),
            (Realm::System | Realm::User, Ok(running)) if !running.is_trusted => ASK_ITS_USER.to_owned(),
            (Realm::System | Realm::User, Ok(running)) => {
                format!("kill {} and start the daemon again", running.status.pid)
            }
            (_, Err(_)) if self.deployment.is_some() => "peermon net up".to_owned(),
            (Realm::System, Err(_)) => "sudo peermon daemon --detach".to_owned(),
            (Realm::User, Err(_)) => "peermon daemon --user --detach".to_owned(),
        }
    }
}

/// Whether this host was booted with systemd.
pub(crate) fn has_systemd() -> bool {
    Path::new("/run/systemd/system").exists()
}

/// Whether peermon is installed as a system service.
fn is_service() -> bool {
    const SERVICES: [&str; 4] = [
        "/usr/lib/systemd/system/peermon.service",
        "/etc/systemd/system/peermon.service",
        "/usr/local/lib/systemd/system/peermon.service",
        "/etc/init.d/peermon",
    ];
    SERVICES.iter().any(|file| Path::new(file).exists())
}

fn ask(wanted: &Daemon, environment: &Environment) -> Result<(RunningDaemon, Client), ClientError> {
    let mut client = Client::connect(wanted, environment)?;
    let status = client.status()?;
    let table = client.hosts()?;
    let asked = clock::now();
    let checkup = match client.checkup() {
        Ok(checkup) => Some(checkup),
        Err(ClientError::Refused(_)) => None,
        Err(error) => return Err(error),
    };
    let is_earlier = checkup.as_ref().is_some_and(|checkup| age(checkup) > clock::now().since(asked));
    let refused_before = status.rejects.clone();
    let (at, is_trusted) = (client.daemon().clone(), client.is_trusted());
    Ok((RunningDaemon { at, status, refused_before, table, checkup, is_trusted, is_earlier }, client))
}

/// The age of the probe at the time of the reply.
fn age(checkup: &Checkup) -> Duration {
    Duration::from_millis(checkup.examined_hundredths.saturating_mul(10))
}

fn realm_of(at: &Candidate) -> Realm {
    match at {
        Candidate::Unix(path) if !path.starts_with("/run/peermon") => Realm::User,
        Candidate::Unix(_) | Candidate::Tcp(_) => Realm::System,
    }
}

/// Whether `wanted`, which does not answer, is the deployed daemon, or no other daemon is configured for it.
fn means_deployment(wanted: &Daemon, environment: &Environment) -> bool {
    let Daemon::OfPort(port) = wanted else { return false };
    match deployment::client_port(environment) {
        Some(deployed) if deployed == *port => true,
        _ if has_private_key(environment) => false,
        // `net down` removes the record of the port.
        None if *port != Port::CLIENT => true,
        Some(_) | None => !environment.system_config_folder().exists(),
    }
}

fn has_private_key(environment: &Environment) -> bool {
    DaemonPaths::of(Realm::User, environment).is_some_and(|paths| paths.key.exists())
}

/// The realm to check if no daemon answers: the system's, unless a private one is selected or the only one configured.
fn realm_to_look_at(private: bool, wanted: &Daemon, environment: &Environment) -> Realm {
    let is_there = |realm| {
        let paths = DaemonPaths::of(realm, environment);
        paths.is_some_and(|paths| paths.settings.parent().is_some_and(Path::exists))
    };
    let only_private = privileges::own_uid() != 0 && !is_there(Realm::System) && is_there(Realm::User);
    let is_selected = || *wanted != Daemon::default() && has_private_key(environment);
    if private || only_private || is_selected() { Realm::User } else { Realm::System }
}

impl FilePaths {
    /// Prefers the paths that the daemon reports, then the settings, then the defaults.
    fn find(
        checkup: Option<&Checkup>,
        settings: Option<&DaemonSettings>,
        realm: Realm,
        environment: &Environment,
    ) -> Self {
        let path = |file: &FileInUse| PathBuf::from(OsStr::from_bytes(&file.path));
        let source =
            |file: &FileInUse| if file.named { FileSource::Named(path(file)) } else { FileSource::Usual(path(file)) };
        let paths = DaemonPaths::of(realm, environment);
        let usual_settings = paths.as_ref().map(|paths| paths.settings.clone()).unwrap_or_default();
        match (checkup, settings) {
            (Some(checkup), _) => Self {
                settings: path(&checkup.settings),
                machines: source(&checkup.machines),
                valid_ips: source(&checkup.valid_ips),
                key: source(&checkup.key),
            },
            (None, Some(settings)) => Self {
                settings: usual_settings,
                machines: settings.machines.clone(),
                valid_ips: settings.valid_ips.clone(),
                key: settings.key.clone(),
            },
            (None, None) => {
                let usual = |path: fn(&DaemonPaths) -> &PathBuf| {
                    FileSource::Usual(paths.as_ref().map(|paths| path(paths).clone()).unwrap_or_default())
                };
                Self {
                    settings: usual_settings,
                    machines: usual(|paths| &paths.machines),
                    valid_ips: usual(|paths| &paths.valid_ips),
                    key: usual(|paths| &paths.key),
                }
            }
        }
    }
}
