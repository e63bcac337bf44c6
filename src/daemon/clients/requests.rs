//! Decodes each request of a local client and builds the reply, on the client thread.
//!
//! Replies come from a snapshot of the core thread's state, and changes such as reservations and submitted metrics
//! (*facts*) are passed on to that thread. The history and the *pending* jobs are kept here. A job is pending from
//! its *placement* on a host until that host's load shows it.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::os::unix::ffi::OsStrExt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use super::job_lists::JobListingTasks;
use super::row_cache::RowCache;
use super::snapshot::{CoreThreadBusyError, NetworkDiagnostics, Snapshot, SnapshotReader};
use crate::daemon::command::{CoreCommand, ReservationOperation};
use crate::daemon::demo_death;
use crate::daemon::files::ConfigFilesInUse;
use crate::daemon::net::seeds::ResolvedSeedEntry;
use crate::daemon::reservations::ReservationServiceHandle;
use crate::daemon::shared::SharedState;
use crate::daemon::store::drain::{self, DrainRecord};
use crate::daemon::store::history::HistoryStore;
use crate::daemon::waker::WakingSender;
use crate::facts::{self, FactSource, permitted_fact_kind};
use crate::history::History;
use crate::model::gpu_id::GpuId;
use crate::model::reservation::{GPU_PROCESS_SIZE_LIFETIME, GpuProcess, QueueRequest, SubscriptionTopic};
use crate::model::{
    Checkup, ConnectivityTest, DaemonStatus, HostName, HostView, IntervalInUse, NodeId, OptionalFacts, PeerFinding,
    PlacementCandidate, Reachability, RejectCount, Row, SeedFinding, SeedState, Timestamp,
};
use crate::os::clock;
use crate::os::process::identity::machine_identity;
use crate::scheduler::placement::burst;
use crate::scheduler::placement::pending::{ClientProcess, PendingJobs, PlacedJobs, UserId};
use crate::wire::client::{
    DRAIN_NOT_SAVED_MESSAGE, DrainOrder, FrameError, HISTORY_DISABLED_MESSAGE, HostTable, NEEDS_PRIVILEGE_MESSAGE,
    PRIVATE_DAEMON_PREFIX, Placement, Reply, Request, decode_request, encode_reply, encode_table,
};
use crate::wire::legacy;

/// How long an encoded table is reused, so that a burst of clients costs no more than one.
const TABLE_CACHE_AGE_MAX: Duration = Duration::from_millis(20);

const DISTINCT_GOSSIP_INTERVALS_MAX: usize = 1_000;

/// Reservation requests allowed per user and second: enough for a hundred commands that each wait at sixteen hosts.
const RESERVATION_REQUESTS_MAX: u32 = 5_000;
const RESERVATION_RATE_WINDOW: Duration = Duration::from_secs(1);

/// An encoded reply shared between clients. `Arc<[u8]>` would need a copy, of a megabyte for 10,000 hosts.
pub(crate) type SharedReply = Arc<Vec<u8>>;

/// Values that are fixed at startup.
#[derive(Debug)]
pub(crate) struct DaemonInfo {
    pub name: HostName,
    pub network: String,
    pub interval: Duration,
    pub port: u16,
    pub started_at: Timestamp,
    pub proc_root: PathBuf,
    pub bound_address: Option<IpAddr>,
    pub daemon_user: UserId,
    pub drain_path: PathBuf,
    /// The user that runs the custom metric programs in `facts.d`, if there is a separate one.
    pub fact_program_user: Option<UserId>,
    pub private_daemon_owner: Option<UserId>,
}

#[derive(Debug)]
pub(crate) struct RequestHandler {
    shared: Arc<SharedState>,
    snapshots: SnapshotReader,
    rows: RowCache,
    /// Kept outside the snapshot, so that each client sees all earlier placements.
    pending: PendingJobs,
    info: DaemonInfo,
    core_commands: WakingSender<CoreCommand>,
    /// The encoded host table by user, because each user sees different pending loads. With no pending jobs, all users
    /// share the entry for `None`.
    cached_tables_by_user: BTreeMap<Option<UserId>, (Timestamp, SharedReply)>,
    cached_legacy_table: Option<(Timestamp, SharedReply)>,
    /// The start of the one-second window in which each user's reservation requests are counted.
    reservation_window_start: Timestamp,
    /// The requests in that window, by user and by whether they come from a running job.
    reservation_request_counts: BTreeMap<(UserId, bool), u32>,
    /// From the latest GPU sample.
    gpu_processes: Vec<GpuProcess>,
    gpu_processes_received_at: Timestamp,
    gpu_ids: Vec<GpuId>,
    job_listings: JobListingTasks,
    /// `None` if history is disabled.
    history: Option<HistoryStore>,
    pub(super) reservations: ReservationServiceHandle,
}

