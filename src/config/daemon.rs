//! Merges and validates the daemon's flags, environment and settings file.

use std::ffi::OsStr;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::file::{FileSettings, SettingsFileError};
use super::lines::FileWarning;
use super::paths::{DaemonPaths, DaemonScope, Environment};
use super::sense::{ConsoleSetting, EnabledChecks, HistoryHours};
use super::user_install::collector_marker;
use super::values::{Count, Interval, LogLevel, MaxDatagramSize, MemorySize, NetworkName, Port, TimeLimit, ValueError};
use crate::facts::{ConsolePolicy, SchedulingPolicy};
use crate::model::{HostName, Label};

/// A file that a daemon reads.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DefaultOrExplicitPath {
    /// The default path. The file may be missing.
    Default(PathBuf),
    /// A configured path. The file must exist.
    Explicit(PathBuf),
}

impl DefaultOrExplicitPath {
    fn new(explicit: Option<PathBuf>, default: PathBuf) -> Self {
        explicit.map_or(Self::Default(default), Self::Explicit)
    }

    /// The path.
    #[must_use]
    pub fn path(&self) -> &Path {
        match self {
            Self::Default(path) | Self::Explicit(path) => path,
        }
    }
}

/// The daemon's complete startup configuration.
#[derive(Clone, Debug, PartialEq)]
pub struct DaemonSettings {
    /// Whether it is the system daemon or a private one.
    pub scope: DaemonScope,
    /// The gossip port. The next port is used too.
    pub port: Port,
    /// The client port, which identifies the network on this host.
    pub client_port: Port,
    /// Whether clients are served over loopback TCP too.
    pub tcp: bool,
    /// The loopback TCP port for PeerMon 1.1 clients.
    pub legacy_port: Option<Port>,
    /// The time between two reports of this host's metrics.
    pub interval: Interval,
    /// Whether the host only collects metrics and accepts no work.
    pub is_monitor_only: bool,
    /// The list of seed hosts.
    pub seeds: DefaultOrExplicitPath,
    /// Accepted address prefixes.
    pub valid_ips: DefaultOrExplicitPath,
    /// The cluster key file.
    pub key: DefaultOrExplicitPath,
    /// Whether a key is required. If this is unset, one is required too, but the daemon may create it.
    pub require_key: Option<bool>,
    /// Whether to sign this host's records.
    pub signs_records: bool,
    /// Whether to search DNS for peers if no seed hosts are listed.
    pub discovery: bool,
    /// The network's name.
    pub network: NetworkName,
    /// Largest UDP payload.
    pub max_datagram: MaxDatagramSize,
    /// The name to advertise instead of the host name.
    pub name: Option<HostName>,
    /// The address to advertise.
    pub advertise: Option<IpAddr>,
    /// The interface whose address is advertised.
    pub interface: Option<String>,
    /// Whether the address or interface was given on the command line, where an error is seen immediately. One from a
    /// file may simply come up after the daemon.
    pub is_address_from_flags: bool,
    /// Overrides the detected number of CPUs.
    pub cores: Option<u32>,
    /// Overrides the detected total memory, in MiB.
    pub memory_override_mib: Option<u32>,
    /// The host's labels, sorted.
    pub labels: Vec<Label>,
    /// What is published about logged-in users.
    pub user_sharing: UserSharingSettings,
    /// The limits on jobs.
    pub scheduling: SchedulingPolicy,
    /// The directories whose free space is published, by name.
    pub monitored_dirs: Vec<(Arc<str>, PathBuf)>,
    /// The history retention in hours.
    pub history_hours: u16,
    /// Whether the history records user counts.
    pub history_records_users: bool,
    /// Whether any built-in health check is enabled.
    pub has_health_checks: bool,
    /// Whether `checks.sshd` is unset, so that the daemon itself watches for sshd's listener.
    pub has_default_sshd_check: bool,
    /// How full a file system is when the host warns; `None` if it never does.
    pub disk_warning_percent: Option<u8>,
    /// The log level.
    pub log: LogLevel,
    /// Doubtful values in the settings file, for the log.
    pub warnings: Vec<FileWarning>,
}

/// The `[host]` settings for logged-in users.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct UserSharingSettings {
    /// Whether their number is published.
    pub publishes_user_count: bool,
    /// Whether their names are published.
    pub publishes_user_names: bool,
    /// Whether the names of their heaviest programs are published.
    pub publishes_program_names: bool,
    /// How the host is treated while its console is in use.
    pub console: ConsolePolicy,
}

