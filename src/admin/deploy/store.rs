//! The data directory, which holds the key and the host list. With a shared home, the remote hosts use it too.

use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::{Duration, Instant};

use nix::libc;

use super::ports::Ports;
use crate::cli::exit::{Exit, Failure};
use crate::cluster::session::{Keyring, new_key_file};
use crate::config::deployment;
use crate::config::ssh_hosts::SshHost;
use crate::config::values::Port;
use crate::os::entropy;
use crate::os::fs::lock::{self, Lock};
use crate::os::fs::{atomic_file, secret};
use crate::os::process::privileges;

/// Longest wait for another `peermon net`; deploying hundreds of hosts takes minutes.
const LOCK_TIMEOUT: Duration = Duration::from_secs(300);

/// Polling interval.
const PAUSE: Duration = Duration::from_millis(100);

/// Attempts to read a key that another process is creating.
const KEY_TRIES: u32 = 20;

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
}

/// The format of `network.json`.
#[derive(serde::Serialize, serde::Deserialize)]
struct Saved {
    hosts: Vec<String>,
    #[serde(flatten)]
    ports: Ports,
    ssh_args: Vec<String>,
}

impl DataDir {
    /// The current user's directory, which may not exist yet.
    pub fn of_user() -> Result<Self, Failure> {
        let data = dirs::data_dir().filter(|folder| folder.is_absolute());
        data.map(|folder| Self(folder.join(deployment::DIRECTORY)))
            .ok_or_else(|| Failure::new(Exit::Failed, "cannot determine your home directory", "set HOME"))
    }

    /// Takes the deployment lock. Returns `None` if the file system does not support locks, which is safe because all
    /// writes are atomic.
    pub fn lock(&self) -> Result<Option<Lock>, Failure> {
        let mut make = DirBuilder::new();
        make.recursive(true).mode(0o700).create(self.key_folder()).map_err(|error| cannot_write(&self.0, &error))?;
        let path = self.0.join("lock");
        let begin = Instant::now();
        loop {
            match lock::take(&path) {
                Ok(Some(lock)) => return Ok(Some(lock)),
                Err(error) if matches!(error.raw_os_error(), Some(libc::ENOLCK | libc::EOPNOTSUPP)) => return Ok(None),
                Err(error) => return Err(cannot_write(&path, &error)),
                Ok(None) if begin.elapsed() < LOCK_TIMEOUT => thread::sleep(PAUSE),
                Ok(None) => {
                    let what =
                        format!("timed out after {} s waiting for another peermon net command", LOCK_TIMEOUT.as_secs());
                    return Err(Failure::new(
                        Exit::Failed,
                        what,
                        "wait for it or stop it; find it with ps -C peermon -f",
                    ));
                }
            }
        }
    }

    /// Loads the saved network, or an empty one.
    pub fn network(&self) -> Result<SavedNetwork, Failure> {
        let path = self.network_file();
        let text = match fs::read_to_string(&path) {
            Ok(text) => text,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(SavedNetwork::default()),
            Err(error) => {
                let what = format!("cannot read {} ({error})", path.display());
                return Err(Failure::new(Exit::Failed, what, "check the file's owner and permissions"));
            }
        };
        SavedNetwork::read(&text).ok_or_else(|| {
            let what = format!("{} is damaged", path.display());
            Failure::new(
                Exit::Failed,
                what,
                format_args!("rm {} and run peermon net up with your hosts again", path.display()),
            )
        })
    }

    /// Saves the network.
    pub fn save(&self, network: &SavedNetwork) -> Result<(), Failure> {
        let Some(text) = network.text() else { return Ok(()) };
        let path = self.network_file();
        if fs::read_to_string(&path).is_ok_and(|old| old == text) {
            return Ok(());
        }
        atomic_file::replace(&path, &text).map_err(|error| cannot_write(&path, &error))
    }

    /// Reads the key file, creating it if necessary. Concurrent callers get the same key.
    pub fn key(&self) -> Result<String, Failure> {
        let path = self.key_file();
        let trusted = secret::Trusted { uid: privileges::own_uid(), gid: None };
        for _ in 0..KEY_TRIES {
            let read = secret::read(&path, trusted, |text| Keyring::parse(text).is_ok()).map_err(|error| {
                let hint = error.hint().unwrap_or_else(|| "check the file's owner and permissions".to_owned());
                Failure::new(Exit::Usage, error, hint)
            })?;
            if let Some(text) = read {
                return match Keyring::parse(&text) {
                    Ok(_) => Ok(text.to_string()),
                    Err(error) => {
                        let what = format!("{}: {error}", path.display());
                        Err(Failure::new(Exit::Usage, what, error.hint()))
                    }
                };
            }
            match atomic_file::create(&path, &new_key_file(&entropy::draw_bytes()), None) {
                Ok(()) => {}
                // Another host with the same home has just created it.
                Err(error) if error.kind() == io::ErrorKind::AlreadyExists => thread::sleep(PAUSE),
                Err(error) => return Err(cannot_write(&path, &error)),
            }
        }
        Err(cannot_write(&path, &io::ErrorKind::AlreadyExists.into()))
    }

    /// Removes the saved network and key. The lock file stays because other processes may be waiting on it.
    pub fn purge(&self) {
        remove(&[self.network_file(), self.key_file()], &[self.key_folder()]);
    }

    /// Removes the files that `peermon net up` installed on this host.
    pub fn purge_host(&self) {
        let files = [self.program(), self.key_file(), self.machines_file(), self.0.join("home")];
        let above = self.0.parent().unwrap_or(&self.0).to_owned();
        remove(&files, &[self.0.join("bin"), self.key_folder(), self.0.clone(), above]);
    }

