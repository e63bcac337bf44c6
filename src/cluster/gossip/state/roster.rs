//! The table of all known hosts, into which the node merges each record that passes its checks. The stored records do
//! not depend on the order of arrival or on duplicates, so all hosts converge.
//!
//! A host's entry holds one record of each kind: its metadata, its report of metrics, its departure, and a *suspicion*,
//! in which a peer (the *accuser*) claims that it has crashed.
//!
//! The record with the higher version wins, except that among suspicions the latest wins. A version is an
//! *incarnation*, initially the Unix time at startup, and a sequence number.

use std::borrow::BorrowMut;
use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use crate::model::{
    Departure, HostMetadata, HostState, IdMap, NodeId, Record, Report, SessionId, Suspicion, Timestamp, UnknownRecord,
    Version,
};

use super::expiry::ExpiryThresholds;

/// Maximum unknown record kinds stored per host, which bounds what later versions can add.
const UNKNOWN_RECORD_KINDS_MAX: usize = 4;

/// Allows private daemons alongside the system one, but stops one machine from filling the table.
const HOSTS_PER_ADDRESS_MAX: usize = 8;

/// Delay before a suspicion takes effect, so that a refutation can arrive first.
pub(crate) const SUSPICION_GRACE_PERIOD: Duration = Duration::from_millis(700);

/// A record up to this much older than a suspicion still refutes it, because each hop rounds ages up. The silence that
/// causes a suspicion is much longer.
const SUSPICION_TIME_TOLERANCE: Duration = Duration::from_millis(300);

/// A record and its creation time on the local clock.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct StoredRecord<R> {
    pub created_at: Timestamp,
    pub record: R,
}

/// Evidence for the address and session on a host's metadata.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum VerificationState {
    #[default]
    Unverified,
    /// One member, at this address, vouches for it.
    ConfirmedBy(IpAddr),
    /// The host completed a handshake, or members at two addresses vouch for it.
    Verified,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Host {
    pub metadata: Option<StoredRecord<Arc<HostMetadata>>>,
    /// Frequently read metadata fields, cached to avoid pointer chasing in table scans.
    metadata_cache: MetadataCache,
    pub report: Option<StoredRecord<Report>>,
    /// Arrival time of the report, so that a false age cannot expire the host immediately.
    report_received_at: Option<Timestamp>,
    pub unknown_records: Vec<StoredRecord<UnknownRecord>>,
    /// Boxed, like `suspicion`, because few hosts have one.
    pub departure: Option<Box<StoredRecord<Departure>>>,
    pub suspicion: Option<Box<StoredRecord<Suspicion>>>,
    /// Arrival time of the suspicion, which starts the grace period.
    pub suspicion_received_at: Timestamp,
    /// The version of a stored report that an accuser already knew. That report cannot refute the suspicion, however
    /// young it claims to be.
    suspected_version: Option<Version>,
    /// When the host's current session was first seen.
    session_first_seen: Timestamp,
    /// Evidence for the current session.
    verification: VerificationState,
    /// When an authenticated datagram last arrived from the host.
    pub last_heard: Option<Timestamp>,
}

/// Cached metadata fields, all zero without metadata.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct MetadataCache {
    version: Version,
    interval: Duration,
    /// The session id.
    session: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MergeResult {
    New,
    AlreadyKnown,
    /// This newer version is stored.
    Outdated(Version),
    /// Different content is stored under the same version, so two hosts share an id.
    Conflicting(Version),
}

impl Host {
    /// Creation time of the latest report, or of a metadata record from a later incarnation.
    pub fn newest_record_at(&self) -> Option<Timestamp> {
        match (&self.report, &self.metadata) {
            (Some(report), Some(metadata))
                if self.metadata_cache.version.incarnation > report.record.version.incarnation =>
            {
                Some(metadata.created_at.max(report.created_at))
            }
            (Some(report), _) => Some(report.created_at),
            (None, Some(metadata)) => Some(metadata.created_at),
            (None, None) => None,
        }
    }

    /// When the host's current session was first seen.
    pub fn session_first_seen(&self) -> Timestamp {
        self.session_first_seen
    }

    /// Whether the address and session are verified. Only verified hosts are listed, relayed and used as peers.
    pub fn is_verified(&self) -> bool {
        self.verification == VerificationState::Verified
    }

