//! The local host's records: its metadata, periodic and early reports, and refutations.
//!
//! A *report* holds the host's metrics and is published once per interval T, or *early* if a sample in between shows an
//! urgent change. A *refutation* is an immediate report that disproves a peer's suspicion that this host has crashed.
//!
//! A record's version is an *incarnation*, initially the Unix time at startup, and a sequence number. Only a host
//! raises its own version. If it sees a higher one under its id, it supersedes it with a new incarnation. Each report
//! is authenticated by one link of a hash chain that is anchored in the metadata; see `cluster::auth`.

use std::collections::VecDeque;
use std::time::Duration;

use crate::cluster::auth::{HASH_CHAIN_LENGTH, HashChain, SessionKeys, report_mac, sign_metadata, sign_suspicion};
use crate::cluster::rate_limit::TokenBucket;
use crate::model::{
    Age, Body, ChainLink, Departure, Endpoint, HostMetadata, LocalSample, NodeId, OriginProof, Record, RecordKind,
    Report, SeededRng, Suspicion, Timestamp, Version,
};

use super::context::{Effect, Effects, GossipContext};
use super::failure::liveness_report::{LivenessReply, PendingLivenessRequests};
use super::state::incarnation::IncarnationClock;
use super::{Event, Identity};

/// Longest time between samples, so that a job start is detected within seconds.
const SAMPLE_INTERVAL_MAX: Duration = Duration::from_secs(2);

/// With a short T, the longest time between samples as a percentage of T. It leaves one sample between two reports.
const SAMPLE_TO_REPORT_INTERVAL_PERCENT: u32 = 60;

/// Burst limit for early reports, refilled at one per T.
const EARLY_REPORT_BURST_MAX: u32 = 3;

/// Rate limit for refutations and incarnation increases. The burst covers several accusers; the rate stops a forger
/// from forcing continuous broadcasts.
const REFUTATION_BURST_MAX: u32 = 3;
const REFUTATION_REFILL_INTERVAL: Duration = Duration::from_secs(1);

/// This many forced incarnation increases within [`DUPLICATE_ID_WINDOW_IN_INTERVALS`] indicate another host with our id.
const DUPLICATE_ID_THRESHOLD: usize = 3;
const DUPLICATE_ID_WINDOW_IN_INTERVALS: u32 = 10;

/// Minimum window for duplicate detection. Two machines at one address are heard alternately, and the unheard one
/// resumes contact only once it detects isolation.
const DUPLICATE_ID_WINDOW_MIN: Duration = Duration::from_mins(5);

/// Minimum time between session changes, each of which broadcasts a new metadata record.
const SESSION_CHANGE_COOLDOWN: Duration = Duration::from_secs(5);

/// The reason for a sample, in ascending priority.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum SampleReason {
    BetweenReports,
    LivenessRequest,
    Routine,
    /// Also used for any other change that must be broadcast immediately.
    Refutation,
}

/// Identity, versions and publishing timers of the local host.
#[derive(Clone, Debug)]
pub(crate) struct LocalHost {
    id: NodeId,
    keys: SessionKeys,
    /// The hash chain for reports, with its incarnation. `None` if record authentication is off.
    hash_chain: Option<(u64, HashChain)>,
    has_duplicate_id: bool,
    /// See [`LocalHost::set_advertises_isolation`].
    advertises_isolation: bool,
    /// The member that ended our isolation, which is sent the next report directly.
    first_peer_after_isolation: Option<NodeId>,
    identity: Identity,
    /// Version of the latest report.
    version: Version,
    /// Version of the latest metadata record.
    metadata_version: Version,
    /// Contents of the latest report and metadata.
    last_sample: Option<LocalSample>,
    /// The highest reason for which the outstanding sample was requested.
    pending_sample_reason: Option<SampleReason>,
    /// The metadata changed and will be broadcast with the next sample.
    is_metadata_pending: bool,
    next_report_at: Timestamp,
    /// The next sample between reports is taken in this window.
    sample_window_start: Timestamp,
    sample_window_end: Timestamp,
    early_report_rate_limit: TokenBucket,
    refutation_rate_limit: TokenBucket,
    liveness_requests: PendingLivenessRequests,
    /// When a pending refutation may be sent.
    refutation_deadline: Option<Timestamp>,
    incarnation_increase_times: VecDeque<Timestamp>,
    session_changed_at: Timestamp,
    id_changed_at: Option<Timestamp>,
}

