//! Delivers a record to every host, without its origin having to contact each one (Kelips; Gupta et al., IPTPS 2003).
//!
//! A *group* is the hosts whose ids share their first `prefix_bits` bits. The origin sends the record in a *handover*
//! to one member of each group, its *relay*. The relay collects records from many origins, and sends them to its group
//! as a *bundle*. Every host plays both roles.
//!
//! A cluster of up to 20 hosts uses *direct mode*: each host is its own group, so the handover is the only hop.
//!
//! Periodic reports are *routine*. Everything else is *urgent*, including a *suspicion* that a host has crashed and the
//! newer report with which that host *refutes* it. See `docs/internals/gossip.md`.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::model::{
    Age, Aged, Destination, Message, NodeId, Record, RecordKind, SeededRng, SessionId, Timestamp, Urgency, Version,
};

use super::outbox::Outbox;
use super::relay_selector::RelaySelector;
use crate::cluster::gossip::context::GossipContext;
use crate::cluster::gossip::failure::reachability::Reachability;
use crate::cluster::gossip::state::groups;
use crate::cluster::rate_limit::TokenBucket;

/// A routine report is batched for its host's report interval divided by this.
const ROUTINE_BATCHES_PER_INTERVAL: u32 = 4;

/// Batching delay for urgent records, so that simultaneous events share a datagram.
const URGENT_BATCH_DELAY: Duration = Duration::from_millis(100);

/// Rate limit for urgent bundles, which bounds the cost of an update storm.
const URGENT_BATCHES_PER_BURST: u32 = 3;
const URGENT_BATCH_REFILL_INTERVAL: Duration = Duration::from_millis(500);

/// Bundles of load reports alone have a lower rate, so that a cluster-wide job start leaves room for suspicions and
/// refutations.
const LOAD_REPORT_REFILL_INTERVAL: Duration = Duration::from_millis(750);

/// Per-origin limit on relayed urgent bytes: a 32 KiB burst, then 2 kB/s. Sending a metadata record to the largest
/// group takes 23 kB.
const RATE_LIMIT_TOKENS_PER_SOURCE: u32 = 32;
const BYTES_PER_RATE_LIMIT_TOKEN: usize = 1_024;
const SOURCE_TOKEN_REFILL_INTERVAL: Duration = Duration::from_millis(512);

/// Per-datagram overhead of IP, UDP and encryption.
const DATAGRAM_OVERHEAD_BYTES: usize = 80;

/// Maximum number of rate-limited origins. More occur only in a cold start or with fake hosts.
const RATE_LIMITED_SOURCES_MAX: usize = 4_096;

/// Capacity of the cache that deduplicates urgent records.
const DEDUP_CACHE_ENTRIES_MAX: usize = 8_192;

/// Lifetime of a cache entry. Duplicates arrive within a few seconds.
const DEDUP_CACHE_TTL: Duration = Duration::from_secs(10);

/// Transmissions of a departure or suspicion. With 10% loss and a tenth of the relays dead, one path fails a quarter of
/// the time and all six once in 4,000. Digest sync repairs the rest.
const TRANSMISSIONS_PER_RECORD: u8 = 6;
const RETRANSMIT_INTERVAL: Duration = Duration::from_millis(200);

/// In direct mode, this many random peers forward urgent records to hosts that we cannot reach. The six transmissions
/// of a suspicion then try many different paths.
const FALLBACK_RELAY_COUNT: usize = 2;

/// Names a record, whose latest version is looked up when it is sent.
///
/// Reports and metadata have priority 0, and so are sent before suspicions and departures. Suspicions can fill many
/// datagrams, and must not delay a refutation, which has 0.7 s to arrive.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct RecordRef {
    priority: u8,
    kind: u32,
    pub id: NodeId,
    pub version: Version,
}

impl RecordRef {
    pub fn is_metadata(&self) -> bool {
        self.kind == RecordKind::Card as u32
    }

    pub fn is_report(&self) -> bool {
        self.kind == RecordKind::Report as u32
    }

    pub fn is_departure(&self) -> bool {
        self.kind == RecordKind::Departure as u32
    }

    pub fn is_suspicion(&self) -> bool {
        self.kind == RecordKind::Suspicion as u32
    }

