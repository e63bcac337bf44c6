//! The core thread, which owns the gossip sockets, the membership and their timers.
//!
//! It also tracks changes of the clock, addresses and host name. It never blocks on a file or a client: `sensors`
//! samples metrics, `reload` reads files, and clients get snapshots.

use std::os::fd::{AsFd, BorrowedFd};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use crossbeam::channel::{Receiver, Sender};
use nix::poll::PollTimeout;
use tracing::{debug, error, info, warn};

use super::clients::snapshot::{ProbeResults, Snapshot, SnapshotRequest};
use super::files::Files;
use super::log::{self, RejectSummary};
use super::net::address::{AddressTracker, ResolvedSeeds};
use super::net::seeds::ResolverRequest;
use super::net::transport::Transport;
use super::notify;
use super::placements::RecentPlacements;
use super::reload::{FilesRead, Reload};
use super::reservations::{Call, ReservationService};
use super::sensors::Sensors;
use super::sensors::external::ExternalFacts;
use super::sensors::health::HealthState;
use super::shared::Shared;
use super::startup;
use super::store::drain::Drained;
use super::store::history_feed::{HistoryFeed, HistorySample};
use super::waker::{Waker, WakingSender};
use crate::cluster::gossip::Input;
use crate::config::{DaemonSettings, DaemonSource};
use crate::facts::{self, HostFacts, Presence, Teller};
use crate::model::{Destination, Further, Message, NodeId, PastTalk, Row, Timestamp};
use crate::os::clock::{self, JumpWatch};
use crate::os::net::sockets::ReceiveBuffer;
use crate::os::poller::Poller;

/// Longest poll. Kernel timers stop during suspend, so this bounds the delay of the first report after a resume.
const WAIT_MAX: Duration = Duration::from_secs(1);

/// Bounds on the time between address checks. There are two per gossip interval, because two scans must agree.
const ADDRESSES_PAUSE_MIN: Duration = Duration::from_secs(1);
const ADDRESSES_PAUSE_MAX: Duration = Duration::from_secs(5);

/// How often rejected datagrams are summarised in the log.
const SUMMARY_PAUSE: Duration = Duration::from_secs(60);

/// Minimum time between reloads, however often SIGHUP arrives.
const RELOAD_PAUSE: Duration = Duration::from_secs(1);

/// A message from another thread to the core.
#[derive(Debug)]
pub(super) enum CoreCommand {
    /// The result of a reload.
    FilesRead(Result<Box<FilesRead>, String>),
    /// Facts from a helper process.
    Sensed(Teller, Further),
    /// A client's reservation request.
    Reservation(Call),
    /// The host was drained or undrained.
    Drained(Option<Drained>),
    /// Local clients placed this many jobs on these hosts.
    Placed(Vec<(NodeId, u8)>),
    /// History backfill messages to send.
    Past(Vec<(NodeId, PastTalk)>),
    /// The lines of machines.txt, resolved.
    Seeds(ResolvedSeeds),
    /// Announce the departure and stop (SIGTERM, SIGINT).
    Stop,
}

/// The state of the core thread.
#[derive(Debug)]
pub(super) struct Core {
    pub transport: Transport,
    pub shared: Arc<Shared>,
    pub waker: Arc<Waker>,
    pub commands: Receiver<CoreCommand>,
    /// Snapshot requests from the client thread; `shown` carries the replies.
    pub questions: Receiver<SnapshotRequest>,
    pub shown: Sender<Snapshot>,
    /// The rows of the last snapshot, reused if unchanged.
    pub rows: Vec<Arc<Row>>,
    /// `None` if history is disabled.
    pub history: Option<HistoryFeed>,
    /// Set when a reload is requested.
    pub wanted: Arc<AtomicBool>,
    /// Requests to the seed resolver.
    pub resolver: Sender<ResolverRequest>,
    /// Where the settings are reloaded from.
    pub source: DaemonSource,
    pub settings: DaemonSettings,
    pub files: Arc<Files>,
    pub place: AddressTracker,
    pub sensors: Sensors,
    pub reservations: ReservationService,
    /// Facts from helper processes.
    pub sensed: ExternalFacts,
    /// The manual drain, if any.
    pub drained: Option<Drained>,
    /// The drain state caused by health checks.
    pub checked: HealthState,
    /// Jobs that local clients placed recently.
    pub on_the_way: RecentPlacements,
    /// Number of facts that do not fit in the host metadata.
    pub left_out: usize,
    /// Lets worker threads report back to the core.
    pub to_self: WakingSender<CoreCommand>,
    /// Set by the client thread on every iteration, for the watchdog.
    pub clients_moved: Arc<AtomicBool>,
}

