//! Handles client requests.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::os::unix::ffi::OsStrExt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use super::row_cache::RowCache;
use super::snapshot::{ProbeResults, Snapshot, SnapshotReader, TooBusy};
use crate::daemon::core::CoreCommand;
use crate::daemon::files::Files;
use crate::daemon::net::seeds::SeedLine;
use crate::daemon::reservations::{Operation, ReservationLink};
use crate::daemon::shared::Shared;
use crate::daemon::store::drain::{self, Drained};
use crate::daemon::store::history::HistoryStore;
use crate::daemon::waker::WakingSender;
use crate::facts::{self, Teller, kind_of_told};
use crate::model::reservation::Topic;
use crate::model::{
    Checkup, DaemonStatus, Examination, Further, HostName, IntervalInUse, NodeId, PeerFinding, Reach, RejectCount, Row,
    SeedFinding, SeedState, Timestamp,
};
use crate::os::clock;
use crate::scheduler::placement::pending::{ClientProcess, Pending, Placed, User};
use crate::wire::client::{
    DrainOrder, FrameError, HostTable, NOT_REMEMBERED, Placement, Reply, Request, decode_request, encode_reply,
    encode_table,
};
use crate::wire::legacy;

/// How long an encoded table is reused, so that a burst of clients costs no more than one.
const TABLE_AGE_MAX: Duration = Duration::from_millis(20);

/// Maximum number of distinct gossip intervals in a checkup.
const INTERVALS_TOLD_MAX: usize = 1_000;

/// Reservation requests allowed per user and second: enough for a hundred commands that each wait at sixteen hosts.
const CLAIMS_MAX: u32 = 5_000;
const CLAIMS_SPAN: Duration = Duration::from_secs(1);

/// An encoded reply shared between clients. `Arc<[u8]>` would need a copy, of a megabyte for 10,000 hosts.
pub(crate) type SharedReply = Arc<Vec<u8>>;

/// Values that are fixed at startup.
#[derive(Debug)]
pub(crate) struct DaemonInfo {
    pub name: HostName,
    pub network: String,
    pub interval: Duration,
    pub port: u16,
    pub started: Timestamp,
    pub proc_root: PathBuf,
    pub bound: Option<IpAddr>,
    /// The daemon's user.
    pub own: User,
    /// The path of the drain file.
    pub drained: PathBuf,
    /// The user that runs facts.d, if there is a separate one.
    pub programs: Option<User>,
    /// The owner of a private daemon.
    pub private_to: Option<User>,
}

/// Builds replies to requests.
#[derive(Debug)]
pub(crate) struct RequestHandler {
    shared: Arc<Shared>,
    window: SnapshotReader,
    rows: RowCache,
    /// Kept outside the snapshot, so that each client sees all earlier placements.
    pending: Pending,
    facts: DaemonInfo,
    core: WakingSender<CoreCommand>,
    /// Cached tables by user. With no pending jobs, all users share the entry for `None`.
    tables: BTreeMap<Option<User>, (Timestamp, SharedReply)>,
    legacy: Option<(Timestamp, SharedReply)>,
    /// The start of the one-second window in which `claims` counts each user's requests.
    claims_since: Timestamp,
    claims: BTreeMap<(User, bool), u32>,
    /// `None` if history is disabled.
    past: Option<HistoryStore>,
    pub(super) reservations: ReservationLink,
}

impl RequestHandler {
    pub fn new(
        shared: Arc<Shared>,
        window: SnapshotReader,
        facts: DaemonInfo,
        core: WakingSender<CoreCommand>,
        past: Option<HistoryStore>,
        reservations: ReservationLink,
    ) -> Self {
        let (rows, pending) = (RowCache::default(), Pending::default());
        Self {
            shared,
            window,
            rows,
            pending,
            facts,
            core,
            tables: BTreeMap::new(),
            legacy: None,
            claims_since: Timestamp::default(),
            claims: BTreeMap::new(),
            past,
            reservations,
        }
    }

