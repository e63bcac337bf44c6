//! SWIM (Das, Gupta, Motivala: SWIM: Scalable Weakly-consistent Infection-style Process Group Membership Protocol, DSN
//! 2002) with Lifeguard (Dadgar, Phillips, Currey: Lifeguard: Local Health Awareness for More Accurate Failure
//! Detection, 2017): local health awareness, suspicion timeouts that shrink with confirmations, and notification of the
//! suspect. The parameters are memberlist's LAN defaults. Each host publishes its load as a membership update every T.

use std::time::Duration;

use super::{DATAGRAM, HostTurn, Protocol, REPORT, SEAL};
use crate::model::Timestamp;

/// The protocol period, the timeout of a direct ping, and the number of indirect probes that follow it.
const PERIOD: Duration = Duration::from_secs(1);
const PING_MAX: Duration = Duration::from_millis(500);
const ASKED: usize = 3;

/// Each update is retransmitted this many times the base-10 logarithm of the number of hosts, rounded up.
const TELLS: u32 = 4;

/// A suspicion lasts this many periods per power of ten, and up to six times as long until two others confirm it.
const SUSPICION: f64 = 4.0;
const SUSPICION_MAX: f64 = 6.0;
const CONFIRMATIONS: u32 = 2;

/// The maximum local health multiplier, which scales all of a host's timeouts.
const HEALTH_MAX: u32 = 8;

/// Updates per datagram, after the ping or ack header.
const UPDATES_MAX: usize = ((DATAGRAM - SEAL - 20) / REPORT) as usize;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Belief {
    Alive,
    Suspect { since: Timestamp, confirmations: u32 },
    Dead,
}

/// What is known of a host.
#[derive(Clone, Copy, Debug)]
struct SwimEntry {
    incarnation: u32,
    belief: Belief,
    made: Timestamp,
    /// The remaining retransmissions.
    tells: u32,
    /// The hosts that suspect it, as a bit mask by host number.
    accusers: u64,
}

/// An update about a host.
#[derive(Clone, Copy, Debug)]
pub(in crate::cluster::sim) struct SwimUpdate {
    about: usize,
    incarnation: u32,
    belief: Belief,
    made: Timestamp,
    accusers: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::cluster::sim) enum SwimKind {
    Ping(u64),
    /// A request for an indirect probe.
    PingFor(usize, u64),
    Ack(u64),
}

/// One host.
pub(in crate::cluster::sim) struct SwimHost {
    me: usize,
    interval: Duration,
    entries: Vec<SwimEntry>,
    /// Those that are still to be pinged in this round, shuffled.
    round: Vec<usize>,
    /// The current probe: its target, its start, and whether helpers were asked.
    probe: Option<(usize, Timestamp, bool)>,
    number: u64,
    health: u32,
    period_due: Timestamp,
    load_due: Timestamp,
    /// The indirect probes in progress, with their requesters and sequence numbers.
    asked_for: Vec<(u64, usize, u64)>,
    /// The cursor from which the next updates are taken.
    next: usize,
}

impl SwimHost {
    pub fn new(me: usize, hosts: usize, interval: Duration) -> Self {
        let entry = SwimEntry { incarnation: 0, belief: Belief::Alive, made: Timestamp::ZERO, tells: 0, accusers: 0 };
        Self {
            me,
            interval,
            entries: vec![entry; hosts],
            round: Vec::new(),
            probe: None,
            number: 0,
            health: 0,
            period_due: Timestamp::ZERO,
            load_due: Timestamp::ZERO,
            asked_for: Vec::new(),
            next: 0,
        }
    }

    fn tells(&self) -> u32 {
        TELLS * powers_of_ten(self.entries.len() + 1).ceil() as u32
    }

    fn patience(&self, of: Duration) -> Duration {
        of * (self.health + 1)
    }

