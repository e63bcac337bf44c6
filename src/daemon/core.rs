//! The thread that owns the gossip: sockets, membership, timers. It looks after what changes by itself, too: clocks, addresses,
//! the host's name. It waits for no file and no client: figures are read by `sensors`, files by `reload`, and clients are
//! shown snapshots.

use std::os::fd::AsFd;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use crossbeam::channel::{Receiver, Sender};
use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use tracing::{debug, error, info, warn};

use super::clients::snapshot::{ExaminationResult, Snapshot, SnapshotRequest};
use super::files::Files;
use super::log::{self, RejectSummary};
use super::net::address::{Location, ResolvedSeeds};
use super::net::seeds::ResolverRequest;
use super::net::transport::Talk;
use super::notify;
use super::placements::OnTheWay;
use super::reload::{FilesRead, Reload};
use super::sensors::Sensors;
use super::sensors::external::Sensed;
use super::sensors::health::Checked;
use super::shared::Shared;
use super::startup;
use super::store::drain::Drained;
use super::waker::{Waker, WakingSender};
use crate::config::{DaemonSettings, DaemonSource};
use crate::facts::{self, HostFacts, Presence, Teller};
use crate::gossip::Input;
use crate::model::{Destination, Further, Message, NodeId, PastTalk, Row, Timestamp};
use crate::os::clock::{self, JumpWatch};
use crate::os::sockets::ReceiveBuffer;

/// Longest wait. A timer of the kernel does not count suspend, so after it this is how late a report may be.
const WAIT_MAX: Duration = Duration::from_secs(1);

/// How often this host's addresses are looked at: twice per T, within these bounds, since two looks must agree.
const ADDRESSES_PAUSE_MIN: Duration = Duration::from_secs(1);
const ADDRESSES_PAUSE_MAX: Duration = Duration::from_secs(5);

/// How often refused datagrams are summed up in the log.
const SUMMARY_PAUSE: Duration = Duration::from_secs(60);

/// Files are read again this often at most: who sends signals all the time gets no more of it.
const RELOAD_PAUSE: Duration = Duration::from_secs(1);

/// What other threads tell this one.
#[derive(Debug)]
pub(super) enum CoreCommand {
    /// What came of reading the files again, or why that changes nothing.
    FilesRead(Result<Box<FilesRead>, String>),
    /// What a sensor outside of this process has read.
    Sensed(Teller, Further),
    /// This host takes no work, or does again.
    Drained(Option<Drained>),
    /// Clients have sent so many jobs to these hosts.
    Placed(Vec<(NodeId, u8)>),
    /// What this host says to others about the last day.
    Past(Vec<(NodeId, PastTalk)>),
    /// The lines of machines.txt, resolved.
    Seeds(ResolvedSeeds),
    /// Say goodbye (TERM, INT).
    Stop,
}

/// What the thread works with.
#[derive(Debug)]
pub(super) struct Core {
    pub talk: Talk,
    pub shared: Arc<Shared>,
    pub waker: Arc<Waker>,
    pub commands: Receiver<CoreCommand>,
    /// What clients want, and where they are shown it.
    pub questions: Receiver<SnapshotRequest>,
    pub shown: Sender<Snapshot>,
    /// Of the last snapshot.
    pub rows: Vec<Arc<Row>>,
    /// Whether the files are to be read again.
    pub wanted: Arc<AtomicBool>,
    /// Where lists of machines are resolved.
    pub resolver: Sender<ResolverRequest>,
    /// Where files are read again from.
    pub source: DaemonSource,
    pub settings: DaemonSettings,
    pub files: Arc<Files>,
    pub place: Location,
    pub sensors: Sensors,
    /// What was read outside of this process.
    pub sensed: Sensed,
    /// Why this host takes no work.
    pub drained: Option<Drained>,
    /// What follows from its checks.
    pub checked: Checked,
    /// Where its clients went.
    pub on_the_way: OnTheWay,
    /// Facts for which there is no room on the card.
    pub left_out: usize,
    /// To this thread.
    pub to_self: WakingSender<CoreCommand>,
    /// Set by the clients' thread whenever it has looked at its work.
    pub clients_moved: Arc<AtomicBool>,
}

