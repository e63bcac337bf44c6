//! Rules as machines: what a rule may see, and what it may want.
//!
//! A rule owns its state, its deadline and its dice. It reads a [`Scene`], through which nobody writes, and says what it
//! wants as [`Effect`]s, which the node alone carries out, in their order, when the rule has returned. That comes to an end:
//! what an effect makes another rule want is only to send something, to have this host read its load, or to have the hosts
//! counted again, and none of these makes any rule want more.

use std::net::SocketAddr;
use std::time::Duration;

use crate::model::{
    Aged, Departure, Destination, Endpoint, HostState, Message, NodeId, Record, RecordKind, Sender, Timestamp,
};

use super::state::expiry::Horizon;
use super::state::incarnation::Calendar;
use super::state::live_set::Census;
use super::state::roster::{Host, Roster};
use super::{Event, Settings};

/// A report may be a little late.
const UNHEARD_PERCENT: u32 = 125;

/// What a rule may read.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Scene<'a> {
    pub now: Timestamp,
    /// This host.
    pub me: NodeId,
    /// Where others reach it.
    pub endpoint: Endpoint,
    pub settings: &'a Settings,
    /// Which lives there can be.
    pub calendar: Calendar,
    /// No member was heard for so long that silence says nothing of others.
    pub is_isolated: bool,
    /// It still compares its cards as newcomers do.
    pub is_newcomer: bool,
    pub roster: &'a Roster,
    pub census: &'a Census,
}

impl Scene<'_> {
    /// When something of `id` last opened here.
    pub fn heard(&self, id: NodeId) -> Option<Timestamp> {
        self.roster.get(id)?.heard
    }

    /// Nothing of `id` came for a little more than T, and `least`. Among few hosts each is heard in every T.
    pub fn was_not_heard_for(&self, id: NodeId, least: Duration) -> bool {
        let long = (self.horizon_of(id).interval * UNHEARD_PERCENT / 100).max(least);
        self.heard(id).is_none_or(|heard| self.now.since(heard) > long)
    }

    /// This host is always fresh to itself.
    pub fn state_of(&self, id: NodeId, host: &Host) -> HostState {
        if id == self.me { HostState::Fresh } else { host.state(self.now, self.census.horizon(host)) }
    }

    /// Whether a suspicion has taken `id` from the offer.
    pub fn is_suspect(&self, id: NodeId) -> bool {
        self.census.counts.suspect > 0
            && self.roster.get(id).is_some_and(|host| self.state_of(id, host) == HostState::Suspect)
    }

    /// What the ages of `id` are compared with, whether it is in the table or not.
    pub fn horizon_of(&self, id: NodeId) -> Horizon {
        self.roster.get(id).map_or(Horizon { interval: self.census.median }, |host| self.census.horizon(host))
    }

    /// Hosts that are known at `address` under other ids than `id` and this host's.
    pub fn others_at(&self, address: SocketAddr, id: NodeId) -> impl Iterator<Item = NodeId> {
        let there = self.roster.at_address(address.ip());
        there.filter(move |other| ![id, self.me].contains(other) && self.roster.socket_of(*other) == Some(address))
    }

    /// Where an answer to `sender` goes. Who speaks in another session than its card's could not open what is sealed for
    /// that one.
    pub fn reply_to(&self, sender: &Sender) -> Destination {
        match sender.member.filter(|id| self.roster.session_of(*id) == Some(sender.session)) {
            Some(id) => Destination::Member(id),
            None => Destination::Stranger { address: sender.address, session: sender.session },
        }
    }

    /// The living member that listens at `address`.
    pub fn living_at(&self, address: SocketAddr) -> Option<NodeId> {
        let others = self.roster.at_address(address.ip());
        let me = (self.endpoint.socket() == address).then_some(self.me);
        let is_there = |id: &NodeId| self.roster.socket_of(*id) == Some(address) && self.census.is_living(*id);
        me.into_iter().chain(others).find(is_there)
    }
}

/// What a rule wants.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Effect {
    /// Send this now.
    Send(Destination, Message),
    /// Send these when there is room: an answer may have many.
    Answer(Destination, Vec<Aged<Record>>),
    /// Say hello there.
    Hello(SocketAddr),
    /// Tell the operator.
    Event(Event),
    /// Somebody else may have spent the counters of this host's session.
    DoubtSession,
    /// They are spent: draw another one.
    LeaveSession,
    /// Tell everybody, as urgent news.
    Spread(Record),
    /// Somebody came into reach or went: count the hosts again before the next step.
    Recount,
    /// This host believes that `id` has crashed.
    Suspect(NodeId),
    /// Pings to the first that began at the second were not answered.
    Unanswered(NodeId, Timestamp),
    /// Somebody lives, whoever hears it.
    Lives(NodeId),
    /// Ask whether it answers.
    Question(NodeId),
    /// A suspect that answered once and has refuted nothing since must be heard anew.
    Disbelieve(NodeId),
    /// That one lives, and may not hear this host.
    NotHeardBy(NodeId),
    /// Read this host's figures.
    Measure,
    /// Draw another session.
    DrawSession,
    /// This host says that of itself from now on: its report, or its card.
    Say(Record),
    /// Hand its report over, as in every T.
    HandOver,
    /// Tell everybody what it says now, as urgent news.
    Tell(RecordKind),
    /// Tell everybody its report, so that nobody doubts that it lives.
    Refute,
    /// Send its report to these, and to those that watch it: what only one has could refute their suspicion when this host is
    /// gone.
    Show(Vec<NodeId>),
    /// Tell everybody that it leaves.
    Depart(Departure),
    /// It had that id until now.
    Renamed(NodeId),
    /// Compare cards as a newcomer does.
    BeginRounds,
}

