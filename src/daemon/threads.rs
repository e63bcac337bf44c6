//! Starts and stops the daemon's threads, and creates the channels between them.
//!
//! The core thread, which runs the gossip, starts last and stops first. The client thread then saves the history.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use crossbeam::channel::{self, Receiver};
use nix::unistd::{AccessFlags, access};

use super::clients::requests::{DaemonInfo, RequestHandler};
use super::clients::snapshot::{REQUEST_QUEUE_CAPACITY, SnapshotReader, SnapshotRequest};
use super::clients::{self, ClientListener};
use super::command::CoreCommand;
use super::core::CoreThread;
use super::files::ConfigFilesInUse;
use super::gpu_locks::GpuLocks;
use super::last_rows::LastRows;
use super::log::Log;
use super::net::transport::Transport;
use super::net::{address, seeds};
use super::sensors::Sensors;
use super::sensors::consumers::ConsumerTracker;
use super::sensors::external::ExternalFacts;
use super::sensors::health::HealthState;
use super::sensors::helper::{self, CHECKS_DIR, FACTS_DIR, HelperProcessKind};
use super::sensors::sshd::SshdCheck;
use super::sensors::warnings::Warnings;
use super::shared::SharedState;
use super::stalls::StallTracker;
use super::startup::{Listeners, StartError, StartupResources};
use super::store::history::{FINAL_SAVE_TIMEOUT, HistoryStore};
use super::store::history_feed::{HistorySampleSender, OomKills};
use super::store::{drain, rename};
use super::waker::{Waker, WakingSender};
use super::{StartOptions, recorded_host_count, reservations, to_start_error};
use crate::cluster::auth::SessionKeys;
use crate::cluster::gossip::{HOSTS_MAX, Settings};
use crate::cluster::membership::{Membership, StartParams};
use crate::config::paths::{DaemonScope, SERVICE_STATE_DIR, state_dir};
use crate::config::{DaemonConfigSources, DaemonSettings};
use crate::scheduler::placement::advertised::RecentPlacements;

use crate::os::clock;
use crate::os::entropy;
use crate::os::process::privileges;
use crate::scheduler::placement::pending::UserId;
use crate::sensors::{LocalMachine, Metric, SystemdSlice};
use crate::sensors::{gpu, programs};

/// Capacity for the messages that request or supply missed history, which are handled only with each history sample. It
/// covers the pieces of one peer's reply, plus the requests of a lab that has just booted.
const HISTORY_MESSAGE_QUEUE_CAPACITY: usize = 256;

/// Time allowed for announcing the departure. If that fails, peers detect the missed heartbeats.
const LEAVE_ANNOUNCEMENT_TIMEOUT: Duration = Duration::from_millis(500);

/// Time allowed for saving history and removing runtime files.
const CLEANUP_TIMEOUT: Duration = FINAL_SAVE_TIMEOUT.saturating_add(Duration::from_millis(100));

/// The threads of a daemon.
#[derive(Debug)]
pub(super) struct Threads {
    commands: WakingSender<CoreCommand>,
    /// Set while a reload is pending.
    reload_requested: Arc<AtomicBool>,
    /// Disconnects when the core has announced the departure.
    core_exit_receiver: Receiver<()>,
    /// Disconnects when the client thread has cleaned up.
    client_exit_receiver: Receiver<()>,
    /// Stops the client thread at its next wake-up.
    stop: Arc<AtomicBool>,
    client_thread_waker: Arc<Waker>,
}

