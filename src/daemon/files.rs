//! Reads the seed hosts, allowed addresses and key, at startup and on SIGHUP.

use std::io;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use tracing::warn;

use crate::cluster::session::{KeyError, Keyring};
use crate::config::paths::{DaemonPaths, Realm};
use crate::config::seeds::{self, Machine};
use crate::config::valid_ips::{self, ValidIpsError};
use crate::config::values::Port;
use crate::config::{DaemonSettings, DaemonSource, FileSource, FileWarning, TextSource};
use crate::model::{FileInUse, Given, NetworkList};
use crate::os::fs::secret::{self, SecretError, Trusted};
use crate::os::net::addresses;
use crate::os::process::privileges;

/// Why a file cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum FilesError {
    /// The machines file is unreadable.
    #[error("cannot read {}: {error}", .path.display())]
    Machines {
        /// The file.
        path: PathBuf,
        /// The cause.
        error: io::Error,
    },
    /// The list of allowed addresses is unusable.
    #[error(transparent)]
    ValidIps(#[from] ValidIpsError),
    /// The key file is unreadable or insecure.
    #[error(transparent)]
    Secret(#[from] SecretError),
    /// The configured key file does not exist.
    #[error("there is no key file {}", .0.display())]
    NoKeyFile(PathBuf),
    /// The key file holds no key.
    #[error("{}: {error}", .path.display())]
    Key {
        /// The file.
        path: PathBuf,
        /// What is wrong with it.
        error: KeyError,
    },
    /// `require_key` is set.
    #[error("require_key is set, but {} does not exist", .0.display())]
    KeyRequired(PathBuf),
}

/// The paths of the configuration files in use.
#[derive(Clone, Debug, Default)]
pub(super) struct Files {
    pub private: bool,
    pub settings: FileInUse,
    pub machines: FileInUse,
    pub valid_ips: FileInUse,
    pub key: FileInUse,
    /// Which values are configured rather than detected.
    pub given: Given,
}

impl Files {
    pub fn of(source: &DaemonSource, settings: &DaemonSettings) -> Self {
        let bytes = |path: &Path| path.as_os_str().as_bytes().into();
        let in_use = |source: &FileSource| FileInUse {
            path: bytes(source.path()),
            named: match source {
                FileSource::Usual(_) => false,
                FileSource::Named(_) => true,
            },
        };
        let usual = DaemonPaths::of(source.realm, &source.environment).map(|paths| bytes(&paths.settings));
        Self {
            private: match source.realm {
                Realm::System => false,
                Realm::User => true,
            },
            settings: FileInUse { path: usual.unwrap_or_default(), named: false },
            machines: in_use(&settings.machines),
            valid_ips: in_use(&settings.valid_ips),
            key: in_use(&settings.key),
            given: Given {
                name: settings.name.is_some(),
                cores: settings.cores.is_some(),
                memory: settings.memory.is_some(),
            },
        }
    }
}

/// Reads the seed hosts and logs any warnings.
pub(super) fn read_machines(settings: &DaemonSettings) -> Result<Vec<Machine>, FilesError> {
    tell(&settings.warnings);
    let (machines, findings) = machines_in(&settings.machines, TextSource::Anything, settings.port)?;
    tell(&findings);
    match machines {
        Some(machines) => Ok(machines),
        None => {
            let path = settings.machines.path();
            warn!("no seed hosts: {} does not exist; waiting for a peer to contact this host", path.display());
            Ok(Vec::new())
        }
    }
}

/// Reads the allowed addresses and logs any warnings.
pub(super) fn read_valid_ips(settings: &DaemonSettings) -> Result<NetworkList, FilesError> {
    let read = valid_ips_in(&settings.valid_ips, TextSource::Anything);
    if let Err(FilesError::ValidIps(ValidIpsError::NoneValid { findings, .. })) = &read {
        tell(findings);
    }
    let (list, findings) = read?;
    tell(&findings);
    Ok(list)
}

/// Reads the keys. Without a key file, returns the keyring of an open network.
pub(super) fn read_keyring(settings: &DaemonSettings) -> Result<Keyring, FilesError> {
    let keyring = keyring_in(&settings.key, trusted(settings.realm, privileges::own_uid()))?;
    match keyring {
        Some(keyring) => Ok(keyring),
        None if settings.require_key => Err(FilesError::KeyRequired(settings.key.path().into())),
        None => Ok(Keyring::open(settings.network.as_str())),
    }
}

/// The owner and group that a daemon running as `uid` accepts for its key file.
#[must_use]
pub fn trusted(realm: Realm, uid: u32) -> Trusted {
    let gid = match realm {
        Realm::System => privileges::group(),
        // A private key is never shared with a group, and a group lookup would load the name service.
        Realm::User => None,
    };
    Trusted { uid, gid }
}

/// The seed hosts in `file` (`None` if the default file is absent), and warnings about invalid lines.
pub fn machines_in(
    file: &FileSource,
    source: TextSource,
    port: Port,
) -> Result<(Option<Vec<Machine>>, Vec<FileWarning>), FilesError> {
    match (seeds::read(file.path(), source, port), file) {
        (Ok((machines, findings)), _) => Ok((Some(machines), findings)),
        (Err(error), FileSource::Usual(_)) if error.kind() == io::ErrorKind::NotFound => Ok((None, Vec::new())),
        (Err(error), source) => Err(FilesError::Machines { path: source.path().into(), error }),
    }
}

/// The allowed networks in `file`, with `interfaces` expanded, and warnings about invalid lines.
pub fn valid_ips_in(file: &FileSource, source: TextSource) -> Result<(NetworkList, Vec<FileWarning>), FilesError> {
    let (mut list, findings) = valid_ips::read(file.path(), source)?;
    if list.follows_interfaces() {
        list = list.with_interfaces(addresses::networks());
    }
    match file {
        // A mistyped path must not allow all addresses.
        FileSource::Named(path) if !path.exists() => {
            let error = io::Error::from(io::ErrorKind::NotFound);
            Err(ValidIpsError::Unreadable { path: path.clone(), error }.into())
        }
        FileSource::Named(_) | FileSource::Usual(_) => Ok((list, findings)),
    }
}

/// The keys in `file`, or `None` if the default file is absent.
pub fn keyring_in(file: &FileSource, trusted: Trusted) -> Result<Option<Keyring>, FilesError> {
    let path = file.path();
    match (secret::read(path, trusted, |text| Keyring::parse(text).is_ok())?, file) {
        (Some(text), _) => {
            let keyring = Keyring::parse(&text).map_err(|error| FilesError::Key { path: path.into(), error })?;
            Ok(Some(keyring))
        }
        (None, FileSource::Named(path)) => Err(FilesError::NoKeyFile(path.clone())),
        (None, FileSource::Usual(_)) => Ok(None),
    }
}

fn tell(findings: &[FileWarning]) {
    for finding in findings {
        warn!("{finding}");
    }
}
