//! Keeps forged metadata from replacing a live host. Any holder of the cluster key can spoof a source address, so we
//! ask which daemon really runs there. We send a *hello*, and the reply, a *welcome*, names a *session* (one run of a
//! daemon).
//!
//! The node consults this module before it merges metadata. Suppose that a record gives the live host lab3 a new
//! session. The record is held while up to three hellos go to its address.
//!
//! - If the new session answers, lab3 has restarted. The record is *released* to the node, which merges it.
//! - If another session answers, the record is dropped.
//! - If nothing answers, nothing contradicts the record, so it is released too. The host is then *unverified*, and is
//!   not listed until it answers or two members vouch for it.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use crate::model::{Aged, Destination, HostMetadata, Message, NodeId, Record, Report, Sender, SessionId, Timestamp};

use crate::cluster::gossip::context::{Effect, Effects, GossipContext};
use crate::cluster::gossip::state::roster::StoredRecord;

/// Attempts per validation. At 30% loss all three fail once in eight, and the address is treated as unresponsive.
const HELLO_ATTEMPTS_MAX: u8 = 3;
const HELLO_INTERVAL: Duration = Duration::from_millis(150);

/// How long a result is cached. No metadata record triggers another hello during this time.
const RESULT_CACHE_TTL: Duration = Duration::from_secs(1);

/// Maximum concurrent validations, sized for a cold start. Excess metadata records are dropped and recovered by digest
/// sync.
const VALIDATIONS_MAX: usize = 4_096;

/// Above this many validations no further metadata records are held, which bounds memory.
const PENDING_METADATA_MAX: usize = 1_024;

/// To *echo* metadata is to send it to its *owner*, the host that it describes, which supersedes a forgery. Metadata
/// from a third party is echoed only by the owner's *ring neighbours*: this many hosts on each side in id order.
const ECHOING_NEIGHBOURS_PER_SIDE: usize = 3;

#[derive(Clone, Debug, Default)]
pub(crate) struct AddressValidator {
    validations: BTreeMap<SocketAddr, AddressValidation>,
    deadline: Option<Timestamp>,
}

#[derive(Clone, Debug)]
struct AddressValidation {
    hellos_sent: u8,
    /// Time of the next retry, the timeout, or the expiry of the result.
    next_step_at: Timestamp,
    result: Option<ValidationResult>,
    /// Revalidate when the result expires, since the host may have restarted.
    needs_revalidation: bool,
    metadata: Option<StoredRecord<Box<HostMetadata>>>,
    /// The report that accompanied `metadata`.
    report: Option<StoredRecord<Report>>,
    /// The first two members that passed on the metadata. If the address times out, they vouch for the host instead.
    /// After a welcome, they are not needed.
    confirming_peers: [Option<IpAddr>; 2],
}

/// A held metadata record that is released, because its address responded in its session or timed out.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ValidatedMetadata {
    pub address: SocketAddr,
    pub metadata: StoredRecord<Box<HostMetadata>>,
    pub report: Option<StoredRecord<Report>>,
    pub confirming_peers: [Option<IpAddr>; 2],
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ValidationResult {
    Responded(SessionId),
    TimedOut,
}

impl AddressValidator {
    pub fn deadline(&self) -> Option<Timestamp> {
        self.deadline
    }

    pub fn has_pending_metadata(&self, id: NodeId) -> bool {
        self.validations
            .values()
            .any(|validation| validation.metadata.as_ref().is_some_and(|metadata| metadata.record.id == id))
    }