    pub fn from_record(record: &Record) -> Self {
        let (priority, kind) = match record {
            Record::Suspicion(_) | Record::Departure(_) => (1, record.kind()),
            Record::Card(_) => (0, record.kind()),
            // Records of unknown kinds travel with the report.
            Record::Report(_) | Record::Unknown(_) => (0, RecordKind::Report as u32),
        };
        Self { priority, kind, id: record.id(), version: record.version() }
    }

    fn dedup_key(&self) -> DedupKey {
        (self.priority, self.kind, self.id)
    }
}

/// The priority, kind and host of a record. Only the latest version is queued for each key.
type DedupKey = (u8, u32, NodeId);

/// What a relay needs to choose recipients and queue messages.
#[derive(Debug)]
pub(crate) struct BroadcastContext<'a> {
    pub rng: &'a mut SeededRng,
    pub relay_selector: &'a RelaySelector,
    pub reachability: &'a Reachability,
    pub outbox: &'a mut Outbox,
}

#[derive(Clone, Debug)]
pub(crate) struct Relay {
    /// Hosts with a queued report, and the prefix length of the target group.
    routine_report_queue: BTreeMap<NodeId, u8>,
    routine_flush_at: Option<Timestamp>,
    urgent_queue: BTreeMap<DedupKey, (RecordRef, u8)>,
    urgent_flush_at: Option<Timestamp>,
    urgent_rate_limit: TokenBucket,
    load_report_rate_limit: TokenBucket,
    /// The latest relayed version for each key, and when it was queued.
    relayed_versions: BTreeMap<DedupKey, (Version, Timestamp)>,
    rate_limits_by_source: BTreeMap<NodeId, TokenBucket>,
    /// Our pending retransmissions. They share one timer, so many crashes cost little more than one.
    retransmissions: Vec<Retransmission>,
    retransmit_deadline: Timestamp,
    /// Relays already used for these retransmissions.
    already_tried_relays: Vec<NodeId>,
    /// Relays that were sent our last report.
    last_report_relays: Vec<NodeId>,
    /// The last session whose metadata record was broadcast.
    last_broadcast_session: Option<SessionId>,
}

#[derive(Clone, Debug)]
struct Retransmission {
    record_ref: RecordRef,
    transmissions_left: u8,
}

impl Relay {
    pub fn new(now: Timestamp) -> Self {
        Self {
            routine_report_queue: BTreeMap::new(),
            routine_flush_at: None,
            urgent_queue: BTreeMap::new(),
            urgent_flush_at: None,
            urgent_rate_limit: TokenBucket::new(now, URGENT_BATCHES_PER_BURST, URGENT_BATCH_REFILL_INTERVAL),
            load_report_rate_limit: TokenBucket::new(now, URGENT_BATCHES_PER_BURST, LOAD_REPORT_REFILL_INTERVAL),
            relayed_versions: BTreeMap::new(),
            rate_limits_by_source: BTreeMap::new(),
            retransmissions: Vec::new(),
            retransmit_deadline: now,
            already_tried_relays: Vec::new(),
            last_report_relays: Vec::new(),
            last_broadcast_session: None,
        }
    }

    pub fn deadline(&self) -> Option<Timestamp> {
        let retransmit_at = (!self.retransmissions.is_empty()).then_some(self.retransmit_deadline);
        self.routine_flush_at.into_iter().chain(self.urgent_flush_at).chain(retransmit_at).min()
    }

    fn enqueue_routine_report(&mut self, id: NodeId, prefix_bits: u8, deadline: Timestamp) {
        // If the report is already queued, keep the shorter prefix: its group includes that of the longer one.
        let queued_prefix_bits = self.routine_report_queue.entry(id).or_insert(prefix_bits);
        *queued_prefix_bits = (*queued_prefix_bits).min(prefix_bits);
        self.routine_flush_at = Some(self.routine_flush_at.map_or(deadline, |earlier| earlier.min(deadline)));
    }

