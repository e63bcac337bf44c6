//! Remembers which datagrams each peer has sent, so that the session layer can reject replays. It also holds the peers'
//! addresses, keys and rate limits.
//!
//! A *session* identifies one run of a peer's daemon, and its *window* records which datagram counters have been seen.
//! A *member* is a peer whose metadata advertises a session.
//!
//! The windows of members' sessions are always kept. Other sessions share a bounded table, and an evicted one leaves
//! its highest counter behind. Its replays are therefore still rejected, while its new datagrams are accepted.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::num::NonZeroUsize;
use std::time::Duration;

use lru::LruCache;

use super::keyring::KEYS_MAX;
use super::pairs::PairwiseKeyState;
use super::window::{REPLAY_WINDOW_SIZE, ReplayWindow};
use crate::cluster::rate_limit::{Rate, TokenBucket};
use crate::model::{IdMap, Member, NodeId, SessionId, Timestamp};
use crate::wire::limits::HOSTS_MAX;

/// Maximum non-member sessions with a replay window, enough for a mass join. The most recently heard are kept.
pub(super) const NON_MEMBER_SESSIONS_MAX: NonZeroUsize = NonZeroUsize::new(1_024).expect("it is not zero");

/// Maximum sessions for which only the highest counter is kept: an hour of a large lab's restarts, in 2 MiB. Beyond
/// this the host starts a new session, which invalidates all earlier datagrams.
pub(super) const EVICTED_SESSIONS_MAX: usize = 65_536;

/// How long a member's previous session stays valid: two default report intervals. Datagrams in flight need only
/// milliseconds. But if forged metadata has replaced the session, the real host still uses it, and needs time to
/// correct the record.
const PREVIOUS_SESSION_GRACE: Duration = Duration::from_secs(40);

/// Maximum members considered for one session. A cloned machine makes two.
const MEMBERS_PER_SESSION_MAX: usize = 8;

/// The datagram rate limit per member. A relay in the largest network, or a full table transfer, needs a tenth of it.
const MEMBER_DATAGRAM_RATE: Rate = Rate { burst: 512, refill_interval: Duration::from_micros(3_906) };

/// The rate limit for hellos to a member whose address has not responded in its current session. Responses can be lost,
/// but metadata may also name a victim's address.
const HELLO_RATE: Rate = Rate { burst: 4, refill_interval: Duration::from_secs(5) };

/// Maximum sessions whose rejected counters are tracked. An attack on more at once cannot be countered anyway.
const REJECTED_SESSIONS_MAX: NonZeroUsize = NonZeroUsize::new(1_024).expect("it is not zero");

/// The network may duplicate a datagram, which causes one rejection. This many in a row are taken for replays.
const CONSECUTIVE_DUPLICATES_MAX: u32 = 2;

/// Minimum time between notices to a session's owner.
const REPLAY_NOTICE_INTERVAL: Duration = Duration::from_secs(1);

/// The counters of one session that were rejected since the last accepted one.
#[derive(Clone, Copy, Debug, Default)]
struct ReplayRejectionState {
    consecutive_rejections: u32,
    notified_at: Option<Timestamp>,
}

#[derive(Clone, Debug)]
pub(super) struct SenderTable {
    members: IdMap<Peer>,
    advertised_sessions: BTreeSet<(SessionId, NodeId)>,
    member_replay_windows: BTreeMap<SessionId, ReplayWindow>,
    non_member_replay_windows: LruCache<SessionId, ReplayWindow>,
    /// The highest counter of each session evicted from `non_member_replay_windows`.
    evicted_session_counters: BTreeMap<SessionId, u32>,
    /// Whether `evicted_session_counters` has filled up. An unknown session may then be a forgotten one, so it is
    /// rejected until this host starts a new session.
    is_session_table_full: bool,
    replay_rejections: LruCache<SessionId, ReplayRejectionState>,
}

/// A member.
#[derive(Clone, Copy, Debug)]
pub(super) struct Peer {
    pub address: SocketAddr,
    pub session: SessionId,
    previous: Option<PreviousSession>,
    key_ids: [u8; KEYS_MAX],
    key_id_count: u8,
    /// The pairwise secret of its current session.
    pub pairwise_key: Option<PairwiseKeyState>,
    datagram_rate_limit: TokenBucket,
    /// Whether its address answered our hello in its session.
    pub is_verified: bool,
    hello_rate_limit: TokenBucket,
}

#[derive(Clone, Copy, Debug)]
struct PreviousSession {
    session: SessionId,
    until: Timestamp,
}