    /// Whether `metadata` must not be merged yet. It is held while its address is validated if it would:
    ///
    /// - give an available host a new session, in an equal or higher version, or
    /// - add a host at an occupied socket, or at an IP address that has its maximum of hosts.
    pub fn defer_if_metadata_conflicts(
        &mut self,
        cx: &GossipContext,
        created_at: Timestamp,
        metadata: &HostMetadata,
        confirming_peer: Option<IpAddr>,
        out: &mut Effects,
    ) -> bool {
        let address = metadata.endpoint.socket();
        let stored = cx.roster.get(metadata.id).and_then(|host| Some((host, host.metadata.as_ref()?)));
        let has_conflict = match stored {
            Some((host, stored)) => {
                let is_available = cx.state_of(metadata.id, host).is_available();
                stored.record.session != metadata.session && metadata.version >= stored.record.version && is_available
            }
            None => {
                cx.other_hosts_at(address, metadata.id).next().is_some()
                    || cx.roster.is_address_at_host_limit(address.ip())
            }
        };
        if !has_conflict {
            return false;
        }

        match self.validations.get(&address).and_then(|validation| validation.result) {
            Some(ValidationResult::Responded(session)) if session == metadata.session => false,
            // After a timeout, a known host's new session is accepted. A new host is still refused if the address is
            // full, or if the socket's current host is available because its reports still arrive.
            Some(ValidationResult::TimedOut) => {
                stored.is_none()
                    && (cx.roster.is_address_at_host_limit(address.ip())
                        || cx.other_hosts_at(address, metadata.id).any(|id| is_available(cx, id)))
            }
            // There is no result yet, or another session answered. Hold the record and ask, because the host may have
            // restarted since.
            Some(ValidationResult::Responded(_)) | None => {
                self.start_address_validation(
                    cx.now,
                    address,
                    Some(StoredRecord { created_at, record: Box::new(metadata.clone()) }),
                    out,
                );
                if let Some(validation) = self.validations.get_mut(&address) {
                    validation.add_confirming_peer(confirming_peer);
                }
                self.validate_unverified_hosts(cx, address.ip(), out);
                true
            }
        }
    }

    /// Validates the unverified hosts at an IP address that has its maximum of hosts. Those that answer become
    /// verified, and so are not evicted for the newcomer.
    fn validate_unverified_hosts(&mut self, cx: &GossipContext, address: IpAddr, out: &mut Effects) {
        if cx.roster.is_address_at_host_limit(address) {
            let hosts_at_address = cx.roster.hosts_at_address(address);
            let unverified = hosts_at_address.filter(|id| !cx.roster.is_verified(*id));
            let addresses: Vec<SocketAddr> = unverified.filter_map(|id| cx.roster.socket_of(id)).collect();
            addresses.into_iter().for_each(|address| self.start_address_validation(cx.now, address, None, out));
        }
    }

    /// Starts validating `address`, or schedules it for when the cached result expires.
    pub fn start_address_validation(
        &mut self,
        now: Timestamp,
        address: SocketAddr,
        metadata: Option<StoredRecord<Box<HostMetadata>>>,
        out: &mut Effects,
    ) {
        let metadata = if self.validations.len() < PENDING_METADATA_MAX { metadata } else { None };

        if let Some(validation) = self.validations.get_mut(&address) {
            if metadata.is_some() {
                validation.metadata = metadata;
                validation.report = None;
            }
            validation.needs_revalidation = validation.result.is_some();
        } else if self.validations.len() < VALIDATIONS_MAX {
            let next_step_at = now.after(HELLO_INTERVAL);
            self.validations.insert(
                address,
                AddressValidation {
                    hellos_sent: 1,
                    next_step_at,
                    result: None,
                    needs_revalidation: false,
                    metadata,
                    report: None,
                    confirming_peers: [None; 2],
                },
            );
            self.schedule_tick_at(next_step_at);
            out.push(Effect::SendHello(address));
        }
    }

    /// Whether `address` recently responded in `session`.
    pub fn has_responded_in_session(&self, address: SocketAddr, session: SessionId) -> bool {
        self.validations
            .get(&address)
            .is_some_and(|validation| validation.result == Some(ValidationResult::Responded(session)))
    }

    /// Whether `sender` was recently validated. Its source port is its listening port or the next one.
    pub fn is_validated(&self, sender: &Sender) -> bool {
        let ip = sender.address.ip().to_canonical();
        let port = sender.address.port();
        [port, port.saturating_sub(1)]
            .iter()
            .any(|port| self.has_responded_in_session(SocketAddr::new(ip, *port), sender.session))
    }

    /// The unverified host at `address` to evict first: one that was never heard, or else the one heard longest ago.
    pub fn eviction_candidate(cx: &GossipContext, address: IpAddr) -> Option<NodeId> {
        let unverified = cx.roster.hosts_at_address(address).filter_map(|id| {
            let host = cx.roster.get(id).filter(|host| id != cx.local_id && !host.is_verified())?;
            Some((host.last_heard, host.session_first_seen(), id))
        });
        unverified.min().map(|(.., id)| id)
    }