    /// Charges `bytes` to the rate limit of `source_host`. Returns whether they are allowed.
    fn try_take_source_tokens(&mut self, now: Timestamp, source_host: NodeId, bytes: usize) -> bool {
        if self.rate_limits_by_source.len() >= RATE_LIMITED_SOURCES_MAX
            && !self.rate_limits_by_source.contains_key(&source_host)
        {
            self.rate_limits_by_source.retain(|_, rate_limit| !rate_limit.is_full(now));
            if self.rate_limits_by_source.len() >= RATE_LIMITED_SOURCES_MAX {
                return false;
            }
        }

        let rate_limit = self
            .rate_limits_by_source
            .entry(source_host)
            .or_insert_with(|| TokenBucket::new(now, RATE_LIMIT_TOKENS_PER_SOURCE, SOURCE_TOKEN_REFILL_INTERVAL));
        rate_limit.try_take_many(now, u32::try_from(bytes.div_ceil(BYTES_PER_RATE_LIMIT_TOKEN)).unwrap_or(u32::MAX))
    }

    fn was_relayed(&self, record_ref: RecordRef) -> bool {
        self.relayed_versions.get(&record_ref.dedup_key()).is_some_and(|(version, _)| *version >= record_ref.version)
    }

    fn enqueue_urgent_record(&mut self, now: Timestamp, record_ref: RecordRef, prefix_bits: u8) {
        if self.was_relayed(record_ref) {
            return;
        }

        let key = record_ref.dedup_key();
        if self.relayed_versions.len() >= DEDUP_CACHE_ENTRIES_MAX
            && !self.relayed_versions.contains_key(&key)
            && let Some((oldest, _)) = self
                .relayed_versions
                .iter()
                .min_by_key(|(_, (_, queued_at))| *queued_at)
                .map(|(key, queued_at)| (*key, *queued_at))
        {
            self.relayed_versions.remove(&oldest);
        }

        self.relayed_versions.insert(key, (record_ref.version, now));
        self.urgent_queue.insert(key, (record_ref, prefix_bits));

        let deadline = now.after(URGENT_BATCH_DELAY).max(self.urgent_rate_limit.next_token_time());
        self.urgent_flush_at = Some(self.urgent_flush_at.map_or(deadline, |earlier| earlier.min(deadline)));
    }

    /// Schedules retransmissions of a record without delaying those already pending.
    fn schedule_retransmission(&mut self, now: Timestamp, record_ref: RecordRef, transmissions_left: u8) {
        if self.retransmissions.is_empty() {
            self.retransmit_deadline = now.after(RETRANSMIT_INTERVAL);
        }
        self.retransmissions.retain(|pending| pending.record_ref.dedup_key() != record_ref.dedup_key());
        self.retransmissions.push(Retransmission { record_ref, transmissions_left });
    }

    /// Sends the local report to one relay in each other group. Except in direct mode, it is also queued for our own
    /// group, whose relay is this host.
    pub fn send_report_to_relays(&mut self, cx: &GossipContext, broadcast_context: &mut BroadcastContext) {
        self.last_report_relays.clear();
        broadcast_context.send_to_relays(
            cx,
            Urgency::Routine,
            &cx.roster.latest_records(cx.now, cx.local_id),
            &mut self.last_report_relays,
        );

        if cx.live_set.prefix_bits < groups::DIRECT_MODE_PREFIX_BITS {
            self.enqueue_routine_report(
                cx.local_id,
                cx.live_set.prefix_bits,
                cx.now.after(batch_delay(cx.settings.interval)),
            );
        }
    }