impl Core {
    /// Runs until [`CoreCommand::Stop`]. `files` is the limit on open files.
    pub fn run(mut self, files: u64) {
        let mut buffer = ReceiveBuffer::default();
        let mut periodic = Periodic::new(clock::now(), self.settings.interval.get());
        let (sockets, waker) = (Arc::clone(&self.transport.sockets), Arc::clone(&self.waker));
        let descriptors: Vec<BorrowedFd<'_>> = sockets.descriptors().chain([waker.as_fd()]).collect();
        let mut poller = poller(&descriptors, files);
        loop {
            let ready = poller.wait(self.timeout(&periodic));
            let (is_woken, has_errors) = (ready.has_input(descriptors.len() - 1), ready.has_errors);
            if is_woken {
                waker.clear();
            }
            self.shared.note_move(self.is_cut_off());
            if has_errors {
                self.transport.receive_errors(&mut buffer);
            }
            // An error that is not in the error queue is cleared only by a read.
            self.transport.go_on(&mut buffer, |index| has_errors || ready.has_input(index));
            while is_woken && let Ok(command) = self.commands.try_recv() {
                match command {
                    CoreCommand::FilesRead(read) => self.end_reload(&mut periodic, read),
                    CoreCommand::Sensed(teller, facts) => self.record_sample(teller, &facts),
                    CoreCommand::Reservation(call) => {
                        let people = &self.settings.people;
                        self.reservations.answer(&mut self.transport, call, people.are_shared && people.are_named);
                    }
                    CoreCommand::Drained(drained) => {
                        self.drained = drained;
                        self.transport.act(Input::Restate);
                    }
                    CoreCommand::Placed(sent) => {
                        let (now, mut is_news) = (clock::now(), false);
                        for (to, jobs) in sent {
                            is_news |= self.on_the_way.note(now, to, jobs);
                        }
                        if is_news {
                            self.transport.act(Input::Restate);
                        }
                    }
                    CoreCommand::Past(said) => {
                        for (to, talk) in said {
                            self.transport.member.speak(Destination::Member(to), Message::Past(talk));
                        }
                        self.transport.carry_out();
                    }
                    CoreCommand::Seeds(seeds) => {
                        self.place.set_seeds(seeds);
                        if self.place.waits().is_none() {
                            self.transport.act(Input::Seeds(self.place.seeds().addresses.clone()));
                        }
                        self.transport.wants_look = true;
                    }
                    CoreCommand::Stop => return self.transport.act(Input::Leave),
                }
            }
            self.run_periodic(&mut periodic);
            self.reservations.run(&mut self.transport);
            self.measure();
            while is_woken && let Ok(question) = self.questions.try_recv() {
                self.show(question);
            }
        }
    }

    /// The time until the next timer that needs a wake-up of its own.
    fn timeout(&self, periodic: &Periodic) -> PollTimeout {
        let now = clock::now();
        let is_reload_wanted = self.wanted.load(Ordering::Relaxed);
        let deadlines = [
            Some(periodic.addresses_due),
            self.reservations.deadline(&self.transport),
            self.history.as_ref().map(HistoryFeed::deadline),
            is_reload_wanted.then_some(periodic.reload_due),
            // An overdue notification is waiting for the client thread.
            Some(periodic.alive_due).filter(|due| *due > now),
        ];
        let waits = deadlines.into_iter().flatten().map(|deadline| deadline.since(now));
        let most = waits.chain(self.sensors.patience(now)).fold(WAIT_MAX, Duration::min);
        // Round up, or the poll returns just before the deadline.
        let millis = self.transport.patience(now, most).as_micros().div_ceil(1_000);
        PollTimeout::from(u16::try_from(millis).unwrap_or(u16::MAX))
    }

