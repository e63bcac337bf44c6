//! Decides whether a received record may enter the host table. The node asks before it checks who wrote the record.
//! These rules keep out long-dead hosts, forbidden addresses and more hosts than the table may hold.

use std::net::IpAddr;

use crate::model::{HostMetadata, Record, Sender, Timestamp, is_advertisable};

use crate::cluster::gossip::context::GossipContext;
use crate::cluster::gossip::state::expiry::ExpiryThresholds;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AdmissionDecision {
    Granted,
    /// Drop it. A newer one may be accepted.
    Denied,
    /// Reject the host, and do not request it again before this time.
    RejectedUntil(Timestamp),
}

/// Checks a record. Adding or reviving a host needs a recent record, so that old copies cannot bring back a dead one.
///
/// `last_alive_time` is the creation time of the host's youngest record in the datagram. `was_rejected` means that the
/// host was recently rejected.
pub(crate) fn check_admission(
    cx: &GossipContext,
    last_alive_time: Timestamp,
    sender: &Sender,
    record: &Record,
    was_rejected: bool,
) -> AdmissionDecision {
    let host = cx.roster.get(record.id());
    let expiry = cx.expiry_thresholds_of(record.id());
    // A host counts as live while our records of it are recent, even if it is suspected of having crashed.
    let is_live = host.is_some_and(|host| {
        host.newest_record_at().is_some_and(|created_at| cx.now.since(created_at) <= expiry.dead_age())
    });
    let time_since_alive = cx.now.since(last_alive_time);
    // A version starts with an *incarnation*, initially the Unix time. Refuse one that is over a year ahead, so that a
    // host can always supersede a forged record of itself. An unset clock imposes no limit.
    if record.version().incarnation > cx.clock.max_incarnation(cx.now) {
        return AdmissionDecision::Denied;
    }

    let is_admitted = match record {
        Record::Card(metadata) => {
            if !has_usable_addresses(cx, metadata, sender) || !is_endpoint_allowed(cx, metadata) {
                return AdmissionDecision::RejectedUntil(cx.now.after(expiry.dead_age()));
            }

            // The host may report less often than we assume, so allow for the interval that it advertises.
            let advertised_expiry = ExpiryThresholds { interval: metadata.interval().max(expiry.interval) };
            let is_known_incarnation =
                host.is_some_and(|host| metadata.version.incarnation <= host.version().incarnation);
            // Metadata of any age is admitted for a live host, unless it starts a new incarnation, as after a restart.
            is_live && is_known_incarnation || time_since_alive <= advertised_expiry.max_admission_age()
        }
        Record::Report(_) | Record::Unknown(_) => {
            let has_room = host.is_some() || cx.roster.len() < cx.settings.hosts_max;
            has_room && !was_rejected && (is_live || time_since_alive <= expiry.max_admission_age())
        }
        // Departures and suspicions of unknown hosts could be used to fill the table.
        Record::Departure(_) => host.is_some() && time_since_alive <= expiry.tombstone_lifetime(),
        Record::Suspicion(_) => host.is_some() && time_since_alive <= expiry.dead_age(),
    };
    if is_admitted { AdmissionDecision::Granted } else { AdmissionDecision::Denied }
}

/// Whether all addresses on a metadata record are usable. Loopback is allowed only if we and the sender are both on
/// loopback.
fn has_usable_addresses(cx: &GossipContext, metadata: &HostMetadata, sender: &Sender) -> bool {
    let is_loopback_cluster = cx.endpoint.address.is_loopback() && sender.address.ip().to_canonical().is_loopback();
    let is_usable = |address: &IpAddr| is_advertisable(*address) || is_loopback_cluster && address.is_loopback();
    is_usable(&metadata.endpoint.address) && metadata.more_addresses.iter().all(is_usable)
}

/// Whether the advertised address and port are acceptable. `valid_ips` must allow the address. The pair must not be our
/// own, and must match any that is stored under the same id.
fn is_endpoint_allowed(cx: &GossipContext, metadata: &HostMetadata) -> bool {
    let address = metadata.endpoint.address;
    let stored =
        cx.roster.get(metadata.id).and_then(|host| host.metadata.as_ref()).map(|stored| stored.record.endpoint);
    // Two addresses can hash to the same id. Keep the stored host; the one with the higher address changes its id.
    let has_no_id_collision =
        stored.is_none_or(|stored| (stored.address, stored.port) == (address, metadata.endpoint.port));
    cx.settings.allowed_networks.accepts(address)
        && has_no_id_collision
        && metadata.endpoint.socket() != cx.endpoint.socket()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::cluster::gossip::context::fixture::Fixture;
    use crate::cluster::gossip::test_records::{endpoint, metadata, report};
    use crate::model::{Body, Departure, SessionId, Version};

    const NEXT_VERSION: Version = Version { incarnation: 1, sequence: 9 };

    fn admission(fixture: &Fixture, record: &Record, time_since_alive: Duration) -> AdmissionDecision {
        let sender = Sender { address: endpoint(1).socket(), session: SessionId::from_entropy(9), member: None };
        check_admission(&fixture.context(), fixture.now.before(time_since_alive), &sender, record, false)
    }

    #[test]
    fn new_host_is_admitted_only_with_recent_record() {
        let fixture = Fixture::new(3);
        let (metadata, report) =
            (metadata(77, NEXT_VERSION, Body::default()), report(77, NEXT_VERSION, 0, Body::default()));
        for record in [Record::Card(Box::new(metadata)), Record::Report(report)] {
            assert_eq!(admission(&fixture, &record, Duration::from_secs(60)), AdmissionDecision::Granted);
            assert_eq!(admission(&fixture, &record, Duration::from_secs(61)), AdmissionDecision::Denied);
        }
    }

    #[test]
    fn records_for_local_address_and_unknown_departures_are_rejected() {
        let fixture = Fixture::new(3);
        let local_address_record =
            Record::Card(Box::new(metadata(fixture.host_number(0), NEXT_VERSION, Body::default())));
        assert!(matches!(
            admission(&fixture, &local_address_record, Duration::ZERO),
            AdmissionDecision::RejectedUntil(_)
        ));
        let departure =
            |id| Record::Departure(Departure { id, version: NEXT_VERSION, end: None, tail: Body::default() });
        assert_eq!(admission(&fixture, &departure(endpoint(77).id()), Duration::ZERO), AdmissionDecision::Denied);
        assert_eq!(admission(&fixture, &departure(fixture.id(1)), Duration::ZERO), AdmissionDecision::Granted);
    }

    #[test]
    fn stored_id_keeps_its_address() {
        let fixture = Fixture::new(3);
        let colliding = HostMetadata { id: fixture.id(1), ..metadata(77, NEXT_VERSION, Body::default()) };
        let decision = admission(&fixture, &Record::Card(Box::new(colliding)), Duration::ZERO);
        assert!(matches!(decision, AdmissionDecision::RejectedUntil(_)));
    }
}
