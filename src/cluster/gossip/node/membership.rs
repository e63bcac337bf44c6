//! Applies membership changes: refreshes the *live set*, the cached list of live hosts, and removes hosts. A refresh
//! also logs state changes, and tells the components which hosts to retry and to monitor.

use super::Node;
use crate::cluster::gossip::NodeOutput;
use crate::cluster::gossip::state::roster::Host;
use crate::model::{NodeId, Timestamp};

impl Node {
    /// Refreshes the live set if that is due.
    pub(super) fn refresh_live_set_if_due(&mut self, now: Timestamp) {
        if self.live_set.earliest_refresh_time() <= now {
            self.refresh_live_set(now);
        }
    }

    /// Refreshes the live set immediately, as needed before a one-time broadcast such as a departure.
    pub(super) fn refresh_live_set(&mut self, now: Timestamp) {
        let is_isolated = self.components.discovery.is_isolated();
        let is_unreachable = |id| self.components.reachability.is_unreachable(id);
        let (live_set, changes) =
            self.live_set.compute_next_live_set(now, self.id(), &self.roster, is_isolated, is_unreachable);
        let previous = std::mem::replace(&mut self.live_set, live_set);

        for id in changes.expired_hosts {
            if self.roster.is_verified(id)
                && let Some(address) = self.roster.socket_of(id)
                && self.context(now).live_host_at(address).is_none()
            {
                self.components.reconnector.mark_expired(now, id, address);
            }
            self.remove_host_and_session(id);
        }
        self.out.extend(changes.events.into_iter().map(NodeOutput::Event));

        for (id, is_absent) in changes.absence_changes {
            let Some(address) = self.roster.socket_of(id) else { continue };
            // Retry absent hosts until they return.
            if is_absent {
                self.components.reconnector.mark_absent(now, id, address);
            } else {
                self.components.reconnector.remove_absent_host(address);
            }
        }

        if previous.live_ids != self.live_set.live_ids {
            self.components.reachability.retain_known_peers(|id| self.roster.get(id).is_some());
        }
        // Hosts monitor their neighbours among the *responsive* hosts: the live ones that are neither suspect nor
        // unreachable.
        if previous.responsive_ids != self.live_set.responsive_ids {
            self.with_components(now, |components, cx, out| {
                components.failure_detector.update_watch_assignments(cx, out)
            });
        }
    }

    /// Removes `id`, and tells the encryption layer to forget it. That layer learns of a host from its metadata, so it
    /// need not be told about a host without any.
    pub(super) fn remove_host_and_session(&mut self, id: NodeId) {
        if self.remove_host(id).is_some_and(|host| host.metadata.is_some()) {
            self.out.push(NodeOutput::RemoveMember(id));
        }
    }

    /// Removes `id` from the table and the components.
    pub(super) fn remove_host(&mut self, id: NodeId) -> Option<Host> {
        self.components.relay_selector.remove_host(id);
        self.components.report_repair.remove_host(id);
        self.components.digest_sync.remove_host(id);
        self.components.host_verifier.remove_host(id);
        self.components.record_verifier.remove_host(id);
        self.roster.remove(id)
    }

    /// Removes the hosts that `valid_ips` no longer allows.
    pub(super) fn remove_disallowed_hosts(&mut self) {
        let is_disallowed = |address| !self.settings.allowed_networks.accepts(address);
        let disallowed_ids: Vec<NodeId> = self
            .roster
            .iter()
            .filter(|(id, _)| *id != self.components.local_host.id())
            .filter(|(_, host)| {
                host.metadata.as_ref().is_some_and(|stored| is_disallowed(stored.record.endpoint.address))
            })
            .map(|(id, _)| id)
            .collect();

        for id in disallowed_ids {
            self.remove_host_and_session(id);
        }
        self.live_set.invalidate();
    }
}
