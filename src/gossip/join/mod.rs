//! Rule 4, joining and healing: hellos to seeds and to the dead, isolation.

pub(crate) mod contacts;
pub(crate) mod initial_sync;
pub(crate) mod reconnect;
pub(crate) mod seeds;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use crate::model::{Dice, Timestamp};

use super::Event;
use super::context::{Effect, Effects, Scene};
use reconnect::Greet;
use seeds::Seeds;

/// Who knows nobody says hello to its seeds this often. At first sooner, doubling: when a whole lab starts, a
/// seed may be a moment behind.
const HELLO_PAUSE: Duration = Duration::from_secs(1);
const HELLO_PAUSE_FIRST: Duration = Duration::from_millis(125);

/// After this long without anybody, hellos become rarer.
const HELLO_PATIENCE: Duration = Duration::from_secs(60);
const HELLO_PAUSE_LATER: Duration = Duration::from_secs(10);

/// A host that has heard no member for this long is isolated.
const ISOLATED_AFTER: Duration = Duration::from_secs(10);

/// Joining, healing, isolation.
#[derive(Clone, Debug)]
pub(crate) struct Join {
    seeds: Seeds,
    /// Who answered a hello, and when: it has something to do, and is left alone for [`HELLO_PAUSE`].
    welcomed: BTreeMap<SocketAddr, Timestamp>,
    hello_due: Timestamp,
    heal_due: Timestamp,
    heal_turn: u64,
    /// When a datagram of a member last opened; its start for a host that heard nobody yet.
    heard: Timestamp,
    heard_anybody: bool,
    isolated: bool,
}

impl Join {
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

    pub fn due(&self) -> Timestamp {
        let alone = if self.isolated { self.hello_due } else { self.heard.after(ISOLATED_AFTER).max(self.hello_due) };
        self.seeds.due().into_iter().fold(self.heal_due.min(self.hello_due).min(alone), Timestamp::min)
    }

    /// Where to look for the network.
    pub fn seeds(&self) -> &[SocketAddr] {
        self.seeds.all()
    }

    pub fn set_seeds(&mut self, seeds: Vec<SocketAddr>, now: Timestamp) {
        if seeds == self.seeds.all() {
            return;
        }
        // Who did not know where to look was not alone: its patience begins now.
        if self.seeds.all().is_empty() && !self.heard_anybody {
            self.heard = now;
        }
        self.hello_due = now;
        self.seeds.set(seeds);
    }

    /// This host slept: that it heard nobody meanwhile says nothing.
    pub fn wake(&mut self, now: Timestamp) {
        self.heard = now;
    }

    /// A datagram of a member opened. Returns whether this host was isolated until then.
    pub fn heard_a_member(&mut self, now: Timestamp) -> bool {
        (self.heard, self.heard_anybody) = (now, true);
        std::mem::replace(&mut self.isolated, false)
    }

    /// Somebody answered a hello there.
    pub fn answered(&mut self, address: SocketAddr) {
        self.seeds.answers(address);
    }

    /// Who is there has something to do now, and is not greeted again at once.
    pub fn leave_alone(&mut self, now: Timestamp, address: SocketAddr) {
        self.welcomed.retain(|_, came| now.since(*came) < HELLO_PAUSE);
        self.welcomed.insert(address, now);
    }

    pub fn notice_isolation(&mut self, see: &Scene, out: &mut Effects) {
        let knows_where = !self.seeds.all().is_empty() || see.roster.len() > 1;
        let isolated = knows_where && see.now.since(self.heard) >= ISOLATED_AFTER;
        if isolated && !self.isolated {
            out.push(Effect::Event(Event::Isolated));
            // What nobody opens any more may have been spent in this host's name. Who was never heard may hear of its first
            // neighbour just now, which is about to answer in this session.
            if self.heard_anybody {
                out.push(Effect::DoubtSession);
            }
        }
        self.isolated = isolated;
    }

    /// `gone`: who is greeted for being gone, and may be back.
    pub fn tick(&mut self, see: &Scene, dice: &mut Dice, gone: &Greet, out: &mut Effects) {
        if self.hello_due <= see.now {
            let others = see.census.living.iter().any(|id| *id != see.me);
            let alone_for = see.now.since(self.heard);
            let pause = if alone_for > HELLO_PATIENCE {
                HELLO_PAUSE_LATER
            } else if others {
                HELLO_PAUSE
            } else {
                alone_for.clamp(HELLO_PAUSE_FIRST, HELLO_PAUSE)
            };
            self.hello_due = see.now.after(pause);
            if !others || self.isolated {
                self.greet_anybody(see, dice, gone, out);
            }
        }
        for seed in self.seeds.next_few(see.now) {
            if see.living_at(seed).is_none() {
                self.greet(see.now, seed, out);
            }
        }
        if self.heal_due <= see.now {
            self.heal_due = see.now.after(dice.jitter(see.settings.interval, 5));
            self.heal(see, dice, gone, out);
        }
    }

