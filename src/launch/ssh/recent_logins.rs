//! The hosts of the user's latest interactive logins, for `smarterSSH --recent` and `--back`.

use std::path::PathBuf;
use std::{fs, io};

use crate::config::Environment;
use crate::model::HostName;
use crate::os::clock;
use crate::os::fs::atomic_file;

/// The list fits on one screen.
const HOSTS_MAX: usize = 20;

/// The latest login to one host.
pub(crate) struct RecentLogin {
    pub host: HostName,
    pub unix_seconds: u64,
}

impl RecentLogin {
    fn parse(line: &str) -> Option<Self> {
        let (time, host) = line.split_once(' ')?;
        Some(Self { host: host.parse().ok()?, unix_seconds: time.parse().ok()? })
    }
}

fn state_file(environment: &Environment) -> io::Result<PathBuf> {
    Ok(environment.state_folder.as_ref().ok_or(io::ErrorKind::NotFound)?.join("peermon/recent-logins"))
}

/// Returns the logins, newest first.
pub(crate) fn load(environment: &Environment) -> io::Result<Vec<RecentLogin>> {
    match state_file(environment).and_then(fs::read) {
        Ok(bytes) => Ok(String::from_utf8_lossy(&bytes).lines().filter_map(RecentLogin::parse).collect()),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        Err(error) => Err(error),
    }
}

pub(super) fn record(environment: &Environment, host: &HostName) -> io::Result<()> {
    let mut logins = load(environment)?;
    logins.retain(|login| login.host != *host);
    logins.insert(0, RecentLogin { host: host.clone(), unix_seconds: clock::wall_seconds() });
    logins.truncate(HOSTS_MAX);

    let lines: Vec<String> = logins.iter().map(|login| format!("{} {}\n", login.unix_seconds, login.host)).collect();
    let file = state_file(environment)?;
    atomic_file::create_parent_dirs(&file)?;
    atomic_file::write_unsynced(&file, lines.concat())
}
