//! The membership table and its merge function.
//!
//! Each record kind forms a lattice: the higher version wins, and equal versions keep the greater age and the smaller
//! content. Reordering and duplication therefore have no effect. Records pass [`crate::cluster::gossip::validate::admission`]
//! first.

use std::borrow::BorrowMut;
use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use crate::model::{
    Card, Departure, HostState, IdMap, NodeId, Record, Report, SessionId, Suspicion, Timestamp, UnknownRecord, Version,
};

use super::expiry::Expiry;

/// Maximum unknown record kinds stored per host, which bounds what later versions can add.
const UNKNOWN_KINDS_MAX: usize = 4;

/// Allows private daemons alongside the system one, but stops one machine from filling the table.
const HOSTS_PER_ADDRESS_MAX: usize = 8;

/// Delay before a suspicion takes effect, so that a refutation can arrive first.
pub(crate) const SUSPICION_GRACE: Duration = Duration::from_millis(700);

/// A record up to this much older than a suspicion still refutes it, because each hop rounds ages up. The silence that
/// causes a suspicion is much longer.
const SUSPICION_SLACK: Duration = Duration::from_millis(300);

/// A record and its creation time on the local clock.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Stored<R> {
    pub made: Timestamp,
    pub record: R,
}

/// Evidence for the address and session on a host's card.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Vouched {
    #[default]
    ByNobody,
    /// One member, at this address, vouches for it.
    By(IpAddr),
    /// The host completed a handshake, or members at two addresses vouch for it.
    Proven,
}

/// The table entry of one host.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Host {
    pub card: Option<Stored<Arc<Card>>>,
    /// Frequently read card fields, cached to avoid pointer chasing in table scans.
    facts: CardCache,
    pub report: Option<Stored<Report>>,
    /// Arrival time of the report, so that a false age cannot expire the host immediately.
    report_came: Option<Timestamp>,
    pub unknown: Vec<Stored<UnknownRecord>>,
    /// Boxed, like `suspicion`, because few hosts have one.
    pub departure: Option<Box<Stored<Departure>>>,
    pub suspicion: Option<Box<Stored<Suspicion>>>,
    /// Arrival time of the suspicion, which starts the grace period.
    pub suspicion_came: Timestamp,
    /// The latest stored version that an accuser also knew. That report is no refutation, whatever age it claims.
    covered: Option<Version>,
    /// When the host's current session was first seen.
    session_seen: Timestamp,
    /// Evidence for the current session.
    vouched: Vouched,
    /// When an authenticated datagram last arrived from the host.
    pub heard: Option<Timestamp>,
}

/// Cached card fields, all zero without a card.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct CardCache {
    version: Version,
    interval: Duration,
    /// The session id.
    session: u64,
}

/// The result of merging a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Merged {
    /// The record is new.
    News,
    /// The record was already known.
    Nothing,
    /// This newer version is stored.
    Outdated(Version),
    /// Different content is stored under the same version, so two hosts share an id.
    Conflicting(Version),
}

impl Host {
    /// Creation time of the latest report, or of a card from a later incarnation.
    pub fn newest(&self) -> Option<Timestamp> {
        match (&self.report, &self.card) {
            (Some(report), Some(card)) if self.facts.version.incarnation > report.record.version.incarnation => {
                Some(card.made.max(report.made))
            }
            (Some(report), _) => Some(report.made),
            (None, Some(card)) => Some(card.made),
            (None, None) => None,
        }
    }

    /// When the host's current session was first seen.
    pub fn session_seen(&self) -> Timestamp {
        self.session_seen
    }

    /// Whether the address and session are verified. Only verified hosts are listed, relayed and used as peers.
    pub fn is_proven(&self) -> bool {
        self.vouched == Vouched::Proven
    }

    /// The latest report or departure version.
    pub fn version(&self) -> Version {
        let report = self.report.as_ref().map(|held| held.record.version);
        let departure = self.departure.as_ref().map(|held| held.record.version);
        report.max(departure).unwrap_or_default()
    }

    /// The card's version, or zero without a card.
    pub fn card_version(&self) -> Version {
        self.facts.version
    }

