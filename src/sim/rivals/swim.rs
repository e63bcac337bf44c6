//! SWIM (Das, Gupta, Motivala: SWIM: Scalable Weakly-consistent Infection-style Process Group Membership Protocol, DSN
//! 2002) with Lifeguard (Dadgar, Phillips, Currey: Lifeguard: Local Health Awareness for More Accurate Failure
//! Detection, 2017): local health awareness, suspicion timeouts that shrink with confirmations, and notification of the
//! suspect. The parameters are memberlist's LAN defaults. Each host publishes its load as a membership update every T.

use std::time::Duration;

use super::{DATAGRAM_BYTES_MAX, ENCRYPTION_OVERHEAD_BYTES, HostEventContext, Protocol, REPORT_BYTES};
use crate::model::Timestamp;

/// The protocol period, the timeout of a direct ping, and the number of indirect probes that follow it.
const PROTOCOL_PERIOD: Duration = Duration::from_secs(1);
const PING_TIMEOUT: Duration = Duration::from_millis(500);
const INDIRECT_PROBE_COUNT: usize = 3;

/// Each update is retransmitted this many times the base-10 logarithm of the number of hosts, rounded up.
const RETRANSMIT_MULTIPLIER: u32 = 4;

/// A suspicion lasts this many periods per power of ten, and up to six times as long until two others confirm it.
const SUSPICION_MULTIPLIER: f64 = 4.0;
const SUSPICION_TIMEOUT_MULTIPLIER_MAX: f64 = 6.0;
const SUSPICION_CONFIRMATIONS_MAX: u32 = 2;

/// The maximum local health multiplier, which scales all of a host's timeouts.
const HEALTH_MULTIPLIER_MAX: u32 = 8;

/// Updates per datagram, after the 20-byte header of a ping or ack.
const UPDATES_PER_DATAGRAM_MAX: usize = ((DATAGRAM_BYTES_MAX - ENCRYPTION_OVERHEAD_BYTES - 20) / REPORT_BYTES) as usize;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum MemberState {
    Alive,
    Suspect { since: Timestamp, confirmations: u32 },
    Dead,
}

/// What is known of a host.
#[derive(Clone, Copy, Debug)]
struct SwimEntry {
    incarnation: u32,
    state: MemberState,
    created_at: Timestamp,
    retransmits_left: u32,
    /// The hosts that suspect it, as a bit mask by host number.
    suspected_by_mask: u64,
}

/// An update about a host.
#[derive(Clone, Copy, Debug)]
pub(in crate::sim) struct SwimUpdate {
    subject: usize,
    incarnation: u32,
    state: MemberState,
    created_at: Timestamp,
    suspected_by_mask: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::sim) enum SwimMessageKind {
    Ping(u64),
    /// A request for an indirect probe.
    PingRequest(usize, u64),
    Ack(u64),
}

/// One host.
pub(in crate::sim) struct SwimHost {
    local_index: usize,
    interval: Duration,
    entries: Vec<SwimEntry>,
    /// Those that are still to be pinged in this round, shuffled.
    probe_order: Vec<usize>,
    current_probe: Option<Probe>,
    sequence: u64,
    health_multiplier: u32,
    next_period_at: Timestamp,
    next_sample_at: Timestamp,
    indirect_probes: Vec<IndirectProbe>,
    update_cursor: usize,
}

#[derive(Clone, Copy, Debug)]
struct Probe {
    target: usize,
    since: Timestamp,
    has_asked_helpers: bool,
}

/// A ping that this host has sent for another.
#[derive(Clone, Copy, Debug)]
struct IndirectProbe {
    local_sequence: u64,
    requester: usize,
    requester_sequence: u64,
}

impl SwimHost {
    pub fn new(local_index: usize, hosts: usize, interval: Duration) -> Self {
        let entry = SwimEntry {
            incarnation: 0,
            state: MemberState::Alive,
            created_at: Timestamp::ZERO,
            retransmits_left: 0,
            suspected_by_mask: 0,
        };
        Self {
            local_index,
            interval,
            entries: vec![entry; hosts],
            probe_order: Vec::new(),
            current_probe: None,
            sequence: 0,
            health_multiplier: 0,
            next_period_at: Timestamp::ZERO,
            next_sample_at: Timestamp::ZERO,
            indirect_probes: Vec::new(),
            update_cursor: 0,
        }
    }

    fn retransmit_limit(&self) -> u32 {
        RETRANSMIT_MULTIPLIER * (self.entries.len() as f64 + 1.0).log10().ceil() as u32
    }

    fn scaled_timeout(&self, base: Duration) -> Duration {
        base * (self.health_multiplier + 1)
    }

    fn suspicion_timeout(&self, confirmations: u32) -> Duration {
        let min_periods = SUSPICION_MULTIPLIER * (self.entries.len() as f64).log10().max(1.0);
        // The fractions are `1 - log(confirmations + 1) / log(3)`. With 100 hosts, 0, 1 and 2 confirmations give
        // timeouts of 48 s, about 23 s and 8 s.
        let extra_timeout_fraction = [1.0, 0.369, 0.0][confirmations.min(SUSPICION_CONFIRMATIONS_MAX) as usize];
        PROTOCOL_PERIOD
            .mul_f64(min_periods + extra_timeout_fraction * min_periods * (SUSPICION_TIMEOUT_MULTIPLIER_MAX - 1.0))
    }

