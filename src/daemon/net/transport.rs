//! Connects the membership to the UDP sockets. Owned by the core thread.
//!
//! The *membership* is the state machine of all protocols between daemons, and does no I/O itself. `Transport` feeds it
//! datagrams and timer ticks, and performs the actions that it returns. Work for other parts of the core thread is left
//! in the public flags and in `job_list_messages`.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use crossbeam::channel::Sender;
use tracing::debug;

use super::address::{KNOWN_PEERS_MAX, PeerActivity};
use super::recent_sends::SentDatagrams;
use crate::cluster::auth::SessionKeys;
use crate::cluster::gossip::NodeInput;
use crate::cluster::membership::{IoAction, Membership, ReceiveOutcome, Transmission, TransmitSource};
use crate::daemon::log;
use crate::daemon::log::rate_limit::LogRateLimiter;
use crate::facts::HostFacts;
use crate::model::job_list::JobListMessage;
use crate::model::{BackfillMessage, Family, NodeId, Timestamp, is_advertisable};
use crate::os::clock;
use crate::os::entropy;
use crate::os::net::sockets::{GossipSockets, ReceiveBuffer, SocketEvent};

/// Datagrams read from each socket before timers are checked again.
const RECEIVE_BATCH_SIZE: usize = 256;

/// Traffic counters since startup.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct TrafficCounters {
    pub datagrams_in: u64,
    pub datagrams_out: u64,
    pub bytes_in: u64,
    pub bytes_out: u64,
    pub send_errors: u64,
}

/// The membership with its sockets.
#[derive(Debug)]
pub(crate) struct Transport {
    pub membership: Membership,
    pub sockets: Arc<GossipSockets>,
    pub traffic: TrafficCounters,
    recent_sends: SentDatagrams,
    /// Rate limit for log lines about peers.
    pub log_rate_limiter: LogRateLimiter,
    /// A sample of this host's metrics is due.
    pub is_sample_due: bool,
    /// An address scan is due, for example because a peer reached this host before it had an address.
    pub is_address_scan_due: bool,
    /// The messages of the job list protocol that arrived in this iteration of the core thread.
    pub job_list_messages: Vec<(NodeId, JobListMessage)>,
    /// The latest peer that reached this host while it had no address to advertise. An address scan uses the route to
    /// this peer to choose an address.
    latest_peer_address: Option<SocketAddr>,
    /// When a valid datagram addressed to this host last arrived over IPv4 and over IPv6.
    last_received: [Option<Timestamp>; 2],
    /// Time of the last address change.
    address_changed_at: Timestamp,
    /// Forwards backfill messages to the history store.
    history_message_sender: Sender<(Timestamp, NodeId, BackfillMessage)>,
}

impl Transport {
    pub fn new(
        now: Timestamp,
        membership: Membership,
        sockets: GossipSockets,
        history_message_sender: Sender<(Timestamp, NodeId, BackfillMessage)>,
    ) -> Self {
        Self {
            membership,
            sockets: Arc::new(sockets),
            traffic: TrafficCounters::default(),
            recent_sends: SentDatagrams::default(),
            log_rate_limiter: LogRateLimiter::default(),
            is_sample_due: false,
            is_address_scan_due: false,
            job_list_messages: Vec::new(),
            latest_peer_address: None,
            last_received: [None; 2],
            address_changed_at: now,
            history_message_sender,
        }
    }

    /// Feeds `input` to the membership and performs the resulting actions.
    pub fn handle_input(&mut self, input: NodeInput) {
        self.membership.handle_input(clock::now(), input);
        self.run_membership_actions();
    }

    /// Publishes a new sample of this host.
    pub fn publish_local_sample(&mut self, sample: &HostFacts) {
        self.membership.publish_metrics(clock::now(), sample);
        self.run_membership_actions();
    }

    /// Receives datagrams, then runs timers. In this order, a queued heartbeat is not counted as missed.
    pub fn receive_datagrams_and_run_timers(&mut self, buffer: &mut ReceiveBuffer, is_ready: impl Fn(usize) -> bool) {
        let sockets = Arc::clone(&self.sockets);
        sockets.receive_datagrams(buffer, RECEIVE_BATCH_SIZE, is_ready, |socket_event| {
            self.handle_socket_event(socket_event)
        });
        if self.membership.deadline() <= clock::now() {
            self.handle_input(NodeInput::Tick);
        }
    }

