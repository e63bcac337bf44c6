//! Rule 4, coming back: who is gone is greeted again and again by its neighbours on the ring, so that a host which
//! comes back and knows nobody is found at once. A hello is the smallest datagram there is, and an address that never
//! answers gets nothing else.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use crate::model::{NodeId, Timestamp};

use crate::gossip::context::{Effect, Effects, Scene};
use crate::gossip::rate_limit::Budget;

/// Hosts that greet one that is gone, each in its turn: one of them may be out of its reach, or gone too.
const GREETERS: usize = 2;

/// Each greets this often. Two of them, half a pause apart, leave more than a second of the two within which a host
/// shall be whole again for all that follows the hello.
const GREETING_PAUSE: Duration = Duration::from_millis(900);

/// The pause grows with the absence, to this part of it: up to an hour nothing is changed by that, and who was away
/// for a night is found within ten seconds. What is switched off costs a question (ARP, neighbour discovery) to all
/// on its wire for every hello.
const ABSENCE_DIVISOR: u32 = 4_000;

/// Whoever is not asked to greet looks this often whether it is by now.
const ROLE_PAUSE: Duration = Duration::from_secs(2);

/// Hellos of this host to all who are gone: so many at once, and then ten a second. Few that are left of many greet
/// each of the others more rarely instead.
const GREETINGS_BURST: u32 = 10;
const GREETINGS_PAUSE: Duration = Duration::from_millis(100);

/// Addresses of those who are gone: some for each host of a large lab that lost its network.
const GONE_MAX: usize = 1_024;

/// Hellos to who seals for a life of this host that is over: so many at once, and then four a second, whoever it is.
const STRAY_BURST: u32 = 4;
const STRAY_PAUSE: Duration = Duration::from_millis(250);

/// All who are gone: suspect, dead or left. Their addresses are remembered for longer than their rows.
#[derive(Clone, Debug)]
pub(crate) struct Greet {
    gone: BTreeMap<SocketAddr, Gone>,
    budget: Budget,
    strays: Budget,
    due: Option<Timestamp>,
}

#[derive(Clone, Copy, Debug)]
struct Gone {
    id: NodeId,
    since: Timestamp,
    next: Timestamp,
    /// Whether its turn among those who greet was looked at.
    begun: bool,
}

impl Greet {
    pub fn new(now: Timestamp) -> Self {
        Self {
            gone: BTreeMap::new(),
            budget: Budget::new(now, GREETINGS_BURST, GREETINGS_PAUSE),
            strays: Budget::new(now, STRAY_BURST, STRAY_PAUSE),
            due: None,
        }
    }

    pub fn due(&self) -> Option<Timestamp> {
        self.due
    }

    /// A host is gone, from now on where it was not before.
    pub fn miss(&mut self, now: Timestamp, id: NodeId, address: SocketAddr) {
        if self.gone.contains_key(&address) {
            return;
        }
        if self.gone.len() >= GONE_MAX
            && let Some((longest, _)) =
                self.gone.iter().min_by_key(|(_, gone)| gone.since).map(|(at, gone)| (*at, *gone))
        {
            self.gone.remove(&longest);
        }
        self.gone.insert(address, Gone { id, since: now, next: now, begun: false });
        self.due = Some(now);
    }

    /// It is here.
    pub fn found(&mut self, address: SocketAddr) {
        self.gone.remove(&address);
    }

    /// Where one who is gone was: number `place` of them.
    pub fn address(&self, place: usize) -> Option<SocketAddr> {
        self.gone.keys().nth(place).copied()
    }

    pub fn len(&self) -> usize {
        self.gone.len()
    }

    /// Who went last.
    pub fn last(&self) -> Option<SocketAddr> {
        self.gone.iter().max_by_key(|(_, gone)| gone.since).map(|(address, _)| *address)
    }

    pub fn tick(&mut self, see: &Scene, out: &mut Effects) {
        if self.due.is_none_or(|due| due > see.now) {
            return;
        }
        let due = self.gone.iter().filter(|(_, gone)| gone.next <= see.now);
        let mut due: Vec<(SocketAddr, Gone)> = due.map(|(address, gone)| (*address, *gone)).collect();
        // Who waited longest is greeted first, so that nobody is forgotten where there are too many.
        due.sort_unstable_by_key(|(address, gone)| (gone.next, *address));
        let mut wait = None;
        for (address, gone) in due {
            let absence = see.now.since(gone.since);
            let pause = GREETING_PAUSE.max(absence / ABSENCE_DIVISOR);
            let next = match greeters_before(see, gone) {
                // The second begins half a pause later, and stays half a pause behind.
                Some(1) if !gone.begun => see.now.after(pause / 2),
                Some(_) if self.budget.take(see.now) => {
                    out.push(Effect::Hello(address));
                    see.now.after(pause)
                }
                Some(_) => {
                    wait = Some(self.budget.ready());
                    break;
                }
                None => see.now.after(pause.max(ROLE_PAUSE)),
            };
            if let Some(gone) = self.gone.get_mut(&address) {
                gone.next = next;
                gone.begun = true;
            }
        }
        self.due = wait.or_else(|| self.gone.values().map(|gone| gone.next).min());
    }

