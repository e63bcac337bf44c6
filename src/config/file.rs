//! The schema and validation of `peermon.toml`.

use std::io;
use std::net::IpAddr;
use std::path::{Path, PathBuf};

use serde::Deserialize;
use toml::de::DeTable;

use super::client::DaemonLocation;
use super::closest_match;
use super::export::Export;
use super::lines::{AllowedFileTypes, FileWarning, WARNINGS_MAX, line_number, read_text, toml_error};
use super::name_pattern::NamePattern;
use super::policy_name::PolicyName;
use super::pools::Pools;
use super::sense::{ConsoleSetting, HistorySettings, Sense};
use super::values::{
    CostDelta, Count, Interval, LogLevel, MaxDatagramSize, MemorySize, NetworkName, Nice, Percent, Port, Seconds,
    TimeLimit, Ttl, WaitTime, deserialize_host_lists, deserialize_lenient_size, deserialize_parsed,
    deserialize_parsed_list,
};
use crate::model::parse::{excerpt, size};
use crate::model::{HostName, Label};
use crate::os::net::shared_socket;
use crate::scheduler::placement::{Filter, HostPattern};

/// Defines one table of the file. Every key is optional and is named only once, here.
macro_rules! table {
    ($(#[$attribute:meta])* $table:ident { $($(#[$key_attribute:meta])* $key:ident: $type:ty,)* }) => {
        $(#[$attribute])*
        #[derive(Clone, Debug, Default, PartialEq, Deserialize)]
        #[serde(default)]
        pub struct $table { $($(#[$key_attribute])* pub $key: Option<$type>,)* }

        impl $table {
            pub(super) const KEYS: &[&str] = &[$(stringify!($key)),*];

            pub(super) fn or(self, other: Self) -> Self {
                Self { $($key: self.$key.or(other.$key),)* }
            }
        }
    };
}

pub(super) use table;

table! {
    /// `[gossip]`: communication between daemons.
    Gossip {
        /// The UDP port. The next port is used too.
        #[serde(deserialize_with = "deserialize_parsed")]
        port: Port,
        /// The time between two reports of this host's metrics.
        #[serde(deserialize_with = "deserialize_parsed")]
        interval: Interval,
        /// The list of seed hosts.
        machines: PathBuf,
        /// Accepted address prefixes.
        valid_ips: PathBuf,
        /// The cluster key file.
        key_file: PathBuf,
        /// The network's name.
        #[serde(deserialize_with = "deserialize_parsed")]
        network: NetworkName,
        /// Largest UDP payload.
        #[serde(deserialize_with = "deserialize_parsed")]
        max_datagram: MaxDatagramSize,
        /// Whether to refuse to start without a key.
        require_key: bool,
        /// Whether to sign this host's records.
        authentic: bool,
        /// Whether to search DNS for peers if no seed hosts are listed.
        discovery: bool,
    }
}

table! {
    /// `[host]`: what this host advertises.
    Host {
        /// Whether the host only collects metrics and accepts no work.
        collector: bool,
        /// The name to advertise instead of the host name.
        #[serde(deserialize_with = "deserialize_parsed")]
        name: HostName,
        /// The address to advertise.
        #[serde(deserialize_with = "deserialize_parsed")]
        advertise: IpAddr,
        /// The interface whose address is advertised.
        interface: String,
        /// Overrides the detected number of CPUs.
        #[serde(deserialize_with = "deserialize_parsed")]
        cores: Count,
        /// Overrides the detected total memory.
        #[serde(deserialize_with = "deserialize_lenient_size")]
        memory: MemorySize,
        /// Labels of the form `KEY=VALUE`.
        #[serde(deserialize_with = "deserialize_parsed_list")]
        labels: Vec<Label>,
        /// How the host is treated while its console is in use.
        #[serde(deserialize_with = "deserialize_parsed")]
        console: ConsoleSetting,
        /// Whether user presence is published.
        share_presence: bool,
        /// Whether user names are published.
        share_users: bool,
        /// Whether the names of the heaviest programs are published.
        share_programs: bool,
        /// The most GPUs that one user can reserve on this host.
        #[serde(deserialize_with = "deserialize_parsed")]
        max_gpus_per_user: Count,
        /// The longest time for which a job may run on this host.
        #[serde(deserialize_with = "deserialize_parsed")]
        max_job_time: TimeLimit,
        /// The lowest nice value of a job on this host.
        #[serde(deserialize_with = "deserialize_parsed")]
        min_job_nice: Nice,
        /// Whether the kernel kills jobs before other programs when memory runs out.
        kill_jobs_first: bool,
    }
}

table! {
    /// `[client]`: how local clients reach the daemon.
    Client {
        /// The client port, which identifies the network on this host.
        #[serde(deserialize_with = "deserialize_parsed")]
        port: Port,
        /// Whether the daemon listens on loopback TCP too.
        tcp: bool,
        /// The port for PeerMon 1.1 clients.
        #[serde(deserialize_with = "deserialize_parsed")]
        legacy_port: Port,
        /// An explicit daemon address: a socket path or `HOST:PORT`.
        #[serde(deserialize_with = "deserialize_parsed")]
        socket: DaemonLocation,
    }
}

table! {
    /// `[choose]`: how hosts are ranked.
    Choose {
        /// The policy's name.
        #[serde(deserialize_with = "deserialize_parsed")]
        policy: PolicyName,
        /// Costs within this difference are tied.
        #[serde(deserialize_with = "deserialize_parsed")]
        cpu_delta: CostDelta,
        /// Memory sizes within this difference are tied.
        #[serde(deserialize_with = "deserialize_lenient_size")]
        mem_delta: MemorySize,
        /// Hosts with older metrics are excluded.
        #[serde(deserialize_with = "deserialize_parsed")]
        max_age: Seconds,
        /// Hosts to exclude.
        #[serde(deserialize_with = "deserialize_host_lists")]
        exclude: Vec<HostPattern>,
    }
}

table! {
    /// `[ssh]`: how `peermon ssh` connects.
    Ssh {
        /// The ssh client to run.
        program: PathBuf,
        /// Whether to probe a candidate's ssh port first.
        probe: bool,
        /// Whether a job may reuse the connection of an earlier one.
        reuse: bool,
        /// Whether work on this host goes through ssh too.
        always: bool,
        /// Whether a detached job's environment is kept for `rerun`.
        keep_environment: bool,
        /// Whether jobs keep and renew a copy of the Kerberos ticket.
        keep_kerberos_ticket: bool,
        /// The number of hosts to try.
        #[serde(deserialize_with = "deserialize_parsed")]
        tries: Count,
        /// The trusted host names. Other hosts are skipped.
        #[serde(deserialize_with = "deserialize_parsed_list")]
        names: Vec<NamePattern>,
        /// Whether to prefer the user's usual host.
        sticky: bool,
        /// Releases the GPU reservation of a login or of background processes after the GPUs have been idle this long.
        #[serde(deserialize_with = "deserialize_parsed")]
        gpu_idle_timeout: WaitTime,
        /// How much of the caller's environment a job gets.
        #[serde(deserialize_with = "deserialize_parsed")]
        export: Export,
    }
}

impl Ssh {
    /// Whether `names` is unset or lists the host.
    pub(crate) fn allows_name(&self, name: &HostName) -> bool {
        self.names.as_ref().is_none_or(|patterns| patterns.iter().any(|pattern| pattern.matches(name)))
    }
}

table! {
    /// `[mpigen]`: what `peermon mpigen` writes.
    Mpigen {
        /// The host file's format.
        format: String,
    }
}

table! {
    /// `[dns]`: what `peermon dns-update` publishes.
    Dns {
        /// The zone.
        zone: String,
        /// The name in it.
        name: String,
        /// The number of hosts.
        #[serde(deserialize_with = "deserialize_parsed")]
        count: Count,
        /// Time to live, in seconds.
        #[serde(deserialize_with = "deserialize_parsed")]
        ttl: Ttl,
        /// The server that receives updates.
        server: String,
        /// The TSIG key file.
        key_file: PathBuf,
        /// How much better a host must be to replace a published one.
        #[serde(deserialize_with = "deserialize_parsed")]
        hysteresis: Percent,
        /// The minimum number of eligible hosts for an update.
        #[serde(deserialize_with = "deserialize_parsed")]
        min: Count,
    }
}

/// The contents of a `peermon.toml`.
#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default)]
pub struct FileSettings {
    /// `[gossip]`
    pub gossip: Gossip,
    /// `[host]`
    pub host: Host,
    /// `[sense]`
    pub sense: Sense,
    /// `[history]`
    pub history: HistorySettings,
    /// `[client]`
    pub client: Client,
    /// `[choose]`
    pub choose: Choose,
    /// `[ssh]`
    pub ssh: Ssh,
    /// `[mpigen]`
    pub mpigen: Mpigen,
    /// `[dns]`
    pub dns: Dns,
    /// The `[pool.NAME]` tables.
    pub pool: Pools,
    /// The daemon's log level.
    #[serde(deserialize_with = "deserialize_parsed")]
    pub log: Option<LogLevel>,
    /// Values that are almost certainly mistakes. They are not errors, because earlier releases accepted them.
    #[serde(skip)]
    pub warnings: Vec<FileWarning>,
}

/// The tables and their keys.
const KEYS_BY_TABLE: &[(&str, &[&str])] = &[
    ("gossip", Gossip::KEYS),
    ("host", Host::KEYS),
    ("sense", Sense::KEYS),
    ("history", HistorySettings::KEYS),
    ("client", Client::KEYS),
    ("choose", Choose::KEYS),
    ("ssh", Ssh::KEYS),
    ("mpigen", Mpigen::KEYS),
    ("dns", Dns::KEYS),
];

/// The table of pools. It is not in `KEYS_BY_TABLE`, because users name its sub-tables, whose keys are validated during
/// parsing.
const POOL_TABLE: &str = "pool";

/// The top-level keys.
const ROOT_KEYS: &[&str] = &["log"];

/// Why a settings file cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum SettingsFileError {
    /// The file exists but cannot be read.
    #[error("cannot read {}: {error}", .path.display())]
    Unreadable {
        /// The file.
        path: PathBuf,
        /// The I/O error.
        error: io::Error,
    },
    /// The file is not valid TOML, or a value is out of range.
    #[error("{0}")]
    Invalid(FileWarning),
}

impl FileSettings {
    /// Reads the settings at `path` and returns them with the unknown keys, which are errors for a daemon and warnings
    /// for a client. A missing file counts as empty. Relative paths are resolved against the file's directory.
    pub fn read(path: &Path) -> Result<(Self, Vec<FileWarning>), SettingsFileError> {
        match read_text(path, AllowedFileTypes::Any) {
            Ok(text) => {
                let (mut settings, unknown) = Self::parse(path, &text).map_err(SettingsFileError::Invalid)?;
                settings.resolve_paths(path.parent().unwrap_or(Path::new("/")));
                Ok((settings, unknown))
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok((Self::default(), Vec::new())),
            Err(error) => Err(SettingsFileError::Unreadable { path: path.into(), error }),
        }
    }

    /// Parses `text`, the contents of the file at `path`, and returns the settings and the unknown keys.
    pub fn parse(path: &Path, text: &str) -> Result<(Self, Vec<FileWarning>), FileWarning> {
        let warning_at_offset =
            |offset, message: String| FileWarning { file: path.into(), line: line_number(text, offset), message };
        let to_warning = |error: toml::de::Error| toml_error(path, text, error.span(), error.message());

        let mut settings: Self = toml::from_str(text).map_err(to_warning)?;
        let root = DeTable::parse(text).map_err(to_warning)?.into_inner();

        let to_located_warnings = |problems: Vec<(usize, String)>| {
            problems.into_iter().map(|(offset, message)| warning_at_offset(offset, message)).collect()
        };
        settings.warnings = to_located_warnings(find_suspicious_values(&root, &settings));
        Ok((settings, to_located_warnings(unknown_keys(&root))))
    }

    /// Merges two files. Values set here override those in `other`.
    #[must_use]
    pub fn or(self, other: Self) -> Self {
        Self {
            gossip: self.gossip.or(other.gossip),
            host: self.host.or(other.host),
            sense: self.sense.or(other.sense),
            history: self.history.or(other.history),
            client: self.client.or(other.client),
            choose: self.choose.or(other.choose),
            ssh: self.ssh.or(other.ssh),
            mpigen: self.mpigen.or(other.mpigen),
            dns: self.dns.or(other.dns),
            pool: self.pool.or(other.pool),
            log: self.log.or(other.log),
            warnings: [self.warnings, other.warnings].concat(),
        }
    }

    /// All valid keys, as pairs of table (empty for the top level) and key.
    pub fn keys() -> impl Iterator<Item = (&'static str, &'static str)> {
        let table_key_pairs = KEYS_BY_TABLE.iter().flat_map(|(table, keys)| keys.iter().map(|key| (*table, *key)));
        table_key_pairs.chain(ROOT_KEYS.iter().map(|key| ("", *key)))
    }

    fn resolve_paths(&mut self, dir: &Path) {
        let Self { gossip, dns, client, .. } = self;
        if let Some(DaemonLocation::Socket(path)) = &mut client.socket
            && shared_socket::owner(path).is_none()
        {
            *path = dir.join(&path);
        }
        for path in [&mut gossip.machines, &mut gossip.valid_ips, &mut gossip.key_file, &mut dns.key_file] {
            *path = path.take().map(|path| dir.join(path));
        }
    }
}

/// Sizes without a unit and pools with invalid values, as byte offsets and messages.
fn find_suspicious_values(root: &DeTable<'_>, settings: &FileSettings) -> Vec<(usize, String)> {
    let entry = |table: &str, key: &str| root.get(table)?.get_ref().get(key);

    let sizes = [("host", "memory", settings.host.memory), ("choose", "mem_delta", settings.choose.mem_delta)];
    let sizes = sizes.into_iter().filter_map(|(table, key, parsed)| {
        let value = entry(table, key)?;
        let MemorySize(bytes) = parsed?;
        // The size was parsed leniently, so check it with the strict parser. An integer is a number of bytes.
        let text = value.get_ref().as_str().or_else(|| Some(value.get_ref().as_float()?.as_str()));
        let problem = match size::parse_memory(text.unwrap_or(&bytes.to_string())) {
            Err(error) => error.to_string(),
            Ok(bytes) if key == "memory" && bytes > 0 && bytes >> 20 == 0 => "sizes below 1M are ignored".to_owned(),
            Ok(_) => return None,
        };
        Some((value.span().start, format!("{table}.{key}: {problem}")))
    });

    let pools = settings.pool.0.iter().filter_map(|(name, filter)| {
        let error = filter.text().parse::<Filter>().err()?;
        let offset = entry(POOL_TABLE, name)?.get_ref().get("where")?.span().start;
        Some((offset, format!("pool {}: {}", excerpt(name), error.message())))
    });

    sizes.chain(pools).take(WARNINGS_MAX).collect()
}

/// Unknown tables and keys, as byte offsets and messages.
fn unknown_keys(root: &DeTable<'_>) -> Vec<(usize, String)> {
    let mut unknown = Vec::new();
    let mut report = |offset: usize, message: String, known_keys: &[&str], key: &str| {
        if unknown.len() == WARNINGS_MAX {
            return;
        }
        let suggestion =
            closest_match(&excerpt(key), known_keys).map_or_default(|name| format!(" (did you mean '{name}'?)"));
        unknown.push((offset, format!("{message}{suggestion}")));
    };

    let table_names: Vec<&str> = KEYS_BY_TABLE.iter().map(|(name, _)| *name).collect();
    for (key, value) in root {
        let name = key.get_ref().as_ref();
        if name == POOL_TABLE {
            continue;
        }

        let known_keys = KEYS_BY_TABLE.iter().find(|(table, _)| *table == name).map(|(_, keys)| *keys);
        match (known_keys, value.get_ref().as_table()) {
            (Some(known_keys), Some(table)) => {
                for key in table.keys() {
                    let key_name = key.get_ref().as_ref();
                    if !known_keys.contains(&key_name) {
                        let message = format!("unknown key '{}' in [{name}]", excerpt(key_name));
                        report(key.span().start, message, known_keys, key_name);
                    }
                }
            }
            (None, Some(_)) => {
                report(key.span().start, format!("unknown table [{}]", excerpt(name)), &table_names, name);
            }
            (_, None) if !ROOT_KEYS.contains(&name) => {
                report(key.span().start, format!("unknown key '{}'", excerpt(name)), ROOT_KEYS, name);
            }
            (_, None) => {}
        }
    }

    unknown.sort_by_key(|(offset, _)| *offset);
    unknown
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn parse(text: &str) -> Result<(FileSettings, Vec<FileWarning>), FileWarning> {
        FileSettings::parse(Path::new("peermon.toml"), text)
    }

    #[test]
    fn every_known_settings_key_is_parsed() {
        let text = r#"
            log = "debug"
            [gossip]
            port = 1300
            interval = 0.5
            machines = "m.txt"
            valid_ips = "/v.txt"
            key_file = "k"
            network = "lab"
            max_datagram = 1000
            require_key = true
            authentic = false
            discovery = false
            [host]
            collector = true
            name = "node-1"
            advertise = "192.0.2.1"
            interface = "eth0"
            labels = ["rack=7"]
            cores = 4
            memory = "16G"
            console = "exclude"
            share_presence = false
            share_users = true
            share_programs = true
            max_gpus_per_user = 2
            max_job_time = "2d"
            min_job_nice = 10
            kill_jobs_first = false
            [sense]
            paths.scratch = "/scratch"
            disk_warning = 90
            gpu_idle_memory = 5
            gpu_idle_processes = 1
            gpu_integrated = true
            checks.sshd = "drain"
            [history]
            hours = 12
            people = true
            [client]
            port = 1990
            tcp = false
            legacy_port = 1991
            socket = "/run/x.sock"
            [choose]
            policy = "cpu"
            cpu_delta = 0.2
            mem_delta = "2G"
            max_age = 60
            exclude = ["old"]
            [ssh]
            program = "ssh"
            probe = false
            reuse = false
            always = true
            keep_environment = false
            keep_kerberos_ticket = false
            tries = 3
            names = ["node*"]
            sticky = true
            gpu_idle_timeout = "30m"
            export = "minimal"
            [mpigen]
            format = "mpich"
            [dns]
            zone = "lab.test"
            name = "best"
            count = 5
            ttl = 30
            server = "127.0.0.1"
            key_file = "dns.key"
            hysteresis = 15
            min = 1
        "#;
        let (settings, unknown) = parse(text).unwrap();
        assert_eq!(unknown, []);
        assert_eq!(settings.gossip.interval.unwrap().get(), Duration::from_millis(500));
        assert_eq!(settings.host.labels, Some(vec!["rack=7".parse().unwrap()]));
        assert_eq!((settings.host.cores, settings.host.memory), (Some(Count(4)), Some(MemorySize(16 << 30))));
        assert_eq!(settings.choose.mem_delta, Some(MemorySize(2 << 30)));
        assert_eq!(settings.clone().or(FileSettings::default()), settings);
        assert_eq!(FileSettings::default().or(settings.clone()), settings);
        assert_eq!(FileSettings::keys().count(), text.matches('=').count() - 1, "all keys are in the text above");
    }

    #[test]
    fn unknown_key_is_reported_with_line_and_suggestion() {
        let (settings, unknown) = parse("[gossip]\nport = 1300\nintervall = 5\n\n[hots]\n[zzz]\n").unwrap();
        assert_eq!(settings.gossip.port.unwrap().get(), 1300);
        let messages: Vec<String> = unknown.iter().map(ToString::to_string).collect();
        assert_eq!(
            messages,
            [
                "peermon.toml:3: unknown key 'intervall' in [gossip] (did you mean 'interval'?)",
                "peermon.toml:5: unknown table [hots] (did you mean 'host'?)",
                "peermon.toml:6: unknown table [zzz]",
            ]
        );
    }

    #[test]
    fn invalid_value_is_rejected_with_line_number() {
        for (text, expected) in [
            ("[gossip]\nport = 70000\n", "peermon.toml:2: '70000' is not a port (1 to 65534)"),
            ("[gossip]\n\ninterval = \"x\"\n", "peermon.toml:3: 'x' is not an interval"),
            ("log = 7", "peermon.toml:1: '7' is not a log level"),
            ("[host]\nlabels = [\"rack\"]\n", "peermon.toml:2: a label must have the form KEY=VALUE"),
            ("[choose]\npolicy = \"best\"\n", "peermon.toml:2: 'best' is not a policy"),
            ("[choose]\nexclude = [\"-x\"]\n", "peermon.toml:2: a host name cannot start with '-' or '.'"),
            ("[host]\ncollector = 1\n", "peermon.toml:2: invalid type"),
            ("[gossip\n", "peermon.toml:1: "),
        ] {
            let message = parse(text).expect_err(text).to_string();
            assert!(message.starts_with(expected) && !message.contains('\n'), "{message}");
        }
    }

    #[test]
    fn relative_paths_resolve_against_file_directory() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("peermon.toml");
        std::fs::write(&path, "[gossip]\nmachines = \"m.txt\"\nkey_file = \"/k\"\n[client]\nsocket = \"s\"\n").unwrap();
        let (settings, _) = FileSettings::read(&path).unwrap();
        assert_eq!(settings.gossip.machines, Some(dir.path().join("m.txt")));
        assert_eq!(settings.gossip.key_file, Some("/k".into()));
        assert_eq!(settings.client.socket, Some(DaemonLocation::Socket(dir.path().join("s"))));
    }

    #[test]
    fn missing_file_gives_defaults_but_unreadable_file_fails() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(FileSettings::read(&dir.path().join("none.toml")).unwrap(), Default::default());
        assert!(matches!(FileSettings::read(dir.path()), Err(SettingsFileError::Unreadable { .. })));
    }
}
