//! Backfill: fetches history from peers for the time when this daemon was not running.
//!
//! After each sample, the daemon asks one peer for the next pieces. Received cells only fill gaps, and their source is
//! recorded. Backfilled data and user counts are never passed on, so a malicious member can falsify only the gaps of
//! the hosts that ask it, and only under its own name.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::metric::GAP;
use super::ring::{HostRing, place};
use super::{CELL, HOSTS_MAX, History, Metric, RecordedState, STEP, StateChange, keep};
use crate::model::cbor::{Fault, Reader, Writer};
use crate::model::{HostName, NodeId, PastHearsay, PastTalk, Timestamp};

/// A piece fits the smallest datagram.
const PIECE_MAX: usize = 900;

/// Pieces sent per sample interval to all requesters together, which keeps backfill below 1.5 kB/s.
const PIECES_MAX: usize = 8;

/// Unanswered requests after which a peer counts as silent, and silent peers after which backfill stops.
const SILENCE_MAX: u8 = 3;
const SILENT_PEERS_MAX: u8 = 5;

/// Complete answers after which backfill stops. A gap that is still open then was probably a cluster-wide outage.
const ANSWERS_MAX: usize = 32;

/// Maximum number of backfilled ranges. Further gaps stay unfilled.
const RANGES_MAX: usize = 16;

/// The metrics that are shared. User counts are not.
const SHARED_METRICS: [Metric; 3] = [Metric::Load, Metric::Memory, Metric::Gpus];

/// A cursor: the next host and the index of its next metric.
type Position = (NodeId, u8);

const FIRST: Position = (NodeId::from_bytes([0; 6]), 0);

/// A range of steps without samples, and the progress of its backfill.
#[derive(Clone, Copy, Debug)]
pub(super) struct Gap {
    pub from: u64,
    pub to: u64,
    of: Option<NodeId>,
    next: Position,
    /// Whether the current peer has sent new data since the last request.
    has_new_data: bool,
    /// Whether the current peer has sent any new data.
    is_of_use: bool,
    /// Whether the current peer has sent its last piece.
    is_finished: bool,
    silence: u8,
    given_up: u8,
    /// Peers that have sent all they have.
    answers: usize,
}

/// A backfilled range of steps and its source.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct BackfilledRange {
    by: String,
    from: u64,
    to: u64,
}

/// A request for a range, in seconds ago, starting at a cursor.
struct BackfillRequest {
    from: u32,
    until: u32,
    next: Position,
}

/// One metric of one host.
struct ReceivedColumn<'a> {
    host: NodeId,
    name: HostName,
    /// 1 if the host left, 2 if it died, otherwise 0. `heard` is the age of its last sample in seconds.
    gone: u8,
    heard: u32,
    figure: Metric,
    /// How long ago the last cell ended.
    ended: u32,
    /// Two bytes each.
    cells: &'a [u8],
}

impl BackfilledRange {
    /// The first step of the range.
    pub fn from(&self) -> u64 {
        self.from
    }

    pub fn is_newer(&self, step: u64) -> bool {
        self.to > step
    }
}

impl Gap {
    /// Returns `None` if the range holds no complete cell or too many ranges are backfilled already.
    pub fn between(from: u64, to: u64, hearsay: &[BackfilledRange]) -> Option<Self> {
        let has_cell = (to / CELL as u64) > from.div_ceil(CELL as u64);
        (has_cell && hearsay.len() < RANGES_MAX).then_some(Self {
            from,
            to,
            of: None,
            next: FIRST,
            has_new_data: false,
            is_of_use: false,
            is_finished: false,
            silence: 0,
            given_up: 0,
            answers: 0,
        })
    }
}

