//! Exchanges missed history with daemons up to 2.1.0, which ignore the current message format.
//!
//! The parent module calls this one for messages in the old format. It also tries that format after two unanswered
//! requests, and keeps to it if the peer answers.
//!
//! The old format carries three metrics of the last day, and no events. A *column* holds one metric of one host, as a
//! mean and a maximum for each *cell* (five minutes). A *piece* is one datagram of columns. A *fetch* asks one peer
//! about one period, which is counted in *steps* of 5 s. Messages state times as ages in seconds. See
//! `docs/internals/protocol.md`.

use super::{FIRST_ID, Fetch, PIECE_BYTES_MAX};
use crate::history::cell::{Reading, Readings};
use crate::history::event::{Event, EventKind};
use crate::history::excerpt::{Excerpt, Segment};
use crate::history::metric::MISSING_SAMPLE;
use crate::history::presence::{Status, Steps, length, overlap};
use crate::history::timeline::divide;
use crate::history::{History, Metric, RecordedHostState, STEPS_PER_CELL};
use crate::model::cbor::{CborError, Reader, Writer};
use crate::model::{HostCapacity, NodeId, Timestamp};

/// An older daemon queues only a few pieces.
const PIECES_PER_STEP_MAX: usize = 8;

const METRICS: [Metric; 3] = [Metric::Load, Metric::Memory, Metric::Gpus];

/// Where a piece starts: a host, and the index of a metric.
pub(super) type Cursor = (NodeId, u8);

/// The cursor of a first request, with a metric that does not exist. An older daemon answers from the start. A current
/// daemon ignores the request, so that it is later asked in the better format.
const PROBE_CURSOR: Cursor = (FIRST_ID, u8::MAX);

impl History {
    pub(super) fn encode_legacy_request(&self, now: Timestamp, fetch: &Fetch) -> Vec<u8> {
        // A fetch about all hosts (`is_about_lab`) skips what older daemons have already supplied. A fetch about the
        // peer's own downtime requests an empty period, so that the answer merely ends the fetch.
        let start = if fetch.is_about_lab { fetch.steps.start.max(self.backfill.legacy_end) } else { fetch.steps.end };
        let mut out = Writer::default();
        out.array_header(3);
        out.uint(self.age_of_step(now, start));
        out.uint(self.age_of_step(now, fetch.steps.end));
        write_cursor(&mut out, fetch.legacy_cursor.unwrap_or(PROBE_CURSOR));
        out.into_bytes()
    }

    pub(super) fn answer_legacy_request(
        &self,
        now: Timestamp,
        reader: &mut Reader<'_>,
        pieces_sent: &mut usize,
    ) -> Result<Vec<Vec<u8>>, CborError> {
        reader.expect_array(3)?;
        let start = self.step_at_age(now, reader.uint()?).max(self.day_start());
        let steps = start..self.step_at_age(now, reader.uint()?);
        let mut next = Some(read_cursor(reader)?).filter(|cursor| *cursor != PROBE_CURSOR);

        let mut pieces = Vec::new();
        while let Some(cursor) = next
            && *pieces_sent < PIECES_PER_STEP_MAX
        {
            let columns;
            (columns, next) = self.encode_columns(now, cursor, &steps);

            let mut out = Writer::default();
            out.array_header(4);
            write_cursor(&mut out, cursor);
            out.bool(next.is_none());
            write_cursor(&mut out, next.unwrap_or(cursor));
            out.array_header(columns.len());
            out.append_raw_bytes(&columns.concat());
            pieces.push(out.into_bytes());
            *pieces_sent += 1;
        }
        Ok(pieces)
    }

    /// The columns that fit in one piece, and the cursor for the next piece.
    fn encode_columns(&self, now: Timestamp, from: Cursor, steps: &Steps) -> (Vec<Vec<u8>>, Option<Cursor>) {
        let mut columns = Vec::new();
        let mut size = 0;
        for (id, _) in self.hosts.range(from.0..) {
            for metric in METRICS.into_iter().filter(|metric| (*id, *metric as u8) >= from) {
                let Some(column) = self.encode_column(now, *id, metric, steps) else { continue };
                size += column.len();
                if size > PIECE_BYTES_MAX {
                    return (columns, Some((*id, metric as u8)));
                }
                columns.push(column);
            }
        }
        (columns, None)
    }

    /// Returns `None` if no cell has a reading to pass on.
    fn encode_column(&self, now: Timestamp, id: NodeId, metric: Metric, steps: &Steps) -> Option<Vec<u8>> {
        let ring = self.hosts.get(&id)?;
        let log = self.logs.get(&id)?;
        let column = ring.columns[metric as usize].as_ref()?;
        // Only whole cells that this daemon has observed itself are passed on. A period with a `source` came from a
        // peer.
        let own_cell = |cell: Steps| -> [u8; 2] {
            if length(&cell) < STEPS_PER_CELL || log.presence.runs(cell.clone()).any(|run| run.source.is_some()) {
                return [MISSING_SAMPLE; 2];
            }
            column.read(metric, &cell, self.step, self.aggregate_count).into()
        };
        let cells: Vec<[u8; 2]> = divide(steps.clone(), STEPS_PER_CELL).map(own_cell).collect();
        let first = cells.iter().position(|cell| cell[0] != MISSING_SAMPLE)?;
        let last = cells.iter().rposition(|cell| cell[0] != MISSING_SAMPLE)?;

        let mut out = Writer::default();
        out.array_header(7);
        out.id(id);
        out.text(log.name.as_str());
        out.uint(match ring.state {
            RecordedHostState::Left => 1_u8,
            RecordedHostState::Dead => 2,
            RecordedHostState::Up | RecordedHostState::Drained(_) | RecordedHostState::Suspected => 0,
        });
        out.uint(self.age_of_step(now, ring.last_step));
        out.uint(metric as u8);
        out.uint(self.age_of_step(now, (steps.start / STEPS_PER_CELL + last as u64 + 1) * STEPS_PER_CELL));
        out.bytes(cells[first..=last].as_flattened());
        Some(out.into_bytes())
    }

