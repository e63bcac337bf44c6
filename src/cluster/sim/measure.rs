//! Measures a fleet's membership views, data age and traffic.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use crate::cluster::gossip::{Event, Summary};
use crate::cluster::session::Reject;
use crate::facts;
use crate::model::{Age, Body, HostState, HostView, NodeId, Row, Timestamp, Version};

use super::fleet::Fleet;
use super::neighbours::Lookups;
use super::network::HostTraffic;

/// Ages are counted in hundredths of T up to this limit. Older ones are clamped.
const AGES_MAX: usize = 2_000;

/// The results of sampling host tables. Each sample is a pair of live hosts: an observer and its subject.
#[derive(Clone, Debug)]
pub struct Survey {
    /// The number of pairs sampled.
    pub looks: u64,
    /// Pairs in which a live host other than a collector was not available.
    pub missing: u64,
    /// Pairs in which the entry was there and was dead or left.
    pub dead: u64,
    /// Pairs by age, in hundredths of T.
    ages: Vec<u64>,
}

/// Decides whether rows are available, as [`HostView::is_offered`] does. Each host's facts are decoded once, not once
/// per table.
#[derive(Debug, Default)]
struct OfferedRows(BTreeMap<NodeId, (Option<Body>, Body, bool)>);

impl OfferedRows {
    fn has(&mut self, row: &Row) -> bool {
        if !row.state.is_offered() || row.not_offered || row.card.collector {
            return false;
        }
        match self.0.get(&row.card.id) {
            Some((quick, slow, is_offered)) if *quick == row.quick && *slow == row.card.slow => *is_offered,
            _ => {
                let is_offered = facts::view(row, row.measured).is_offered();
                self.0.insert(row.card.id, (row.quick.clone(), row.card.slow.clone(), is_offered));
                is_offered
            }
        }
    }
}

impl Default for Survey {
    fn default() -> Self {
        Self { looks: 0, missing: 0, dead: 0, ages: vec![0; AGES_MAX + 1] }
    }
}

impl Survey {
    /// Samples every pair of the fleet's live hosts. Ages are counted in units of `interval`.
    pub fn look(&mut self, fleet: &Fleet, interval: Duration) {
        self.look_from(fleet, interval, usize::MAX);
    }

    /// Samples the tables of at most about `watchers` hosts.
    pub(super) fn look_from(&mut self, fleet: &Fleet, interval: Duration, watchers: usize) {
        let living: BTreeMap<NodeId, bool> =
            fleet.living().map(|host| (fleet.id(host), fleet.is_collector(host))).collect();
        let step = (living.len() / watchers).max(1);
        self.look_for(fleet, interval, &living, fleet.living().step_by(step));
    }

    /// Like [`Survey::look`], for these hosts. The flag marks a collector.
    pub(super) fn look_for(
        &mut self,
        fleet: &Fleet,
        interval: Duration,
        living: &BTreeMap<NodeId, bool>,
        watchers: impl Iterator<Item = usize>,
    ) {
        let unit = (interval.as_millis() / 10).max(1) as f64 / 100.0;
        let mut offered = OfferedRows::default();
        for host in watchers {
            let own = fleet.id(host);
            let mut seen = 0;
            let (now, rows) = fleet.rows(host);
            for row in rows {
                let id = row.card.id;
                let Some(collector) = living.get(&id).filter(|_| id != own) else { continue };
                seen += 1;
                let age = (f64::from(Age::at(now, row.measured).as_hundredths()) / unit).ceil() as usize;
                self.ages[age.min(AGES_MAX)] += 1;
                self.missing += u64::from(!offered.has(&row) && !collector);
                self.dead += u64::from(matches!(row.state, HostState::Dead | HostState::Left));
            }
            let others = living.len() as u64 - 1;
            self.looks += others;
            self.missing += others - seen;
        }
    }

    /// Records one pair of a model, with the age of its data in T.
    pub(super) fn note(&mut self, age: Option<f64>) {
        self.looks += 1;
        match age {
            Some(age) => self.ages[((age * 100.0).ceil() as usize).min(AGES_MAX)] += 1,
            None => self.missing += 1,
        }
    }

    /// The distribution of ages up to the oldest, in buckets of this many hundredths of T.
    #[must_use]
    pub fn shares(&self, together: usize) -> Vec<f64> {
        let seen = self.seen().max(1) as f64;
        let mut shares: Vec<f64> =
            self.ages.chunks(together.max(1)).map(|part| part.iter().sum::<u64>() as f64 / seen).collect();
        let oldest = shares.iter().rposition(|share| *share > 0.0).map_or(0, |place| place + 1);
        shares.truncate(oldest);
        shares
    }