    /// Records a history sample if the core has sent one.
    pub fn remember(&mut self, now: Timestamp) {
        if let Some(said) = self.past.as_mut().map(|past| past.record(now)).filter(|said| !said.is_empty()) {
            // The send fails only if the process is exiting.
            let _ = self.core.send(CoreCommand::Past(said));
        }
    }

    /// Saves state at shutdown.
    pub fn end(&self) {
        self.past.iter().for_each(HistoryStore::end);
    }

    /// The reply to the body of a request.
    pub fn to(
        &mut self,
        now: Timestamp,
        client: ClientProcess,
        is_admin: bool,
        request: &[u8],
        subscription: &mut Option<Topic>,
    ) -> Result<SharedReply, FrameError> {
        let reply = match decode_request(request)? {
            Request::Hosts => return Ok(self.table(now, client.user)),
            Request::Status => Reply::Status(Box::new(self.status(now))),
            Request::Place(placements) => self.place(now, client, &placements),
            Request::Tell(facts) => self.hear(client.user, facts),
            Request::Drain(order) => self.drain(client, is_admin, order),
            Request::Claim(host, claim) => self.reserve(now, client, Operation::Claim(host, claim)),
            Request::Hold(hold) => self.reserve(now, client, Operation::Hold(hold)),
            Request::Release(number) => self.reserve(now, client, Operation::Release(number)),
            Request::Subscribe(topic) => self.reserve(now, client, Operation::Subscribe(*subscription.insert(topic))),
            Request::Past(question) => match &self.past {
                Some(past) => Reply::Past(Box::new(past.tell(now, &question))),
                None => Reply::Refused("history is disabled ([history] hours = 0)".to_owned()),
            },
            Request::Checkup => match self.checkup() {
                Ok(checkup) => Reply::Checkup(Box::new(checkup)),
                Err(why) => Reply::Refused(why.to_string()),
            },
        };
        Ok(encode_reply(&reply).into())
    }

    /// Whether `user` may connect over TCP. A private daemon serves only its owner and root; directory permissions
    /// protect its Unix socket.
    pub fn are_for(&self, user: User) -> bool {
        self.facts.private_to.is_none_or(|own| user == own || user == User(0))
    }

    /// The refusal sent to other users.
    pub fn not_for(&self, user: User) -> SharedReply {
        let whose = self.facts.private_to.map_or_else(String::new, |User(uid)| format!(" of user {uid}"));
        let who = match user {
            User::UNKNOWN => "an unidentified user".to_owned(),
            User(uid) => format!("user {uid}"),
        };
        encode_reply(&Reply::Refused(format!("the private daemon{whose} does not serve {who}"))).into()
    }

    /// The reply to a malformed request.
    pub fn not_understood(why: FrameError) -> SharedReply {
        encode_reply(&Reply::Refused(why.to_string())).into()
    }

    /// The table for clients of PeerMon 1.1.
    pub fn legacy(&mut self, now: Timestamp) -> SharedReply {
        if let Some(table) = still_new(now, self.legacy.as_ref()) {
            return table;
        }
        let hosts = self.window.look().hosts(clock::now());
        let table: SharedReply = legacy::encode(&hosts, hundredths_of(self.facts.interval)).into();
        self.legacy = Some((now, Arc::clone(&table)));
        table
    }

    fn table(&mut self, now: Timestamp, user: User) -> SharedReply {
        let user = (!self.pending.is_empty()).then_some(user);
        if let Some(table) = still_new(now, self.tables.get(&user)) {
            return table;
        }
        self.tables.retain(|_, (made, _)| now.since(*made) < TABLE_AGE_MAX);
        let table: SharedReply = self.write_table(now, user).into();
        self.tables.insert(user, (now, Arc::clone(&table)));
        table
    }

    fn write_table(&mut self, now: Timestamp, user: Option<User>) -> Vec<u8> {
        let snapshot = self.window.look();
        self.rows.follow(&snapshot.rows);
        let elsewhere = self.rows.on_the_way(clock::now(), snapshot.own);
        let user = user.unwrap_or(User::UNKNOWN);
        let pending = |id, cores| {
            let told = elsewhere.get(&id).copied().unwrap_or(0.0);
            self.pending.hundredths(now, user, id, cores, told)
        };
        encode_table(&HostTable {
            own: snapshot.own,
            interval_hundredths: hundredths_of(self.facts.interval),
            isolated: snapshot.is_isolated(),
            up_seconds: now.since(self.facts.started).as_secs(),
            // Read the clock again, because the snapshot may have taken time.
            hosts: self.rows.at(clock::now(), pending),
            hanging: self.shared.board.hanging(now),
        })
    }

