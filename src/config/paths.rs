//! The locations of configuration files and sockets, derived from an [`Environment`].

use std::env;
use std::ffi::OsString;
use std::fmt;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};

use nix::unistd::gethostname;

use super::values::Port;
use crate::model::HostName;

/// The system configuration directory, unless `PEERMON_CONFIG_DIR` overrides it.
pub const SYSTEM_CONFIG_DIR: &str = "/etc/peermon";

/// The directory of the system daemon's sockets.
pub const SYSTEM_RUNTIME_DIR: &str = "/run/peermon";

/// The state directory that the systemd unit and the init script create.
pub(crate) const SERVICE_STATE_DIR: &str = "/var/lib/peermon";

/// The environment variables and XDG directories that peermon uses.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Environment {
    /// The XDG configuration directory (`~/.config`).
    pub config_folder: Option<PathBuf>,
    /// The XDG data directory (`~/.local/share`).
    pub data_folder: Option<PathBuf>,
    /// The XDG state directory (`~/.local/state`).
    pub state_folder: Option<PathBuf>,
    /// The XDG runtime directory (`/run/user/UID`), which is removed at logout.
    pub runtime_folder: Option<PathBuf>,
    /// `~/.local/state/peermon/HOST`, which separates hosts that share a home. `None` if the host name is invalid or
    /// `localhost`.
    pub host_state_folder: Option<PathBuf>,
    /// `STATE_DIRECTORY`, which systemd gives a service.
    pub service_state_folder: Option<PathBuf>,
    /// `PEERMON_CONFIG_DIR`, which replaces `/etc/peermon`.
    pub system_config_folder: Option<PathBuf>,
    /// `PEERMON_CLIENT_PORT`
    pub client_port: Option<OsString>,
    /// `PEERMON_SOCKET`
    pub socket: Option<OsString>,
    /// `PEERMON_POLICY`
    pub policy: Option<OsString>,
    /// `PEERMON_SSH`
    pub ssh: Option<OsString>,
    /// `PEERMON_LOG`
    pub log: Option<OsString>,
}

impl Environment {
    /// Reads the current process's environment. Empty variables count as unset.
    #[must_use]
    pub fn of_process() -> Self {
        let variable = |name| env::var_os(name).filter(|value| !value.is_empty());
        Self {
            config_folder: dirs::config_dir(),
            data_folder: dirs::data_dir(),
            state_folder: dirs::state_dir(),
            service_state_folder: variable("STATE_DIRECTORY").map(PathBuf::from).filter(|path| path.is_absolute()),
            runtime_folder: dirs::runtime_dir(),
            host_state_folder: dirs::state_dir().and_then(|dir| host_state_dir(&dir)),
            system_config_folder: variable("PEERMON_CONFIG_DIR").map(PathBuf::from).filter(|path| path.is_absolute()),
            client_port: variable("PEERMON_CLIENT_PORT"),
            socket: variable("PEERMON_SOCKET"),
            policy: variable("PEERMON_POLICY"),
            ssh: variable("PEERMON_SSH"),
            log: variable("PEERMON_LOG"),
        }
    }

    /// The name of the variable that selects a daemon, if one is set.
    pub(crate) fn daemon_env_var_name(&self) -> Option<&'static str> {
        let port = self.client_port.as_ref().map(|_| "PEERMON_CLIENT_PORT");
        self.socket.as_ref().map(|_| "PEERMON_SOCKET").or(port)
    }

    /// The user's `peermon` configuration directory.
    pub(super) fn user_config_dir(&self) -> Option<PathBuf> {
        self.config_folder.as_ref().map(|dir| dir.join("peermon"))
    }

    /// Returns whether `path` is directly inside the user's configuration directory.
    #[must_use]
    pub fn is_in_own_folder(&self, path: &Path) -> bool {
        self.user_config_dir().is_some_and(|dir| path.parent() == Some(&dir))
    }

    /// Returns the system configuration directory.
    #[must_use]
    pub fn system_config_folder(&self) -> PathBuf {
        self.system_config_folder.clone().unwrap_or_else(|| SYSTEM_CONFIG_DIR.into())
    }
}

