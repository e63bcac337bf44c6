//! Saves a job the login, by reusing the ssh connection of an earlier job.
//!
//! The first job's ssh leaves a *master* process behind, which keeps the connection open for a few idle seconds. A
//! connection carries one job at a time. It thus stays within sshd's `MaxSessions`, and a job may close it without
//! affecting another.

pub mod control;
pub mod pool;

use std::cell::Cell;
use std::env;
use std::ffi::OsString;
use std::fs::{self, File};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io::{self, Write};
use std::os::unix::ffi::OsStringExt;
use std::os::unix::fs::MetadataExt;
use std::time::Duration;

use super::command::{LoginSettings, SshCommand};
use super::config_cache::ConfigFile;
use super::effective::EffectiveConfig;
use super::route::Route;
use super::unattended::AGENT_VAR;
use crate::cli::console::Console;
use crate::cli::settings::LoadedSettings;
use crate::model::HostView;
use crate::os::kerberos::{CACHE_VAR, KerberosTicket};
use control::ControlClient;
use pool::{ConnectionSlot, Pool};

/// Long enough for the next job of a loop or a queue, and short enough that a finished sweep leaves no logins.
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);

/// The `ControlPath` that shows that the user has set none.
const SENTINEL_CONTROL_PATH: &str = "/peermon-unset";

/// A job's place in the pool.
#[derive(Debug)]
pub(crate) struct PooledConnection {
    pub slot: ConnectionSlot,
    /// `None` if the job has to log in.
    pub master: Option<ControlClient>,
}

impl PooledConnection {
    /// The options with which ssh logs in and leaves its connection in the slot.
    pub fn master_options(&self) -> [(&'static str, String); 3] {
        [
            ("ControlMaster", "yes".to_owned()),
            ("ControlPath", self.slot.socket.display().to_string()),
            ("ControlPersist", IDLE_TIMEOUT.as_secs().to_string()),
        ]
    }
}

/// Finds connections for the jobs of one command.
#[derive(Debug)]
pub(crate) struct ConnectionReuse {
    /// False after an idle connection has failed, because the others are probably dead too.
    pub should_reuse_idle_connections: bool,
    /// Whether `[ssh] names` is set. That can change whether ssh forwards the agent, so jobs that differ in it share no
    /// connection.
    has_trusted_names_setting: bool,
    has_warned: Cell<bool>,
}

impl ConnectionReuse {
    /// Returns `None` if the settings turn reuse off.
    pub fn new(settings: &LoadedSettings) -> Option<Self> {
        let ssh = &settings.files.ssh;
        let reuse = Self {
            should_reuse_idle_connections: true,
            has_trusted_names_setting: ssh.names.is_some(),
            has_warned: Cell::new(false),
        };
        ssh.reuse.unwrap_or(true).then_some(reuse)
    }

    /// Takes an idle connection to `host` or a slot for a new one, or returns why the job needs a connection of its own.
    pub fn take_connection(
        &self,
        login: &LoginSettings,
        host: &HostView,
        route: &mut Route,
        console: &Console,
    ) -> Result<PooledConnection, &'static str> {
        let ssh = SshCommand::for_route(login, route);
        let config = route.config.get_or_insert_with(|| login.effective_config(&ssh));
        check_config(config)?;

        let files: Vec<Vec<u8>> = ConfigFile::list(&login.options).iter().map(ConfigFile::read).collect();
        let key = connection_key(&(host.id.as_u64(), ssh.args(), &files, self.has_trusted_names_setting), config);

        // `Err` is an I/O error, which gets a warning. `Ok(Err(..))` is an ordinary reason not to use the pool.
        let take_connection = || {
            let pool = Pool::open()?;
            let take_idle_connection =
                || if self.should_reuse_idle_connections { pool.take_idle_connection(&key) } else { Ok(None) };
            if let Some((slot, master)) = take_idle_connection()? {
                return Ok(Ok(PooledConnection { slot, master: Some(master) }));
            }

            if is_multiplexing_disabled(&ssh, &files, pool.create_unnamed_file()?)? {
                return Ok(Err("the ssh configuration turns connection sharing off"));
            }
            pool.take_empty_slot(&key, take_idle_connection).map(|(slot, master)| Ok(PooledConnection { slot, master }))
        };
        take_connection().unwrap_or_else(|error: io::Error| {
            if !self.has_warned.replace(true) {
                console.warn(format_args!("cannot reuse ssh connections: {error}"));
            }
            Err("the directory of connections is unusable")
        })
    }
}

