//! The past as it stands in a file, so that a daemon that is started again has it.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::backfill::{Absence, Hearsay};
use super::ring::{FigureRing, HostRing};
use super::{CELL, History, PastCondition, PastEvent, PastFigure, RECENT, STEP};
use crate::codec::{Reader, Writer};
use crate::model::{NodeId, Timestamp};

/// Of this form; another one is read as nothing.
const FORM: u8 = 2;

#[derive(Serialize, Deserialize)]
struct SavedPast {
    form: u8,
    step: u64,
    cells: usize,
    hosts: Vec<SavedHost>,
    events: Vec<SavedEvent>,
    first: u64,
    /// What no neighbour has told yet.
    absent_from: Option<u64>,
    hearsay: Vec<Hearsay>,
}

#[derive(Serialize, Deserialize)]
struct SavedHost {
    id: [u8; 6],
    name: String,
    since: u64,
    heard: u64,
    condition: PastCondition,
    /// By figure: the looks, then the cells, two bytes each.
    columns: Vec<Option<SavedColumn>>,
}

#[derive(Serialize, Deserialize)]
struct SavedColumn(#[serde(with = "serde_bytes")] Vec<u8>);

#[derive(Serialize, Deserialize)]
struct SavedEvent {
    step: u64,
    host: [u8; 6],
    name: String,
    before: Option<PastCondition>,
    now: PastCondition,
}

impl History {
    /// All of it.
    #[must_use]
    pub fn save(&self) -> Vec<u8> {
        let column = |column: &FigureRing| {
            SavedColumn(
                column.recent.iter().copied().chain(column.cells.iter().flat_map(|cell| [cell.0, cell.1])).collect(),
            )
        };
        let host = |(id, ring): (&NodeId, &HostRing)| SavedHost {
            id: *id.as_bytes(),
            name: ring.name.to_string(),
            since: ring.since,
            heard: ring.heard,
            condition: ring.condition.clone(),
            columns: ring.columns.iter().map(|one| one.as_deref().map(column)).collect(),
        };
        let event = |event: &PastEvent| SavedEvent {
            step: event.step,
            host: *event.host.as_bytes(),
            name: event.name.to_string(),
            before: event.before.clone(),
            now: event.now.clone(),
        };
        let mut out = Writer::default();
        out.object(&SavedPast {
            form: FORM,
            step: self.step,
            cells: self.cells,
            hosts: self.hosts.iter().map(host).collect(),
            events: self.events.iter().map(event).collect(),
            first: self.first,
            absent_from: self.absence.map(|absence| absence.from),
            hearsay: self.hearsay.clone(),
        });
        out.into_bytes()
    }

    /// What was saved so long ago; the time since is a gap. `None`: it cannot be read, or is older than what is kept.
    #[must_use]
    pub fn restored(mut self, now: Timestamp, bytes: &[u8], ago: Duration) -> Option<Self> {
        let saved: SavedPast = Reader::new(bytes).object().ok()?;
        let is_ours =
            saved.form == FORM && saved.cells == self.cells && ago < STEP * u32::try_from(self.cells * CELL).ok()?;
        if !is_ours || saved.step > u64::from(u32::MAX) {
            return None;
        }
        let column = |SavedColumn(bytes): SavedColumn| {
            let (recent, cells) = bytes.split_at_checked(RECENT)?;
            let cells: Box<[(u8, u8)]> = cells.chunks_exact(2).map(|pair| (pair[0], pair[1])).collect();
            let fits = cells.is_empty() || cells.len() == saved.cells;
            fits.then(|| Some(Box::new(FigureRing { recent: recent.try_into().ok()?, cells })))?
        };
        let host = |host: SavedHost| {
            let mut ring = HostRing::new(host.name.parse().ok()?, host.since.min(saved.step), host.condition);
            ring.heard = host.heard.clamp(ring.since, saved.step);
            let columns = ring.columns.iter_mut().zip(host.columns).zip(PastFigure::ALL);
            for ((place, saved), _) in columns.filter(|(_, figure)| self.has_people || *figure != PastFigure::Users) {
                *place = saved.and_then(column);
            }
            Some((NodeId::from_bytes(host.id), ring))
        };
        let event = |event: SavedEvent| {
            let name = event.name.parse().ok()?;
            Some(PastEvent {
                step: event.step,
                host: NodeId::from_bytes(event.host),
                name,
                before: event.before,
                now: event.now,
            })
        };
        self.hosts = saved.hosts.into_iter().take(super::HOSTS_MAX).filter_map(host).collect::<BTreeMap<_, _>>();
        self.events = saved.events.into_iter().take(super::EVENTS_MAX).filter_map(event).collect();
        (self.step, self.first, self.hearsay) = (saved.step, saved.first, saved.hearsay);
        self.began = now.before(ago + STEP * u32::try_from(saved.step).ok()?);
        // Who is there in the first looks has been there before.
        let again = saved.step + ago.as_secs() / STEP.as_secs();
        self.quiet_until = again + super::STEPS_OF_START;
        self.absence = Absence::between(saved.absent_from.unwrap_or(saved.step + 1), again, &self.hearsay);
        Some(self)
    }
}