/// This host's subdirectory of the XDG state directory `state`.
pub(crate) fn host_state_dir(state: &Path) -> Option<PathBuf> {
    Some(state.join("peermon").join(host_name()?.as_str()))
}

/// This host's name, if it distinguishes the host from others.
fn host_name() -> Option<HostName> {
    gethostname().ok()?.to_str()?.parse().ok().filter(|name: &HostName| name.short() != "localhost")
}

/// Whether a daemon is system-wide or private.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DaemonScope {
    /// The system daemon: started by root or systemd, and configured in `/etc/peermon`.
    System,
    /// A private daemon (`-u`): configured in the user's directory, never in `/etc`.
    User,
}

/// The default paths of a daemon's files.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DaemonPaths {
    /// `peermon.toml`
    pub settings: PathBuf,
    /// The list of seed hosts.
    pub seeds: PathBuf,
    /// Accepted address prefixes.
    pub valid_ips: PathBuf,
    /// The cluster key file.
    pub key: PathBuf,
}

impl DaemonPaths {
    /// The default paths for `scope`, or `None` for a user without a home directory.
    #[must_use]
    pub fn for_scope(scope: DaemonScope, environment: &Environment) -> Option<Self> {
        let dir = match scope {
            DaemonScope::System => environment.system_config_folder(),
            DaemonScope::User => environment.user_config_dir()?,
        };
        Some(Self {
            settings: dir.join("peermon.toml"),
            seeds: dir.join("machines.txt"),
            valid_ips: dir.join("valid_ips.txt"),
            key: dir.join("gossip.key"),
        })
    }
}

/// The settings files that a client reads, in order of precedence.
#[must_use]
pub fn client_settings_paths(environment: &Environment) -> Vec<PathBuf> {
    let user = environment.user_config_dir();
    user.into_iter().chain([environment.system_config_folder()]).map(|dir| dir.join("peermon.toml")).collect()
}

/// The socket directories, one for each way to run a daemon.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RuntimeDirs {
    /// A user's daemon that runs in the foreground or under `systemd --user`.
    pub session_daemon_dir: Option<PathBuf>,
    /// A user's detached daemon, which outlives the session and takes the first usable directory. Any user could create
    /// the one in `/tmp`.
    pub detached_daemon_dirs: Vec<PathBuf>,
    /// The system daemon.
    pub system: PathBuf,
}

impl RuntimeDirs {
    /// The directories for user `uid`.
    #[must_use]
    pub fn for_user(environment: &Environment, uid: u32) -> Self {
        Self {
            session_daemon_dir: environment.runtime_folder.as_ref().map(|dir| dir.join("peermon")),
            detached_daemon_dirs: environment
                .host_state_folder
                .iter()
                .cloned()
                .chain([format!("/tmp/peermon-{uid}").into()])
                .collect(),
            system: SYSTEM_RUNTIME_DIR.into(),
        }
    }
}

/// The directory for a daemon's drain and history. Hosts that share a home directory each have their own.
#[must_use]
pub fn state_dir(scope: DaemonScope, environment: &Environment, uid: u32) -> PathBuf {
    let RuntimeDirs { session_daemon_dir, system, .. } = RuntimeDirs::for_user(environment, uid);
    let dir = match scope {
        DaemonScope::User => environment.host_state_folder.clone().or(session_daemon_dir),
        DaemonScope::System => environment.service_state_folder.clone(),
    };
    dir.unwrap_or(system)
}

/// The socket's file name.
#[must_use]
pub fn socket_path(dir: &Path, client_port: Port) -> PathBuf {
    dir.join(format!("{client_port}.sock"))
}

/// An address at which a daemon may be listening.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DaemonEndpoint {
    /// A Unix socket.
    Unix(PathBuf),
    /// A TCP address.
    Tcp(SocketAddr),
}