    /// The updates to send: dead and suspect hosts first, then loads in rotation.
    fn next_updates(&mut self) -> Vec<SwimUpdate> {
        let count = self.entries.len();
        let mut updates = Vec::new();
        for is_urgent in [true, false] {
            for _ in 0..count {
                if updates.len() >= UPDATES_PER_DATAGRAM_MAX {
                    return updates;
                }

                self.update_cursor = (self.update_cursor + 1) % count;
                let entry = &mut self.entries[self.update_cursor];
                if entry.retransmits_left > 0 && (entry.state != MemberState::Alive) == is_urgent {
                    entry.retransmits_left -= 1;
                    let SwimEntry { incarnation, state, created_at, suspected_by_mask, .. } = *entry;
                    updates.push(SwimUpdate {
                        subject: self.update_cursor,
                        incarnation,
                        state,
                        created_at,
                        suspected_by_mask,
                    });
                }
            }
        }
        updates
    }

    fn send(
        &mut self,
        to: usize,
        kind: SwimMessageKind,
        context: &mut HostEventContext<'_, (SwimMessageKind, Vec<SwimUpdate>)>,
    ) {
        let mut updates = self.next_updates();

        // Lifeguard's buddy system: a suspect is told first that it is one.
        let entry = self.entries[to];
        if matches!(entry.state, MemberState::Suspect { .. }) && updates.iter().all(|update| update.subject != to) {
            updates.insert(
                0,
                SwimUpdate {
                    subject: to,
                    incarnation: entry.incarnation,
                    state: entry.state,
                    created_at: entry.created_at,
                    suspected_by_mask: entry.suspected_by_mask,
                },
            );
        }

        context.outbox.push((to, (kind, updates)));
    }

    /// Merges an update into the table, and schedules its retransmission if it changes the entry.
    ///
    /// Only a host itself raises its *incarnation*, which it does to refute a claim that it is suspect or dead. Within
    /// one incarnation, dead overrides suspect, and suspect overrides alive. A further host that suspects the same
    /// incarnation counts as a confirmation.
    fn apply_update(&mut self, now: Timestamp, update: SwimUpdate) {
        let retransmits_left = self.retransmit_limit();
        let entry = &mut self.entries[update.subject];
        if update.subject == self.local_index {
            if update.state != MemberState::Alive && update.incarnation >= entry.incarnation {
                entry.incarnation = update.incarnation + 1;
                entry.retransmits_left = retransmits_left;
                self.health_multiplier = (self.health_multiplier + 1).min(HEALTH_MULTIPLIER_MAX);
            }
            return;
        }

        let is_newer = update.incarnation > entry.incarnation;
        // An alive update of an alive host also wins if its load sample is newer.
        let update_supersedes_entry = match (update.state, entry.state) {
            (MemberState::Alive, _) => {
                is_newer || entry.state == MemberState::Alive && update.created_at > entry.created_at
            }
            (MemberState::Suspect { .. }, MemberState::Alive) => update.incarnation >= entry.incarnation,
            // A further suspicion does not replace the entry, so the timeout keeps its start. It only adds
            // confirmations, which shorten that timeout.
            (MemberState::Suspect { .. }, MemberState::Suspect { since, confirmations }) if !is_newer => {
                let new_confirmation_count = (update.suspected_by_mask & !entry.suspected_by_mask).count_ones();
                if confirmations < SUSPICION_CONFIRMATIONS_MAX
                    && update.incarnation == entry.incarnation
                    && new_confirmation_count > 0
                {
                    entry.state = MemberState::Suspect { since, confirmations: confirmations + new_confirmation_count };
                    entry.suspected_by_mask |= update.suspected_by_mask;
                    entry.retransmits_left = retransmits_left;
                }
                false
            }
            (MemberState::Suspect { .. }, _) => is_newer,
            (MemberState::Dead, state) => state != MemberState::Dead && update.incarnation >= entry.incarnation,
        };

        if update_supersedes_entry {
            let state = match update.state {
                MemberState::Suspect { .. } => MemberState::Suspect {
                    since: now,
                    confirmations: update.suspected_by_mask.count_ones().saturating_sub(1),
                },
                other => other,
            };
            *entry = SwimEntry {
                incarnation: update.incarnation,
                state,
                created_at: entry.created_at.max(update.created_at),
                retransmits_left,
                suspected_by_mask: update.suspected_by_mask,
            };
        }
    }

    /// The next host in a shuffled round, as in section 4.3 of the paper.
    fn next_probe_target(
        &mut self,
        context: &mut HostEventContext<'_, (SwimMessageKind, Vec<SwimUpdate>)>,
    ) -> Option<usize> {
        if self.probe_order.is_empty() {
            let entries = &self.entries;
            self.probe_order = (0..entries.len())
                .filter(|id| *id != self.local_index && entries[*id].state != MemberState::Dead)
                .collect();
            context.rng.shuffle(&mut self.probe_order);
        }
        self.probe_order.pop()
    }
}

