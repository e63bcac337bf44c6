//! An examination, for `peermon doctor`: does a peer reach this host, and who answers among the seeds?
//!
//! A peer is asked with the question of rule 5, whether it reaches a host that was silent: this one. It pings from its
//! side, as whoever was never asked, so that what drops such datagrams here shows: the ping does not come, while the
//! peer's welcome does. (A member's answers go to the port that its card names, so they tell nothing of that; a welcome
//! comes back to where the hello left from.) A newcomer's hello tells of the seeds. Nothing here changes what this host
//! believes of others.

use std::net::SocketAddr;
use std::time::Duration;

use crate::model::{Age, Destination, Dice, Examination, Inquiry, Message, NodeId, Reach, SeedState, Timestamp};

use super::context::{Effect, Effects, Scene};

/// An examination at most this often: whoever may ask a daemon does not make it a source of datagrams.
pub const EXAMINATION_PAUSE: Duration = Duration::from_secs(2);

/// Nothing more is expected after this.
const SPAN: Duration = Duration::from_millis(1_600);

/// Peers that are asked: one may be about to crash, two may be behind the same firewall.
const PEERS: usize = 3;

/// Seeds that are said hello to: many more than anybody needs.
const SEEDS_MAX: usize = 128;

/// Hellos that leave together, and the pause after them: no socket on the way is flooded.
const HELLOS_AT_ONCE: usize = 12;
const HELLO_PAUSE: Duration = Duration::from_millis(50);

/// How often and after how long a question is asked again: the first may have got lost. A peer pings for half a second
/// before it says no.
const TRIES: u8 = 2;
const RETRY: Duration = Duration::from_millis(700);

/// The last examination.
#[derive(Clone, Debug, Default)]
pub(crate) struct Examining {
    began: Option<Timestamp>,
    next: Option<Timestamp>,
    peers: Vec<Asked>,
    seeds: Vec<Called>,
}

#[derive(Clone, Debug)]
struct Asked {
    id: NodeId,
    address: SocketAddr,
    /// Of the first question; the one after it belongs to the second.
    token: u32,
    tries: u8,
    due: Timestamp,
    reach: Reach,
}

#[derive(Clone, Debug)]
struct Called {
    address: SocketAddr,
    tries: u8,
    due: Timestamp,
    state: SeedState,
}

impl Asked {
    fn is_due(&self, now: Timestamp) -> bool {
        self.reach != Reach::Reaches && self.tries < TRIES && self.due <= now
    }
}

impl Called {
    fn is_settled(&self) -> bool {
        matches!(self.state, SeedState::Answers | SeedState::Refuses)
    }

    fn is_due(&self, now: Timestamp) -> bool {
        !self.is_settled() && self.tries < TRIES && self.due <= now
    }
}

impl Examining {
    pub fn due(&self) -> Option<Timestamp> {
        self.next
    }

    fn is_over(&self, now: Timestamp) -> bool {
        let is_settled =
            self.peers.iter().all(|peer| peer.reach == Reach::Reaches) && self.seeds.iter().all(Called::is_settled);
        is_settled || self.began.is_none_or(|began| now.since(began) >= SPAN)
    }

    /// Begins an examination, unless the last one began a moment ago. `seeds`: whom a newcomer would greet.
    pub fn begin(&mut self, see: &Scene, seeds: &[SocketAddr], dice: &mut Dice, out: &mut Effects) {
        if self.began.is_some_and(|began| see.now.since(began) < EXAMINATION_PAUSE) {
            return;
        }
        let mut ids: Vec<NodeId> = see.census.ring.iter().copied().filter(|id| *id != see.me).collect();
        dice.shuffle(&mut ids);
        ids.truncate(PEERS);
        self.peers.clear();
        for id in ids {
            let token = dice.number() as u32;
            let asked = |address| Asked { id, address, token, tries: 0, due: see.now, reach: Reach::Silent };
            self.peers.extend(see.roster.socket_of(id).map(asked));
        }
        let call =
            |address: &SocketAddr| Called { address: *address, tries: 0, due: see.now, state: SeedState::Silent };
        self.seeds = seeds.iter().take(SEEDS_MAX).map(call).collect();
        (self.began, self.next) = (Some(see.now), Some(see.now));
        self.tick(see, out);
    }

