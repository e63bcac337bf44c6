//! The core thread, which owns the gossip sockets, the membership (the state machine of the protocols between daemons)
//! and their timers.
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

use super::clients::snapshot::{NetworkDiagnostics, Snapshot, SnapshotRequest};
use super::command::{CoreCommand, ReloadedConfig, ResolvedSeeds};
use super::files::ConfigFilesInUse;
use super::gpu_locks::GpuLocks;
use super::last_rows::LastRows;
use super::log::{self, RejectedDatagramLogger};
use super::net::address::AddressTracker;
use super::net::job_list::{JobListService, LocalUserContext};
use super::net::seeds::ResolverRequest;
use super::net::transport::Transport;
use super::notify;
use super::reload::ReloadState;
use super::reservations::{self, ReservationService};
use super::sensors::Sensors;
use super::sensors::consumers::ConsumerTracker;
use super::sensors::external::ExternalFacts;
use super::sensors::health::HealthState;
use super::sensors::sshd::SshdCheck;
use super::sensors::warnings::Warnings;
use super::shared::SharedState;
use super::startup;
use super::store::drain::DrainRecord;
use super::store::history_feed::{HistorySample, HistorySampleSender};
use super::waker::{Waker, WakingSender};
use crate::cluster::gossip::NodeInput;
use crate::config::{DaemonConfigSources, DaemonSettings};
use crate::facts::{self, FactSource, HostFacts, UserPresence};
use crate::model::gpu_id::GpuId;
use crate::model::gpu_share::ShareableGpu;
use crate::model::{Destination, Message, OptionalFacts, Row, Timestamp};
use crate::os::clock::{self, ClockJumpDetector};
use crate::os::net::addresses;
use crate::os::net::sockets::ReceiveBuffer;
use crate::os::poller::Poller;
use crate::scheduler::placement::advertised::RecentPlacements;
use crate::scheduler::placement::pending::AdvertisedJobs;

/// Longest poll. Kernel timers stop during suspend, so this bounds the delay of the first report after a resume.
/// It also bounds the delay of a history sample.
const POLL_TIMEOUT_MAX: Duration = Duration::from_secs(1);

/// Bounds on the time between address scans. There are two per gossip interval, because a new address normally needs
/// two scans that agree.
const ADDRESS_SCAN_INTERVAL_MIN: Duration = Duration::from_secs(1);
const ADDRESS_SCAN_INTERVAL_MAX: Duration = Duration::from_secs(5);

const REJECTION_LOG_INTERVAL: Duration = Duration::from_secs(60);

/// Minimum time between reloads, however often SIGHUP arrives.
const RELOAD_INTERVAL_MIN: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(super) struct CoreThread {
    pub transport: Transport,
    pub shared: Arc<SharedState>,
    pub waker: Arc<Waker>,
    pub commands: Receiver<CoreCommand>,
    pub snapshot_requests: Receiver<SnapshotRequest>,
    pub snapshot_replies: Sender<Snapshot>,
    /// The rows of the last snapshot, reused if unchanged.
    pub rows: Vec<Arc<Row>>,
    /// The last row of each down host, so that clients can still show its final metrics.
    pub last_rows: LastRows,
    /// `None` if history is disabled.
    pub history: Option<HistorySampleSender>,
    pub reload_requested: Arc<AtomicBool>,
    pub resolver: Sender<ResolverRequest>,
    /// Where the settings are reloaded from.
    pub source: DaemonConfigSources,
    pub settings: DaemonSettings,
    pub files: Arc<ConfigFilesInUse>,
    pub address_tracker: AddressTracker,
    pub sensors: Sensors,
    pub reservations: ReservationService,
    pub gpu_locks: GpuLocks,
    /// Facts from helper processes.
    pub external_facts: ExternalFacts,
    /// The manual drain, if any.
    pub drain_record: Option<DrainRecord>,
    /// The drain state caused by health checks.
    pub health: HealthState,
    pub sshd_check: SshdCheck,
    pub warnings: Warnings,
    pub consumers: ConsumerTracker,
    /// Jobs that local clients placed recently.
    pub recent_placements: RecentPlacements,
    /// Number of facts that do not fit in the host metadata.
    pub omitted_fact_count: usize,
    /// Lets worker threads report back to the core.
    pub command_sender: WakingSender<CoreCommand>,
    /// Set by the client thread on every iteration, for the watchdog.
    pub client_thread_heartbeat: Arc<AtomicBool>,
}

