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
pub const SYSTEM_CONFIG_FOLDER: &str = "/etc/peermon";

/// The directory of the system daemon's sockets.
pub const SYSTEM_RUNTIME_FOLDER: &str = "/run/peermon";

/// Shell words for the places where another host may have peermon: PATH, the installers' and that of `peermon net up`.
pub const PROGRAM_LOCATIONS: &str = concat!(
    r#"peermon /usr/local/bin/peermon /usr/bin/peermon "$HOME/.local/bin/peermon" "$HOME/.cargo/bin/peermon" "#,
    r#""${XDG_DATA_HOME:-$HOME/.local/share}/peermon/net/bin/peermon""#,
);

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
            host_state_folder: dirs::state_dir()
                .zip(host_name())
                .map(|(folder, host)| folder.join("peermon").join(host.as_str())),
            system_config_folder: variable("PEERMON_CONFIG_DIR").map(PathBuf::from).filter(|path| path.is_absolute()),
            client_port: variable("PEERMON_CLIENT_PORT"),
            socket: variable("PEERMON_SOCKET"),
            policy: variable("PEERMON_POLICY"),
            ssh: variable("PEERMON_SSH"),
            log: variable("PEERMON_LOG"),
        }
    }

    /// The user's `peermon` configuration directory.
    fn user_config_folder(&self) -> Option<PathBuf> {
        self.config_folder.as_ref().map(|folder| folder.join("peermon"))
    }

    /// Returns whether `path` is directly inside the user's configuration directory.
    #[must_use]
    pub fn is_in_own_folder(&self, path: &Path) -> bool {
        self.user_config_folder().is_some_and(|folder| path.parent() == Some(&folder))
    }

    /// Returns the system configuration directory.
    #[must_use]
    pub fn system_config_folder(&self) -> PathBuf {
        self.system_config_folder.clone().unwrap_or_else(|| SYSTEM_CONFIG_FOLDER.into())
    }
}

/// This host's name, if it distinguishes the host from others.
fn host_name() -> Option<HostName> {
    gethostname().ok()?.to_str()?.parse().ok().filter(|name: &HostName| name.short() != "localhost")
}

/// Whether a daemon is system-wide or private.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Realm {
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
    pub machines: PathBuf,
    /// Accepted address prefixes.
    pub valid_ips: PathBuf,
    /// The cluster key file.
    pub key: PathBuf,
}

impl DaemonPaths {
    /// The default paths for `realm`, or `None` for a user without a home directory.
    #[must_use]
    pub fn of(realm: Realm, environment: &Environment) -> Option<Self> {
        let folder = match realm {
            Realm::System => environment.system_config_folder(),
            Realm::User => environment.user_config_folder()?,
        };
        Some(Self {
            settings: folder.join("peermon.toml"),
            machines: folder.join("machines.txt"),
            valid_ips: folder.join("valid_ips.txt"),
            key: folder.join("gossip.key"),
        })
    }
}

/// The settings files that a client reads, in order of precedence.
#[must_use]
pub fn client_settings(environment: &Environment) -> Vec<PathBuf> {
    let user = environment.user_config_folder();
    user.into_iter().chain([environment.system_config_folder()]).map(|folder| folder.join("peermon.toml")).collect()
}

/// The socket directories, one for each way to run a daemon.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RuntimeFolders {
    /// A user's daemon that runs in the foreground or under `systemd --user`.
    pub session: Option<PathBuf>,
    /// A user's detached daemon, which outlives the session and takes the first usable directory. Any user could create
    /// the one in `/tmp`.
    pub detached: Vec<PathBuf>,
    /// The system daemon.
    pub system: PathBuf,
}

impl RuntimeFolders {
    /// The directories for user `uid`.
    #[must_use]
    pub fn of(environment: &Environment, uid: u32) -> Self {
        Self {
            session: environment.runtime_folder.as_ref().map(|folder| folder.join("peermon")),
            detached: environment
                .host_state_folder
                .iter()
                .cloned()
                .chain([format!("/tmp/peermon-{uid}").into()])
                .collect(),
            system: SYSTEM_RUNTIME_FOLDER.into(),
        }
    }
}