/// What a rule wants, in order.
pub(crate) type Effects = Vec<Effect>;

#[cfg(test)]
pub(crate) mod stage {
    //! A few hosts that know each other, for the tests of one rule.

    use super::*;
    use crate::gossip::HOSTS_MAX;
    use crate::gossip::node::proptests::{card, endpoint, report, settings};
    use crate::model::{Body, Suspicion, Version};

    /// What a rule sees in a test. Hosts are numbered round the ring of ids, and this host is number 0.
    pub struct Stage {
        pub now: Timestamp,
        pub roster: Roster,
        pub census: Census,
        pub is_isolated: bool,
        settings: Settings,
        ring: Vec<(NodeId, u8)>,
    }

    impl Stage {
        /// So many hosts with T = 20 s, all of them heard just now.
        pub fn new(hosts: u8) -> Self {
            let now = Timestamp::from_micros(1_000_000_000);
            let mut ring: Vec<(NodeId, u8)> = (0..hosts).map(|host| (endpoint(host).id(), host)).collect();
            ring.sort_unstable();
            let census = Census::new(now, Duration::from_secs(20));
            let mut stage = Self {
                now,
                roster: Roster::default(),
                census,
                is_isolated: false,
                settings: settings(HOSTS_MAX),
                ring,
            };
            stage.census.living = stage.ring.iter().map(|(id, _)| *id).collect();
            stage.census.ring.clone_from(&stage.census.living);
            for host in 0..usize::from(hosts) {
                stage.publishes(host);
                stage.hears(host);
            }
            stage
        }

        pub fn id(&self, host: usize) -> NodeId {
            self.ring[host].0
        }

        /// Which of the hosts of [`card`] and [`report`] that is.
        pub fn number(&self, host: usize) -> u8 {
            self.ring[host].1
        }

        /// Time passes.
        pub fn pass(&mut self, millis: u64) {
            self.now = self.now.after(Duration::from_millis(millis));
        }

        /// A datagram of `host` opens.
        pub fn hears(&mut self, host: usize) {
            let (id, now) = (self.id(host), self.now);
            self.roster.get_mut(id).unwrap().heard = Some(now);
        }

        /// `host` has published a new report, and it came here.
        pub fn publishes(&mut self, host: usize) {
            let (id, number) = self.ring[host];
            let sequence = self.roster.get(id).map_or(0, |held| held.version().sequence) + 1;
            let version = Version { incarnation: 1, sequence };
            if sequence == 1 {
                let card = Record::Card(Box::new(card(number, version, Body::default())));
                self.roster.merge(self.now, self.now, card);
                self.roster.prove(id);
            }
            self.roster.merge(self.now, self.now, Record::Report(report(number, version, 0, Body::default())));
        }

        /// `host` was started again, and the report of its new life came before its card.
        pub fn starts_again(&mut self, host: usize) {
            let version = Version { incarnation: 2, sequence: 1 };
            let report = Record::Report(report(self.ring[host].1, version, 0, Body::default()));
            self.roster.merge(self.now, self.now, report);
        }

        /// `by` suspects `id`, and that comes here.
        pub fn accuse(&mut self, id: NodeId, by: NodeId) {
            let version = self.roster.get(id).map(Host::version).unwrap_or_default();
            let suspicion = Suspicion { id, version, by, signature: None, tail: Body::default() };
            self.roster.merge(self.now, self.now, Record::Suspicion(suspicion));
        }

        pub fn see(&self) -> Scene<'_> {
            Scene {
                now: self.now,
                me: self.id(0),
                endpoint: endpoint(self.ring[0].1),
                settings: &self.settings,
                calendar: Calendar::new(self.now, 1),
                is_isolated: self.is_isolated,
                is_newcomer: false,
                roster: &self.roster,
                census: &self.census,
            }
        }
    }

    /// To whom something is sent that `fits`.
    pub fn sent_to(effects: &[Effect], fits: impl Fn(&Message) -> bool) -> Vec<NodeId> {
        let to = |effect: &Effect| match effect {
            Effect::Send(Destination::Member(id), message) if fits(message) => Some(*id),
            _ => None,
        };
        effects.iter().filter_map(to).collect()
    }
}
