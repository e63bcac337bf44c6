//! The replay windows of all known sender sessions.
//!
//! Each session has one window, which is kept while a member uses that session. Other sessions share a bounded table,
//! and their highest counter is retained on eviction. A replay is therefore rejected for as long as the local session
//! lasts, while a host that returns after a long absence is still accepted.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use super::budget::{Rate, TokenBucket};
use super::keyring::KEYS_MAX;
use super::lru::Recent;
use super::pairs::PairKey;
use super::window::{ReplayWindow, WINDOW};
use crate::model::{IdMap, Member, NodeId, SessionId, Timestamp};
use crate::wire::limits::HOSTS_MAX;

/// Maximum non-member sessions with a replay window, enough for a mass join. The most recently heard are kept.
pub(super) const STRANGERS_MAX: usize = 1_024;

/// Maximum sessions for which only the highest counter is kept: an hour of a large lab's restarts, in 2 MiB. Beyond
/// this the host starts a new session, which invalidates all earlier datagrams.
pub(super) const ASIDE_MAX: usize = 65_536;

/// How long a member's previous session stays valid: 2 T at the default interval. Datagrams in flight need only
/// milliseconds, but the victim of a forged card needs time to respond.
const FORMER_SPAN: Duration = Duration::from_secs(40);

/// Maximum members considered for one session. A cloned machine makes two.
const CLAIMS_ASKED: usize = 8;

/// The datagram rate limit per member. A relay in the largest network, or a full table transfer, needs a tenth of it.
const MEMBER: Rate = Rate { burst: 512, pause: Duration::from_micros(3_906) };

/// The rate limit for hellos to a member whose address has not responded in its current session. Responses can be lost,
/// but a card may also name a victim's address.
const GREETINGS: Rate = Rate { burst: 4, pause: Duration::from_secs(5) };

/// Maximum sessions whose rejected counters are tracked. An attack on more at once cannot be countered anyway.
const REFUSED_MAX: usize = 1_024;

/// This many consecutive repeated counters cannot be network duplicates, each of which follows an accepted original.
const COPIES_MAX: u32 = 2;

/// Minimum time between notices to a session's owner.
const TOLD_PAUSE: Duration = Duration::from_secs(1);

/// The counters of one session that were rejected since the last accepted one.
#[derive(Clone, Copy, Debug, Default)]
struct Refused {
    in_a_row: u32,
    told: Option<Timestamp>,
}

/// All senders.
#[derive(Clone, Debug)]
pub(super) struct Senders {
    members: IdMap<Peer>,
    /// The members that claim each session.
    claims: BTreeSet<(SessionId, NodeId)>,
    /// The windows of claimed sessions.
    claimed: BTreeMap<SessionId, ReplayWindow>,
    /// The windows of other sessions.
    strangers: Recent<SessionId, ReplayWindow>,
    /// The highest counter of each session evicted from `strangers`.
    aside: BTreeMap<SessionId, u32>,
    /// Whether `aside` has overflowed, so that an unknown session may have been heard before.
    is_full: bool,
    refused: Recent<SessionId, Refused>,
}

/// A member.
#[derive(Clone, Copy, Debug)]
pub(super) struct Peer {
    pub address: SocketAddr,
    pub session: SessionId,
    former: Option<Former>,
    key_ids: [u8; KEYS_MAX],
    keys: u8,
    /// The pairwise secret of its current session.
    pub pairing: Option<PairKey>,
    budget: TokenBucket,
    /// Whether its address answered our hello in its session.
    pub is_proven: bool,
    greetings: TokenBucket,
}

/// A member's previous session.
#[derive(Clone, Copy, Debug)]
struct Former {
    session: SessionId,
    until: Timestamp,
}

impl Peer {
    /// The keys that it holds, in its order of preference.
    pub fn key_ids(&self) -> &[u8] {
        &self.key_ids[..usize::from(self.keys)]
    }

    fn is_where(&self, member: &Member) -> bool {
        (self.address, self.session) == (member.address, member.session)
    }

    fn claims(&self, session: SessionId) -> bool {
        self.session == session || self.former.is_some_and(|former| former.session == session)
    }

    fn speaks_in(&self, now: Timestamp, session: SessionId) -> bool {
        self.session == session || self.former.is_some_and(|former| former.session == session && now <= former.until)
    }
}

impl Senders {
    pub fn new() -> Self {
        Self {
            members: IdMap::default(),
            claims: BTreeSet::new(),
            claimed: BTreeMap::new(),
            strangers: Recent::new(STRANGERS_MAX),
            aside: BTreeMap::new(),
            is_full: false,
            refused: Recent::new(REFUSED_MAX),
        }
    }

    pub fn member(&self, id: NodeId) -> Option<&Peer> {
        self.members.get(id)
    }

