//! Loads the client settings and selects the daemon to query.

use std::ffi::OsStr;
use std::fmt;
use std::path::PathBuf;
use std::str::FromStr;

use super::file::{self, FileError, FileSettings};
use super::lines::FileWarning;
use super::paths::{self, Environment};
use super::seeds::Machine;
use super::values::{Port, ValueError};

/// Selects the daemon that a client connects to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Daemon {
    /// The local daemon with this client port, if it runs as a trusted user.
    OfPort(Port),
    /// The daemon at this address, whichever user runs it.
    At(Place),
}

impl Default for Daemon {
    fn default() -> Self {
        Self::OfPort(Port::CLIENT)
    }
}

/// The address of a daemon: `PATH` or `HOST:PORT`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Place {
    /// A Unix socket.
    Socket(PathBuf),
    /// A host and its TCP port.
    Tcp(Machine),
}

impl FromStr for Place {
    type Err = ValueError;

    /// Text with a colon and no slash is `HOST:PORT`. Anything else is a path.
    fn from_str(text: &str) -> Result<Self, ValueError> {
        if text.is_empty() {
            return Err(ValueError::of(text, "the path of a socket or HOST:PORT"));
        }
        if text.contains('/') || !text.contains(':') {
            return Ok(Self::Socket(text.into()));
        }
        let machine = Machine::parse(text, Port::CLIENT);
        machine.map(Self::Tcp).map_err(|error| ValueError::because(&error))
    }
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Socket(path) => path.display().fmt(f),
            Self::Tcp(machine) => machine.fmt(f),
        }
    }
}

/// The daemon selection from one source: flags, environment or file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClientLayer {
    /// The client port.
    pub port: Option<Port>,
    /// An explicit address, which overrides the port.
    pub socket: Option<Place>,
}

impl ClientLayer {
    fn daemon(self) -> Option<Daemon> {
        self.socket.map(Daemon::At).or(self.port.map(Daemon::OfPort))
    }
}

/// An environment variable has an invalid value.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{error} ({variable})")]
pub struct VariableError {
    /// Its name.
    pub variable: &'static str,
    /// What is wrong with it.
    pub error: ValueError,
}

/// The value in an environment variable.
pub fn variable<T: FromStr<Err = ValueError>>(
    variable: &'static str,
    value: Option<&OsStr>,
) -> Result<Option<T>, VariableError> {
    let parse = |value: &OsStr| value.to_string_lossy().parse().map_err(|error| VariableError { variable, error });
    value.map(parse).transpose()
}

impl Daemon {
    /// Selects the daemon from the flags, the environment, the settings files or the default, in that order.
    pub fn settle(flags: ClientLayer, environment: &Environment, files: &file::Client) -> Result<Self, VariableError> {
        if let Some(daemon) = flags.daemon() {
            return Ok(daemon);
        }
        let environment = ClientLayer {
            port: variable("PEERMON_CLIENT_PORT", environment.client_port.as_deref())?,
            socket: variable("PEERMON_SOCKET", environment.socket.as_deref())?,
        };
        let files = ClientLayer { port: files.port, socket: files.socket.clone() };
        Ok(environment.daemon().or(files.daemon()).unwrap_or_default())
    }
}

/// Reads a client's settings files and returns them with any warnings. The user's file overrides the system's.
pub fn read_files(environment: &Environment) -> Result<(FileSettings, Vec<FileWarning>), FileError> {
    let mut settings = FileSettings::default();
    let mut findings = Vec::new();
    for path in paths::client_settings(environment) {
        let (more, found) = FileSettings::read(&path)?;
        findings.extend(more.warnings.iter().cloned());
        settings = settings.or(more);
        findings.extend(found);
    }
    Ok((settings, findings))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn port(number: &str) -> Option<Port> {
        Some(number.parse().unwrap())
    }

    fn socket(text: &str) -> Option<Place> {
        Some(text.parse().unwrap())
    }

    #[test]
    fn the_first_source_that_says_anything_counts() {
        let flags = [
            ClientLayer::default(),
            ClientLayer { port: port("1"), socket: None },
            ClientLayer { port: port("1"), socket: socket("/f") },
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
        let said = |letter: &str, number: &str| {
            [None, Some(Daemon::OfPort(number.parse().unwrap())), Some(Daemon::At(letter.parse().unwrap()))]
        };
        let (by_flag, by_environment, by_file) = (said("/f", "1"), said("/e", "2"), said("/s", "3"));
        for (flags, by_flag) in flags.iter().zip(&by_flag) {
            for (environment, by_environment) in environments.iter().zip(&by_environment) {
                for (files, by_file) in files.iter().zip(&by_file) {
                    let expected = by_flag.clone().or(by_environment.clone()).or(by_file.clone()).unwrap_or_default();
                    assert_eq!(Daemon::settle(flags.clone(), environment, files), Ok(expected));
                }
            }
        }
    }

    #[test]
    fn a_variable_that_holds_no_value_of_its_setting_is_named() {
        let environment = Environment { client_port: Some("70000".into()), ..Environment::default() };
        let error =
            Daemon::settle(ClientLayer::default(), &environment, &file::Client::default()).expect_err("no port");
        assert_eq!(error.to_string(), "'70000' is not a port (1 to 65534) (PEERMON_CLIENT_PORT)");
        // Sources with lower precedence are not even parsed.
        let flags = ClientLayer { port: port("1990"), socket: None };
        assert!(Daemon::settle(flags, &environment, &file::Client::default()).is_ok());
    }

    #[test]
    fn a_socket_is_a_path_or_a_host_and_port() {
        let path = |text: &str| Place::Socket(text.into());
        assert_eq!("/run/a:b.sock".parse(), Ok(path("/run/a:b.sock")));
        assert_eq!("1981.sock".parse(), Ok(path("1981.sock")));
        for (text, shown) in [
            ("127.0.0.1:1981", "127.0.0.1:1981"),
            ("[::1]:7", "[::1]:7"),
            ("::1", "[::1]:1981"),
            ("node1:1990", "node1:1990"),
        ] {
            let place: Place = text.parse().unwrap();
            assert!(matches!(place, Place::Tcp(_)) && place.to_string() == shown, "{place}");
        }
        for text in ["", "node1:0", "-x:1981", "node1:x", "a b:1"] {
            assert!(text.parse::<Place>().is_err(), "{text}");
        }
    }
}
