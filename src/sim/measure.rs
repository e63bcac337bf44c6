//! Measures a simulated fleet: what each host knows of the others, how old that data is, and the traffic.
//!
//! An *observer* is the host whose table is read, and a *subject* is a host in that table. Ages are given in units of
//! T, the report interval. A *collector* only monitors and accepts no work.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use crate::cluster::gossip::{Event, MembershipSummary};
use crate::cluster::session::RejectReason;
use crate::facts;
use crate::model::{Age, Body, HostState, HostView, NodeId, Row, Timestamp, Version};

use super::fleet::Fleet;
use super::neighbours::ArpLookupCounts;
use super::network::HostTraffic;

/// Ages are counted in hundredths of T up to this limit. Older ones are clamped.
const LAST_AGE_BUCKET_INDEX: usize = 2_000;

/// The results of sampling host tables. Each sample is a pair of live hosts: an observer and its subject.
#[derive(Clone, Debug)]
pub struct HostTableStatistics {
    /// The number of pairs sampled.
    pub sampled_pair_count: u64,
    /// Pairs in which a live host other than a collector was not available.
    pub unavailable_pair_count: u64,
    /// Pairs in which the entry was there and was dead or left.
    pub dead_pair_count: u64,
    /// Pairs by age, in hundredths of T.
    age_histogram: Vec<u64>,
}

/// Decides whether rows are available, as [`HostView::is_available`] does. It keeps each host's encoded report and
/// metadata with the result, so that they are decoded once, not once per table.
#[derive(Debug, Default)]
struct AvailabilityCache(BTreeMap<NodeId, (Option<Body>, Body, bool)>);

impl AvailabilityCache {
    fn is_available(&mut self, row: &Row) -> bool {
        if !row.state.is_available() || row.not_offered || row.card.collector {
            return false;
        }

        match self.0.get(&row.card.id) {
            Some((report_facts, metadata_facts, is_available))
                if *report_facts == row.quick && *metadata_facts == row.card.slow =>
            {
                *is_available
            }
            _ => {
                let is_available = facts::host_view_from_row(row, row.measured).is_available();
                self.0.insert(row.card.id, (row.quick.clone(), row.card.slow.clone(), is_available));
                is_available
            }
        }
    }
}

impl Default for HostTableStatistics {
    fn default() -> Self {
        Self {
            sampled_pair_count: 0,
            unavailable_pair_count: 0,
            dead_pair_count: 0,
            age_histogram: vec![0; LAST_AGE_BUCKET_INDEX + 1],
        }
    }
}

impl HostTableStatistics {
    /// Samples every pair of the fleet's live hosts. Ages are counted in units of `interval`.
    pub fn sample_all_host_pairs(&mut self, fleet: &Fleet, interval: Duration) {
        self.sample_from_observers(fleet, interval, usize::MAX);
    }

    /// Samples the tables of at most about `max_observers` hosts.
    pub(super) fn sample_from_observers(&mut self, fleet: &Fleet, interval: Duration, max_observers: usize) {
        let live_hosts: BTreeMap<NodeId, bool> =
            fleet.live_hosts().map(|host| (fleet.id(host), fleet.is_monitor_only(host))).collect();
        let observer_stride = (live_hosts.len() / max_observers).max(1);
        self.sample_host_pairs(fleet, interval, &live_hosts, fleet.live_hosts().step_by(observer_stride));
    }

    /// Like [`HostTableStatistics::sample_all_host_pairs`], for these hosts. The flag marks a collector.
    pub(super) fn sample_host_pairs(
        &mut self,
        fleet: &Fleet,
        interval: Duration,
        live_hosts: &BTreeMap<NodeId, bool>,
        observers: impl Iterator<Item = usize>,
    ) {
        // Ages come in hundredths of a second, and a bucket is T / 100 wide. For T = 20 s, the width is 20.
        let age_bucket_width = (interval.as_millis() / 10).max(1) as f64 / 100.0;
        let mut availability = AvailabilityCache::default();

        for host in observers {
            let local_id = fleet.id(host);
            let mut listed_peer_count = 0;
            let (now, rows) = fleet.rows(host);
            for row in rows {
                let id = row.card.id;
                let Some(is_monitor_only_host) = live_hosts.get(&id) else { continue };
                if id == local_id {
                    continue;
                }

                listed_peer_count += 1;
                let age =
                    (f64::from(Age::between(now, row.measured).as_hundredths()) / age_bucket_width).ceil() as usize;
                self.age_histogram[age.min(LAST_AGE_BUCKET_INDEX)] += 1;
                self.unavailable_pair_count += u64::from(!availability.is_available(&row) && !is_monitor_only_host);
                self.dead_pair_count += u64::from(matches!(row.state, HostState::Dead | HostState::Left));
            }

            let peer_count = live_hosts.len() as u64 - 1;
            self.sampled_pair_count += peer_count;
            self.unavailable_pair_count += peer_count - listed_peer_count;
        }
    }