impl LocalHost {
    pub fn new(
        now: Timestamp,
        identity: Identity,
        keys: SessionKeys,
        wall_clock_seconds: u64,
        interval: Duration,
    ) -> Self {
        Self {
            id: identity.endpoint.id(),
            keys,
            hash_chain: None,
            has_duplicate_id: false,
            advertises_isolation: false,
            first_peer_after_isolation: None,
            identity,
            version: Version { incarnation: wall_clock_seconds, sequence: 0 },
            metadata_version: Version { incarnation: wall_clock_seconds, sequence: 0 },
            last_sample: None,
            pending_sample_reason: None,
            is_metadata_pending: false,
            next_report_at: now,
            sample_window_start: now,
            sample_window_end: now,
            early_report_rate_limit: TokenBucket::new(now, EARLY_REPORT_BURST_MAX, interval),
            refutation_rate_limit: TokenBucket::new(now, REFUTATION_BURST_MAX, REFUTATION_REFILL_INTERVAL),
            liveness_requests: PendingLivenessRequests::new(now),
            refutation_deadline: None,
            incarnation_increase_times: VecDeque::new(),
            session_changed_at: now,
            id_changed_at: None,
        }
    }

    /// From this time, any tick takes a sample.
    pub fn tick_window_start(&self) -> Timestamp {
        self.sample_window_start
    }

    pub fn deadline(&self) -> Timestamp {
        self.refutation_deadline.into_iter().fold(self.next_report_at.min(self.sample_window_end), Timestamp::min)
    }

    pub fn id(&self) -> NodeId {
        self.id
    }

    pub fn endpoint(&self) -> Endpoint {
        self.identity.endpoint
    }

    pub fn has_duplicate_id(&self) -> bool {
        self.has_duplicate_id
    }

    /// Contents of the latest local report and metadata. `None` before the first sample.
    pub fn last_sample(&self) -> Option<&LocalSample> {
        self.last_sample.as_ref()
    }

    /// The host metadata that comes from the configuration.
    pub fn configured_metadata(&self) -> &Body {
        &self.identity.encoded_metadata
    }

    pub fn preferred_key_id(&self) -> Option<u8> {
        self.identity.key_ids.first().copied()
    }

    /// Requests a sample if one is due.
    pub fn tick(&mut self, cx: &GossipContext, rng: &mut SeededRng, out: &mut Effects) {
        let interval = cx.settings.interval;
        if self.next_report_at <= cx.now {
            // A random first delay desynchronises hosts that start together.
            let delay = match self.last_sample {
                None => rng.duration_below(interval),
                Some(_) => rng.jitter(interval, 5),
            };
            self.next_report_at = cx.now.after(delay);
            self.schedule_sample(cx);
            self.request_sample(SampleReason::Routine, out);
        }

        if self.sample_window_start <= cx.now {
            self.schedule_sample(cx);
            self.request_sample(SampleReason::BetweenReports, out);
        }

        if self.refutation_deadline.is_some_and(|deadline| deadline <= cx.now)
            && self.refutation_rate_limit.try_take(cx.now)
        {
            self.refutation_deadline = None;
            self.request_sample(SampleReason::Refutation, out);
        }

        let window = (interval * DUPLICATE_ID_WINDOW_IN_INTERVALS).max(DUPLICATE_ID_WINDOW_MIN);
        while self.incarnation_increase_times.front().is_some_and(|bumped_at| cx.now.since(*bumped_at) > window) {
            self.incarnation_increase_times.pop_front();
        }
        if self.incarnation_increase_times.is_empty() {
            self.has_duplicate_id = false;
        }
    }