    /// The timeout of a suspicion with this many confirmations.
    fn suspicion(&self, confirmations: u32) -> Duration {
        let least = SUSPICION * powers_of_ten(self.entries.len()).max(1.0);
        let share = [1.0, 0.369, 0.0][confirmations.min(CONFIRMATIONS) as usize];
        PERIOD.mul_f64(least + share * least * (SUSPICION_MAX - 1.0))
    }

    /// The updates to send: dead and suspect hosts first, then loads in rotation.
    fn updates(&mut self) -> Vec<SwimUpdate> {
        let (count, mut updates) = (self.entries.len(), Vec::new());
        for is_urgent in [true, false] {
            for _ in 0..count {
                if updates.len() >= UPDATES_MAX {
                    return updates;
                }
                self.next = (self.next + 1) % count;
                let entry = &mut self.entries[self.next];
                if entry.tells > 0 && (entry.belief != Belief::Alive) == is_urgent {
                    entry.tells -= 1;
                    let SwimEntry { incarnation, belief, made, accusers, .. } = *entry;
                    updates.push(SwimUpdate { about: self.next, incarnation, belief, made, accusers });
                }
            }
        }
        updates
    }

    fn send(&mut self, to: usize, kind: SwimKind, talk: &mut HostTurn<'_, (SwimKind, Vec<SwimUpdate>)>) {
        let mut updates = self.updates();
        // Lifeguard's buddy system: a suspect is told first that it is one.
        let entry = self.entries[to];
        if matches!(entry.belief, Belief::Suspect { .. }) && updates.iter().all(|update| update.about != to) {
            updates.insert(
                0,
                SwimUpdate {
                    about: to,
                    incarnation: entry.incarnation,
                    belief: entry.belief,
                    made: entry.made,
                    accusers: entry.accusers,
                },
            );
        }
        talk.sent.push((to, (kind, updates)));
    }

    fn take(&mut self, now: Timestamp, update: SwimUpdate) {
        let tells = self.tells();
        let entry = &mut self.entries[update.about];
        if update.about == self.me {
            if update.belief != Belief::Alive && update.incarnation >= entry.incarnation {
                entry.incarnation = update.incarnation + 1;
                entry.tells = tells;
                self.health = (self.health + 1).min(HEALTH_MAX);
            }
            return;
        }
        let is_newer = update.incarnation > entry.incarnation;
        let news = match (update.belief, entry.belief) {
            (Belief::Alive, _) => is_newer || entry.belief == Belief::Alive && update.made > entry.made,
            (Belief::Suspect { .. }, Belief::Alive) => update.incarnation >= entry.incarnation,
            (Belief::Suspect { .. }, Belief::Suspect { since, confirmations }) if !is_newer => {
                let new = (update.accusers & !entry.accusers).count_ones();
                if confirmations < CONFIRMATIONS && update.incarnation == entry.incarnation && new > 0 {
                    entry.belief = Belief::Suspect { since, confirmations: confirmations + new };
                    (entry.accusers, entry.tells) = (entry.accusers | update.accusers, tells);
                }
                false
            }
            (Belief::Suspect { .. }, _) => is_newer,
            (Belief::Dead, belief) => belief != Belief::Dead && update.incarnation >= entry.incarnation,
        };
        if news {
            let belief = match update.belief {
                Belief::Suspect { .. } => {
                    Belief::Suspect { since: now, confirmations: update.accusers.count_ones().saturating_sub(1) }
                }
                other => other,
            };
            *entry = SwimEntry {
                incarnation: update.incarnation,
                belief,
                made: entry.made.max(update.made),
                tells,
                accusers: update.accusers,
            };
        }
    }

    /// The next host in a shuffled round, as in section 4.3 of the paper.
    fn target(&mut self, talk: &mut HostTurn<'_, (SwimKind, Vec<SwimUpdate>)>) -> Option<usize> {
        if self.round.is_empty() {
            let entries = &self.entries;
            self.round =
                (0..entries.len()).filter(|id| *id != self.me && entries[*id].belief != Belief::Dead).collect();
            talk.dice.shuffle(&mut self.round);
        }
        self.round.pop()
    }
}