impl RequestHandler {
    pub fn new(
        shared: Arc<SharedState>,
        snapshots: SnapshotReader,
        info: DaemonInfo,
        core_commands: WakingSender<CoreCommand>,
        history: Option<HistoryStore>,
        reservations: ReservationServiceHandle,
    ) -> Self {
        let rows = RowCache::default();
        let pending = PendingJobs::default();
        Self {
            shared,
            snapshots,
            rows,
            pending,
            info,
            core_commands,
            cached_tables_by_user: BTreeMap::new(),
            cached_legacy_table: None,
            reservation_window_start: Timestamp::default(),
            reservation_request_counts: BTreeMap::new(),
            gpu_processes: Vec::new(),
            gpu_processes_received_at: Timestamp::default(),
            gpu_ids: Vec::new(),
            job_listings: JobListingTasks::default(),
            history,
            reservations,
        }
    }

    /// Records a history sample if the core has sent one.
    pub fn record_history(&mut self, now: Timestamp) {
        let Some(history) = &mut self.history else { return };
        let messages = history.record_pending_sample(now);
        if !messages.is_empty() {
            // The send fails only if the process is exiting.
            let _ = self.core_commands.send(CoreCommand::Backfill(messages));
        }
    }

    pub fn shutdown(&mut self) {
        if let Some(history) = &mut self.history {
            history.shutdown();
        }
    }

    /// The reply to the body of a request. `is_admin` says that it came through the administrators' socket. A
    /// `Subscribe` request stores its topic in the connection's `subscription`, so that the client is told of later
    /// events.
    pub fn handle(
        &mut self,
        now: Timestamp,
        client: ClientProcess,
        is_admin: bool,
        request: &[u8],
        subscription: &mut Option<SubscriptionTopic>,
    ) -> Result<SharedReply, FrameError> {
        let reply = match decode_request(request)? {
            Request::Hosts => return Ok(self.table(now, client.user)),
            Request::Jobs { ticket, scope } => {
                return Ok(self.job_listings.poll(client.user, ticket, scope, &self.core_commands).into());
            }
            Request::DownHosts => Reply::Hosts(self.down_hosts(now)),
            Request::Deaths(name) => Reply::Hosts(self.deaths(now, &name)),
            Request::Status => Reply::Status(Box::new(self.status(now))),
            Request::Place(placements) => self.record_job_placements(now, client, &placements),
            Request::PlaceOnBest(candidates) => self.place_on_best_host(now, client, &candidates),
            Request::SubmitFacts(facts) => self.handle_submitted_facts(client.user, facts),
            Request::SubmitGpuProcesses(processes) => self.handle_submitted_gpu_processes(now, client, processes),
            Request::GpuProcesses => Reply::GpuProcesses(self.list_gpu_processes(now, client.user)),
            Request::GpuIds => Reply::GpuIds(self.gpu_ids.clone()),
            Request::MachineIdentity => match machine_identity() {
                Ok(identity) => Reply::MachineIdentity(identity.to_vec()),
                Err(error) => Reply::Refused(format!("cannot identify this machine: {error}")),
            },
            Request::Drain(order) => self.drain(client, is_admin, order),
            Request::Queue(request) => {
                self.handle_reservation_request(now, client, ReservationOperation::Queue(request))
            }
            Request::Release(request_id) => {
                self.handle_reservation_request(now, client, ReservationOperation::Release(request_id))
            }
            Request::Subscribe(topic) => self.handle_reservation_request(
                now,
                client,
                ReservationOperation::Subscribe(*subscription.insert(topic)),
            ),
            Request::History(query) => self.read_history(|history| Reply::History(history.query(now, &query).into())),
            Request::HistoryPeriod(name, period) => {
                self.read_history(|history| Reply::History(history.query_period(now, name.as_ref(), period).into()))
            }
            Request::HistorySummary(period) => {
                self.read_history(|history| Reply::HistorySummary(history.summarise(now, period).into()))
            }
            Request::HistoryGaps(period) => {
                self.read_history(|history| Reply::HistoryGaps(history.unobserved_periods(now, period)))
            }
            Request::Checkup => match self.diagnostics() {
                Ok(diagnostics) => Reply::Checkup(Box::new(diagnostics)),
                Err(error) => Reply::Refused(error.to_string()),
            },
        };
        Ok(encode_reply(&reply).into())
    }