    /// Records one pair for a model of another protocol. `age` is in T, or `None` if the observer does not list the
    /// subject.
    pub(super) fn record_data_age(&mut self, age: Option<f64>) {
        self.sampled_pair_count += 1;
        match age {
            Some(age) => self.age_histogram[((age * 100.0).ceil() as usize).min(LAST_AGE_BUCKET_INDEX)] += 1,
            None => self.unavailable_pair_count += 1,
        }
    }

    /// The distribution of ages up to the oldest, in buckets of this many hundredths of T.
    #[must_use]
    pub fn age_distribution(&self, bucket_width: usize) -> Vec<f64> {
        let total = self.age_sample_count().max(1) as f64;
        let mut age_distribution: Vec<f64> = self
            .age_histogram
            .chunks(bucket_width.max(1))
            .map(|bucket| bucket.iter().sum::<u64>() as f64 / total)
            .collect();
        let used_bucket_count = age_distribution.iter().rposition(|share| *share > 0.0).map_or(0, |index| index + 1);
        age_distribution.truncate(used_bucket_count);
        age_distribution
    }

    /// Mean age, in T.
    #[must_use]
    pub fn mean_age(&self) -> f64 {
        let sum: u64 = self.age_histogram.iter().enumerate().map(|(age, count)| age as u64 * count).sum();
        sum as f64 / self.age_sample_count().max(1) as f64 / 100.0
    }

    /// The age that `percent` of the pairs don't exceed, in T.
    #[must_use]
    pub fn age_percentile(&self, percent: f64) -> f64 {
        let rank = (self.age_sample_count() as f64 * percent / 100.0).ceil() as u64;
        let mut cumulative_count = 0;
        let age = self.age_histogram.iter().position(|count| {
            cumulative_count += count;
            cumulative_count >= rank
        });
        age.unwrap_or(LAST_AGE_BUCKET_INDEX) as f64 / 100.0
    }

    fn age_sample_count(&self) -> u64 {
        self.age_histogram.iter().sum()
    }
}

impl Fleet {
    /// The number of machines, whether or not they run a daemon.
    #[must_use]
    pub fn len(&self) -> usize {
        self.hosts.len()
    }