impl History {
    /// The next request and its recipient. `living` lists the live peers, sorted by id.
    pub fn ask(
        &mut self,
        now: Timestamp,
        own: NodeId,
        living: impl FnOnce() -> Vec<NodeId>,
    ) -> Option<(NodeId, PastTalk)> {
        let mut gap = self.gap.filter(|_| self.step >= self.quiet_until)?;
        let living = living();
        let first = living.first()?;
        gap.silence = if std::mem::take(&mut gap.has_new_data) { 0 } else { gap.silence + 1 };
        if gap.of.is_none() || gap.is_finished || gap.silence > SILENCE_MAX {
            // Ask the successor on the ring, which spreads the requests after a power failure.
            let before = gap.of.unwrap_or(own);
            let next = living.iter().find(|id| **id > before).unwrap_or(first);
            gap = Gap {
                of: Some(*next),
                next: FIRST,
                silence: 0,
                is_of_use: false,
                is_finished: false,
                given_up: gap.given_up + 1,
                ..gap
            };
        }
        self.gap =
            Some(gap).filter(|gap| gap.given_up <= SILENT_PEERS_MAX && gap.answers < living.len().min(ANSWERS_MAX));
        self.gap?;
        let mut out = Writer::default();
        out.array(3);
        out.uint(self.seconds_since(now, gap.from));
        out.uint(self.seconds_since(now, gap.to));
        write_position(&mut out, gap.next);
        Some((gap.of?, PastTalk::Asked(out.into_bytes().into())))
    }

    fn seconds_since(&self, now: Timestamp, step: u64) -> u32 {
        u32::try_from(now.since(self.time_of(step)).as_secs()).unwrap_or(u32::MAX)
    }

    fn step_ago(&self, now: Timestamp, seconds: u32) -> u64 {
        now.before(Duration::from_secs(seconds.into())).since(self.began).as_secs() / STEP.as_secs()
    }

    /// Handles a message from `by` and returns the replies. `answered` counts the pieces sent in this interval.
    pub fn hear(&mut self, now: Timestamp, by: NodeId, talk: &PastTalk, answered: &mut usize) -> Vec<PastTalk> {
        match talk {
            PastTalk::Asked(question) => {
                let Ok(wanted) = read_wanted(question) else { return Vec::new() };
                let pieces = self.pieces(now, &wanted, PIECES_MAX.saturating_sub(*answered));
                *answered += pieces.len();
                pieces.into_iter().map(|piece| PastTalk::Told(piece.into())).collect()
            }
            PastTalk::Told(piece) => {
                // The rest of a malformed piece is ignored.
                let _ = self.take(now, by, piece);
                Vec::new()
            }
        }
    }

    fn pieces(&self, now: Timestamp, wanted: &BackfillRequest, most: usize) -> Vec<Vec<u8>> {
        let begun = self.step / CELL as u64;
        let from = self.step_ago(now, wanted.from).div_ceil(CELL as u64);
        let from = from.max((begun + 1).saturating_sub(self.cells as u64));
        let until = (self.step_ago(now, wanted.until) / CELL as u64).min(begun);
        let (mut next, mut pieces) = (Some(wanted.next), Vec::new());
        while let Some(position) = next.filter(|_| pieces.len() < most) {
            let (columns, behind) = self.columns(now, position, from..until);
            next = behind;
            let mut out = Writer::default();
            out.array(4);
            write_position(&mut out, position);
            out.bool(next.is_none());
            write_position(&mut out, next.unwrap_or(position));
            out.raw(&columns);
            pieces.push(out.into_bytes());
        }
        pieces
    }

    /// The columns that fit in one piece, and the cursor for the next piece.
    fn columns(&self, now: Timestamp, from: Position, cells: std::ops::Range<u64>) -> (Vec<u8>, Option<Position>) {
        let mut columns = Vec::new();
        let mut length = 0;
        for (id, ring) in self.hosts.range(from.0..) {
            let begin = if *id == from.0 { from.1 } else { 0 };
            for (number, figure) in (0..).zip(SHARED_METRICS).filter(|(number, _)| *number >= begin) {
                let Some(column) = self.column(now, *id, ring, figure, cells.clone()) else { continue };
                if length + column.len() > PIECE_MAX {
                    return (listed(&columns), Some((*id, number)));
                }
                length += column.len();
                columns.push(column);
            }
        }
        (listed(&columns), None)
    }

