//! Models of other protocols, written from their papers. Traffic is counted with peermon's report size, encryption and
//! framing, so that only the algorithms differ.

pub(super) mod paper;
pub(super) mod scuttlebutt;
pub(super) mod swim;

use std::collections::BTreeMap;
use std::time::Duration;

use crate::model::{Dice, Timestamp};

use super::measure::Survey;
use super::network::{FRAMING, HostTraffic, Network};
use super::scenario::{Lab, Scenario};

/// The size of a CBOR report with its age, and the encryption overhead of a datagram.
pub(super) const REPORT: u64 = 26;
pub(super) const SEAL: u64 = 36;
pub(super) const DATAGRAM: u64 = 1_200;

/// One host's part in a protocol. Hosts are numbers, and all know each other at the start.
pub(super) trait Protocol {
    /// The protocol's message type.
    type Message;

    /// Handles a timer: sends messages and returns the time of the next wake-up.
    fn tick(&mut self, talk: &mut HostTurn<'_, Self::Message>) -> Timestamp;

    fn receive(&mut self, from: usize, message: Self::Message, talk: &mut HostTurn<'_, Self::Message>);

    /// When its load value for `about` was sampled. `None` if it has none or considers that host dead.
    fn shown(&self, now: Timestamp, about: usize) -> Option<Timestamp>;

    /// The payload size.
    fn bytes(message: &Self::Message) -> u64;
}

/// The actions available to a host during an event.
pub(super) struct HostTurn<'a, M> {
    pub now: Timestamp,
    pub dice: &'a mut Dice,
    /// The messages to send, with their recipients.
    pub sent: Vec<(usize, M)>,
}

enum RivalEvent<M> {
    Tick,
    Arrival(usize, M),
}

/// The host that the event is for.
type HostEvent<M> = (usize, RivalEvent<M>);

/// Hosts that run one of these protocols, and the network between them.
pub(super) struct RivalLab<P: Protocol> {
    now: Timestamp,
    dice: Dice,
    network: Network,
    hosts: Vec<P>,
    is_up: Vec<bool>,
    /// The messages queued for stalled hosts.
    waiting: Vec<Option<Vec<RivalEvent<P::Message>>>>,
    traffic: HostTraffic,
    /// Events in time order. Simultaneous ones are in scheduling order.
    queue: BTreeMap<(Timestamp, u64), HostEvent<P::Message>>,
    sequence: u64,
    interval: Duration,
    fingerprint: u64,
}

impl<P: Protocol> RivalLab<P> {
    /// `host` creates the initial state of one host.
    pub fn new(scenario: &Scenario, host: impl Fn(usize) -> P) -> Self {
        let mut network = Network::new();
        network.islands = vec![0; scenario.hosts];
        (network.loss, network.delay) = (scenario.loss, scenario.delay);
        let mut lab = Self {
            now: Timestamp::ZERO,
            dice: Dice::new(scenario.seed),
            network,
            hosts: (0..scenario.hosts).map(host).collect(),
            is_up: vec![true; scenario.hosts],
            waiting: (0..scenario.hosts).map(|_| None).collect(),
            traffic: HostTraffic::default(),
            queue: BTreeMap::new(),
            sequence: 0,
            interval: scenario.interval,
            fingerprint: scenario.seed,
        };
        for host in 0..scenario.hosts {
            let at = lab.dice.within(scenario.interval);
            lab.schedule(Timestamp::ZERO.after(at), host, RivalEvent::Tick);
        }
        lab
    }

    fn schedule(&mut self, at: Timestamp, host: usize, event: RivalEvent<P::Message>) {
        self.sequence += 1;
        self.queue.insert((at, self.sequence), (host, event));
    }

    fn happen(&mut self, host: usize, event: RivalEvent<P::Message>) {
        if !self.is_up[host] {
            return;
        }
        if let Some(waiting) = &mut self.waiting[host] {
            return waiting.push(event);
        }
        self.fingerprint = (self.fingerprint ^ self.now.as_micros() as u64 ^ host as u64)
            .wrapping_mul(0x9e37_79b9_7f4a_7c15)
            .rotate_left(29);
        let mut talk = HostTurn { now: self.now, dice: &mut self.dice, sent: Vec::new() };
        let next = match event {
            RivalEvent::Tick => Some(self.hosts[host].tick(&mut talk)),
            RivalEvent::Arrival(from, message) => {
                self.hosts[host].receive(from, message, &mut talk);
                None
            }
        };
        let sent = talk.sent;
        if let Some(at) = next {
            self.schedule(at.max(self.now), host, RivalEvent::Tick);
        }
        for (to, message) in sent {
            let payload = P::bytes(&message);
            let datagrams = payload.div_ceil(DATAGRAM - SEAL).max(1);
            self.traffic.sent += datagrams;
            self.traffic.sent_bytes += payload + datagrams * (SEAL + FRAMING);
            if let [Some(delay), _] = self.network.carry(&mut self.dice, host, to) {
                self.schedule(self.now.after(delay), to, RivalEvent::Arrival(host, message));
            }
        }
    }
}

impl<P: Protocol> Lab for RivalLab<P> {
    fn run(&mut self, span: Duration) {
        let end = self.now.after(span);
        while let Some(entry) = self.queue.first_entry().filter(|next| next.key().0 <= end) {
            let ((at, _), (host, event)) = entry.remove_entry();
            self.now = self.now.max(at);
            self.happen(host, event);
        }
        self.now = end;
    }

    fn traffic(&self) -> HostTraffic {
        self.traffic
    }

    fn look(&self, survey: &mut Survey, watchers: usize) {
        let living: Vec<usize> = (0..self.hosts.len()).filter(|host| self.is_up[*host]).collect();
        for who in living.iter().step_by((living.len() / watchers.max(1)).max(1)) {
            for about in living.iter().filter(|about| *about != who) {
                let made = self.hosts[*who].shown(self.now, *about);
                survey.note(made.map(|made| self.now.since(made).as_secs_f64() / self.interval.as_secs_f64()));
            }
        }
    }

    fn crash(&mut self, host: usize) {
        self.is_up[host] = false;
        // Cancel its timers; a restart schedules new ones.
        self.queue.retain(|_, (whose, event)| *whose != host || !matches!(event, RivalEvent::Tick));
    }

    /// None of the papers defines a departure message.
    fn leave(&mut self, _: usize) -> bool {
        false
    }

    fn start(&mut self, host: usize) {
        self.is_up[host] = true;
        self.schedule(self.now, host, RivalEvent::Tick);
    }

    fn stop(&mut self, host: usize) {
        self.waiting[host].get_or_insert_default();
    }

    fn go_on(&mut self, host: usize) {
        for event in self.waiting[host].take().into_iter().flatten() {
            self.schedule(self.now, host, event);
        }
    }

    fn offered(&self, gone: &[usize]) -> u64 {
        let living = (0..self.hosts.len()).filter(|host| self.is_up[*host]);
        living
            .map(|who| gone.iter().filter(|about| self.hosts[who].shown(self.now, **about).is_some()).count() as u64)
            .sum()
    }

    fn network(&mut self) -> &mut Network {
        &mut self.network
    }

    fn wrong_suspicions(&self) -> Option<u64> {
        None
    }

    fn fingerprint(&self) -> u64 {
        self.fingerprint
    }
}

#[cfg(test)]
mod tests;