    /// The latest report or departure version.
    pub fn version(&self) -> Version {
        let report = self.report.as_ref().map(|stored| stored.record.version);
        let departure = self.departure.as_ref().map(|stored| stored.record.version);
        report.max(departure).unwrap_or_default()
    }

    /// The metadata's version, or zero without metadata.
    pub fn metadata_version(&self) -> Version {
        self.metadata_cache.version
    }

    /// Identifies the metadata in digests.
    pub fn metadata_fingerprint(&self) -> (Version, u64) {
        (self.metadata_cache.version, self.metadata_cache.session)
    }

    /// Whether a received report claims an impossible age, which could make a live host look dead. That is so if it
    /// claims to predate the stored report, and either:
    ///
    /// - it follows that report in the same incarnation, or
    /// - it is a copy of that report, so old that it would have been late when the first copy arrived.
    pub fn is_report_implausibly_old(&self, created_at: Timestamp, report: &Report, expiry: ExpiryThresholds) -> bool {
        let Some((stored, received_at)) = self.report.as_ref().zip(self.report_received_at) else { return false };
        let is_later_report =
            report.version > stored.record.version && report.version.incarnation == stored.record.version.incarnation;
        let is_same_version = report.version == stored.record.version;
        created_at < stored.created_at
            && (is_later_report || is_same_version && created_at < received_at.before(expiry.max_fresh_age()))
    }

    /// The advertised interval, or zero without metadata.
    pub fn interval(&self) -> Duration {
        self.metadata_cache.interval
    }

    /// Whether the metadata is at least as new as the one that the report refers to.
    pub fn has_current_metadata(&self) -> bool {
        match (&self.metadata, &self.report) {
            (Some(_), Some(report)) => {
                let required_version =
                    Version { incarnation: report.record.version.incarnation, sequence: report.record.card };
                self.metadata_cache.version >= required_version
            }
            (Some(_), None) => true,
            (None, _) => false,
        }
    }

    /// Whether the host has announced its departure, and neither a later report nor the metadata of a later incarnation
    /// shows that it is back.
    pub fn has_left(&self) -> bool {
        let report_version = self.report.as_ref().map(|stored| stored.record.version).unwrap_or_default();
        self.departure.as_ref().is_some_and(|stored| {
            stored.record.version >= report_version
                && stored.record.version.incarnation >= self.metadata_version().incarnation
        })
    }

    /// Whether a suspicion is stored that no record of the host refutes.
    ///
    /// A record refutes it if it was created later, or less than 0.3 s earlier. For a suspicion raised at 10 s, a
    /// report from 9.8 s does, and one from 9.6 s does not. A report that the accuser already knew never does.
    pub fn has_unrefuted_suspicion(&self) -> bool {
        let is_unrefuted = |stored: &StoredRecord<Suspicion>| {
            // The accuser knew the latest report, and no metadata of a later incarnation has arrived since.
            let is_suspected_version = self.suspected_version == Some(self.version())
                && self.version().incarnation >= self.metadata_version().incarnation;
            is_suspected_version
                || self
                    .newest_record_at()
                    .is_none_or(|created_at| created_at <= stored.created_at.before(SUSPICION_TIME_TOLERANCE))
        };
        self.suspicion.as_deref().is_some_and(is_unrefuted)
    }

    /// Whether a suspicion is *active*: it is unrefuted, and we have not heard the host directly since it was raised.
    pub fn is_suspected(&self) -> bool {
        self.has_unrefuted_suspicion()
            && self.suspicion.as_ref().is_some_and(|stored| self.last_heard <= Some(stored.created_at))
    }

    /// When the active suspicion takes effect, which makes the host's state `Suspect`.
    pub fn suspicion_grace_end(&self) -> Option<Timestamp> {
        self.is_suspected().then(|| self.suspicion_received_at.after(SUSPICION_GRACE_PERIOD))
    }

    pub fn state(&self, now: Timestamp, expiry: ExpiryThresholds) -> HostState {
        if self.has_left() {
            return HostState::Left;
        }

        let age = self.newest_record_at().map_or(Duration::MAX, |created_at| now.since(created_at));
        if age > expiry.dead_age() {
            HostState::Dead
        } else if self.suspicion_grace_end().is_some_and(|end| end <= now) {
            HostState::Suspect
        } else if age > expiry.max_fresh_age() {
            HostState::Late
        } else {
            HostState::Fresh
        }
    }