impl Peer {
    /// The keys that it holds, in its order of preference.
    pub fn key_ids(&self) -> &[u8] {
        &self.key_ids[..usize::from(self.key_id_count)]
    }

    fn matches_address_and_session(&self, member: &Member) -> bool {
        (self.address, self.session) == (member.address, member.session)
    }

    fn advertises_session(&self, session: SessionId) -> bool {
        self.session == session || self.previous.is_some_and(|previous| previous.session == session)
    }

    fn is_valid_session(&self, now: Timestamp, session: SessionId) -> bool {
        self.session == session
            || self.previous.is_some_and(|previous| previous.session == session && now <= previous.until)
    }
}

impl SenderTable {
    pub fn new() -> Self {
        Self {
            members: IdMap::default(),
            advertised_sessions: BTreeSet::new(),
            member_replay_windows: BTreeMap::new(),
            non_member_replay_windows: LruCache::sparse(NON_MEMBER_SESSIONS_MAX),
            evicted_session_counters: BTreeMap::new(),
            is_session_table_full: false,
            replay_rejections: LruCache::sparse(REJECTED_SESSIONS_MAX),
        }
    }

    pub fn member(&self, id: NodeId) -> Option<&Peer> {
        self.members.get(id)
    }

    /// The member that owns `session`. If several advertise it, prefers the one at this address.
    pub fn session_owner(&self, now: Timestamp, session: SessionId, address: IpAddr) -> Option<NodeId> {
        let advertised_sessions = self.members_advertising_session(session).take(MEMBERS_PER_SESSION_MAX);
        let mut owners = advertised_sessions
            .filter(|id| self.members.get(*id).is_some_and(|peer| peer.is_valid_session(now, session)));
        let first = owners.next()?;

        let advertises_sender_address = |id: &NodeId| {
            let advertised_ip = self.members.get(*id).map(|peer| peer.address.ip().to_canonical());
            advertised_ip == Some(address.to_canonical())
        };
        if advertises_sender_address(&first) {
            Some(first)
        } else {
            owners.find(advertises_sender_address).or(Some(first))
        }
    }

    /// Whether a member's rate limit allows another datagram.
    pub fn allow_datagram(&mut self, now: Timestamp, id: NodeId) -> bool {
        self.members.get_mut(id).is_some_and(|peer| peer.datagram_rate_limit.try_take(now))
    }

    /// Whether `counter` was, or may have been, seen before in `session`.
    pub fn has_seen(&self, session: SessionId, counter: u32) -> bool {
        match self.member_replay_windows.get(&session).or_else(|| self.non_member_replay_windows.peek(&session)) {
            Some(window) => window.has_seen(counter),
            None => {
                self.evicted_session_counters.get(&session).is_some_and(|highest_counter| counter <= *highest_counter)
            }
        }
    }

    /// Records an authenticated `counter` in `session`. Returns false if an unknown session cannot be distinguished
    /// from a forgotten one, in which case the datagram must be rejected.
    pub fn record_counter(&mut self, session: SessionId, counter: u32) -> bool {
        if let Some(replay_rejections) = self.replay_rejections.peek_mut(&session) {
            replay_rejections.consecutive_rejections = 0;
        }

        if let Some(window) = self.member_replay_windows.get_mut(&session) {
            window.mark_seen(counter);
        } else if let Some(window) = self.non_member_replay_windows.get_mut(&session) {
            window.mark_seen(counter);
        } else {
            let Some(mut window) = self.take_non_member_replay_window(session) else { return false };
            window.mark_seen(counter);
            self.store_non_member_window(session, window);
        }
        true
    }

    /// Records an authenticated `counter` of `session` that is repeated or too old.
    ///
    /// Returns the highest counter seen, which is sent as a *notice* to the session's owner. An owner that has not
    /// reached that counter learns that another host is using its session. Returns `None` if the network may have
    /// duplicated the datagram, or if the owner was just notified.
    pub fn record_rejected_counter(&mut self, now: Timestamp, session: SessionId, counter: u32) -> Option<u32> {
        let window = self.member_replay_windows.get(&session).or_else(|| self.non_member_replay_windows.peek(&session));
        let highest_counter = window
            .map_or_else(|| self.evicted_session_counters.get(&session).copied(), ReplayWindow::highest_counter)?;

        let replay_rejections = self.replay_rejections.get_or_insert_mut(session, ReplayRejectionState::default);
        replay_rejections.consecutive_rejections += 1;

        // Assume that the network duplicated the datagram if its counter is still within the window, and this is the
        // first rejection since an accepted datagram.
        let is_duplicate = u64::from(counter) + REPLAY_WINDOW_SIZE > u64::from(highest_counter)
            && replay_rejections.consecutive_rejections < CONSECUTIVE_DUPLICATES_MAX;
        if is_duplicate
            || replay_rejections.notified_at.is_some_and(|notified_at| now.since(notified_at) < REPLAY_NOTICE_INTERVAL)
        {
            return None;
        }

        replay_rejections.notified_at = Some(now);
        Some(highest_counter)
    }

