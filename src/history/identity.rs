//! Keeps a host's history with its name when its address changes.
//!
//! History is stored under the host's id, which is derived from its address. [`Identity`] lists the ways in which a name
//! and an id can relate to what is stored.

use std::collections::BTreeMap;

use super::event::EventKind;
use super::{History, RecordedHostState};
use crate::model::{HostName, HostView, NodeId};

/// Whose history belongs to a host that is not stored under its current id and name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Identity {
    /// Its name is known, so it has changed its address. Its history is under `old_id`.
    Moved { old_id: NodeId },
    /// Its name is unknown, and its id holds a crashed host whose name differs before the domain. It is a new host that
    /// got the crashed one's address, so the two histories stay apart.
    Replacement,
    /// Its name is unknown, and it has replaced no crashed host. Any history under its id is its own, with a former name.
    NewOrRenamed,
}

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
        let id_of_name = namesakes.max_by_key(|id| self.last_step_of(*id));
        match self.identify(id, name, id_of_name) {
            Identity::Moved { old_id } => old_id,
            Identity::Replacement => self.unused_id_after(id),
            Identity::NewOrRenamed => id,
        }
    }

    /// `id_of_name` is the id under which `name` is stored, if there is one.
    fn identify(&self, id: NodeId, name: &HostName, id_of_name: Option<NodeId>) -> Identity {
        match id_of_name {
            Some(old_id) => Identity::Moved { old_id },
            None if self.replaces_crashed_host(id, name) => Identity::Replacement,
            None => Identity::NewOrRenamed,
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
            match self.identify(host.id, &host.name, ids.remove(&host.name)) {
                Identity::Moved { old_id } => {
                    // If a dead host replaces a running one, that one has left. It was usually the same machine under a
                    // temporary name, as during a reinstallation, and restarted too quickly for a sample to show it.
                    if let Some(spare_id) = self.vacate(host.id, &mut ids)
                        && self.is_running(spare_id)
                        && self.is_dead(old_id)
                    {
                        self.change_state(spare_id, RecordedHostState::Left);
                    }
                    self.move_host(old_id, host.id);
                }
                Identity::Replacement => {
                    self.vacate(host.id, &mut ids);
                    // Ask for a snapshot. A journal might list the new host before the crash, and so replay as a rename.
                    self.oldest_unsaved_event = Some(0);
                }
                Identity::NewOrRenamed => {}
            }
        }
    }

    /// Moves any history under `id` to a spare id, which it returns and notes in `ids_by_name`. If hosts A and B swap
    /// addresses, B's history first moves aside, so that A's can take its place. B's own turn then finds it by name.
    fn vacate(&mut self, id: NodeId, ids_by_name: &mut BTreeMap<HostName, NodeId>) -> Option<NodeId> {
        let former_owner = self.logs.get(&id)?;
        let spare_id = self.unused_id_after(id);
        if let Some(owner_id) = ids_by_name.get_mut(&former_owner.name)
            && *owner_id == id
        {
            *owner_id = spare_id;
        }

        self.move_host(id, spare_id);
        Some(spare_id)
    }

    fn is_running(&self, id: NodeId) -> bool {
        self.hosts.get(&id).is_some_and(|ring| ring.is_tracked && ring.state.is_alive())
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