    pub fn tick(&mut self, see: &Scene, out: &mut Effects) {
        if self.next.is_none_or(|next| next > see.now) {
            return;
        }
        if self.is_over(see.now) {
            self.next = None;
            return;
        }
        for peer in self.peers.iter_mut().filter(|peer| peer.is_due(see.now)) {
            let token = peer.token.wrapping_add(peer.tries.into());
            let inquiry = Inquiry { token, suspect: see.me, silence: Age::default() };
            out.push(Effect::Send(Destination::Member(peer.id), Message::Inquire(inquiry)));
            out.push(Effect::Hello(peer.address));
            peer.tries += 1;
            peer.due = see.now.after(RETRY);
        }
        for seed in self.seeds.iter_mut().filter(|seed| seed.is_due(see.now)).take(HELLOS_AT_ONCE) {
            seed.tries += 1;
            seed.due = see.now.after(RETRY);
            out.push(Effect::Hello(seed.address));
        }
        let more = self.seeds.iter().any(|seed| seed.is_due(see.now));
        self.next = Some(see.now.after(if more { HELLO_PAUSE } else { RETRY / 2 }));
    }

    /// What came of the last examination so far; `None`: there was none.
    pub fn found(&self, now: Timestamp) -> Option<Examination> {
        Some(Examination {
            age_hundredths: u64::try_from(now.since(self.began?).as_millis() / 10).unwrap_or(u64::MAX),
            is_over: self.is_over(now),
            peers: self.peers.iter().map(|peer| (peer.id, peer.reach)).collect(),
            seeds: self.seeds.iter().map(|seed| (seed.address, seed.state)).collect(),
        })
    }

    /// A ping came: something unasked, where its sender was asked to send just that.
    pub fn pinged(&mut self, id: NodeId, token: u32) {
        for peer in self.peers.iter_mut().filter(|peer| peer.id == id) {
            if token.wrapping_sub(peer.token) < u32::from(TRIES) {
                peer.reach = Reach::Reaches;
            }
        }
    }

    /// A hello was answered there. A peer's ping may come after its welcome.
    pub fn welcomed(&mut self, address: SocketAddr) {
        for peer in self.peers.iter_mut().filter(|peer| peer.address == address) {
            peer.reach = peer.reach.min(Reach::OnlyAnswers);
        }
        self.settle(address, SeedState::Answers);
    }

    /// Nobody listens there.
    pub fn refused(&mut self, address: SocketAddr) {
        self.settle(address, SeedState::Refuses);
    }

