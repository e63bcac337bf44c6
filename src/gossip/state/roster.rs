//! What is held about each host, and how what is heard is merged into it.
//!
//! Merging is a lattice: for each kind of record the newer version wins; of two copies of one version the
//! older age; of equal versions with different content the smaller content. So the order of datagrams and
//! their repetition don't matter. Whether a record may be taken at all (its age, the limits, valid_ips) is
//! asked before, in [`crate::gossip::validate::admission`].

use std::borrow::BorrowMut;
use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use crate::model::{
    Card, Departure, HostState, IdMap, NodeId, Record, Report, SessionId, Suspicion, Timestamp, UnknownRecord, Version,
};

use super::expiry::Horizon;

/// Kinds of record that this version doesn't know, per host: what newer versions may add before this one is
/// too old to take part.
const UNKNOWN_KINDS_MAX: usize = 4;

/// Hosts of one address: people run a private network beside the machine's own; a forger may not fill the
/// table from one machine.
const HOSTS_PER_ADDRESS_MAX: usize = 8;

/// A suspicion takes a host from the offer only after this long, so that a refutation can arrive first.
pub(crate) const SUSPICION_GRACE: Duration = Duration::from_millis(700);

/// A record made up to this long before a suspicion refutes it too: ages are rounded up at each hop, so a
/// refutation that came over three hops looks a little older than it is. The silence that led to the
/// suspicion is longer by far.
const SUSPICION_SLACK: Duration = Duration::from_millis(300);

/// A record and when it was made, on this host's clock.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Held<R> {
    pub made: Timestamp,
    pub record: R,
}

/// Who says that a host is where its card says, in the session that the card names.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Vouched {
    #[default]
    ByNobody,
    /// A member at that address.
    By(IpAddr),
    /// Two members at two addresses, or itself.
    Proven,
}

/// All that is held about one host.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Host {
    pub card: Option<Held<Arc<Card>>>,
    /// What the card says that is asked of every host several times a second: kept beside it, so that counting
    /// the living follows no pointers.
    facts: Facts,
    pub report: Option<Held<Report>>,
    /// When the report came here: whatever age it claims, its host is not forgotten at once.
    report_came: Option<Timestamp>,
    pub unknown: Vec<Held<UnknownRecord>>,
    /// Boxed, as the next one: few hosts have either.
    pub departure: Option<Box<Held<Departure>>>,
    pub suspicion: Option<Box<Held<Suspicion>>>,
    /// When the suspicion came here: the grace counts from then.
    pub suspicion_came: Timestamp,
    /// The newest version that was held when somebody who knew it too suspected the host: whatever age is said of that report, it
    /// refutes nothing.
    covered: Option<Version>,
    /// When its present life (its session) was first heard of here.
    life_came: Timestamp,
    /// Who vouches for that life.
    vouched: Vouched,
    /// When a datagram sealed by it opened here; `None`: never.
    pub heard: Option<Timestamp>,
}

/// Of a card; of none at all, nothing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Facts {
    version: Version,
    interval: Duration,
    /// Of its session; zero without a card.
    session: u64,
}

/// What merging a record changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Merged {
    /// It was newer.
    News,
    /// It was known.
    Nothing,
    /// A newer one is held, of this version.
    Outdated(Version),
    /// Another one of just this version is held: two hosts speak with one id.
    Conflicting(Version),
}

impl Host {
    /// When the newest news of the host was made: of its report, or of a card of a later life.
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

    /// Since when its present life is known here.
    pub fn life_came(&self) -> Timestamp {
        self.life_came
    }

    /// Whether it is known to be where its card says. Only then it is shown, told on and counted on.
    pub fn is_proven(&self) -> bool {
        self.vouched == Vouched::Proven
    }

    /// The newest version that is held of what it says about itself.
    pub fn version(&self) -> Version {
        let report = self.report.as_ref().map(|held| held.record.version);
        let departure = self.departure.as_ref().map(|held| held.record.version);
        report.max(departure).unwrap_or_default()
    }

    /// The version of its card, or none.
    pub fn card_version(&self) -> Version {
        self.facts.version
    }

    /// What tells its card from all others when cards are compared.
    pub fn card_mark(&self) -> (Version, u64) {
        (self.facts.version, self.facts.session)
    }