impl Threads {
    pub fn start(
        options: StartOptions,
        resources: StartupResources,
        stalls: StallTracker,
        log: Log,
    ) -> Result<Self, StartError> {
        let StartupResources {
            name,
            sockets,
            listeners,
            seed_hosts,
            allowed_networks,
            keyring,
            mut address_tracker,
            file_limit,
        } = resources;
        address_tracker.watch_interface_changes(file_limit);
        let StartOptions { source, settings, proc_root, .. } = options;

        let drain_path = drain_file_path(&source, &settings);
        if let (DaemonScope::User, Some(dir)) = (settings.scope, &source.environment.host_state_folder) {
            rename::move_state_from_old_host_name(dir, settings.client_port.get());
        }
        if address_tracker.no_address_reason().is_some()
            && recorded_host_count(&source, &settings).is_none_or(|count| count <= 1)
        {
            address_tracker.serve_alone_while_waiting();
        }

        let now = clock::now();
        let interval = settings.interval.get();
        let max_datagram = settings.max_datagram.get();
        let start_params = StartParams {
            keys: SessionKeys::generate(entropy::random_bytes(), settings.signs_records),
            wall_seconds: clock::wall_seconds(),
            seed: entropy::random_u64(),
        };
        let is_monitor_only = settings.is_monitor_only;
        let gossip_settings = Settings {
            interval,
            is_monitor_only,
            allowed_networks,
            hosts_max: HOSTS_MAX,
            max_datagram_bytes: max_datagram,
        };
        let identity = address_tracker.identity().clone();
        // Finding peers through DNS requires a key, so that DNS alone cannot admit a host.
        let is_discovery_enabled = settings.discovery && keyring.has_secret_key();
        let membership =
            Membership::new(now, gossip_settings, identity, settings.network.as_str(), keyring, start_params);

        let (backfill_sender, backfill_receiver) = channel::bounded(HISTORY_MESSAGE_QUEUE_CAPACITY);
        let mut transport = Transport::new(now, membership, sockets, backfill_sender);
        transport.membership.set_messaging_disabled(address_tracker.no_address_reason().is_some());

        let waker = Arc::new(Waker::new().map_err(to_start_error("create an eventfd"))?);
        let (sender, command_receiver) = channel::unbounded();
        let commands = WakingSender { sender, waker: Arc::clone(&waker) };
        let shared = Arc::new(SharedState::new(stalls.clone(), log));

        let systemd_slice = match settings.scope {
            DaemonScope::System => SystemdSlice::Host,
            DaemonScope::User => SystemdSlice::User,
        };
        // Helpers are the `peermon sense` processes, which read GPUs and run scripts. Only a private daemon starts its
        // own. The system daemon's helpers are services.
        let paths = source.paths().ok();
        let helper_socket = match settings.scope {
            DaemonScope::System => None,
            DaemonScope::User => listeners.unix_socket.as_ref().map(|socket| socket.path().to_owned()),
        };
        let machine = LocalMachine::new(&proc_root, systemd_slice);
        let metrics = Metric::all(&machine, settings.monitored_dirs.clone());

        let sensors = Sensors::start(machine.clone(), metrics, stalls, Arc::clone(&waker))
            .map_err(to_start_error("start a thread"))?;

        let (resolver, resolver_requests) = channel::unbounded();
        let (request_sender, snapshot_requests) = channel::bounded(REQUEST_QUEUE_CAPACITY);
        let (snapshot_replies, reply_receiver) = channel::bounded(REQUEST_QUEUE_CAPACITY);
        // The client thread keeps setting this flag. The core notifies systemd's watchdog only if it is set.
        let client_heartbeat = Arc::new(AtomicBool::new(true));
        let reload_requested = Arc::new(AtomicBool::new(false));
        let (reservations, reservation_handle) =
            reservations::create_service_and_handle(commands.clone()).map_err(to_start_error("create an eventfd"))?;

        let (sender, samples) = channel::bounded(1);
        let hours = settings.history_hours;
        let path = drain_path.with_extension("history");
        let history = (hours > 0)
            .then(|| HistoryStore::open(now, path, hours, settings.history_records_users, backfill_receiver, samples));
        // The client thread has one waker, which history samples and the stop request share with reservation events.
        let samples = WakingSender { sender, waker: Arc::clone(&reservation_handle.waker) };

        let mut core = CoreThread {
            history: history.as_ref().map(|history| HistorySampleSender {
                next_sample_time: history.next_sample_deadline(),
                samples,
                oom_kills: OomKills::new(history.previous_oom_kills()),
            }),
            reservations,
            transport,
            shared: Arc::clone(&shared),
            waker: Arc::clone(&waker),
            commands: command_receiver,
            snapshot_requests,
            snapshot_replies,
            rows: Vec::new(),
            reload_requested: Arc::clone(&reload_requested),
            resolver: resolver.clone(),
            files: Arc::new(ConfigFilesInUse::from_settings(&source, &settings)),
            source,
            settings: settings.clone(),
            address_tracker,
            sensors,
            omitted_fact_count: 0,
            health: HealthState::default(),
            warnings: Warnings::default(),
            consumers: ConsumerTracker::new(machine.clone(), settings.scope),
            last_rows: LastRows::default(),
            sshd_check: SshdCheck::new(now, drain_path.with_extension("sshd")),
            recent_placements: RecentPlacements::default(),
            drain_record: drain::read(&drain_path),
            gpu_locks: GpuLocks::default(),
            external_facts: ExternalFacts::default(),
            command_sender: commands.clone(),
            client_thread_heartbeat: Arc::clone(&client_heartbeat),
        };
        let poller = core.create_poller().map_err(to_start_error("create an epoll instance"))?;
        let snapshots = SnapshotReader::new(
            WakingSender { sender: request_sender, waker },
            reply_receiver,
            core.snapshot(SnapshotRequest::Refresh),
        );

        {
            let commands = commands.clone();
            let local = seeds::LocalEndpoint { listen: address::listen_address(&settings), port: settings.port.get() };
            let shared = Arc::clone(&shared);
            spawn("seeds", move || {
                let store_seed_entries = |lines| *shared.seeds() = lines;
                seeds::resolver_loop(
                    &resolver_requests,
                    &commands,
                    local,
                    is_discovery_enabled,
                    || shared.has_no_peer_contact(),
                    store_seed_entries,
                );
            })?;
        }

        // Wait for the resolver's first message before serving clients, which would otherwise be told that there are no
        // seeds. The resolver sends it before any lookup. `ready` leaves the message in the channel for the core.
        let _ = resolver.send(seeds::ResolverRequest::SetSeeds(seed_hosts));
        let mut first_seeds = channel::Select::new();
        first_seeds.recv(&core.commands);
        first_seeds.ready();

        let stop = Arc::new(AtomicBool::new(false));
        let client_thread_waker = Arc::clone(&reservation_handle.waker);
        let client_exit_receiver = {
            let port = settings.port.get();
            let info = DaemonInfo {
                name,
                network: settings.network.as_str().to_owned(),
                interval,
                port,
                started_at: now,
                proc_root: proc_root.clone(),
                bound_address: address::bound_address(&settings),
                daemon_user: UserId(privileges::current_uid()),
                drain_path,
                // Only the system daemon has a separate user for `facts.d`. A private daemon skips the lookup, which
                // would load the name service modules.
                fact_program_user: match settings.scope {
                    DaemonScope::System => privileges::fact_scripts_uid().map(UserId),
                    DaemonScope::User => None,
                },
                private_daemon_owner: (settings.scope == DaemonScope::User).then(|| UserId(privileges::current_uid())),
            };
            let handler = RequestHandler::new(
                Arc::clone(&shared),
                snapshots,
                info,
                commands.clone(),
                history,
                reservation_handle,
            );

            let max_clients = clients::clients_max(file_limit);
            let (exit_guard, client_exit_receiver) = channel::bounded::<()>(0);
            let stop = Arc::clone(&stop);
            spawn("clients", move || {
                serve_clients(&listeners, &stop, handler, max_clients, &client_heartbeat);
                drop(listeners);
                drop(exit_guard);
            })?;
            client_exit_receiver
        };

        if let Some(socket) = helper_socket {
            let facts_dir = paths.map(|paths| paths.settings.with_file_name(FACTS_DIR));
            start_helpers(&socket, &machine, &proc_root, facts_dir, &settings)?;
        }

        let (exit_guard, core_exit_receiver) = channel::bounded::<()>(0);
        spawn("core", move || {
            core.run(poller);
            drop(exit_guard);
        })?;
        Ok(Self { commands, reload_requested, core_exit_receiver, client_exit_receiver, stop, client_thread_waker })
    }

