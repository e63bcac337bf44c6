//! Keeps a host's history with its name when its address changes.
//!
//! History is stored under the host's id, which is derived from its address. When a known name appears with another id,
//! its history moves there. An unknown name with a known id is a renamed host, unless the id's host had crashed and
//! more than the domain differs. It is then a new host, and the old history moves to a spare id.

use std::collections::BTreeMap;

use super::event::EventKind;
use super::{History, RecordedHostState};
use crate::model::{HostName, HostView, NodeId};

impl History {
    pub(super) fn is_stored_under(&self, id: NodeId, name: &HostName) -> bool {
        self.logs.get(&id).is_some_and(|log| log.name == *name)
    }

    /// The id under which this history stores the host that a peer or a file knows by `id` and `name`. An unknown name
    /// keeps `id`, unless it is a new host.
    pub(super) fn stored_id(&self, id: NodeId, name: &HostName) -> NodeId {
        if self.is_stored_under(id, name) {
            return id;
        }
        let namesakes = self.logs.iter().filter(|(_, log)| log.name == *name).map(|(id, _)| *id);
        match namesakes.max_by_key(|id| self.last_step_of(*id)) {
            Some(known_id) => known_id,
            None if self.replaces_crashed_host(id, name) => self.unused_id_after(id),
            None => id,
        }
    }

    /// Whether `id` holds the history of a host that is dead, and whose name differs from `name` before the domain.
    fn replaces_crashed_host(&self, id: NodeId, name: &HostName) -> bool {
        self.is_dead(id) && !self.logs[&id].name.short().eq_ignore_ascii_case(name.short())
    }

    fn is_dead(&self, id: NodeId) -> bool {
        let Some(log) = self.logs.get(&id) else { return false };
        let last_change = log.events().into_iter().rfind(|event| event.state().is_some());
        last_change.is_some_and(|event| event.kind == EventKind::Dead)
    }

    /// The step of the host's latest sample. A host that has been down for a day gets `None`, which sorts first.
    fn last_step_of(&self, id: NodeId) -> Option<u64> {
        self.hosts.get(&id).map(|ring| ring.last_step)
    }

    /// For each name, the id under which it was last up.
    pub(super) fn latest_ids(&self) -> BTreeMap<HostName, NodeId> {
        let mut logs: Vec<_> = self.logs.iter().collect();
        logs.sort_by_cached_key(|(id, _)| self.last_step_of(**id));
        logs.into_iter().map(|(id, log)| (log.name.clone(), *id)).collect()
    }

    /// Moves the history of each of `newcomers`, the live hosts that are not stored under their current id and name, to
    /// that id. All other live hosts must have been recorded in this sample.
    pub(super) fn follow_address_changes(&mut self, newcomers: &[HostView]) {
        if newcomers.is_empty() {
            return;
        }

        let mut ids = self.latest_ids();
        // If the host under the old id was recorded in this very sample, two running hosts share the name. The history
        // then stays where it is.
        ids.retain(|_, id| !self.hosts.get(id).is_some_and(|ring| ring.is_tracked && ring.last_step == self.step));
        for host in newcomers {
            let old_id = ids.remove(&host.name);
            if old_id.is_none() && !self.replaces_crashed_host(host.id, &host.name) {
                continue;
            }

            // The new id may hold another host's history. If hosts A and B swap addresses, B's history first moves to a
            // spare id, so that A's can take its place. B's own turn then finds it there by name.
            if let Some(former_owner) = self.logs.get(&host.id) {
                let spare_id = self.unused_id_after(host.id);
                if let Some(id) = ids.get_mut(&former_owner.name).filter(|id| **id == host.id) {
                    *id = spare_id;
                }
                self.move_host(host.id, spare_id);

                // If a dead host replaces a running one, that one has left. It was usually the same machine under a
                // temporary name, as during a reinstallation, and restarted too quickly for a sample to show it.
                let was_running =
                    self.hosts.get(&spare_id).is_some_and(|ring| ring.is_tracked && ring.state.is_alive());
                if was_running && old_id.is_some_and(|id| self.is_dead(id)) {
                    self.change_state(spare_id, RecordedHostState::Left);
                }
            }
            match old_id {
                Some(old_id) => self.move_host(old_id, host.id),
                // Ask for a snapshot. A journal might list the new host before the crash, and so replay as a rename.
                None => self.oldest_unsaved_event = Some(0),
            }
        }
    }

    fn unused_id_after(&self, mut id: NodeId) -> NodeId {
        while self.logs.contains_key(&id) {
            id = NodeId::from_u64(id.as_u64().wrapping_add(1));
        }
        id
    }

    fn move_host(&mut self, from: NodeId, to: NodeId) {
        move_entry(&mut self.logs, from, to);
        move_entry(&mut self.hosts, from, to);
        move_entry(&mut self.archive.hosts, from, to);
        for presence in self.logs.values_mut().map(|log| &mut log.presence).chain([&mut self.coverage]) {
            presence.replace_source(from, to);
        }
        self.backfill.forget_peer(from);
    }
}

fn move_entry<T>(map: &mut BTreeMap<NodeId, T>, from: NodeId, to: NodeId) {
    if let Some(value) = map.remove(&from) {
        map.insert(to, value);
    }
}