impl Core {
    /// Runs until it is told to stop, and says goodbye.
    pub fn run(mut self) {
        let mut buffer = ReceiveBuffer::default();
        let mut periodic = Periodic::new(clock::now(), self.settings.interval.get());
        loop {
            let went_wrong = self.wait(&periodic);
            self.shared.note_move(self.is_cut_off());
            if went_wrong {
                self.talk.receive_errors(&mut buffer);
            }
            self.talk.go_on(&mut buffer);
            while let Ok(command) = self.commands.try_recv() {
                match command {
                    CoreCommand::FilesRead(read) => self.end_reload(&mut periodic, read),
                    CoreCommand::Sensed(teller, facts) => self.sensed.take(clock::now(), teller, &facts),
                    CoreCommand::Drained(drained) => {
                        self.drained = drained;
                        self.talk.act(Input::Restate);
                    }
                    CoreCommand::Placed(sent) => {
                        let (now, mut is_news) = (clock::now(), false);
                        for (to, jobs) in sent {
                            is_news |= self.on_the_way.note(now, to, jobs);
                        }
                        if is_news {
                            self.talk.act(Input::Restate);
                        }
                    }
                    CoreCommand::Past(said) => {
                        for (to, talk) in said {
                            self.talk.member.speak(Destination::Member(to), Message::Past(talk));
                        }
                        self.talk.carry_out();
                    }
                    CoreCommand::Seeds(seeds) => {
                        self.place.set_seeds(seeds);
                        if self.place.waits().is_none() {
                            self.talk.act(Input::Seeds(self.place.seeds().addresses.clone()));
                        }
                        periodic.addresses_due = clock::now();
                    }
                    CoreCommand::Stop => return self.talk.act(Input::Leave),
                }
            }
            self.run_periodic(&mut periodic);
            self.measure();
            while let Ok(question) = self.questions.try_recv() {
                self.show(question);
            }
        }
    }

    /// Until something arrives, somebody wakes it, or a timer is due. Whether something went wrong with datagrams of ours.
    fn wait(&self, periodic: &Periodic) -> bool {
        let now = clock::now();
        let mut most = periodic.addresses_due.since(now).min(WAIT_MAX);
        if let Some(patience) = self.sensors.patience(now) {
            most = most.min(patience);
        }
        // Rounded up: who wakes too early waits again.
        let millis = self.talk.patience(now, most).as_micros().div_ceil(1_000);
        let descriptors = self.talk.sockets.descriptors().chain([self.waker.as_fd()]);
        let mut waiting: Vec<PollFd<'_>> = descriptors.map(|fd| PollFd::new(fd, PollFlags::POLLIN)).collect();
        match poll(&mut waiting, PollTimeout::from(u16::try_from(millis).unwrap_or(u16::MAX))) {
            Ok(_) | Err(Errno::EINTR) => {}
            // Out of memory for a moment: the next wait may do.
            Err(_) => return false,
        }
        if waiting.last().is_some_and(|waker| waker.any().unwrap_or(false)) {
            self.waker.clear();
        }
        waiting.iter().filter_map(PollFd::revents).any(|events| events.contains(PollFlags::POLLERR))
    }

    /// Has this host's figures read where they are wanted, and tells them when they are.
    fn measure(&mut self) {
        while std::mem::take(&mut self.talk.wants_figures) {
            match self.sensors.first() {
                Some(read) => {
                    let read = self.as_set(read);
                    self.talk.publish(&read);
                }
                None => self.sensors.measure(),
            }
        }
        if let Some(read) = self.sensors.take(clock::now()) {
            let read = self.as_set(read);
            self.talk.publish(&read);
        }
    }

    fn show(&mut self, question: SnapshotRequest) {
        if question == SnapshotRequest::Examine {
            self.talk.act(Input::Examine);
        }
        let mut snapshot = self.snapshot(question);
        if let SnapshotRequest::Claim(host, claim) = question {
            snapshot.claimed = self.talk.member.claim(clock::now(), host, claim);
            self.talk.carry_out();
        }
        // Nobody takes it any more where whoever asked has lost patience.
        let _ = self.shown.try_send(snapshot);
    }

