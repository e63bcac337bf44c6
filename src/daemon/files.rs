//! Reads the seed hosts, allowed addresses and key, at startup and on SIGHUP.

use std::io;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use nix::errno::Errno;
use tracing::warn;

use crate::cluster::session::{KeyError, Keyring};
use crate::config::paths::{DaemonPaths, DaemonScope};
use crate::config::seeds::{self, HostAddress};
use crate::config::valid_ips::{self, ValidIpsError};
use crate::config::values::Port;
use crate::config::{
    AllowedFileTypes, DaemonConfigSources, DaemonSettings, DefaultOrExplicitPath, FileWarning, key_copy,
};
use crate::model::{ConfiguredProperties, FileInUse, NetworkList};
use crate::os::fs::key_access::TrustedOwners;
use crate::os::fs::secret::{self, SecretError};
use crate::os::net::addresses;
use crate::os::process::privileges;

/// Why a file cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum ConfigFileError {
    /// The seed list is unreadable.
    #[error("cannot read {}: {error}", .path.display())]
    SeedFile {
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
    KeyFileAccess(#[from] SecretError),
    /// The configured key file does not exist.
    #[error("there is no key file {}", .0.display())]
    NoKeyFile(PathBuf, TrustedOwners),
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
    KeyRequired(PathBuf, TrustedOwners),
    /// The default key file does not exist, and `require_key` is not set.
    #[error("this host has no cluster key: {} does not exist", .0.display())]
    NoKey(PathBuf, TrustedOwners),
}

/// The paths of the configuration files in use.
#[derive(Clone, Debug, Default)]
pub(super) struct ConfigFilesInUse {
    pub private: bool,
    pub settings: FileInUse,
    pub seed_file: FileInUse,
    pub valid_ips: FileInUse,
    pub key: FileInUse,
    /// Which values are configured rather than detected.
    pub overridden_properties: ConfiguredProperties,
}

impl ConfigFilesInUse {
    pub fn from_settings(source: &DaemonConfigSources, settings: &DaemonSettings) -> Self {
        let path_to_bytes = |path: &Path| path.as_os_str().as_bytes().into();
        let to_file_in_use = |source: &DefaultOrExplicitPath| FileInUse {
            path: path_to_bytes(source.path()),
            named: match source {
                DefaultOrExplicitPath::Default(_) => false,
                DefaultOrExplicitPath::Explicit(_) => true,
            },
        };
        let default_settings_path =
            DaemonPaths::for_scope(source.scope, &source.environment).map(|paths| path_to_bytes(&paths.settings));

        Self {
            private: match source.scope {
                DaemonScope::System => false,
                DaemonScope::User => true,
            },
            settings: FileInUse { path: default_settings_path.unwrap_or_default(), named: false },
            seed_file: to_file_in_use(&settings.seeds),
            valid_ips: to_file_in_use(&settings.valid_ips),
            key: to_file_in_use(&settings.key),
            overridden_properties: ConfiguredProperties {
                name: settings.name.is_some(),
                cores: settings.cores.is_some(),
                memory: settings.memory_override_mib.is_some(),
            },
        }
    }
}

/// Reads the seed hosts and logs any warnings.
pub(super) fn read_seeds(settings: &DaemonSettings) -> Result<Vec<HostAddress>, ConfigFileError> {
    log_warnings(&settings.warnings);
    let (seeds, warnings) = load_seeds(&settings.seeds, AllowedFileTypes::Any, settings.port)?;
    log_warnings(&warnings);
    match seeds {
        Some(seeds) => Ok(seeds),
        None => {
            let path = settings.seeds.path();
            warn!("no seed hosts: {} does not exist; waiting for a peer to contact this host", path.display());
            Ok(Vec::new())
        }
    }
}

/// Reads the allowed addresses and logs any warnings.
pub(super) fn read_valid_ips(settings: &DaemonSettings) -> Result<NetworkList, ConfigFileError> {
    let result = load_valid_ips(&settings.valid_ips, AllowedFileTypes::Any);
    if let Err(ConfigFileError::ValidIps(ValidIpsError::NoValidPrefix { warnings, .. })) = &result {
        log_warnings(warnings);
    }
    let (list, warnings) = result?;
    log_warnings(&warnings);
    Ok(list)
}

/// Reads the keys. Without a key file, returns the keyring of an open network if the settings ask for that.
pub(super) fn read_keyring(settings: &DaemonSettings) -> Result<Keyring, ConfigFileError> {
    let trusted = trusted_owners(settings.scope, privileges::current_uid());
    if let Some(keyring) = load_keyring(&settings.key, trusted)? {
        return Ok(keyring);
    }
    match missing_key_error(settings.require_key, settings.key.path(), trusted) {
        Some(error) => Err(error),
        None => Ok(Keyring::for_open_network(settings.network.as_str())),
    }
}

/// Why a daemon cannot run without the key at `path`, or `None` if it can.
pub(crate) fn missing_key_error(
    require_key: Option<bool>,
    path: &Path,
    trusted: TrustedOwners,
) -> Option<ConfigFileError> {
    match require_key {
        Some(false) => None,
        Some(true) => Some(ConfigFileError::KeyRequired(path.into(), trusted)),
        None => Some(ConfigFileError::NoKey(path.into(), trusted)),
    }
}

/// The owner and group that a daemon accepts for its key file. `uid` is the user of a private daemon.
#[must_use]
pub fn trusted_owners(daemon_scope: DaemonScope, uid: u32) -> TrustedOwners {
    match daemon_scope {
        DaemonScope::System => TrustedOwners::system(),
        DaemonScope::User => TrustedOwners::private(uid),
    }
}

/// The seed hosts in `file` (`None` if the default file is absent), and warnings about invalid lines.
pub fn load_seeds(
    file: &DefaultOrExplicitPath,
    source: AllowedFileTypes,
    port: Port,
) -> Result<(Option<Vec<HostAddress>>, Vec<FileWarning>), ConfigFileError> {
    match (seeds::read(file.path(), source, port), file) {
        (Ok((seeds, warnings)), _) => Ok((Some(seeds), warnings)),
        (Err(error), DefaultOrExplicitPath::Default(_)) if error.kind() == io::ErrorKind::NotFound => {
            Ok((None, Vec::new()))
        }
        (Err(error), source) => Err(ConfigFileError::SeedFile { path: source.path().into(), error }),
    }
}

/// The allowed networks in `file`, with `interfaces` expanded, and warnings about invalid lines.
pub fn load_valid_ips(
    file: &DefaultOrExplicitPath,
    source: AllowedFileTypes,
) -> Result<(NetworkList, Vec<FileWarning>), ConfigFileError> {
    let (mut list, warnings) = valid_ips::read(file.path(), source)?;
    if list.follows_interfaces() {
        list = list.with_interfaces(addresses::interface_subnets());
    }
    match file {
        // A mistyped path must not allow all addresses.
        DefaultOrExplicitPath::Explicit(path) if !path.exists() => {
            let error = io::Error::from(Errno::ENOENT);
            Err(ValidIpsError::Unreadable { path: path.clone(), error }.into())
        }
        DefaultOrExplicitPath::Explicit(_) | DefaultOrExplicitPath::Default(_) => Ok((list, warnings)),
    }
}

/// The keys in `file`, or `None` if the default file is absent.
pub fn load_keyring(file: &DefaultOrExplicitPath, trusted: TrustedOwners) -> Result<Option<Keyring>, ConfigFileError> {
    let path = file.path();
    let advice = key_copy::cluster_key_advice(path, trusted);
    match (secret::read_with_advice(path, trusted, |text| Keyring::parse(text).is_ok(), advice.as_deref())?, file) {
        (Some(text), _) => {
            let keyring = Keyring::parse(&text).map_err(|error| ConfigFileError::Key { path: path.into(), error })?;
            Ok(Some(keyring))
        }
        (None, DefaultOrExplicitPath::Explicit(path)) => Err(ConfigFileError::NoKeyFile(path.clone(), trusted)),
        (None, DefaultOrExplicitPath::Default(_)) => Ok(None),
    }
}

fn log_warnings(warnings: &[FileWarning]) {
    for warning in warnings {
        warn!("{warning}");
    }
}