impl CoreThread {
    /// Watches the gossip sockets, followed by the waker.
    pub fn create_poller(&self) -> std::io::Result<Poller> {
        let descriptors: Vec<BorrowedFd<'_>> =
            self.transport.sockets.descriptors().chain([self.waker.as_fd()]).collect();
        Poller::new(&descriptors)
    }

    /// Runs until [`CoreCommand::Stop`]. Each pass waits for input or a timer, and then handles, in this order:
    ///
    /// - datagrams from other daemons
    /// - commands from other threads
    /// - periodic work, reservations, job listings and metrics
    /// - requests for a snapshot, which therefore includes all of these changes
    pub fn run(mut self, mut poller: Poller) {
        let mut buffer = ReceiveBuffer::default();
        let mut housekeeping = HousekeepingSchedule::new(clock::now(), self.settings.interval.get());
        let waker_index = self.transport.sockets.descriptors().count();
        let mut job_lists = JobListService::new(clock::now());

        loop {
            let ready = poller.wait(self.poll_timeout(&housekeeping, &job_lists));
            let is_woken = ready.has_input(waker_index);
            let has_errors = ready.has_errors;
            if is_woken {
                self.waker.clear();
            }
            self.shared.record_core_loop_iteration(self.cannot_reach_peers());

            // If a seed host turns out to listen only on loopback, advertise a loopback address too. Do so before
            // reading the seed's first reply, so that the seed never learns the earlier address.
            if self.transport.has_no_peer_contact() && self.address_tracker.follow_seed_to_loopback() {
                self.update_advertised_address(clock::now(), &mut housekeeping);
            }

            if has_errors {
                self.transport.receive_socket_errors(&mut buffer);
            }
            self.update_gpu_locks();
            // After an error, read every socket, because an error that is not in the error queue is cleared only by a
            // read.
            self.transport.receive_datagrams_and_run_timers(&mut buffer, |index| has_errors || ready.has_input(index));

            while is_woken && let Ok(command) = self.commands.try_recv() {
                match command {
                    CoreCommand::ReloadFinished(result) => self.finish_reload(&mut housekeeping, result),
                    CoreCommand::ExternalFacts(source, facts) => self.record_external_facts(source, &facts),
                    CoreCommand::Reservation(call) => {
                        self.reservations.handle_reservation_call(&mut self.transport, call)
                    }
                    CoreCommand::ListJobs(mut call) => {
                        if let Some(user) = call.user {
                            // If the request lacks the user's name, take it from the cache. Ask the cache in any case,
                            // so that it learns the name before the name service fails.
                            let cached =
                                self.reservations.user_name(user).unwrap_or_else(|| format!("user {}", user.0));
                            call.viewer.name.get_or_insert(cached);
                        }
                        let (transport, mut users) = self.transport_and_user_context();
                        job_lists.start(&transport.membership, call, &mut users);
                    }
                    CoreCommand::DrainChanged(drain_record) => {
                        self.drain_record = drain_record;
                        self.transport.handle_input(NodeInput::LocalStateChanged);
                    }
                    CoreCommand::Placed(user, placements) => {
                        // Start caching the user's name, which a job listing may need. A job that reserves nothing
                        // sends no reservation request that would do so.
                        self.reservations.user_name(user);
                        self.record_placements(placements);
                    }
                    CoreCommand::Backfill(messages) => {
                        for (target, message) in messages {
                            self.transport.membership.send(Destination::Member(target), Message::Past(message));
                        }
                        self.transport.run_membership_actions();
                    }
                    CoreCommand::Seeds(seeds) => self.set_seeds(seeds),
                    CoreCommand::Stop => {
                        // Record a last sample. Otherwise the history would later show a peer that has left since the
                        // previous sample as dead.
                        self.send_history_sample(clock::now());
                        return self.transport.handle_input(NodeInput::Leave);
                    }
                }
            }

            self.run_housekeeping(&mut housekeeping);
            self.reservations.run(&mut self.transport);
            self.update_gpu_locks();
            let (transport, mut users) = self.transport_and_user_context();
            job_lists.run(transport, &mut users);
            if self.recent_placements.expire(clock::now()) {
                self.transport.handle_input(NodeInput::LocalStateChanged);
            }
            self.poll_sensors();

            while is_woken && let Ok(request) = self.snapshot_requests.try_recv() {
                self.send_snapshot(request);
            }
        }
    }

