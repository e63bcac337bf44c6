//! Applies membership changes: refreshes the live set and removes hosts.

use super::Node;
use crate::cluster::gossip::Output;
use crate::cluster::gossip::state::roster::Host;
use crate::model::{NodeId, Timestamp};

impl Node {
    /// Refreshes the live set if that is due.
    pub(super) fn refresh_if_due(&mut self, now: Timestamp) {
        if self.live_set.ready() <= now {
            self.refresh_live_set(now);
        }
    }

    /// Refreshes the live set immediately, as needed before a one-time broadcast such as a departure.
    pub(super) fn refresh_live_set(&mut self, now: Timestamp) {
        let (is_isolated, is_unreachable) = (self.parts.join.is_isolated(), |id| self.parts.reach.is_lost(id));
        let (live_set, changes) =
            self.live_set.refreshed(now, self.id(), &self.roster, &self.settings, is_isolated, is_unreachable);
        let before = std::mem::replace(&mut self.live_set, live_set);
        for id in changes.forgotten {
            self.forget(id);
        }
        self.out.extend(changes.events.into_iter().map(Output::Event));
        for (id, is_missed) in changes.missed {
            let Some(address) = self.roster.socket_of(id) else { continue };
            // Retry absent hosts until they return.
            if is_missed {
                self.parts.reconnect.miss(now, id, address);
            } else {
                self.parts.reconnect.found(address);
            }
        }
        if before.living != self.live_set.living {
            self.parts.reach.retain(|id| self.roster.get(id).is_some());
        }
        if before.ring != self.live_set.ring {
            self.run(now, |parts, cx, out| parts.detector.follow_ring(cx, out));
        }
    }

    pub(super) fn forget(&mut self, id: NodeId) {
        if self.remove(id).is_some_and(|host| host.card.is_some()) {
            self.out.push(Output::Dismiss(id));
        }
    }

    /// Removes `id` from the table and the components.
    pub(super) fn remove(&mut self, id: NodeId) -> Option<Host> {
        self.parts.first_hops.forget(id);
        self.parts.repair.forget(id);
        self.parts.sync.forget(id);
        self.parts.corroboration.forget(id);
        self.parts.verifier.forget(id);
        self.roster.remove(id)
    }

    /// Removes the hosts that `valid_ips` no longer allows.
    pub(super) fn drop_invalid(&mut self) {
        let outside = |address| !self.settings.valid.accepts(address);
        let gone: Vec<NodeId> = self
            .roster
            .iter()
            .filter(|(id, _)| *id != self.parts.own.id())
            .filter(|(_, host)| host.card.as_ref().is_some_and(|held| outside(held.record.endpoint.address)))
            .map(|(id, _)| id)
            .collect();
        for id in gone {
            self.forget(id);
        }
        self.live_set.invalidate();
    }
}
