//! Acquires the daemon's resources. Ports and the runtime directory are set up before privileges are dropped. Files are
//! read afterwards, so that one that a reload could not read fails at startup.

use std::io;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::{Path, PathBuf};

use nix::sys::resource::{Resource, getrlimit, setrlimit};
use nix::unistd::{AccessFlags, access, gethostname};
use tracing::{info, warn};

use super::clients::colleagues::SharedSocketListener;
use super::file_limit::{FILE_LIMIT_MIN, FILE_LIMIT_TARGET};
use super::files::{ConfigFileError, read_keyring, read_seeds, read_valid_ips};
use super::log::Log;
use super::missing_key::should_create_key;
use super::net::address::{self, AddressTracker, IdentityError};
use super::net::seeds;
use super::{StartOptions, runtime_dirs};
use crate::cluster::session::Keyring;
use crate::config::DaemonSettings;
use crate::config::paths::DaemonScope;
use crate::config::seeds::HostAddress;
use crate::config::sharing::UserOrGroup;
use crate::config::values::Port;
use crate::model::{DaemonStatus, HostName, HostNameError, NetworkList};
use crate::os::clock;
use crate::os::fs::runtime::{self, ClientListenSocket, PidFile, SocketAccess, SocketSetupError};
use crate::os::net::shared_socket;
use crate::os::net::sockets::{BindError, GossipSockets};
use crate::os::process::privileges::{self, Account, MemoryProtection, PrivilegeDropError};

