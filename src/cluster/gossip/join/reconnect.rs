//! Reconnection. An absent host's ring successors keep sending it hellos, so it is found quickly even if it returns
//! without seeds. An address that never responds receives nothing else.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use crate::model::{NodeId, Timestamp};

use crate::cluster::gossip::context::{Context, Effect, Effects};
use crate::cluster::gossip::rate_limit::TokenBucket;

/// Peers that retry each absent host. One of them may be unreachable or absent too.
const GREETERS: usize = 2;

/// Retry period. Two peers half a period apart leave over a second of the two-second rejoin target for the sync.
const GREETING_PAUSE: Duration = Duration::from_millis(900);

/// The period grows to the absence divided by this: unchanged for an hour, under ten seconds after a night. Each hello
/// to a powered-off host causes an ARP or neighbour discovery broadcast.
const ABSENCE_DIVISOR: u32 = 4_000;

/// How often a host rechecks whether it is responsible for the retries.
const ROLE_PAUSE: Duration = Duration::from_secs(2);

/// Overall rate limit. If many hosts are absent, each is retried less often.
const GREETINGS_BURST: u32 = 10;
const GREETINGS_PAUSE: Duration = Duration::from_millis(100);

/// Maximum remembered addresses, enough for a large lab that lost its network.
const GONE_MAX: usize = 1_024;

/// Rate limit for hellos in response to datagrams for a previous session.
const STRAY_BURST: u32 = 4;
const STRAY_PAUSE: Duration = Duration::from_millis(250);

/// Addresses of suspect, dead and departed hosts, kept longer than their table entries.
#[derive(Clone, Debug)]
pub(crate) struct Reconnect {
    gone: BTreeMap<SocketAddr, AbsentHost>,
    budget: TokenBucket,
    strays: TokenBucket,
    due: Option<Timestamp>,
}

#[derive(Clone, Copy, Debug)]
struct AbsentHost {
    id: NodeId,
    since: Timestamp,
    next: Timestamp,
    /// Whether the initial stagger has been applied.
    begun: bool,
}

impl Reconnect {
    pub fn new(now: Timestamp) -> Self {
        Self {
            gone: BTreeMap::new(),
            budget: TokenBucket::new(now, GREETINGS_BURST, GREETINGS_PAUSE),
            strays: TokenBucket::new(now, STRAY_BURST, STRAY_PAUSE),
            due: None,
        }
    }

    pub fn due(&self) -> Option<Timestamp> {
        self.due
    }

    /// Marks a host as absent unless it already is.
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
        self.gone.insert(address, AbsentHost { id, since: now, next: now, begun: false });
        self.due = Some(now);
    }

    /// Stops retrying a host that has returned.
    pub fn found(&mut self, address: SocketAddr) {
        self.gone.remove(&address);
    }

    /// The absent address at index `place`.
    pub fn address(&self, place: usize) -> Option<SocketAddr> {
        self.gone.keys().nth(place).copied()
    }

    pub fn len(&self) -> usize {
        self.gone.len()
    }

    /// The most recently lost address.
    pub fn last(&self) -> Option<SocketAddr> {
        self.gone.iter().max_by_key(|(_, gone)| gone.since).map(|(address, _)| *address)
    }

    pub fn tick(&mut self, cx: &Context, out: &mut Effects) {
        if self.due.is_none_or(|due| due > cx.now) {
            return;
        }
        let due = self.gone.iter().filter(|(_, gone)| gone.next <= cx.now);
        let mut due: Vec<(SocketAddr, AbsentHost)> = due.map(|(address, gone)| (*address, *gone)).collect();
        // Most overdue first, so that the rate limit starves no host.
        due.sort_unstable_by_key(|(address, gone)| (gone.next, *address));
        let mut wait = None;
        for (address, gone) in due {
            let absence = cx.now.since(gone.since);
            let pause = GREETING_PAUSE.max(absence / ABSENCE_DIVISOR);
            let next = match greeters_before(cx, gone) {
                // The second peer runs half a period behind the first.
                Some(1) if !gone.begun => cx.now.after(pause / 2),
                Some(_) if self.budget.take(cx.now) => {
                    out.push(Effect::Hello(address));
                    cx.now.after(pause)
                }
                Some(_) => {
                    wait = Some(self.budget.ready());
                    break;
                }
                None => cx.now.after(pause.max(ROLE_PAUSE)),
            };
            if let Some(gone) = self.gone.get_mut(&address) {
                gone.next = next;
                gone.begun = true;
            }
        }
        self.due = wait.or_else(|| self.gone.values().map(|gone| gone.next).min());
    }

    /// Handles a datagram encrypted for another session. Its sender probably knew us before a restart, so a host
    /// without peers replies with a hello.
    pub fn stray(&mut self, cx: &Context, from: SocketAddr, out: &mut Effects) {
        let knows_others = cx.live_set.living.iter().any(|id| *id != cx.me);
        if (!knows_others || cx.is_isolated) && self.strays.take(cx.now) {
            // Everything except replies is sent from the listening port plus one.
            let port = if from.port() == cx.endpoint.port { from.port() } else { from.port().saturating_sub(1) };
            out.push(Effect::Hello(SocketAddr::new(from.ip(), port)));
        }
    }
}