    fn settle(&mut self, address: SocketAddr, state: SeedState) {
        for seed in self.seeds.iter_mut().filter(|seed| seed.address == address && !seed.is_settled()) {
            seed.state = state;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::gossip::context::stage::{Stage, sent_to};

    fn seeds(count: u8) -> Vec<SocketAddr> {
        (0..count).map(|host| ([10, 0, 0, host], 1288).into()).collect()
    }

    /// An examination that began just now, and what it wants.
    fn begun(stage: &Stage, seeds: &[SocketAddr]) -> (Examining, Effects) {
        let (mut examining, mut out) = (Examining::default(), Effects::new());
        examining.begin(&stage.see(), seeds, &mut Dice::new(1), &mut out);
        (examining, out)
    }

    fn hellos(effects: &[Effect]) -> usize {
        effects.iter().filter(|effect| matches!(effect, Effect::Hello(_))).count()
    }

    #[test]
    fn however_often_it_is_asked_a_host_looks_for_others_once_in_two_seconds() {
        let (mut stage, seeds) = (Stage::new(1), seeds(30));
        let (mut examining, mut dice, mut out) = (Examining::default(), Dice::new(1), Effects::new());
        for turn in 0..600 {
            if turn % 10 == 0 {
                examining.begin(&stage.see(), &seeds, &mut dice, &mut out);
            }
            examining.tick(&stage.see(), &mut out);
            stage.pass(10);
        }
        assert_eq!(hellos(&out), 3 * usize::from(TRIES) * seeds.len());
    }

    #[test]
    fn of_many_seeds_twelve_are_greeted_at_once_and_the_next_after_fifty_milliseconds() {
        let mut stage = Stage::new(1);
        let (mut examining, out) = begun(&stage, &seeds(30));
        let mut greeted = vec![hellos(&out)];
        for _ in 0..3 {
            stage.now = examining.due().unwrap();
            let mut out = Effects::new();
            examining.tick(&stage.see(), &mut out);
            greeted.push(hellos(&out));
        }
        assert_eq!(greeted, [12, 12, 6, 0]);
        assert_eq!(examining.found(stage.now).unwrap().age_hundredths, 5 + 5 + 35);
    }

    #[test]
    fn what_answers_and_what_refuses_is_told_and_an_examination_ends() {
        let (mut stage, seeds) = (Stage::new(1), seeds(3));
        assert_eq!(Examining::default().found(stage.now), None);
        let (mut examining, _) = begun(&stage, &seeds);
        examining.refused(seeds[1]);
        examining.welcomed(seeds[0]);
        // What answered once is not silent because a second hello was refused.
        examining.refused(seeds[0]);
        stage.pass(40);
        let found = examining.found(stage.now).unwrap();
        let states = [SeedState::Answers, SeedState::Refuses, SeedState::Silent];
        assert_eq!(found.seeds, seeds.iter().copied().zip(states).collect::<Vec<_>>());
        assert_eq!((found.is_over, found.age_hundredths), (false, 4));
        examining.welcomed(seeds[2]);
        assert!(examining.found(stage.now).unwrap().is_over);
        stage.pass(2_060);
        examining.begin(&stage.see(), &seeds, &mut Dice::new(1), &mut Effects::new());
        assert!(!examining.found(stage.now).unwrap().is_over);
        stage.pass(1_600);
        assert!(examining.found(stage.now).unwrap().is_over);
    }

    #[test]
    fn a_welcome_shows_that_a_peer_answers_and_only_the_ping_that_it_was_asked_for_that_it_reaches_this_host() {
        let stage = Stage::new(2);
        let (mut examining, out) = begun(&stage, &[]);
        let [Effect::Send(_, Message::Inquire(Inquiry { token, suspect, .. })), Effect::Hello(address)] = out[..]
        else {
            panic!("{out:?}")
        };
        assert_eq!((suspect, Some(address)), (stage.id(0), stage.roster.socket_of(stage.id(1))));
        let reach = |examining: &Examining| examining.found(stage.now).unwrap().peers[0].1;
        assert_eq!(reach(&examining), Reach::Silent);
        examining.welcomed(address);
        assert_eq!(reach(&examining), Reach::OnlyAnswers);
        // A ping of its own, as every watcher sends them.
        examining.pinged(stage.id(1), token.wrapping_add(u32::from(TRIES)));
        assert_eq!(reach(&examining), Reach::OnlyAnswers);
        // The answer to the second question.
        examining.pinged(stage.id(1), token.wrapping_add(1));
        assert_eq!(reach(&examining), Reach::Reaches);
        examining.welcomed(address);
        assert_eq!((reach(&examining), examining.found(stage.now).unwrap().is_over), (Reach::Reaches, true));
    }

    #[test]
    fn three_peers_are_asked_and_each_that_is_silent_once_more_after_seven_tenths_of_a_second() {
        let mut stage = Stage::new(9);
        let is_question = |message: &Message| matches!(message, Message::Inquire(_));
        let (mut examining, out) = begun(&stage, &[]);
        let asked = sent_to(&out, is_question);
        assert_eq!(asked.len(), PEERS);
        let Effect::Send(_, Message::Inquire(first)) = &out[0] else { panic!("{out:?}") };
        examining.pinged(asked[0], first.token);
        let mut again = Effects::new();
        for _ in 0..15 {
            stage.pass(100);
            examining.tick(&stage.see(), &mut again);
        }
        assert_eq!(sent_to(&again, is_question), asked[1..]);
    }
}
