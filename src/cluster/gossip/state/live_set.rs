//! Caches which hosts are live, so that gossip need not scan the host table for every message. The node refreshes the
//! cache periodically and after changes. A refresh also finds the state changes to log, and the expired hosts to
//! remove.

use std::time::Duration;

use crate::model::{HostMetadata, HostState, NodeId, StateCounts, Timestamp};

use super::expiry::ExpiryThresholds;
use super::groups;
use super::roster::{Host, Roster};
use crate::cluster::gossip::Event;

/// Hosts age without any input, so the set refreshes five times per median report interval, clamped to this range.
const REFRESHES_PER_INTERVAL: u32 = 5;
const REFRESH_INTERVAL_MIN: Duration = Duration::from_millis(500);
const REFRESH_INTERVAL_MAX: Duration = Duration::from_secs(5);

/// Minimum time between refreshes, which coalesces bursts of changes.
const REFRESH_DEBOUNCE: Duration = Duration::from_millis(20);

/// A suspect is logged only after this delay. In a partial partition many suspicions are refuted within a second.
const SUSPICION_LOG_DELAY: Duration = Duration::from_millis(1_500);

/// The result of the latest refresh.
#[derive(Clone, Debug)]
pub(crate) struct LiveSet {
    /// Verified fresh, late and suspect hosts, including the local one, in ring order.
    pub live_ids: Vec<NodeId>,
    /// `live_ids` without suspect and unreachable hosts. Failure detection chooses its peers from these.
    pub responsive_ids: Vec<NodeId>,
    /// How many leading bits of a host's id select its broadcast group.
    pub prefix_bits: u8,
    /// The median interval of the live hosts.
    pub median_interval: Duration,
    /// Counts of verified hosts by state.
    pub counts: StateCounts,
    /// Per-host state for change detection, sorted by id.
    tracked_states: Vec<(NodeId, TrackedState)>,
    refreshed_at: Timestamp,
    earliest_refresh_time: Timestamp,
    deadline: Timestamp,
}

/// A host's state at the last refresh.
#[derive(Clone, Copy, Debug, Default)]
struct TrackedState {
    /// Whether it is suspect, dead or has left. `None` until that has been reported.
    is_absent: Option<bool>,
    /// The last logged state.
    logged_state: Option<HostState>,
}

/// Changes since the previous refresh.
#[derive(Clone, Debug, Default)]
pub(crate) struct MembershipChanges {
    /// Expired hosts to remove from the table.
    pub expired_hosts: Vec<NodeId>,
    pub events: Vec<Event>,
    /// Hosts that became absent (true), or appeared or returned (false).
    pub absence_changes: Vec<(NodeId, bool)>,
}

impl LiveSet {
    pub fn new(now: Timestamp, interval: Duration) -> Self {
        Self {
            live_ids: Vec::new(),
            responsive_ids: Vec::new(),
            prefix_bits: groups::DIRECT_MODE_PREFIX_BITS,
            median_interval: interval,
            counts: StateCounts::default(),
            tracked_states: Vec::new(),
            refreshed_at: now.before(REFRESH_DEBOUNCE),
            earliest_refresh_time: now,
            deadline: now,
        }
    }

    /// Schedules a refresh after a membership change.
    pub fn invalidate(&mut self) {
        self.deadline = self.deadline.min(self.refreshed_at.after(REFRESH_DEBOUNCE));
    }

    /// From this time, a refresh is made if the node is awake anyway.
    pub fn earliest_refresh_time(&self) -> Timestamp {
        self.earliest_refresh_time.min(self.deadline)
    }

    /// When the node must wake up for a refresh.
    pub fn deadline(&self) -> Timestamp {
        self.deadline
    }

    pub fn expiry_thresholds(&self, host: &Host) -> ExpiryThresholds {
        ExpiryThresholds { interval: host.interval().max(self.median_interval) }
    }

    /// The state of `host`. The local host is always fresh.
    pub fn state_of(&self, now: Timestamp, host: &Host, is_local: bool) -> HostState {
        if is_local { HostState::Fresh } else { host.state(now, self.expiry_thresholds(host)) }
    }

    pub fn is_live(&self, id: NodeId) -> bool {
        self.live_ids.binary_search(&id).is_ok()
    }