    fn read_history(&self, read: impl FnOnce(&History) -> Reply) -> Reply {
        match &self.history {
            Some(store) => read(store.history()),
            None => Reply::Refused(HISTORY_DISABLED_MESSAGE.to_owned()),
        }
    }

    /// Whether `user` may connect over TCP. A private daemon serves only its owner and root; directory permissions
    /// protect its Unix socket.
    pub fn is_authorized(&self, user: UserId) -> bool {
        self.info.private_daemon_owner.is_none_or(|owner| user == owner || user == UserId(0))
    }

    pub fn unauthorized_reply(&self, user: UserId) -> SharedReply {
        let daemon = match self.info.private_daemon_owner {
            Some(UserId(owner)) => format!("{PRIVATE_DAEMON_PREFIX}{owner}"),
            None => "the private daemon".to_owned(),
        };
        let user_label = match user {
            UserId::UNKNOWN => "an unidentified user".to_owned(),
            UserId(uid) => format!("user {uid}"),
        };
        encode_reply(&Reply::Refused(format!("{daemon} does not serve {user_label}"))).into()
    }

    pub fn malformed_request_reply(error: FrameError) -> SharedReply {
        encode_reply(&Reply::Refused(error.to_string())).into()
    }

    /// The table for clients of PeerMon 1.1.
    pub fn legacy_table(&mut self, now: Timestamp) -> SharedReply {
        if let Some(table) = cached_table_if_fresh(now, self.cached_legacy_table.as_ref()) {
            return table;
        }
        let hosts = self.snapshots.current().hosts(clock::now());
        let table: SharedReply = legacy::encode(&hosts, to_centiseconds_u32(self.info.interval)).into();
        self.cached_legacy_table = Some((now, Arc::clone(&table)));
        table
    }

    fn table(&mut self, now: Timestamp, user: UserId) -> SharedReply {
        let user = (!self.pending.is_empty()).then_some(user);
        if let Some(table) = cached_table_if_fresh(now, self.cached_tables_by_user.get(&user)) {
            return table;
        }

        self.cached_tables_by_user.retain(|_, (created_at, _)| now.since(*created_at) < TABLE_CACHE_AGE_MAX);
        let table: SharedReply = self.encode_host_table(now, user).into();
        self.cached_tables_by_user.insert(user, (now, Arc::clone(&table)));
        table
    }

    fn encode_host_table(&mut self, now: Timestamp, user: Option<UserId>) -> Vec<u8> {
        let snapshot = self.snapshots.current();
        self.rows.update(&snapshot.rows);
        let remote_jobs_by_host = self.rows.remote_pending_jobs(clock::now(), snapshot.local_id);
        let user = user.unwrap_or(UserId::UNKNOWN);
        let pending = |id, cores| {
            let remote_pending_job_count = remote_jobs_by_host.get(&id).copied().unwrap_or(0.0);
            self.pending.pending_load_hundredths(now, user, id, cores, remote_pending_job_count)
        };

        encode_table(&HostTable {
            own: snapshot.local_id,
            interval_hundredths: to_centiseconds_u32(self.info.interval),
            isolated: snapshot.is_isolated(),
            up_seconds: now.since(self.info.started_at).as_secs(),
            // Read the clock again, because the snapshot may have taken time.
            hosts: self.rows.current_rows(clock::now(), pending),
            hanging: self.shared.stalls.stalled_calls(now),
        })
    }

    fn down_hosts(&mut self, now: Timestamp) -> HostTable {
        let snapshot = self.snapshots.current();
        let hosts = snapshot.down_rows.iter().map(|row| facts::host_view_from_row(row, now)).collect();
        self.table_of(now, hosts)
    }