    /// Schedules the next sample between reports: with T = 20 s, any tick from 1.5 s to 2 s from now takes it. If a
    /// report is due by then, the window does not open early, because the report takes a sample anyway.
    fn schedule_sample(&mut self, cx: &GossipContext) {
        let sample_interval = (cx.settings.interval * SAMPLE_TO_REPORT_INTERVAL_PERCENT / 100).min(SAMPLE_INTERVAL_MAX);
        self.sample_window_end = cx.now.after(sample_interval);
        self.sample_window_start = if self.next_report_at <= self.sample_window_end {
            self.sample_window_end
        } else {
            self.sample_window_end.before(sample_interval / 4)
        };
    }

    /// Samples and broadcasts immediately because the local state changed.
    pub fn broadcast_state_change(&mut self, out: &mut Effects) {
        self.request_sample(SampleReason::Refutation, out);
    }

    /// Whether reports mark this host as unavailable because it hears no peer.
    pub fn advertises_isolation(&self) -> bool {
        self.advertises_isolation
    }

    /// Starts or stops marking reports as unavailable, and broadcasts the change. A host that hears no peer cannot tell
    /// whether peers hear it. If they do, its heartbeats prevent any suspicion, yet it cannot answer their requests.
    pub fn set_advertises_isolation(&mut self, advertises_isolation: bool, out: &mut Effects) {
        if std::mem::replace(&mut self.advertises_isolation, advertises_isolation) != advertises_isolation {
            self.broadcast_state_change(out);
        }
    }

    /// Stops marking reports as unavailable, because `member` was heard.
    ///
    /// `member` may have got a marked report in a handshake, so it is sent the next report directly. After a mass
    /// failure, there may be no other host left to forward the broadcast.
    pub fn end_isolation(&mut self, member: NodeId, out: &mut Effects) {
        self.first_peer_after_isolation = Some(member);
        self.set_advertises_isolation(false, out);
    }

    fn request_sample(&mut self, reason: SampleReason, out: &mut Effects) {
        if self.pending_sample_reason.is_none() {
            out.push(Effect::TakeSample);
        }
        self.pending_sample_reason = self.pending_sample_reason.max(Some(reason));
    }

    /// Publishes a completed sample as its reason requires. A sample between reports is dropped unless it is urgent and
    /// the rate limit allows an early report.
    pub fn handle_sample(&mut self, cx: &GossipContext, sample: LocalSample, out: &mut Effects) {
        let is_urgent = sample.is_urgent;
        match self.pending_sample_reason.take() {
            Some(SampleReason::Routine) => {
                // A routine sample can also reveal an urgent change.
                let should_report_early =
                    self.last_sample.is_some() && is_urgent && self.early_report_rate_limit.try_take(cx.now);
                self.publish_sample(cx, sample, out);
                out.push(if should_report_early {
                    Effect::BroadcastLocalRecord(RecordKind::Report)
                } else {
                    Effect::BroadcastRoutineReport
                });
            }
            Some(SampleReason::Refutation) => {
                self.publish_sample(cx, sample, out);
                // A pending metadata broadcast already includes the report.
                if !self.is_metadata_pending {
                    out.push(Effect::BroadcastRefutation);
                }
            }
            Some(SampleReason::LivenessRequest) => self.publish_sample(cx, sample, out),
            Some(SampleReason::BetweenReports) if is_urgent && self.early_report_rate_limit.try_take(cx.now) => {
                self.publish_sample(cx, sample, out);
                // Postpone the routine report only halfway to a full T, so that a cluster-wide job start does not
                // synchronise the hosts. With T = 20 s, one that was due in 4 s is sent in 12 s.
                self.next_report_at = cx.now.after((cx.settings.interval + self.next_report_at.since(cx.now)) / 2);
                out.push(Effect::BroadcastLocalRecord(RecordKind::Report));
            }
            Some(SampleReason::BetweenReports) | None => {}
        }

        // Changed metadata is broadcast together with the report. If another sample has just been requested, as after a
        // change of id, the broadcast waits for that sample.
        let has_current_sample = self.last_sample.is_some() && self.pending_sample_reason.is_none();
        if has_current_sample && std::mem::take(&mut self.is_metadata_pending) {
            out.push(Effect::BroadcastLocalRecord(RecordKind::Card));
        }
    }