    /// Hellos to the seeds that have answered before, and to any other address that is known; the other seeds follow.
    fn greet_anybody(&mut self, see: &Scene, dice: &mut Dice, gone: &Greet, out: &mut Effects) {
        self.seeds.sweep(see.now, dice);
        let mut addresses: Vec<SocketAddr> = self.seeds.answered().collect();
        addresses.extend(gone.address(dice.below(gone.len())));
        let any = see.roster.iter().nth(dice.below(see.roster.len())).map(|(id, _)| id);
        addresses.extend(any.filter(|id| *id != see.me).and_then(|id| see.roster.socket_of(id)));
        addresses.dedup();
        addresses.into_iter().for_each(|address| self.greet(see.now, address, out));
    }

    /// A hello, unless one was answered there a moment ago.
    fn greet(&self, now: Timestamp, to: SocketAddr, out: &mut Effects) {
        if self.welcomed.get(&to).is_none_or(|came| now.since(*came) >= HELLO_PAUSE) {
            out.push(Effect::Hello(to));
        }
    }

    /// Once per T: a hello to a seed that is not among the living, and one to somebody who is gone, whoever greets
    /// that one besides; at every second turn to the one that went last.
    fn heal(&mut self, see: &Scene, dice: &mut Dice, gone: &Greet, out: &mut Effects) {
        self.heal_turn += 1;
        let seeds = self.seeds.all().iter().copied();
        let absent: Vec<SocketAddr> = seeds.filter(|seed| see.living_at(*seed).is_none()).collect();
        let is_last = self.heal_turn.is_multiple_of(2);
        let gone = if is_last { gone.last() } else { gone.address(dice.below(gone.len())) };
        let seed = dice.pick(&absent).copied();
        out.extend(seed.into_iter().chain(gone).map(Effect::Hello));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::gossip::context::stage::Stage;

    const HOUR: Duration = Duration::from_secs(3_600);

    fn seed() -> SocketAddr {
        ([10, 0, 0, 9], 1288).into()
    }

    /// When hellos leave between two times, in milliseconds since the start of a host that knows one seed.
    fn hellos(join: &mut Join, stage: &mut Stage, from: u128, until: u128) -> Vec<u128> {
        let (start, gone, mut dice) = (stage.now, Greet::new(stage.now), Dice::new(1));
        let mut greeted = Vec::new();
        loop {
            let after = stage.now.since(start).as_millis();
            if after >= until {
                return greeted;
            }
            let mut out = Effects::new();
            join.notice_isolation(&stage.see(), &mut out);
            join.tick(&stage.see(), &mut dice, &gone, &mut out);
            let count = out.iter().filter(|effect| **effect == Effect::Hello(seed())).count();
            greeted.extend(vec![after; if after >= from { count } else { 0 }]);
            stage.now = join.due().max(stage.now.after(Duration::from_millis(1)));
        }
    }

    fn alone(stage: &Stage) -> Join {
        let mut join = Join::new(stage.now, HOUR);
        join.set_seeds(vec![seed()], stage.now);
        join
    }

    #[test]
    fn who_knows_nobody_says_hello_again_after_an_eighth_of_a_second_then_twice_as_long_and_each_second_at_last() {
        let mut stage = Stage::new(1);
        let greeted = hellos(&mut alone(&stage), &mut stage, 0, 4_500);
        assert_eq!(greeted, [0, 125, 250, 500, 1_000, 2_000, 3_000, 4_000]);
    }

    #[test]
    fn after_a_minute_alone_a_host_says_hello_every_ten_seconds() {
        let mut stage = Stage::new(1);
        let greeted = hellos(&mut alone(&stage), &mut stage, 62_000, 112_000);
        assert_eq!(greeted.len(), 5);
        assert!(greeted.windows(2).all(|two| two[1] - two[0] == 10_000), "{greeted:?}");
    }

    #[test]
    fn who_answered_is_left_alone_for_a_second() {
        let mut stage = Stage::new(1);
        let mut join = alone(&stage);
        join.leave_alone(stage.now, seed());
        assert_eq!(hellos(&mut join, &mut stage, 0, 1_500), [1_000]);
    }

    #[test]
    fn who_heard_no_member_for_ten_seconds_is_isolated_and_leaves_the_session_in_which_it_was_heard() {
        let mut stage = Stage::new(2);
        let (mut join, mut out) = (Join::new(stage.now, HOUR), Effects::new());
        assert!(!join.heard_a_member(stage.now));
        stage.pass(9_999);
        join.notice_isolation(&stage.see(), &mut out);
        assert_eq!((&out[..], join.is_isolated()), (&[][..], false));
        stage.pass(1);
        join.notice_isolation(&stage.see(), &mut out);
        join.notice_isolation(&stage.see(), &mut out);
        assert_eq!(out, [Effect::Event(Event::Isolated), Effect::DoubtSession]);
        assert!(join.is_isolated() && join.heard_a_member(stage.now) && !join.is_isolated());
    }

    #[test]
    fn once_in_an_interval_a_seed_that_is_not_among_the_living_is_greeted() {
        let mut stage = Stage::new(3);
        let mut join = Join::new(stage.now, Duration::from_secs(20));
        let present = stage.roster.socket_of(stage.id(1)).unwrap();
        join.set_seeds(vec![present, seed()], stage.now);
        let mut out = Effects::new();
        for _ in 0..100 {
            join.heard_a_member(stage.now);
            join.tick(&stage.see(), &mut Dice::new(1), &Greet::new(stage.now), &mut out);
            stage.pass(1_000);
        }
        assert_eq!(out, vec![Effect::Hello(seed()); 4]);
    }
}