impl fmt::Display for DaemonEndpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unix(path) => path.display().fmt(f),
            Self::Tcp(address) => address.fmt(f),
        }
    }
}

/// The addresses at which clients of user `uid` look for the daemon with `client_port`, in search order.
#[must_use]
pub fn candidate_endpoints(environment: &Environment, uid: u32, client_port: Port) -> Vec<DaemonEndpoint> {
    let RuntimeDirs { session_daemon_dir, detached_daemon_dirs, system } = RuntimeDirs::for_user(environment, uid);
    let dirs = session_daemon_dir.into_iter().chain(detached_daemon_dirs).chain([system]);
    let loopback = SocketAddr::from((Ipv4Addr::LOCALHOST, client_port.get()));
    dirs.map(|dir| DaemonEndpoint::Unix(socket_path(&dir, client_port)))
        .chain([DaemonEndpoint::Tcp(loopback)])
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn environment() -> Environment {
        Environment {
            config_folder: Some("/home/ada/.config".into()),
            runtime_folder: Some("/run/user/7".into()),
            ..Environment::default()
        }
    }

    #[test]
    fn client_tries_user_socket_then_system_then_tcp() {
        let unix = |path: &str| DaemonEndpoint::Unix(path.into());
        let tcp = DaemonEndpoint::Tcp("127.0.0.1:1981".parse().unwrap());
        assert_eq!(
            candidate_endpoints(&environment(), 7, Port::CLIENT),
            [
                unix("/run/user/7/peermon/1981.sock"),
                unix("/tmp/peermon-7/1981.sock"),
                unix("/run/peermon/1981.sock"),
                tcp.clone()
            ]
        );
        assert_eq!(
            candidate_endpoints(&Environment::default(), 0, Port::CLIENT),
            [unix("/tmp/peermon-0/1981.sock"), unix("/run/peermon/1981.sock"), tcp]
        );
        let host_state_folder = Some("/home/ada/.local/state/peermon/node1".into());
        assert_eq!(
            candidate_endpoints(&Environment { host_state_folder, ..environment() }, 7, Port::CLIENT)[1..3],
            [unix("/home/ada/.local/state/peermon/node1/1981.sock"), unix("/tmp/peermon-7/1981.sock")]
        );
    }

    #[test]
    fn per_user_daemon_never_reads_system_config() {
        let paths = DaemonPaths::for_scope(DaemonScope::User, &environment()).unwrap();
        assert_eq!(paths.seeds, Path::new("/home/ada/.config/peermon/machines.txt"));
        assert_eq!(paths.key, Path::new("/home/ada/.config/peermon/gossip.key"));
        assert_eq!(DaemonPaths::for_scope(DaemonScope::User, &Environment::default()), None);
        let paths = DaemonPaths::for_scope(DaemonScope::System, &environment()).unwrap();
        assert_eq!(paths.settings, Path::new("/etc/peermon/peermon.toml"));
    }

    #[test]
    fn system_config_directory_can_be_overridden() {
        let environment = Environment { system_config_folder: Some("/opt/etc/peermon".into()), ..environment() };
        let paths = DaemonPaths::for_scope(DaemonScope::System, &environment).unwrap();
        assert_eq!(paths.key, Path::new("/opt/etc/peermon/gossip.key"));
        assert_eq!(client_settings_paths(&environment)[1], Path::new("/opt/etc/peermon/peermon.toml"));
        // The system daemon never uses a private network's files.
        assert_eq!(
            DaemonPaths::for_scope(DaemonScope::User, &environment).unwrap().key,
            Path::new("/home/ada/.config/peermon/gossip.key")
        );
    }

    #[test]
    fn client_reads_user_settings_before_system() {
        let files = client_settings_paths(&environment());
        assert_eq!(files, ["/home/ada/.config/peermon/peermon.toml", "/etc/peermon/peermon.toml"].map(PathBuf::from));
    }
}