    /// Holds the latest report with its pending metadata. Returns whether any is pending.
    pub fn defer_report(&mut self, id: NodeId, created_at: Timestamp, record: &Record) -> bool {
        let Record::Report(report) = record else { return false };
        let mut validations = self.validations.values_mut();
        let validation = validations
            .find(|validation| validation.metadata.as_ref().is_some_and(|metadata| metadata.record.id == id));
        let Some(validation) = validation else { return false };

        let is_newer = |stored: &StoredRecord<Report>| stored.record.version < report.version;
        if validation.report.as_ref().is_none_or(is_newer) {
            validation.report = Some(StoredRecord { created_at, record: report.clone() });
        }
        true
    }

    /// Handles any welcome. Releases the held metadata record if its session matches; otherwise the metadata may be
    /// forged, and ring neighbours echo it to the responder.
    pub fn handle_hello_reply(
        &mut self,
        cx: &GossipContext,
        address: SocketAddr,
        session: SessionId,
        out: &mut Effects,
    ) -> Option<ValidatedMetadata> {
        let result = Some(ValidationResult::Responded(session));
        let next_step_at = cx.now.after(RESULT_CACHE_TTL);

        if let Some(validation) = self.validations.get_mut(&address) {
            validation.result = result;
            validation.next_step_at = next_step_at;
            validation.needs_revalidation = false;

            let metadata = validation.metadata.take()?;
            if metadata.record.session != session {
                if should_echo_metadata_of(cx, metadata.record.id) {
                    let records = vec![Aged::new(cx.now, metadata.created_at, Record::Card(metadata.record))];
                    out.push(Effect::Send(Destination::Stranger { address, session }, Message::Bundle { records }));
                }
                return None;
            }

            return Some(ValidatedMetadata {
                address,
                metadata,
                report: validation.report.take(),
                confirming_peers: [None; 2],
            });
        }

        if self.validations.len() < VALIDATIONS_MAX {
            let validation = AddressValidation {
                hellos_sent: 0,
                next_step_at,
                result,
                needs_revalidation: false,
                metadata: None,
                report: None,
                confirming_peers: [None; 2],
            };
            self.validations.insert(address, validation);
            self.schedule_tick_at(next_step_at);
        }
        None
    }

    /// Retries and restarts validations. Returns the metadata records released by a timeout.
    pub fn tick(&mut self, cx: &GossipContext, out: &mut Effects) -> Vec<ValidatedMetadata> {
        let mut timed_out_metadata = Vec::new();
        if self.deadline.is_none_or(|deadline| deadline > cx.now) {
            return timed_out_metadata;
        }

        for (address, validation) in
            self.validations.iter_mut().filter(|(_, validation)| validation.next_step_at <= cx.now)
        {
            if std::mem::take(&mut validation.needs_revalidation) {
                validation.result = None;
                validation.hellos_sent = 0;
            }

            if validation.result.is_none() && validation.hellos_sent < HELLO_ATTEMPTS_MAX {
                validation.hellos_sent += 1;
                validation.next_step_at = cx.now.after(HELLO_INTERVAL);
                out.push(Effect::SendHello(*address));
            } else if validation.result.is_none() {
                validation.result = Some(ValidationResult::TimedOut);
                validation.next_step_at = cx.now.after(RESULT_CACHE_TTL);
                timed_out_metadata.extend(validation.metadata.take().map(|metadata| ValidatedMetadata {
                    address: *address,
                    metadata,
                    report: validation.report.take(),
                    confirming_peers: validation.confirming_peers,
                }));
            }
        }

        self.validations.retain(|_, validation| validation.next_step_at > cx.now);
        self.deadline = self.validations.values().map(|validation| validation.next_step_at).min();
        timed_out_metadata
    }

    fn schedule_tick_at(&mut self, next_step_at: Timestamp) {
        self.deadline = Some(self.deadline.map_or(next_step_at, |deadline| deadline.min(next_step_at)));
    }
}