    /// Stores a new report, and a new metadata record if the metadata changed.
    fn publish_sample(&mut self, cx: &GossipContext, sample: LocalSample, out: &mut Effects) {
        let is_metadata_changed = sample.outdates_card;
        let is_first_sample = self.last_sample.replace(sample).is_none();
        if is_first_sample || is_metadata_changed {
            self.renew_metadata(cx, out);
            self.is_metadata_pending |= !is_first_sample;
        }
        self.build_report(cx, out);
        out.extend(self.first_peer_after_isolation.take().map(|member| Effect::SendReport(vec![member])));
    }

    /// Builds a report from the latest sample. The version increases even if the metrics are unchanged, because it
    /// signals liveness.
    fn build_report(&mut self, cx: &GossipContext, out: &mut Effects) {
        self.refutation_deadline = None;
        let Some(last_sample) = &self.last_sample else { return };
        let body = last_sample.quick.clone();
        let not_offered = last_sample.not_offered || self.advertises_isolation;

        // A host that has run out of versions can continue only under a new id.
        let Some(version) = self.version.next() else { return self.change_id(cx, out) };
        // A new incarnation or hash chain needs new metadata, anchored just before this report.
        if version.incarnation != self.version.incarnation || self.is_hash_chain_exhausted(version) {
            self.version = Version { sequence: version.sequence - 1, ..version };
            self.renew_metadata(cx, out);
            self.is_metadata_pending = true;
        }
        self.version = version;

        let metadata_sequence = self.metadata_version.sequence;
        let mut report = Report { id: self.id, version, card: metadata_sequence, not_offered, link: None, quick: body };
        let chain_links =
            self.hash_chain.as_ref().and_then(|(_, hash_chain)| hash_chain.hashes_for_sequence(version.sequence));
        report.link = chain_links.map(|(link, next_link)| ChainLink { link, mac: report_mac(&next_link, &report) });
        out.push(Effect::StoreLocalRecord(Record::Report(report)));

        let waiting_peers = self.liveness_requests.take_waiting_peers();
        if !waiting_peers.is_empty() {
            out.push(Effect::SendReport(waiting_peers));
        }
    }

    /// Gives `requester` a current report to forward to a peer that cannot hear us.
    pub fn handle_liveness_request(&mut self, cx: &GossipContext, requester: NodeId, out: &mut Effects) {
        match self.liveness_requests.handle_request(cx, requester) {
            LivenessReply::RateLimited => {}
            LivenessReply::CurrentReport => out.push(Effect::SendReport(vec![requester])),
            LivenessReply::NextReport => self.request_sample(SampleReason::LivenessRequest, out),
        }
    }

    fn is_hash_chain_exhausted(&self, version: Version) -> bool {
        self.hash_chain
            .as_ref()
            .is_some_and(|(_, hash_chain)| hash_chain.hashes_for_sequence(version.sequence).is_none())
    }

