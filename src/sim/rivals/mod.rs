//! Models of other protocols, written from their papers. Traffic is counted with peermon's report size, encryption and
//! framing, so that only the algorithms differ.
//!
//! `peermon simulate` compares them with peermon. Each model implements `Protocol` for one host, and
//! `BaselineSimulator` runs many such hosts in virtual time.

pub(super) mod paper;
pub(super) mod scuttlebutt;
pub(super) mod swim;

use std::collections::BTreeMap;
use std::time::Duration;

use crate::model::{SeededRng, Timestamp};

use super::measure::HostTableStatistics;
use super::network::{FRAMING_BYTES, HostTraffic, Network};
use super::scenario::{Scenario, SimulatedCluster};

/// The size of a CBOR report with its age, and the encryption overhead of a datagram.
pub const REPORT_BYTES: u64 = 26;
pub const ENCRYPTION_OVERHEAD_BYTES: u64 = 36;
pub const DATAGRAM_BYTES_MAX: u64 = 1_200;

/// One host's part in a protocol. Hosts are numbers, and all know each other at the start.
pub(super) trait Protocol {
    /// The protocol's message type.
    type Message;

    /// Handles a timer: sends messages and returns the time of the next wake-up.
    fn tick(&mut self, context: &mut HostEventContext<'_, Self::Message>) -> Timestamp;

    fn receive(&mut self, from: usize, message: Self::Message, context: &mut HostEventContext<'_, Self::Message>);

    /// When its load value for `subject` was sampled. `None` if it has none or considers that host dead.
    fn last_sample_time(&self, now: Timestamp, subject: usize) -> Option<Timestamp>;

    /// The payload size.
    fn payload_bytes(message: &Self::Message) -> u64;
}

/// The actions available to a host during an event.
pub(super) struct HostEventContext<'a, M> {
    pub now: Timestamp,
    pub rng: &'a mut SeededRng,
    /// The messages to send, with their recipients.
    pub outbox: Vec<(usize, M)>,
}

enum BaselineProtocolEvent<M> {
    Tick,
    Arrival(usize, M),
}

/// The host that the event is for.
type HostEvent<M> = (usize, BaselineProtocolEvent<M>);

/// Hosts that run one of these protocols, and the network between them.
pub(super) struct BaselineSimulator<P: Protocol> {
    now: Timestamp,
    rng: SeededRng,
    network: Network,
    hosts: Vec<P>,
    is_up: Vec<bool>,
    /// The messages queued for stalled hosts.
    stalled_events: Vec<Option<Vec<BaselineProtocolEvent<P::Message>>>>,
    traffic: HostTraffic,
    /// Events in time order. Simultaneous ones are in scheduling order.
    queue: BTreeMap<(Timestamp, u64), HostEvent<P::Message>>,
    sequence: u64,
    interval: Duration,
    /// A running hash of the time and host of each handled event. It shows whether two runs were the same.
    event_hash: u64,
}

impl<P: Protocol> BaselineSimulator<P> {
    /// `host` creates the initial state of one host.
    pub fn new(scenario: &Scenario, host: impl Fn(usize) -> P) -> Self {
        let mut network = Network::new();
        network.partition_by_host = vec![0; scenario.hosts];
        network.loss_percent = scenario.loss_percent;
        network.delay_range = scenario.delay;

        let mut simulator = Self {
            now: Timestamp::ZERO,
            rng: SeededRng::new(scenario.seed),
            network,
            hosts: (0..scenario.hosts).map(host).collect(),
            is_up: vec![true; scenario.hosts],
            stalled_events: (0..scenario.hosts).map(|_| None).collect(),
            traffic: HostTraffic::default(),
            queue: BTreeMap::new(),
            sequence: 0,
            interval: scenario.interval,
            event_hash: scenario.seed,
        };

        for host in 0..scenario.hosts {
            let time = simulator.rng.duration_below(scenario.interval);
            simulator.schedule(Timestamp::ZERO.after(time), host, BaselineProtocolEvent::Tick);
        }
        simulator
    }

    fn schedule(&mut self, time: Timestamp, host: usize, event: BaselineProtocolEvent<P::Message>) {
        self.sequence += 1;
        self.queue.insert((time, self.sequence), (host, event));
    }

