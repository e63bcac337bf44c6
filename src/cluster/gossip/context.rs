//! The interface between the gossip node and its *components*, each of which runs one part of the protocol.
//!
//! A component owns its state and deadline. It reads the node through a [`GossipContext`], and returns [`Effect`]s,
//! which the node applies in order. An effect can cause further ones, but only simple ones such as sending a message,
//! so the chain always ends.
//!
//! T is the report interval. A host's *watchers* are the three peers that monitor its heartbeats. They raise a
//! *suspicion* if it seems to have crashed, which a live host *refutes* with a newer report.

use std::net::SocketAddr;
use std::time::Duration;

use crate::model::{
    Aged, Departure, Destination, Endpoint, HostState, Message, NodeId, Record, RecordKind, Sender, Timestamp,
};

use super::state::expiry::ExpiryThresholds;
use super::state::incarnation::IncarnationClock;
use super::state::live_set::LiveSet;
use super::state::roster::{Host, Roster};
use super::{Event, Settings};

/// Silence threshold as a percentage of T, allowing for a slightly late report.
const SILENCE_THRESHOLD_PERCENT: u32 = 125;

/// A read-only view of the node.
#[derive(Clone, Copy, Debug)]
pub(crate) struct GossipContext<'a> {
    pub now: Timestamp,
    pub local_id: NodeId,
    /// The local host's advertised endpoint.
    pub endpoint: Endpoint,
    pub settings: &'a Settings,
    /// Bounds the acceptable incarnations.
    pub clock: IncarnationClock,
    /// No member has been heard recently, so silence is no evidence of a peer's failure.
    pub is_isolated: bool,
    /// Whether the initial sync is still running.
    pub is_joining: bool,
    /// The table of all known hosts and their records.
    pub roster: &'a Roster,
    /// A cache of the *live* hosts: those that are verified, and fresh, late or suspect. The *responsive* ones among
    /// them are neither suspect nor unreachable.
    pub live_set: &'a LiveSet,
}

impl GossipContext<'_> {
    /// When an authenticated datagram last arrived from `id`.
    pub fn last_heard(&self, id: NodeId) -> Option<Timestamp> {
        self.roster.get(id)?.last_heard
    }

    /// Whether `id` has sent us nothing for longer than both 1.25 T and `min_silence`, or was never heard. In a small
    /// cluster, every host sends us a report once per T.
    pub fn is_silent_for(&self, id: NodeId, min_silence: Duration) -> bool {
        let threshold = (self.expiry_thresholds_of(id).interval * SILENCE_THRESHOLD_PERCENT / 100).max(min_silence);
        self.last_heard(id).is_none_or(|last_heard| self.now.since(last_heard) > threshold)
    }

    /// The state of a host. The local host is always fresh.
    pub fn state_of(&self, id: NodeId, host: &Host) -> HostState {
        self.live_set.state_of(self.now, host, id == self.local_id)
    }

    /// Whether `id` is in the suspect state.
    pub fn is_suspect(&self, id: NodeId) -> bool {
        self.live_set.counts.suspect > 0
            && self.roster.get(id).is_some_and(|host| self.state_of(id, host) == HostState::Suspect)
    }

    /// The age thresholds for `id`, which need not be in the table.
    pub fn expiry_thresholds_of(&self, id: NodeId) -> ExpiryThresholds {
        self.roster.get(id).map_or(ExpiryThresholds { interval: self.live_set.median_interval }, |host| {
            self.live_set.expiry_thresholds(host)
        })
    }

    /// Hosts at `address`, excluding `id` and the local host.
    pub fn other_hosts_at(&self, address: SocketAddr, id: NodeId) -> impl Iterator<Item = NodeId> {
        let hosts_at_ip = self.roster.hosts_at_address(address.ip());
        hosts_at_ip
            .filter(move |other| ![id, self.local_id].contains(other) && self.roster.socket_of(*other) == Some(address))
    }

    /// The destination for a reply. A member is addressed by its id only if it used the session (encryption identity)
    /// that its stored metadata names. Any other sender, such as a host that has just restarted, is addressed as a
    /// `Stranger` in the session that it used, because it could not decrypt a reply for another.
    pub fn reply_destination(&self, sender: &Sender) -> Destination {
        match sender.member.filter(|id| self.roster.session_of(*id) == Some(sender.session)) {
            Some(id) => Destination::Member(id),
            None => Destination::Stranger { address: sender.address, session: sender.session },
        }
    }

    /// The live member at `address`.
    pub fn live_host_at(&self, address: SocketAddr) -> Option<NodeId> {
        let others = self.roster.hosts_at_address(address.ip());
        let local_id = (self.endpoint.socket() == address).then_some(self.local_id);
        let is_live_at_address =
            |id: &NodeId| self.roster.socket_of(*id) == Some(address) && self.live_set.is_live(*id);
        local_id.into_iter().chain(others).find(is_live_at_address)
    }
}