    fn deaths(&mut self, now: Timestamp, name: &HostName) -> HostTable {
        let snapshot = self.snapshots.current();
        let rows = snapshot.death_rows.iter().filter(|row| row.card.name == *name);
        let mut hosts: Vec<_> = rows.map(|row| facts::host_view_from_row(row, now)).collect();
        if hosts.is_empty() {
            hosts.extend(demo_death::row(name, now.since(self.info.started_at)));
        }
        self.table_of(now, hosts)
    }

    fn table_of(&mut self, now: Timestamp, hosts: Vec<HostView>) -> HostTable {
        let snapshot = self.snapshots.current();
        HostTable {
            own: snapshot.local_id,
            interval_hundredths: to_centiseconds_u32(self.info.interval),
            isolated: snapshot.is_isolated(),
            up_seconds: now.since(self.info.started_at).as_secs(),
            hosts,
            hanging: Vec::new(),
        }
    }

    fn record_job_placements(&mut self, now: Timestamp, client: ClientProcess, placements: &[Placement]) -> Reply {
        let snapshot = self.snapshots.current();
        let placed_jobs = placements.iter().filter_map(|placement| {
            let row = snapshot.row(placement.id)?;
            Some(PlacedJobs {
                id: placement.id,
                count: placement.count,
                cores: facts::HostFacts::decode(None, &row.card.slow).0.cores,
            })
        });

        self.cached_tables_by_user.clear();
        match self.pending.record_placements(now, client, placed_jobs) {
            Ok(to_advertise) => {
                let _ = self.core_commands.send(CoreCommand::Placed(client.user, to_advertise));
                Reply::Placed
            }
            Err(error) => Reply::Refused(error.to_string()),
        }
    }

    /// Chooses one of the client's best hosts and counts a job on it in the same step, so that simultaneous logins
    /// spread out.
    fn place_on_best_host(
        &mut self,
        now: Timestamp,
        client: ClientProcess,
        candidates: &[PlacementCandidate],
    ) -> Reply {
        let snapshot = self.snapshots.current();
        self.rows.update(&snapshot.rows);
        let remote_jobs_by_host = self.rows.remote_pending_jobs(clock::now(), snapshot.local_id);

        let pending = |candidate: &PlacementCandidate| {
            let remote_pending_job_count = remote_jobs_by_host.get(&candidate.id).copied().unwrap_or(0.0);
            self.pending.pending_load_hundredths(
                now,
                client.user,
                candidate.id,
                Some(candidate.cores),
                remote_pending_job_count,
            )
        };

        let Some(id) = burst::choose(candidates, pending) else {
            return Reply::Refused("no candidates".to_owned());
        };

        // Each process may record placements only once a second. Record this one under a second process id, the alias,
        // so that the client can still report a different host.
        match self.record_job_placements(now, client.alias(), &[Placement { id, count: 1 }]) {
            Reply::Placed => Reply::PlacedOn(id),
            refusal => refusal,
        }
    }

    fn handle_reservation_request(
        &mut self,
        now: Timestamp,
        client: ClientProcess,
        operation: ReservationOperation,
    ) -> Reply {
        if now.since(self.reservation_window_start) >= RESERVATION_RATE_WINDOW {
            self.reservation_window_start = now;
            self.reservation_request_counts = BTreeMap::new();
        }

        // Requests of *holders*, the processes that keep a running job's reservation, are counted separately. A user's
        // waiting jobs therefore cannot lock out the running ones.
        let is_from_holder =
            matches!(operation, ReservationOperation::Release(_) | ReservationOperation::Queue(QueueRequest::Hold(..)));
        let request_count = self.reservation_request_counts.entry((client.user, is_from_holder)).or_default();
        *request_count += 1;
        if *request_count > RESERVATION_REQUESTS_MAX {
            return Reply::Refused("too many reservation requests per second".to_owned());
        }

        self.reservations.call_core_thread(client, operation)
    }

    /// Accepts facts from a helper. Root and the daemon's user may submit any; the facts.d user only custom facts and
    /// checks.
    fn handle_submitted_facts(&mut self, user: UserId, facts: OptionalFacts) -> Reply {
        // The facts show which helper sent them: the one that runs `facts.d` and the checks, or the GPU sensor.
        let is_from_programs =
            facts.iter().any(|(number, _)| permitted_fact_kind(FactSource::Programs, number).is_some());
        let source = if is_from_programs { FactSource::Programs } else { FactSource::Sensor };
        let is_allowed = [self.info.daemon_user, UserId(0)].contains(&user)
            || is_from_programs && self.info.fact_program_user == Some(user);
        if !is_allowed {
            return Reply::Refused("only this host's own sensors may submit metrics".to_owned());
        }

        // A message replaces its helper's earlier facts. Ignore an empty one, whose helper is unknown.
        if facts.iter().len() > 0 {
            if source == FactSource::Sensor {
                self.gpu_ids = GpuId::from_sensor_facts(&facts);
            }
            let _ = self.core_commands.send(CoreCommand::ExternalFacts(source, facts));
        }
        Reply::Ack
    }

