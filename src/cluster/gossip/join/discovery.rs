//! Peer discovery: handshakes with seeds, partition healing and detection of isolation.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use crate::model::{Dice, Timestamp};

use super::reconnect::Reconnect;
use super::seeds::Seeds;
use crate::cluster::gossip::Event;
use crate::cluster::gossip::context::{Context, Effect, Effects};

/// Hello period while no peer is known. It starts short and doubles, since a seed may start just after us.
const HELLO_PAUSE: Duration = Duration::from_secs(1);
const HELLO_PAUSE_FIRST: Duration = Duration::from_millis(125);

/// After this long without peers, hellos slow down.
const HELLO_PATIENCE: Duration = Duration::from_secs(60);
const HELLO_PAUSE_LATER: Duration = Duration::from_secs(10);

/// A host is isolated after hearing no member for this long.
const ISOLATED_AFTER: Duration = Duration::from_secs(10);

/// Healing waits up to T divided by this for another event to wake the process.
const HEAL_SLACK_DIVISOR: u32 = 20;

/// Discovery timers and isolation state.
#[derive(Clone, Debug)]
pub(crate) struct Discovery {
    seeds: Seeds,
    /// Addresses that recently responded. They get no further hello for [`HELLO_PAUSE`].
    welcomed: BTreeMap<SocketAddr, Timestamp>,
    hello_due: Timestamp,
    heal_due: Timestamp,
    heal_turn: u64,
    /// When a member was last heard, or the start time if none was.
    heard: Timestamp,
    heard_anybody: bool,
    isolated: bool,
}

impl Discovery {
    pub fn new(now: Timestamp, interval: Duration) -> Self {
        Self {
            seeds: Seeds::new(now),
            welcomed: BTreeMap::new(),
            hello_due: now,
            heal_due: now.after(interval),
            heal_turn: 0,
            heard: now,
            heard_anybody: false,
            isolated: false,
        }
    }

    pub fn is_isolated(&self) -> bool {
        self.isolated
    }

    /// When a member was last heard.
    pub fn heard(&self) -> Option<Timestamp> {
        self.heard_anybody.then_some(self.heard)
    }

    /// From this time, any tick tries to heal partitions.
    pub fn ready(&self) -> Timestamp {
        self.heal_due
    }

    pub fn due(&self, cx: &Context) -> Timestamp {
        // A host with peers sends no hellos until it becomes isolated.
        let has_peers = !self.isolated && cx.live_set.living.len() > 1;
        let hello = if has_peers { self.heard.after(ISOLATED_AFTER).max(self.hello_due) } else { self.hello_due };
        let heal = self.heal_due.after(cx.settings.interval / HEAL_SLACK_DIVISOR);
        self.seeds.due().into_iter().fold(heal.min(hello), Timestamp::min)
    }

    /// The seed addresses.
    pub fn seeds(&self) -> &[SocketAddr] {
        self.seeds.all()
    }

    pub fn set_seeds(&mut self, seeds: Vec<SocketAddr>, now: Timestamp) {
        if seeds == self.seeds.all() {
            return;
        }
        // The isolation timer starts only once there are seeds to contact.
        if self.seeds.all().is_empty() && !self.heard_anybody {
            self.heard = now;
        }
        self.hello_due = now;
        self.seeds.set(seeds);
    }

    /// Restarts the isolation timer after a suspend.
    pub fn wake(&mut self, now: Timestamp) {
        self.heard = now;
    }

    /// Records a datagram from a member. Returns whether this ends isolation.
    pub fn heard_a_member(&mut self, now: Timestamp) -> bool {
        (self.heard, self.heard_anybody) = (now, true);
        std::mem::replace(&mut self.isolated, false)
    }

    /// Records a welcome from `address`.
    pub fn answered(&mut self, address: SocketAddr) {
        self.seeds.answers(address);
    }