/// Why a daemon did not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// Started by root without `-u`, but user `peermon` does not exist.
    #[error("the system daemon runs as user {}, which does not exist", privileges::DAEMON_USER)]
    DaemonUserMissing,
    /// Started without `-u` by a user other than root or `peermon`.
    #[error("only root or user {} may start the system daemon", privileges::DAEMON_USER)]
    NotRoot,
    /// Root's privileges could not be given up.
    #[error(transparent)]
    DropPrivileges(#[from] PrivilegeDropError),
    /// The host name is invalid.
    #[error("this host's name '{name}' cannot be used: {error}")]
    HostName {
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
    ClientSocket(#[from] SocketSetupError),
    /// The shared socket is named after its owner, whose name cannot be looked up.
    #[error("cannot share the network: user {0} has no name on this host")]
    OwnerHasNoUserName(u32),
    /// The shared socket cannot be created.
    #[error("cannot share the network at {}: {error}", .path.display())]
    SharedSocket {
        /// The socket.
        path: PathBuf,
        /// The cause.
        error: io::Error,
    },
    /// This host's address or metadata cannot be advertised.
    #[error(transparent)]
    Identity(#[from] IdentityError),
    /// A file cannot be used.
    #[error(transparent)]
    Files(#[from] ConfigFileError),
    /// The hard limit on open files is too low to run.
    #[error("the limit of {0} open files is too low")]
    FileLimit(u64),
    /// A basic system call failed.
    #[error("cannot {action}: {error}")]
    System {
        /// What was tried.
        action: &'static str,
        /// The cause.
        error: io::Error,
    },
}

#[derive(Debug)]
pub(super) struct StartupResources {
    pub name: HostName,
    pub sockets: GossipSockets,
    pub listeners: Listeners,
    pub seed_hosts: Vec<HostAddress>,
    pub allowed_networks: NetworkList,
    pub keyring: Keyring,
    pub address_tracker: AddressTracker,
    /// How many files this process may have open.
    pub file_limit: u64,
}

/// The client listeners, closed on drop.
#[derive(Debug)]
pub(super) struct Listeners {
    pub unix_socket: Option<ClientListenSocket>,
    /// The socket for group `peermon-admin`, which may drain this host.
    pub admin_socket: Option<ClientListenSocket>,
    /// The socket for the colleagues of a private daemon's owner.
    pub shared: Option<SharedSocketListener>,
    pub tcp: Option<TcpListener>,
    pub legacy_tcp: Option<TcpListener>,
    _pid_file: Option<PidFile>,
}

impl StartupResources {
    pub fn acquire(options: &StartOptions, log: &Log) -> Result<Self, StartError> {
        let settings = &options.settings;
        let file_limit = raise_file_limit();
        if file_limit < FILE_LIMIT_MIN {
            return Err(StartError::FileLimit(file_limit));
        }

        let target_account = account_to_switch_to(settings.scope)?;
        let name = host_name(settings)?;

        let sockets = GossipSockets::bind(address::listen_address(settings), settings.port.get())?;
        let unsupported_options = sockets.unsupported_options();
        if !unsupported_options.is_empty() {
            info!(
                "this kernel does not support {}; report ages and detection of closed ports are less precise",
                unsupported_options.join(", ")
            );
        }
        let tcp = if settings.tcp { Some(listen_tcp(settings.client_port)?) } else { None };
        let legacy_tcp = settings.legacy_port.map(listen_tcp).transpose()?;

        let dirs = runtime_dirs(&options.source, options.detached);
        // If only one directory is possible, create it before dropping privileges, because the system directory needs
        // root. An error is handled later, as a failure to create the client socket.
        let sole_runtime_dir = if let [sole_runtime_dir] = &dirs[..] { Some(sole_runtime_dir) } else { None };
        let create_dir_result = sole_runtime_dir.map(|sole_runtime_dir| {
            runtime::ensure_dir(sole_runtime_dir, socket_access(settings.scope), target_account)
                .map(|()| sole_runtime_dir)
        });
        drop_privileges(settings.scope, target_account)?;

        let InitialConfig { seed_hosts, allowed_networks, keyring, address_tracker } =
            InitialConfig::read(settings, name.clone(), options.local_seed.as_ref())?;
        let socket_result = match create_dir_result {
            Some(create_dir_result) => {
                create_dir_result.and_then(|sole_runtime_dir| create_client_socket(settings, sole_runtime_dir))
            }
            None => runtime::run_in_first_usable_dir(&dirs, |dir| create_client_socket(settings, dir)),
        };
        let listeners = Listeners { legacy_tcp, ..Listeners::open(options, log, socket_result, tcp)? };
        Ok(Self { name, sockets, listeners, seed_hosts, allowed_networks, keyring, address_tracker, file_limit })
    }
}

/// The initial configuration files and the address derived from them.
struct InitialConfig {
    seed_hosts: Vec<HostAddress>,
    allowed_networks: NetworkList,
    keyring: Keyring,
    address_tracker: AddressTracker,
}

impl InitialConfig {
    fn read(settings: &DaemonSettings, name: HostName, local_seed: Option<&DaemonStatus>) -> Result<Self, StartError> {
        let seed_hosts = read_seeds(settings)?;
        let allowed_networks = read_valid_ips(settings)?;
        let keyring = read_keyring(settings)?;
        let seeds = seeds::ip_literal_seeds(&seed_hosts);

        // Decide whether a daemon whose seeds are on loopback may advertise a network address. Daemons on loopback and
        // on the network reject each other, so this daemon follows the seed on this machine. However, a daemon without
        // a key does not follow a seed with a key onto the network.
        //
        // If that seed is absent or still waits for an address, only a daemon with a key may leave loopback.
        let may_leave_loopback = match local_seed {
            Some(seed) if seed.waits_for.is_none() => {
                !seed.address.is_loopback() && (keyring.has_secret_key() || !seed.keyed)
            }
            Some(_) | None => keyring.has_secret_key(),
        };
        let address_tracker = AddressTracker::new(
            clock::now(),
            settings,
            seeds,
            allowed_networks.clone(),
            name,
            keyring.key_ids(),
            may_leave_loopback,
        )?;
        Ok(Self { seed_hosts, allowed_networks, keyring, address_tracker })
    }
}

/// Reads the configuration as the daemon's user. Ports and directories are not tried, because a daemon may be running.
pub(super) fn check_config(settings: &DaemonSettings) -> Result<(), StartError> {
    let target_account = account_to_switch_to(settings.scope)?;
    let name = host_name(settings)?;
    // A key that the daemon will create is not missing.
    let mut settings = settings.clone();
    if should_create_key(&settings) && may_create_file(settings.key.path()) {
        settings.require_key = Some(false);
    }

    drop_privileges(settings.scope, target_account)?;
    InitialConfig::read(&settings, name, None).map(|files| files.address_tracker.warn_if_no_address())
}

fn may_create_file(path: &Path) -> bool {
    path.ancestors().find(|dir| dir.exists()).is_some_and(|dir| access(dir, AccessFlags::W_OK).is_ok())
}

impl Listeners {
    /// A failure to create the Unix socket is not fatal if clients can use TCP.
    fn open(
        options: &StartOptions,
        log: &Log,
        socket_result: Result<ClientListenSocket, SocketSetupError>,
        tcp: Option<TcpListener>,
    ) -> Result<Self, StartError> {
        let unix_socket = match socket_result {
            Ok(socket) => Some(socket),
            Err(SocketSetupError::Io { path, error }) if tcp.is_some() => {
                let port = options.settings.client_port;
                warn!("no client socket (cannot create {}: {error}): clients use 127.0.0.1:{port}", path.display());
                None
            }
            Err(error) => return Err(error.into()),
        };

        let admin_socket = if options.settings.scope == DaemonScope::System {
            unix_socket.as_ref().and_then(create_admin_socket)
        } else {
            None
        };
        let shared = start_shared_socket_listener(&options.shared_accounts)?;

        let mut pid = None;
        if options.detached
            && let Some(socket) = &unix_socket
        {
            runtime::spawn_timestamp_refresh_thread(socket.path());
            match PidFile::create(socket) {
                Ok(file) => pid = Some(file),
                Err(error) => warn!("cannot write the pid file: {error}"),
            }
            let path = socket.path().with_extension("log");
            if let Err(error) = log.redirect_to(&path) {
                warn!("cannot open the log file {}: {error}", path.display());
            }
        }
        Ok(Self { unix_socket, admin_socket, shared, tcp, legacy_tcp: None, _pid_file: pid })
    }
}

pub(super) fn account_to_switch_to(daemon_scope: DaemonScope) -> Result<Option<Account>, StartError> {
    let current_uid = privileges::current_uid();
    match (daemon_scope, current_uid) {
        (DaemonScope::User, _) => Ok(None),
        (DaemonScope::System, 0) => privileges::daemon_account().ok_or(StartError::DaemonUserMissing).map(Some),
        (DaemonScope::System, uid) if privileges::daemon_account().is_some_and(|account| account.uid == uid) => {
            Ok(None)
        }
        (DaemonScope::System, _) => Err(StartError::NotRoot),
    }
}

/// Drops privileges and protects the process memory. Must precede reading the key.
fn drop_privileges(daemon_scope: DaemonScope, target_account: Option<Account>) -> Result<(), PrivilegeDropError> {
    if let Some(account) = target_account {
        privileges::drop_privileges_to(account)?;
    }
    privileges::protect_memory(match daemon_scope {
        DaemonScope::System => MemoryProtection::Full,
        DaemonScope::User => MemoryProtection::NoCoreDumps,
    });
    Ok(())
}

pub(super) fn host_name(settings: &DaemonSettings) -> Result<HostName, StartError> {
    if let Some(name) = &settings.name {
        return HostName::parse_user_input(name.as_str())
            .map_err(|error| StartError::HostName { name: name.to_string(), error });
    }

    let name =
        gethostname().map_err(|errno| StartError::System { action: "read the host name", error: errno.into() })?;
    let name = name.to_string_lossy().into_owned();
    HostName::parse_user_input(&name)
        .map_err(|error| StartError::HostName { name: name.escape_debug().to_string(), error })
}

fn listen_tcp(port: Port) -> Result<TcpListener, StartError> {
    let address = SocketAddr::from((Ipv4Addr::LOCALHOST, port.get()));
    runtime::listen_tcp(address).map_err(|error| StartError::ClientPort { port, error })
}

fn socket_access(daemon_scope: DaemonScope) -> SocketAccess {
    match daemon_scope {
        DaemonScope::System => SocketAccess::AllUsers,
        DaemonScope::User => SocketAccess::Private,
    }
}

fn create_client_socket(settings: &DaemonSettings, dir: &Path) -> Result<ClientListenSocket, SocketSetupError> {
    ClientListenSocket::bind_exclusive(dir, &settings.client_port.to_string(), socket_access(settings.scope))
}

/// Creates the administrators' socket next to `socket`, if their group exists.
fn create_admin_socket(socket: &ClientListenSocket) -> Option<ClientListenSocket> {
    let group = privileges::admin_gid()?;
    let dir = socket.path().parent()?;
    let name = socket.path().with_extension("admin");
    let socket_result =
        ClientListenSocket::bind_exclusive(dir, name.file_name()?.to_str()?, SocketAccess::Group(group));
    if let Err(error) = &socket_result {
        warn!("only root can drain this host: {error} (is user peermon in group peermon-admin?)");
    }
    socket_result.ok()
}

fn start_shared_socket_listener(shared_accounts: &[UserOrGroup]) -> Result<Option<SharedSocketListener>, StartError> {
    if shared_accounts.is_empty() {
        return Ok(None);
    }

    let uid = privileges::current_uid();
    let path = shared_socket::path(&privileges::name_of_user(uid).ok_or(StartError::OwnerHasNoUserName(uid))?);
    SharedSocketListener::start(&path, shared_accounts.to_vec())
        .map(Some)
        .map_err(|error| StartError::SharedSocket { path, error })
}

/// Raises the descriptor limit towards [`FILE_LIMIT_TARGET`] and returns the result.
fn raise_file_limit() -> u64 {
    let Ok((soft, hard)) = getrlimit(Resource::RLIMIT_NOFILE) else { return FILE_LIMIT_TARGET };
    let target = FILE_LIMIT_TARGET.min(hard);
    if soft >= target {
        return soft;
    }
    if setrlimit(Resource::RLIMIT_NOFILE, target, hard).is_ok() { target } else { soft }
}
