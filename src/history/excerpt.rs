//! Copies a period of one host's history into another history. Such a copy is an *excerpt*. Daemons send excerpts to
//! peers that missed the period, and append them to their own history files.
//!
//! A daemon encodes only what it has observed itself. A merge fills unknown time, and can correct an outage: if a host
//! seemed down from 10:00 to 10:20 but itself reports that it was up, its readings replace the outage.
//!
//! Time is counted in *steps* of 5 s. A host's `presence` lists the *runs* of time in which it was up, down or not
//! observed. A run's `source` is the peer that supplied it, or `None` for this daemon. A *departure* is an event that
//! says that a host went down. It is new (`lacks_departure`) if none is stored within five minutes of it.

use super::cell::{Cell, Reading, Readings};
use super::event::{Event, EventKind};
use super::log::HostLog;
use super::metric::MISSING_SAMPLE;
use super::presence::{Run, Status, Steps, length, overlap};
use super::{History, Metric, STARTUP_STEPS, STEPS_PER_CELL};
use crate::model::cbor::{CborError, Reader, Writer};
use crate::model::{HostCapacity, HostName, NodeId};

/// Small segments fill a datagram well.
const SLOTS_PER_SEGMENT: usize = 24;

/// Excerpts from peers add no new host once there are this many, because a peer could invent hosts.
pub(super) const FETCHED_HOSTS_MAX: usize = 1_024;

/// Two observers date the same event up to this many steps apart.
const EVENT_JITTER_STEPS: u64 = 2;

pub(super) struct Excerpt<'a> {
    pub id: NodeId,
    pub name: HostName,
    pub capacity: HostCapacity,
    pub segments: Vec<Segment<'a>>,
}

/// A period in which the host was up throughout, or down.
pub(super) struct Segment<'a> {
    pub steps: Steps,
    /// The parts of `steps` that have one reading each: at most five minutes (a *cell*), or an hour for older data.
    /// Empty if the host was down.
    pub slots: Vec<Steps>,
    /// For each metric, the mean and the maximum of each slot.
    pub columns: Vec<(Metric, &'a [u8])>,
    pub events: Vec<Event<'a>>,
}

#[derive(Clone, Copy)]
pub(super) struct Recipient {
    /// Converts this history's steps to the recipient's.
    pub step_offset: i64,
    pub gets_user_counts: bool,
}

impl Recipient {
    pub fn step(self, own_step: u64) -> u64 {
        own_step.saturating_add_signed(self.step_offset)
    }
}

impl Segment<'_> {
    /// The segment's readings for `steps`. The slots of two daemons do not line up, so each slot is weighted by its
    /// overlap.
    fn readings(&self, steps: &Steps) -> Readings {
        let mut sum = Cell::default();
        for (index, slot) in self.slots.iter().enumerate() {
            let weight = length(&overlap(slot, steps));
            if weight == 0 {
                continue;
            }
            let mut cell = Cell::default();
            for (metric, bytes) in &self.columns {
                let (mean, max) = (bytes[2 * index], bytes[2 * index + 1]);
                cell.readings[*metric as usize] = Reading::decode(*metric, (mean, max.max(mean)), weight);
            }
            sum = sum.merge(cell);
        }
        sum.readings
    }
}

impl History {
    /// Encodes as much of `steps` as fits in `room` bytes. Returns the excerpt, which may be empty, and its end.
    pub(super) fn encode_excerpt(&self, id: NodeId, steps: Steps, to: Recipient, room: usize) -> (Vec<u8>, u64) {
        let log = &self.logs[&id];
        let mut out = Writer::default();
        out.id(id);
        out.text(log.name.as_str());
        out.optional_uint(log.capacity.cores);
        out.optional_uint(log.capacity.memory_total_bytes);
        out.optional_uint(log.capacity.gpus);
        let header_len = out.len();

        let mut reached = steps.start;
        loop {
            let Some(run) = log.presence.runs(reached..steps.end).find(Run::is_first_hand) else {
                reached = steps.end;
                break;
            };
            // Keep one byte for the null that ends the excerpt.
            let Some((segment, end)) = self.fit_segment(id, run, to, room.saturating_sub(out.len() + 1)) else { break };
            out.append_raw_bytes(&segment);
            reached = end;
        }

        if out.len() == header_len {
            return (Vec::new(), reached);
        }
        out.null();
        (out.into_bytes(), reached)
    }