    /// Mean age, in T.
    #[must_use]
    pub fn mean_age(&self) -> f64 {
        let sum: u64 = self.ages.iter().enumerate().map(|(age, count)| age as u64 * count).sum();
        sum as f64 / self.seen().max(1) as f64 / 100.0
    }

    /// The age that `percent` of the pairs don't exceed, in T.
    #[must_use]
    pub fn age_percentile(&self, percent: f64) -> f64 {
        let rank = (self.seen() as f64 * percent / 100.0).ceil() as u64;
        let mut below = 0;
        let age = self.ages.iter().position(|count| {
            below += count;
            below >= rank
        });
        age.unwrap_or(AGES_MAX) as f64 / 100.0
    }

    fn seen(&self) -> u64 {
        self.ages.iter().sum()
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

    /// The extra data that newer hosts send.
    #[must_use]
    pub fn newer_bytes() -> Body {
        Body(super::host::NEWER_BYTES.into())
    }

    /// The fact numbers of that data, in reports and in cards.
    #[must_use]
    pub fn newer_facts() -> [u32; 2] {
        [super::host::NEWER, super::host::NEWER + 1]
    }

    /// The hosts whose daemons run and are awake.
    pub fn living(&self) -> impl Iterator<Item = usize> + Clone + '_ {
        self.hosts.iter().filter(|host| host.is_up()).map(|host| host.index)
    }

    /// The id of a running host.
    ///
    /// # Panics
    /// Where no daemon runs on it.
    #[must_use]
    pub fn id(&self, host: usize) -> NodeId {
        self.hosts[host].daemon.as_ref().expect("asked of a host whose daemon runs").node().id()
    }

    /// The id of the host with this address and port, assuming salt 0.
    #[must_use]
    pub fn id_at_start(&self, host: usize) -> NodeId {
        let address = self.hosts[host].address;
        NodeId::derive(address.ip(), address.port(), 0)
    }

    fn is_collector(&self, host: usize) -> bool {
        self.hosts[host].plan.collector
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
        (now, machine.daemon.as_ref().map(|daemon| daemon.node().rows(now, &[])).unwrap_or_default())
    }

    /// The row that `who` has for the host with this id.
    #[must_use]
    pub fn view(&self, who: usize, about: NodeId) -> Option<HostView> {
        let machine = &self.hosts[who];
        let now = machine.clock(self.world.now);
        machine.daemon.as_ref()?.node().row(now, about).map(|row| facts::view(&row, now))
    }

    /// What `--status` shows of a host.
    #[must_use]
    pub fn summary(&self, host: usize) -> Option<Summary> {
        let machine = &self.hosts[host];
        Some(machine.daemon.as_ref()?.node().summary(machine.clock(self.world.now)))
    }

    /// Whether `who` lists the host with this id as available.
    #[must_use]
    pub fn offers(&self, who: usize, about: NodeId) -> bool {
        self.view(who, about).is_some_and(|view| view.is_offered())
    }

    /// The number of live hosts that list the host with this id as available.
    #[must_use]
    pub fn offered_by(&self, about: NodeId) -> usize {
        let mut offered = OfferedRows::default();
        let mut offers = |who: &usize| {
            let machine = &self.hosts[*who];
            let row = machine.daemon.as_ref()?.node().row(machine.clock(self.world.now), about)?;
            Some(offered.has(&row))
        };
        self.living().filter(|who| offers(who) == Some(true)).count()
    }

    /// The number of pairs of live hosts in which one lacks the other: the entry is missing or unavailable or, for a
    /// collector, dead or left.
    #[must_use]
    pub fn missing_pairs(&self) -> u64 {
        let mut survey = Survey::default();
        survey.look(self, Duration::from_secs(1));
        survey.missing
    }

    /// Whether every live host lists every live host as available.
    #[must_use]
    pub fn everyone_knows_everyone(&self) -> bool {
        let living: BTreeMap<NodeId, bool> =
            self.living().map(|host| (self.id(host), self.is_collector(host))).collect();
        let mut offered = OfferedRows::default();
        // The hosts that started last are the last to converge.
        self.living().collect::<Vec<_>>().into_iter().rev().all(|who| {
            let known = self.rows(who).1.into_iter().filter(|row| match living.get(&row.card.id) {
                Some(true) => row.state.is_offered(),
                Some(false) => offered.has(row),
                None => false,
            });
            known.count() == living.len()
        })
    }

