//! Finds the files and the daemon that `peermon net up` has deployed on this host.
//!
//! The *data directory* holds the executable, the key and the settings, and may be shared with other hosts. A *runtime
//! directory* belongs to one host. It holds the daemon's socket, its log and its *record*, a file that identifies its
//! process.

use std::ffi::OsStr;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};

use super::AgentError;
use super::record::{DaemonRecord, shared_accounts_of_process};
use crate::admin::deploy::ports::Ports;
use crate::admin::deploy::protocol::{DeployedDaemon, StatusSummary};
use crate::admin::deploy::store::DataDir;
use crate::client::{Client, ClientError, DaemonLocation, DaemonSelector, Port};
use crate::config::deployment::PID_AND_PORTS_FILE;
use crate::config::paths::RuntimeDirs;
use crate::config::{Environment, user_install};
use crate::model::DaemonStatus;
use crate::os::fs::{atomic_file, lock};
use crate::os::process::privileges;

/// How long to retry a daemon that is running but too busy to reply.
const STATUS_TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// The extensions of a daemon's files, which are named after its client port. The state files outlast the daemon.
const RUNTIME_EXTENSIONS: [&str; 5] = ["sock", "lock", "pid", "log", "log.old"];
const STATE_EXTENSIONS: [&str; 6] = ["history", "history.new", "history.previous", "history.aside", "drained", "sshd"];

/// The deployment's directories on this host.
pub(crate) struct HostDirs {
    pub data_dir: DataDir,
    /// Candidate directories for the socket, pid file, lock, log and record.
    runtime_dirs: Vec<PathBuf>,
}

impl HostDirs {
    pub fn for_current_user() -> Result<Self, AgentError> {
        let data_dir = DataDir::for_current_user().map_err(|failure| AgentError::new("write", failure.message))?;
        let runtime_dirs =
            RuntimeDirs::for_user(&Environment::of_process(), privileges::current_uid()).detached_daemon_dirs;
        Ok(Self { data_dir, runtime_dirs })
    }

    /// A command that uses only the deployment's configuration, ignoring the user's and the system's settings.
    pub fn command(&self, program: impl AsRef<OsStr>) -> Command {
        let mut command = Command::new(program);
        for name in ["PEERMON_SOCKET", "PEERMON_CLIENT_PORT", "PEERMON_POLICY", "PEERMON_LOG"] {
            command.env_remove(name);
        }
        command.env("XDG_CONFIG_HOME", self.data_dir.path()).env("PEERMON_CONFIG_DIR", self.data_dir.config_dir());
        command
    }

    /// Existing files named `name` in runtime directories that this user owns. Another user may own the one in `/tmp`.
    pub fn find_owned_runtime_files(&self, name: String) -> impl Iterator<Item = PathBuf> {
        let owned_dirs = self.runtime_dirs.iter().filter(|dir| privileges::is_owned_by_current_user(dir));
        owned_dirs.map(move |dir| dir.join(&name)).filter(|path| path.exists())
    }

    fn daemon_record_file(&self) -> Option<PathBuf> {
        self.find_owned_runtime_files(PID_AND_PORTS_FILE.to_owned()).next()
    }

    /// The stored record, which may be stale.
    pub fn stored_record(&self) -> Option<DaemonRecord> {
        fs::read_to_string(self.daemon_record_file()?).ok().and_then(|line| DaemonRecord::parse(&line))
    }

    /// The deployed daemon, if it is running. If there is no record file, the daemon is looked for at `client_port`.
    pub fn running_daemon(&self, client_port: Option<Port>) -> Option<DaemonRecord> {
        match self.stored_record() {
            Some(record) => Some(record).filter(DaemonRecord::is_alive),
            // The file exists, but cannot be read or parsed.
            None if self.daemon_record_file().is_some() => None,
            None => self.recover_daemon_record(client_port?),
        }
    }

    /// Rebuilds a record that a tmp cleaner removed. The daemon must answer on a socket in one of this user's
    /// directories and run the deployed executable.
    fn recover_daemon_record(&self, client_port: Port) -> Option<DaemonRecord> {
        let status = self
            .find_client_sockets(client_port)
            .find_map(|socket| fetch_status(&DaemonSelector::At(DaemonLocation::Socket(socket))).ok())?;

        // The status does not show which files and build the daemon has loaded, so those fields stay empty.
        let ports = Ports { gossip: status.port.try_into().ok()?, client: client_port };
        let daemon =
            DeployedDaemon { version: status.software.into(), ports, files: String::new(), saying: None, build: None };
        let record = DaemonRecord::from_pid(status.pid, daemon)?;
        if self.runs_deployed_executable(status.pid) { Some(record) } else { None }
    }

    fn find_client_sockets(&self, client_port: Port) -> impl Iterator<Item = PathBuf> {
        self.find_owned_runtime_files(format!("{client_port}.sock"))
    }

    /// Whether `pid` runs the deployed executable. Only the directory is compared, because the name that `/proc` shows
    /// changes when the file is replaced.
    pub fn runs_deployed_executable(&self, pid: u32) -> bool {
        let executable = fs::read_link(format!("/proc/{pid}/exe")).unwrap_or_default();
        let dir = self.data_dir.executable().parent().and_then(|dir| fs::canonicalize(dir).ok());
        dir.is_some_and(|dir| executable.parent() == Some(&dir))
    }