    fn record_placements(&mut self, placements: AdvertisedJobs) {
        if self.recent_placements.record(clock::now(), &placements) {
            self.transport.handle_input(NodeInput::LocalStateChanged);
        }
    }

    fn set_seeds(&mut self, seeds: ResolvedSeeds) {
        self.address_tracker.set_seeds(seeds);
        if self.address_tracker.no_address_reason().is_none() {
            self.transport.handle_input(NodeInput::Seeds(self.address_tracker.seeds().addresses.clone()));
        }
        self.transport.is_address_scan_due = true;
    }

    fn transport_and_user_context(&mut self) -> (&mut Transport, LocalUserContext<'_>) {
        let sharing = self.settings.user_sharing;
        let gpu_locks = &mut self.gpu_locks;
        let helper_facts = &mut self.external_facts;
        (&mut self.transport, LocalUserContext { sharing, gpu_locks, helper_facts, sensors: &self.sensors })
    }

    /// The time until the next timer that needs a wake-up of its own.
    fn poll_timeout(&self, housekeeping: &HousekeepingSchedule, job_lists: &JobListService) -> PollTimeout {
        let now = clock::now();
        let is_reload_requested = self.reload_requested.load(Ordering::Relaxed);
        let deadlines = [
            Some(housekeeping.next_address_scan_time),
            self.reservations.deadline(&self.transport),
            self.gpu_locks.deadline(&self.transport),
            job_lists.deadline(),
            is_reload_requested.then_some(housekeeping.next_reload_time),
            // Ignore an overdue watchdog notification. It waits for the client thread's heartbeat, and its deadline
            // would make this loop spin.
            Some(housekeeping.next_watchdog_time).filter(|due| *due > now),
        ];

        let times_until_deadlines = deadlines.into_iter().flatten().map(|deadline| deadline.since(now));
        let max_wait =
            times_until_deadlines.chain(self.sensors.next_timeout(now)).fold(POLL_TIMEOUT_MAX, Duration::min);
        // Round up, or the poll returns just before the deadline.
        let millis = self.transport.next_timeout(now, max_wait).as_micros().div_ceil(1_000);
        PollTimeout::from(u16::try_from(millis).unwrap_or(u16::MAX))
    }

    /// Updates the locks that keep other peermon networks on this machine from reserving the same GPUs. The loop calls
    /// it before the ledger answers requests, to learn what those networks hold, and afterwards, to lock new grants.
    fn update_gpu_locks(&mut self) {
        let sharing = self.settings.user_sharing;
        self.gpu_locks.update(&mut self.transport, sharing.publishes_user_count && sharing.publishes_user_names);
    }

    /// Starts a sample if one is due, and publishes a finished one.
    fn poll_sensors(&mut self) {
        if self.consumers.collect(clock::now()) {
            self.transport.handle_input(NodeInput::LocalStateChanged);
        }

        // The first sample was already taken at startup. Publishing it can make another one due, hence the loop.
        while std::mem::take(&mut self.transport.is_sample_due) {
            match self.sensors.take_initial_sample() {
                Some(sample) => self.publish_sample(sample),
                None => self.sensors.request_sample(),
            }
        }
        if let Some(sample) = self.sensors.take_sample(clock::now()) {
            self.publish_sample(sample);
        }
    }

    fn publish_sample(&mut self, sample: HostFacts) {
        let sharing = self.settings.user_sharing;
        if let Some(busy_cpu_hundredths) = self.sensors.busy_cpu_hundredths() {
            self.consumers.measure_if_due(clock::now(), &sample, busy_cpu_hundredths, sharing);
        }

        let mut sample = self.complete_sample(sample);
        let metadata_len_max = self.fit_metadata(&mut sample);
        facts::add_warnings(self.warnings.current(), &mut sample, metadata_len_max);
        if let Some(consumers) = self.consumers.to_publish(sharing) {
            consumers.add_to_facts(&mut sample, metadata_len_max);
        }
        reservations::update_ledger(&mut self.transport, &self.settings, &sample);
        self.transport.publish_local_sample(&sample);
    }