    /// Briefly suppresses hellos to a peer that is already syncing with us.
    pub fn leave_alone(&mut self, now: Timestamp, address: SocketAddr) {
        self.welcomed.retain(|_, came| now.since(*came) < HELLO_PAUSE);
        self.welcomed.insert(address, now);
    }

    pub fn notice_isolation(&mut self, cx: &Context, out: &mut Effects) {
        let knows_where = !self.seeds.all().is_empty() || cx.roster.len() > 1;
        let isolated = knows_where && cx.now.since(self.heard) >= ISOLATED_AFTER;
        if isolated && !self.isolated {
            out.push(Effect::Event(Event::Isolated));
            // Peers may be rejecting us because another host used up our counters. Keep the session if we never had
            // peers: the first one may be about to respond to it.
            if self.heard_anybody {
                out.push(Effect::SessionAtRisk);
            }
        }
        self.isolated = isolated;
    }

    /// Sends the hellos that are due. `gone` lists absent hosts that may have returned.
    pub fn tick(&mut self, cx: &Context, dice: &mut Dice, gone: &Reconnect, out: &mut Effects) {
        if self.hello_due <= cx.now {
            let others = cx.live_set.living.iter().any(|id| *id != cx.me);
            let alone_for = cx.now.since(self.heard);
            let pause = if alone_for > HELLO_PATIENCE {
                HELLO_PAUSE_LATER
            } else if others {
                HELLO_PAUSE
            } else {
                alone_for.clamp(HELLO_PAUSE_FIRST, HELLO_PAUSE)
            };
            self.hello_due = cx.now.after(pause);
            if !others || self.isolated {
                self.greet_anybody(cx, dice, gone, out);
            }
        }
        for seed in self.seeds.next_few(cx.now) {
            if cx.living_at(seed).is_none() {
                self.greet(cx.now, seed, out);
            }
        }
        if self.heal_due <= cx.now {
            self.heal_due = cx.now.after(dice.jitter(cx.settings.interval, 5));
            self.heal(cx, dice, gone, out);
        }
    }

    /// Sends hellos to previously responsive seeds and to random known addresses, and starts a sweep of the other
    /// seeds.
    fn greet_anybody(&mut self, cx: &Context, dice: &mut Dice, gone: &Reconnect, out: &mut Effects) {
        self.seeds.sweep(cx.now, dice);
        let mut addresses: Vec<SocketAddr> = self.seeds.answered().collect();
        addresses.extend(gone.address(dice.below(gone.len())));
        let any = cx.roster.iter().nth(dice.below(cx.roster.len())).map(|(id, _)| id);
        addresses.extend(any.filter(|id| *id != cx.me).and_then(|id| cx.roster.socket_of(id)));
        addresses.dedup();
        addresses.into_iter().for_each(|address| self.greet(cx.now, address, out));
    }

    /// Sends a hello unless the address has just responded.
    fn greet(&self, now: Timestamp, to: SocketAddr, out: &mut Effects) {
        if self.welcomed.get(&to).is_none_or(|came| now.since(*came) >= HELLO_PAUSE) {
            out.push(Effect::Hello(to));
        }
    }

