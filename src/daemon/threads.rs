//! Starts and stops the daemon's threads.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use crossbeam::channel::{self, Receiver};

use super::clients::requests::{DaemonInfo, RequestHandler};
use super::clients::snapshot::{QUESTIONS_MAX, SnapshotReader, SnapshotRequest};
use super::clients::{self, ClientListener};
use super::core::{Core, CoreCommand};
use super::files::Files;
use super::log::Log;
use super::net::transport::Transport;
use super::net::{address, seeds};
use super::placements::RecentPlacements;
use super::sensors::Sensors;
use super::sensors::external::ExternalFacts;
use super::sensors::health::HealthState;
use super::sensors::helper::{self, CHECKS_FOLDER, Helper, PROGRAMS_FOLDER};
use super::shared::Shared;
use super::stalls::StallTracker;
use super::startup::{Listeners, Resources, StartError};
use super::store::history::HistoryStore;
use super::store::history_feed::HistoryFeed;
use super::store::{drain, rename};
use super::waker::{Waker, WakingSender};
use super::{Start, reservations, system};
use crate::cluster::auth::SessionKeys;
use crate::cluster::gossip::{HOSTS_MAX, Settings};
use crate::cluster::membership::{Life, Membership};
use crate::config::paths::{Realm, RuntimeFolders};
use crate::config::{DaemonSettings, DaemonSource};

use crate::os::clock;
use crate::os::entropy;
use crate::os::process::privileges;
use crate::scheduler::placement::pending::User;
use crate::sensors::{Figure, Slice, ThisMachine};
use crate::sensors::{gpu, programs};

/// Backfill messages queued between two history samples: one peer's pieces plus some requests.
const PAST_TALKS_MAX: usize = 32;

/// Time allowed for announcing the departure. If that fails, peers detect the missed heartbeats.
const GOODBYE_MAX: Duration = Duration::from_millis(500);

/// Time allowed for saving history and removing runtime files.
const TIDYING_MAX: Duration = Duration::from_millis(300);

/// The threads of a daemon.
#[derive(Debug)]
pub(super) struct Threads {
    commands: WakingSender<CoreCommand>,
    /// Set while a reload is pending.
    reload: Arc<AtomicBool>,
    /// Disconnects when the core has announced the departure.
    goodbye: Receiver<()>,
    /// Disconnects when the client thread has cleaned up.
    tidied: Receiver<()>,
    /// Stops the client thread at its next wake-up.
    stop: Arc<AtomicBool>,
    clients_waker: Arc<Waker>,
}