    /// Processes ICMP errors for sent datagrams.
    pub fn receive_socket_errors(&mut self, buffer: &mut ReceiveBuffer) {
        let sockets = Arc::clone(&self.sockets);
        sockets.receive_errors(buffer, RECEIVE_BATCH_SIZE, |socket_event| self.handle_socket_event(socket_event));
    }

    fn handle_socket_event(&mut self, socket_event: SocketEvent<'_>) {
        match socket_event {
            SocketEvent::Datagram { from, to, queue_delay: lag, bytes } => {
                self.traffic.datagrams_in += 1;
                self.traffic.bytes_in += bytes.len() as u64;

                let now = clock::now();
                let outcome = self.membership.receive_datagram(now, from, to, lag, bytes);
                match (outcome, self.membership.is_messaging_disabled()) {
                    // Messaging is disabled while this host has no address to advertise. The first peer to reach it
                    // triggers an address scan, because the route back to that peer reveals a usable local address.
                    (ReceiveOutcome::Accepted | ReceiveOutcome::Hello, true) => {
                        self.is_address_scan_due |= self.latest_peer_address.is_none();
                        self.latest_peer_address = Some(from);
                    }
                    (ReceiveOutcome::Accepted, false) => {
                        self.last_received[family_index(Family::from_address(from.ip()))] = Some(now)
                    }
                    (ReceiveOutcome::Rejected(reason), _) => debug!("rejected a datagram from {from}: {reason:?}"),
                    (ReceiveOutcome::Hello, false) => {}
                }
                self.run_membership_actions();
            }
            SocketEvent::Refused { address, original_payload: quoted } => {
                // ICMP can be forged, so the error counts only if it quotes a datagram that was just sent there.
                if self.recent_sends.contains(clock::now(), address, quoted) {
                    self.handle_input(NodeInput::PortUnreachable { address });
                }
            }
        }
    }

    /// Performs all pending actions of the membership.
    pub fn run_membership_actions(&mut self) {
        while let Some(action) = self.membership.poll(clock::now()) {
            match action {
                IoAction::Transmission(transmit) => self.transmit(&transmit),
                IoAction::Backfill(sender, message) => {
                    // If the queue is full, the requester retries.
                    let _ = self.history_message_sender.try_send((clock::now(), sender, message));
                }
                IoAction::JobList(sender, message) => self.job_list_messages.push((sender, message)),
                IoAction::SampleMetrics => self.is_sample_due = true,
                IoAction::GenerateSession => {
                    let signs_records = self.membership.session().public_key().is_some();
                    self.membership
                        .start_session(clock::now(), SessionKeys::generate(entropy::random_bytes(), signs_records));
                }
                IoAction::Event(event) => {
                    log::log_event(&event, |line_len| self.log_rate_limiter.try_admit_line(line_len))
                }
            }
        }
    }

    fn transmit(&mut self, Transmission { source, to, datagrams, .. }: &Transmission) {
        for bytes in datagrams {
            let result = match source {
                TransmitSource::Reply(address) => self.sockets.send_reply(*address, *to, bytes),
                TransmitSource::NextPort => self.sockets.send(*to, bytes),
            };
            match result {
                Ok(()) => {
                    self.traffic.datagrams_out += 1;
                    self.traffic.bytes_out += bytes.len() as u64;
                    self.recent_sends.record(clock::now(), *to, bytes);
                }
                Err(error) => {
                    self.traffic.send_errors += 1;
                    debug!("cannot send to {to}: {error}");
                }
            }
        }
    }

    /// Records an address change. Earlier contact with peers no longer proves connectivity.
    pub fn record_address_change(&mut self) {
        self.address_changed_at = clock::now();
    }

    /// Whether this host hears no peer, or has had no contact since its last address change.
    pub fn has_no_peer_contact(&self) -> bool {
        self.membership.node().has_heard_no_member_since(self.address_changed_at)
    }

    /// The observations that affect the choice of address.
    pub fn peer_activity(&self) -> PeerActivity {
        let [v4, v6] = self.last_received;
        let mut known_peers = self.membership.node().peer_addresses(KNOWN_PEERS_MAX);
        known_peers.extend(self.latest_peer_address);
        known_peers.retain(|peer| is_advertisable(peer.ip()));
        PeerActivity { known_peers, last_received_v4: v4, last_received_v6: v6 }
    }

    /// Time until the next timer, capped at `max_wait`.
    pub fn next_timeout(&self, now: Timestamp, max_wait: Duration) -> Duration {
        self.membership.deadline().since(now).min(max_wait)
    }
}

fn family_index(family: Family) -> usize {
    match family {
        Family::V4 => 0,
        Family::V6 => 1,
    }
}