    /// Returns whether the piece is the last.
    pub(super) fn merge_legacy_piece(
        &mut self,
        now: Timestamp,
        reader: &mut Reader<'_>,
        fetch: &mut Fetch,
    ) -> Result<bool, CborError> {
        reader.expect_array(4)?;
        let cursor = read_cursor(reader)?;
        if cursor != fetch.legacy_cursor.unwrap_or(PROBE_CURSOR) {
            return Ok(false);
        }
        if !fetch.is_about_lab {
            return Ok(true);
        }

        let is_last = reader.bool()?;
        let next = read_cursor(reader)?;
        for _ in 0..reader.array_header()? {
            fetch.has_new_data |= self.merge_column(now, reader, fetch)?;
        }
        fetch.legacy_cursor = Some(next);
        fetch.silent_steps = 0;

        // If the peer missed at most three cells of the period, other older daemons need not be asked about it.
        if is_last && let Some(peer) = self.logs.get(&fetch.peer) {
            let in_day = overlap(&fetch.steps, &(self.day_start()..self.step));
            if fetch.has_new_data && peer.presence.count(in_day, Status::Unknown) <= 3 * STEPS_PER_CELL {
                self.backfill.legacy_end = fetch.steps.end;
            }
        }
        // A cursor that does not advance also ends the fetch.
        Ok(is_last || next <= cursor)
    }

    /// Returns whether the column had anything new.
    fn merge_column(&mut self, now: Timestamp, reader: &mut Reader<'_>, fetch: &Fetch) -> Result<bool, CborError> {
        reader.expect_array(7)?;
        let id = reader.id()?;
        let name = reader.name()?;
        // This history may know the same name under another id.
        let id = self.stored_id(id, &name);
        let departure = match reader.uint::<u8>()? {
            0 => None,
            1 => Some(EventKind::Left),
            _ => Some(EventKind::Dead),
        };
        // A host that is down is taken to have gone in the step after its last sample.
        let departure_step = self.step_at_age(now, reader.uint()?) + 1;
        let metric = *METRICS.get(reader.uint::<usize>()?).ok_or(CborError::OutOfRange)?;
        let mut end = self.step_at_age(now, reader.uint()?);

        let mut cells = Vec::new();
        // Only the end of the last cell is stated, so date the cells backwards from there.
        for cell in reader.bytes()?.as_chunks::<2>().0.iter().rev() {
            let steps = end.saturating_sub(STEPS_PER_CELL)..end;
            end = steps.start;
            if cell[0] != MISSING_SAMPLE {
                cells.push((steps, cell));
            }
        }

        let mut segments = Vec::new();
        if let Some(kind) = departure {
            let events = vec![Event { step: departure_step, kind, reason: "" }];
            segments.push(Segment { steps: departure_step..self.step, slots: Vec::new(), columns: Vec::new(), events });
        }
        for (steps, cell) in cells {
            self.add_further_metric(id, fetch, &steps, metric, (cell[0], cell[1].max(cell[0])));
            segments.push(Segment {
                slots: vec![steps.clone()],
                steps,
                columns: vec![(metric, cell)],
                events: Vec::new(),
            });
        }
        let excerpt = Excerpt { id, name, capacity: HostCapacity::default(), segments };
        Ok(self.merge_excerpt(excerpt, &fetch.steps, Some(fetch.peer)))
    }

    /// Stores a host's second or third metric, wherever this peer's first column has marked the host as up.
    /// `merge_excerpt` would skip them, because it never changes a period in which the host is known to be up.
    fn add_further_metric(&mut self, id: NodeId, fetch: &Fetch, steps: &Steps, metric: Metric, cell: (u8, u8)) {
        let Some(log) = self.logs.get(&id) else { return };
        let runs = log.presence.runs(overlap(steps, &fetch.steps));
        let filled: Vec<_> = runs.filter(|run| run.status == Status::Up && run.source == Some(fetch.peer)).collect();
        for run in filled {
            self.add_readings(id, &run.steps, |slot| {
                let mut readings = Readings::default();
                readings[metric as usize] = Reading::decode(metric, cell, length(slot));
                readings
            });
        }
    }
}

fn write_cursor(out: &mut Writer, (id, metric): Cursor) {
    out.array_header(2);
    out.id(id);
    out.uint(metric);
}

fn read_cursor(reader: &mut Reader<'_>) -> Result<Cursor, CborError> {
    reader.expect_array(2)?;
    Ok((reader.id()?, reader.uint()?))
}