    fn column(
        &self,
        now: Timestamp,
        id: NodeId,
        ring: &HostRing,
        figure: Metric,
        cells: std::ops::Range<u64>,
    ) -> Option<Vec<u8>> {
        let kept = &ring.columns[figure as usize].as_ref()?.cells;
        let is_hearsay =
            |cell: u64| self.hearsay.iter().any(|told| (told.from..told.to).contains(&(cell * CELL as u64)));
        let known = |cell: u64| {
            kept.get(place(cell, self.cells.max(1)))
                .copied()
                .filter(|_| cell >= ring.since / CELL as u64 && !is_hearsay(cell))
        };
        let is_known = |cell: &u64| known(*cell).is_some_and(|(mean, _)| mean != GAP);
        let (first, last) = (cells.clone().find(is_known)?, cells.rev().find(is_known)?);
        let gone = match ring.condition {
            RecordedState::Left => 1_u8,
            RecordedState::Dead => 2,
            RecordedState::Up | RecordedState::Drained(_) | RecordedState::Suspected => 0,
        };
        let bytes_of = |cell| known(cell).map_or([GAP, GAP], |(mean, greatest)| [mean, greatest]);
        let bytes: Vec<u8> = (first..=last).flat_map(bytes_of).collect();
        let mut out = Writer::default();
        out.array(7);
        out.id(id);
        out.text(ring.name.as_str());
        out.uint(gone);
        out.uint(self.seconds_since(now, ring.heard));
        out.uint(figure as u8);
        out.uint(self.seconds_since(now, (last + 1) * CELL as u64));
        out.bytes(&bytes);
        Some(out.into_bytes())
    }

    fn take(&mut self, now: Timestamp, by: NodeId, piece: &[u8]) -> Result<(), Fault> {
        let Some(gap) = self.gap.filter(|gap| gap.of == Some(by) && !gap.is_finished) else {
            return Ok(());
        };
        let Some(teller) = self.hosts.get(&by).map(|ring| ring.name.clone()) else { return Ok(()) };
        let mut reader = Reader::new(piece);
        reader.array_of(4)?;
        let position = read_position(&mut reader)?;
        // A piece was lost. The next request resumes from it.
        if position != gap.next {
            return Ok(());
        }
        let (is_last, next) = (reader.bool()?, read_position(&mut reader)?);
        let mut has_new_data = false;
        for _ in 0..reader.array()? {
            let column = read_column(&mut reader)?;
            if let Some(from) = self.fill(now, gap, &column) {
                has_new_data = true;
                let known = self.hearsay.iter_mut().find(|told| told.to == gap.to && told.by == teller.as_str());
                match known {
                    Some(told) => told.from = told.from.min(from),
                    None => self.hearsay.push(BackfilledRange { by: teller.to_string(), from, to: gap.to }),
                }
            }
        }
        let (is_over, is_of_use) = (is_last || next <= position, gap.is_of_use || has_new_data);
        let has_new_data = gap.has_new_data || has_new_data;
        self.gap = if is_over {
            let remaining = if is_of_use { self.uncovered(gap) } else { Some(gap) };
            // Move on to the next peer without counting this one as silent.
            remaining.map(|remaining| Gap {
                is_finished: true,
                given_up: gap.given_up.saturating_sub(1),
                answers: gap.answers + 1,
                ..remaining
            })
        } else {
            Some(Gap { next, has_new_data, is_of_use, ..gap })
        };
        Ok(())
    }

    /// Narrows `gap` to the cells for which no host has data. One cell at either end does not count, because the
    /// cell boundaries of two daemons differ.
    fn uncovered(&self, gap: Gap) -> Option<Gap> {
        const STEPS: u64 = CELL as u64;
        let oldest = (self.step / STEPS + 1).saturating_sub(self.cells as u64);
        let cells = gap.from.div_ceil(STEPS).max(oldest) + 1..(gap.to / STEPS).saturating_sub(1);
        let is_empty = |cell: &u64| {
            let mut columns = self.hosts.values().flat_map(|ring| ring.columns.iter().flatten());
            columns.all(|column| column.cells.get(place(*cell, self.cells)).is_none_or(|(mean, _)| *mean == GAP))
        };
        let (first, last) = (cells.clone().find(is_empty)?, cells.rev().find(is_empty)?);
        Gap::between((first - 1) * STEPS, (last + 2) * STEPS, &self.hearsay)
            .map(|remaining| Gap { of: gap.of, ..remaining })
    }

