//! Asks peers for the reports and metadata that the broadcast failed to deliver (Demers et al., PODC 1987). The node's
//! tick scans the table for them, and sends nothing unless records were lost.
//!
//! Each host publishes a report of its metrics once per interval T. If the latest is older than 1.35 T, it is
//! *overdue*, and we request a newer one from some peer.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::model::{
    Aged, Destination, HostState, KnownVersion, Message, NodeId, Record, SeededRng, Timestamp, Version,
};

use super::peer_order::PeerOrder;
use crate::cluster::gossip::broadcast::relay_selector::PeerSelector;
use crate::cluster::gossip::context::{Effect, Effects, GossipContext};
use crate::cluster::gossip::state::groups;
use crate::cluster::gossip::state::outgoing::limit_unknown_records;
use crate::cluster::gossip::state::roster::Host;

/// Maximum metadata records per request: the number of reports that fit the largest datagram.
pub(crate) const METADATA_REQUEST_IDS_MAX: usize = 64;

/// Scans per T, so that a lost report is noticed within seconds.
const SCANS_PER_INTERVAL: u32 = 12;

/// A report is overdue at this percentage of T, which covers jitter and the relay's batching delay.
const OVERDUE_THRESHOLD_PERCENT: u32 = 135;

/// Maximum percentage of hosts per request, so that one peer does not send the whole table after an outage.
const REQUESTED_HOSTS_PERCENT_MAX: usize = 40;

/// Exponential backoff for metadata requests. Responses can be lost, but a constantly changing metadata record must not
/// cause constant requests.
const REQUEST_BACKOFF_BASE: Duration = Duration::from_secs(1);
const BACKOFF_DOUBLINGS_MAX: u32 = 5;

/// The backoff resets after this long without a request.
const BACKOFF_RESET_DELAY: Duration = Duration::from_secs(60);

/// After this many consecutive missed reports we ask their host directly, which tells it that the relay that should
/// forward them has failed. At 10% loss this happens by chance for one report in 150.
const CONSECUTIVE_MISS_THRESHOLD: u8 = 3;

/// Maximum hosts with a recent metadata request. Any others are fake or will arrive by digest sync.
const TRACKED_REQUESTS_MAX: usize = 16_384;

#[derive(Clone, Copy, Debug)]
struct MetadataBackoff {
    last_request_at: Timestamp,
    doublings: u32,
}

/// A report that the broadcast did not deliver.
#[derive(Clone, Copy, Debug)]
struct MissedReport {
    /// The version preceding the missed report.
    version: Version,
    consecutive_misses: u8,
    was_requested_from_origin: bool,
}

#[derive(Clone, Debug)]
pub(crate) struct ReportRepair {
    peer_order: PeerOrder,
    tick_window_start: Timestamp,
    deadline: Timestamp,
    metadata_request_backoffs: BTreeMap<NodeId, MetadataBackoff>,
    /// Hosts whose last report was missed.
    missed_reports: BTreeMap<NodeId, MissedReport>,
}

impl ReportRepair {
    pub fn new(now: Timestamp) -> Self {
        Self {
            peer_order: PeerOrder::default(),
            tick_window_start: now,
            deadline: now,
            metadata_request_backoffs: BTreeMap::new(),
            missed_reports: BTreeMap::new(),
        }
    }

    /// The earliest time of the next scan, about T/12 after the last. From then on, any tick runs the scan.
    pub fn tick_window_start(&self) -> Timestamp {
        self.tick_window_start
    }

    /// The latest time of the next scan, at which the daemon must wake up. It is postponed while no record can be
    /// overdue, so that an idle daemon wakes less often.
    pub fn deadline(&self) -> Timestamp {
        self.deadline
    }

    pub fn remove_host(&mut self, id: NodeId) {
        self.metadata_request_backoffs.remove(&id);
        self.missed_reports.remove(&id);
    }

    /// Whether to request the metadata of `id` now. Records the request if so.
    pub fn try_request_metadata(&mut self, cx: &GossipContext, id: NodeId) -> bool {
        cx.roster.get(id).is_some_and(|host| !host.has_current_metadata())
            && self.try_request_newer_metadata(cx.now, id)
    }