impl Protocol for SwimHost {
    type Message = (SwimMessageKind, Vec<SwimUpdate>);

    fn tick(&mut self, context: &mut HostEventContext<'_, Self::Message>) -> Timestamp {
        let now = context.now;
        let retransmits_left = self.retransmit_limit();

        if self.next_sample_at <= now {
            self.next_sample_at = now.after(self.interval);
            let local_entry = &mut self.entries[self.local_index];
            local_entry.created_at = now;
            local_entry.retransmits_left = retransmits_left;
        }

        let ping_timeout = self.scaled_timeout(PING_TIMEOUT);
        let period = self.scaled_timeout(PROTOCOL_PERIOD);
        // If the ping is unanswered, ask other hosts to ping the target.
        if let Some(Probe { target, since, has_asked_helpers: false }) = self.current_probe
            && now.since(since) >= ping_timeout
        {
            self.current_probe = Some(Probe { target, since, has_asked_helpers: true });
            let relay_candidates: Vec<usize> = (0..self.entries.len())
                .filter(|id| ![self.local_index, target].contains(id) && self.entries[*id].state == MemberState::Alive)
                .collect();
            for _ in 0..INDIRECT_PROBE_COUNT.min(relay_candidates.len()) {
                if let Some(other) = context.rng.choose(&relay_candidates).copied() {
                    self.send(other, SwimMessageKind::PingRequest(target, self.sequence), context);
                }
            }
        }

        // At the end of a period, suspect a target that has still not answered, and probe the next one.
        if self.next_period_at <= now {
            if let Some(Probe { target, .. }) = self.current_probe.take() {
                self.health_multiplier = (self.health_multiplier + 1).min(HEALTH_MULTIPLIER_MAX);
                let incarnation = self.entries[target].incarnation;
                let state = MemberState::Suspect { since: now, confirmations: 0 };
                let suspected_by_mask = 1 << (self.local_index % 64);
                self.apply_update(
                    now,
                    SwimUpdate { subject: target, incarnation, state, created_at: Timestamp::ZERO, suspected_by_mask },
                );
            }

            self.next_period_at = now.after(period);
            self.sequence += 1;
            if let Some(target) = self.next_probe_target(context) {
                self.current_probe = Some(Probe { target, since: now, has_asked_helpers: false });
                self.send(target, SwimMessageKind::Ping(self.sequence), context);
            }
        }

        for id in 0..self.entries.len() {
            if let MemberState::Suspect { since, confirmations } = self.entries[id].state
                && now.since(since) >= self.suspicion_timeout(confirmations)
            {
                let entry = &mut self.entries[id];
                entry.state = MemberState::Dead;
                entry.retransmits_left = retransmits_left;
            }
        }

        let indirect_probe_at =
            self.current_probe.filter(|probe| !probe.has_asked_helpers).map(|probe| probe.since.after(ping_timeout));
        let deadline =
            indirect_probe_at.into_iter().chain([self.next_sample_at]).fold(self.next_period_at, Timestamp::min);
        deadline.max(now.after(Duration::from_millis(1)))
    }

    fn receive(
        &mut self,
        from: usize,
        (kind, updates): Self::Message,
        context: &mut HostEventContext<'_, Self::Message>,
    ) {
        for update in updates {
            self.apply_update(context.now, update);
        }

        match kind {
            SwimMessageKind::Ping(sequence) => self.send(from, SwimMessageKind::Ack(sequence), context),
            SwimMessageKind::PingRequest(target, sequence) => {
                // Ping the target under a new number, by which this host recognises the ack to forward. 2^40 keeps it
                // apart from the numbers of direct pings. It is not always unique among pending probes.
                let local_sequence = (1 << 40) + self.indirect_probes.len() as u64 + self.sequence;
                self.indirect_probes.push(IndirectProbe {
                    local_sequence,
                    requester: from,
                    requester_sequence: sequence,
                });
                self.send(target, SwimMessageKind::Ping(local_sequence), context);
            }
            SwimMessageKind::Ack(sequence) => {
                if let Some(index) = self.indirect_probes.iter().position(|probe| probe.local_sequence == sequence) {
                    let probe = self.indirect_probes.swap_remove(index);
                    self.send(probe.requester, SwimMessageKind::Ack(probe.requester_sequence), context);
                } else if sequence == self.sequence && self.current_probe.take().is_some() {
                    self.health_multiplier = self.health_multiplier.saturating_sub(1);
                }
            }
        }
    }

    fn last_sample_time(&self, _: Timestamp, subject: usize) -> Option<Timestamp> {
        let entry = self.entries[subject];
        (entry.state != MemberState::Dead).then_some(entry.created_at)
    }

    fn payload_bytes((_, updates): &Self::Message) -> u64 {
        20 + updates.len() as u64 * REPORT_BYTES
    }
}