    /// The processes on the GPUs, with the uid of other users' processes withheld. The drivers show the process ids to
    /// every local user, but `/proc` may hide their owners. An unidentified user gets an empty list.
    fn list_gpu_processes(&self, now: Timestamp, user: UserId) -> Vec<GpuProcess> {
        if user == UserId::UNKNOWN {
            return Vec::new();
        }
        let mut processes = self.gpu_processes.clone();
        for process in processes.iter_mut().filter(|process| UserId(process.uid) != user) {
            process.uid = UserId::UNKNOWN.0;
        }
        if now.since(self.gpu_processes_received_at) > GPU_PROCESS_SIZE_LIFETIME {
            processes.iter_mut().for_each(|process| process.memory_mib = None);
        }
        processes
    }

    fn handle_submitted_gpu_processes(
        &mut self,
        now: Timestamp,
        client: ClientProcess,
        processes: Vec<GpuProcess>,
    ) -> Reply {
        if ![self.info.daemon_user, UserId(0)].contains(&client.user) {
            return Reply::Refused("only this host's own sensors may submit GPU processes".to_owned());
        }

        let operation = ReservationOperation::RecordGpuProcesses(processes.clone());
        self.gpu_processes = match self.reservations.call_core_thread(client, operation) {
            Reply::GpuProcesses(marked) => marked,
            // Without the ledger's answer, any of them may have come first.
            _ => processes.into_iter().map(|process| GpuProcess { came_first: true, ..process }).collect(),
        };
        self.gpu_processes_received_at = now;
        Reply::Ack
    }

    /// Drains or undrains this host. Requires the Unix socket, where the client's identity is reliable.
    fn drain(&self, client: ClientProcess, is_admin: bool, order: Option<DrainOrder>) -> Reply {
        if !is_admin && (![self.info.daemon_user, UserId(0)].contains(&client.user) || !client.is_on_unix_socket()) {
            return Reply::Refused(NEEDS_PRIVILEGE_MESSAGE.to_owned());
        }

        // The change takes effect even if it cannot be saved.
        let drain_record = order.map(DrainRecord::new);
        let write_result = drain::write(&self.info.drain_path, drain_record.as_ref());
        let _ = self.core_commands.send(CoreCommand::DrainChanged(drain_record));
        match write_result {
            Ok(()) => Reply::Ack,
            Err(error) => Reply::Refused(format!("{DRAIN_NOT_SAVED_MESSAGE}: {error}")),
        }
    }

    fn status(&mut self, now: Timestamp) -> DaemonStatus {
        let snapshot = self.snapshots.current();
        let Snapshot { summary, traffic, .. } = snapshot;
        // Until the daemon has an address to advertise, report its name from startup and the address 0.0.0.0.
        let local_row = if snapshot.no_address_reason.is_none() { snapshot.row(snapshot.local_id) } else { None };

        DaemonStatus {
            name: local_row.map_or_else(|| self.info.name.clone(), |row| row.card.name.clone()),
            software: env!("CARGO_PKG_VERSION").into(),
            pid: std::process::id(),
            up_seconds: now.since(self.info.started_at).as_secs(),
            network: self.info.network.clone(),
            keyed: snapshot.has_cluster_key,
            interval_hundredths: to_centiseconds_u32(self.info.interval),
            port: self.info.port,
            address: local_row.map_or(std::net::Ipv4Addr::UNSPECIFIED.into(), |row| row.card.endpoint.address),
            hosts: summary.hosts,
            last_heard_hundredths: summary.last_heard.map(to_centiseconds),
            isolated: snapshot.is_isolated(),
            twin: summary.has_duplicate_id,
            lacking_first_key: summary.members_without_preferred_key,
            datagrams_in: traffic.datagrams_in,
            datagrams_out: traffic.datagrams_out,
            bytes_in: traffic.bytes_in,
            bytes_out: traffic.bytes_out,
            kernel_drops: snapshot.kernel_dropped_datagrams,
            send_errors: traffic.send_errors,
            rejects: snapshot
                .rejected_datagram_counts
                .iter()
                .cloned()
                .chain(count_undecodable_facts(&snapshot.rows))
                .collect(),
            core_moved_hundredths: to_centiseconds(self.shared.time_since_core_loop(now)),
            hanging: self.shared.stalls.stalled_calls(now),
            log_lines_dropped: self.shared.log.dropped_line_count(),
            waits_for: snapshot.no_address_reason.clone(),
            silent_family: snapshot.unresponsive_ip_family.map(|family| family.as_str().to_owned()),
        }
    }