    /// Stores the metrics that a helper process submitted. The ledger of reservations gets a GPU sample at once,
    /// without waiting for the next report.
    fn record_external_facts(&mut self, source: FactSource, facts: &OptionalFacts) {
        let now = clock::now();
        self.external_facts.replace_facts_from_source(now, source, facts);
        if source == FactSource::Sensor {
            self.gpu_locks.set_gpu_ids(GpuId::from_sensor_facts(facts));
            self.update_gpu_locks();
            let mut gpu_sample = HostFacts::default();
            self.external_facts.add_to_facts(now, &mut gpu_sample);
            self.transport.membership.handle_gpu_sample(now, &gpu_sample, ShareableGpu::from_sensor_facts(facts));
        }
    }

    fn send_snapshot(&mut self, request: SnapshotRequest) {
        if request == SnapshotRequest::ConnectivityProbe {
            self.transport.handle_input(NodeInput::StartConnectivityTest);
        }
        let snapshot = self.snapshot(request);
        // The requester may have timed out.
        let _ = self.snapshot_replies.try_send(snapshot);
    }

    /// The rows of all hosts that have an address.
    fn current_rows(&mut self, now: Timestamp) -> Vec<Arc<Row>> {
        self.rows = self.transport.membership.node().host_table_rows(now, &self.rows);
        self.rows.retain(|row| !row.card.endpoint.address.is_unspecified());
        self.last_rows.update(now, &self.rows);
        self.rows.clone()
    }

    /// Copies the state that clients can see.
    pub fn snapshot(&mut self, request: SnapshotRequest) -> Snapshot {
        let now = clock::now();
        let rows = self.current_rows(now);
        let node = self.transport.membership.node();
        let session = self.transport.membership.session();
        let network_diagnostics = || NetworkDiagnostics {
            connectivity_test: node.connectivity_test_results(now).unwrap_or_default(),
            gossip_intervals_in_use: node.report_intervals_in_use(),
        };

        Snapshot {
            taken_at: now,
            request,
            local_id: node.id(),
            rows,
            down_rows: self.last_rows.down_rows(),
            death_rows: self.last_rows.death_rows(),
            summary: node.summary(now),
            has_cluster_key: session.uses_cluster_key(),
            rejected_datagram_counts: session.reject_counts(),
            no_address_reason: self.address_tracker.no_address_reason().map(ToString::to_string),
            unresponsive_ip_family: self.address_tracker.unresponsive_ip_family(),
            traffic: self.transport.traffic,
            kernel_dropped_datagrams: self.transport.sockets.kernel_drops(),
            config_files: Arc::clone(&self.files),
            network_diagnostics: (request == SnapshotRequest::ConnectivityProbe).then(network_diagnostics),
        }
    }

    fn run_housekeeping(&mut self, housekeeping: &mut HousekeepingSchedule) {
        let now = clock::now();
        if housekeeping.next_reload_time <= now && self.reload_requested.swap(false, Ordering::Relaxed) {
            housekeeping.next_reload_time = now.after(RELOAD_INTERVAL_MIN);
            notify::notify_reloading();
            if !housekeeping.reload.start(now, &self.source, &self.settings, &self.shared.stalls, &self.command_sender)
            {
                // Retry when the running reload has finished.
                self.reload_requested.store(true, Ordering::Relaxed);
            }
        }
        if housekeeping.reload.mark_overdue_if_timed_out(now) {
            error!("reload is blocked reading a file; peermon status shows which");
            notify::notify_ready();
        }

        if housekeeping.clock_jump_detector.has_jumped() {
            info!("the wall clock jumped, possibly after a suspend or restore; rejoining the network");
            self.transport.handle_input(NodeInput::ClockJumped { unix_seconds: clock::wall_seconds() });
        }

        if std::mem::take(&mut self.transport.is_address_scan_due) || housekeeping.earliest_address_scan_time <= now {
            self.update_host_name();
            self.update_advertised_address(now, housekeeping);
            let interval = self.address_tracker.scan_interval(now, housekeeping.address_scan_interval);
            housekeeping.earliest_address_scan_time = now.after(interval - interval / 4);
            housekeeping.next_address_scan_time = now.after(interval);
        }

        if self.history.as_ref().is_some_and(|feed| feed.next_sample_time <= now) {
            self.send_history_sample(now);
        }

        if housekeeping.next_rejection_log_time <= now {
            housekeeping.next_rejection_log_time = now.after(REJECTION_LOG_INTERVAL);
            let rejects = self.transport.membership.session().reject_counts();
            housekeeping.summary.log_new_rejections(rejects);
            let suppressed_line_count = self.transport.log_rate_limiter.reset();
            log::log_suppressed_line_count(suppressed_line_count);
        }

        // Notify systemd only if the client thread has run since the last time, so that a hang of either thread counts.
        if let Some(interval) = housekeeping.watchdog_interval
            && housekeeping.next_watchdog_time <= now
            && self.client_thread_heartbeat.swap(false, Ordering::Relaxed)
        {
            housekeeping.next_watchdog_time = now.after(interval);
            notify::ping_watchdog();
        }
    }