    /// The directory's path.
    pub fn path(&self) -> &Path {
        &self.0
    }

    /// The deployed executable.
    pub fn program(&self) -> PathBuf {
        self.0.join("bin/peermon")
    }

    /// The daemons' configuration directory.
    pub fn key_folder(&self) -> PathBuf {
        self.0.join("peermon")
    }

    pub fn key_file(&self) -> PathBuf {
        self.key_folder().join("gossip.key")
    }

    pub fn machines_file(&self) -> PathBuf {
        self.key_folder().join("machines.txt")
    }

    fn network_file(&self) -> PathBuf {
        self.0.join(deployment::NETWORK_FILE)
    }
}

impl SavedNetwork {
    fn read(text: &str) -> Option<Self> {
        let Saved { hosts, ports, ssh_args } = serde_json::from_str(text).ok()?;
        let hosts = hosts.iter().map(|host| host.parse().ok()).collect::<Option<_>>()?;
        Some(Self { hosts, ports: Some(ports), ssh_args })
    }

    /// `None` if the network has never been deployed.
    fn text(&self) -> Option<String> {
        let hosts = self.hosts.iter().map(ToString::to_string).collect();
        let saved = Saved { hosts, ports: self.ports?, ssh_args: self.ssh_args.clone() };
        Some(serde_json::to_string_pretty(&saved).ok()? + "\n")
    }

    /// The client port, once it has been chosen.
    pub fn client_port(&self) -> Option<Port> {
        self.ports.map(|ports| ports.client)
    }

    /// Resolves `host` to a saved entry; a bare host name also matches `user@host`.
    pub fn resolve(&self, host: &SshHost) -> SshHost {
        let named = || self.hosts.iter().find(|known| known.host() == host.to_string());
        self.hosts.iter().find(|known| *known == host).or_else(named).unwrap_or(host).clone()
    }
}

/// Removes the files, then those directories that are empty.
fn remove(files: &[PathBuf], folders: &[PathBuf]) {
    files.iter().for_each(|file| drop(fs::remove_file(file)));
    folders.iter().for_each(|folder| drop(fs::remove_dir(folder)));
}

fn cannot_write(path: &Path, error: &io::Error) -> Failure {
    let what = format!("cannot write {} ({error})", path.display());
    Failure::new(Exit::Failed, what, "check the directory's permissions and free space")
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn a_network_is_found_as_it_was_left() {
        let root = tempfile::tempdir().unwrap();
        let folder = DataDir(root.path().join("peermon/net"));
        assert_eq!(folder.network().unwrap(), SavedNetwork::default());
        let turn = folder.lock().unwrap();
        let hosts = ["node1", "ada@node2"].map(|host| host.parse().unwrap()).to_vec();
        let ports = Some(Ports { gossip: "13000".parse().unwrap(), client: "13002".parse().unwrap() });
        let network = SavedNetwork { hosts, ports, ssh_args: vec!["-p".into(), "2222".into()] };
        folder.save(&network).unwrap();
        assert_eq!(folder.network().unwrap(), network);
        assert_eq!(network.resolve(&"node2".parse().unwrap()).to_string(), "ada@node2");
        assert_eq!(network.resolve(&"bob@node2".parse().unwrap()).to_string(), "bob@node2");
        let kept = fs::read_to_string(folder.network_file()).unwrap();
        for damaged in ["{".to_owned(), kept.replace("13000", "65535"), kept.replace("13002", "0")] {
            fs::write(folder.network_file(), damaged).unwrap();
            assert!(folder.network().unwrap_err().hint.starts_with("rm "));
        }
        folder.key().unwrap();
        folder.purge();
        let left =
            |path: &Path| -> Vec<_> { fs::read_dir(path).unwrap().map(|entry| entry.unwrap().file_name()).collect() };
        assert_eq!(left(&folder.0), ["lock"]);
        assert!(
            turn.is_some() && lock::take(&folder.0.join("lock")).unwrap().is_none(),
            "whoever comes now still waits"
        );
    }

    #[test]
    fn a_key_file_that_holds_no_key_or_is_open_to_others_goes_to_no_host() {
        let root = tempfile::tempdir().unwrap();
        let folder = DataDir(root.path().join("net"));
        drop(folder.lock().unwrap());
        let path = folder.key_file();
        folder.key().unwrap();
        fs::set_permissions(&path, fs::Permissions::from_mode(0o644)).unwrap();
        assert!(folder.key().unwrap_err().hint.starts_with("chmod 600 "));
        fs::set_permissions(&path, fs::Permissions::from_mode(0o600)).unwrap();
        fs::write(&path, "0123").unwrap();
        assert_eq!(folder.key().unwrap_err().exit, Exit::Usage);
    }

    #[test]
    fn however_many_make_the_key_at_the_same_time_there_is_one_for_its_owner_alone() {
        let root = tempfile::tempdir().unwrap();
        let folder = DataDir(root.path().join("net"));
        drop(folder.lock().unwrap());
        let keys: BTreeSet<String> = thread::scope(|scope| {
            let makers: Vec<_> = (0..8).map(|_| scope.spawn(|| folder.key().unwrap())).collect();
            makers.into_iter().map(|maker| maker.join().unwrap()).collect()
        });
        assert_eq!(keys.len(), 1);
        let mode = fs::metadata(folder.key_file()).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o600);
    }
}