    /// Builds the next version of the metadata in the current incarnation.
    pub fn renew_metadata(&mut self, cx: &GossipContext, out: &mut Effects) {
        let incarnation = self.version.incarnation;
        let sequence = if self.metadata_version.incarnation == incarnation {
            self.metadata_version.sequence.saturating_add(1)
        } else {
            1
        };
        self.metadata_version = Version { incarnation, sequence };

        // Keep the hash chain if it belongs to this incarnation and has a link for the next report. Otherwise start a
        // new one, unless this host does not sign its records.
        let next = Version { sequence: self.version.sequence.saturating_add(1), incarnation };
        if self.hash_chain.as_ref().is_none_or(|(chain_incarnation, _)| *chain_incarnation != incarnation)
            || self.is_hash_chain_exhausted(next)
        {
            let new_chain = || (incarnation, HashChain::new(&self.keys, incarnation, self.version.sequence));
            self.hash_chain = self.keys.public_key().map(|_| new_chain());
        }
        let signed = self.keys.public_key().zip(self.hash_chain.as_ref()).map(|(key, (_, hash_chain))| {
            let (base, anchor) = hash_chain.anchor_sequence_and_hash();
            Box::new(OriginProof { key, base, anchor, signature: [0; 64] })
        });

        let identity = &self.identity;
        let mut metadata = HostMetadata {
            id: self.id,
            version: self.metadata_version,
            name: identity.name.clone(),
            endpoint: identity.endpoint,
            more_addresses: identity.extra_addresses.clone(),
            session: self.keys.session(),
            key_ids: identity.key_ids.clone(),
            interval: Age::from_duration(cx.settings.interval),
            collector: cx.settings.is_monitor_only,
            signed,
            slow: self.last_sample.as_ref().map_or(&identity.encoded_metadata, |last_sample| &last_sample.slow).clone(),
        };

        sign_metadata(&self.keys, &mut metadata);
        out.push(Effect::StoreLocalRecord(Record::Card(Box::new(metadata))));
    }

    pub fn handle_record_about_self(
        &mut self,
        cx: &GossipContext,
        rng: &mut SeededRng,
        created_at: Timestamp,
        record: &Record,
        out: &mut Effects,
    ) {
        let stored = cx.roster.get(self.id);
        match record {
            // Another endpoint has the same id. The host with the higher address changes its id.
            Record::Card(metadata) if metadata.endpoint != self.identity.endpoint => {
                let remote_endpoint = &metadata.endpoint;
                let local_endpoint = &self.identity.endpoint;
                if (remote_endpoint.address, remote_endpoint.port) < (local_endpoint.address, local_endpoint.port) {
                    self.change_id(cx, out);
                }
            }
            Record::Card(metadata) => {
                // Supersede metadata that is newer than ours, or that has our version but other contents.
                let local_metadata = stored.and_then(|host| host.metadata.as_ref());
                let is_conflicting = metadata.version == self.metadata_version
                    && local_metadata.is_some_and(|local_metadata| *local_metadata.record != **metadata);
                if metadata.version > self.metadata_version || is_conflicting {
                    self.supersede_version(cx, metadata.version, out);
                }
            }
            Record::Report(report) => self.handle_own_version_from_peer(cx, report.version, out),
            Record::Unknown(unknown) => self.handle_own_version_from_peer(cx, unknown.version, out),
            Record::Departure(departure) => {
                // Unlike a report, a departure must be superseded even if it has our current version.
                if departure.version >= self.version {
                    self.supersede_version(cx, departure.version, out);
                }
            }
            Record::Suspicion(suspicion) => {
                // Refute the suspicion, unless we have published a report since it was raised.
                let last_report_at = stored.and_then(|host| host.report.as_ref()).map(|stored| stored.created_at);
                if last_report_at.is_none_or(|last_report_at| last_report_at <= created_at) {
                    self.refutation_deadline = Some(self.refutation_rate_limit.next_token_time().max(cx.now));
                    self.tick(cx, rng, out);
                    // Ping the accuser, which may be unable to hear us.
                    out.push(Effect::CheckOutboundReachability(suspicion.by));
                }
            }
        }
    }

    pub fn handle_own_version_from_peer(&mut self, cx: &GossipContext, version: Version, out: &mut Effects) {
        if version > self.version {
            self.supersede_version(cx, version, out);
        }
    }