    /// Identifies the card in digests.
    pub fn card_mark(&self) -> (Version, u64) {
        (self.facts.version, self.facts.session)
    }

    /// Detects an inflated age, which could expire a live host. A report cannot predate its predecessor, and a copy
    /// cannot be much older than the first one received.
    pub fn is_made_older(&self, made: Timestamp, report: &Report, expiry: Expiry) -> bool {
        let Some((held, came)) = self.report.as_ref().zip(self.report_came) else { return false };
        let is_next =
            report.version > held.record.version && report.version.incarnation == held.record.version.incarnation;
        let is_copy = report.version == held.record.version;
        made < held.made && (is_next || is_copy && made < came.before(expiry.fresh()))
    }

    /// The advertised interval, or zero without a card.
    pub fn interval(&self) -> Duration {
        self.facts.interval
    }

    /// Whether the card is at least as new as the one that the report refers to.
    pub fn card_is_current(&self) -> bool {
        match (&self.card, &self.report) {
            (Some(_), Some(report)) => {
                let wanted = Version { incarnation: report.record.version.incarnation, sequence: report.record.card };
                self.facts.version >= wanted
            }
            (Some(_), None) => true,
            (None, _) => false,
        }
    }

    pub fn has_left(&self) -> bool {
        let life = self.report.as_ref().map(|held| held.record.version).unwrap_or_default();
        self.departure.as_ref().is_some_and(|held| {
            held.record.version >= life && held.record.version.incarnation >= self.card_version().incarnation
        })
    }

    /// Whether an unrefuted suspicion is stored.
    pub fn is_accused(&self) -> bool {
        let covers = |held: &Stored<Suspicion>| {
            let is_known =
                self.covered == Some(self.version()) && self.version().incarnation >= self.card_version().incarnation;
            is_known || self.newest().is_none_or(|made| made <= held.made.before(SUSPICION_SLACK))
        };
        self.suspicion.as_deref().is_some_and(covers)
    }

    /// Whether that suspicion is active locally. Later direct contact overrides it.
    pub fn is_suspected(&self) -> bool {
        self.is_accused() && self.suspicion.as_ref().is_some_and(|held| self.heard <= Some(held.made))
    }

    /// When the active suspicion takes effect.
    pub fn grace_ends(&self) -> Option<Timestamp> {
        self.is_suspected().then(|| self.suspicion_came.after(SUSPICION_GRACE))
    }

    pub fn state(&self, now: Timestamp, expiry: Expiry) -> HostState {
        if self.has_left() {
            return HostState::Left;
        }
        let age = self.newest().map_or(Duration::MAX, |made| now.since(made));
        if age > expiry.removal() {
            HostState::Dead
        } else if self.grace_ends().is_some_and(|end| end <= now) {
            HostState::Suspect
        } else if age > expiry.fresh() {
            HostState::Late
        } else {
            HostState::Fresh
        }
    }

    /// When the entry expires, which is sooner without a card. A report's age on arrival is capped at the removal age,
    /// since a greater one must be false.
    pub fn forgotten(&self, expiry: Expiry) -> Timestamp {
        let departed = self.departure.as_ref().map(|held| held.made);
        let came = self.report_came.map(|came| came.before(expiry.removal()));
        let newest = self.newest().max(departed).max(came).unwrap_or(Timestamp::from_micros(i64::MIN));
        newest.after(if self.card.is_some() { expiry.tombstone() } else { expiry.removal() })
    }

    fn note_facts(&mut self) {
        let facts = |held: &Stored<Arc<Card>>| CardCache {
            version: held.record.version,
            interval: held.record.interval(),
            session: held.record.session.get(),
        };
        self.facts = self.card.as_ref().map(facts).unwrap_or_default();
    }