    /// Requests a reload. Repeated requests are coalesced.
    pub fn reload(&self) {
        if !self.reload_requested.swap(true, Ordering::Relaxed) {
            self.commands.waker.wake();
        }
    }

    /// Announces the departure, saves state and removes the runtime files.
    pub fn stop(self) {
        let _ = self.commands.send(CoreCommand::Stop);
        // Nothing is sent; this waits for the sender to be dropped.
        let _ = self.core_exit_receiver.recv_timeout(LEAVE_ANNOUNCEMENT_TIMEOUT);
        self.stop.store(true, Ordering::Release);
        self.client_thread_waker.wake();
        let _ = self.client_exit_receiver.recv_timeout(CLEANUP_TIMEOUT);
    }
}

/// Starts the helper processes that this host needs, for the private daemon at `socket`.
fn start_helpers(
    socket: &Path,
    machine: &LocalMachine,
    proc_root: &Path,
    facts_dir: Option<PathBuf>,
    settings: &DaemonSettings,
) -> Result<(), StartError> {
    let gpus = gpu::has_any_gpu(machine).then(|| HelperProcessKind::Gpus(proc_root.to_owned()));
    let needs_program_helper = |dir: &PathBuf| {
        let has_programs = |dir: &Path| !programs::list_programs(dir).is_empty();
        has_programs(dir) || has_programs(&dir.with_file_name(CHECKS_DIR)) || settings.has_health_checks
    };
    let programs = facts_dir.filter(needs_program_helper).map(HelperProcessKind::FactPrograms);

    for helper in gpus.into_iter().chain(programs) {
        helper::start(socket, helper).map_err(to_start_error("start peermon sense"))?;
    }
    Ok(())
}