/// An action that a component asks the node to perform.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Effect {
    /// Send a message immediately.
    Send(Destination, Message),
    /// Send a potentially large response through the outbox.
    SendResponse(Destination, Vec<Aged<Record>>),
    /// Start a handshake.
    SendHello(SocketAddr),
    LogEvent(Event),
    /// Replace our session if it has no key pair. Another host may have used it, which makes our datagrams look
    /// like replays.
    SessionMayBeExhausted,
    /// Replace the exhausted session, subject to a rate limit.
    ReplaceSession,
    /// Broadcast a record urgently.
    Broadcast(Record),
    /// Recompute which hosts are live and responsive.
    InvalidateLiveSet,
    RaiseSuspicion(NodeId),
    /// A host has answered no ping since the given time. A later sign of life without an answer makes it *unreachable*.
    PingsUnanswered(NodeId, Timestamp),
    /// A host is known to be alive, though perhaps unreachable.
    MarkAlive(NodeId),
    /// Ping a host to find out whether it is unreachable.
    CheckReachability(NodeId),
    /// Forget that we heard a suspect which never refuted, so that the suspicion takes effect here.
    ClearLastHeard(NodeId),
    /// Ping a live host that may be unable to hear us.
    CheckOutboundReachability(NodeId),
    /// Sample the local metrics.
    TakeSample,
    GenerateSession,
    /// Store a new local report or metadata.
    StoreLocalRecord(Record),
    BroadcastRoutineReport,
    /// Broadcast the local record of this kind urgently.
    BroadcastLocalRecord(RecordKind),
    BroadcastRefutation,
    /// Send the local report to these peers, and also to our watchers. If we then crashed, a report that the watchers
    /// had missed could refute their correct suspicion.
    SendReport(Vec<NodeId>),
    BroadcastDeparture(Departure),
    /// The local id changed from the given one.
    LocalIdChanged(NodeId),
    StartInitialSync,
}

/// Effects in the order in which they are applied.
pub(crate) type Effects = Vec<Effect>;

#[cfg(test)]
pub(crate) mod fixture {
    //! A small converged cluster for component unit tests.

    use super::*;
    use crate::cluster::gossip::HOSTS_MAX;
    use crate::cluster::gossip::test_records::{endpoint, metadata, report, settings};
    use crate::model::{Body, Suspicion, Version};

    /// Owns the state behind a [`GossipContext`]. Hosts are indexed in ring order; the local host is 0.
    pub struct Fixture {
        pub now: Timestamp,
        pub roster: Roster,
        pub live_set: LiveSet,
        pub is_isolated: bool,
        settings: Settings,
        hosts_sorted_by_id: Vec<(NodeId, u8)>,
    }