    /// Stores the record next to the daemon's socket.
    pub fn save_daemon_record(&self, daemon: &DaemonRecord) -> Result<(), AgentError> {
        let file_in_runtime_dir =
            self.find_client_sockets(daemon.daemon.ports.client).next().or_else(|| self.daemon_record_file());
        let file_in_runtime_dir = file_in_runtime_dir
            .ok_or_else(|| AgentError::new("write", "the daemon's runtime directory was not found"))?;
        write_if_changed(&file_in_runtime_dir.with_file_name(PID_AND_PORTS_FILE), &format!("{daemon}\n"))
    }

    /// Queries the status of the daemon on `client_port`.
    pub fn query_status(&self, client_port: Port) -> Result<DaemonStatus, ClientError> {
        let start = Instant::now();
        loop {
            match fetch_status(&DaemonSelector::OfPort(client_port)) {
                Err(ClientError::Timeout(_) | ClientError::Io { .. }) if start.elapsed() < STATUS_TIMEOUT => {
                    thread::sleep(RETRY_INTERVAL);
                }
                result => return result,
            }
        }
    }

    /// Like [`Self::query_status`], for `peermon net` to display.
    pub fn summarise_status(&self, client_port: Port) -> Result<StatusSummary, ClientError> {
        let status = self.query_status(client_port)?;
        let shared_accounts = shared_accounts_of_process(status.pid);
        Ok(StatusSummary::new(status, shared_accounts))
    }

    /// Hands a stopped daemon's history and drain to its successor on another client port.
    pub fn move_state_files(&self, old_port: Port, new_port: Port) -> Result<(), AgentError> {
        for extension in STATE_EXTENSIONS {
            for old_path in self.find_owned_runtime_files(format!("{old_port}.{extension}")) {
                let new_path = old_path.with_file_name(format!("{new_port}.{extension}"));
                if !new_path.exists() {
                    fs::rename(&old_path, new_path)
                        .map_err(|error| AgentError::new("write", format_args!("{}: {error}", old_path.display())))?;
                }
            }
        }
        Ok(())
    }

    /// Removes a stopped daemon's record and runtime files.
    pub fn remove_runtime_files(&self, client_port: Port) {
        self.remove_files(client_port, &RUNTIME_EXTENSIONS);
    }

    /// Also removes the history and the drains.
    pub fn remove_all_files(&self, client_port: Port) {
        self.remove_files(client_port, &[&RUNTIME_EXTENSIONS[..], &STATE_EXTENSIONS].concat());
        remove_state_in_shared_home(client_port);
    }

    /// The files of the port stay if another daemon holds their lock.
    fn remove_files(&self, client_port: Port, extensions: &[&str]) {
        for dir in self.runtime_dirs.iter().filter(|dir| privileges::is_owned_by_current_user(dir)) {
            let path_with_extension = |extension: &str| dir.join(format!("{client_port}.{extension}"));
            if let Ok(Some(_lock)) = lock::try_acquire(&path_with_extension("lock")) {
                for extension in extensions {
                    let _ = fs::remove_file(path_with_extension(extension));
                }
            }
            let _ = fs::remove_file(dir.join(PID_AND_PORTS_FILE));
            remove_empty_dirs(dir);
        }
    }
}

/// Removes the port's history and drain under every host name in this home, because no request reaches a host that has
/// left the network or changed its name. A host on which `install.sh --user` has that port keeps them.
fn remove_state_in_shared_home(client_port: Port) {
    let environment = Environment::of_process();
    let parent = environment.host_state_folder.as_deref().and_then(Path::parent);
    for host_dir in parent.into_iter().flat_map(fs::read_dir).flatten().flatten() {
        if user_install::has_port_on_host(&environment, client_port, &host_dir.file_name()) {
            continue;
        }
        for extension in STATE_EXTENSIONS {
            let _ = fs::remove_file(host_dir.path().join(format!("{client_port}.{extension}")));
        }
        remove_empty_dirs(&host_dir.path());
    }
}

/// Removes a runtime directory and its two parents (normally `~/.local/state/peermon` and `~/.local/state`) if they are
/// empty. Other hosts with the same home may still use them.
fn remove_empty_dirs(dir: &Path) {
    let _ = fs::remove_dir(dir);
    if let Some(parent) = dir.parent().filter(|parent| parent.ends_with("peermon")) {
        for dir in parent.ancestors().take(2) {
            let _ = fs::remove_dir(dir);
        }
    }
}

fn fetch_status(daemon: &DaemonSelector) -> Result<DaemonStatus, ClientError> {
    Client::connect(daemon, &Environment::of_process()).and_then(|mut client| client.status())
}

/// Writes `text` atomically, unless the file already has that content.
pub(crate) fn write_if_changed(path: &Path, text: &str) -> Result<(), AgentError> {
    let write = || -> io::Result<()> {
        if fs::read_to_string(path).is_ok_and(|old| old == text) { Ok(()) } else { atomic_file::replace(path, text) }
    };
    write().map_err(|error| AgentError::new("write", format_args!("{}: {error}", path.display())))
}
