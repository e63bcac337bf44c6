//! The data directory of `peermon net`, which deploys a user's own network over ssh.
//!
//! On the deploying host it holds the key and the host list. On each deployed host it holds the executable, the key and
//! the daemon's configuration. With a shared home, these are one directory.

use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::{Duration, Instant};

use nix::libc;

use super::ports::Ports;
use crate::cli::exit::{Exit, Failure};
use crate::cluster::session::{Keyring, format_key_file};
use crate::config::deployment;
use crate::config::sharing::UserOrGroup;
use crate::config::ssh_hosts::SshHost;
use crate::config::values::Port;
use crate::os::entropy;
use crate::os::fs::key_access::TrustedOwners;
use crate::os::fs::lock::{self, Lock};
use crate::os::fs::{atomic_file, nfs, secret};
use crate::os::process::privileges;

/// Longest wait for another `peermon net`; deploying hundreds of hosts takes minutes.
const LOCK_TIMEOUT: Duration = Duration::from_mins(5);

/// Polling interval.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Attempts to read a key that another process is creating.
const KEY_READ_ATTEMPTS: u32 = 20;

/// Starts the names under which `bootstrap.sh` keeps the executables that it has replaced.
const REPLACED_PROGRAM_PREFIX: &str = ".peermon.replaced.";

/// `~/.local/share/peermon/net`
#[derive(Clone, Debug)]
pub(crate) struct DataDir(PathBuf);

/// The saved state of the network.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct SavedNetwork {
    /// The hosts that were deployed successfully.
    pub hosts: Vec<SshHost>,
    /// `None` before the first deployment.
    pub ports: Option<Ports>,
    /// The saved `--ssh-arg` values.
    pub ssh_args: Vec<String>,
    /// The other accounts that may use the network, sorted.
    pub shared_accounts: Vec<UserOrGroup>,
    /// The value of `host.share_users` for all hosts, if the owner has chosen one.
    pub shows_users: Option<bool>,
}

/// The format of `network.json`.
#[derive(serde::Serialize, serde::Deserialize)]
struct NetworkFile {
    hosts: Vec<String>,
    #[serde(flatten)]
    ports: Ports,
    ssh_args: Vec<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    share: Vec<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    show_users: Option<bool>,
}

impl DataDir {
    /// The current user's directory, which may not exist yet.
    pub fn for_current_user() -> Result<Self, Failure> {
        let data_home = dirs::data_dir().filter(|dir| dir.is_absolute());
        data_home
            .map(|dir| Self(dir.join(deployment::DEPLOYMENT_DIRECTORY)))
            .ok_or_else(|| Failure::new(Exit::Failed, "cannot determine your home directory", "set HOME"))
    }

    /// Takes the deployment lock. Returns `None` if the file system does not support locks, which is safe because all
    /// writes are atomic.
    pub fn lock(&self) -> Result<Option<Lock>, Failure> {
        let mut builder = DirBuilder::new();
        builder
            .recursive(true)
            .mode(0o700)
            .create(self.config_dir())
            .map_err(|error| failure_from_write_error(&self.0, &error))?;

        let path = self.0.join("lock");
        let start = Instant::now();
        loop {
            match lock::try_acquire(&path) {
                Ok(Some(lock)) => return Ok(Some(lock)),
                Err(error) if matches!(error.raw_os_error(), Some(libc::ENOLCK | libc::EOPNOTSUPP)) => return Ok(None),
                Err(error) => return Err(failure_from_write_error(&path, &error)),
                Ok(None) if start.elapsed() < LOCK_TIMEOUT => thread::sleep(POLL_INTERVAL),
                Ok(None) => {
                    let message =
                        format!("timed out after {} s waiting for another peermon net command", LOCK_TIMEOUT.as_secs());
                    return Err(Failure::new(
                        Exit::Failed,
                        message,
                        "wait for it or stop it; find it with ps -C peermon -f",
                    ));
                }
            }
        }
    }

    /// Loads the saved network, or an empty one.
    pub fn load_network(&self) -> Result<SavedNetwork, Failure> {
        let path = self.network_file();
        // NFS may cache the absence of a file that another host has since created, so check before believing it.
        let text = match nfs::confirm_missing(&path, fs::read_to_string) {
            Ok(text) => text,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(SavedNetwork::default()),
            Err(error) => {
                let message = format!("cannot read {} ({error})", path.display());
                return Err(Failure::new(Exit::Failed, message, "check the file's owner and permissions"));
            }
        };

        SavedNetwork::from_json(&text).ok_or_else(|| {
            let message = format!("{} is damaged", path.display());
            Failure::new(
                Exit::Failed,
                message,
                format_args!(
                    "if you have edited it, correct its syntax; otherwise rm {} and run peermon net up with your hosts again",
                    path.display()
                ),
            )
        })
    }