    /// Encodes a start of `run` that fits in `room` bytes, and returns it with its end.
    fn fit_segment(&self, id: NodeId, mut run: Run, to: Recipient, room: usize) -> Option<(Vec<u8>, u64)> {
        if run.status == Status::Up {
            run.steps.end = self.slots(run.steps.clone()).take(SLOTS_PER_SEGMENT).last()?.end;
        }
        while !run.steps.is_empty() {
            let segment = self.encode_segment(id, &run, to);
            if segment.len() <= room {
                return Some((segment, run.steps.end));
            }
            run.steps.end = run.steps.start + length(&run.steps) / 2;
        }
        None
    }

    fn encode_segment(&self, id: NodeId, run: &Run, to: Recipient) -> Vec<u8> {
        let mut out = Writer::default();
        out.uint(to.step(run.steps.start));
        out.uint(length(&run.steps));

        let slots: Vec<Steps> =
            if run.status == Status::Up { self.slots(run.steps.clone()).collect() } else { Vec::new() };
        out.array_header(slots.len());
        slots.iter().for_each(|slot| out.uint(length(slot)));

        let cells: Vec<Cell> = slots.iter().map(|slot| self.read(id, slot)).collect();
        out.array_header(if cells.is_empty() { 0 } else { Metric::ALL.len() });
        for metric in Metric::ALL.into_iter().take_while(|_| !cells.is_empty()) {
            let mut bytes = Vec::new();
            let is_shared = to.gets_user_counts || metric != Metric::Users;
            if is_shared && cells.iter().any(|cell| cell.reading(metric).is_some()) {
                for cell in &cells {
                    bytes.extend(
                        cell.reading(metric).map_or([MISSING_SAMPLE; 2], |reading| reading.encode(metric).into()),
                    );
                }
            }
            out.bytes(&bytes);
        }

        let events = self.logs[&id].stored_events.since(run.steps.start);
        let events = events.take_while(|event| event.step < run.steps.end);
        let events: Vec<_> = self.early_departure(id, run).into_iter().chain(events).collect();
        out.array_header(events.len());
        for event in events {
            out.array_header(3);
            out.uint(event.step - run.steps.start);
            out.text(event.kind.as_str());
            out.text(event.reason);
        }
        out.into_bytes()
    }

    /// This host's own departure, moved to the start of `outage`, if it would otherwise not be sent.
    ///
    /// A host dates its departure by its last stored record. If peers saw it for longer, the event lies in a fetched
    /// period, and those are never passed on.
    fn early_departure(&self, id: NodeId, outage: &Run) -> Option<Event<'_>> {
        if self.contact.local_id() != Some(id) || outage.status != Status::Down {
            return None;
        }
        let log = &self.logs[&id];
        let start = outage.steps.start;
        let events = log.stored_events.since(start.saturating_sub(STEPS_PER_CELL + STARTUP_STEPS));
        let is_fetched_since = |step| log.presence.runs(step..start).all(|run| run.source.is_some());