    /// Like [`Self::try_request_metadata`], after a record that does not match the stored metadata record.
    pub fn try_request_newer_metadata(&mut self, now: Timestamp, id: NodeId) -> bool {
        // Schedule the next scan as early as allowed, so that it can repeat the request if the metadata is still
        // missing.
        self.deadline = self.tick_window_start;

        let backoff = self
            .metadata_request_backoffs
            .get(&id)
            .filter(|backoff| now.since(backoff.last_request_at) <= BACKOFF_RESET_DELAY);
        let doublings = match backoff {
            Some(backoff)
                if now.since(backoff.last_request_at) < REQUEST_BACKOFF_BASE * 2u32.pow(backoff.doublings) =>
            {
                return false;
            }
            Some(backoff) => (backoff.doublings + 1).min(BACKOFF_DOUBLINGS_MAX),
            None => 0,
        };

        if backoff.is_none() && self.metadata_request_backoffs.len() >= TRACKED_REQUESTS_MAX {
            return false;
        }
        self.metadata_request_backoffs.insert(id, MetadataBackoff { last_request_at: now, doublings });
        true
    }

    pub fn tick(&mut self, cx: &GossipContext, rng: &mut SeededRng, peer_selector: &PeerSelector, out: &mut Effects) {
        if self.tick_window_start > cx.now {
            return;
        }

        let delay = rng.jitter(cx.settings.interval / SCANS_PER_INTERVAL, 5);
        let next_overdue_at = next_overdue_at(cx);
        self.tick_window_start = cx.now.after(delay);
        // Wake up half a scan period (`delay`) after the next report becomes overdue. Scanning in every period would on
        // average notice the report just as late: by 0.8 s if T is 20 s.
        self.deadline = next_overdue_at.after(delay / 2).max(self.tick_window_start);
        self.metadata_request_backoffs
            .retain(|_, backoff| cx.now.since(backoff.last_request_at) <= BACKOFF_RESET_DELAY);

        if next_overdue_at > cx.now {
            return;
        }

        let mut overdue_versions = overdue_reports(cx, rng);
        let missing_metadata = self.hosts_without_metadata(cx);
        if overdue_versions.is_empty() && missing_metadata.is_empty() {
            return;
        }

        // `Look` asks for reports that are newer than the `known` versions, and `WantCards` for metadata records.
        if let Some(owner) = self.take_repeatedly_missed_host(cx, &mut overdue_versions, peer_selector) {
            let to = Destination::Member(owner.id);
            out.push(Effect::Send(to, Message::Look { known: vec![owner] }));
        }

        let Some(peer) = self.peer_order.next_peer(cx, rng, peer_selector) else { return };
        if !overdue_versions.is_empty() {
            out.push(Effect::Send(Destination::Member(peer), Message::Look { known: overdue_versions }));
        }
        if !missing_metadata.is_empty() {
            out.push(Effect::Send(Destination::Member(peer), Message::WantCards { ids: missing_metadata }));
        }
    }

    /// Finds a responsive host whose last three or more reports were missed, and removes it from `overdue_versions`.
    /// The caller asks that host directly, at most once per missed report.
    fn take_repeatedly_missed_host(
        &mut self,
        cx: &GossipContext,
        overdue_versions: &mut Vec<KnownVersion>,
        peer_selector: &PeerSelector,
    ) -> Option<KnownVersion> {
        // Forget a host's misses once a report arrives in time. If we held version 5 at the last miss, version 6 is
        // taken for the repair, but version 7 ends the series.
        self.missed_reports.retain(|id, missed_report| {
            let stored = cx.roster.get(*id).map(Host::version);
            stored == Some(missed_report.version) || stored == missed_report.version.next()
        });
        // A small cluster has no relays that could have failed.
        if cx.live_set.prefix_bits >= groups::DIRECT_MODE_PREFIX_BITS {
            return None;
        }

        for KnownVersion { id, version } in overdue_versions.iter().copied() {
            let previous = self.missed_reports.get(&id).copied();
            if previous.is_none_or(|previous| previous.version != version) {
                let consecutive_misses = previous.map_or(1, |previous| previous.consecutive_misses.saturating_add(1));
                self.missed_reports
                    .insert(id, MissedReport { version, consecutive_misses, was_requested_from_origin: false });
            }
        }

        let index = overdue_versions.iter().position(|known| {
            let missed_report = self.missed_reports.get(&known.id);
            missed_report.is_some_and(|missed_report| {
                missed_report.consecutive_misses >= CONSECUTIVE_MISS_THRESHOLD
                    && !missed_report.was_requested_from_origin
            }) && peer_selector.is_responsive(known.id)
        })?;

        let known = overdue_versions.swap_remove(index);
        if let Some(missed_report) = self.missed_reports.get_mut(&known.id) {
            missed_report.was_requested_from_origin = true;
        }
        Some(known)
    }

