//! Connectivity checks for `peermon doctor`: whether peers can reach this host, and which seeds respond.
//!
//! Each peer is sent a hello and asked to probe this host. Behind a stateful firewall the welcome arrives, because it
//! returns to the hello's source port, but the unsolicited ping does not. Other replies go to the advertised port and
//! cannot show the difference. The results do not affect membership.

use std::net::SocketAddr;
use std::time::Duration;

use crate::model::{Age, Destination, Dice, Examination, Inquiry, Message, NodeId, Reach, SeedState, Timestamp};

use super::context::{Context, Effect, Effects};

/// Minimum time between checks, so that clients cannot use the daemon to generate traffic.
pub const EXAMINATION_PAUSE: Duration = Duration::from_secs(2);

/// Timeout of a check.
const SPAN: Duration = Duration::from_millis(1_600);

/// Peers to test: one may be about to crash, and two may share a firewall.
const PEERS: usize = 3;

/// Maximum number of seeds to test, well above any practical need.
const SEEDS_MAX: usize = 128;

/// Hellos are paced to avoid overflowing socket buffers.
const HELLOS_AT_ONCE: usize = 12;
const HELLO_PAUSE: Duration = Duration::from_millis(50);

/// Attempts per target and their spacing. A peer pings for half a second before it gives up.
const TRIES: u8 = 2;
const RETRY: Duration = Duration::from_millis(700);

/// State of the latest connectivity check.
#[derive(Clone, Debug, Default)]
pub(crate) struct Diagnostics {
    began: Option<Timestamp>,
    next: Option<Timestamp>,
    peers: Vec<PeerCheck>,
    seeds: Vec<SeedCheck>,
}

#[derive(Clone, Debug)]
struct PeerCheck {
    id: NodeId,
    address: SocketAddr,
    /// Token of the first attempt, incremented for the retry.
    token: u32,
    tries: u8,
    due: Timestamp,
    reach: Reach,
}

#[derive(Clone, Debug)]
struct SeedCheck {
    address: SocketAddr,
    tries: u8,
    due: Timestamp,
    state: SeedState,
}

impl PeerCheck {
    fn is_due(&self, now: Timestamp) -> bool {
        self.reach != Reach::Reaches && self.tries < TRIES && self.due <= now
    }
}

impl SeedCheck {
    fn is_settled(&self) -> bool {
        matches!(self.state, SeedState::Answers | SeedState::Refuses)
    }

    fn is_due(&self, now: Timestamp) -> bool {
        !self.is_settled() && self.tries < TRIES && self.due <= now
    }
}

impl Diagnostics {
    pub fn due(&self) -> Option<Timestamp> {
        self.next
    }

    fn is_over(&self, now: Timestamp) -> bool {
        let is_settled =
            self.peers.iter().all(|peer| peer.reach == Reach::Reaches) && self.seeds.iter().all(SeedCheck::is_settled);
        is_settled || self.began.is_none_or(|began| now.since(began) >= SPAN)
    }

    /// Starts a check unless one started within [`EXAMINATION_PAUSE`].
    pub fn begin(&mut self, cx: &Context, seeds: &[SocketAddr], dice: &mut Dice, out: &mut Effects) {
        if self.began.is_some_and(|began| cx.now.since(began) < EXAMINATION_PAUSE) {
            return;
        }
        let mut ids: Vec<NodeId> = cx.live_set.ring.iter().copied().filter(|id| *id != cx.me).collect();
        dice.shuffle(&mut ids);
        ids.truncate(PEERS);
        self.peers.clear();
        for id in ids {
            let token = dice.number() as u32;
            let asked = |address| PeerCheck { id, address, token, tries: 0, due: cx.now, reach: Reach::Silent };
            self.peers.extend(cx.roster.socket_of(id).map(asked));
        }
        let call =
            |address: &SocketAddr| SeedCheck { address: *address, tries: 0, due: cx.now, state: SeedState::Silent };
        self.seeds = seeds.iter().take(SEEDS_MAX).map(call).collect();
        (self.began, self.next) = (Some(cx.now), Some(cx.now));
        self.tick(cx, out);
    }