        let mut events = events.take_while(|event| event.step < start);
        let departure = events.find(|event| event.is_departure() && is_fetched_since(event.step))?;
        Some(Event { step: start, ..departure })
    }

    /// Merges the part of `excerpt` that lies within `wanted`, the period that was requested or that the file's entry
    /// covers. Returns whether any period was filled or replaced.
    pub(super) fn merge_excerpt(&mut self, excerpt: Excerpt<'_>, wanted: &Steps, source: Option<NodeId>) -> bool {
        let Excerpt { id, name, capacity, segments } = excerpt;
        let id = self.stored_id(id, &name);
        if source.is_some() && self.logs.len() >= FETCHED_HOSTS_MAX && !self.logs.contains_key(&id) {
            return false;
        }
        let log = self.logs.entry(id).or_insert_with(|| HostLog::new(name));
        log.capacity = log.capacity.or(capacity);

        let mut is_new = false;
        for mut segment in segments {
            segment.steps = overlap(&segment.steps, wanted);
            if source.is_some() || !self.should_record_user_counts {
                segment.columns.retain(|(metric, _)| *metric != Metric::Users);
            }
            is_new |= self.merge_presence(id, &segment, wanted, source);

            segment
                .events
                .retain(|event| segment.steps.contains(&event.step) && self.accepts_event(id, *event, source));
            for event in segment.events {
                self.store_event(id, event);
            }
        }
        self.limit_events(id);
        is_new
    }

    /// Stores `segment` wherever it is more credible than what is known. Returns whether there was such a time.
    ///
    /// Unknown time is always filled. Time in which the host was up is never replaced. An outage is replaced if the
    /// host itself reports a new departure, or if a better-informed source saw the host up.
    fn merge_presence(&mut self, id: NodeId, segment: &Segment<'_>, wanted: &Steps, source: Option<NodeId>) -> bool {
        let status = if segment.slots.is_empty() { Status::Down } else { Status::Up };
        let log = &self.logs[&id];
        let explains_outage = source == Some(id) && segment.events.iter().any(|event| log.lacks_departure(*event));
        let presence = &log.presence;
        let is_replaced = |run: &Run| match run.status {
            Status::Unknown => true,
            Status::Up => false,
            Status::Down => {
                // `run` is the part of the outage that `segment` covers. Any source may correct a host's own account of
                // its outage, because that account may start too early.
                let is_own_account = run.source == Some(id) || self.contact.local_id() == Some(id);
                // A source may correct its own report. It may have shown an address that the host does not use
                // as down.
                let is_other_address =
                    run.source == source && presence.at(run.steps.start).steps.start <= segment.steps.start;
                // The host itself may correct any outage, because it may only have been cut off.
                let knows_better = status == Status::Up && (source == Some(id) || is_own_account || is_other_address);
                // Observers differ by a few steps at the ends of a real outage, which needs no correction. A `run` of
                // up to 30 s must therefore continue the source's data, or lie inside the segment. A segment that was
                // cut at `wanted.end` counts as going on.
                let is_continued = presence.at(run.steps.start.saturating_sub(1)).source == source;
                let is_inside = segment.steps.start < run.steps.start
                    && (run.steps.end < segment.steps.end || run.steps.end == wanted.end);
                explains_outage || knows_better && (is_continued || is_inside || length(&run.steps) > STARTUP_STEPS)
            }
        };
        let replaced: Vec<Run> = presence.runs(segment.steps.clone()).filter(is_replaced).collect();

        for Run { steps, .. } in &replaced {
            if status == Status::Up {
                self.add_readings(id, steps, |slot| segment.readings(slot));
            }
            let Some(log) = self.logs.get_mut(&id) else { break };
            log.presence.set(steps.clone(), status, source);
            // Unless the host itself reported this outage, mark it as time that the host has not been asked about.
            if status == Status::Down && source != Some(id) {
                log.asked_about_itself = log.asked_about_itself.min(steps.start);
            }
        }
        !replaced.is_empty()
    }

    /// Whether to store an event. A peer's event must be new, and lie in or next to a period that this peer supplied. A
    /// host's own departure may be up to five minutes earlier.
    fn accepts_event(&self, id: NodeId, event: Event<'_>, source: Option<NodeId>) -> bool {
        if source.is_none() {
            return true;
        }
        let log = &self.logs[&id];
        let nearby = event.step.saturating_sub(EVENT_JITTER_STEPS)..event.step + EVENT_JITTER_STEPS + 1;
        let mut known = log.stored_events.since(nearby.start).take_while(|known| known.step < nearby.end);
        if known.any(|known| (known.kind, known.reason) == (event.kind, event.reason)) {
            return false;
        }

        if source == Some(id) && log.lacks_departure(event) {
            return log.presence.runs(event.step..event.step + STEPS_PER_CELL + 1).any(|run| run.source == source);
        }

        // While not all hosts are known for this time, a period from any peer will do. A stored period may have
        // readings without events.
        let is_gap = self.coverage.at(event.step).status == Status::Unknown;
        log.presence.runs(nearby).any(|run| run.source == source || is_gap && run.source.is_some())
    }

    /// Writes the *coverage*: the first `count_max` parts of `steps` in which this daemon observed all hosts.
    pub(super) fn write_coverage(&self, out: &mut Writer, steps: Steps, to: Recipient, count_max: usize) {
        let runs: Vec<Run> = self.coverage.runs(steps).filter(Run::is_first_hand).take(count_max).collect();
        out.array_header(2 * runs.len());
        for run in runs {
            out.uint(to.step(run.steps.start));
            out.uint(length(&run.steps));
        }
    }

    /// Marks the parts of `wanted` as observed that [`History::write_coverage`] lists.
    pub(super) fn merge_coverage(
        &mut self,
        reader: &mut Reader<'_>,
        wanted: &Steps,
        source: Option<NodeId>,
    ) -> Result<(), CborError> {
        for _ in 0..reader.array_header()? / 2 {
            let gaps: Vec<Steps> =
                self.coverage.ranges(overlap(&read_steps(reader)?, wanted), Status::Unknown).collect();
            for gap in gaps {
                self.coverage.set(gap, Status::Up, source);
            }
        }
        Ok(())
    }
}