impl AddressValidation {
    fn add_confirming_peer(&mut self, confirming_peer: Option<IpAddr>) {
        if !self.confirming_peers.contains(&confirming_peer)
            && let Some(empty_slot) = self.confirming_peers.iter_mut().find(|empty_slot| empty_slot.is_none())
        {
            *empty_slot = confirming_peer;
        }
    }
}

/// Returns the hosts at `address` whose metadata records match the session in a welcome.
pub(crate) fn hosts_matching_hello_reply(
    cx: &GossipContext,
    address: SocketAddr,
    session: SessionId,
    out: &mut Effects,
) -> Vec<NodeId> {
    let (matching, others): (Vec<NodeId>, Vec<NodeId>) =
        cx.other_hosts_at(address, cx.local_id).partition(|id| cx.roster.session_of(*id) == Some(session));
    for id in others {
        // The stored metadata record is forged, or the host has restarted and will ignore it.
        echo_metadata_to_owner(cx, id, Destination::Stranger { address, session }, out);
    }
    matching
}

fn is_available(cx: &GossipContext, id: NodeId) -> bool {
    cx.roster.get(id).is_some_and(|host| cx.state_of(id, host).is_available())
}

pub(crate) fn echo_metadata_to_owner(cx: &GossipContext, id: NodeId, destination: Destination, out: &mut Effects) {
    let metadata = cx.roster.metadata_of(cx.now, id);
    out.extend(metadata.map(|metadata| Effect::Send(destination, Message::Bundle { records: vec![metadata] })));
}

pub(crate) fn echo_metadata_if_neighbour(cx: &GossipContext, id: NodeId, out: &mut Effects) {
    if should_echo_metadata_of(cx, id) {
        echo_metadata_to_owner(cx, id, Destination::Member(id), out);
    }
}