    /// Whether a hello may be sent to an unverified member.
    pub fn allow_hello(&mut self, now: Timestamp, id: NodeId) -> bool {
        self.members.get_mut(id).is_some_and(|peer| peer.hello_rate_limit.try_take(now))
    }

    /// Records that `address` answered our hello in `session`. Returns the members that this verifies.
    pub fn mark_verified(&mut self, address: SocketAddr, session: SessionId) -> Vec<NodeId> {
        let session_member_ids: Vec<NodeId> =
            self.members_advertising_session(session).take(MEMBERS_PER_SESSION_MAX).collect();
        let mut verify_if_matching = |id: &NodeId| {
            let peer = self.members.get_mut(*id).filter(|peer| (peer.address, peer.session) == (address, session));
            peer.map(|peer| peer.is_verified = true).is_some()
        };
        session_member_ids.into_iter().filter(|id| verify_if_matching(id)).collect()
    }

    /// Adds or updates `member`. `is_verified` means that its address has answered our hello.
    pub fn add_member(&mut self, now: Timestamp, member: &Member, is_verified: bool) {
        let existing = self.members.get(member.id).copied();
        if existing.is_none() && self.members.len() >= HOSTS_MAX {
            return;
        }

        let mut key_ids = [0; KEYS_MAX];
        let key_id_count = member.key_ids.len().min(KEYS_MAX);
        key_ids[..key_id_count].copy_from_slice(&member.key_ids[..key_id_count]);

        let previous = match existing {
            Some(peer) if peer.session != member.session => {
                Some(PreviousSession { session: peer.session, until: now.after(PREVIOUS_SESSION_GRACE) })
            }
            Some(peer) => peer.previous,
            None => None,
        };

        let peer = Peer {
            address: member.address,
            session: member.session,
            previous,
            key_ids,
            key_id_count: u8::try_from(key_id_count).unwrap_or_default(),
            pairwise_key: existing
                .filter(|peer| peer.session == member.session)
                .and_then(|peer| peer.pairwise_key)
                .or(member.key.map(PairwiseKeyState::Pending)),
            datagram_rate_limit: existing
                .map_or_else(|| TokenBucket::with_rate(now, MEMBER_DATAGRAM_RATE), |peer| peer.datagram_rate_limit),
            is_verified: is_verified
                || existing.is_some_and(|peer| peer.is_verified && peer.matches_address_and_session(member)),
            hello_rate_limit: existing
                .map_or_else(|| TokenBucket::with_rate(now, HELLO_RATE), |peer| peer.hello_rate_limit),
        };
        self.members.insert(member.id, peer);
        self.add_advertised_session(member.session, member.id);

        let expired_session = existing.and_then(|peer| peer.previous).map(|previous| previous.session);
        if let Some(session) = expired_session.filter(|session| !peer.advertises_session(*session)) {
            self.remove_advertised_session(session, member.id);
        }
    }

    pub fn remove_member(&mut self, id: NodeId) {
        if let Some(peer) = self.members.remove(id) {
            for session in peer.previous.map(|previous| previous.session).into_iter().chain([peer.session]) {
                self.remove_advertised_session(session, id);
            }
        }
    }

    /// Clears the windows, and the members' secrets and verification, after this host starts a new session. No earlier
    /// datagram can be decrypted in it.
    pub fn clear_replay_windows(&mut self) {
        for peer in self.members.values_mut() {
            // Members do not know the new session's key yet, so a handshake comes first.
            peer.pairwise_key = None;
            peer.is_verified = false;
        }

        self.member_replay_windows =
            self.advertised_sessions.iter().map(|(session, _)| (*session, ReplayWindow::EMPTY)).collect();
        self.non_member_replay_windows.clear();
        self.replay_rejections.clear();
        self.evicted_session_counters.clear();
        self.is_session_table_full = false;
    }