    /// Starts a sample if one is due, and publishes a finished one.
    fn measure(&mut self) {
        while std::mem::take(&mut self.transport.wants_figures) {
            match self.sensors.first() {
                Some(read) => {
                    let read = self.with_overrides(read);
                    self.transport.publish(&read);
                }
                None => self.sensors.measure(),
            }
        }
        if let Some(read) = self.sensors.take(clock::now()) {
            let read = self.with_overrides(read);
            self.transport.publish(&read);
        }
    }

    /// Stores an external sensor's facts. The ledger sees a GPU sample at once, without waiting for the next report.
    fn record_sample(&mut self, teller: Teller, facts: &Further) {
        let now = clock::now();
        self.sensed.take(now, teller, facts);
        if teller == Teller::Sensor {
            let mut sample = HostFacts::default();
            self.sensed.add_to(now, &mut sample);
            self.transport.member.observe_gpus(now, &sample);
        }
    }

    fn show(&mut self, question: SnapshotRequest) {
        if question == SnapshotRequest::Examine {
            self.transport.act(Input::Examine);
        }
        let snapshot = self.snapshot(question);
        // The requester may have timed out.
        let _ = self.shown.try_send(snapshot);
    }

    /// The rows of all hosts that have an address.
    fn current_rows(&mut self, now: Timestamp) -> Vec<Arc<Row>> {
        self.rows = self.transport.member.node().rows(now, &self.rows);
        self.rows.retain(|row| !row.card.endpoint.address.is_unspecified());
        self.rows.clone()
    }

    /// Copies the state that clients can see.
    pub fn snapshot(&mut self, question: SnapshotRequest) -> Snapshot {
        let now = clock::now();
        let rows = self.current_rows(now);
        let (node, session) = (self.transport.member.node(), self.transport.member.session());
        let found =
            || ProbeResults { examination: node.examination(now).unwrap_or_default(), intervals: node.intervals() };
        Snapshot {
            made: now,
            question,
            own: node.id(),
            rows,
            summary: node.summary(now),
            keyed: session.is_keyed(),
            rejects: session.rejects(),
            waits_for: self.place.waits().map(ToString::to_string),
            silent: self.place.silent(),
            traffic: self.transport.traffic,
            kernel_drops: self.transport.sockets.kernel_drops(),
            files: Arc::clone(&self.files),
            found: (question == SnapshotRequest::Examine).then(found),
        }
    }

    fn run_periodic(&mut self, periodic: &mut Periodic) {
        let now = clock::now();
        if periodic.reload_due <= now && self.wanted.swap(false, Ordering::Relaxed) {
            periodic.reload_due = now.after(RELOAD_PAUSE);
            notify::reloading();
            if !periodic.reload.begin(now, &self.source, &self.settings, &self.shared.board, &self.to_self) {
                // Retry when the running reload has finished.
                self.wanted.store(true, Ordering::Relaxed);
            }
        }
        if periodic.reload.is_late(now) {
            error!("reload is blocked reading a file; peermon query --status shows which");
            notify::ready();
        }
        if periodic.jumps.has_jumped() {
            info!("the wall clock jumped, possibly after a suspend or restore; rejoining the network");
            self.transport.act(Input::ClockJumped { wall_seconds: clock::wall_seconds() });
        }
        if std::mem::take(&mut self.transport.wants_look) || periodic.addresses_ready <= now {
            self.follow_name();
            self.track_address(now, periodic);
            let pause = self.place.pause(now, periodic.addresses_pause);
            (periodic.addresses_ready, periodic.addresses_due) = (now.after(pause - pause / 4), now.after(pause));
        }
        if let Some(mut feed) = self.history.take_if(|feed| feed.due <= now) {
            feed.send(HistorySample {
                taken: now,
                own: self.transport.member.node().id(),
                rows: self.current_rows(now),
            });
            self.history = Some(feed);
        }
        if periodic.summary_due <= now {
            periodic.summary_due = now.after(SUMMARY_PAUSE);
            let rejects = self.transport.member.session().rejects();
            periodic.summary.tell(rejects);
            let left_out = self.transport.line_limit.count();
            log::tell_left_out(left_out);
        }
        if let Some(pause) = periodic.watchdog
            && periodic.alive_due <= now
            && self.clients_moved.swap(false, Ordering::Relaxed)
        {
            periodic.alive_due = now.after(pause);
            notify::alive();
        }
    }