    fn merge(&mut self, now: Timestamp, made: Timestamp, record: Record) -> Merged {
        match record {
            // Slots merge independently so that arrival order is irrelevant. Versions decide whether a departure
            // supersedes the rest.
            Record::Report(report) => {
                let gone = self.departure.as_ref().map(|held| held.record.version);
                let outdated = gone.filter(|gone| *gone >= report.version).map(Merged::Outdated);
                let merged = merge_slot(&mut self.report, made, report, |report| report.version);
                if merged == Merged::News {
                    self.report_came = Some(now);
                }
                outdated.unwrap_or(merged)
            }
            Record::Card(card) => {
                let gone = self.departure.as_ref().map(|held| held.record.version);
                let outdated = gone.filter(|gone| gone.incarnation >= card.version.incarnation).map(Merged::Outdated);
                let merged = merge_slot(&mut self.card, made, Arc::from(card), |card| card.version);
                outdated.unwrap_or(merged)
            }
            Record::Departure(departure) => {
                let life = self.report.as_ref().map(|held| held.record.version);
                let outdated = life.filter(|life| *life > departure.version).map(Merged::Outdated);
                let merged = merge_slot(&mut self.departure, made, departure, |departure| departure.version);
                outdated.unwrap_or(merged)
            }
            Record::Suspicion(suspicion) => {
                // The latest suspicion wins, and content breaks ties.
                let already_suspected = self.is_suspected();
                let is_repeated = self.suspicion.as_ref().is_some_and(|held| held.record.version == suspicion.version);
                if suspicion.version >= self.version() {
                    self.covered = Some(self.version());
                }
                let better = self.suspicion.as_ref().is_none_or(|held| (made, &suspicion) > (held.made, &held.record));
                if better {
                    self.suspicion = Some(Box::new(Stored { made, record: suspicion }));
                } else if already_suspected || !self.is_suspected() {
                    return Merged::Nothing;
                }
                // A repeated suspicion that appears refuted gets no second grace period.
                if !already_suspected && (self.is_suspected() || !is_repeated) {
                    self.suspicion_came = now;
                }
                if self.is_suspected() { Merged::News } else { Merged::Nothing }
            }
            Record::Unknown(unknown) => {
                let slot = self.unknown.iter_mut().find(|held| held.record.kind == unknown.kind);
                match slot {
                    Some(held) => {
                        let mut taken = Some(held.clone());
                        let merged = merge_slot(&mut taken, made, unknown, |unknown| unknown.version);
                        if let Some(taken) = taken {
                            *held = taken;
                        }
                        merged
                    }
                    None => {
                        let position = self.unknown.partition_point(|held| held.record.kind < unknown.kind);
                        self.unknown.insert(position, Stored { made, record: unknown });
                        // Keep the lowest kinds, regardless of arrival order.
                        self.unknown.truncate(UNKNOWN_KINDS_MAX);
                        Merged::News
                    }
                }
            }
        }
    }
}

/// The lattice join for one slot.
fn merge_slot<R: Ord>(
    slot: &mut Option<impl BorrowMut<Stored<R>> + From<Stored<R>>>,
    made: Timestamp,
    record: R,
    version: impl Fn(&R) -> Version,
) -> Merged {
    let Some(held) = slot.as_mut().map(BorrowMut::borrow_mut) else {
        *slot = Some(Stored { made, record }.into());
        return Merged::News;
    };
    match version(&record).cmp(&version(&held.record)) {
        std::cmp::Ordering::Greater => {
            *held = Stored { made, record };
            Merged::News
        }
        std::cmp::Ordering::Less => Merged::Outdated(version(&held.record)),
        std::cmp::Ordering::Equal => {
            held.made = held.made.min(made);
            if record == held.record {
                return Merged::Nothing;
            }
            let version = version(&record);
            if record < held.record {
                held.record = record;
            }
            Merged::Conflicting(version)
        }
    }
}