    /// Saves the network.
    pub fn save_network(&self, network: &SavedNetwork) -> Result<(), Failure> {
        let Some(text) = network.to_json() else { return Ok(()) };
        let path = self.network_file();
        if fs::read_to_string(&path).is_ok_and(|old| old == text) {
            return Ok(());
        }
        atomic_file::replace(&path, &text).map_err(|error| failure_from_write_error(&path, &error))
    }

    /// Reads the key file, creating it if necessary. Concurrent callers get the same key.
    pub fn load_or_create_key(&self) -> Result<String, Failure> {
        let path = self.key_file();
        let trusted_owners = TrustedOwners::private(privileges::current_uid());

        for _ in 0..KEY_READ_ATTEMPTS {
            let contents =
                secret::read(&path, trusted_owners, |text| Keyring::parse(text).is_ok()).map_err(|error| {
                    let hint = error.hint().unwrap_or_else(|| "check the file's owner and permissions".to_owned());
                    Failure::new(Exit::Usage, error, hint)
                })?;
            if let Some(text) = contents {
                return match Keyring::parse(&text) {
                    Ok(_) => Ok(text.to_string()),
                    Err(error) => {
                        let message = format!("{}: {error}", path.display());
                        Err(Failure::new(Exit::Usage, message, error.hint()))
                    }
                };
            }

            match atomic_file::create_secret_file(&path, &format_key_file(&entropy::random_bytes()), None) {
                Ok(()) => {}
                // Another host with the same home has just created it.
                Err(error) if error.kind() == io::ErrorKind::AlreadyExists => thread::sleep(POLL_INTERVAL),
                Err(error) => return Err(failure_from_write_error(&path, &error)),
            }
        }
        Err(failure_from_write_error(&path, &io::ErrorKind::AlreadyExists.into()))
    }

    /// Removes the saved network and key. The lock file stays because other processes may be waiting on it.
    pub fn remove_network_and_key(&self) {
        remove_files_and_empty_dirs(&[self.network_file(), self.key_file()], &[self.config_dir()]);
    }

    /// Removes the files that `peermon net up` installed on this host.
    pub fn purge_host_files(&self) {
        // `home` is the marker by which `bootstrap.sh` recognises hosts that share a home directory.
        let mut files = vec![self.executable(), self.key_file(), self.seed_file(), self.0.join("home")];
        files.extend(self.command_links());
        let programs = fs::read_dir(self.0.join("bin")).into_iter().flatten().flatten();
        let replaced = programs.filter(|file| file.file_name().to_string_lossy().starts_with(REPLACED_PROGRAM_PREFIX));
        files.extend(replaced.map(|file| file.path()));

        // Remove the settings file only if it has exactly what `peermon net up` writes. Any other content is the
        // user's.
        let settings = fs::read_to_string(self.settings_file()).unwrap_or_default();
        if matches!(settings.trim(), "[host]\nshare_users = true" | "[host]\nshare_users = false") {
            files.push(self.settings_file());
        }

        let parent = self.0.parent().unwrap_or(&self.0).to_owned();
        remove_files_and_empty_dirs(&files, &[self.0.join("bin"), self.config_dir(), self.0.clone(), parent]);
    }

    /// The directory's path.
    pub fn path(&self) -> &Path {
        &self.0
    }

    /// The deployed executable.
    pub fn executable(&self) -> PathBuf {
        self.0.join("bin/peermon")
    }

    /// The links to the executable.
    pub fn command_links(&self) -> [PathBuf; 2] {
        ["smarterSSH", "autoMPIgen"].map(|name| self.executable().with_file_name(name))
    }

    pub fn settings_file(&self) -> PathBuf {
        self.config_dir().join("peermon.toml")
    }

    /// The daemons' configuration directory.
    pub fn config_dir(&self) -> PathBuf {
        self.0.join("peermon")
    }

    pub fn key_file(&self) -> PathBuf {
        self.config_dir().join("gossip.key")
    }

    pub fn seed_file(&self) -> PathBuf {
        self.config_dir().join("machines.txt")
    }

    pub fn network_file(&self) -> PathBuf {
        self.0.join(deployment::NETWORK_FILE)
    }
}

impl SavedNetwork {
    fn from_json(text: &str) -> Option<Self> {
        let NetworkFile { hosts, ports, ssh_args, share, show_users } = serde_json::from_str(text).ok()?;
        let hosts = hosts.iter().map(|host| host.parse().ok()).collect::<Option<_>>()?;
        let shared_accounts = share.iter().map(|entry| entry.parse().ok()).collect::<Option<_>>()?;
        Some(Self { hosts, ports: Some(ports), ssh_args, shared_accounts, shows_users: show_users })
    }

    /// `None` if the network has never been deployed.
    fn to_json(&self) -> Option<String> {
        let hosts = self.hosts.iter().map(ToString::to_string).collect();
        let file_contents = NetworkFile {
            hosts,
            ports: self.ports?,
            ssh_args: self.ssh_args.clone(),
            share: self.shared_account_names(),
            show_users: self.shows_users,
        };
        Some(serde_json::to_string_pretty(&file_contents).ok()? + "\n")
    }