    /// Whether `report`, which says that it was made at `made`, would make its host older than it can be: a report comes after the one
    /// before it, and a copy is not much older than what came first. Somebody wants to have the host forgotten.
    pub fn is_made_older(&self, made: Timestamp, report: &Report, horizon: Horizon) -> bool {
        let Some((held, came)) = self.report.as_ref().zip(self.report_came) else { return false };
        let is_next =
            report.version > held.record.version && report.version.incarnation == held.record.version.incarnation;
        let is_copy = report.version == held.record.version;
        made < held.made && (is_next || is_copy && made < came.before(horizon.fresh()))
    }

    /// T as its card says it; zero without a card.
    pub fn interval(&self) -> Duration {
        self.facts.interval
    }

    /// Whether the card belongs to the report's life and is as new as the report says.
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

    /// Whether a suspicion covers the newest news.
    pub fn is_accused(&self) -> bool {
        let covers = |held: &Held<Suspicion>| {
            let is_known =
                self.covered == Some(self.version()) && self.version().incarnation >= self.card_version().incarnation;
            is_known || self.newest().is_none_or(|made| made <= held.made.before(SUSPICION_SLACK))
        };
        self.suspicion.as_deref().is_some_and(covers)
    }

    /// Whether such a suspicion counts here: it does not where the host was heard since, whatever its accuser heard.
    pub fn is_doubted(&self) -> bool {
        self.is_accused() && self.suspicion.as_ref().is_some_and(|held| self.heard <= Some(held.made))
    }

    /// When the suspicion that covers the newest news takes the host from the offer.
    pub fn grace_ends(&self) -> Option<Timestamp> {
        self.is_doubted().then(|| self.suspicion_came.after(SUSPICION_GRACE))
    }

    pub fn state(&self, now: Timestamp, horizon: Horizon) -> HostState {
        if self.has_left() {
            return HostState::Left;
        }
        let age = self.newest().map_or(Duration::MAX, |made| now.since(made));
        if age > horizon.removal() {
            HostState::Dead
        } else if self.grace_ends().is_some_and(|end| end <= now) {
            HostState::Suspect
        } else if age > horizon.fresh() {
            HostState::Late
        } else {
            HostState::Fresh
        }
    }

    /// When the entry may be dropped: long after the last sign of the host; sooner where nobody ever showed
    /// its card. News of it were no older than W when they came, unless somebody lied.
    pub fn forgotten(&self, horizon: Horizon) -> Timestamp {
        let departed = self.departure.as_ref().map(|held| held.made);
        let came = self.report_came.map(|came| came.before(horizon.removal()));
        let newest = self.newest().max(departed).max(came).unwrap_or(Timestamp::from_micros(i64::MIN));
        newest.after(if self.card.is_some() { horizon.tombstone() } else { horizon.removal() })
    }

    fn note_facts(&mut self) {
        let facts = |held: &Held<Arc<Card>>| Facts {
            version: held.record.version,
            interval: held.record.interval(),
            session: held.record.session.get(),
        };
        self.facts = self.card.as_ref().map(facts).unwrap_or_default();
    }

    fn merge(&mut self, now: Timestamp, made: Timestamp, record: Record) -> Merged {
        match record {
            // Slots are merged one by one, so that the order of arrival leaves no trace; whether a departure
            // outdates the rest is seen from the versions.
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
                // The newest doubt covers most; of two made at once one is chosen by content.
                let already_doubted = self.is_doubted();
                let is_repeated = self.suspicion.as_ref().is_some_and(|held| held.record.version == suspicion.version);
                if suspicion.version >= self.version() {
                    self.covered = Some(self.version());
                }
                let better = self.suspicion.as_ref().is_none_or(|held| (made, &suspicion) > (held.made, &held.record));
                if better {
                    self.suspicion = Some(Box::new(Held { made, record: suspicion }));
                } else if already_doubted || !self.is_doubted() {
                    return Merged::Nothing;
                }
                // One that has had its grace, and seems refuted, gets none anew for when that turns out to be untrue.
                if !already_doubted && (self.is_doubted() || !is_repeated) {
                    self.suspicion_came = now;
                }
                if self.is_doubted() { Merged::News } else { Merged::Nothing }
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
                        self.unknown.insert(position, Held { made, record: unknown });
                        // The lowest kinds stay, whatever came first.
                        self.unknown.truncate(UNKNOWN_KINDS_MAX);
                        Merged::News
                    }
                }
            }
        }
    }
}