    /// What clients see.
    pub fn snapshot(&mut self, question: SnapshotRequest) -> Snapshot {
        let (now, member) = (clock::now(), &self.talk.member);
        let (node, session) = (member.node(), member.session());
        let mut rows = node.rows(now, &self.rows);
        rows.retain(|row| !row.card.endpoint.address.is_unspecified());
        self.rows.clone_from(&rows);
        let found = || ExaminationResult {
            examination: node.examination(now).unwrap_or_default(),
            intervals: node.intervals(),
        };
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
            traffic: self.talk.traffic,
            kernel_drops: self.talk.sockets.kernel_drops(),
            files: Arc::clone(&self.files),
            found: (question == SnapshotRequest::Examine).then(found),
            claimed: None,
        }
    }

    fn run_periodic(&mut self, periodic: &mut Periodic) {
        let now = clock::now();
        if periodic.reload_due <= now && self.wanted.swap(false, Ordering::Relaxed) {
            periodic.reload_due = now.after(RELOAD_PAUSE);
            notify::reloading();
            if !periodic.reload.begin(now, &self.source, &self.settings, &self.shared.board, &self.to_self) {
                // Later, when the reading that has begun is over.
                self.wanted.store(true, Ordering::Relaxed);
            }
        }
        if periodic.reload.is_late(now) {
            error!("reload is blocked reading a file; peermon query --status shows which");
            notify::ready();
        }
        if periodic.jumps.has_jumped() {
            info!("the wall clock jumped, possibly after a suspend or restore; rejoining the network");
            self.talk.act(Input::ClockJumped { wall_seconds: clock::wall_seconds() });
        }
        if std::mem::take(&mut self.talk.wants_look) || periodic.addresses_due <= now {
            self.follow_name();
            self.look_where_it_is(now, periodic);
            periodic.addresses_due = now.after(self.place.pause(now, periodic.addresses_pause));
        }
        if periodic.summary_due <= now {
            periodic.summary_due = now.after(SUMMARY_PAUSE);
            let rejects = self.talk.member.session().rejects();
            periodic.summary.tell(rejects);
            let left_out = self.talk.line_limit.count();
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
        self.talk.is_alone() || self.place.is_lost()
    }

    /// Wakes the resolver. The shared flag is updated first: the resolver reads it to decide whether to retry within a
    /// second or after five minutes.
    fn resolve_seeds(&self) {
        self.shared.note_move(self.is_cut_off());
        let _ = self.resolver.send(ResolverRequest::Again);
    }

    /// Tells others an address as soon as there is one that can be right, and a better one where there is one.
    fn look_where_it_is(&mut self, now: Timestamp, periodic: &mut Periodic) {
        let was_waiting = self.place.waits().is_some();
        let (was_lost, before) = (self.place.is_lost(), self.place.identity().endpoint.address);
        let moved = self.place.look(now, now.since(periodic.began), &self.talk.heard());
        let waits = self.place.waits();
        if let Some(identity) = moved {
            let address = identity.endpoint.address;
            let is_elsewhere = address != before;
            if is_elsewhere {
                self.talk.note_arrival();
            }
            self.talk.act(Input::Moved(identity));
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
                // Who is a neighbour now is said by the same file.
                self.wanted.store(true, Ordering::Relaxed);
            }
            if is_elsewhere {
                // Its network may have moved with it.
                self.resolve_seeds();
            }
        }
        if self.place.is_lost() && !was_lost {
            // Its machines may have moved too, and their names with them.
            self.talk.note_arrival();
            self.resolve_seeds();
        }
        self.talk.member.set_mute(waits.is_some());
        self.talk.member.avoid(now, self.place.silent());
        if was_waiting && waits.is_none() {
            self.talk.act(Input::Seeds(self.place.seeds().addresses.clone()));
        }
        let is_alone = waits.is_none() && self.talk.is_alone();
        if is_alone && !periodic.was_alone {
            self.resolve_seeds();
        }
        periodic.was_alone = is_alone;
    }

    /// What the administrator says of this host stands above what was read.
    fn as_set(&mut self, mut read: HostFacts) -> HostFacts {
        let DaemonSettings { cores, memory, people, .. } = &self.settings;
        Presence::as_wished(&mut read, people.are_shared, people.are_named, people.console);
        read.cores = cores.or(read.cores);
        if let Some(total) = memory {
            read.memory_total_mib = Some(*total);
            read.load.memory_available_mib = read.load.memory_available_mib.map(|available| available.min(*total));
        }
        self.sensed.add_to(clock::now(), &mut read);
        self.drained.iter().for_each(|drained| drained.add_to(&mut read));
        let (now, member) = (clock::now(), &self.talk.member);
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

    /// A host name that changed, unless it was given: what a lease brings may come after the start.
    fn follow_name(&mut self) {
        match startup::host_name(&self.settings) {
            Ok(name) => {
                if let Some(identity) = self.place.renamed(name) {
                    info!("this host's name is now {}", identity.name);
                    self.talk.act(Input::Moved(identity));
                }
            }
            // As it is called until then.
            Err(error) => debug!("{error}"),
        }
    }

    /// HUP: what can be read anew is used, what can't leaves all as it was.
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
        if !keyring.is_keyed() && self.talk.member.session().is_keyed() {
            let key = settings.key.path().display();
            return Err(format!("the key file {key} is missing; to run without a key, restart the daemon"));
        }
        self.place.set_labels(settings.labels.clone(), keyring.key_ids()).map_err(|error| error.to_string())?;
        self.place.set_valid(valid.clone());
        self.place.warn_of_refusal(&settings.valid_ips);
        let slow = self.place.identity().slow.clone();
        self.talk.member.reload(clock::now(), keyring, valid, slow);
        self.talk.carry_out();
        // The resolver is gone only when this process ends.
        let _ = self.resolver.send(ResolverRequest::Machines(machines));
        self.files = Arc::new(Files::of(&self.source, &settings));
        let lacking = self.talk.member.node().summary(clock::now()).lacking_first_key;
        if lacking > 0 {
            info!("{lacking} hosts do not have this host's first key yet");
        }
        self.settings = settings;
        self.follow_name();
        Ok(())
    }
}

/// What is done now and then.
#[derive(Debug)]
struct Periodic {
    jumps: JumpWatch,
    summary: RejectSummary,
    watchdog: Option<Duration>,
    began: Timestamp,
    was_alone: bool,
    addresses_pause: Duration,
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
            // Twice within the time that systemd bears.
            watchdog: notify::watchdog().map(|limit| limit / 2),
            began: now,
            was_alone: true,
            addresses_pause,
            addresses_due: now,
            summary_due: now.after(SUMMARY_PAUSE),
            reload: Reload::default(),
            reload_due: now,
            alive_due: now,
        }
    }
}
