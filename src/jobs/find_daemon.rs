//! Finds the right daemon on a job's host, which may run the daemons of several networks. The *caller*, which submits
//! the job, sends the host id that it saw, and only the daemon with that id is accepted.

use std::iter;
use std::path::Path;

use serde::{Deserialize, Serialize};

use crate::client::{Client, ClientError, DaemonLocation, DaemonSelector, Port, local_daemons};
use crate::config::Environment;
use crate::model::{HostView, NodeId};
use crate::os::net::shared_socket;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct DaemonLocator {
    host: u64,
    /// The caller's client port or socket. The hosts of one network usually agree on them.
    port: Option<String>,
    socket: Option<String>,
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum FindDaemonError {
    #[error("the host's daemon does not answer")]
    NoResponse,
    #[error("the host's daemon belongs to another user")]
    OtherUser,
    #[error("cannot use the shared network on this host: {0}")]
    SharedNetwork(ClientError),
}

impl DaemonLocator {
    pub fn new(host: NodeId, caller_daemon: &DaemonSelector) -> Self {
        let (port, socket) = match caller_daemon {
            DaemonSelector::OfPort(port) => (Some(port.to_string()), None),
            DaemonSelector::At(DaemonLocation::Socket(path)) => (None, path.to_str().map(str::to_owned)),
            DaemonSelector::At(DaemonLocation::Tcp(_)) => (None, None),
        };
        Self { host: host.as_u64(), port, socket }
    }

    pub fn host(&self) -> NodeId {
        NodeId::from_u64(self.host)
    }

    /// The owner of the network, if it is a shared one.
    pub fn shared_network_owner(&self) -> Option<&str> {
        shared_socket::owner(Path::new(self.socket.as_ref()?))
    }

    /// Returns a connection to the daemon, and its view of its own host.
    pub fn find_and_connect(&self) -> Result<(Client, HostView), FindDaemonError> {
        let environment = Environment::of_process();
        let connect = |daemon: DaemonSelector| Client::connect(&daemon, &environment);
        if let Some(socket) = self.shared_network_owner().map(shared_socket::path) {
            return self.verify_shared_daemon(connect(DaemonSelector::At(DaemonLocation::Socket(socket))));
        }

        // Try the caller's port (or the default), then the daemon configured here, and then the other local sockets.
        // `error` is returned only if none of them matches.
        let port = self.port.as_ref().and_then(|port| port.parse().ok()).unwrap_or(Port::CLIENT);
        let (port_client, error) = match connect(DaemonSelector::OfPort(port)) {
            Err(ClientError::Untrusted(_)) if self.port.is_some() => (None, FindDaemonError::OtherUser),
            result => (result.ok(), FindDaemonError::NoResponse),
        };

        let other_clients = local_daemons::connect_all(self.socket.as_deref(), &environment);
        let configured_client = iter::once_with(Client::find).flatten();
        let mut clients = port_client.into_iter().chain(configured_client).chain(other_clients);
        clients.find_map(|client| self.accept_if_target_daemon(client).ok().flatten()).ok_or(error)
    }

    /// A shared network's socket is named after the user who runs it, so no local settings are needed to find or trust
    /// it.
    fn verify_shared_daemon(&self, client: Result<Client, ClientError>) -> Result<(Client, HostView), FindDaemonError> {
        match client.and_then(|client| self.accept_if_target_daemon(client)) {
            Ok(Some(found)) => Ok(found),
            Err(error @ (ClientError::Refused(_) | ClientError::Untrusted(_))) => {
                Err(FindDaemonError::SharedNetwork(error))
            }
            Ok(None) | Err(_) => Err(FindDaemonError::NoResponse),
        }
    }

    fn accept_if_target_daemon(&self, mut client: Client) -> Result<Option<(Client, HostView)>, ClientError> {
        let table = client.hosts()?;
        let local_host = table.hosts.into_iter().find(|host| host.id == table.own && host.id == self.host());
        Ok(local_host.map(|local_host| (client, local_host)))
    }
}