    /// Heals partitions: once per T, sends a hello to an absent seed and an absent host. Every second time that host is
    /// the most recently lost one.
    fn heal(&mut self, cx: &Context, dice: &mut Dice, gone: &Reconnect, out: &mut Effects) {
        self.heal_turn += 1;
        let seeds = self.seeds.all().iter().copied();
        let absent: Vec<SocketAddr> = seeds.filter(|seed| cx.living_at(*seed).is_none()).collect();
        let is_last = self.heal_turn.is_multiple_of(2);
        let gone = if is_last { gone.last() } else { gone.address(dice.below(gone.len())) };
        let seed = dice.pick(&absent).copied();
        out.extend(seed.into_iter().chain(gone).map(Effect::Hello));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::gossip::context::fixture::Fixture;

    const HOUR: Duration = Duration::from_secs(3_600);

    fn seed() -> SocketAddr {
        ([10, 0, 0, 9], 1288).into()
    }

    /// Hello times of a host with one seed, in milliseconds since its start, within the given range.
    fn hellos(join: &mut Discovery, fixture: &mut Fixture, from: u128, until: u128) -> Vec<u128> {
        let (start, gone, mut dice) = (fixture.now, Reconnect::new(fixture.now), Dice::new(1));
        let mut greeted = Vec::new();
        loop {
            let after = fixture.now.since(start).as_millis();
            if after >= until {
                return greeted;
            }
            let mut out = Effects::new();
            join.notice_isolation(&fixture.context(), &mut out);
            join.tick(&fixture.context(), &mut dice, &gone, &mut out);
            let count = out.iter().filter(|effect| **effect == Effect::Hello(seed())).count();
            greeted.extend(vec![after; if after >= from { count } else { 0 }]);
            fixture.now = join.due(&fixture.context()).max(fixture.now.after(Duration::from_millis(1)));
        }
    }

    fn alone(fixture: &Fixture) -> Discovery {
        let mut join = Discovery::new(fixture.now, HOUR);
        join.set_seeds(vec![seed()], fixture.now);
        join
    }

    #[test]
    fn who_knows_nobody_says_hello_again_after_an_eighth_of_a_second_then_twice_as_long_and_each_second_at_last() {
        let mut fixture = Fixture::new(1);
        let greeted = hellos(&mut alone(&fixture), &mut fixture, 0, 4_500);
        assert_eq!(greeted, [0, 125, 250, 500, 1_000, 2_000, 3_000, 4_000]);
    }

    #[test]
    fn after_a_minute_alone_a_host_says_hello_every_ten_seconds() {
        let mut fixture = Fixture::new(1);
        let greeted = hellos(&mut alone(&fixture), &mut fixture, 62_000, 112_000);
        assert_eq!(greeted.len(), 5);
        assert!(greeted.windows(2).all(|two| two[1] - two[0] == 10_000), "{greeted:?}");
    }

    #[test]
    fn who_answered_is_left_alone_for_a_second() {
        let mut fixture = Fixture::new(1);
        let mut join = alone(&fixture);
        join.leave_alone(fixture.now, seed());
        assert_eq!(hellos(&mut join, &mut fixture, 0, 1_500), [1_000]);
    }

    #[test]
    fn who_heard_no_member_for_ten_seconds_is_isolated_and_leaves_the_session_in_which_it_was_heard() {
        let mut fixture = Fixture::new(2);
        let (mut join, mut out) = (Discovery::new(fixture.now, HOUR), Effects::new());
        assert!(!join.heard_a_member(fixture.now));
        fixture.pass(9_999);
        join.notice_isolation(&fixture.context(), &mut out);
        assert_eq!((&out[..], join.is_isolated()), (&[][..], false));
        fixture.pass(1);
        join.notice_isolation(&fixture.context(), &mut out);
        join.notice_isolation(&fixture.context(), &mut out);
        assert_eq!(out, [Effect::Event(Event::Isolated), Effect::SessionAtRisk]);
        assert!(join.is_isolated() && join.heard_a_member(fixture.now) && !join.is_isolated());
    }

    #[test]
    fn once_in_an_interval_a_seed_that_is_not_among_the_living_is_greeted() {
        let mut fixture = Fixture::new(3);
        let mut join = Discovery::new(fixture.now, Duration::from_secs(20));
        let present = fixture.roster.socket_of(fixture.id(1)).unwrap();
        join.set_seeds(vec![present, seed()], fixture.now);
        let mut out = Effects::new();
        for _ in 0..100 {
            join.heard_a_member(fixture.now);
            join.tick(&fixture.context(), &mut Dice::new(1), &Reconnect::new(fixture.now), &mut out);
            fixture.pass(1_000);
        }
        assert_eq!(out, vec![Effect::Hello(seed()); 4]);
    }
}
