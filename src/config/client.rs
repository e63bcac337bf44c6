//! Loads the client settings and selects the daemon to query.

use std::ffi::OsStr;
use std::fmt;
use std::path::PathBuf;
use std::str::FromStr;

use super::file::{self, FileSettings, SettingsFileError};
use super::lines::FileWarning;
use super::paths::{self, Environment};
use super::seeds::HostAddress;
use super::user_install::is_port_for_other_hosts;
use super::values::{Port, ValueError};
use crate::os::net::shared_socket;
use crate::os::process::privileges;

/// Selects the daemon that a client connects to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DaemonSelector {
    /// The local daemon with this client port, if it runs as a trusted user.
    OfPort(Port),
    /// The daemon at this address, whichever user runs it. The socket of a shared network, `@peermon/net/OWNER`, must
    /// belong to that owner.
    At(DaemonLocation),
}

impl Default for DaemonSelector {
    fn default() -> Self {
        Self::OfPort(Port::CLIENT)
    }
}

/// The address of a daemon: `PATH` or `HOST:PORT`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DaemonLocation {
    /// A Unix socket.
    Socket(PathBuf),
    /// A host and its TCP port.
    Tcp(HostAddress),
}

impl FromStr for DaemonLocation {
    type Err = ValueError;

    /// Text with a colon and no slash is `HOST:PORT`. Anything else is a path.
    fn from_str(text: &str) -> Result<Self, ValueError> {
        if text.is_empty() {
            return Err(ValueError::expected(text, "the path of a socket or HOST:PORT"));
        }
        if text.contains('/') || !text.contains(':') {
            return Ok(Self::Socket(text.into()));
        }
        let host = HostAddress::parse(text, Port::CLIENT);
        host.map(Self::Tcp).map_err(|error| ValueError::from_error(&error))
    }
}

impl fmt::Display for DaemonLocation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Socket(path) => path.display().fmt(f),
            Self::Tcp(host) => host.fmt(f),
        }
    }
}

/// The daemon selection from one source: flags, environment or file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DaemonPortOrSocket {
    /// The client port.
    pub port: Option<Port>,
    /// An explicit address, which overrides the port.
    pub socket: Option<DaemonLocation>,
}

impl DaemonPortOrSocket {
    fn daemon(self) -> Option<DaemonSelector> {
        self.socket.map(DaemonSelector::At).or(self.port.map(DaemonSelector::OfPort))
    }
}

/// An environment variable has an invalid value.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{error} ({variable})")]
pub struct EnvVariableError {
    /// Its name.
    pub variable: &'static str,
    /// What is wrong with it.
    pub error: ValueError,
}

/// The value in an environment variable.
pub fn parse_env_variable<T: FromStr<Err = ValueError>>(
    variable: &'static str,
    value: Option<&OsStr>,
) -> Result<Option<T>, EnvVariableError> {
    let parse = |value: &OsStr| value.to_string_lossy().parse().map_err(|error| EnvVariableError { variable, error });
    value.map(parse).transpose()
}

impl DaemonSelector {
    /// The owner of the network, if this selects one that another user shares.
    pub(crate) fn shared_network_owner(&self) -> Option<&str> {
        match self {
            Self::At(DaemonLocation::Socket(path)) => shared_socket::owner(path),
            Self::At(DaemonLocation::Tcp(_)) | Self::OfPort(_) => None,
        }
    }

    /// Whether anything shows that this daemon is installed or has been running: a configuration or a socket directory.
    pub(crate) fn appears_installed(&self, environment: &Environment) -> bool {
        let has_parent_directory = |file: &std::path::Path| file.parent().is_some_and(std::path::Path::exists);
        match self {
            Self::At(DaemonLocation::Socket(path)) => shared_socket::owner(path).is_some() || path.exists(),
            Self::At(DaemonLocation::Tcp(_)) => false,
            Self::OfPort(port) => {
                let endpoints = paths::candidate_endpoints(environment, privileges::current_uid(), *port);
                let has_socket_directory =
                    |endpoint: &_| matches!(endpoint, paths::DaemonEndpoint::Unix(path) if has_parent_directory(path));
                let has_seeds_file =
                    |scope| paths::DaemonPaths::for_scope(scope, environment).is_some_and(|paths| paths.seeds.exists());
                endpoints.iter().any(has_socket_directory)
                    || [paths::DaemonScope::System, paths::DaemonScope::User].into_iter().any(has_seeds_file)
            }
        }
    }

    /// Selects the daemon from the flags, the environment, the settings files or the default, in that order.
    pub fn resolve(
        flags: DaemonPortOrSocket,
        environment: &Environment,
        files: &file::Client,
    ) -> Result<Self, EnvVariableError> {
        Ok(Self::resolve_if_configured(flags, environment, files)?.unwrap_or_default())
    }