    /// When the entry is removed: `tombstone_lifetime` after its newest record, or `dead_age` after it if the host has
    /// no metadata.
    ///
    /// A report counts as at most `dead_age` old on arrival, so that a false age cannot remove a host with metadata at
    /// once.
    pub fn expires_at(&self, expiry: ExpiryThresholds) -> Timestamp {
        let departed_at = self.departure.as_ref().map(|stored| stored.created_at);
        let received_at = self.report_received_at.map(|received_at| received_at.before(expiry.dead_age()));
        let newest_record_at =
            self.newest_record_at().max(departed_at).max(received_at).unwrap_or(Timestamp::from_micros(i64::MIN));
        newest_record_at.after(if self.metadata.is_some() { expiry.tombstone_lifetime() } else { expiry.dead_age() })
    }

    fn update_metadata_cache(&mut self) {
        let to_metadata_cache = |stored: &StoredRecord<Arc<HostMetadata>>| MetadataCache {
            version: stored.record.version,
            interval: stored.record.interval(),
            session: stored.record.session.get(),
        };
        self.metadata_cache = self.metadata.as_ref().map(to_metadata_cache).unwrap_or_default();
    }

    fn merge(&mut self, now: Timestamp, created_at: Timestamp, record: Record) -> MergeResult {
        match record {
            // Each kind of record is merged on its own, so that arrival order is irrelevant. Versions decide whether a
            // departure supersedes the rest.
            Record::Report(report) => {
                let departure_version = self.departure.as_ref().map(|stored| stored.record.version);
                let result_if_outdated = departure_version
                    .filter(|departure_version| *departure_version >= report.version)
                    .map(MergeResult::Outdated);
                let merge_result = merge_stored_record(&mut self.report, created_at, report, |report| report.version);
                if merge_result == MergeResult::New {
                    self.report_received_at = Some(now);
                }
                result_if_outdated.unwrap_or(merge_result)
            }
            Record::Card(metadata) => {
                let departure_version = self.departure.as_ref().map(|stored| stored.record.version);
                let result_if_outdated = departure_version
                    .filter(|departure_version| departure_version.incarnation >= metadata.version.incarnation)
                    .map(MergeResult::Outdated);
                let merge_result =
                    merge_stored_record(&mut self.metadata, created_at, Arc::from(metadata), |metadata| {
                        metadata.version
                    });
                result_if_outdated.unwrap_or(merge_result)
            }
            Record::Departure(departure) => {
                let report_version = self.report.as_ref().map(|stored| stored.record.version);
                let result_if_outdated = report_version
                    .filter(|report_version| *report_version > departure.version)
                    .map(MergeResult::Outdated);
                let merge_result =
                    merge_stored_record(&mut self.departure, created_at, departure, |departure| departure.version);
                result_if_outdated.unwrap_or(merge_result)
            }
            Record::Suspicion(suspicion) => self.merge_suspicion(now, created_at, suspicion),
            Record::Unknown(unknown) => self.merge_unknown_record(created_at, unknown),
        }
    }

    fn merge_suspicion(&mut self, now: Timestamp, created_at: Timestamp, suspicion: Suspicion) -> MergeResult {
        let already_suspected = self.is_suspected();
        let is_repeated_suspicion =
            self.suspicion.as_ref().is_some_and(|stored| stored.record.version == suspicion.version);
        if suspicion.version >= self.version() {
            self.suspected_version = Some(self.version());
        }

        // The latest suspicion wins, and content breaks ties. An older one is news only if it has just made the stored
        // one active, by setting `suspected_version` above.
        let is_newer =
            self.suspicion.as_ref().is_none_or(|stored| (created_at, &suspicion) > (stored.created_at, &stored.record));
        if is_newer {
            self.suspicion = Some(Box::new(StoredRecord { created_at, record: suspicion }));
        } else if already_suspected || !self.is_suspected() {
            return MergeResult::AlreadyKnown;
        }

        // Start the grace period, unless the host was already suspected. Start it for an inactive suspicion too, which
        // may become active later, unless it names the same version as the previous one.
        if !already_suspected && (self.is_suspected() || !is_repeated_suspicion) {
            self.suspicion_received_at = now;
        }
        if self.is_suspected() { MergeResult::New } else { MergeResult::AlreadyKnown }
    }