    /// Whether there are none.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.hosts.is_empty()
    }

    /// The extra data sent by hosts that imitate a newer version. Other hosts must relay it without understanding it.
    #[must_use]
    pub fn newer_protocol_payload() -> Body {
        Body(super::host::NEWER_VERSION_PAYLOAD.into())
    }

    /// The fact numbers of that data, in reports and in metadata records.
    #[must_use]
    pub fn newer_protocol_fact_ids() -> [u32; 2] {
        [super::host::NEWER_VERSION_EXTENSION_ID, super::host::NEWER_VERSION_EXTENSION_ID + 1]
    }

    /// The hosts whose daemons run and are awake.
    pub fn live_hosts(&self) -> impl Iterator<Item = usize> + Clone + '_ {
        self.hosts.iter().filter(|host| host.is_up()).map(|host| host.index)
    }

    /// The id of a running host.
    ///
    /// # Panics
    /// If no daemon runs on it.
    #[must_use]
    pub fn id(&self, host: usize) -> NodeId {
        self.hosts[host].daemon.as_ref().expect("the host's daemon is running").node().id()
    }

    /// The id that the host starts with, whether or not its daemon runs. A daemon changes its id if it collides with
    /// another.
    #[must_use]
    pub fn initial_host_id(&self, host: usize) -> NodeId {
        let address = self.hosts[host].address;
        NodeId::derive(address.ip(), address.port(), 0)
    }

    fn is_monitor_only(&self, host: usize) -> bool {
        self.hosts[host].config.is_monitor_only
    }

    /// The table that a client of this host sees.
    #[must_use]
    pub fn table(&self, host: usize) -> Vec<HostView> {
        let machine = &self.hosts[host];
        let now = machine.clock(self.world.now);
        machine.daemon.as_ref().map(|daemon| daemon.hosts(now)).unwrap_or_default()
    }

    /// The underlying rows, and the host's current time.
    fn rows(&self, host: usize) -> (Timestamp, Vec<Arc<Row>>) {
        let machine = &self.hosts[host];
        let now = machine.clock(self.world.now);
        (now, machine.daemon.as_ref().map(|daemon| daemon.node().host_table_rows(now, &[])).unwrap_or_default())
    }

    /// The row that `observer` has for the host with this id.
    #[must_use]
    pub fn host_as_seen_by(&self, observer: usize, subject: NodeId) -> Option<HostView> {
        let machine = &self.hosts[observer];
        let now = machine.clock(self.world.now);
        machine.daemon.as_ref()?.node().row(now, subject).map(|row| facts::host_view_from_row(&row, now))
    }

    /// What `--status` shows of a host.
    #[must_use]
    pub fn membership_summary(&self, host: usize) -> Option<MembershipSummary> {
        let machine = &self.hosts[host];
        Some(machine.daemon.as_ref()?.node().summary(machine.clock(self.world.now)))
    }

    /// Whether `observer` lists the host with this id as available.
    #[must_use]
    pub fn lists_as_available(&self, observer: usize, subject: NodeId) -> bool {
        self.host_as_seen_by(observer, subject).is_some_and(|host_as_seen_by| host_as_seen_by.is_available())
    }

    /// The number of live hosts that list the host with this id as available.
    #[must_use]
    pub fn count_observers_seeing_available(&self, subject: NodeId) -> usize {
        let mut availability = AvailabilityCache::default();
        let mut lists_as_available = |observer: &usize| {
            let machine = &self.hosts[*observer];
            let row = machine.daemon.as_ref()?.node().row(machine.clock(self.world.now), subject)?;
            Some(availability.is_available(&row))
        };
        self.live_hosts().filter(|observer| lists_as_available(observer) == Some(true)).count()
    }

    /// Whether every live host lists every live host as available.
    #[must_use]
    pub fn is_converged(&self) -> bool {
        let live_hosts: BTreeMap<NodeId, bool> =
            self.live_hosts().map(|host| (self.id(host), self.is_monitor_only(host))).collect();
        let mut availability = AvailabilityCache::default();

        // The hosts that started last are the last to converge.
        self.live_hosts().collect::<Vec<_>>().into_iter().rev().all(|observer| {
            // `Some(true)` is a collector, which accepts no work and so only has to be listed as alive.
            let available_rows = self.rows(observer).1.into_iter().filter(|row| match live_hosts.get(&row.card.id) {
                Some(true) => row.state.is_available(),
                Some(false) => availability.is_available(row),
                None => false,
            });
            available_rows.count() == live_hosts.len()
        })
    }

    /// Datagrams and bytes of one host since it was added.
    #[must_use]
    pub fn traffic(&self, host: usize) -> HostTraffic {
        self.world.traffic[host]
    }

    /// The total traffic of all hosts.
    #[must_use]
    pub fn total_traffic(&self) -> HostTraffic {
        self.world.traffic.iter().fold(HostTraffic::default(), |sum, traffic| sum.sum_with(traffic))
    }

    /// A host's neighbour lookups since it was added.
    #[must_use]
    pub fn arp_lookup_counts(&self, host: usize) -> ArpLookupCounts {
        self.world.neighbours[host].arp_lookup_counts
    }

    /// The number of hosts that it has sent to since [`Fleet::reset_counters`].
    #[must_use]
    pub fn destination_count(&self, host: usize) -> usize {
        self.world.neighbours[host].destinations.len()
    }

    /// Resets the lookup and destination counts of all hosts.
    pub fn reset_counters(&mut self) {
        for table in &mut self.world.neighbours {
            table.arp_lookup_counts = ArpLookupCounts::default();
            table.destinations.clear();
        }
    }

    /// The current size of its neighbour table.
    #[must_use]
    pub fn neighbour_count(&self, host: usize) -> usize {
        self.world.neighbours[host].len()
    }

    /// Datagrams and bytes sent by all, by kind of message.
    #[must_use]
    pub fn traffic_by_kind(&self) -> &BTreeMap<&'static str, (u64, u64)> {
        &self.world.traffic_by_kind
    }

    /// The rejected datagrams of all hosts, by reason.
    #[must_use]
    pub fn rejected_datagram_counts(&self) -> &BTreeMap<RejectReason, u64> {
        &self.world.rejected_datagram_counts
    }

    /// The logged events, each with its time and host.
    #[must_use]
    pub fn events(&self) -> &[(Timestamp, usize, Event)] {
        &self.world.events
    }

    /// Clears the event log, for runs that last days.
    pub fn clear_events(&mut self) {
        self.world.events.clear();
        self.world.suspicions.clear();
    }

    /// The suspicions raised since `after`, as accuser and suspect.
    pub fn suspicions_since(&self, after: Duration) -> impl Iterator<Item = (usize, NodeId)> + '_ {
        let after = Timestamp::ZERO.after(after);
        self.world
            .suspicions
            .iter()
            .filter(move |(raised_at, ..)| *raised_at >= after)
            .map(|(_, accuser, suspect)| (*accuser, *suspect))
    }

    /// What `observer` has received through relays from `subject`, which imitates a newer version. Returns the version
    /// and payload of the unknown fact in its report, and of its record of an unknown kind.
    #[must_use]
    pub fn relayed_extension_payloads(&self, observer: usize, subject: NodeId) -> Option<[(Version, Body); 2]> {
        let received_data = self.hosts[observer].newer_version_data.get(&subject)?.clone();
        Some([received_data.report?, received_data.unknown_kind_record?])
    }

    /// How many records of the unknown kind `observer` received directly from `subject`.
    #[must_use]
    pub fn count_direct_unknown_records(&self, observer: usize, subject: NodeId) -> u32 {
        self.hosts[observer]
            .newer_version_data
            .get(&subject)
            .map_or(0, |received_data| received_data.direct_unknown_record_count)
    }
}