/// Whether we are a ring neighbour of `id`, and have finished joining.
fn should_echo_metadata_of(cx: &GossipContext, id: NodeId) -> bool {
    let ring = &cx.live_set.responsive_ids;
    let (Ok(index), Ok(local_index)) = (ring.binary_search(&id), ring.binary_search(&cx.local_id)) else {
        return false;
    };
    let distance = index.abs_diff(local_index);
    distance.min(ring.len() - distance) <= ECHOING_NEIGHBOURS_PER_SIDE && !cx.is_joining
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::gossip::context::fixture::Fixture;
    use crate::model::Version;

    /// A newer metadata record for `host` with a different session.
    fn restarted_metadata(fixture: &Fixture, host: usize) -> HostMetadata {
        let stored = fixture.roster.get(fixture.id(host)).and_then(|host| host.metadata.as_ref()).unwrap();
        let session = SessionId::from_entropy(99);
        HostMetadata { session, version: Version { incarnation: 2, sequence: 1 }, ..stored.record.as_ref().clone() }
    }

    #[test]
    fn metadata_with_new_session_waits_for_handshake() {
        let fixture = Fixture::new(3);
        let (metadata, cx) = (restarted_metadata(&fixture, 1), fixture.context());
        let (address, mut validator, mut out) =
            (metadata.endpoint.socket(), AddressValidator::default(), Effects::new());
        assert!(validator.defer_if_metadata_conflicts(&cx, fixture.now, &metadata, None, &mut out));
        assert_eq!((&out[..], validator.has_pending_metadata(metadata.id)), (&[Effect::SendHello(address)][..], true));
        // A duplicate causes no second hello.
        assert!(validator.defer_if_metadata_conflicts(&cx, fixture.now, &metadata, None, &mut out));
        assert_eq!(out.len(), 1);
        let result = validator.handle_hello_reply(&cx, address, metadata.session, &mut out);
        assert_eq!(result.map(|released| *released.metadata.record), Some(metadata.clone()));
        assert!(
            !validator.defer_if_metadata_conflicts(&cx, fixture.now, &metadata, None, &mut out)
                && !validator.has_pending_metadata(metadata.id)
        );
    }

    #[test]
    fn metadata_is_dropped_if_handshake_shows_other_session() {
        let mut fixture = Fixture::new(3);
        let metadata = restarted_metadata(&fixture, 1);
        let owner_session = fixture.roster.session_of(metadata.id).unwrap();
        let (address, mut validator, mut out) =
            (metadata.endpoint.socket(), AddressValidator::default(), Effects::new());
        validator.defer_if_metadata_conflicts(&fixture.context(), fixture.now, &metadata, None, &mut out);
        assert_eq!(validator.handle_hello_reply(&fixture.context(), address, owner_session, &mut out), None);
        let echo = out.pop();
        assert!(
            matches!(echo, Some(Effect::Send(Destination::Stranger { .. }, _))),
            "the record is echoed to its owner: {echo:?}"
        );
        for (millis, expected_hellos) in [(0, 1), (999, 1), (1, 2)] {
            fixture.advance_millis(millis);
            assert_eq!(validator.tick(&fixture.context(), &mut out), []);
            assert!(validator.defer_if_metadata_conflicts(&fixture.context(), fixture.now, &metadata, None, &mut out));
            assert_eq!(out.len(), expected_hellos, "{millis}");
        }
    }

    #[test]
    fn deferred_metadata_is_merged_after_three_failed_hellos() {
        let mut fixture = Fixture::new(3);
        let (start, metadata) = (fixture.now, restarted_metadata(&fixture, 1));
        let (mut validator, mut out) = (AddressValidator::default(), Effects::new());
        validator.defer_if_metadata_conflicts(&fixture.context(), fixture.now, &metadata, None, &mut out);
        let released_metadata = loop {
            fixture.now = validator.deadline().unwrap();
            if let Some(released) = validator.tick(&fixture.context(), &mut out).pop() {
                break released.metadata;
            }
        };
        assert_eq!((out.len(), fixture.now.since(start).as_millis()), (3, 450));
        assert_eq!((*released_metadata.record, released_metadata.created_at), (metadata.clone(), start));
        assert!(!validator.defer_if_metadata_conflicts(&fixture.context(), fixture.now, &metadata, None, &mut out));
    }

    #[test]
    fn metadata_update_in_same_session_needs_no_validation() {
        let fixture = Fixture::new(3);
        let session = fixture.roster.session_of(fixture.id(1)).unwrap();
        let metadata = HostMetadata { session, ..restarted_metadata(&fixture, 1) };
        let (mut validator, mut out) = (AddressValidator::default(), Effects::new());
        assert!(!validator.defer_if_metadata_conflicts(&fixture.context(), fixture.now, &metadata, None, &mut out));
        assert_eq!(out, []);
    }

    #[test]
    fn handshake_verifies_host_only_if_session_matches() {
        let fixture = Fixture::new(3);
        let (id, cx) = (fixture.id(1), fixture.context());
        let address = cx.roster.socket_of(id).unwrap();
        let (session, mut out) = (SessionId::from_entropy(99), Effects::new());
        assert_eq!(hosts_matching_hello_reply(&cx, address, session, &mut out), []);
        let records = vec![cx.roster.metadata_of(cx.now, id).unwrap()];
        let echo = Effect::Send(Destination::Stranger { address, session }, Message::Bundle { records });
        assert_eq!(out, [echo]);
        assert_eq!(
            hosts_matching_hello_reply(&cx, address, cx.roster.session_of(id).unwrap(), &mut Effects::new()),
            [id]
        );
    }

    #[test]
    fn only_ring_neighbours_echo_metadata_to_its_owner() {
        let fixture = Fixture::new(9);
        let is_echoed = |host: &usize| {
            let mut out = Effects::new();
            echo_metadata_if_neighbour(&fixture.context(), fixture.id(*host), &mut out);
            !out.is_empty()
        };
        assert_eq!((1..9).filter(is_echoed).collect::<Vec<_>>(), [1, 2, 3, 6, 7, 8]);
    }

    #[test]
    fn validations_and_held_records_are_bounded() {
        let fixture = Fixture::new(3);
        let held = StoredRecord { created_at: fixture.now, record: Box::new(restarted_metadata(&fixture, 1)) };
        let mut validator = AddressValidator::default();
        for port in 0..5_000 {
            let address = SocketAddr::from(([192, 0, 2, 1], port));
            validator.start_address_validation(fixture.now, address, Some(held.clone()), &mut Effects::new());
        }

        let held_count = validator.validations.values().filter(|validation| validation.metadata.is_some()).count();
        assert_eq!((validator.validations.len(), held_count), (VALIDATIONS_MAX, PENDING_METADATA_MAX));
    }
}
