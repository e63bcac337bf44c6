//! Acquires the daemon's resources. Ports and the runtime directory are set up before privileges are dropped. Files are
//! read afterwards, so that one that a reload could not read fails at startup.

use std::io;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::Path;

use nix::sys::resource::{Resource, getrlimit, setrlimit};
use nix::unistd::gethostname;
use tracing::{info, warn};

use super::files::{FilesError, read_keyring, read_machines, read_valid_ips};
use super::log::Log;
use super::net::address::{self, AddressTracker, IdentityError};
use super::net::seeds;
use super::{Start, runtime_folders};
use crate::cluster::session::Keyring;
use crate::config::DaemonSettings;
use crate::config::paths::Realm;
use crate::config::seeds::Machine;
use crate::config::values::Port;
use crate::model::{HostName, HostNameError, NetworkList};
use crate::os::clock;
use crate::os::fs::runtime::{self, Access, ClaimError, ClientSocket, PidFile};
use crate::os::net::sockets::{BindError, GossipSockets};
use crate::os::process::privileges::{self, Account, DropError, KeptFrom};

/// File descriptors needed for the maximum number of clients.
const FILES_WANTED: u64 = 2_048;

/// Below this limit, descriptors that only save CPU time are left for sampling and clients.
pub(super) const FILES_TO_SPARE: u64 = 64;

