//! What this host says and hears: its membership and the sockets that carry it. The core thread alone has it.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use crossbeam::channel::Sender;
use tracing::debug;

use super::address::{Heard, OTHERS_MAX};
use super::recent_sends::SentDatagrams;
use crate::authentic::SessionKeys;
use crate::daemon::log;
use crate::daemon::log::rate_limit::LineLimit;
use crate::facts::HostFacts;
use crate::gossip::Input;
use crate::member::{Action, Membership, Receipt, Source, Transmit};
use crate::model::{Family, NodeId, PastTalk, Timestamp, can_be_told};
use crate::os::clock;
use crate::os::entropy;
use crate::os::sockets::{Arrival, GossipSockets, ReceiveBuffer};

/// Arrivals that are taken of each socket before timers are looked at again.
const ARRIVALS_AT_ONCE: usize = 256;

/// What went in and out since the start.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Traffic {
    pub datagrams_in: u64,
    pub datagrams_out: u64,
    pub bytes_in: u64,
    pub bytes_out: u64,
    pub send_errors: u64,
}

/// A membership that sends and receives.
#[derive(Debug)]
pub(crate) struct Talk {
    pub member: Membership,
    pub sockets: Arc<GossipSockets>,
    pub traffic: Traffic,
    sent: SentDatagrams,
    /// What the log has said about others in this minute.
    pub line_limit: LineLimit,
    /// This host's figures are to be read.
    pub wants_figures: bool,
    /// Somebody said hello to a host without an address: it is to look again.
    pub wants_look: bool,
    witness: Option<SocketAddr>,
    /// When something opened last that was sent to this host alone, over IPv4 and over IPv6.
    heard: [Option<Timestamp>; 2],
    /// Since when it is where it is.
    arrived: Timestamp,
    /// What others say of the last day, for whoever remembers it.
    past: Sender<(NodeId, PastTalk)>,
}

impl Talk {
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

    /// Something happened: does what comes of it.
    pub fn act(&mut self, input: Input) {
        self.member.step(clock::now(), input);
        self.carry_out();
    }

    /// This host's figures were read.
    pub fn publish(&mut self, read: &HostFacts) {
        self.member.publish(clock::now(), read);
        self.carry_out();
    }

    /// Takes in what has arrived, then looks at the timers: a datagram that lies in a socket is no silence.
    pub fn go_on(&mut self, buffer: &mut ReceiveBuffer) {
        let sockets = Arc::clone(&self.sockets);
        sockets.receive(buffer, ARRIVALS_AT_ONCE, |arrival| self.take(arrival));
        if self.member.deadline() <= clock::now() {
            self.act(Input::Tick);
        }
    }

    /// Takes in what went wrong with datagrams of ours.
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
                    // Who reaches this host before it knows its address shows where it can be reached.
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

    /// Does all that the membership wants done.
    pub fn carry_out(&mut self) {
        while let Some(action) = self.member.poll(clock::now()) {
            match action {
                Action::Transmit(transmit) => self.transmit(&transmit),
                // Where too many ask, they ask again.
                Action::Past(by, talk) => drop(self.past.try_send((by, talk))),
                Action::Measure => self.wants_figures = true,
                Action::DrawSession => {
                    let is_authentic = self.member.session().public_key().is_some();
                    self.member.begin(clock::now(), SessionKeys::draw(entropy::draw_bytes(), is_authentic));
                }
                Action::Event(event) => log::tell(&event, |letters| self.line_limit.may_tell(letters)),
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

    /// This host is somewhere else from now on: whoever it heard before says nothing of that.
    pub fn note_arrival(&mut self) {
        self.arrived = clock::now();
    }

    /// Whether nobody was heard since it is where it is, or for long.
    pub fn is_alone(&self) -> bool {
        self.member.node().is_alone_since(self.arrived)
    }

    /// What bears on the address.
    pub fn heard(&self) -> Heard {
        let [v4, v6] = self.heard;
        let mut others = self.member.node().some_addresses(OTHERS_MAX);
        others.extend(self.witness);
        others.retain(|other| can_be_told(other.ip()));
        Heard { others, v4, v6 }
    }

    /// How long until the timers are to be looked at, at most `most`.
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