    pub fn is_session_table_full(&self) -> bool {
        self.is_session_table_full
    }

    /// The previous session and key of `member`, if they have changed.
    pub fn previous_pairwise_key(&self, member: &Member) -> Option<(SessionId, PairwiseKeyState)> {
        let peer = self.members.get(member.id).filter(|peer| peer.session != member.session)?;
        Some((peer.session, peer.pairwise_key?))
    }

    /// The pairwise secret of `session`, if it belongs to a member.
    pub fn pairwise_key_mut(&mut self, session: SessionId) -> Option<&mut PairwiseKeyState> {
        let id = self
            .members_advertising_session(session)
            .find(|id| self.members.get(*id).is_some_and(|peer| peer.session == session))?;
        self.members.get_mut(id)?.pairwise_key.as_mut()
    }

    fn members_advertising_session(&self, session: SessionId) -> impl Iterator<Item = NodeId> {
        let first = NodeId::from_bytes([0; 6]);
        let last = NodeId::from_bytes([u8::MAX; 6]);
        self.advertised_sessions.range((session, first)..=(session, last)).map(|(_, id)| *id)
    }

    fn add_advertised_session(&mut self, session: SessionId, id: NodeId) {
        self.advertised_sessions.insert((session, id));
        if !self.member_replay_windows.contains_key(&session)
            && let Some(window) = self.take_non_member_replay_window(session)
        {
            self.member_replay_windows.insert(session, window);
        }
    }

    /// Removes and returns the window of a non-member's session. An unknown session gets an empty window, or `None` if
    /// `is_session_table_full`.
    fn take_non_member_replay_window(&mut self, session: SessionId) -> Option<ReplayWindow> {
        let existing_replay_window = self
            .non_member_replay_windows
            .pop(&session)
            .or_else(|| self.evicted_session_counters.remove(&session).map(ReplayWindow::from_highest_counter));
        existing_replay_window.or_else(|| (!self.is_session_table_full).then_some(ReplayWindow::EMPTY))
    }

    fn remove_advertised_session(&mut self, session: SessionId, id: NodeId) {
        self.advertised_sessions.remove(&(session, id));
        if self.members_advertising_session(session).next().is_none()
            && let Some(window) = self.member_replay_windows.remove(&session)
        {
            self.store_non_member_window(session, window);
        }
    }

    fn store_non_member_window(&mut self, session: SessionId, window: ReplayWindow) {
        if window.highest_counter().is_none() {
            return;
        }

        // `push` also returns an entry that it has merely replaced.
        let evicted = self.non_member_replay_windows.push(session, window).filter(|(other, _)| *other != session);
        let Some((session, window)) = evicted else { return };
        let Some(highest_counter) = window.highest_counter() else { return };

        if self.evicted_session_counters.len() < EVICTED_SESSIONS_MAX {
            self.evicted_session_counters.insert(session, highest_counter);
        }
        self.is_session_table_full |= self.evicted_session_counters.len() >= EVICTED_SESSIONS_MAX;
    }

    /// The usage of each table. Exactly the members' sessions must be advertised.
    #[cfg(test)]
    pub fn table_sizes(&self) -> [usize; 5] {
        let peer_sessions =
            |peer: &Peer| peer.previous.map(|previous| previous.session).into_iter().chain([peer.session]);
        let expected_sessions =
            self.members.iter().flat_map(|(id, peer)| peer_sessions(peer).map(move |session| (session, id)));
        assert_eq!(self.advertised_sessions, expected_sessions.collect());
        assert!(
            self.member_replay_windows
                .keys()
                .all(|session| self.members_advertising_session(*session).next().is_some())
        );
        [
            self.members.len(),
            self.advertised_sessions.len(),
            self.member_replay_windows.len(),
            self.non_member_replay_windows.len(),
            self.evicted_session_counters.len(),
        ]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn full_table_retires_no_more_sessions() {
        let mut senders = SenderTable::new();
        let mut sessions = (1..).map(SessionId::from_entropy);
        senders.evicted_session_counters =
            sessions.by_ref().take(EVICTED_SESSIONS_MAX).map(|session| (session, 0)).collect();

        // Members that leave still hand over their windows.
        for session in sessions.take(NON_MEMBER_SESSIONS_MAX.get() + 1) {
            senders.store_non_member_window(session, ReplayWindow::from_highest_counter(0));
        }
        assert_eq!(senders.evicted_session_counters.len(), EVICTED_SESSIONS_MAX);
    }
}