    /// The member that owns `session`. If several claim it, the one at this address.
    pub fn owner(&self, now: Timestamp, session: SessionId, address: IpAddr) -> Option<NodeId> {
        let claims = self.claims_on(session).take(CLAIMS_ASKED);
        let mut owners = claims.filter(|id| self.members.get(*id).is_some_and(|peer| peer.speaks_in(now, session)));
        let first = owners.next()?;
        let lives_there = |id: &NodeId| {
            let address_on_card = self.members.get(*id).map(|peer| peer.address.ip().to_canonical());
            address_on_card == Some(address.to_canonical())
        };
        if lives_there(&first) { Some(first) } else { owners.find(lives_there).or(Some(first)) }
    }

    /// Whether a member's rate limit allows another datagram.
    pub fn take_budget(&mut self, now: Timestamp, id: NodeId) -> bool {
        self.members.get_mut(id).is_some_and(|peer| peer.budget.take(now, MEMBER))
    }

    /// Whether `counter` was, or may have been, seen before in `session`.
    pub fn has_seen(&self, session: SessionId, counter: u32) -> bool {
        match self.claimed.get(&session).or_else(|| self.strangers.get(session)) {
            Some(window) => window.has_seen(counter),
            None => self.aside.get(&session).is_some_and(|highest| counter <= *highest),
        }
    }

    /// Records an authenticated `counter` in `session`. Returns false if an unknown session cannot be distinguished
    /// from a forgotten one, in which case the datagram must be rejected.
    pub fn mark(&mut self, session: SessionId, counter: u32) -> bool {
        self.refused.get_mut(session).into_iter().for_each(|refused| refused.in_a_row = 0);
        if let Some(window) = self.claimed.get_mut(&session) {
            window.mark(counter);
        } else if let Some(window) = self.strangers.touch(session) {
            window.mark(counter);
        } else {
            let Some(mut window) = self.unclaimed_window(session) else { return false };
            window.mark(counter);
            self.keep_stranger(session, window);
        }
        true
    }

    /// Records an authenticated `counter` of `session` that is repeated or too old. If that cannot be a network
    /// duplicate and the owner was not just notified, returns the highest counter seen, for the owner to compare with
    /// its own.
    pub fn refuse(&mut self, now: Timestamp, session: SessionId, counter: u32) -> Option<u32> {
        let window = self.claimed.get(&session).or_else(|| self.strangers.get(session));
        let highest = window.map_or_else(|| self.aside.get(&session).copied(), ReplayWindow::highest)?;
        if self.refused.touch(session).is_none() {
            self.refused.insert(session, Refused::default());
        }
        let refused = self.refused.get_mut(session)?;
        refused.in_a_row += 1;
        let is_copy = u64::from(counter) + WINDOW > u64::from(highest) && refused.in_a_row < COPIES_MAX;
        if is_copy || refused.told.is_some_and(|told| now.since(told) < TOLD_PAUSE) {
            return None;
        }
        refused.told = Some(now);
        Some(highest)
    }

    /// Whether a hello may be sent to an unverified member.
    pub fn may_greet(&mut self, now: Timestamp, id: NodeId) -> bool {
        self.members.get_mut(id).is_some_and(|peer| peer.greetings.take(now, GREETINGS))
    }

    /// Records that `address` answered our hello in `session`. Returns the members that this verifies.
    pub fn prove(&mut self, address: SocketAddr, session: SessionId) -> Vec<NodeId> {
        let there: Vec<NodeId> = self.claims_on(session).take(CLAIMS_ASKED).collect();
        let mut is_there = |id: &NodeId| {
            let peer = self.members.get_mut(*id).filter(|peer| (peer.address, peer.session) == (address, session));
            peer.map(|peer| peer.is_proven = true).is_some()
        };
        there.into_iter().filter(|id| is_there(id)).collect()
    }

    /// Adds or updates `member`. `is_proven` means that its address has answered our hello.
    pub fn admit(&mut self, now: Timestamp, member: &Member, is_proven: bool) {
        let before = self.members.get(member.id).copied();
        if before.is_none() && self.members.len() >= HOSTS_MAX {
            return;
        }
        let mut key_ids = [0; KEYS_MAX];
        let keys = member.key_ids.len().min(KEYS_MAX);
        key_ids[..keys].copy_from_slice(&member.key_ids[..keys]);
        let former = match before {
            Some(peer) if peer.session != member.session => {
                Some(Former { session: peer.session, until: now.after(FORMER_SPAN) })
            }
            Some(peer) => peer.former,
            None => None,
        };
        let peer = Peer {
            address: member.address,
            session: member.session,
            former,
            key_ids,
            keys: u8::try_from(keys).unwrap_or_default(),
            pairing: before
                .filter(|peer| peer.session == member.session)
                .and_then(|peer| peer.pairing)
                .or(member.key.map(PairKey::Met)),
            budget: before.map_or_else(|| TokenBucket::full(now, MEMBER), |peer| peer.budget),
            is_proven: is_proven || before.is_some_and(|peer| peer.is_proven && peer.is_where(member)),
            greetings: before.map_or_else(|| TokenBucket::full(now, GREETINGS), |peer| peer.greetings),
        };
        self.members.insert(member.id, peer);
        self.claim(member.session, member.id);
        let forgotten = before.and_then(|peer| peer.former).map(|former| former.session);
        if let Some(session) = forgotten.filter(|session| !peer.claims(*session)) {
            self.release(session, member.id);
        }
    }