    /// Reporting hosts whose current metadata record is missing.
    fn hosts_without_metadata(&mut self, cx: &GossipContext) -> Vec<NodeId> {
        let missing = cx.roster.iter().filter(|(id, host)| *id != cx.local_id && !host.has_current_metadata());
        let missing = missing.map(|(id, _)| id).take(METADATA_REQUEST_IDS_MAX);
        missing.filter(|id| self.try_request_metadata(cx, *id)).collect()
    }
}

/// The age at which the report of `host` is overdue.
fn overdue_age_threshold(cx: &GossipContext, host: &Host) -> Duration {
    cx.live_set.expiry_thresholds(host).interval * OVERDUE_THRESHOLD_PERCENT / 100
}

/// The earliest time at which a record can become overdue, at most T from now.
fn next_overdue_at(cx: &GossipContext) -> Timestamp {
    let mut earliest_overdue_at = cx.now.after(cx.settings.interval);
    for (id, host) in cx.roster.iter().filter(|(id, _)| *id != cx.local_id) {
        let overdue_at =
            host.report.as_ref().map_or(cx.now, |stored| stored.created_at.after(overdue_age_threshold(cx, host)));
        if overdue_at < earliest_overdue_at && cx.live_set.is_live(id) {
            earliest_overdue_at = overdue_at;
        }
        if earliest_overdue_at <= cx.now || !host.has_current_metadata() {
            return cx.now;
        }
    }
    earliest_overdue_at
}

/// Live, unsuspected hosts with overdue reports; a random subset if there are too many.
fn overdue_reports(cx: &GossipContext, rng: &mut SeededRng) -> Vec<KnownVersion> {
    let mut overdue_versions = Vec::new();
    for (id, host) in cx.roster.iter() {
        let is_overdue =
            host.report.as_ref().is_none_or(|stored| cx.now.since(stored.created_at) > overdue_age_threshold(cx, host));
        if is_overdue && id != cx.local_id && cx.live_set.is_live(id) && !host.is_suspected() {
            overdue_versions.push(KnownVersion { id, version: host.version() });
        }
    }

    let max_count = (cx.live_set.live_ids.len() * REQUESTED_HOSTS_PERCENT_MAX / 100).max(1);
    if overdue_versions.len() > max_count {
        rng.shuffle(&mut overdue_versions);
        overdue_versions.truncate(max_count);
    }
    overdue_versions
}

/// Responds with newer reports, departures and suspicions.
pub(crate) fn handle_report_request(
    cx: &GossipContext,
    requester: Destination,
    known: &[KnownVersion],
    out: &mut Effects,
) {
    let mut records: Vec<Aged<Record>> = known.iter().flat_map(|known| records_newer_than(cx, *known)).collect();
    limit_unknown_records(&mut records);
    if !records.is_empty() {
        out.push(Effect::SendResponse(requester, records));
    }
}