    /// Starts an incarnation above `version`, which came from an earlier run, a forger or a duplicate host.
    fn supersede_version(&mut self, cx: &GossipContext, version: Version, out: &mut Effects) {
        if cx.clock.is_incarnation_too_high(cx.now, version.incarnation) || !self.refutation_rate_limit.try_take(cx.now)
        {
            return;
        }

        // If the next incarnation is so high that peers might reject it, continue under a new id instead.
        let max_incarnation = cx.clock.max_local_incarnation(cx.now);
        let next_version = version
            .max(self.version)
            .next_incarnation()
            .filter(|next_version| next_version.incarnation <= max_incarnation);
        let Some(next_version) = next_version else { return self.change_id(cx, out) };

        self.version = Version { sequence: 0, ..next_version };
        self.record_incarnation_increase(cx, out);
        self.renew_and_broadcast_metadata(cx, out);
    }

    /// Counts a forced increase. The third within the window indicates a duplicate id, which is logged once. The host
    /// then also requests a new session, at most once per T, because a cloned machine would share the current one.
    fn record_incarnation_increase(&mut self, cx: &GossipContext, out: &mut Effects) {
        self.incarnation_increase_times.push_back(cx.now);
        if self.incarnation_increase_times.len() < DUPLICATE_ID_THRESHOLD {
            return;
        }
        if !std::mem::replace(&mut self.has_duplicate_id, true) {
            out.push(Effect::LogEvent(Event::DuplicateId));
        }
        if self.incarnation_increase_times.len() > DUPLICATE_ID_THRESHOLD {
            self.incarnation_increase_times.pop_front();
        }
        self.request_session(cx, cx.settings.interval, out);
    }

    /// Replaces the session (our identity for encryption) if it has no key pair. Another host can use such a
    /// session, and peers then reject our own datagrams as replays.
    pub fn replace_session_if_keyless(&mut self, cx: &GossipContext, out: &mut Effects) {
        if !self.keys.session().has_key() {
            self.replace_session(cx, out);
        }
    }

    /// Replaces an exhausted session.
    pub fn replace_session(&mut self, cx: &GossipContext, out: &mut Effects) {
        self.request_session(cx, SESSION_CHANGE_COOLDOWN, out);
    }

    /// Requests a new session at most once per `cooldown`, so that a forger cannot force repeated metadata broadcasts.
    fn request_session(&mut self, cx: &GossipContext, cooldown: Duration, out: &mut Effects) {
        if cx.now.since(self.session_changed_at) >= cooldown {
            self.session_changed_at = cx.now;
            out.push(Effect::GenerateSession);
        }
    }

    /// Renews the metadata and broadcasts it with a new sample. The last report is older and may belong to another
    /// incarnation.
    fn renew_and_broadcast_metadata(&mut self, cx: &GossipContext, out: &mut Effects) {
        self.renew_metadata(cx, out);
        self.is_metadata_pending = true;
        self.request_sample(SampleReason::Refutation, out);
    }

    /// Changes the id because it collides or its version cannot be superseded.
    fn change_id(&mut self, cx: &GossipContext, out: &mut Effects) {
        if self.id_changed_at.is_some_and(|changed_at| cx.now.since(changed_at) < SESSION_CHANGE_COOLDOWN) {
            return;
        }
        self.id_changed_at = Some(cx.now);

        // A new id has no history, so exhausted incarnations can restart at zero.
        if self.version.next_incarnation().is_none() {
            self.version = Version::default();
        }
        self.identity.endpoint.salt = self.identity.endpoint.salt.wrapping_add(1);
        self.update_id_from_endpoint(cx, out);

        // The new session shows peers validating this address that the old id is gone.
        out.push(Effect::GenerateSession);
    }

    /// Recovers from a start with the wall clock far ahead, which makes peers reject our records. Takes a new id and an
    /// incarnation in line with theirs.
    pub fn align_incarnation_with_peers(&mut self, cx: &GossipContext, out: &mut Effects) {
        let other_hosts = cx.roster.iter().filter(|(id, _)| *id != self.id);
        let incarnations = other_hosts.map(|(_, host)| host.metadata_version().incarnation);
        let Some(highest_peer_incarnation) = incarnations.max().filter(|highest| *highest > 0) else { return };

        let max_incarnation = IncarnationClock::new(cx.now, highest_peer_incarnation).max_local_incarnation(cx.now);
        if max_incarnation < self.version.incarnation {
            self.version = Version { incarnation: highest_peer_incarnation, sequence: 0 };
            self.change_id(cx, out);
        }
    }

