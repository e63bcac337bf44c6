//! Finds, on the target host, the daemon that the caller chose. One machine can run the daemons of several networks.

use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::{fs, iter};

use serde::{Deserialize, Serialize};

use crate::client::{Client, ClientError, Daemon, Place, Port};
use crate::config::Environment;
use crate::config::paths::RuntimeFolders;
use crate::model::{HostView, NodeId};
use crate::os::process::privileges;

/// Identifies a host's daemon.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct HostDaemon {
    host: u64,
    /// The caller's client port or socket. The hosts of one network usually agree on them.
    port: Option<String>,
    socket: Option<String>,
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum FindError {
    #[error("the host's daemon does not answer")]
    Silent,
    #[error("the host's daemon belongs to another user")]
    Foreign,
}

impl HostDaemon {
    pub fn new(host: NodeId, callers: &Daemon) -> Self {
        let (port, socket) = match callers {
            Daemon::OfPort(port) => (Some(port.to_string()), None),
            Daemon::At(Place::Socket(path)) => (None, path.to_str().map(str::to_owned)),
            Daemon::At(Place::Tcp(_)) => (None, None),
        };
        Self { host: host.as_u64(), port, socket }
    }

    pub fn host(&self) -> NodeId {
        NodeId::from_u64(self.host)
    }

    /// Returns a connection to the daemon, and its view of its own host.
    pub fn find(&self) -> Result<(Client, HostView), FindError> {
        let environment = Environment::of_process();
        let port = self.port.as_ref().and_then(|port| port.parse().ok()).unwrap_or(Port::CLIENT);
        let connect = |daemon: Daemon| Client::connect(&daemon, &environment);
        let (by_port, missing) = match connect(Daemon::OfPort(port)) {
            Err(ClientError::Untrusted(_)) if self.port.is_some() => (None, FindError::Foreign),
            result => (result.ok(), FindError::Silent),
        };
        let others =
            sockets(self.socket.as_deref(), &environment).flat_map(|path| connect(Daemon::At(Place::Socket(path))));
        let configured = iter::once_with(Client::find).flatten();
        let mut clients = by_port.into_iter().chain(configured).chain(others.filter(Client::is_trusted));
        let found = clients.find_map(|mut client| {
            let table = client.hosts().ok().filter(|table| table.own == self.host())?;
            Some((client, table.hosts.into_iter().find(|host| host.id == self.host())?))
        });
        found.ok_or(missing)
    }
}

/// The client sockets in this user's runtime directories and in the directory of the caller's socket.
fn sockets(callers: Option<&str>, environment: &Environment) -> impl Iterator<Item = PathBuf> {
    let uid = privileges::own_uid();
    let RuntimeFolders { session, detached, system } = RuntimeFolders::of(environment, uid);
    // Without pam_systemd, an ssh session has no XDG_RUNTIME_DIR.
    let session = session.unwrap_or_else(|| format!("/run/user/{uid}/peermon").into());
    let callers = callers.and_then(|socket| Path::new(socket).parent()).map(Path::to_owned);
    let directories = callers.into_iter().chain([session, system]).chain(detached);
    directories.flat_map(fs::read_dir).flatten().flatten().map(|entry| entry.path()).filter(|path| {
        let port = path.file_name().and_then(OsStr::to_str).and_then(|name| name.strip_suffix(".sock"));
        port.is_some_and(|port| port.parse::<u16>().is_ok())
    })
}