    pub fn tick(&mut self, cx: &Context, out: &mut Effects) {
        if self.next.is_none_or(|next| next > cx.now) {
            return;
        }
        if self.is_over(cx.now) {
            self.next = None;
            return;
        }
        for peer in self.peers.iter_mut().filter(|peer| peer.is_due(cx.now)) {
            let token = peer.token.wrapping_add(peer.tries.into());
            let inquiry = Inquiry { token, suspect: cx.me, silence: Age::default() };
            out.push(Effect::Send(Destination::Member(peer.id), Message::Inquire(inquiry)));
            out.push(Effect::Hello(peer.address));
            peer.tries += 1;
            peer.due = cx.now.after(RETRY);
        }
        for seed in self.seeds.iter_mut().filter(|seed| seed.is_due(cx.now)).take(HELLOS_AT_ONCE) {
            seed.tries += 1;
            seed.due = cx.now.after(RETRY);
            out.push(Effect::Hello(seed.address));
        }
        let more = self.seeds.iter().any(|seed| seed.is_due(cx.now));
        self.next = Some(cx.now.after(if more { HELLO_PAUSE } else { RETRY / 2 }));
    }

    /// Results so far of the latest connectivity check, if any.
    pub fn found(&self, now: Timestamp) -> Option<Examination> {
        Some(Examination {
            age_hundredths: u64::try_from(now.since(self.began?).as_millis() / 10).unwrap_or(u64::MAX),
            is_over: self.is_over(now),
            peers: self.peers.iter().map(|peer| (peer.id, peer.reach)).collect(),
            seeds: self.seeds.iter().map(|seed| (seed.address, seed.state)).collect(),
        })
    }

    /// Handles a ping. One that we requested shows that unsolicited traffic arrives.
    pub fn pinged(&mut self, id: NodeId, token: u32) {
        for peer in self.peers.iter_mut().filter(|peer| peer.id == id) {
            if token.wrapping_sub(peer.token) < u32::from(TRIES) {
                peer.reach = Reach::Reaches;
            }
        }
    }

    /// Handles a welcome. The peer's ping may still follow.
    pub fn welcomed(&mut self, address: SocketAddr) {
        for peer in self.peers.iter_mut().filter(|peer| peer.address == address) {
            peer.reach = peer.reach.min(Reach::OnlyAnswers);
        }
        self.settle(address, SeedState::Answers);
    }

    /// Handles an ICMP port unreachable error.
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
    use crate::cluster::gossip::context::fixture::{Fixture, sent_to};

    fn seeds(count: u8) -> Vec<SocketAddr> {
        (0..count).map(|host| ([10, 0, 0, host], 1288).into()).collect()
    }

    /// Starts a check and returns it with its effects.
    fn begun(fixture: &Fixture, seeds: &[SocketAddr]) -> (Diagnostics, Effects) {
        let (mut diagnostics, mut out) = (Diagnostics::default(), Effects::new());
        diagnostics.begin(&fixture.context(), seeds, &mut Dice::new(1), &mut out);
        (diagnostics, out)
    }

    fn hellos(effects: &[Effect]) -> usize {
        effects.iter().filter(|effect| matches!(effect, Effect::Hello(_))).count()
    }

    #[test]
    fn however_often_it_is_asked_a_host_looks_for_others_once_in_two_seconds() {
        let (mut fixture, seeds) = (Fixture::new(1), seeds(30));
        let (mut diagnostics, mut dice, mut out) = (Diagnostics::default(), Dice::new(1), Effects::new());
        for turn in 0..600 {
            if turn % 10 == 0 {
                diagnostics.begin(&fixture.context(), &seeds, &mut dice, &mut out);
            }
            diagnostics.tick(&fixture.context(), &mut out);
            fixture.pass(10);
        }
        assert_eq!(hellos(&out), 3 * usize::from(TRIES) * seeds.len());
    }