    /// Broadcasts an urgent record. Departures and suspicions are sent six times, and reports once. Metadata is sent
    /// twice, except in direct mode.
    pub fn send_urgent_to_relays(
        &mut self,
        cx: &GossipContext,
        record: &Record,
        broadcast_context: &mut BroadcastContext,
    ) {
        let record_ref = RecordRef::from_record(record);
        let records = resolve_records(cx, record_ref);
        match record {
            Record::Suspicion(_) | Record::Departure(_) => {
                if self.retransmissions.is_empty() {
                    self.already_tried_relays.clear();
                }
                broadcast_context.send_to_relays(cx, Urgency::Urgent, &records, &mut self.already_tried_relays);
                self.schedule_retransmission(cx.now, record_ref, TRANSMISSIONS_PER_RECORD - 1);
            }
            Record::Report(_) | Record::Card(_) | Record::Unknown(_) => {
                let mut relays = Vec::new();
                broadcast_context.send_to_relays(cx, Urgency::Urgent, &records, &mut relays);
                if let Record::Card(metadata) = record
                    && cx.live_set.prefix_bits < groups::DIRECT_MODE_PREFIX_BITS
                {
                    if self.last_broadcast_session.replace(metadata.session) != Some(metadata.session) {
                        // Two relays corroborate a new session, so receivers need not validate its address.
                        broadcast_context.send_to_relays(cx, Urgency::Urgent, &records, &mut relays);
                    } else {
                        // Retransmit once: the change may be important, such as a drain.
                        if self.retransmissions.is_empty() {
                            self.already_tried_relays.clear();
                        }
                        self.already_tried_relays.append(&mut relays);
                        self.schedule_retransmission(cx.now, record_ref, 1);
                    }
                }
            }
        }

        if cx.live_set.prefix_bits < groups::DIRECT_MODE_PREFIX_BITS {
            self.enqueue_urgent_record(cx.now, record_ref, cx.live_set.prefix_bits);
        }
    }

    /// Broadcasts a refutation and repeats it through other relays. It has 0.7 s to catch up with a suspicion that is
    /// sent six times.
    pub fn broadcast_refutation(
        &mut self,
        cx: &GossipContext,
        record: &Record,
        broadcast_context: &mut BroadcastContext,
    ) {
        let record_ref = RecordRef::from_record(record);
        if self.retransmissions.is_empty() {
            self.already_tried_relays.clear();
        }
        broadcast_context.send_to_relays(
            cx,
            Urgency::Urgent,
            &resolve_records(cx, record_ref),
            &mut self.already_tried_relays,
        );

        if cx.live_set.prefix_bits < groups::DIRECT_MODE_PREFIX_BITS {
            self.enqueue_urgent_record(cx.now, record_ref, cx.live_set.prefix_bits);
            self.schedule_retransmission(cx.now, record_ref, 1);
        }
    }

    /// Resends our report to another group member after an ICMP error from the relay.
    pub fn retry_with_other_relay(
        &mut self,
        cx: &GossipContext,
        failed_relay: NodeId,
        broadcast_context: &mut BroadcastContext,
    ) {
        let prefix_bits = cx.live_set.prefix_bits;
        let Some(index) = self.last_report_relays.iter().position(|id| *id == failed_relay) else { return };
        self.last_report_relays.swap_remove(index);

        if prefix_bits >= groups::DIRECT_MODE_PREFIX_BITS {
            return;
        }

        let group = groups::group_members(&cx.live_set.live_ids, failed_relay, prefix_bits);
        let other_members = group.iter().copied().filter(|id| *id != failed_relay && *id != cx.local_id);
        if let Some(relay) = broadcast_context.relay_selector.best_relay(cx, other_members) {
            let records = cx.roster.latest_records(cx.now, cx.local_id);
            broadcast_context.send(
                cx,
                Urgency::Routine,
                relay,
                Message::Handover { bits: prefix_bits, urgency: Urgency::Routine, records },
            );
        }
    }

    /// Queues the records that `source_host` handed over.
    pub fn enqueue_for_relaying(
        &mut self,
        cx: &GossipContext,
        source_host: Option<NodeId>,
        prefix_bits: u8,
        urgency: Urgency,
        record_refs: &[RecordRef],
    ) {
        // The origin sent this directly to every host, so there is nothing to forward.
        if prefix_bits >= groups::DIRECT_MODE_PREFIX_BITS {
            return;
        }

        // Accept a prefix at most one bit shorter than ours. Hosts may disagree on the cluster's size, but an origin
        // must not make us forward to much more than our group. In direct mode the table is small enough to need no
        // limit.
        let local_prefix_bits = cx.live_set.prefix_bits;
        let prefix_bits = if local_prefix_bits >= groups::DIRECT_MODE_PREFIX_BITS {
            prefix_bits
        } else {
            prefix_bits.max(local_prefix_bits.saturating_sub(1))
        };

        let recipient_count = groups::group_members(&cx.live_set.live_ids, cx.local_id, prefix_bits).len();
        for record_ref in record_refs {
            match urgency {
                Urgency::Urgent if self.was_relayed(*record_ref) => {}
                Urgency::Urgent => {
                    let bytes: usize =
                        resolve_records(cx, *record_ref).iter().map(|record| record.value.wire_bytes()).sum();
                    let total_bytes = (DATAGRAM_OVERHEAD_BYTES + bytes) * recipient_count;
                    if self.try_take_source_tokens(cx.now, source_host.unwrap_or(record_ref.id), total_bytes) {
                        self.enqueue_urgent_record(cx.now, *record_ref, prefix_bits);
                    }
                }
                Urgency::Routine => {
                    let interval = cx.expiry_thresholds_of(record_ref.id).interval;
                    self.enqueue_routine_report(record_ref.id, prefix_bits, cx.now.after(batch_delay(interval)));
                }
            }
        }
    }