    fn send_history_sample(&mut self, now: Timestamp) {
        // Skip the sample until this host's first reading is published, because its row still lacks its drain and its
        // problems.
        if self.sensors.holds_initial_sample() {
            return;
        }

        let Some(mut feed) = self.history.take() else { return };
        let summary = self.transport.membership.node().summary(now);
        feed.send(HistorySample {
            silence: summary.last_heard.unwrap_or_default(),
            is_isolated: summary.isolated || self.address_tracker.no_address_reason().is_some(),
            since_long_stall: summary.since_long_stall,
            oom_kills: feed.oom_kills.count,
            taken_at: now,
            local_id: self.transport.membership.node().id(),
            rows: self.current_rows(now),
        });
        self.history = Some(feed);
    }

    /// Whether the seed names should be resolved frequently, because this host cannot reach its peers.
    fn cannot_reach_peers(&self) -> bool {
        self.transport.has_no_peer_contact() || self.address_tracker.is_address_lost()
    }

    /// Wakes the resolver. The shared flag is updated first: the resolver reads it to decide whether to retry within a
    /// second or after five minutes.
    fn resolve_seeds(&self) {
        self.shared.record_core_loop_iteration(self.cannot_reach_peers());
        let _ = self.resolver.send(ResolverRequest::ResolveNow);
    }

    /// Starts advertising an address once a usable one exists, and follows address changes.
    fn update_advertised_address(&mut self, now: Timestamp, housekeeping: &mut HousekeepingSchedule) {
        let had_no_address = self.address_tracker.no_address_reason().is_some();
        let was_address_lost = self.address_tracker.is_address_lost();
        let previous_address = self.address_tracker.identity().endpoint.address;

        let new_identity = self.address_tracker.rescan_addresses(
            now,
            now.since(housekeeping.started_at),
            &self.transport.peer_activity(),
        );
        let no_address_reason = self.address_tracker.no_address_reason();
        if let Some(identity) = new_identity {
            let address = identity.endpoint.address;
            let address_changed = address != previous_address;
            if address_changed {
                self.transport.record_address_change();
            }
            self.transport.handle_input(NodeInput::AddressChanged(identity));

            if no_address_reason.is_none() && (address_changed || had_no_address) {
                match self.address_tracker.unresponsive_ip_family() {
                    Some(family) => info!("this host's address is now {address}: no replies over {family}"),
                    None => info!("this host's address is now {address}"),
                }
                if !self.address_tracker.allowlist_uses_interfaces() {
                    self.address_tracker.warn_if_not_in_valid_ips(&self.settings.valid_ips);
                }
            }

            if self.address_tracker.allowlist_uses_interfaces() {
                // The `interfaces` entry of valid_ips now means other subnets.
                self.reload_requested.store(true, Ordering::Relaxed);
            }
            if address_changed {
                // The peers may have been renumbered too.
                self.resolve_seeds();
            }
        }

        if self.address_tracker.is_address_lost() && !was_address_lost {
            // The seed names may resolve to new addresses.
            self.transport.record_address_change();
            self.resolve_seeds();
        }

        // A host without an address does not gossip. It contacts the seeds as soon as it has one.
        self.transport.membership.set_messaging_disabled(no_address_reason.is_some());
        self.transport.membership.avoid_address_family(now, self.address_tracker.unresponsive_ip_family());
        if had_no_address && no_address_reason.is_none() {
            self.transport.handle_input(NodeInput::Seeds(self.address_tracker.seeds().addresses.clone()));
        }

        // When contact with all peers is lost, resolve the seeds again, because they may have moved.
        let has_no_peers = no_address_reason.is_none() && self.transport.has_no_peer_contact();
        if has_no_peers && !housekeeping.had_no_peers {
            self.resolve_seeds();
        }
        housekeeping.had_no_peers = has_no_peers;
    }