    fn handle_event(&mut self, host: usize, event: BaselineProtocolEvent<P::Message>) {
        if !self.is_up[host] {
            return;
        }
        if let Some(stalled_events) = &mut self.stalled_events[host] {
            stalled_events.push(event);
            return;
        }

        self.event_hash = (self.event_hash ^ self.now.as_micros() as u64 ^ host as u64)
            .wrapping_mul(0x9e37_79b9_7f4a_7c15)
            .rotate_left(29);

        let mut context = HostEventContext { now: self.now, rng: &mut self.rng, outbox: Vec::new() };
        let next_tick = match event {
            BaselineProtocolEvent::Tick => Some(self.hosts[host].tick(&mut context)),
            BaselineProtocolEvent::Arrival(from, message) => {
                self.hosts[host].receive(from, message, &mut context);
                None
            }
        };
        let outbox = context.outbox;

        if let Some(time) = next_tick {
            self.schedule(time.max(self.now), host, BaselineProtocolEvent::Tick);
        }

        for (to, message) in outbox {
            let payload_len = P::payload_bytes(&message);
            let datagrams = payload_len.div_ceil(DATAGRAM_BYTES_MAX - ENCRYPTION_OVERHEAD_BYTES).max(1);
            self.traffic.sent_datagrams += datagrams;
            self.traffic.sent_bytes += payload_len + datagrams * (ENCRYPTION_OVERHEAD_BYTES + FRAMING_BYTES);
            // Ignore any duplicate that the network makes. A message of several datagrams is lost or delivered as a
            // whole.
            if let [Some(delay), _] = self.network.delivery_delays(&mut self.rng, host, to) {
                self.schedule(self.now.after(delay), to, BaselineProtocolEvent::Arrival(host, message));
            }
        }
    }
}

impl<P: Protocol> SimulatedCluster for BaselineSimulator<P> {
    fn run(&mut self, duration: Duration) {
        let end = self.now.after(duration);
        while let Some(entry) = self.queue.first_entry().filter(|next| next.key().0 <= end) {
            let ((time, _), (host, event)) = entry.remove_entry();
            self.now = self.now.max(time);
            self.handle_event(host, event);
        }
        self.now = end;
    }

    fn traffic(&self) -> HostTraffic {
        self.traffic
    }

    fn sample_data_ages(&self, statistics: &mut HostTableStatistics, max_observers: usize) {
        let live_hosts: Vec<usize> = (0..self.hosts.len()).filter(|host| self.is_up[*host]).collect();
        // Take about `max_observers` evenly spaced hosts, and record the age of their data in report intervals.
        for observer in live_hosts.iter().step_by((live_hosts.len() / max_observers.max(1)).max(1)) {
            for subject in live_hosts.iter().filter(|subject| *subject != observer) {
                let sampled_at = self.hosts[*observer].last_sample_time(self.now, *subject);
                statistics.record_data_age(
                    sampled_at.map(|sampled_at| self.now.since(sampled_at).as_secs_f64() / self.interval.as_secs_f64()),
                );
            }
        }
    }

    fn crash(&mut self, host: usize) {
        self.is_up[host] = false;
        // Cancel its timers; a restart schedules new ones.
        self.queue
            .retain(|_, (event_host, event)| *event_host != host || !matches!(event, BaselineProtocolEvent::Tick));
    }

    /// None of the papers defines a departure message.
    fn shut_down_host(&mut self, _: usize) -> bool {
        false
    }

    fn start(&mut self, host: usize) {
        self.is_up[host] = true;
        self.schedule(self.now, host, BaselineProtocolEvent::Tick);
    }

    fn stall_host(&mut self, host: usize) {
        self.stalled_events[host].get_or_insert_default();
    }

    fn resume_host(&mut self, host: usize) {
        for event in self.stalled_events[host].take().into_iter().flatten() {
            self.schedule(self.now, host, event);
        }
    }

    fn count_undetected_absences(&self, absent_hosts: &[usize]) -> u64 {
        let live_hosts = (0..self.hosts.len()).filter(|host| self.is_up[*host]);
        live_hosts
            .map(|observer| {
                absent_hosts
                    .iter()
                    .filter(|subject| self.hosts[observer].last_sample_time(self.now, **subject).is_some())
                    .count() as u64
            })
            .sum()
    }

    fn network(&mut self) -> &mut Network {
        &mut self.network
    }

    fn false_suspicion_count(&self) -> Option<u64> {
        None
    }

    fn fingerprint(&self) -> u64 {
        self.event_hash
    }
}

#[cfg(test)]
#[cfg(feature = "full-tests")]
mod tests;