    /// # Panics
    /// Where a living host is not offered by another one; names some of them, and the seed.
    #[track_caller]
    pub fn assert_everyone_knows_everyone(&self) {
        let missing: Vec<String> = self
            .living()
            .flat_map(|who| self.living().map(move |about| (who, about)))
            .filter_map(|(who, about)| {
                let view = self.view(who, self.id(about));
                let known = view.as_ref().is_some_and(|view| view.state.is_offered());
                (!known).then(|| format!("{who} about {about}: {:?}", view.map(|view| view.state)))
            })
            .take(8)
            .collect();
        assert!(missing.is_empty(), "seed {}, at {:?}: {missing:?}", self.seed(), self.elapsed());
    }

    /// Runs for `span` and samples all pairs every `pause`. Ages are counted in [`Fleet::round`].
    pub fn survey(&mut self, span: Duration, pause: Duration) -> Survey {
        let mut survey = Survey::default();
        let end = self.elapsed() + span;
        while self.elapsed() < end {
            self.run(pause);
            survey.look(self, self.round());
        }
        survey
    }

    /// Datagrams and bytes of one host since it was added.
    #[must_use]
    pub fn traffic(&self, host: usize) -> HostTraffic {
        self.world.traffic[host]
    }

    /// The total traffic of all hosts.
    #[must_use]
    pub fn total_traffic(&self) -> HostTraffic {
        self.world.traffic.iter().fold(HostTraffic::default(), |sum, one| sum.plus(one))
    }

    /// A host's neighbour lookups since it was added.
    #[must_use]
    pub fn lookups(&self, host: usize) -> Lookups {
        self.world.neighbours[host].lookups
    }

    /// The number of hosts that it has sent to since [`Fleet::count_anew`].
    #[must_use]
    pub fn destinations(&self, host: usize) -> usize {
        self.world.neighbours[host].told.len()
    }

    /// Resets the lookup and destination counts of all hosts.
    pub fn count_anew(&mut self) {
        for table in &mut self.world.neighbours {
            table.lookups = Lookups::default();
            table.told.clear();
        }
    }

    /// The current size of its neighbour table.
    #[must_use]
    pub fn neighbours(&self, host: usize) -> usize {
        self.world.neighbours[host].len()
    }

    /// Datagrams and bytes sent by all, by kind of message.
    #[must_use]
    pub fn traffic_by_kind(&self) -> &BTreeMap<&'static str, (u64, u64)> {
        &self.world.by_kind
    }

    /// The number of hosts that are still in their initial sync.
    #[must_use]
    pub fn newcomers(&self) -> usize {
        self.hosts.iter().filter_map(|host| host.daemon.as_ref()).filter(|daemon| daemon.node().is_newcomer()).count()
    }

    /// The rejected datagrams of all hosts, by reason.
    #[must_use]
    pub fn rejects(&self) -> &BTreeMap<Reject, u64> {
        &self.world.rejects
    }

    /// The logged events, each with its time and host.
    #[must_use]
    pub fn events(&self) -> &[(Timestamp, usize, Event)] {
        &self.world.events
    }

    /// Clears the event log, for runs that last days.
    pub fn forget_events(&mut self) {
        self.world.events.clear();
        self.world.suspicions.clear();
    }

    /// The suspicions raised since `after`, as accuser and suspect.
    pub fn suspicions_since(&self, after: Duration) -> impl Iterator<Item = (usize, NodeId)> + '_ {
        let after = Timestamp::ZERO.after(after);
        self.world.suspicions.iter().filter(move |(at, ..)| *at >= after).map(|(_, who, about)| (*who, *about))
    }

    /// The extra data that a newer host has received from another through relays: the versions of the report with an
    /// unknown fact and of the record of an unknown kind.
    #[must_use]
    pub fn newer_things(&self, who: usize, about: NodeId) -> Option<[(Version, Body); 2]> {
        let newer = self.hosts[who].newer.get(&about)?.clone();
        Some([newer.report?, newer.unknown?])
    }

    /// How many records of the unknown kind `who` received directly from `about`.
    #[must_use]
    pub fn newer_direct(&self, who: usize, about: NodeId) -> u32 {
        self.hosts[who].newer.get(&about).map_or(0, |newer| newer.direct)
    }
}