    /// Removes a member.
    pub fn dismiss(&mut self, id: NodeId) {
        if let Some(peer) = self.members.remove(id) {
            for session in peer.former.map(|former| former.session).into_iter().chain([peer.session]) {
                self.release(session, id);
            }
        }
    }

    /// Clears the windows after this host starts a new session, in which no earlier datagram can be decrypted.
    pub fn forget_heard(&mut self) {
        for peer in self.members.values_mut() {
            // Members do not know the new session's key yet, so a handshake comes first.
            (peer.pairing, peer.is_proven) = (None, false);
        }
        self.claimed = self.claims.iter().map(|(session, _)| (*session, ReplayWindow::EMPTY)).collect();
        self.strangers.clear();
        self.refused.clear();
        self.aside.clear();
        self.is_full = false;
    }

    /// Whether no further unknown session can be accepted.
    pub fn is_full(&self) -> bool {
        self.is_full
    }

    /// The previous session and key of `member`, if they have changed.
    pub fn pairing_before(&self, member: &Member) -> Option<(SessionId, PairKey)> {
        let peer = self.members.get(member.id).filter(|peer| peer.session != member.session)?;
        Some((peer.session, peer.pairing?))
    }

    /// The pairwise secret of `session`, if it belongs to a member.
    pub fn pairing(&mut self, session: SessionId) -> Option<&mut PairKey> {
        let id =
            self.claims_on(session).find(|id| self.members.get(*id).is_some_and(|peer| peer.session == session))?;
        self.members.get_mut(id)?.pairing.as_mut()
    }

    fn claims_on(&self, session: SessionId) -> impl Iterator<Item = NodeId> {
        let (first, last) = (NodeId::from_bytes([0; 6]), NodeId::from_bytes([u8::MAX; 6]));
        self.claims.range((session, first)..=(session, last)).map(|(_, id)| *id)
    }

    fn claim(&mut self, session: SessionId, id: NodeId) {
        self.claims.insert((session, id));
        if !self.claimed.contains_key(&session)
            && let Some(window) = self.unclaimed_window(session)
        {
            self.claimed.insert(session, window);
        }
    }

    /// Removes and returns the window of an unclaimed session. `None` means that its state may have been forgotten.
    fn unclaimed_window(&mut self, session: SessionId) -> Option<ReplayWindow> {
        let known = self.strangers.remove(session).or_else(|| self.aside.remove(&session).map(ReplayWindow::above));
        known.or_else(|| (!self.is_full).then_some(ReplayWindow::EMPTY))
    }

    fn release(&mut self, session: SessionId, id: NodeId) {
        self.claims.remove(&(session, id));
        if self.claims_on(session).next().is_none()
            && let Some(window) = self.claimed.remove(&session)
        {
            self.keep_stranger(session, window);
        }
    }

    fn keep_stranger(&mut self, session: SessionId, window: ReplayWindow) {
        if window.highest().is_none() {
            return;
        }
        let pushed_out = self.strangers.insert(session, window);
        let Some((session, Some(highest))) = pushed_out.map(|(session, window)| (session, window.highest())) else {
            return;
        };
        if self.aside.len() < ASIDE_MAX {
            self.aside.insert(session, highest);
        }
        // After an overflow, an entry may be missing.
        self.is_full |= self.aside.len() >= ASIDE_MAX;
    }

    /// The usage of each table. Exactly the members' sessions must be claimed.
    #[cfg(test)]
    pub fn sizes(&self) -> [usize; 5] {
        let sessions = |peer: &Peer| peer.former.map(|former| former.session).into_iter().chain([peer.session]);
        let said = self.members.iter().flat_map(|(id, peer)| sessions(peer).map(move |session| (session, id)));
        assert_eq!(self.claims, said.collect());
        assert!(self.claimed.keys().all(|session| self.claims_on(*session).next().is_some()));
        [self.members.len(), self.claims.len(), self.claimed.len(), self.strangers.len(), self.aside.len()]
    }
}