    impl Fixture {
        /// Creates a cluster with T = 20 s in which every host has just been heard.
        pub fn new(hosts: u8) -> Self {
            let now = Timestamp::from_micros(1_000_000_000);
            let mut hosts_sorted_by_id: Vec<(NodeId, u8)> =
                (0..hosts).map(|host| (endpoint(host).id(), host)).collect();
            hosts_sorted_by_id.sort_unstable();
            let live_set = LiveSet::new(now, Duration::from_secs(20));
            let mut fixture = Self {
                now,
                roster: Roster::default(),
                live_set,
                is_isolated: false,
                settings: settings(HOSTS_MAX),
                hosts_sorted_by_id,
            };
            fixture.live_set.live_ids = fixture.hosts_sorted_by_id.iter().map(|(id, _)| *id).collect();
            fixture.live_set.responsive_ids.clone_from(&fixture.live_set.live_ids);
            for host in 0..usize::from(hosts) {
                fixture.publish_report(host);
                fixture.simulate_datagram_from_host(host);
            }
            fixture
        }

        pub fn id(&self, host: usize) -> NodeId {
            self.hosts_sorted_by_id[host].0
        }

        /// Converts a ring index to the number used by [`metadata`] and [`report`].
        pub fn host_number(&self, host: usize) -> u8 {
            self.hosts_sorted_by_id[host].1
        }

        /// Advances the clock.
        pub fn advance_millis(&mut self, millis: u64) {
            self.now = self.now.after(Duration::from_millis(millis));
        }

        /// Records a datagram from `host`.
        pub fn simulate_datagram_from_host(&mut self, host: usize) {
            let (id, now) = (self.id(host), self.now);
            self.roster.get_mut(id).unwrap().last_heard = Some(now);
        }

        /// Merges a new report from `host`.
        pub fn publish_report(&mut self, host: usize) {
            let (id, host_number) = self.hosts_sorted_by_id[host];
            let sequence = self.roster.get(id).map_or(0, |stored| stored.version().sequence) + 1;
            let version = Version { incarnation: 1, sequence };
            if sequence == 1 {
                let metadata = Record::Card(Box::new(metadata(host_number, version, Body::default())));
                self.roster.merge(self.now, self.now, metadata);
                self.roster.mark_verified(id);
            }
            self.roster.merge(self.now, self.now, Record::Report(report(host_number, version, 0, Body::default())));
        }

        /// Simulates a restart whose first report arrives before the new metadata record.
        pub fn restart_host(&mut self, host: usize) {
            let version = Version { incarnation: 2, sequence: 1 };
            let report = Record::Report(report(self.hosts_sorted_by_id[host].1, version, 0, Body::default()));
            self.roster.merge(self.now, self.now, report);
        }

        /// Merges a suspicion of `id` raised by `accuser`.
        pub fn add_suspicion(&mut self, id: NodeId, suspecting_host: NodeId) {
            let version = self.roster.get(id).map(Host::version).unwrap_or_default();
            let suspicion = Suspicion { id, version, by: suspecting_host, signature: None, tail: Body::default() };
            self.roster.merge(self.now, self.now, Record::Suspicion(suspicion));
        }

        pub fn context(&self) -> GossipContext<'_> {
            GossipContext {
                now: self.now,
                local_id: self.id(0),
                endpoint: endpoint(self.hosts_sorted_by_id[0].1),
                settings: &self.settings,
                clock: IncarnationClock::new(self.now, 1),
                is_isolated: self.is_isolated,
                is_joining: false,
                roster: &self.roster,
                live_set: &self.live_set,
            }
        }
    }

    /// Recipients of the messages that match `predicate`.
    pub fn recipients(effects: &[Effect], predicate: impl Fn(&Message) -> bool) -> Vec<NodeId> {
        let recipient = |effect: &Effect| match effect {
            Effect::Send(Destination::Member(id), message) if predicate(message) => Some(*id),
            _ => None,
        };
        effects.iter().filter_map(recipient).collect()
    }
}