    /// Whether the seed names should be resolved frequently, because this host cannot reach its peers.
    fn is_cut_off(&self) -> bool {
        self.transport.is_alone() || self.place.is_lost()
    }

    /// Wakes the resolver. The shared flag is updated first: the resolver reads it to decide whether to retry within a
    /// second or after five minutes.
    fn resolve_seeds(&self) {
        self.shared.note_move(self.is_cut_off());
        let _ = self.resolver.send(ResolverRequest::Again);
    }

    /// Starts advertising an address once a usable one exists, and follows address changes.
    fn track_address(&mut self, now: Timestamp, periodic: &mut Periodic) {
        let was_waiting = self.place.waits().is_some();
        let (was_lost, before) = (self.place.is_lost(), self.place.identity().endpoint.address);
        let moved = self.place.look(now, now.since(periodic.began), &self.transport.heard());
        let waits = self.place.waits();
        if let Some(identity) = moved {
            let address = identity.endpoint.address;
            let is_elsewhere = address != before;
            if is_elsewhere {
                self.transport.note_arrival();
            }
            self.transport.act(Input::Moved(identity));
            if waits.is_none() && (is_elsewhere || was_waiting) {
                match self.place.silent() {
                    Some(family) => info!("this host's address is now {address}: no replies over {family}"),
                    None => info!("this host's address is now {address}"),
                }
                if !self.place.follows_interfaces() {
                    self.place.warn_of_refusal(&self.settings.valid_ips);
                }
            }
            if self.place.follows_interfaces() {
                // The `interfaces` entry of valid_ips now means other subnets.
                self.wanted.store(true, Ordering::Relaxed);
            }
            if is_elsewhere {
                // The peers may have been renumbered too.
                self.resolve_seeds();
            }
        }
        if self.place.is_lost() && !was_lost {
            // The seed names may resolve to new addresses.
            self.transport.note_arrival();
            self.resolve_seeds();
        }
        self.transport.member.set_mute(waits.is_some());
        self.transport.member.avoid(now, self.place.silent());
        if was_waiting && waits.is_none() {
            self.transport.act(Input::Seeds(self.place.seeds().addresses.clone()));
        }
        let is_alone = waits.is_none() && self.transport.is_alone();
        if is_alone && !periodic.was_alone {
            self.resolve_seeds();
        }
        periodic.was_alone = is_alone;
    }

    /// Applies configured overrides to a sample and adds external facts, drains and placements.
    fn with_overrides(&mut self, mut read: HostFacts) -> HostFacts {
        let DaemonSettings { cores, memory, people, .. } = &self.settings;
        Presence::as_wished(&mut read, people.are_shared, people.are_named, people.console);
        read.cores = cores.or(read.cores);
        if let Some(total) = memory {
            read.memory_total_mib = Some(*total);
            read.load.memory_available_mib = read.load.memory_available_mib.map(|available| available.min(*total));
        }
        self.sensed.add_to(clock::now(), &mut read);
        facts::Gpus::apply_privacy(&mut read, people.are_shared, people.are_named);
        self.drained.iter().for_each(|drained| drained.add_to(&mut read));
        let (now, member) = (clock::now(), &self.transport.member);
        self.checked.judge(now, self.settings.interval.get(), &mut read, || {
            facts::may_drain(member.node().id(), &member.hosts(now))
        });
        self.on_the_way.add_to(now, &mut read);
        let left_out = read.fit_card(self.place.room_on_card());
        if std::mem::replace(&mut self.left_out, left_out) < left_out {
            warn!("host metadata is too large, so {left_out} facts are omitted; use fewer or shorter labels");
        }
        read
    }