    fn place(&mut self, now: Timestamp, client: ClientProcess, placements: &[Placement]) -> Reply {
        let snapshot = self.window.look();
        let placed = placements.iter().filter_map(|placement| {
            let row = snapshot.row(placement.id)?;
            Some(Placed {
                id: placement.id,
                count: placement.count,
                cores: facts::HostFacts::heard(None, &row.card.slow).0.cores,
            })
        });
        self.tables.clear();
        match self.pending.place(now, client, placed) {
            Ok(told) => {
                // The send fails only if the process is exiting.
                let _ = self.core.send(CoreCommand::Placed(told));
                Reply::Placed
            }
            Err(why) => Reply::Refused(why.to_string()),
        }
    }

    fn reserve(&mut self, now: Timestamp, client: ClientProcess, operation: Operation) -> Reply {
        if now.since(self.claims_since) >= CLAIMS_SPAN {
            (self.claims_since, self.claims) = (now, BTreeMap::new());
        }
        // Claims have their own allowance, so that a user's waiting jobs cannot lock out the holders of running ones.
        let claims = self.claims.entry((client.user, matches!(operation, Operation::Claim(..)))).or_default();
        *claims += 1;
        if *claims > CLAIMS_MAX {
            return Reply::Refused("too many reservation requests per second".to_owned());
        }
        self.reservations.call(client, operation)
    }

    /// Accepts facts from a helper. Root and the daemon's user may submit any; the facts.d user only custom facts and
    /// checks.
    fn hear(&self, user: User, facts: Further) -> Reply {
        let programs = [Teller::Programs]
            .into_iter()
            .find(|teller| facts.iter().any(|(number, _)| kind_of_told(*teller, number).is_some()));
        let teller = programs.unwrap_or(Teller::Sensor);
        let may_say =
            [self.facts.own, User(0)].contains(&user) || programs.is_some() && self.facts.programs == Some(user);
        if !may_say {
            return Reply::Refused("only this host's own sensors may submit metrics".to_owned());
        }
        // An empty message does not identify its helper.
        if facts.iter().len() > 0 {
            // The send fails only if the process is exiting.
            let _ = self.core.send(CoreCommand::Sensed(teller, facts));
        }
        Reply::Told
    }

    /// Drains or undrains this host. Requires the Unix socket, where the client's identity is reliable.
    fn drain(&self, client: ClientProcess, is_admin: bool, order: Option<DrainOrder>) -> Reply {
        if !is_admin && (![self.facts.own, User(0)].contains(&client.user) || !client.is_seen()) {
            return Reply::Refused(
                "only root, the daemon's own user and group peermon-admin may drain or undrain this host".to_owned(),
            );
        }
        let drained = order.map(Drained::new);
        let written = drain::write(&self.facts.drained, drained.as_ref());
        let _ = self.core.send(CoreCommand::Drained(drained));
        match written {
            Ok(()) => Reply::Told,
            Err(error) => Reply::Refused(format!("{NOT_REMEMBERED}: {error}")),
        }
    }