    /// A datagram came that was sealed for a life of this host that is over, or for another one, from `from`: whoever
    /// sent it believes that this host is known. Who knows nobody answers with a hello.
    pub fn stray(&mut self, see: &Scene, from: SocketAddr, out: &mut Effects) {
        let knows_others = see.census.living.iter().any(|id| *id != see.me);
        if (!knows_others || see.is_isolated) && self.strays.take(see.now) {
            // All but answers leave from the port above the one where questions are taken.
            let port = if from.port() == see.endpoint.port { from.port() } else { from.port().saturating_sub(1) };
            out.push(Effect::Hello(SocketAddr::new(from.ip(), port)));
        }
    }
}

/// How many others are to greet `gone` before this host; `None`: it is not this host's turn. Only who was here
/// already when it went can remember it.
fn greeters_before(see: &Scene, gone: Gone) -> Option<usize> {
    let ring = &see.census.ring;
    let first = ring.partition_point(|id| *id < gone.id);
    let around = ring[first..].iter().chain(&ring[..first]).copied();
    let remembers =
        |id: &NodeId| *id == see.me || see.roster.get(*id).is_some_and(|host| host.life_came() <= gone.since);
    around.filter(remembers).take(GREETERS).position(|id| id == see.me)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::gossip::context::stage::Stage;

    fn address(host: u8) -> SocketAddr {
        ([10, 0, 0, host], 1288).into()
    }

    /// When, in milliseconds, host 0 of `stage` says hello to host `gone`, which went just now, in so many seconds.
    fn hellos(mut stage: Stage, gone: usize, seconds: u64) -> Vec<u128> {
        let (start, mut greet) = (stage.now, Greet::new(stage.now));
        stage.census.ring.remove(gone);
        greet.miss(stage.now, stage.id(gone), address(9));
        let mut greeted = Vec::new();
        while let Some(due) = greet.due().filter(|due| due.since(start).as_secs() < seconds) {
            stage.now = due;
            let mut out = Effects::new();
            greet.tick(&stage.see(), &mut out);
            greeted.extend(out.iter().map(|_| due.since(start).as_millis()));
        }
        greeted
    }

    #[test]
    fn the_next_two_on_the_ring_greet_who_is_gone_half_a_pause_apart_and_nobody_else_does() {
        assert_eq!(hellos(Stage::new(6), 5, 3), [0, 900, 1_800, 2_700]);
        assert_eq!(hellos(Stage::new(6), 4, 3), [450, 1_350, 2_250]);
        assert_eq!(hellos(Stage::new(6), 3, 30), []);
    }

    #[test]
    fn who_is_gone_for_long_is_greeted_more_rarely() {
        let mut stage = Stage::new(3);
        let mut greet = Greet::new(stage.now);
        greet.miss(stage.now, stage.id(2), address(9));
        stage.census.ring.pop();
        stage.pass(4_000_000);
        greet.tick(&stage.see(), &mut Effects::new());
        assert_eq!(greet.due(), Some(stage.now.after(Duration::from_secs(1))));
    }

    #[test]
    fn of_many_that_are_gone_ten_are_greeted_at_once_and_then_ten_a_second() {
        let mut stage = Stage::new(2);
        let (start, mut greet) = (stage.now, Greet::new(stage.now));
        for host in 0..50 {
            greet.miss(stage.now, stage.id(1), address(host));
        }
        stage.census.ring.pop();
        let mut greeted = Vec::new();
        while stage.now.since(start) < Duration::from_secs(2) {
            greet.tick(&stage.see(), &mut greeted);
            if stage.now == start {
                assert_eq!(greeted.len(), 10);
            }
            stage.pass(50);
        }
        assert!((29..=30).contains(&greeted.len()), "{}", greeted.len());
    }

    #[test]
    fn who_is_found_is_greeted_no_more() {
        let stage = Stage::new(2);
        let (mut greet, mut out) = (Greet::new(stage.now), Effects::new());
        greet.miss(stage.now, stage.id(1), address(1));
        greet.found(address(1));
        greet.tick(&stage.see(), &mut out);
        assert_eq!((out, greet.due(), greet.len()), (Effects::new(), None, 0));
    }

    #[test]
    fn who_knows_nobody_says_hello_to_where_strays_come_from_at_most_four_at_once() {
        let (alone, among_others) = (Stage::new(1), Stage::new(2));
        let (mut greet, mut out) = (Greet::new(alone.now), Effects::new());
        greet.stray(&among_others.see(), address(1), &mut out);
        assert_eq!(out, []);
        greet.stray(&alone.see(), address(1), &mut out);
        greet.stray(&alone.see(), ([10, 0, 0, 2], 1289).into(), &mut out);
        assert_eq!(out, [Effect::Hello(address(1)), Effect::Hello(address(2))]);
        (3..9).for_each(|host| greet.stray(&alone.see(), address(host), &mut out));
        assert_eq!(out.len(), STRAY_BURST as usize);
    }
}