    fn merge_unknown_record(&mut self, created_at: Timestamp, unknown: UnknownRecord) -> MergeResult {
        let slot = self.unknown_records.iter_mut().find(|stored| stored.record.kind == unknown.kind);
        match slot {
            Some(stored) => {
                let mut updated_record = Some(stored.clone());
                let merge_result =
                    merge_stored_record(&mut updated_record, created_at, unknown, |unknown| unknown.version);
                if let Some(updated_record) = updated_record {
                    *stored = updated_record;
                }
                merge_result
            }
            None => {
                let position = self.unknown_records.partition_point(|stored| stored.record.kind < unknown.kind);
                self.unknown_records.insert(position, StoredRecord { created_at, record: unknown });
                // Keep the lowest kinds, regardless of arrival order.
                self.unknown_records.truncate(UNKNOWN_RECORD_KINDS_MAX);
                MergeResult::New
            }
        }
    }
}

/// Keeps the record with the higher version. For equal versions, keeps the greater age and the content that sorts
/// first.
fn merge_stored_record<R: Ord>(
    slot: &mut Option<impl BorrowMut<StoredRecord<R>> + From<StoredRecord<R>>>,
    created_at: Timestamp,
    record: R,
    version: impl Fn(&R) -> Version,
) -> MergeResult {
    let Some(stored) = slot.as_mut().map(BorrowMut::borrow_mut) else {
        *slot = Some(StoredRecord { created_at, record }.into());
        return MergeResult::New;
    };

    match version(&record).cmp(&version(&stored.record)) {
        std::cmp::Ordering::Greater => {
            *stored = StoredRecord { created_at, record };
            MergeResult::New
        }
        std::cmp::Ordering::Less => MergeResult::Outdated(version(&stored.record)),
        std::cmp::Ordering::Equal => {
            stored.created_at = stored.created_at.min(created_at);
            if record == stored.record {
                return MergeResult::AlreadyKnown;
            }

            let version = version(&record);
            if record < stored.record {
                stored.record = record;
            }
            MergeResult::Conflicting(version)
        }
    }
}

/// All known hosts, including the local one.
#[derive(Clone, Debug, Default)]
pub(crate) struct Roster {
    hosts: IdMap<Host>,
    /// Index of peers by address, with at most [`HOSTS_PER_ADDRESS_MAX`] each.
    by_address: BTreeSet<(IpAddr, NodeId)>,
}

impl Roster {
    pub fn get(&self, id: NodeId) -> Option<&Host> {
        self.hosts.get(id)
    }

    pub fn get_mut(&mut self, id: NodeId) -> Option<&mut Host> {
        self.hosts.get_mut(id)
    }

    /// A host's advertised address and port.
    pub fn socket_of(&self, id: NodeId) -> Option<SocketAddr> {
        self.get(id)?.metadata.as_ref().map(|stored| stored.record.endpoint.socket())
    }

    /// The session on a host's metadata.
    pub fn session_of(&self, id: NodeId) -> Option<SessionId> {
        SessionId::new(self.get(id)?.metadata_cache.session)
    }

    pub fn active_suspicion(&self, id: NodeId) -> Option<&Suspicion> {
        let host = self.get(id).filter(|host| host.is_suspected())?;
        host.suspicion.as_ref().map(|stored| &stored.record)
    }

    /// The accuser in the active suspicion of `id`.
    pub fn suspected_by(&self, id: NodeId) -> Option<NodeId> {
        self.active_suspicion(id).map(|suspicion| suspicion.by)
    }

    /// All hosts, sorted by id.
    pub fn iter(&self) -> impl Iterator<Item = (NodeId, &Host)> {
        self.hosts.iter()
    }

    /// Hosts between two ids, both included, in order.
    pub fn range(&self, from: NodeId, to: NodeId) -> impl Iterator<Item = (NodeId, &Host)> {
        self.hosts.iter_from(from).take_while(move |(id, _)| *id <= to)
    }

    pub fn update_local_host(&mut self, id: NodeId, update: impl FnOnce(&mut Host)) {
        let host = self.hosts.get_or_insert_with(id, Host::default);
        host.verification = VerificationState::Verified;
        update(host);
        host.update_metadata_cache();
    }