    /// Sends the bundles and retransmissions that are due.
    pub fn tick(
        &mut self,
        cx: &GossipContext,
        is_awaiting_address_validation: impl Fn(NodeId) -> bool,
        broadcast_context: &mut BroadcastContext,
    ) {
        if self.routine_flush_at.is_some_and(|deadline| deadline <= cx.now) {
            self.flush_routine_reports(cx, broadcast_context);
        }

        if self.urgent_flush_at.is_some_and(|deadline| deadline <= cx.now) {
            self.flush_urgent_records(cx, is_awaiting_address_validation, broadcast_context);
        }

        if self.retransmit_deadline <= cx.now && !self.retransmissions.is_empty() {
            self.retransmit(cx, broadcast_context);
        }
    }

    fn flush_routine_reports(&mut self, cx: &GossipContext, broadcast_context: &mut BroadcastContext) {
        self.routine_flush_at = None;
        let verified_reports = self.routine_report_queue.iter().filter(|(id, _)| cx.roster.is_verified(**id));
        let record_batch: Vec<(u8, Vec<Aged<Record>>)> =
            verified_reports.map(|(id, prefix_bits)| (*prefix_bits, cx.roster.latest_records(cx.now, *id))).collect();
        self.routine_report_queue.clear();
        broadcast_context.send_batches_to_group(cx, Urgency::Routine, &record_batch);
    }

    fn retransmit(&mut self, cx: &GossipContext, broadcast_context: &mut BroadcastContext) {
        self.retransmit_deadline = cx.now.after(RETRANSMIT_INTERVAL);
        let records: Vec<Aged<Record>> =
            self.retransmissions.iter().flat_map(|pending| resolve_records(cx, pending.record_ref)).collect();
        broadcast_context.send_to_relays(cx, Urgency::Urgent, &records, &mut self.already_tried_relays);

        for pending in &mut self.retransmissions {
            pending.transmissions_left -= 1;
        }
        self.retransmissions.retain(|pending| pending.transmissions_left > 0);
    }