/// All known hosts, including the local one.
#[derive(Clone, Debug, Default)]
pub(crate) struct Roster {
    hosts: IdMap<Host>,
    /// Index of peers by address, with at most [`HOSTS_PER_ADDRESS_MAX`] each.
    per_address: BTreeSet<(IpAddr, NodeId)>,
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
        self.get(id)?.card.as_ref().map(|held| held.record.endpoint.socket())
    }

    /// The session on a host's card.
    pub fn session_of(&self, id: NodeId) -> Option<SessionId> {
        SessionId::new(self.get(id)?.facts.session)
    }

    /// The locally active suspicion of `id`.
    pub fn active_suspicion(&self, id: NodeId) -> Option<&Suspicion> {
        let host = self.get(id).filter(|host| host.is_suspected())?;
        host.suspicion.as_ref().map(|held| &held.record)
    }

    /// The accuser in that suspicion.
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

    /// Updates the local host's entry.
    pub fn put_own(&mut self, id: NodeId, put: impl FnOnce(&mut Host)) {
        let host = self.hosts.get_or_insert_with(id, Host::default);
        host.vouched = Vouched::Proven;
        put(host);
        host.note_facts();
    }

    pub fn is_proven(&self, id: NodeId) -> bool {
        self.get(id).is_some_and(Host::is_proven)
    }

    /// Marks `id` as verified. Returns whether this is a change.
    pub fn prove(&mut self, id: NodeId) -> bool {
        let Some(host) = self.hosts.get_mut(id).filter(|host| host.card.is_some()) else { return false };
        std::mem::replace(&mut host.vouched, Vouched::Proven) != Vouched::Proven
    }

    /// Whether `voucher` adds evidence: `id` is unverified, is at another address, and has not been vouched for from
    /// there.
    pub fn is_news_from(&self, id: NodeId, voucher: IpAddr) -> bool {
        let is_new = |host: &Host| host.vouched != Vouched::Proven && host.vouched != Vouched::By(voucher);
        self.get(id).is_some_and(is_new) && self.socket_of(id).is_some_and(|address| address.ip() != voucher)
    }

    /// Records that a member at `voucher` vouches for `id`. Returns whether this verifies it.
    pub fn vouch(&mut self, id: NodeId, voucher: IpAddr) -> bool {
        let is_news = self.is_news_from(id, voucher);
        let Some(host) = self.hosts.get_mut(id).filter(|_| is_news) else { return false };
        let is_second = host.vouched != Vouched::ByNobody;
        host.vouched = if is_second { Vouched::Proven } else { Vouched::By(voucher) };
        is_second
    }

    pub fn len(&self) -> usize {
        self.hosts.len()
    }

    /// The hosts that are known at `address`.
    pub fn at_address(&self, address: IpAddr) -> impl Iterator<Item = NodeId> {
        let from_there = self.per_address.range((address, NodeId::from_u64(0))..);
        from_there.take_while(move |(at, _)| *at == address).map(|(_, id)| *id)
    }

    /// Whether `address` has reached its host limit.
    pub fn is_crowded(&self, address: IpAddr) -> bool {
        self.at_address(address).count() >= HOSTS_PER_ADDRESS_MAX
    }

    /// Merges one record created at `made`.
    pub fn merge(&mut self, now: Timestamp, made: Timestamp, record: Record) -> Merged {
        let id = record.id();
        let host = self.hosts.get_or_insert_with(id, Host::default);
        if !matches!(record, Record::Card(_)) {
            return host.merge(now, made, record);
        }
        let before = host.card.as_ref().map(|held| held.record.endpoint.address);
        let life = host.card.as_ref().map(|held| held.record.session);
        let merged = host.merge(now, made, record);
        host.note_facts();
        if host.card.as_ref().map(|held| held.record.session) != life {
            host.session_seen = now;
            host.vouched = Vouched::ByNobody;
        }
        let after = host.card.as_ref().map(|held| held.record.endpoint.address);
        if before != after {
            self.note_address(id, before, after);
        }
        merged
    }

    pub fn remove(&mut self, id: NodeId) -> Option<Host> {
        let host = self.hosts.remove(id)?;
        self.note_address(id, host.card.as_ref().map(|held| held.record.endpoint.address), None);
        Some(host)
    }

    /// The merged records without local arrival metadata.
    #[cfg(test)]
    pub fn slots(&self) -> Vec<Host> {
        let bare = |host: &Host| Host {
            card: host.card.clone(),
            report: host.report.clone(),
            unknown: host.unknown.clone(),
            departure: host.departure.clone(),
            suspicion: host.suspicion.clone(),
            ..Host::default()
        };
        self.hosts.iter().map(|(_, host)| bare(host)).collect()
    }

    fn note_address(&mut self, id: NodeId, before: Option<IpAddr>, after: Option<IpAddr>) {
        if let Some(address) = before {
            self.per_address.remove(&(address, id));
        }
        self.per_address.extend(after.map(|address| (address, id)));
    }
}