    /// Follows changes of the host name, which DHCP may set after startup. A configured name takes precedence.
    fn follow_name(&mut self) {
        match startup::host_name(&self.settings) {
            Ok(name) => {
                if let Some(identity) = self.place.renamed(name) {
                    info!("this host's name is now {}", identity.name);
                    self.transport.act(Input::Moved(identity));
                }
            }
            // Keep the current name.
            Err(error) => debug!("{error}"),
        }
    }

    /// Applies a finished reload. After an error, the configuration stays unchanged.
    fn end_reload(&mut self, periodic: &mut Periodic, read: Result<Box<FilesRead>, String>) {
        periodic.reload = Reload::Idle;
        match read.and_then(|read| self.use_files(*read)) {
            Ok(()) => info!("reloaded: seed hosts, allowed addresses, key, labels and name"),
            Err(why) => error!("reload failed, keeping the current configuration: {why}"),
        }
        notify::ready();
    }

    fn use_files(&mut self, read: FilesRead) -> Result<(), String> {
        let FilesRead { settings, machines, valid, keyring } = read;
        if !keyring.is_keyed() && self.transport.member.session().is_keyed() {
            let key = settings.key.path().display();
            return Err(format!("the key file {key} is missing; to run without a key, restart the daemon"));
        }
        self.place.set_labels(settings.labels.clone(), keyring.key_ids()).map_err(|error| error.to_string())?;
        self.place.set_valid(valid.clone());
        self.place.warn_of_refusal(&settings.valid_ips);
        let slow = self.place.identity().slow.clone();
        self.transport.member.reload(clock::now(), keyring, valid, slow);
        self.transport.carry_out();
        // The send fails only if the process is exiting.
        let _ = self.resolver.send(ResolverRequest::Machines(machines));
        self.files = Arc::new(Files::of(&self.source, &settings));
        let lacking = self.transport.member.node().summary(clock::now()).lacking_first_key;
        if lacking > 0 {
            info!("{lacking} hosts do not have this host's first key yet");
        }
        self.settings = settings;
        self.follow_name();
        Ok(())
    }
}

/// Uses epoll if a descriptor can be spared for it.
fn poller<'a>(descriptors: &[BorrowedFd<'a>], files: u64) -> Poller<'a> {
    let epoll = if files < startup::FILES_TO_SPARE {
        Err(format!("the limit of {files} open files leaves none for epoll"))
    } else {
        Poller::epoll(descriptors).map_err(|error| format!("cannot use epoll: {error}"))
    };
    epoll.unwrap_or_else(|why| {
        info!("waiting with poll, which uses more CPU: {why}");
        Poller::poll(descriptors)
    })
}

/// Deadlines and state of the housekeeping tasks.
#[derive(Debug)]
struct Periodic {
    jumps: JumpWatch,
    summary: RejectSummary,
    watchdog: Option<Duration>,
    began: Timestamp,
    was_alone: bool,
    addresses_pause: Duration,
    /// From this time, the address check runs early if the thread is awake anyway.
    addresses_ready: Timestamp,
    addresses_due: Timestamp,
    summary_due: Timestamp,
    reload: Reload,
    reload_due: Timestamp,
    alive_due: Timestamp,
}

impl Periodic {
    fn new(now: Timestamp, interval: Duration) -> Self {
        let addresses_pause = (interval / 2).clamp(ADDRESSES_PAUSE_MIN, ADDRESSES_PAUSE_MAX);
        Self {
            jumps: JumpWatch::start(),
            summary: RejectSummary::default(),
            // Notify twice per watchdog timeout.
            watchdog: notify::watchdog().map(|limit| limit / 2),
            began: now,
            was_alone: true,
            addresses_pause,
            addresses_ready: now,
            addresses_due: now,
            summary_due: now.after(SUMMARY_PAUSE),
            reload: Reload::default(),
            reload_due: now,
            alive_due: now,
        }
    }
}