/// The path of the drain file, which records that this host accepts no new work. The history and the sshd marker use
/// the same path with other extensions.
pub(super) fn drain_file_path(source: &DaemonConfigSources, settings: &DaemonSettings) -> PathBuf {
    let dir = state_dir(settings.scope, &source.environment, privileges::current_uid());
    let name = format!("{}.drained", settings.client_port);
    let path = dir.join(&name);

    // A system daemon that is started by hand continues with the service's drain and history, unless it has its own.
    let is_manual_start = settings.scope == DaemonScope::System && source.environment.service_state_folder.is_none();
    if is_manual_start
        && !path.exists()
        && !path.with_extension("history").exists()
        && access(SERVICE_STATE_DIR, AccessFlags::W_OK).is_ok()
    {
        return Path::new(SERVICE_STATE_DIR).join(name);
    }
    path
}

fn serve_clients(
    listeners: &Listeners,
    stop: &AtomicBool,
    handler: RequestHandler,
    max_clients: usize,
    heartbeat_flag: &AtomicBool,
) {
    let unix_socket = listeners.unix_socket.iter().map(|socket| ClientListener::Unix(socket.listener()));
    let admin_socket = listeners.admin_socket.iter().map(|socket| ClientListener::Admin(socket.listener()));
    let all_listeners: Vec<ClientListener<'_>> = unix_socket
        .chain(admin_socket)
        .chain(listeners.shared.iter().map(ClientListener::Shared))
        .chain(listeners.tcp.iter().map(ClientListener::Tcp))
        .chain(listeners.legacy_tcp.iter().map(ClientListener::Legacy))
        .collect();
    clients::serve(&all_listeners, stop, handler, max_clients, heartbeat_flag);
}

fn spawn(name: &'static str, run: impl FnOnce() + Send + 'static) -> Result<(), StartError> {
    thread::Builder::new().name(name.to_owned()).spawn(run).map(drop).map_err(to_start_error("start a thread"))
}