    /// Fills gaps from `column`. Returns the first step covered, or `None` if nothing was new.
    fn fill(&mut self, now: Timestamp, gap: Gap, column: &ReceivedColumn) -> Option<u64> {
        let (begun, cells) = (self.step / CELL as u64, self.cells);
        let middle = STEP.as_secs() as u32 * CELL as u32 / 2;
        let step = |back: u32| self.step_ago(now, column.ended.saturating_add(middle + back * 2 * middle));
        let places: Vec<(u64, (u8, u8))> = (0_u32..)
            .zip(column.cells.chunks_exact(2).rev())
            .filter(|(_, cell)| cell[0] != GAP)
            .map(|(back, cell)| (step(back), (cell[0], cell[1])))
            .filter(|(step, _)| (gap.from..gap.to).contains(step))
            .map(|(step, cell)| (step / CELL as u64, cell))
            .filter(|(cell, _)| *cell < begun && cell + cells as u64 > begun)
            .collect();
        let first = places.iter().map(|(cell, _)| cell * CELL as u64).min()?;
        if !self.hosts.contains_key(&column.host) && !self.add_gone(now, column) {
            return None;
        }
        let ring = self.hosts.get_mut(&column.host)?;
        ring.since = ring.since.min(first);
        let (kept, mut is_new) = (ring.cells_of(column.figure, self.step, cells), false);
        for (cell, (mean, max)) in places {
            if let Some(kept) = kept.get_mut(place(cell, cells)).filter(|kept| kept.0 == GAP) {
                (*kept, is_new) = ((mean, max.max(mean)), true);
            }
        }
        is_new.then_some(first)
    }

    /// Adds a host that left or died during the gap. A peer could invent these, so they may not outnumber the live
    /// hosts.
    fn add_gone(&mut self, now: Timestamp, column: &ReceivedColumn) -> bool {
        let gone = self.hosts.values().filter(|ring| !ring.condition.is_heard()).count();
        if column.gone == 0 || gone * 2 >= self.hosts.len() || self.hosts.len() >= HOSTS_MAX / 2 {
            return false;
        }
        let condition = if column.gone == 1 { RecordedState::Left } else { RecordedState::Dead };
        let step = self.step_ago(now, column.heard).min(self.step);
        self.hosts.insert(column.host, HostRing::new(column.name.clone(), step, condition.clone()));
        let (host, name) = (column.host, column.name.clone());
        keep(&mut self.events, StateChange { step, host, name, before: Some(RecordedState::Up), now: condition });
        self.events.make_contiguous().sort_by_key(|event| event.step);
        true
    }

    /// The backfilled ranges and their sources.
    pub(super) fn heard_from(&self, now: Timestamp) -> Vec<PastHearsay> {
        let ago = |step: u64| now.since(self.time_of(step)).as_secs();
        let told = |told: &BackfilledRange| {
            Some(PastHearsay { name: told.by.parse().ok()?, from_seconds: ago(told.from), until_seconds: ago(told.to) })
        };
        self.hearsay.iter().filter_map(told).collect()
    }
}

fn listed(columns: &[Vec<u8>]) -> Vec<u8> {
    let mut out = Writer::default();
    out.array(columns.len());
    columns.iter().for_each(|column| out.raw(column));
    out.into_bytes()
}

fn write_position(out: &mut Writer, (id, figure): Position) {
    out.array(2);
    out.id(id);
    out.uint(figure);
}

fn read_position(reader: &mut Reader<'_>) -> Result<Position, Fault> {
    reader.array_of(2)?;
    Ok((reader.id()?, reader.uint()?))
}

fn read_wanted(question: &[u8]) -> Result<BackfillRequest, Fault> {
    let mut reader = Reader::new(question);
    reader.array_of(3)?;
    let wanted = BackfillRequest { from: reader.uint()?, until: reader.uint()?, next: read_position(&mut reader)? };
    reader.finish()?;
    Ok(wanted)
}

fn read_column<'a>(reader: &mut Reader<'a>) -> Result<ReceivedColumn<'a>, Fault> {
    reader.array_of(7)?;
    Ok(ReceivedColumn {
        host: reader.id()?,
        name: reader.name()?,
        gone: reader.uint()?,
        heard: reader.uint()?,
        figure: *SHARED_METRICS.get(reader.uint::<usize>()?).ok_or(Fault::OutOfRange)?,
        ended: reader.uint()?,
        cells: reader.bytes()?,
    })
}