/// Why the daemon's settings cannot be loaded.
#[derive(Debug, thiserror::Error)]
pub enum DaemonSettingsError {
    /// `-u` was given, but the user has no home directory.
    #[error("cannot find the user configuration directory (neither XDG_CONFIG_HOME nor HOME is set)")]
    NoConfigDir,
    /// The settings file cannot be used.
    #[error(transparent)]
    File(#[from] SettingsFileError),
    /// The file has unknown keys, which a daemon rejects.
    #[error("{}", .0.first().map(ToString::to_string).unwrap_or_default())]
    UnknownKeys(Vec<FileWarning>),
    /// An environment variable has an invalid value.
    #[error("{name}: {error}")]
    InvalidEnvVariable {
        /// Its name.
        name: &'static str,
        /// What is wrong with its value.
        error: ValueError,
    },
    /// There are more labels than fit in the host metadata.
    #[error("too many labels ({0}; maximum {max})", max = crate::model::LABELS_MAX)]
    TooManyLabels(usize),
}

/// The sources of a daemon's settings, kept for reloading on SIGHUP.
#[derive(Clone, Debug, PartialEq)]
pub struct DaemonConfigSources {
    /// The command-line options.
    pub flags: FileSettings,
    /// Whether it is the system daemon or a private one.
    pub scope: DaemonScope,
    /// The process environment.
    pub environment: Environment,
}

impl DaemonConfigSources {
    /// Loads the current settings. The precedence is command line, environment, file, defaults.
    pub fn read(&self) -> Result<DaemonSettings, DaemonSettingsError> {
        let paths = self.paths()?;
        let (file, unknown_keys) = FileSettings::read(&paths.settings)?;
        self.merge(paths, file, unknown_keys)
    }

    /// The default paths of the daemon's files.
    pub fn paths(&self) -> Result<DaemonPaths, DaemonSettingsError> {
        DaemonPaths::for_scope(self.scope, &self.environment).ok_or(DaemonSettingsError::NoConfigDir)
    }

    /// Merges the settings, given the file's contents and its unknown keys.
    pub fn merge(
        &self,
        paths: DaemonPaths,
        file: FileSettings,
        unknown_keys: Vec<FileWarning>,
    ) -> Result<DaemonSettings, DaemonSettingsError> {
        if !unknown_keys.is_empty() {
            return Err(DaemonSettingsError::UnknownKeys(unknown_keys));
        }

        let environment = self.settings_from_environment()?;
        let FileSettings { gossip, host, client, sense, history, log, warnings, .. } =
            self.flags.clone().or(environment).or(file);

        let mut labels = host.labels.unwrap_or_default();
        labels.sort();
        labels.dedup();
        if labels.len() > crate::model::LABELS_MAX {
            return Err(DaemonSettingsError::TooManyLabels(labels.len()));
        }

        // `--interface` overrides an address in the file, and vice versa.
        let flags = &self.flags.host;
        let (advertise, interface) = match (flags.advertise, &flags.interface) {
            (None, Some(interface)) => (None, Some(interface.clone())),
            (Some(address), None) => (Some(address), None),
            (None, None) | (Some(_), Some(_)) => (host.advertise, host.interface),
        };

        let client_port = client.port.unwrap_or(Port::CLIENT);
        let has_collector_marker = self.scope == DaemonScope::User
            && collector_marker(&self.environment, client_port).is_some_and(|marker| marker.exists());

        Ok(DaemonSettings {
            scope: self.scope,
            port: gossip.port.unwrap_or(Port::GOSSIP),
            client_port,
            tcp: client.tcp.unwrap_or(true),
            legacy_port: client.legacy_port,
            interval: gossip.interval.unwrap_or(Interval::DEFAULT),
            is_monitor_only: has_collector_marker || host.collector.unwrap_or(false),
            seeds: DefaultOrExplicitPath::new(gossip.machines, paths.seeds),
            valid_ips: DefaultOrExplicitPath::new(gossip.valid_ips, paths.valid_ips),
            key: DefaultOrExplicitPath::new(gossip.key_file, paths.key),
            require_key: gossip.require_key,
            signs_records: gossip.authentic.unwrap_or(true),
            discovery: gossip.discovery.unwrap_or(true),
            network: gossip.network.unwrap_or_default(),
            max_datagram: gossip.max_datagram.unwrap_or(MaxDatagramSize::DEFAULT),
            name: host.name,
            advertise,
            interface,
            is_address_from_flags: flags.advertise.is_some() || flags.interface.is_some(),
            cores: host.cores.map(|Count(cores)| cores),
            memory_override_mib: host
                .memory
                .and_then(|MemorySize(bytes)| u32::try_from(bytes >> 20).ok())
                .filter(|mib| *mib > 0),
            labels,
            user_sharing: UserSharingSettings {
                publishes_user_count: host.share_presence.unwrap_or(true),
                publishes_user_names: host.share_users.unwrap_or(false),
                publishes_program_names: host.share_programs.unwrap_or(false),
                console: host.console.map(|ConsoleSetting(policy)| policy).unwrap_or_default(),
            },
            scheduling: SchedulingPolicy {
                max_gpus_per_user: host.max_gpus_per_user.map(|Count(gpus)| u8::try_from(gpus).unwrap_or(u8::MAX)),
                max_job_time_seconds: host.max_job_time.map(|TimeLimit(seconds)| seconds),
            },
            history_hours: history.hours.map_or(HistoryHours::MAX, |HistoryHours(hours)| hours),
            history_records_users: history.people.unwrap_or(false),
            has_health_checks: sense.checks.as_ref().is_some_and(EnabledChecks::is_any_enabled),
            has_default_sshd_check: sense.checks.as_ref().is_none_or(|checks| checks.sshd.is_none()),
            disk_warning_percent: sense.disk_warning_percent(),
            monitored_dirs: sense
                .paths
                .unwrap_or_default()
                .0
                .into_iter()
                .map(|(name, path)| (name.into(), path))
                .collect(),
            log: log.unwrap_or_default(),
            warnings,
        })
    }