    fn flush_urgent_records(
        &mut self,
        cx: &GossipContext,
        is_awaiting_address_validation: impl Fn(NodeId) -> bool,
        broadcast_context: &mut BroadcastContext,
    ) {
        self.urgent_queue.retain(|_, (record_ref, _)| cx.roster.get(record_ref.id).is_some());

        // Hold back the records of a host whose address and session are not yet verified. Also hold back metadata whose
        // address is still being validated, because the table has only its old version.
        let should_defer_record = |record_ref: &RecordRef| {
            record_ref.is_metadata() && is_awaiting_address_validation(record_ref.id)
                || !cx.roster.is_verified(record_ref.id)
        };
        let sendable_records: BTreeMap<DedupKey, (RecordRef, u8)> = self
            .urgent_queue
            .iter()
            .filter(|(_, (record_ref, _))| !should_defer_record(record_ref))
            .map(|(key, entry)| (*key, *entry))
            .collect();
        self.urgent_flush_at =
            (sendable_records.len() < self.urgent_queue.len()).then(|| cx.now.after(URGENT_BATCH_DELAY));
        if sendable_records.is_empty() {
            return;
        }

        // The lower rate for load reports must not delay a refutation. A report therefore counts as a load report only
        // if no suspicion of its host is stored, not even a refuted one.
        let is_load_report = |record_ref: &RecordRef| {
            record_ref.is_report() && cx.roster.get(record_ref.id).is_some_and(|host| host.suspicion.is_none())
        };
        if sendable_records.values().all(|(record_ref, _)| is_load_report(record_ref))
            && !self.load_report_rate_limit.try_take(cx.now)
        {
            // Check again soon: one of the reports may turn out to be a refutation.
            self.urgent_flush_at =
                Some(self.load_report_rate_limit.next_token_time().min(cx.now.after(URGENT_BATCH_DELAY)));
            return;
        }
        if !self.urgent_rate_limit.try_take(cx.now) {
            self.urgent_flush_at = Some(self.urgent_rate_limit.next_token_time());
            return;
        }

        self.urgent_queue.retain(|key, _| !sendable_records.contains_key(key));
        self.relayed_versions.retain(|_, (_, queued_at)| cx.now.since(*queued_at) < DEDUP_CACHE_TTL);

        // Metadata is sent with its host's report, so skip a queued report if the metadata reaches the same hosts.
        // Suspicions and departures are never skipped: `metadata_key` keeps their priority, which no metadata has.
        let is_sent_with_metadata = |record_ref: &RecordRef, prefix_bits: u8| {
            let metadata_key = RecordRef { kind: RecordKind::Card as u32, ..*record_ref }.dedup_key();
            !record_ref.is_metadata()
                && sendable_records
                    .get(&metadata_key)
                    .is_some_and(|(_, shortest_prefix)| *shortest_prefix <= prefix_bits)
        };
        let records_to_send = sendable_records
            .values()
            .filter(|(record_ref, prefix_bits)| !is_sent_with_metadata(record_ref, *prefix_bits));
        let record_batch: Vec<(u8, Vec<Aged<Record>>)> =
            records_to_send.map(|(record_ref, prefix_bits)| (*prefix_bits, resolve_records(cx, *record_ref))).collect();
        broadcast_context.send_batches_to_group(cx, Urgency::Urgent, &record_batch);
    }
}