fn powers_of_ten(hosts: usize) -> f64 {
    // Linear interpolation between powers avoids libm and is accurate enough for a number of periods.
    let (mut power, mut rest) = (0.0, hosts as f64);
    while rest >= 10.0 {
        (power, rest) = (power + 1.0, rest / 10.0);
    }
    power + (rest - 1.0) / 9.0
}

impl Protocol for SwimHost {
    type Message = (SwimKind, Vec<SwimUpdate>);

    fn tick(&mut self, talk: &mut HostTurn<'_, Self::Message>) -> Timestamp {
        let (now, tells) = (talk.now, self.tells());
        if self.load_due <= now {
            self.load_due = now.after(self.interval);
            let own = &mut self.entries[self.me];
            (own.made, own.tells) = (now, tells);
        }
        let (ping, period) = (self.patience(PING_MAX), self.patience(PERIOD));
        if let Some((target, since, false)) = self.probe
            && now.since(since) >= ping
        {
            self.probe = Some((target, since, true));
            let others: Vec<usize> = (0..self.entries.len())
                .filter(|id| ![self.me, target].contains(id) && self.entries[*id].belief == Belief::Alive)
                .collect();
            for _ in 0..ASKED.min(others.len()) {
                if let Some(other) = talk.dice.pick(&others).copied() {
                    self.send(other, SwimKind::PingFor(target, self.number), talk);
                }
            }
        }
        if self.period_due <= now {
            if let Some((target, ..)) = self.probe.take() {
                self.health = (self.health + 1).min(HEALTH_MAX);
                let incarnation = self.entries[target].incarnation;
                let belief = Belief::Suspect { since: now, confirmations: 0 };
                let accusers = 1 << (self.me % 64);
                self.take(now, SwimUpdate { about: target, incarnation, belief, made: Timestamp::ZERO, accusers });
            }
            self.period_due = now.after(period);
            self.number += 1;
            if let Some(target) = self.target(talk) {
                self.probe = Some((target, now, false));
                self.send(target, SwimKind::Ping(self.number), talk);
            }
        }
        for id in 0..self.entries.len() {
            if let Belief::Suspect { since, confirmations } = self.entries[id].belief
                && now.since(since) >= self.suspicion(confirmations)
            {
                let entry = &mut self.entries[id];
                (entry.belief, entry.tells) = (Belief::Dead, tells);
            }
        }
        let asks = self.probe.filter(|(.., others)| !others).map(|(_, since, _)| since.after(ping));
        let due = asks.into_iter().chain([self.load_due]).fold(self.period_due, Timestamp::min);
        due.max(now.after(Duration::from_millis(1)))
    }

    fn receive(&mut self, from: usize, (kind, updates): Self::Message, talk: &mut HostTurn<'_, Self::Message>) {
        updates.into_iter().for_each(|update| self.take(talk.now, update));
        match kind {
            SwimKind::Ping(number) => self.send(from, SwimKind::Ack(number), talk),
            SwimKind::PingFor(target, number) => {
                // Sequence numbers of indirect pings are above those of direct ones.
                let mine = (1 << 40) + self.asked_for.len() as u64 + self.number;
                self.asked_for.push((mine, from, number));
                self.send(target, SwimKind::Ping(mine), talk);
            }
            SwimKind::Ack(number) => {
                if let Some(place) = self.asked_for.iter().position(|(mine, ..)| *mine == number) {
                    let (_, asker, number) = self.asked_for.swap_remove(place);
                    self.send(asker, SwimKind::Ack(number), talk);
                } else if number == self.number && self.probe.take().is_some() {
                    self.health = self.health.saturating_sub(1);
                }
            }
        }
    }

    fn shown(&self, _: Timestamp, about: usize) -> Option<Timestamp> {
        let entry = self.entries[about];
        (entry.belief != Belief::Dead).then_some(entry.made)
    }

    fn bytes((_, updates): &Self::Message) -> u64 {
        20 + updates.len() as u64 * REPORT
    }
}
