//! Connects the membership state machine to the UDP sockets. Owned by the core thread.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use crossbeam::channel::Sender;
use tracing::debug;

use super::address::{OTHERS_MAX, PeerActivity};
use super::recent_sends::SentDatagrams;
use crate::cluster::auth::SessionKeys;
use crate::cluster::gossip::Input;
use crate::cluster::membership::{Action, Membership, Receipt, Source, Transmit};
use crate::daemon::log;
use crate::daemon::log::rate_limit::LineLimit;
use crate::facts::HostFacts;
use crate::model::{Family, NodeId, PastTalk, Timestamp, can_be_told};
use crate::os::clock;
use crate::os::entropy;
use crate::os::net::sockets::{Arrival, GossipSockets, ReceiveBuffer};

/// Datagrams read from each socket before timers are checked again.
const ARRIVALS_AT_ONCE: usize = 256;

/// Traffic counters since startup.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Traffic {
    pub datagrams_in: u64,
    pub datagrams_out: u64,
    pub bytes_in: u64,
    pub bytes_out: u64,
    pub send_errors: u64,
}

/// The membership with its sockets.
#[derive(Debug)]
pub(crate) struct Transport {
    pub member: Membership,
    pub sockets: Arc<GossipSockets>,
    pub traffic: Traffic,
    sent: SentDatagrams,
    /// Rate limit for log lines about peers.
    pub line_limit: LineLimit,
    /// A sample of this host's metrics is due.
    pub wants_figures: bool,
    /// An address scan is due, for example because a peer reached this host before it had an address.
    pub wants_look: bool,
    witness: Option<SocketAddr>,
    /// When a valid datagram addressed to this host last arrived over IPv4 and over IPv6.
    heard: [Option<Timestamp>; 2],
    /// Time of the last address change.
    arrived: Timestamp,
    /// Forwards backfill messages to the history store.
    past: Sender<(NodeId, PastTalk)>,
}

impl Transport {
    pub fn new(now: Timestamp, member: Membership, sockets: GossipSockets, past: Sender<(NodeId, PastTalk)>) -> Self {
        Self {
            member,
            sockets: Arc::new(sockets),
            traffic: Traffic::default(),
            sent: SentDatagrams::default(),
            line_limit: LineLimit::default(),
            wants_figures: false,
            wants_look: false,
            witness: None,
            heard: [None; 2],
            arrived: now,
            past,
        }
    }

    /// Feeds `input` to the membership and performs the resulting actions.
    pub fn act(&mut self, input: Input) {
        self.member.step(clock::now(), input);
        self.carry_out();
    }

    /// Publishes a new sample of this host.
    pub fn publish(&mut self, read: &HostFacts) {
        self.member.publish(clock::now(), read);
        self.carry_out();
    }

    /// Receives datagrams, then runs timers. In this order, a queued heartbeat is not counted as missed.
    pub fn go_on(&mut self, buffer: &mut ReceiveBuffer, is_ready: impl Fn(usize) -> bool) {
        let sockets = Arc::clone(&self.sockets);
        sockets.receive(buffer, ARRIVALS_AT_ONCE, is_ready, |arrival| self.take(arrival));
        if self.member.deadline() <= clock::now() {
            self.act(Input::Tick);
        }
    }

    /// Processes ICMP errors for sent datagrams.
    pub fn receive_errors(&mut self, buffer: &mut ReceiveBuffer) {
        let sockets = Arc::clone(&self.sockets);
        sockets.receive_errors(buffer, ARRIVALS_AT_ONCE, |arrival| self.take(arrival));
    }

    fn take(&mut self, arrival: Arrival<'_>) {
        match arrival {
            Arrival::Datagram { from, to, lag, bytes } => {
                self.traffic.datagrams_in += 1;
                self.traffic.bytes_in += bytes.len() as u64;
                let now = clock::now();
                match (self.member.receive(now, from, to, lag, bytes), self.member.is_mute()) {
                    // The route back to this peer reveals a usable local address.
                    (Receipt::Ours | Receipt::Hello, true) => {
                        self.wants_look |= self.witness.replace(from).is_none();
                    }
                    (Receipt::Ours, false) => self.heard[place_of(Family::of(from.ip()))] = Some(now),
                    (Receipt::Refused(reason), _) => debug!("rejected a datagram from {from}: {reason:?}"),
                    (Receipt::Hello, false) => {}
                }
                self.carry_out();
            }
            Arrival::Refused { address, quoted } => {
                if self.sent.has(clock::now(), address, quoted) {
                    self.act(Input::Refused { address });
                }
            }
        }
    }

    /// Performs all pending actions of the membership.
    pub fn carry_out(&mut self) {
        while let Some(action) = self.member.poll(clock::now()) {
            match action {
                Action::Transmit(transmit) => self.transmit(&transmit),
                // If the queue is full, the requester retries.
                Action::Past(by, talk) => drop(self.past.try_send((by, talk))),
                Action::Measure => self.wants_figures = true,
                Action::DrawSession => {
                    let is_authentic = self.member.session().public_key().is_some();
                    self.member.begin(clock::now(), SessionKeys::draw(entropy::draw_bytes(), is_authentic));
                }
                Action::Event(event) => log::tell(&event, |letters| self.line_limit.allows(letters)),
            }
        }
    }

    fn transmit(&mut self, Transmit { source, to, datagrams, .. }: &Transmit) {
        for bytes in datagrams {
            let sent = match source {
                Source::Asked(address) => self.sockets.answer(*address, *to, bytes),
                Source::Above => self.sockets.send(*to, bytes),
            };
            match sent {
                Ok(()) => {
                    self.traffic.datagrams_out += 1;
                    self.traffic.bytes_out += bytes.len() as u64;
                    self.sent.note(clock::now(), *to, bytes);
                }
                Err(error) => {
                    self.traffic.send_errors += 1;
                    debug!("cannot send to {to}: {error}");
                }
            }
        }
    }

    /// Records an address change. Earlier contact with peers no longer proves connectivity.
    pub fn note_arrival(&mut self) {
        self.arrived = clock::now();
    }

    /// Whether this host is isolated or has had no contact since its last address change.
    pub fn is_alone(&self) -> bool {
        self.member.node().is_alone_since(self.arrived)
    }

    /// The observations that affect the choice of address.
    pub fn heard(&self) -> PeerActivity {
        let [v4, v6] = self.heard;
        let mut others = self.member.node().some_addresses(OTHERS_MAX);
        others.extend(self.witness);
        others.retain(|other| can_be_told(other.ip()));
        PeerActivity { others, v4, v6 }
    }

    /// Time until the next timer, capped at `most`.
    pub fn patience(&self, now: Timestamp, most: Duration) -> Duration {
        self.member.deadline().since(now).min(most)
    }
}

fn place_of(family: Family) -> usize {
    match family {
        Family::V4 => 0,
        Family::V6 => 1,
    }
}