impl BroadcastContext<'_> {
    fn send(&mut self, cx: &GossipContext, urgency: Urgency, id: NodeId, message: Message) {
        self.outbox.push(cx.now, urgency, Destination::Member(id), message);
    }

    /// Queues all transmissions of our departure immediately, through different relays.
    pub fn send_departure_to_relays(&mut self, cx: &GossipContext, record: &Record) {
        let records = vec![Aged { age: Age::default(), value: record.clone() }];
        let mut already_tried_relays = Vec::new();
        for _ in 0..TRANSMISSIONS_PER_RECORD {
            self.send_to_relays(cx, Urgency::Urgent, &records, &mut already_tried_relays);
        }

        let group = groups::group_members(&cx.live_set.live_ids, cx.local_id, cx.live_set.prefix_bits);
        for id in group.iter().filter(|id| **id != cx.local_id) {
            self.send(cx, Urgency::Urgent, *id, Message::Bundle { records: records.clone() });
        }
    }

    /// Sends `records` to the best relay of each group, preferring those not in `already_tried_relays`.
    ///
    /// If that list is empty, our own group is skipped, because this host is its first relay.
    fn send_to_relays(
        &mut self,
        cx: &GossipContext,
        urgency: Urgency,
        records: &[Aged<Record>],
        already_tried_relays: &mut Vec<NodeId>,
    ) {
        if records.is_empty() {
            return;
        }

        let prefix_bits = cx.live_set.prefix_bits;
        let is_retransmission = !already_tried_relays.is_empty();
        for range in groups::group_index_ranges(&cx.live_set.live_ids, prefix_bits) {
            let group = &cx.live_set.live_ids[range];
            if !is_retransmission && group.contains(&cx.local_id) {
                continue;
            }

            let mut candidates: Vec<NodeId> =
                group.iter().copied().filter(|id| *id != cx.local_id && !already_tried_relays.contains(id)).collect();
            if candidates.is_empty() {
                already_tried_relays.retain(|id| !group.contains(id));
                candidates = group.iter().copied().filter(|id| *id != cx.local_id).collect();
            }

            // Unreachable and suspect peers are the last resort: they may have recovered.
            let is_usable = |id: &NodeId| !self.reachability.is_unreachable(*id) && !cx.is_suspect(*id);
            if candidates.iter().any(is_usable) {
                candidates.retain(is_usable);
            }

            if let Some(relay) = self.relay_selector.best_relay(cx, candidates.into_iter()) {
                already_tried_relays.push(relay);
                self.send(
                    cx,
                    urgency,
                    relay,
                    Message::Handover { bits: prefix_bits, urgency, records: records.to_vec() },
                );
            }
        }

        if prefix_bits >= groups::DIRECT_MODE_PREFIX_BITS
            && urgency == Urgency::Urgent
            && !self.reachability.are_all_peers_reachable()
        {
            self.relay_to_unreachable_hosts(cx, records);
        }
    }

    /// In direct mode, asks a few reachable peers to forward urgent records to the hosts that we cannot reach.
    fn relay_to_unreachable_hosts(&mut self, cx: &GossipContext, records: &[Aged<Record>]) {
        let mut relays: Vec<NodeId> =
            cx.live_set.responsive_ids.iter().copied().filter(|id| *id != cx.local_id).collect();
        self.rng.shuffle(&mut relays);
        for relay in relays.into_iter().take(FALLBACK_RELAY_COUNT) {
            // A prefix of zero bits makes the relay forward the records to every host.
            let message = Message::Handover { bits: 0, urgency: Urgency::Urgent, records: records.to_vec() };
            self.send(cx, Urgency::Urgent, relay, message);
        }
    }

    /// Sends each member of our group the queued records that are addressed to it. A record that is queued with a
    /// prefix length goes to the hosts whose ids share that many leading bits with ours. A host is not sent records
    /// about itself, except a suspicion, which it must refute.
    fn send_batches_to_group(&mut self, cx: &GossipContext, urgency: Urgency, queue: &[(u8, Vec<Aged<Record>>)]) {
        let Some(shortest_prefix) = queue.iter().map(|(prefix_bits, _)| *prefix_bits).min() else { return };
        let group = groups::group_members(&cx.live_set.live_ids, cx.local_id, shortest_prefix);
        for id in group.iter().copied().filter(|id| *id != cx.local_id) {
            if self.outbox.is_full(urgency) {
                return;
            }

            let shared_bits = groups::common_prefix_bits(id, cx.local_id);
            let records: Vec<Aged<Record>> = queue
                .iter()
                .filter(|(prefix_bits, _)| *prefix_bits <= shared_bits)
                .flat_map(|(_, records)| records)
                .filter(|record| record.value.id() != id || matches!(record.value, Record::Suspicion(_)))
                .cloned()
                .collect();
            if !records.is_empty() {
                self.send(cx, urgency, id, Message::Bundle { records });
            }
        }
    }
}

fn batch_delay(interval: Duration) -> Duration {
    interval / ROUTINE_BATCHES_PER_INTERVAL
}

fn resolve_records(cx: &GossipContext, record_ref: RecordRef) -> Vec<Aged<Record>> {
    const REPORT_KIND: u32 = RecordKind::Report as u32;
    const METADATA_KIND: u32 = RecordKind::Card as u32;
    const DEPARTURE_KIND: u32 = RecordKind::Departure as u32;
    const SUSPICION_KIND: u32 = RecordKind::Suspicion as u32;

    let latest_records = || cx.roster.latest_records(cx.now, record_ref.id);
    match record_ref.kind {
        METADATA_KIND => cx.roster.metadata_of(cx.now, record_ref.id).into_iter().chain(latest_records()).collect(),
        DEPARTURE_KIND => cx.roster.departure_of(cx.now, record_ref.id).into_iter().collect(),
        // Send the suspect's last report too. If it arrived later with an understated age, it would look like a
        // refutation.
        SUSPICION_KIND => cx.roster.suspicion_of(cx.now, record_ref.id).map_or_default(|suspicion| {
            cx.roster.report_of(cx.now, record_ref.id).into_iter().chain([suspicion]).collect()
        }),
        REPORT_KIND.. => latest_records(),
    }
}

#[cfg(test)]
mod tests;