    /// Like [`Self::resolve`], but `None` if no source names a daemon.
    pub(crate) fn resolve_if_configured(
        flags: DaemonPortOrSocket,
        environment: &Environment,
        files: &file::Client,
    ) -> Result<Option<Self>, EnvVariableError> {
        if let Some(daemon) = flags.daemon() {
            return Ok(Some(daemon));
        }

        let environment = DaemonPortOrSocket {
            port: parse_env_variable("PEERMON_CLIENT_PORT", environment.client_port.as_deref())?,
            socket: parse_env_variable("PEERMON_SOCKET", environment.socket.as_deref())?,
        };
        let files = DaemonPortOrSocket { port: files.port, socket: files.socket.clone() };
        Ok(environment.daemon().or(files.daemon()))
    }
}

/// Reads a client's settings files and returns them with any warnings. The user's file overrides the system's.
pub fn read_settings_files(environment: &Environment) -> Result<(FileSettings, Vec<FileWarning>), SettingsFileError> {
    let mut settings = FileSettings::default();
    let mut warnings = Vec::new();
    for path in paths::client_settings_paths(environment) {
        let (mut file_settings, unknown_keys) = FileSettings::read(&path)?;
        // In a shared home, the port may belong to a private daemon on other hosts. It must not hide this host's system
        // daemon.
        if environment.is_in_own_folder(&path) {
            file_settings.client.port.take_if(|port| is_port_for_other_hosts(environment, *port));
        }

        warnings.extend(file_settings.warnings.iter().cloned());
        settings = settings.or(file_settings);
        warnings.extend(unknown_keys);
    }
    Ok((settings, warnings))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn port(number: &str) -> Option<Port> {
        Some(number.parse().unwrap())
    }

    fn socket(text: &str) -> Option<DaemonLocation> {
        Some(text.parse().unwrap())
    }

    #[test]
    fn daemon_selection_prefers_flags_then_env_then_files() {
        let flags = [
            DaemonPortOrSocket::default(),
            DaemonPortOrSocket { port: port("1"), socket: None },
            DaemonPortOrSocket { port: port("1"), socket: socket("/f") },
        ];
        let environments = [
            Environment::default(),
            Environment { client_port: Some("2".into()), ..Environment::default() },
            Environment { client_port: Some("2".into()), socket: Some("/e".into()), ..Environment::default() },
        ];
        let files = [
            file::Client::default(),
            file::Client { port: port("3"), ..file::Client::default() },
            file::Client { port: port("3"), socket: socket("/s"), ..file::Client::default() },
        ];
        let selectors = |socket_path: &str, number: &str| {
            [
                None,
                Some(DaemonSelector::OfPort(number.parse().unwrap())),
                Some(DaemonSelector::At(socket_path.parse().unwrap())),
            ]
        };
        let (by_flag, by_environment, by_file) = (selectors("/f", "1"), selectors("/e", "2"), selectors("/s", "3"));
        for (flags, by_flag) in flags.iter().zip(&by_flag) {
            for (environment, by_environment) in environments.iter().zip(&by_environment) {
                for (files, by_file) in files.iter().zip(&by_file) {
                    let expected = by_flag.clone().or(by_environment.clone()).or(by_file.clone()).unwrap_or_default();
                    assert_eq!(DaemonSelector::resolve(flags.clone(), environment, files), Ok(expected));
                }
            }
        }
    }

    #[test]
    fn invalid_environment_variable_is_named_in_error() {
        let environment = Environment { client_port: Some("70000".into()), ..Environment::default() };
        let error = DaemonSelector::resolve(DaemonPortOrSocket::default(), &environment, &file::Client::default())
            .expect_err("the port is out of range");
        assert_eq!(error.to_string(), "'70000' is not a port (1 to 65534) (PEERMON_CLIENT_PORT)");
        // Sources with lower precedence are not even parsed.
        let flags = DaemonPortOrSocket { port: port("1990"), socket: None };
        assert!(DaemonSelector::resolve(flags, &environment, &file::Client::default()).is_ok());
    }

    #[test]
    fn daemon_location_parses_socket_path_or_host_and_port() {
        let path = |text: &str| DaemonLocation::Socket(text.into());
        assert_eq!("/run/a:b.sock".parse(), Ok(path("/run/a:b.sock")));
        assert_eq!("1981.sock".parse(), Ok(path("1981.sock")));
        for (text, expected) in [
            ("127.0.0.1:1981", "127.0.0.1:1981"),
            ("[::1]:7", "[::1]:7"),
            ("::1", "[::1]:1981"),
            ("node1:1990", "node1:1990"),
        ] {
            let address: DaemonLocation = text.parse().unwrap();
            assert!(matches!(address, DaemonLocation::Tcp(_)) && address.to_string() == expected, "{address}");
        }
        for text in ["", "node1:0", "-x:1981", "node1:x", "a b:1"] {
            assert!(text.parse::<DaemonLocation>().is_err(), "{text}");
        }
    }
}