/// Why a daemon did not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// Started by root without `-u`, but user `peermon` does not exist.
    #[error("the system daemon runs as user {}, which does not exist", privileges::USER)]
    NoUser,
    /// Started without `-u` by a user other than root or `peermon`.
    #[error("only root or user {} may start the system daemon", privileges::USER)]
    NotRoot,
    /// Root's privileges could not be given up.
    #[error(transparent)]
    Drop(#[from] DropError),
    /// The host name is invalid.
    #[error("this host's name '{name}' cannot be used: {error}")]
    Name {
        /// The name, escaped.
        name: String,
        /// What is wrong with it.
        error: HostNameError,
    },
    /// A gossip port cannot be bound.
    #[error(transparent)]
    Bind(#[from] BindError),
    /// A client port cannot be bound.
    #[error("cannot listen on TCP port {port} of 127.0.0.1: {error}")]
    ClientPort {
        /// The port.
        port: Port,
        /// The cause.
        error: io::Error,
    },
    /// The client socket cannot be created.
    #[error(transparent)]
    Claim(#[from] ClaimError),
    /// This host's address or metadata cannot be advertised.
    #[error(transparent)]
    Place(#[from] IdentityError),
    /// A file cannot be used.
    #[error(transparent)]
    Files(#[from] FilesError),
    /// A basic system call failed.
    #[error("cannot {what}: {error}")]
    System {
        /// What was tried.
        what: &'static str,
        /// The cause.
        error: io::Error,
    },
}

/// Everything that is acquired at startup.
#[derive(Debug)]
pub(super) struct Resources {
    pub name: HostName,
    pub sockets: GossipSockets,
    pub listeners: Listeners,
    pub machines: Vec<Machine>,
    pub valid: NetworkList,
    pub keyring: Keyring,
    pub place: AddressTracker,
    /// How many files this process may have open.
    pub files: u64,
}

/// The client listeners, closed on drop.
#[derive(Debug)]
pub(super) struct Listeners {
    pub unix: Option<ClientSocket>,
    /// The socket for group `peermon-admin`, which may drain this host.
    pub admins: Option<ClientSocket>,
    pub tcp: Option<TcpListener>,
    pub legacy: Option<TcpListener>,
    _pid: Option<PidFile>,
}

impl Resources {
    pub fn take(start: &Start, log: &Log) -> Result<Self, StartError> {
        let settings = &start.settings;
        let files = raise_file_limit();
        let becomes = whom_to_become(settings.realm)?;
        let name = host_name(settings)?;
        let sockets = GossipSockets::bind(address::listen(settings), settings.port.get())?;
        let refused = sockets.refused_options();
        if !refused.is_empty() {
            info!(
                "this kernel does not support {}; report ages and detection of closed ports are less precise",
                refused.join(", ")
            );
        }
        let tcp = if settings.tcp { Some(listen_tcp(settings.client_port)?) } else { None };
        let legacy = settings.legacy_port.map(listen_tcp).transpose()?;
        let folders = runtime_folders(&start.source, start.detached);
        // Create a sole candidate now: the system directory needs root.
        let only = if let [only] = &folders[..] { Some(only) } else { None };
        let made = only.map(|only| runtime::make_folder(only, access(settings.realm), becomes).map(|()| only));
        settle(settings.realm, becomes)?;

        let StartFiles { machines, valid, keyring, place } = StartFiles::read(settings, name.clone())?;
        let claimed = match made {
            Some(made) => made.and_then(|only| claim(settings, only)),
            None => runtime::in_first(&folders, |folder| claim(settings, folder)),
        };
        let listeners = Listeners { legacy, ..Listeners::open(start, log, claimed, tcp)? };
        Ok(Self { name, sockets, listeners, machines, valid, keyring, place, files })
    }
}

/// The initial configuration files and the address derived from them.
struct StartFiles {
    machines: Vec<Machine>,
    valid: NetworkList,
    keyring: Keyring,
    place: AddressTracker,
}

impl StartFiles {
    fn read(settings: &DaemonSettings, name: HostName) -> Result<Self, StartError> {
        let machines = read_machines(settings)?;
        let valid = read_valid_ips(settings)?;
        let keyring = read_keyring(settings)?;
        let seeds = seeds::at_first(&machines);
        let place = AddressTracker::find(clock::now(), settings, seeds, valid.clone(), name, keyring.key_ids())?;
        Ok(Self { machines, valid, keyring, place })
    }
}

/// Reads the configuration as the daemon's user. Ports and directories are not tried, because a daemon may be running.
pub(super) fn check(settings: &DaemonSettings) -> Result<(), StartError> {
    let becomes = whom_to_become(settings.realm)?;
    let name = host_name(settings)?;
    settle(settings.realm, becomes)?;
    StartFiles::read(settings, name).map(|files| files.place.warn_of_no_address())
}

impl Listeners {
    /// A failure to create the Unix socket is not fatal if clients can use TCP.
    fn open(
        start: &Start,
        log: &Log,
        claimed: Result<ClientSocket, ClaimError>,
        tcp: Option<TcpListener>,
    ) -> Result<Self, StartError> {
        let unix = match claimed {
            Ok(socket) => Some(socket),
            Err(ClaimError::Io { path, error }) if tcp.is_some() => {
                let port = start.settings.client_port;
                warn!("no client socket (cannot create {}: {error}): clients use 127.0.0.1:{port}", path.display());
                None
            }
            Err(error) => return Err(error.into()),
        };
        let admins = unix.as_ref().filter(|_| start.settings.realm == Realm::System).and_then(for_admins);
        let mut pid = None;
        if let (true, Some(socket)) = (start.detached, &unix) {
            runtime::keep_fresh(socket.path());
            pid = PidFile::beside(socket).inspect_err(|error| warn!("cannot write the pid file: {error}")).ok();
            let path = socket.path().with_extension("log");
            if let Err(error) = log.turn_to(&path) {
                warn!("cannot open the log file {}: {error}", path.display());
            }
        }
        Ok(Self { unix, admins, tcp, legacy: None, _pid: pid })
    }
}

/// The account to switch to, if any.
fn whom_to_become(realm: Realm) -> Result<Option<Account>, StartError> {
    let own = privileges::own_uid();
    match (realm, own) {
        (Realm::User, _) => Ok(None),
        (Realm::System, 0) => privileges::account().ok_or(StartError::NoUser).map(Some),
        (Realm::System, uid) if privileges::account().is_some_and(|account| account.uid == uid) => Ok(None),
        (Realm::System, _) => Err(StartError::NotRoot),
    }
}

/// Drops privileges and protects the process memory. Must precede reading the key.
fn settle(realm: Realm, becomes: Option<Account>) -> Result<(), DropError> {
    becomes.map_or(Ok(()), privileges::drop_to)?;
    privileges::close_memory(match realm {
        Realm::System => KeptFrom::Everybody,
        Realm::User => KeptFrom::Dumps,
    });
    Ok(())
}

pub(super) fn host_name(settings: &DaemonSettings) -> Result<HostName, StartError> {
    if let Some(name) = &settings.name {
        return HostName::typed(name.as_str()).map_err(|error| StartError::Name { name: name.to_string(), error });
    }
    let name = gethostname().map_err(|errno| StartError::System { what: "read the host name", error: errno.into() })?;
    let name = name.to_string_lossy().into_owned();
    HostName::typed(&name).map_err(|error| StartError::Name { name: name.escape_debug().to_string(), error })
}

fn listen_tcp(port: Port) -> Result<TcpListener, StartError> {
    let address = SocketAddr::from((Ipv4Addr::LOCALHOST, port.get()));
    runtime::listen_tcp(address).map_err(|error| StartError::ClientPort { port, error })
}

fn access(realm: Realm) -> Access {
    match realm {
        Realm::System => Access::Everybody,
        Realm::User => Access::Private,
    }
}

fn claim(settings: &DaemonSettings, folder: &Path) -> Result<ClientSocket, ClaimError> {
    ClientSocket::claim(folder, &settings.client_port.to_string(), access(settings.realm))
}

/// Creates the administrators' socket next to `socket`, if their group exists.
fn for_admins(socket: &ClientSocket) -> Option<ClientSocket> {
    let group = privileges::admins()?;
    let (folder, name) = (socket.path().parent()?, socket.path().with_extension("admin"));
    let claimed = ClientSocket::claim(folder, name.file_name()?.to_str()?, Access::Group(group));
    claimed
        .inspect_err(|error| warn!("only root can drain this host: {error} (is user peermon in group peermon-admin?)"))
        .ok()
}

/// Raises the descriptor limit towards [`FILES_WANTED`] and returns the result.
fn raise_file_limit() -> u64 {
    let Ok((soft, hard)) = getrlimit(Resource::RLIMIT_NOFILE) else { return FILES_WANTED };
    let wanted = FILES_WANTED.min(hard);
    if soft >= wanted {
        return soft;
    }
    if setrlimit(Resource::RLIMIT_NOFILE, wanted, hard).is_ok() { wanted } else { soft }
}