    /// Applies the settings for users, cores and memory.
    fn apply_configured_overrides(&self, sample: &mut HostFacts) {
        let DaemonSettings { cores, memory_override_mib: memory, user_sharing: user_settings, .. } = &self.settings;
        UserPresence::apply_privacy_settings(
            sample,
            user_settings.publishes_user_count,
            user_settings.publishes_user_names,
            user_settings.console,
        );

        sample.cores = cores.or(sample.cores);
        if let Some(total) = memory {
            sample.memory_total_mib = Some(*total);
            sample.load.memory_available_mib = sample.load.memory_available_mib.map(|available| available.min(*total));
        }
    }

    /// Adds external facts, drains and placements to a sample, and updates the warnings and health checks from it.
    fn complete_sample(&mut self, mut sample: HostFacts) -> HostFacts {
        self.apply_configured_overrides(&mut sample);

        let user_settings = self.settings.user_sharing;
        self.external_facts.add_to_facts(clock::now(), &mut sample);
        facts::Gpus::redact_user_data(
            &mut sample,
            user_settings.publishes_user_count,
            user_settings.publishes_user_names,
        );
        if let Some(drain_record) = &self.drain_record {
            drain_record.add_to_facts(&mut sample);
        }

        self.update_warnings(&sample);
        if self.is_sshd_missing() {
            facts::mark_sshd_missing(&mut sample);
        }
        let now = clock::now();
        // A failing check drains this host only while few others are drained by theirs, so that a common fault cannot
        // drain the whole lab.
        let member = &self.transport.membership;
        self.health.drain_if_check_failing(now, self.settings.interval.get(), &mut sample, || {
            facts::may_drain_local_host(member.node().id(), &member.hosts(now))
        });

        self.recent_placements.add_to_facts(now, &mut sample);
        self.settings.scheduling.add_to_facts(&mut sample);
        sample
    }

    /// Omits the labels and facts for which the host metadata has no room. Returns the room for facts, in bytes.
    fn fit_metadata(&mut self, sample: &mut HostFacts) -> usize {
        let (configured, _) = HostFacts::decode(None, &self.address_tracker.identity().encoded_metadata);
        let (omitted_labels, metadata_len_max) =
            sample.labels_to_omit(&configured.labels, self.address_tracker.metadata_bytes_available());
        if self.transport.membership.omit_labels(&omitted_labels) {
            for label in omitted_labels {
                warn!("host metadata is too large, so the label {label} is omitted; use fewer or shorter labels");
            }
        }

        let omitted_fact_count = sample.trim_metadata(metadata_len_max);
        if std::mem::replace(&mut self.omitted_fact_count, omitted_fact_count) < omitted_fact_count {
            warn!("host metadata is too large, so {omitted_fact_count} facts are omitted; use fewer or shorter labels");
        }
        metadata_len_max
    }

    /// Runs the default sshd check, unless this host accepts no work.
    fn is_sshd_missing(&mut self) -> bool {
        if !self.settings.has_default_sshd_check || self.settings.is_monitor_only {
            return false;
        }
        let Some(reading) = self.sensors.sshd() else { return false };

        let node = self.transport.membership.node();
        self.sshd_check.is_failing(&reading, self.address_tracker.identity().endpoint.address, || {
            node.peer_addresses(usize::MAX).iter().any(|peer| !addresses::is_local(peer.ip()))
        })
    }

    fn update_warnings(&mut self, sample: &HostFacts) {
        let now = clock::now();
        if self.warnings.is_update_due(now) {
            let mut symptoms = self.sensors.symptoms(now);
            // The history stores the kernel's count of kills, which also reveals those from before this daemon started.
            if let Some(feed) = &mut self.history {
                symptoms.last_oom_kill_at =
                    symptoms.last_oom_kill_at.or(feed.oom_kills.update(now, symptoms.oom_kills));
            }
            self.warnings.update(now, sample, &symptoms, self.settings.disk_warning_percent);
        }
    }