/// Our position among the peers responsible for `gone`, if any. Only peers that were present when it disappeared can
/// remember it.
fn greeters_before(cx: &Context, gone: AbsentHost) -> Option<usize> {
    let ring = &cx.live_set.ring;
    let first = ring.partition_point(|id| *id < gone.id);
    let around = ring[first..].iter().chain(&ring[..first]).copied();
    let remembers =
        |id: &NodeId| *id == cx.me || cx.roster.get(*id).is_some_and(|host| host.session_seen() <= gone.since);
    around.filter(remembers).take(GREETERS).position(|id| id == cx.me)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::gossip::context::fixture::Fixture;

    fn address(host: u8) -> SocketAddr {
        ([10, 0, 0, host], 1288).into()
    }

    /// Times, in milliseconds, at which host 0 sends hellos in the first `seconds` after host `gone` disappears.
    fn hellos(mut fixture: Fixture, gone: usize, seconds: u64) -> Vec<u128> {
        let (start, mut reconnect) = (fixture.now, Reconnect::new(fixture.now));
        fixture.live_set.ring.remove(gone);
        reconnect.miss(fixture.now, fixture.id(gone), address(9));
        let mut greeted = Vec::new();
        while let Some(due) = reconnect.due().filter(|due| due.since(start).as_secs() < seconds) {
            fixture.now = due;
            let mut out = Effects::new();
            reconnect.tick(&fixture.context(), &mut out);
            greeted.extend(out.iter().map(|_| due.since(start).as_millis()));
        }
        greeted
    }

    #[test]
    fn the_next_two_on_the_ring_greet_who_is_gone_half_a_pause_apart_and_nobody_else_does() {
        assert_eq!(hellos(Fixture::new(6), 5, 3), [0, 900, 1_800, 2_700]);
        assert_eq!(hellos(Fixture::new(6), 4, 3), [450, 1_350, 2_250]);
        assert_eq!(hellos(Fixture::new(6), 3, 30), []);
    }

    #[test]
    fn who_is_gone_for_long_is_greeted_more_rarely() {
        let mut fixture = Fixture::new(3);
        let mut reconnect = Reconnect::new(fixture.now);
        reconnect.miss(fixture.now, fixture.id(2), address(9));
        fixture.live_set.ring.pop();
        fixture.pass(4_000_000);
        reconnect.tick(&fixture.context(), &mut Effects::new());
        assert_eq!(reconnect.due(), Some(fixture.now.after(Duration::from_secs(1))));
    }

    #[test]
    fn of_many_that_are_gone_ten_are_greeted_at_once_and_then_ten_a_second() {
        let mut fixture = Fixture::new(2);
        let (start, mut reconnect) = (fixture.now, Reconnect::new(fixture.now));
        for host in 0..50 {
            reconnect.miss(fixture.now, fixture.id(1), address(host));
        }
        fixture.live_set.ring.pop();
        let mut greeted = Vec::new();
        while fixture.now.since(start) < Duration::from_secs(2) {
            reconnect.tick(&fixture.context(), &mut greeted);
            if fixture.now == start {
                assert_eq!(greeted.len(), 10);
            }
            fixture.pass(50);
        }
        assert!((29..=30).contains(&greeted.len()), "{}", greeted.len());
    }

    #[test]
    fn who_is_found_is_greeted_no_more() {
        let fixture = Fixture::new(2);
        let (mut reconnect, mut out) = (Reconnect::new(fixture.now), Effects::new());
        reconnect.miss(fixture.now, fixture.id(1), address(1));
        reconnect.found(address(1));
        reconnect.tick(&fixture.context(), &mut out);
        assert_eq!((out, reconnect.due(), reconnect.len()), (Effects::new(), None, 0));
    }

    #[test]
    fn who_knows_nobody_says_hello_to_where_strays_come_from_at_most_four_at_once() {
        let (alone, among_others) = (Fixture::new(1), Fixture::new(2));
        let (mut reconnect, mut out) = (Reconnect::new(alone.now), Effects::new());
        reconnect.stray(&among_others.context(), address(1), &mut out);
        assert_eq!(out, []);
        reconnect.stray(&alone.context(), address(1), &mut out);
        reconnect.stray(&alone.context(), ([10, 0, 0, 2], 1289).into(), &mut out);
        assert_eq!(out, [Effect::Hello(address(1)), Effect::Hello(address(2))]);
        (3..9).for_each(|host| reconnect.stray(&alone.context(), address(host), &mut out));
        assert_eq!(out.len(), STRAY_BURST as usize);
    }
}