/// The variables that `SendEnv` selects, as `NAME=VALUE`.
pub(crate) fn variables_to_send(config: &EffectiveConfig) -> Vec<Vec<u8>> {
    let patterns: Vec<_> = config.values("sendenv").flat_map(glob::Pattern::new).collect();
    env::vars_os()
        .filter(|(name, _)| patterns.iter().any(|pattern| pattern.matches(&name.to_string_lossy())))
        .map(|(name, value)| [name.into_vec(), value.into_vec()].join(&b'='))
        .collect()
}

fn check_config(config: &EffectiveConfig) -> Result<(), &'static str> {
    let is_set = |keyword| config.values(keyword).any(|value| !matches!(value, "none" | "no" | "false"));
    if config.hostname.is_none() {
        Err("ssh -G printed no configuration")
    } else if is_set("controlmaster") || is_set("controlpath") {
        Err("the ssh configuration has its own ControlMaster settings")
    } else if is_set("proxyjump") || is_set("proxycommand") {
        // The proxy would stay in the first job's process group, and ssh would discard its error messages.
        Err("the connection uses a proxy")
    } else {
        Ok(())
    }
}

/// Identifies the connections that a job with these `arguments` may use. It may differ between builds.
fn connection_key(arguments: &impl Hash, config: &EffectiveConfig) -> String {
    // `ssh -G` does not expand the `$NAME` with which these keywords select another agent.
    let agent_option_values = config.values("identityagent").chain(config.values("forwardagent"));
    let agent_variables = agent_option_values.filter_map(|value| value.strip_prefix('$')).chain([AGENT_VAR]);
    // A link to the agent can have one name in successive logins.
    let pair_with_inode = |path: OsString| (fs::metadata(&path).ok().map(|socket| socket.ino()), path);
    let agents: Vec<_> = agent_variables.map(|name| env::var_os(name).map(pair_with_inode)).collect();

    // A master ends with its control group: under KillUserProcesses, that is the login that started it.
    let control_group = fs::read("/proc/self/cgroup").ok();
    let namespaces = ["net", "pid"].map(|kind| fs::read_link(format!("/proc/self/ns/{kind}")).ok());

    // A relative path to a key names another file in each working directory, so the directory then counts too.
    let mut key_files = config.values("identityfile").chain(config.values("certificatefile"));
    let directory = key_files.any(|path| !path.starts_with(['/', '~', '%'])).then(|| env::current_dir().ok());
    // A connection keeps the ticket that it delegated at its login, which may expire long before the current one.
    let kerberos = (env::var_os(CACHE_VAR), KerberosTicket::current());
    // It also keeps the groups of its login, and the user may have joined another since.
    let groups = nix::unistd::getgroups().ok();

    let mut hasher = DefaultHasher::new();
    (arguments, &config.text, agents, kerberos, groups, control_group, namespaces, directory).hash(&mut hasher);
    format!("{:016x}", hasher.finish())
}

/// Whether the user has explicitly set `ControlMaster no` or `ControlPath none`, which `ssh -G` prints like no setting.
///
/// This appends other values to a copy of the configuration `files`. ssh uses the first value that it finds, so the
/// appended ones appear only if the user has set none.
fn is_multiplexing_disabled(ssh: &SshCommand, files: &[Vec<u8>], mut scratch: File) -> io::Result<bool> {
    for file in files {
        scratch.write_all(file)?;
        // End the file's last `Host` or `Match` block, so that what follows applies to every host.
        scratch.write_all(b"\nHost *\n")?;
    }
    writeln!(scratch, "ControlMaster auto\nControlPath {SENTINEL_CONTROL_PATH}")?;
    let mut command = ssh.clone().with_flag("-G").with_flag("-F").with_flag("/dev/stdin").into_std_command();
    let config = EffectiveConfig::from_command_with_input(&mut command, scratch.into());
    Ok(!(config.values("controlmaster").eq(["auto"]) && config.values("controlpath").eq([SENTINEL_CONTROL_PATH])))
}