    pub fn is_verified(&self, id: NodeId) -> bool {
        self.get(id).is_some_and(Host::is_verified)
    }

    /// Marks `id` as verified. Returns whether this is a change.
    pub fn mark_verified(&mut self, id: NodeId) -> bool {
        let Some(host) = self.hosts.get_mut(id).filter(|host| host.metadata.is_some()) else { return false };
        std::mem::replace(&mut host.verification, VerificationState::Verified) != VerificationState::Verified
    }

    /// Whether a member at `confirming_peer` adds evidence by vouching for `id`: the host is unverified, is at another
    /// address, and has not been vouched for from there.
    pub fn is_new_confirming_peer(&self, id: NodeId, confirming_peer: IpAddr) -> bool {
        let is_new = |host: &Host| {
            host.verification != VerificationState::Verified
                && host.verification != VerificationState::ConfirmedBy(confirming_peer)
        };
        self.get(id).is_some_and(is_new) && self.socket_of(id).is_some_and(|address| address.ip() != confirming_peer)
    }

    /// Records that a member at `confirming_peer` vouches for `id`. Returns whether this verifies it.
    pub fn add_peer_confirmation(&mut self, id: NodeId, confirming_peer: IpAddr) -> bool {
        if !self.is_new_confirming_peer(id, confirming_peer) {
            return false;
        }
        let Some(host) = self.hosts.get_mut(id) else { return false };

        let is_second_confirmation = host.verification != VerificationState::Unverified;
        host.verification = if is_second_confirmation {
            VerificationState::Verified
        } else {
            VerificationState::ConfirmedBy(confirming_peer)
        };
        is_second_confirmation
    }

    pub fn len(&self) -> usize {
        self.hosts.len()
    }

    pub fn hosts_at_address(&self, address: IpAddr) -> impl Iterator<Item = NodeId> {
        let entries = self.by_address.range((address, NodeId::from_u64(0))..);
        entries.take_while(move |(entry_address, _)| *entry_address == address).map(|(_, id)| *id)
    }

    pub fn is_address_at_host_limit(&self, address: IpAddr) -> bool {
        self.hosts_at_address(address).count() >= HOSTS_PER_ADDRESS_MAX
    }

    pub fn merge(&mut self, now: Timestamp, created_at: Timestamp, record: Record) -> MergeResult {
        let id = record.id();
        let host = self.hosts.get_or_insert_with(id, Host::default);
        if !matches!(record, Record::Card(_)) {
            return host.merge(now, created_at, record);
        }

        let old_address = host.metadata.as_ref().map(|stored| stored.record.endpoint.address);
        let old_session = host.metadata.as_ref().map(|stored| stored.record.session);
        let merge_result = host.merge(now, created_at, record);
        host.update_metadata_cache();

        if host.metadata.as_ref().map(|stored| stored.record.session) != old_session {
            host.session_first_seen = now;
            host.verification = VerificationState::Unverified;
        }

        let new_address = host.metadata.as_ref().map(|stored| stored.record.endpoint.address);
        if old_address != new_address {
            self.update_address_index(id, old_address, new_address);
        }
        merge_result
    }

    pub fn remove(&mut self, id: NodeId) -> Option<Host> {
        let host = self.hosts.remove(id)?;
        self.update_address_index(id, host.metadata.as_ref().map(|stored| stored.record.endpoint.address), None);
        Some(host)
    }

    /// The merged records without local arrival metadata.
    #[cfg(test)]
    pub fn hosts_without_local_state(&self) -> Vec<Host> {
        let strip_local_state = |host: &Host| Host {
            metadata: host.metadata.clone(),
            report: host.report.clone(),
            unknown_records: host.unknown_records.clone(),
            departure: host.departure.clone(),
            suspicion: host.suspicion.clone(),
            ..Host::default()
        };
        self.hosts.iter().map(|(_, host)| strip_local_state(host)).collect()
    }

    fn update_address_index(&mut self, id: NodeId, old_address: Option<IpAddr>, new_address: Option<IpAddr>) {
        if let Some(address) = old_address {
            self.by_address.remove(&(address, id));
        }
        self.by_address.extend(new_address.map(|address| (address, id)));
    }
}