/// The lattice of one slot.
fn merge_slot<R: Ord>(
    slot: &mut Option<impl BorrowMut<Held<R>> + From<Held<R>>>,
    made: Timestamp,
    record: R,
    version: impl Fn(&R) -> Version,
) -> Merged {
    let Some(held) = slot.as_mut().map(BorrowMut::borrow_mut) else {
        *slot = Some(Held { made, record }.into());
        return Merged::News;
    };
    match version(&record).cmp(&version(&held.record)) {
        std::cmp::Ordering::Greater => {
            *held = Held { made, record };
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

/// The table: every host that is known, this one included.
#[derive(Clone, Debug, Default)]
pub(crate) struct Roster {
    hosts: IdMap<Host>,
    /// Who is known at an address: at most [`HOSTS_PER_ADDRESS_MAX`], and this host.
    per_address: BTreeSet<(IpAddr, NodeId)>,
}

impl Roster {
    pub fn get(&self, id: NodeId) -> Option<&Host> {
        self.hosts.get(id)
    }

    pub fn get_mut(&mut self, id: NodeId) -> Option<&mut Host> {
        self.hosts.get_mut(id)
    }

    /// Where a host listens, as its card says.
    pub fn socket_of(&self, id: NodeId) -> Option<SocketAddr> {
        self.get(id)?.card.as_ref().map(|held| held.record.endpoint.socket())
    }

    /// In which session it speaks, as its card says.
    pub fn session_of(&self, id: NodeId) -> Option<SessionId> {
        SessionId::new(self.get(id)?.facts.session)
    }

    /// The suspicion that takes it from the offer, where there is one.
    pub fn doubt(&self, id: NodeId) -> Option<&Suspicion> {
        let host = self.get(id).filter(|host| host.is_doubted())?;
        host.suspicion.as_ref().map(|held| &held.record)
    }

    /// Whose that is.
    pub fn doubted_by(&self, id: NodeId) -> Option<NodeId> {
        self.doubt(id).map(|suspicion| suspicion.by)
    }

    /// In order of ids.
    pub fn iter(&self) -> impl Iterator<Item = (NodeId, &Host)> {
        self.hosts.iter()
    }

    /// Hosts between two ids, both included, in order.
    pub fn range(&self, from: NodeId, to: NodeId) -> impl Iterator<Item = (NodeId, &Host)> {
        self.hosts.iter_from(from).take_while(move |(id, _)| *id <= to)
    }

    /// Changes what this host says of itself.
    pub fn put_own(&mut self, id: NodeId, put: impl FnOnce(&mut Host)) {
        let host = self.hosts.get_or_insert_with(id, Host::default);
        host.vouched = Vouched::Proven;
        put(host);
        host.note_facts();
    }

    pub fn is_proven(&self, id: NodeId) -> bool {
        self.get(id).is_some_and(Host::is_proven)
    }

    /// `id` has shown that it is there. Returns whether that is news.
    pub fn prove(&mut self, id: NodeId) -> bool {
        let Some(host) = self.hosts.get_mut(id).filter(|host| host.card.is_some()) else { return false };
        std::mem::replace(&mut host.vouched, Vouched::Proven) != Vouched::Proven
    }

    /// Whether a member at `voice` says something new by telling of `id`: that host is not proven, and not at that address.
    pub fn is_news_from(&self, id: NodeId, voice: IpAddr) -> bool {
        let is_new = |host: &Host| host.vouched != Vouched::Proven && host.vouched != Vouched::By(voice);
        self.get(id).is_some_and(is_new) && self.socket_of(id).is_some_and(|address| address.ip() != voice)
    }

    /// A member at `voice` tells of `id`. Returns whether it is the second one, so that `id` counts from now on.
    pub fn vouch(&mut self, id: NodeId, voice: IpAddr) -> bool {
        let is_news = self.is_news_from(id, voice);
        let Some(host) = self.hosts.get_mut(id).filter(|_| is_news) else { return false };
        let is_second = host.vouched != Vouched::ByNobody;
        host.vouched = if is_second { Vouched::Proven } else { Vouched::By(voice) };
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

    /// No further host finds a place there.
    pub fn is_crowded(&self, address: IpAddr) -> bool {
        self.at_address(address).count() >= HOSTS_PER_ADDRESS_MAX
    }

    /// Merges one record, made at `made`.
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
            host.life_came = now;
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

    /// What merging decides: all but the marks of when and how it was heard.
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