pub(super) fn read_step(reader: &mut Reader<'_>) -> Result<u64, CborError> {
    reader.uint::<u32>().map(u64::from)
}

pub(super) fn read_steps(reader: &mut Reader<'_>) -> Result<Steps, CborError> {
    let start = read_step(reader)?;
    Ok(start..start + read_step(reader)?)
}

pub(super) fn read_excerpt<'a>(reader: &mut Reader<'a>) -> Result<Excerpt<'a>, CborError> {
    let id = reader.id()?;
    let name = reader.name()?;
    let capacity = HostCapacity {
        cores: reader.optional_uint()?,
        memory_total_bytes: reader.optional_uint()?,
        gpus: reader.optional_uint()?,
    };

    let mut segments = Vec::new();
    while !reader.null() {
        segments.push(read_segment(reader)?);
    }
    Ok(Excerpt { id, name, capacity, segments })
}

fn read_segment<'a>(reader: &mut Reader<'a>) -> Result<Segment<'a>, CborError> {
    let steps = read_steps(reader)?;
    let mut slots: Vec<Steps> = Vec::new();
    for _ in 0..reader.array_header()? {
        let start = slots.last().map_or(steps.start, |slot| slot.end);
        slots.push(start..start + read_step(reader)?);
    }

    let mut columns = Vec::new();
    for index in 0..reader.array_header()? {
        let bytes = reader.bytes()?;
        // Later versions may have more metrics.
        if let Some(metric) = Metric::ALL.get(index)
            && bytes.len() == 2 * slots.len()
        {
            columns.push((*metric, bytes));
        }
    }

    let mut events = Vec::new();
    for _ in 0..reader.array_header()? {
        reader.expect_array(3)?;
        events.push(Event {
            step: steps.start + read_step(reader)?,
            kind: EventKind::parse(reader.text()?),
            reason: reader.text()?,
        });
    }
    Ok(Segment { steps, slots, columns, events })
}