    /// Follows changes of the host name, which DHCP may set after startup. A configured name takes precedence.
    fn update_host_name(&mut self) {
        match startup::host_name(&self.settings) {
            Ok(name) => {
                if let Some(identity) = self.address_tracker.set_name(name) {
                    info!("this host's name is now {}", identity.name);
                    self.transport.handle_input(NodeInput::AddressChanged(identity));
                }
            }
            Err(error) => debug!("{error}"),
        }
    }

    /// Applies a finished reload. After an error, the configuration stays unchanged.
    fn finish_reload(&mut self, housekeeping: &mut HousekeepingSchedule, result: Result<Box<ReloadedConfig>, String>) {
        housekeeping.reload = ReloadState::Idle;
        match result.and_then(|config| self.apply_config(*config)) {
            Ok(()) => info!("reloaded: seed hosts, allowed addresses, key, labels and name"),
            Err(error) => error!("reload failed, keeping the current configuration: {error}"),
        }
        notify::notify_ready();
    }

    fn apply_config(&mut self, config: ReloadedConfig) -> Result<(), String> {
        let ReloadedConfig { settings, seeds, allowed_networks, keyring } = config;
        if !keyring.has_secret_key() && self.transport.membership.session().uses_cluster_key() {
            let key = settings.key.path().display();
            return Err(format!("the key file {key} is missing; to run without a key, restart the daemon"));
        }

        self.address_tracker
            .set_labels(settings.labels.clone(), keyring.key_ids())
            .map_err(|error| error.to_string())?;
        self.address_tracker.set_allowed_networks(allowed_networks.clone());
        self.address_tracker.warn_if_not_in_valid_ips(&settings.valid_ips);

        let metadata_facts = self.address_tracker.identity().encoded_metadata.clone();
        self.transport.membership.reload(clock::now(), keyring, allowed_networks, metadata_facts);
        self.transport.run_membership_actions();
        // The send fails only if the process is exiting.
        let _ = self.resolver.send(ResolverRequest::SetSeeds(seeds));

        self.files = Arc::new(ConfigFilesInUse::from_settings(&self.source, &settings));
        let hosts_lacking_key = self.transport.membership.node().summary(clock::now()).members_without_preferred_key;
        if hosts_lacking_key > 0 {
            info!("{hosts_lacking_key} hosts do not have this host's first key yet");
        }

        if self.settings.scheduling != settings.scheduling {
            self.transport.handle_input(NodeInput::LocalStateChanged);
        }
        self.settings = settings;
        self.update_host_name();
        Ok(())
    }
}

#[derive(Debug)]
struct HousekeepingSchedule {
    clock_jump_detector: ClockJumpDetector,
    summary: RejectedDatagramLogger,
    watchdog_interval: Option<Duration>,
    started_at: Timestamp,
    /// Whether the previous address scan found this host with an address but no peer contact. It starts as true, so
    /// that startup does not count as a loss of contact.
    had_no_peers: bool,
    address_scan_interval: Duration,
    /// From this time, the address check runs early if the thread is awake anyway.
    earliest_address_scan_time: Timestamp,
    next_address_scan_time: Timestamp,
    next_rejection_log_time: Timestamp,
    reload: ReloadState,
    next_reload_time: Timestamp,
    next_watchdog_time: Timestamp,
}

impl HousekeepingSchedule {
    fn new(now: Timestamp, interval: Duration) -> Self {
        let address_scan_interval = (interval / 2).clamp(ADDRESS_SCAN_INTERVAL_MIN, ADDRESS_SCAN_INTERVAL_MAX);
        Self {
            clock_jump_detector: ClockJumpDetector::start(),
            summary: RejectedDatagramLogger::default(),
            // Notify twice per watchdog timeout.
            watchdog_interval: notify::watchdog_timeout().map(|limit| limit / 2),
            started_at: now,
            had_no_peers: true,
            address_scan_interval,
            earliest_address_scan_time: now,
            next_address_scan_time: now,
            next_rejection_log_time: now.after(REJECTION_LOG_INTERVAL),
            reload: ReloadState::default(),
            next_reload_time: now,
            next_watchdog_time: now,
        }
    }
}