impl Threads {
    pub fn start(start: Start, resources: Resources, board: StallTracker, log: Log) -> Result<Self, StartError> {
        let Resources { name, sockets, listeners, machines, valid, keyring, mut place, files: most_files } = resources;
        place.watch_changes(most_files);
        let Start { source, settings, proc_root, .. } = start;
        let now = clock::now();
        let (interval, max_datagram) = (settings.interval.get(), settings.max_datagram.get());
        let life = Life {
            keys: SessionKeys::draw(entropy::draw_bytes(), settings.authentic),
            wall_seconds: clock::wall_seconds(),
            seed: entropy::draw(),
        };
        let collector = settings.collector;
        let behaviour = Settings { interval, collector, valid, hosts_max: HOSTS_MAX, max_datagram, without: None };
        let identity = place.identity().clone();
        let discovers = settings.discovery && keyring.is_keyed();
        let member = Membership::new(now, behaviour, identity, settings.network.as_str(), keyring, life);
        let (past_heard, past) = channel::bounded(PAST_TALKS_MAX);
        let mut transport = Transport::new(now, member, sockets, past_heard);
        transport.member.set_mute(place.waits().is_some());
        let waker = Arc::new(Waker::new().map_err(system("create an eventfd"))?);
        let (sender, to_do) = channel::unbounded();
        let commands = WakingSender { sender, waker: Arc::clone(&waker) };
        let shared = Arc::new(Shared::new(board.clone(), log));

        let slice = match settings.realm {
            Realm::System => Slice::Host,
            Realm::User => Slice::User,
        };
        // Only a private daemon starts its own helpers. The system daemon's helpers are services.
        let paths = source.paths().ok();
        let helped = listeners.unix.as_ref().filter(|_| settings.realm == Realm::User);
        let helped = helped.map(|socket| socket.path().to_owned());
        let machine = ThisMachine::at(&proc_root, slice);
        let figures = Figure::all(&machine, settings.folders.clone());
        let drained = drained_at(&source, &settings);
        if let (Realm::User, Some(folder)) = (settings.realm, &source.environment.host_state_folder) {
            rename::adopt_previous_state(folder, settings.client_port.get());
        }
        let sensors =
            Sensors::start(machine.clone(), figures, board, Arc::clone(&waker)).map_err(system("start a thread"))?;
        let (resolver, lists) = channel::unbounded();
        let (asked, questions) = channel::bounded(QUESTIONS_MAX);
        let (shown, views) = channel::bounded(QUESTIONS_MAX);
        let (clients_moved, reload) = (Arc::new(AtomicBool::new(true)), Arc::new(AtomicBool::new(false)));
        let (reservations, link) = reservations::link(commands.clone()).map_err(system("create an eventfd"))?;
        let (sender, samples) = channel::bounded(1);
        let (hours, path) = (settings.history_hours, drained.with_extension("history"));
        let past =
            (hours > 0).then(|| HistoryStore::begin(now, path, hours, settings.history_has_people, past, samples));
        let samples = WakingSender { sender, waker: Arc::clone(&link.waker) };
        let mut core = Core {
            history: past.as_ref().map(|past| HistoryFeed { due: past.due(), samples }),
            reservations,
            transport,
            shared: Arc::clone(&shared),
            waker: Arc::clone(&waker),
            commands: to_do,
            questions,
            shown,
            rows: Vec::new(),
            wanted: Arc::clone(&reload),
            resolver: resolver.clone(),
            files: Arc::new(Files::of(&source, &settings)),
            source,
            settings: settings.clone(),
            place,
            sensors,
            left_out: 0,
            checked: HealthState::default(),
            on_the_way: RecentPlacements::default(),
            drained: drain::read(&drained),
            sensed: ExternalFacts::default(),
            to_self: commands.clone(),
            clients_moved: Arc::clone(&clients_moved),
        };
        let window =
            SnapshotReader::new(WakingSender { sender: asked, waker }, views, core.snapshot(SnapshotRequest::Look));
        let (stop, clients_waker) = (Arc::new(AtomicBool::new(false)), Arc::clone(&link.waker));
        let tidied = {
            let port = settings.port.get();
            let facts = DaemonInfo {
                name,
                network: settings.network.as_str().to_owned(),
                interval,
                port,
                started: now,
                proc_root: proc_root.clone(),
                bound: address::bound(&settings),
                own: User(privileges::own_uid()),
                drained,
                // A private daemon serves no other user, and the lookup would load the name service modules.
                programs: (settings.realm == Realm::System).then(privileges::runner_of_programs).flatten().map(User),
                private_to: (settings.realm == Realm::User).then(|| User(privileges::own_uid())),
            };
            let answers = RequestHandler::new(Arc::clone(&shared), window, facts, commands.clone(), past, link);
            let most = clients::clients_max(most_files);
            let (held, tidied) = channel::bounded::<()>(0);
            let stop = Arc::clone(&stop);
            spawn("clients", move || {
                serve(&listeners, &stop, answers, most, &clients_moved);
                drop(listeners);
                drop(held);
            })?;
            tidied
        };
        {
            let commands = commands.clone();
            let own = seeds::LocalEndpoint { listen: address::listen(&settings), port: settings.port.get() };
            let shared = Arc::clone(&shared);
            spawn("seeds", move || {
                let tell = |lines| *shared.seeds() = lines;
                seeds::resolve(&lists, &commands, own, discovers, || shared.is_alone(), tell);
            })?;
        }
        if let Some(socket) = helped {
            let gpus = gpu::is_any_there(&machine).then(|| Helper::Gpus(proc_root.clone()));
            let folder = paths.map(|paths| paths.settings.with_file_name(PROGRAMS_FOLDER));
            let is_needed = |folder: &PathBuf| {
                let has_some = |folder: &Path| !programs::list(folder).is_empty();
                has_some(folder) || has_some(&folder.with_file_name(CHECKS_FOLDER)) || settings.has_checks
            };
            let programs = folder.filter(is_needed).map(Helper::Programs);
            for helper in gpus.into_iter().chain(programs) {
                helper::start(&socket, helper).map_err(system("start peermon sense"))?;
            }
        }
        // Answered by the resolver with the first seeds.
        let _ = resolver.send(seeds::ResolverRequest::Machines(machines));
        let (held, goodbye) = channel::bounded::<()>(0);
        spawn("core", move || {
            core.run(most_files);
            drop(held);
        })?;
        Ok(Self { commands, reload, goodbye, tidied, stop, clients_waker })
    }

    /// Requests a reload. Repeated requests are coalesced.
    pub fn reload(&self) {
        if !self.reload.swap(true, Ordering::Relaxed) {
            self.commands.waker.wake();
        }
    }

    /// Announces the departure, saves state and removes the runtime files.
    pub fn stop(self) {
        let _ = self.commands.send(CoreCommand::Stop);
        // Nothing is sent; this waits for the sender to be dropped.
        let _ = self.goodbye.recv_timeout(GOODBYE_MAX);
        self.stop.store(true, Ordering::Release);
        self.clients_waker.wake();
        let _ = self.tidied.recv_timeout(TIDYING_MAX);
    }
}

/// The path of the drain file. Hosts that share a home directory each have their own.
fn drained_at(source: &DaemonSource, settings: &DaemonSettings) -> PathBuf {
    let environment = &source.environment;
    let RuntimeFolders { session, system, .. } = RuntimeFolders::of(environment, privileges::own_uid());
    let folder = match settings.realm {
        Realm::User => environment.host_state_folder.clone().or(session),
        Realm::System => environment.service_state_folder.clone(),
    };
    let folder = folder.unwrap_or(system);
    folder.join(format!("{}.drained", settings.client_port))
}

fn serve(listeners: &Listeners, stop: &AtomicBool, answers: RequestHandler, most: usize, moved: &AtomicBool) {
    let unix = listeners.unix.iter().map(|socket| ClientListener::Unix(socket.listener()));
    let admins = listeners.admins.iter().map(|socket| ClientListener::Admins(socket.listener()));
    let open: Vec<ClientListener<'_>> = unix
        .chain(admins)
        .chain(listeners.tcp.iter().map(ClientListener::Tcp))
        .chain(listeners.legacy.iter().map(ClientListener::Legacy))
        .collect();
    clients::serve(&open, stop, answers, most, moved);
}

fn spawn(name: &'static str, run: impl FnOnce() + Send + 'static) -> Result<(), StartError> {
    thread::Builder::new().name(name.to_owned()).spawn(run).map(drop).map_err(system("start a thread"))
}