    fn settings_from_environment(&self) -> Result<FileSettings, DaemonSettingsError> {
        let log = self.environment.log.as_deref().map(OsStr::to_string_lossy);
        let variable_error = |error| DaemonSettingsError::InvalidEnvVariable { name: "PEERMON_LOG", error };
        let log = log.map(|text| text.parse()).transpose().map_err(variable_error)?;
        Ok(FileSettings { log, ..FileSettings::default() })
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    fn source(file: &str, flags: FileSettings) -> (tempfile::TempDir, DaemonConfigSources) {
        let dir = tempfile::tempdir().unwrap();
        fs::create_dir(dir.path().join("peermon")).unwrap();
        fs::write(dir.path().join("peermon/peermon.toml"), file).unwrap();
        let environment = Environment { config_folder: Some(dir.path().into()), ..Environment::default() };
        (dir, DaemonConfigSources { flags, scope: DaemonScope::User, environment })
    }

    #[test]
    fn flags_override_file_which_overrides_defaults() {
        let mut flags = FileSettings::default();
        flags.gossip.port = Some("1300".parse().unwrap());
        let (dir, source) = source("[gossip]\nport = 1400\ninterval = 5\nmachines = \"m\"\n", flags);
        let settings = source.read().unwrap();
        assert_eq!(settings.port.get(), 1300);
        assert_eq!(settings.interval.get().as_secs(), 5);
        assert_eq!(settings.seeds, DefaultOrExplicitPath::Explicit(dir.path().join("peermon/m")));
        assert_eq!(settings.valid_ips, DefaultOrExplicitPath::Default(dir.path().join("peermon/valid_ips.txt")));
        assert_eq!(settings.client_port, Port::CLIENT);
        assert!(settings.tcp && !settings.is_monitor_only && settings.require_key.is_none());
    }

    #[test]
    fn log_level_prefers_flag_then_environment() {
        let (_dir, mut source) = source("log = \"error\"\n", FileSettings::default());
        assert_eq!(source.read().unwrap().log, LogLevel::Error);
        source.environment.log = Some("debug".into());
        assert_eq!(source.read().unwrap().log, LogLevel::Debug);
        source.flags.log = Some(LogLevel::Warn);
        assert_eq!(source.read().unwrap().log, LogLevel::Warn);
        source.environment.log = Some("loud".into());
        assert!(source.read().unwrap_err().to_string().starts_with("PEERMON_LOG: 'loud' is not a log level"));
    }

    #[test]
    fn unknown_settings_key_is_rejected() {
        let (_dir, source) = source("[gossip]\nprot = 1\n", FileSettings::default());
        let message = source.read().unwrap_err().to_string();
        assert!(
            message.ends_with("peermon.toml:2: unknown key 'prot' in [gossip] (did you mean 'port'?)"),
            "{message}"
        );
    }

    #[test]
    fn interface_flag_overrides_address_in_file() {
        let mut flags = FileSettings::default();
        flags.host.interface = Some("eth1".into());
        let (_dir, source) = source("[host]\nadvertise = \"192.0.2.1\"\n", flags);
        let settings = source.read().unwrap();
        assert_eq!((settings.advertise, settings.interface.as_deref()), (None, Some("eth1")));
    }
}