    /// Sets the version to simulate a long uptime.
    #[cfg(test)]
    pub fn set_version(&mut self, version: Version) {
        self.version = version;
    }

    fn update_id_from_endpoint(&mut self, cx: &GossipContext, out: &mut Effects) {
        let old_id = std::mem::replace(&mut self.id, self.identity.endpoint.id());
        out.push(Effect::LocalIdChanged(old_id));
        self.renew_and_broadcast_metadata(cx, out);
        out.push(Effect::StartInitialSync);
    }

    pub fn has_same_socket(&self, identity: &Identity) -> bool {
        identity.endpoint.socket() == self.identity.endpoint.socket()
    }

    /// Applies a changed identity. A new advertised address means joining as a new host.
    pub fn set_identity(&mut self, cx: &GossipContext, mut identity: Identity, out: &mut Effects) {
        if self.has_same_socket(&identity) {
            identity.endpoint.salt = self.identity.endpoint.salt;
            self.identity = identity;
            self.renew_metadata(cx, out);
            out.push(Effect::BroadcastLocalRecord(RecordKind::Card));
            return;
        }

        self.identity = identity;
        // Start a new incarnation: if this host had the address before, peers hold its departure, which outdates all
        // metadata of that incarnation. The session changes too: a clone that moves would share it with the original,
        // and cause apparent replays.
        self.begin_incarnation(0, out);
        self.update_id_from_endpoint(cx, out);
    }

    /// Applies reloaded settings and keys.
    pub fn apply_reload(&mut self, cx: &GossipContext, encoded_metadata: Body, key_ids: Vec<u8>, out: &mut Effects) {
        if (&self.identity.encoded_metadata, &self.identity.key_ids) != (&encoded_metadata, &key_ids) {
            self.identity.encoded_metadata = encoded_metadata;
            self.identity.key_ids = key_ids;
            self.renew_and_broadcast_metadata(cx, out);
        }
    }

    pub fn set_session(&mut self, cx: &GossipContext, keys: SessionKeys, out: &mut Effects) {
        self.keys = keys;
        self.hash_chain = None;
        self.session_changed_at = cx.now;
        self.renew_and_broadcast_metadata(cx, out);
    }

    /// Requests a new session and starts an incarnation of at least `min_incarnation`, so that a machine restored from
    /// a snapshot supersedes the records that it published after the snapshot.
    pub fn begin_incarnation(&mut self, min_incarnation: u64, out: &mut Effects) {
        if let Some(next) = self.version.next_incarnation() {
            self.version = Version { incarnation: next.incarnation.max(min_incarnation), sequence: 0 };
        }
        out.push(Effect::GenerateSession);
    }

    pub fn announce_departure(&mut self, out: &mut Effects) {
        let Some(mut version) = self.version.next() else { return };

        // Revealing the last link lets any peer extend the chain, so it must not be used again.
        let hash_chain = self
            .hash_chain
            .take()
            .filter(|(chain_incarnation, _)| *chain_incarnation == version.incarnation)
            .map(|(_, hash_chain)| hash_chain);
        let end = hash_chain.map(|hash_chain| {
            version.sequence = hash_chain.anchor_sequence_and_hash().0.saturating_add(HASH_CHAIN_LENGTH);
            hash_chain.last_hash()
        });

        self.version = version;
        out.push(Effect::BroadcastDeparture(Departure { id: self.id, version, end, tail: Body::default() }));
    }

    pub fn build_suspicion(&self, id: NodeId, version: Version) -> Suspicion {
        let mut suspicion = Suspicion { id, version, by: self.id, signature: None, tail: Body::default() };
        sign_suspicion(&self.keys, &mut suspicion);
        suspicion
    }
}

#[cfg(test)]
mod tests;