    fn status(&mut self, now: Timestamp) -> DaemonStatus {
        let snapshot = self.window.look();
        let Snapshot { summary, traffic, .. } = snapshot;
        let own = snapshot.row(snapshot.own).filter(|_| snapshot.waits_for.is_none());
        DaemonStatus {
            name: own.map_or_else(|| self.facts.name.clone(), |row| row.card.name.clone()),
            software: env!("CARGO_PKG_VERSION").into(),
            pid: std::process::id(),
            up_seconds: now.since(self.facts.started).as_secs(),
            network: self.facts.network.clone(),
            keyed: snapshot.keyed,
            interval_hundredths: hundredths_of(self.facts.interval),
            port: self.facts.port,
            address: own.map_or(std::net::Ipv4Addr::UNSPECIFIED.into(), |row| row.card.endpoint.address),
            hosts: summary.hosts,
            last_heard_hundredths: summary.last_heard.map(hundredths),
            isolated: snapshot.is_isolated(),
            twin: summary.twin,
            lacking_first_key: summary.lacking_first_key,
            datagrams_in: traffic.datagrams_in,
            datagrams_out: traffic.datagrams_out,
            bytes_in: traffic.bytes_in,
            bytes_out: traffic.bytes_out,
            kernel_drops: snapshot.kernel_drops,
            send_errors: traffic.send_errors,
            rejects: snapshot.rejects.iter().cloned().chain(unreadable_facts(&snapshot.rows)).collect(),
            core_moved_hundredths: hundredths(self.shared.still_for(now)),
            hanging: self.shared.board.hanging(now),
            log_lines_dropped: self.shared.log.dropped(),
            waits_for: snapshot.waits_for.clone(),
            silent_family: snapshot.silent.map(|family| family.as_str().to_owned()),
        }
    }

    /// The configuration in use, and the results of the current or latest reachability probe.
    fn checkup(&mut self) -> Result<Checkup, TooBusy> {
        let snapshot = self.window.examine()?;
        let ProbeResults { examination, intervals } = snapshot.found.clone().ok_or(TooBusy)?;
        let peer = |(id, reach): (NodeId, Reach)| {
            let card = &snapshot.row(id)?.card;
            Some(PeerFinding { name: card.name.clone(), address: card.endpoint.address, reach })
        };
        let interval = |(hundredths, (hosts, example))| IntervalInUse { hundredths, hosts, example };
        let Files { private, settings, machines, valid_ips, key, given } = Files::clone(&snapshot.files);
        let seeds = self.shared.seeds().iter().map(|line| seed(line, &examination)).collect();
        Ok(Checkup {
            private,
            settings,
            machines,
            valid_ips,
            key,
            proc_root: self.facts.proc_root.as_os_str().as_bytes().into(),
            bound: self.facts.bound,
            intervals: intervals.into_iter().take(INTERVALS_TOLD_MAX).map(interval).collect(),
            examined_hundredths: examination.age_hundredths,
            is_over: examination.is_over,
            peers: examination.peers.into_iter().filter_map(peer).collect(),
            seeds,
            given,
        })
    }
}

/// The probe result for a line of machines.txt. One responding address is enough.
fn seed(line: &SeedLine, examination: &Examination) -> SeedFinding {
    let asked = |address: &SocketAddr| examination.seeds.iter().find(|(asked, _)| asked == address);
    let states = line.addresses.iter().map(|address| asked(address).map_or(SeedState::NotAsked, |(_, state)| *state));
    let state = if line.is_own { SeedState::Own } else { states.min().unwrap_or(SeedState::Unresolved) };
    SeedFinding { machine: line.machine.to_string(), state }
}

/// The cached table, if it is still fresh.
fn still_new(now: Timestamp, made: Option<&(Timestamp, SharedReply)>) -> Option<SharedReply> {
    made.filter(|(made, _)| now.since(*made) < TABLE_AGE_MAX).map(|(_, table)| Arc::clone(table))
}

fn hundredths(span: Duration) -> u64 {
    u64::try_from(span.as_millis() / 10).unwrap_or(u64::MAX)
}

fn hundredths_of(interval: Duration) -> u32 {
    u32::try_from(hundredths(interval)).unwrap_or(u32::MAX)
}

/// Counts the facts in the table that cannot be decoded, and names one sender.
fn unreadable_facts(rows: &[Arc<Row>]) -> Option<RejectCount> {
    let counts = rows.iter().map(|row| (facts::unreadable(row), row.card.endpoint.address));
    let (count, last) = counts
        .filter(|(count, _)| *count > 0)
        .fold((0, None), |(sum, _), (count, address)| (sum + u64::from(count), Some(address)));
    (count > 0).then(|| RejectCount { reason: "unreadable_fact".to_owned(), count, last_sender: last })
}