    /// Computes the next live set. A node that hears no peer (`is_isolated`) expires no hosts.
    pub fn compute_next_live_set(
        &self,
        now: Timestamp,
        local_id: NodeId,
        roster: &Roster,
        is_isolated: bool,
        is_unreachable: impl Fn(NodeId) -> bool,
    ) -> (Self, MembershipChanges) {
        let mut live_set = Self::new(now, self.median_interval);
        let mut changes = MembershipChanges::default();
        let mut previous = self.tracked_states.iter().peekable();
        let mut intervals = Vec::with_capacity(self.live_ids.len());
        let mut earliest_grace_deadline = Timestamp::from_micros(i64::MAX);

        for (id, host) in roster.iter() {
            if id != local_id && host.expires_at(self.expiry_thresholds(host)) < now && !is_isolated {
                changes.expired_hosts.push(id);
                continue;
            }

            // Find the host's state at the previous refresh. Both lists are sorted by id, so one pass suffices.
            while previous.next_if(|(other, _)| *other < id).is_some() {}
            let tracked_state = previous.next_if(|(other, _)| *other == id).map(|(_, tracked_state)| *tracked_state);
            let verified_metadata = if host.is_verified() { host.metadata.as_ref() } else { None };
            let Some(metadata) = verified_metadata else {
                // A restarted host is briefly unverified. Keep its last logged state, so that it is not logged as
                // joining again.
                live_set.tracked_states.extend(tracked_state.map(|tracked_state| (id, tracked_state)));
                continue;
            };

            let mut tracked_state = tracked_state.unwrap_or_default();
            let state = self.state_of(now, host, id == local_id);
            *counter_for_state(&mut live_set.counts, state) += 1;

            // A host that is accused of having crashed has a grace period to refute that. It then becomes suspect, and
            // is logged `SUSPICION_LOG_DELAY` later. Schedule a refresh for whichever of these times comes next.
            let grace_deadlines =
                host.suspicion_grace_end().into_iter().flat_map(|end| [end, end.after(SUSPICION_LOG_DELAY)]);
            let next_grace_deadline = grace_deadlines.filter(|end| *end > now).min();
            if let Some(deadline) = next_grace_deadline {
                earliest_grace_deadline = earliest_grace_deadline.min(deadline);
            }

            // Log each change of state, but a suspect only once `SUSPICION_LOG_DELAY` has passed too.
            if tracked_state.logged_state != Some(state)
                && !(state == HostState::Suspect && next_grace_deadline.is_some())
            {
                let suspecting_host = host.suspicion.as_ref().map(|stored| stored.record.by);
                let logged_state = tracked_state.logged_state.replace(state);
                if id != local_id {
                    changes.events.extend(transition_event(&metadata.record, logged_state, state, suspecting_host));
                }
            }

            let is_absent = matches!(state, HostState::Suspect | HostState::Left | HostState::Dead);
            if tracked_state.is_absent != Some(is_absent) && id != local_id {
                tracked_state.is_absent = Some(is_absent);
                changes.absence_changes.push((id, is_absent));
            }
            live_set.tracked_states.push((id, tracked_state));

            if matches!(state, HostState::Fresh | HostState::Late | HostState::Suspect) {
                live_set.live_ids.push(id);
                if state != HostState::Suspect && !is_unreachable(id) {
                    live_set.responsive_ids.push(id);
                }
                intervals.push(host.interval());
            }
        }

        if !intervals.is_empty() {
            let middle = intervals.len() / 2;
            live_set.median_interval = *intervals.select_nth_unstable(middle).1;
        }

        let is_unchanged = live_set.live_ids == self.live_ids;
        live_set.prefix_bits =
            if is_unchanged { self.prefix_bits } else { groups::choose_prefix_bits(&live_set.live_ids) };

        let refresh_interval =
            (live_set.median_interval / REFRESHES_PER_INTERVAL).clamp(REFRESH_INTERVAL_MIN, REFRESH_INTERVAL_MAX);
        live_set.refreshed_at = now;
        live_set.earliest_refresh_time = now.after(refresh_interval);
        live_set.deadline = now.after(refresh_interval + refresh_interval / 2).min(earliest_grace_deadline);
        (live_set, changes)
    }
}

fn counter_for_state(counts: &mut StateCounts, state: HostState) -> &mut u32 {
    match state {
        HostState::Fresh => &mut counts.fresh,
        HostState::Late => &mut counts.late,
        HostState::Suspect => &mut counts.suspect,
        HostState::Left => &mut counts.left,
        HostState::Dead => &mut counts.dead,
    }
}

fn transition_event(
    metadata: &HostMetadata,
    logged_state: Option<HostState>,
    state: HostState,
    suspecting_host: Option<NodeId>,
) -> Option<Event> {
    let name = metadata.name.clone();
    let address = metadata.endpoint.socket();
    let was_live = matches!(logged_state, Some(HostState::Fresh | HostState::Late | HostState::Suspect));

    match state {
        HostState::Fresh | HostState::Late if logged_state == Some(HostState::Suspect) => {
            Some(Event::Recovered { name, address })
        }
        HostState::Fresh | HostState::Late if was_live => None,
        HostState::Fresh | HostState::Late => Some(Event::Joined { name, address }),
        HostState::Suspect => {
            suspecting_host.map(|suspecting_host| Event::Suspected { name, address, accuser: suspecting_host })
        }
        HostState::Left if was_live => Some(Event::Left { name, address }),
        HostState::Dead if was_live => Some(Event::Lost { name, address }),
        HostState::Left | HostState::Dead => None,
    }
}