fn records_newer_than(cx: &GossipContext, known: KnownVersion) -> Vec<Aged<Record>> {
    let Some(host) = cx.roster.get(known.id).filter(|host| host.is_verified()) else { return Vec::new() };
    if host.version() <= known.version {
        return cx.roster.suspicion_of(cx.now, known.id).into_iter().collect();
    }
    match cx.state_of(known.id, host) {
        HostState::Left => cx.roster.departure_of(cx.now, known.id).into_iter().collect(),
        HostState::Fresh | HostState::Late | HostState::Suspect => cx.roster.latest_records(cx.now, known.id),
        HostState::Dead => Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::gossip::broadcast::relay_selector::fixture::PeerFixture;
    use crate::cluster::gossip::context::fixture::Fixture;

    /// The effects of a first scan.
    fn first_scan_effects(fixture: &Fixture) -> Effects {
        let (mut repair, mut rng, mut out) = (ReportRepair::new(fixture.now), SeededRng::new(1), Effects::new());
        repair.tick(&fixture.context(), &mut rng, &PeerFixture::all_responsive().selector(), &mut out);
        out
    }

    #[test]
    fn overdue_report_is_requested_from_peer() {
        let mut fixture = Fixture::new(2);
        fixture.advance_millis(27_000);
        assert_eq!(first_scan_effects(&fixture), []);
        fixture.advance_millis(1);
        let (id, to) = (fixture.id(1), Destination::Member(fixture.id(1)));
        let known = vec![KnownVersion { id, version: fixture.roster.get(id).map(Host::version).unwrap() }];
        assert_eq!(first_scan_effects(&fixture), [Effect::Send(to, Message::Look { known })]);
    }

    #[test]
    fn repair_request_covers_at_most_40_percent_of_hosts() {
        let mut fixture = Fixture::new(10);
        fixture.advance_millis(30_000);
        let out = first_scan_effects(&fixture);
        let [Effect::Send(_, Message::Look { known })] = &out[..] else { panic!("{out:?}") };
        assert_eq!(known.len(), 4);
    }

    #[test]
    fn report_repair_skips_unresponsive_peers_and_retries() {
        let mut fixture = Fixture::new(4);
        fixture.advance_millis(30_000);
        let (mut repair, mut rng, mut out) = (ReportRepair::new(fixture.now), SeededRng::new(1), Effects::new());
        let all_peers = [1, 2, 3].map(|host| fixture.id(host));
        repair.tick(&fixture.context(), &mut rng, &PeerFixture::with_unresponsive(&all_peers).selector(), &mut out);
        assert_eq!(out, []);
        let delay = repair.deadline().since(fixture.now).as_millis();
        assert!((1_580..=1_750).contains(&delay), "{delay}");
        fixture.now = repair.deadline();
        repair.tick(
            &fixture.context(),
            &mut rng,
            &PeerFixture::with_unresponsive(&[all_peers[0], all_peers[2]]).selector(),
            &mut out,
        );
        assert!(matches!(out[..], [Effect::Send(Destination::Member(id), _)] if id == fixture.id(2)), "{out:?}");
    }

    #[test]
    fn host_is_asked_directly_after_three_missed_reports() {
        let mut fixture = Fixture::new(40);
        fixture.live_set.prefix_bits = groups::choose_prefix_bits(&fixture.live_set.live_ids);
        let (mut repair, mut rng, peer_fixture) =
            (ReportRepair::new(fixture.now), SeededRng::new(1), PeerFixture::all_responsive());
        let mut direct_request_rounds = Vec::new();
        for round in 0..5 {
            // All other reports arrive.
            fixture.advance_millis(20_000);
            (1..40).filter(|host| *host != 7).for_each(|host| fixture.publish_report(host));
            fixture.advance_millis(7_001);
            let mut out = Effects::new();
            repair.tick(&fixture.context(), &mut rng, &peer_fixture.selector(), &mut out);
            let [Effect::Send(Destination::Member(id), Message::Look { known })] = &out[..] else { panic!("{out:?}") };
            assert_eq!(known.iter().map(|known| known.id).collect::<Vec<_>>(), [fixture.id(7)]);
            direct_request_rounds.extend((*id == fixture.id(7)).then_some(round));
            // The repair succeeds.
            fixture.publish_report(7);
        }
        assert_eq!(direct_request_rounds, [2, 3, 4]);
    }

    #[test]
    fn metadata_requests_back_off_exponentially() {
        let mut fixture = Fixture::new(2);
        let (start, id, mut repair) = (fixture.now, fixture.id(1), ReportRepair::new(fixture.now));
        assert!(!repair.try_request_metadata(&fixture.context(), id));
        fixture.restart_host(1);
        let mut request_times = Vec::new();
        while fixture.now.since(start) < Duration::from_secs(100) {
            if repair.try_request_metadata(&fixture.context(), id) {
                request_times.push(fixture.now.since(start).as_secs());
            }
            fixture.advance_millis(500);
        }
        assert_eq!(request_times, [0, 1, 3, 7, 15, 31, 63, 95]);
        // The backoff resets after a minute.
        fixture.advance_millis(60_000);
        assert!(repair.try_request_metadata(&fixture.context(), id));
        fixture.advance_millis(1_000);
        assert!(repair.try_request_metadata(&fixture.context(), id));
    }

    #[test]
    fn repair_response_contains_newer_reports_and_suspicions() {
        let mut fixture = Fixture::new(4);
        let requester = Destination::Member(fixture.id(3));
        let stored_version = |fixture: &Fixture, host| fixture.roster.get(fixture.id(host)).map(Host::version).unwrap();
        let known: Vec<KnownVersion> =
            (1..3).map(|host| KnownVersion { id: fixture.id(host), version: stored_version(&fixture, host) }).collect();
        let respond = |fixture: &Fixture| {
            let mut out = Effects::new();
            handle_report_request(&fixture.context(), requester, &known, &mut out);
            out
        };
        assert_eq!(respond(&fixture), []);
        fixture.publish_report(1);
        fixture.advance_millis(1_000);
        fixture.add_suspicion(fixture.id(2), fixture.id(3));
        let out = respond(&fixture);
        let [Effect::SendResponse(_, records)] = &out[..] else { panic!("{out:?}") };
        let returned: Vec<(NodeId, bool)> =
            records.iter().map(|record| (record.value.id(), matches!(record.value, Record::Suspicion(_)))).collect();
        assert_eq!(returned, [(fixture.id(1), false), (fixture.id(2), true)]);
    }
}