/// The socket's file name.
#[must_use]
pub fn socket_in(folder: &Path, client_port: Port) -> PathBuf {
    folder.join(format!("{client_port}.sock"))
}

/// An address at which a daemon may be listening.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Candidate {
    /// A Unix socket.
    Unix(PathBuf),
    /// A TCP address.
    Tcp(SocketAddr),
}

impl fmt::Display for Candidate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unix(path) => path.display().fmt(f),
            Self::Tcp(address) => address.fmt(f),
        }
    }
}

/// The addresses at which clients of user `uid` look for the daemon with `client_port`, in search order.
#[must_use]
pub fn candidates(environment: &Environment, uid: u32, client_port: Port) -> Vec<Candidate> {
    let RuntimeFolders { session, detached, system } = RuntimeFolders::of(environment, uid);
    let folders = session.into_iter().chain(detached).chain([system]);
    let loopback = SocketAddr::from((Ipv4Addr::LOCALHOST, client_port.get()));
    folders.map(|folder| Candidate::Unix(socket_in(&folder, client_port))).chain([Candidate::Tcp(loopback)]).collect()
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
    fn a_client_looks_for_its_own_daemon_before_the_hosts_and_for_sockets_before_tcp() {
        let unix = |path: &str| Candidate::Unix(path.into());
        let tcp = Candidate::Tcp("127.0.0.1:1981".parse().unwrap());
        assert_eq!(
            candidates(&environment(), 7, Port::CLIENT),
            [
                unix("/run/user/7/peermon/1981.sock"),
                unix("/tmp/peermon-7/1981.sock"),
                unix("/run/peermon/1981.sock"),
                tcp.clone()
            ]
        );
        assert_eq!(
            candidates(&Environment::default(), 0, Port::CLIENT),
            [unix("/tmp/peermon-0/1981.sock"), unix("/run/peermon/1981.sock"), tcp]
        );
        let host_state_folder = Some("/home/ada/.local/state/peermon/node1".into());
        assert_eq!(
            candidates(&Environment { host_state_folder, ..environment() }, 7, Port::CLIENT)[1..3],
            [unix("/home/ada/.local/state/peermon/node1/1981.sock"), unix("/tmp/peermon-7/1981.sock")]
        );
    }

    #[test]
    fn a_private_network_never_takes_its_files_from_etc() {
        let paths = DaemonPaths::of(Realm::User, &environment()).unwrap();
        assert_eq!(paths.machines, Path::new("/home/ada/.config/peermon/machines.txt"));
        assert_eq!(paths.key, Path::new("/home/ada/.config/peermon/gossip.key"));
        assert_eq!(DaemonPaths::of(Realm::User, &Environment::default()), None);
        let paths = DaemonPaths::of(Realm::System, &environment()).unwrap();
        assert_eq!(paths.settings, Path::new("/etc/peermon/peermon.toml"));
    }

    #[test]
    fn the_hosts_files_can_lie_elsewhere() {
        let environment = Environment { system_config_folder: Some("/opt/etc/peermon".into()), ..environment() };
        let paths = DaemonPaths::of(Realm::System, &environment).unwrap();
        assert_eq!(paths.key, Path::new("/opt/etc/peermon/gossip.key"));
        assert_eq!(client_settings(&environment)[1], Path::new("/opt/etc/peermon/peermon.toml"));
        // The system daemon never uses a private network's files.
        assert_eq!(
            DaemonPaths::of(Realm::User, &environment).unwrap().key,
            Path::new("/home/ada/.config/peermon/gossip.key")
        );
    }

    #[test]
    fn a_client_reads_the_users_settings_before_the_hosts() {
        let files = client_settings(&environment());
        assert_eq!(files, ["/home/ada/.config/peermon/peermon.toml", "/etc/peermon/peermon.toml"].map(PathBuf::from));
    }
}