    /// The configuration in use, and the results of the current or latest reachability probe.
    fn diagnostics(&mut self) -> Result<Checkup, CoreThreadBusyError> {
        let snapshot = self.snapshots.run_connectivity_test()?;
        let NetworkDiagnostics { connectivity_test, gossip_intervals_in_use: intervals } =
            snapshot.network_diagnostics.clone().ok_or(CoreThreadBusyError)?;

        let to_peer_finding = |(id, reach): (NodeId, Reachability)| {
            let metadata = &snapshot.row(id)?.card;
            Some(PeerFinding { name: metadata.name.clone(), address: metadata.endpoint.address, reach })
        };
        let to_interval_in_use = |(hundredths, (hosts, example))| IntervalInUse { hundredths, hosts, example };
        let ConfigFilesInUse {
            private,
            settings,
            seed_file,
            valid_ips,
            key,
            overridden_properties: configured_properties,
        } = ConfigFilesInUse::clone(&snapshot.config_files);
        let seeds = self.shared.seeds().iter().map(|line| diagnose_seed(line, &connectivity_test)).collect();

        Ok(Checkup {
            private,
            settings,
            machines: seed_file,
            valid_ips,
            key,
            proc_root: self.info.proc_root.as_os_str().as_bytes().into(),
            bound: self.info.bound_address,
            intervals: intervals.into_iter().take(DISTINCT_GOSSIP_INTERVALS_MAX).map(to_interval_in_use).collect(),
            examined_hundredths: connectivity_test.age_hundredths,
            is_over: connectivity_test.is_over,
            peers: connectivity_test.peers.into_iter().filter_map(to_peer_finding).collect(),
            seeds,
            given: configured_properties,
        })
    }
}

/// The probe result for a line of machines.txt. One responding address is enough.
fn diagnose_seed(line: &ResolvedSeedEntry, connectivity_test: &ConnectivityTest) -> SeedFinding {
    let find_probe_result = |address: &SocketAddr| connectivity_test.seeds.iter().find(|(probed, _)| probed == address);
    let address_states = line
        .addresses
        .iter()
        .map(|address| find_probe_result(address).map_or(SeedState::NotAsked, |(_, state)| *state));
    // `SeedState` is ordered from best to worst, so the minimum is the best result among the addresses.
    let state = if line.is_local { SeedState::Own } else { address_states.min().unwrap_or(SeedState::Unresolved) };
    SeedFinding { machine: line.host.to_string(), state }
}

fn cached_table_if_fresh(now: Timestamp, cached: Option<&(Timestamp, SharedReply)>) -> Option<SharedReply> {
    cached.filter(|(created_at, _)| now.since(*created_at) < TABLE_CACHE_AGE_MAX).map(|(_, table)| Arc::clone(table))
}

fn to_centiseconds(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis() / 10).unwrap_or(u64::MAX)
}

fn to_centiseconds_u32(interval: Duration) -> u32 {
    u32::try_from(to_centiseconds(interval)).unwrap_or(u32::MAX)
}

/// Counts the facts in the table that cannot be decoded, and names one sender.
fn count_undecodable_facts(rows: &[Arc<Row>]) -> Option<RejectCount> {
    let counts = rows.iter().map(|row| (facts::unreadable_fact_count(row), row.card.endpoint.address));
    let (count, last_sender) = counts
        .filter(|(count, _)| *count > 0)
        .fold((0, None), |(sum, _), (count, address)| (sum + u64::from(count), Some(address)));
    (count > 0).then(|| RejectCount { reason: "unreadable_fact".to_owned(), count, last_sender })
}