    #[test]
    fn of_many_seeds_twelve_are_greeted_at_once_and_the_next_after_fifty_milliseconds() {
        let mut fixture = Fixture::new(1);
        let (mut diagnostics, out) = begun(&fixture, &seeds(30));
        let mut greeted = vec![hellos(&out)];
        for _ in 0..3 {
            fixture.now = diagnostics.due().unwrap();
            let mut out = Effects::new();
            diagnostics.tick(&fixture.context(), &mut out);
            greeted.push(hellos(&out));
        }
        assert_eq!(greeted, [12, 12, 6, 0]);
        assert_eq!(diagnostics.found(fixture.now).unwrap().age_hundredths, 5 + 5 + 35);
    }

    #[test]
    fn what_answers_and_what_refuses_is_told_and_an_examination_ends() {
        let (mut fixture, seeds) = (Fixture::new(1), seeds(3));
        assert_eq!(Diagnostics::default().found(fixture.now), None);
        let (mut diagnostics, _) = begun(&fixture, &seeds);
        diagnostics.refused(seeds[1]);
        diagnostics.welcomed(seeds[0]);
        // A later refusal does not override a response.
        diagnostics.refused(seeds[0]);
        fixture.pass(40);
        let found = diagnostics.found(fixture.now).unwrap();
        let states = [SeedState::Answers, SeedState::Refuses, SeedState::Silent];
        assert_eq!(found.seeds, seeds.iter().copied().zip(states).collect::<Vec<_>>());
        assert_eq!((found.is_over, found.age_hundredths), (false, 4));
        diagnostics.welcomed(seeds[2]);
        assert!(diagnostics.found(fixture.now).unwrap().is_over);
        fixture.pass(2_060);
        diagnostics.begin(&fixture.context(), &seeds, &mut Dice::new(1), &mut Effects::new());
        assert!(!diagnostics.found(fixture.now).unwrap().is_over);
        fixture.pass(1_600);
        assert!(diagnostics.found(fixture.now).unwrap().is_over);
    }

    #[test]
    fn a_welcome_shows_that_a_peer_answers_and_only_the_ping_that_it_was_asked_for_that_it_reaches_this_host() {
        let fixture = Fixture::new(2);
        let (mut diagnostics, out) = begun(&fixture, &[]);
        let [Effect::Send(_, Message::Inquire(Inquiry { token, suspect, .. })), Effect::Hello(address)] = out[..]
        else {
            panic!("{out:?}")
        };
        assert_eq!((suspect, Some(address)), (fixture.id(0), fixture.roster.socket_of(fixture.id(1))));
        let reach = |diagnostics: &Diagnostics| diagnostics.found(fixture.now).unwrap().peers[0].1;
        assert_eq!(reach(&diagnostics), Reach::Silent);
        diagnostics.welcomed(address);
        assert_eq!(reach(&diagnostics), Reach::OnlyAnswers);
        // An unrelated ping from the peer's failure detector.
        diagnostics.pinged(fixture.id(1), token.wrapping_add(u32::from(TRIES)));
        assert_eq!(reach(&diagnostics), Reach::OnlyAnswers);
        // The response to the retry.
        diagnostics.pinged(fixture.id(1), token.wrapping_add(1));
        assert_eq!(reach(&diagnostics), Reach::Reaches);
        diagnostics.welcomed(address);
        assert_eq!((reach(&diagnostics), diagnostics.found(fixture.now).unwrap().is_over), (Reach::Reaches, true));
    }

    #[test]
    fn three_peers_are_asked_and_each_that_is_silent_once_more_after_seven_tenths_of_a_second() {
        let mut fixture = Fixture::new(9);
        let is_question = |message: &Message| matches!(message, Message::Inquire(_));
        let (mut diagnostics, out) = begun(&fixture, &[]);
        let asked = sent_to(&out, is_question);
        assert_eq!(asked.len(), PEERS);
        let Effect::Send(_, Message::Inquire(first)) = &out[0] else { panic!("{out:?}") };
        diagnostics.pinged(asked[0], first.token);
        let mut again = Effects::new();
        for _ in 0..15 {
            fixture.pass(100);
            diagnostics.tick(&fixture.context(), &mut again);
        }
        assert_eq!(sent_to(&again, is_question), asked[1..]);
    }
}
