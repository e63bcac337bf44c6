//! The deployment's files on this host: the data directory, which may be shared, and the per-host runtime directories.

use std::ffi::OsStr;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};

use super::AgentError;
use super::record::DaemonRecord;
use crate::admin::deploy::ports::Ports;
use crate::admin::deploy::protocol::NetDaemon;
use crate::admin::deploy::store::DataDir;
use crate::client::{Client, ClientError, Daemon, Place, Port};
use crate::config::Environment;
use crate::config::deployment::RECORD_FILE;
use crate::config::paths::RuntimeFolders;
use crate::model::DaemonStatus;
use crate::os::fs::{atomic_file, lock};
use crate::os::process::privileges;

/// How long to retry a daemon that is running but too busy to reply.
const ANSWER_MAX: Duration = Duration::from_secs(10);
const PAUSE: Duration = Duration::from_millis(100);

/// The deployment's directories on this host.
pub(crate) struct Site {
    pub folder: DataDir,
    /// Candidate directories for the socket, pid file, lock, log and record.
    runtime: Vec<PathBuf>,
}

impl Site {
    pub fn of_user() -> Result<Self, AgentError> {
        let folder = DataDir::of_user().map_err(|failure| AgentError::new("write", failure.what))?;
        let runtime = RuntimeFolders::of(&Environment::of_process(), privileges::own_uid()).detached;
        Ok(Self { folder, runtime })
    }

    /// A command that uses only the deployment's configuration, ignoring the user's and the system's settings.
    pub fn command(&self, program: impl AsRef<OsStr>) -> Command {
        let mut command = Command::new(program);
        for name in ["PEERMON_SOCKET", "PEERMON_CLIENT_PORT", "PEERMON_POLICY", "PEERMON_LOG"] {
            command.env_remove(name);
        }
        command.env("XDG_CONFIG_HOME", self.folder.path()).env("PEERMON_CONFIG_DIR", self.folder.key_folder());
        command
    }

    /// Existing files named `name` in runtime directories that this user owns. Another user may own the one in `/tmp`.
    pub fn own_files(&self, name: String) -> impl Iterator<Item = PathBuf> {
        let own = self.runtime.iter().filter(|folder| privileges::owns(folder));
        own.map(move |folder| folder.join(&name)).filter(|path| path.exists())
    }

    fn record_file(&self) -> Option<PathBuf> {
        self.own_files(RECORD_FILE.to_owned()).next()
    }

    /// The stored record, which may be stale.
    pub fn record(&self) -> Option<DaemonRecord> {
        fs::read_to_string(self.record_file()?).ok().and_then(|line| DaemonRecord::parse(&line))
    }

    /// The deployed daemon, if it is running.
    pub fn living(&self, client_port: Option<Port>) -> Option<DaemonRecord> {
        match self.record() {
            Some(record) => Some(record).filter(DaemonRecord::lives),
            None if self.record_file().is_some() => None,
            None => self.adopt(client_port?),
        }
    }

    /// Rebuilds a record that a tmp cleaner removed. The daemon must answer on a socket in one of this user's
    /// directories and run the deployed executable.
    fn adopt(&self, client_port: Port) -> Option<DaemonRecord> {
        let status = self.sockets(client_port).find_map(|socket| ask(&Daemon::At(Place::Socket(socket))).ok())?;
        let ports = Ports { gossip: status.port.try_into().ok()?, client: client_port };
        let daemon = NetDaemon { version: status.software.into(), ports, files: String::new(), saying: None };
        DaemonRecord::of(status.pid, daemon).filter(|_| self.is_ours(status.pid))
    }

    fn sockets(&self, client_port: Port) -> impl Iterator<Item = PathBuf> {
        self.own_files(format!("{client_port}.sock"))
    }

    /// Whether `pid` runs the deployed executable, even if that has since been replaced.
    pub fn is_ours(&self, pid: u32) -> bool {
        let runs = fs::read_link(format!("/proc/{pid}/exe")).unwrap_or_default();
        let folder = self.folder.program().parent().and_then(|folder| fs::canonicalize(folder).ok());
        folder.is_some_and(|folder| ["peermon", "peermon (deleted)"].iter().any(|name| folder.join(name) == runs))
    }

    /// Stores the record next to the daemon's socket.
    pub fn note(&self, daemon: &DaemonRecord) -> Result<(), AgentError> {
        let beside = self.sockets(daemon.daemon.ports.client).next().or_else(|| self.record_file());
        let beside = beside.ok_or_else(|| AgentError::new("write", "the daemon's runtime directory was not found"))?;
        put(&beside.with_file_name(RECORD_FILE), &format!("{daemon}\n"))
    }

    /// Queries the status of the daemon on `client_port`.
    pub fn ask(&self, client_port: Port) -> Result<DaemonStatus, ClientError> {
        let begin = Instant::now();
        loop {
            match ask(&Daemon::OfPort(client_port)) {
                Err(ClientError::Timeout(_) | ClientError::Io { .. }) if begin.elapsed() < ANSWER_MAX => {
                    thread::sleep(PAUSE);
                }
                said => return said,
            }
        }
    }

    /// Removes a stopped daemon's runtime files, unless another daemon now holds the lock.
    pub fn clear(&self, client_port: Port) {
        for folder in self.runtime.iter().filter(|folder| privileges::owns(folder)) {
            let beside = |kind: &str| folder.join(format!("{client_port}.{kind}"));
            if let Ok(Some(_lock)) = lock::take(&beside("lock")) {
                for kind in ["sock", "lock", "pid", "log", "log.old", "history", "drained"] {
                    let _ = fs::remove_file(beside(kind));
                }
            }
            let _ = fs::remove_file(folder.join(RECORD_FILE));
            let _ = fs::remove_dir(folder);
            // Remove the parent directories too, unless other hosts with the same home use them.
            if let Some(above) = folder.parent().filter(|above| above.ends_with("peermon")) {
                above.ancestors().take(2).for_each(|folder| drop(fs::remove_dir(folder)));
            }
        }
    }
}

fn ask(daemon: &Daemon) -> Result<DaemonStatus, ClientError> {
    Client::connect(daemon, &Environment::of_process()).and_then(|mut client| client.status())
}

/// Writes `text` atomically, unless the file already has that content.
pub(crate) fn put(path: &Path, text: &str) -> Result<(), AgentError> {
    let write = || -> io::Result<()> {
        if fs::read_to_string(path).is_ok_and(|old| old == text) { Ok(()) } else { atomic_file::replace(path, text) }
    };
    write().map_err(|error| AgentError::new("write", format_args!("{}: {error}", path.display())))
}