    /// The users and `@groups` that may use the network, as text.
    pub fn shared_account_names(&self) -> Vec<String> {
        self.shared_accounts.iter().map(ToString::to_string).collect()
    }

    /// The client port, once it has been chosen.
    pub fn client_port(&self) -> Option<Port> {
        self.ports.map(|ports| ports.client)
    }

    /// Resolves `host` to a saved entry; a bare host name also matches `user@host`.
    pub fn resolve_saved_host(&self, host: &SshHost) -> SshHost {
        let find_by_host_name = || self.hosts.iter().find(|known| known.host() == host.to_string());
        self.hosts.iter().find(|known| *known == host).or_else(find_by_host_name).unwrap_or(host).clone()
    }
}

/// Removes the files, then those directories that are empty.
fn remove_files_and_empty_dirs(files: &[PathBuf], dirs: &[PathBuf]) {
    for file in files {
        let _ = fs::remove_file(file);
    }
    for dir in dirs {
        let _ = fs::remove_dir(dir);
    }
}

pub(super) fn failure_from_write_error(path: &Path, error: &io::Error) -> Failure {
    let message = format!("cannot write {} ({error})", path.display());
    Failure::new(Exit::Failed, message, "check the directory's permissions and free space")
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn saved_network_round_trips() {
        let root = tempfile::tempdir().unwrap();
        let data_dir = DataDir(root.path().join("peermon/net"));
        assert_eq!(data_dir.load_network().unwrap(), SavedNetwork::default());
        let guard = data_dir.lock().unwrap();
        let hosts = ["node1", "ada@node2"].map(|host| host.parse().unwrap()).to_vec();
        let ports = Some(Ports { gossip: "13000".parse().unwrap(), client: "13002".parse().unwrap() });
        let shared_accounts = ["bob", "@lab"].map(|entry| entry.parse().unwrap()).to_vec();
        let network = SavedNetwork {
            hosts,
            ports,
            ssh_args: vec!["-p".into(), "2222".into()],
            shared_accounts,
            shows_users: Some(true),
        };
        data_dir.save_network(&network).unwrap();
        assert_eq!(data_dir.load_network().unwrap(), network);
        assert_eq!(network.resolve_saved_host(&"node2".parse().unwrap()).to_string(), "ada@node2");
        assert_eq!(network.resolve_saved_host(&"bob@node2".parse().unwrap()).to_string(), "bob@node2");
        let saved_text = fs::read_to_string(data_dir.network_file()).unwrap();
        for damaged in ["{".to_owned(), saved_text.replace("13000", "65535"), saved_text.replace("13002", "0")] {
            fs::write(data_dir.network_file(), damaged).unwrap();
            let hint = data_dir.load_network().unwrap_err().hint;
            assert!(hint.contains(&format!("rm {} ", data_dir.network_file().display())), "{hint}");
        }
        data_dir.load_or_create_key().unwrap();
        data_dir.remove_network_and_key();
        let list_files =
            |path: &Path| -> Vec<_> { fs::read_dir(path).unwrap().map(|entry| entry.unwrap().file_name()).collect() };
        assert_eq!(list_files(&data_dir.0), ["lock"]);
        assert!(
            guard.is_some() && lock::try_acquire(&data_dir.0.join("lock")).unwrap().is_none(),
            "the lock must still be held after the purge"
        );
    }

    #[test]
    fn invalid_or_world_readable_key_file_is_rejected() {
        let root = tempfile::tempdir().unwrap();
        let data_dir = DataDir(root.path().join("net"));
        drop(data_dir.lock().unwrap());
        let path = data_dir.key_file();
        data_dir.load_or_create_key().unwrap();
        fs::set_permissions(&path, fs::Permissions::from_mode(0o644)).unwrap();
        assert!(data_dir.load_or_create_key().unwrap_err().hint.contains("chmod 600 "));
        fs::set_permissions(&path, fs::Permissions::from_mode(0o600)).unwrap();
        fs::write(&path, "0123").unwrap();
        assert_eq!(data_dir.load_or_create_key().unwrap_err().exit, Exit::Usage);
    }

    #[test]
    fn concurrent_key_creation_yields_one_private_key_file() {
        let root = tempfile::tempdir().unwrap();
        let data_dir = DataDir(root.path().join("net"));
        drop(data_dir.lock().unwrap());
        let keys: BTreeSet<String> = thread::scope(|scope| {
            let threads: Vec<_> = (0..8).map(|_| scope.spawn(|| data_dir.load_or_create_key().unwrap())).collect();
            threads.into_iter().map(|handle| handle.join().unwrap()).collect()
        });
        assert_eq!(keys.len(), 1);
        let mode = fs::metadata(data_dir.key_file()).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o600);
    }
}
