//! Backfill: fetches history from peers for the time when this daemon was not running.
//!
//! After each sample, the daemon asks one peer for the next pieces. Received cells only fill gaps, and their source is
//! recorded. Backfilled data and user counts are never passed on, so a malicious member can falsify only the gaps of
//! the hosts that ask it, and only under its own name.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::metric::MISSING_SAMPLE;
use super::ring::{HostRingBuffers, ring_index};
use super::{
    HOSTS_MAX, History, Metric, RecordedHostState, STEP_DURATION, STEPS_PER_AGGREGATE, StateChange, push_event,
};
use crate::model::cbor::{CborError, Reader, Writer};
use crate::model::{BackfillMessage, BackfilledPeriod, HostName, NodeId, Timestamp};

/// A piece fits the smallest datagram.
const REPLY_CHUNK_BYTES_MAX: usize = 900;

/// Pieces sent per sample interval to all requesters together, which keeps backfill below 1.5 kB/s.
const REPLY_CHUNKS_PER_STEP_MAX: usize = 8;

/// Unanswered requests after which a peer counts as silent, and silent peers after which backfill stops.
const UNANSWERED_REQUESTS_MAX: u8 = 3;
const UNRESPONSIVE_PEERS_MAX: u8 = 5;

/// Complete answers after which backfill stops. A gap that is still open then was probably a cluster-wide outage.
const FINISHED_PEERS_MAX: usize = 32;

/// Maximum number of backfilled ranges. Further gaps stay unfilled.
const BACKFILLED_RANGES_MAX: usize = 16;

/// The metrics that are shared. User counts are not.
const BACKFILLED_METRICS: [Metric; 3] = [Metric::Load, Metric::Memory, Metric::Gpus];

/// A cursor: the next host and the index of its next metric.
type BackfillCursor = (NodeId, u8);

const START_CURSOR: BackfillCursor = (NodeId::from_bytes([0; 6]), 0);

/// A range of steps without samples, and the progress of its backfill.
#[derive(Clone, Copy, Debug)]
pub(super) struct HistoryGap {
    pub from: u64,
    pub to: u64,
    peer: Option<NodeId>,
    cursor: BackfillCursor,
    /// Whether the current peer has sent new data since the last request.
    has_new_data: bool,
    /// Whether the current peer has sent any new data.
    has_peer_sent_data: bool,
    /// Whether the current peer has sent its last piece.
    is_finished: bool,
    unanswered_requests: u8,
    unresponsive_peer_count: u8,
    /// Peers that have sent all they have.
    finished_peer_count: usize,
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
    from_seconds_ago: u32,
    until_seconds_ago: u32,
    cursor: BackfillCursor,
}

/// One metric of one host.
struct ReceivedMetricColumn<'a> {
    host: NodeId,
    name: HostName,
    /// 1 if the host left, 2 if it died, otherwise 0. `last_sample_age_seconds` is the age of its last sample in seconds.
    departure_code: u8,
    last_sample_age_seconds: u32,
    metric: Metric,
    /// How long ago the last cell ended.
    last_aggregate_age_seconds: u32,
    /// Two bytes each.
    aggregates: &'a [u8],
}

impl BackfilledRange {
    /// The first step of the range.
    pub fn first_step(&self) -> u64 {
        self.from
    }

    pub fn ends_after_step(&self, step: u64) -> bool {
        self.to > step
    }
}

impl HistoryGap {
    /// Returns `None` if the range holds no complete cell or too many ranges are backfilled already.
    pub fn from_step_range(from: u64, to: u64, backfilled: &[BackfilledRange]) -> Option<Self> {
        let spans_full_aggregate = (to / STEPS_PER_AGGREGATE as u64) > from.div_ceil(STEPS_PER_AGGREGATE as u64);
        if !spans_full_aggregate || backfilled.len() >= BACKFILLED_RANGES_MAX {
            return None;
        }

        Some(Self {
            from,
            to,
            peer: None,
            cursor: START_CURSOR,
            has_new_data: false,
            has_peer_sent_data: false,
            is_finished: false,
            unanswered_requests: 0,
            unresponsive_peer_count: 0,
            finished_peer_count: 0,
        })
    }
}

impl History {
    /// The next request and its recipient. `live_peers` lists the live peers, sorted by id.
    pub fn next_backfill_request(
        &mut self,
        now: Timestamp,
        local_id: NodeId,
        live_peers: impl FnOnce() -> Vec<NodeId>,
    ) -> Option<(NodeId, BackfillMessage)> {
        if self.step < self.startup_end_step {
            return None;
        }
        let mut gap = self.gap?;
        let live_peers = live_peers();
        let first = live_peers.first()?;

        gap.unanswered_requests = if std::mem::take(&mut gap.has_new_data) { 0 } else { gap.unanswered_requests + 1 };
        if gap.peer.is_none() || gap.is_finished || gap.unanswered_requests > UNANSWERED_REQUESTS_MAX {
            // Ask the successor on the ring, which spreads the requests after a power failure.
            let previous_peer = gap.peer.unwrap_or(local_id);
            let next = live_peers.iter().find(|id| **id > previous_peer).unwrap_or(first);
            gap = HistoryGap {
                peer: Some(*next),
                cursor: START_CURSOR,
                unanswered_requests: 0,
                has_peer_sent_data: false,
                is_finished: false,
                unresponsive_peer_count: gap.unresponsive_peer_count + 1,
                ..gap
            };
        }

        if gap.unresponsive_peer_count > UNRESPONSIVE_PEERS_MAX
            || gap.finished_peer_count >= live_peers.len().min(FINISHED_PEERS_MAX)
        {
            self.gap = None;
            return None;
        }
        self.gap = Some(gap);

        let mut out = Writer::default();
        out.array_header(3);
        out.uint(self.seconds_since(now, gap.from));
        out.uint(self.seconds_since(now, gap.to));
        write_cursor(&mut out, gap.cursor);
        Some((gap.peer?, BackfillMessage::Asked(out.into_bytes().into())))
    }

    fn seconds_since(&self, now: Timestamp, step: u64) -> u32 {
        u32::try_from(now.since(self.time_of_step(step)).as_secs()).unwrap_or(u32::MAX)
    }

    fn step_at_seconds_ago(&self, now: Timestamp, seconds: u32) -> u64 {
        now.before(Duration::from_secs(seconds.into())).since(self.step_zero_time).as_secs() / STEP_DURATION.as_secs()
    }

    /// Handles a message from `sender` and returns the replies. `chunks_sent` counts the pieces sent in this interval.
    pub fn handle_backfill_message(
        &mut self,
        now: Timestamp,
        sender: NodeId,
        message: &BackfillMessage,
        chunks_sent: &mut usize,
    ) -> Vec<BackfillMessage> {
        match message {
            BackfillMessage::Asked(payload) => {
                let Ok(request) = read_request(payload) else { return Vec::new() };
                let chunks =
                    self.encode_reply_chunks(now, &request, REPLY_CHUNKS_PER_STEP_MAX.saturating_sub(*chunks_sent));
                *chunks_sent += chunks.len();
                chunks.into_iter().map(|chunk| BackfillMessage::Told(chunk.into())).collect()
            }
            BackfillMessage::Told(chunk) => {
                // The rest of a malformed piece is ignored.
                let _ = self.merge_reply_chunk(now, sender, chunk);
                Vec::new()
            }
        }
    }

    fn encode_reply_chunks(&self, now: Timestamp, request: &BackfillRequest, max_chunks: usize) -> Vec<Vec<u8>> {
        let current_aggregate_index = self.step / STEPS_PER_AGGREGATE as u64;
        let from = self.step_at_seconds_ago(now, request.from_seconds_ago).div_ceil(STEPS_PER_AGGREGATE as u64);
        let from = from.max((current_aggregate_index + 1).saturating_sub(self.aggregate_count as u64));
        let until = (self.step_at_seconds_ago(now, request.until_seconds_ago) / STEPS_PER_AGGREGATE as u64)
            .min(current_aggregate_index);

        let mut next = Some(request.cursor);
        let mut chunks = Vec::new();
        while let Some(cursor) = next
            && chunks.len() < max_chunks
        {
            let (columns, next_cursor) = self.encode_columns(now, cursor, from..until);
            next = next_cursor;

            let mut out = Writer::default();
            out.array_header(4);
            write_cursor(&mut out, cursor);
            out.bool(next.is_none());
            write_cursor(&mut out, next.unwrap_or(cursor));
            out.append_raw_bytes(&columns);
            chunks.push(out.into_bytes());
        }
        chunks
    }

    /// The columns that fit in one piece, and the cursor for the next piece.
    fn encode_columns(
        &self,
        now: Timestamp,
        from: BackfillCursor,
        aggregates: std::ops::Range<u64>,
    ) -> (Vec<u8>, Option<BackfillCursor>) {
        let mut columns = Vec::new();
        let mut length = 0;
        for (id, host_buffers) in self.hosts.range(from.0..) {
            let first_metric = if *id == from.0 { from.1 } else { 0 };
            for (number, metric) in (0..).zip(BACKFILLED_METRICS).filter(|(number, _)| *number >= first_metric) {
                let Some(column) = self.encode_column(now, *id, host_buffers, metric, aggregates.clone()) else {
                    continue;
                };
                if length + column.len() > REPLY_CHUNK_BYTES_MAX {
                    return (encode_array(&columns), Some((*id, number)));
                }
                length += column.len();
                columns.push(column);
            }
        }
        (encode_array(&columns), None)
    }

    fn encode_column(
        &self,
        now: Timestamp,
        id: NodeId,
        host_buffers: &HostRingBuffers,
        metric: Metric,
        aggregates: std::ops::Range<u64>,
    ) -> Option<Vec<u8>> {
        let stored = &host_buffers.columns[metric as usize].as_ref()?.aggregates;
        let is_backfilled = |aggregate_index: u64| {
            self.backfilled_ranges
                .iter()
                .any(|range| (range.from..range.to).contains(&(aggregate_index * STEPS_PER_AGGREGATE as u64)))
        };
        let local_aggregate = |aggregate_index: u64| {
            if aggregate_index < host_buffers.first_step / STEPS_PER_AGGREGATE as u64 || is_backfilled(aggregate_index)
            {
                return None;
            }
            stored.get(ring_index(aggregate_index, self.aggregate_count.max(1))).copied()
        };
        let has_local_value =
            |aggregate_index: &u64| local_aggregate(*aggregate_index).is_some_and(|(mean, _)| mean != MISSING_SAMPLE);
        let first = aggregates.clone().find(has_local_value)?;
        let last = aggregates.rev().find(has_local_value)?;

        let departure_code = match host_buffers.state {
            RecordedHostState::Left => 1_u8,
            RecordedHostState::Dead => 2,
            RecordedHostState::Up | RecordedHostState::Drained(_) | RecordedHostState::Suspected => 0,
        };
        let aggregate_bytes = |aggregate_index| {
            local_aggregate(aggregate_index).map_or([MISSING_SAMPLE, MISSING_SAMPLE], |(mean, max)| [mean, max])
        };
        let bytes: Vec<u8> = (first..=last).flat_map(aggregate_bytes).collect();

        let mut out = Writer::default();
        out.array_header(7);
        out.id(id);
        out.text(host_buffers.name.as_str());
        out.uint(departure_code);
        out.uint(self.seconds_since(now, host_buffers.last_step));
        out.uint(metric as u8);
        out.uint(self.seconds_since(now, (last + 1) * STEPS_PER_AGGREGATE as u64));
        out.bytes(&bytes);
        Some(out.into_bytes())
    }

    fn merge_reply_chunk(&mut self, now: Timestamp, sender: NodeId, chunk: &[u8]) -> Result<(), CborError> {
        let Some(gap) = self.gap.filter(|gap| gap.peer == Some(sender) && !gap.is_finished) else {
            return Ok(());
        };
        let Some(sender_name) = self.hosts.get(&sender).map(|host_buffers| host_buffers.name.clone()) else {
            return Ok(());
        };

        let mut reader = Reader::new(chunk);
        reader.expect_array(4)?;
        let cursor = read_cursor(&mut reader)?;
        // A piece was lost. The next request resumes from it.
        if cursor != gap.cursor {
            return Ok(());
        }

        let is_last = reader.bool()?;
        let next = read_cursor(&mut reader)?;
        let mut has_new_data = false;
        for _ in 0..reader.array_header()? {
            let column = read_column(&mut reader)?;
            if let Some(from) = self.fill_gap_from_column(now, gap, &column) {
                has_new_data = true;
                self.record_backfilled_range(&sender_name, from, gap.to);
            }
        }

        let is_complete = is_last || next <= cursor;
        let has_peer_sent_data = gap.has_peer_sent_data || has_new_data;
        let has_new_data = gap.has_new_data || has_new_data;
        self.gap = if is_complete {
            let remaining = if has_peer_sent_data { self.remaining_gap(gap) } else { Some(gap) };
            // Move on to the next peer without counting this one as silent.
            remaining.map(|remaining| HistoryGap {
                is_finished: true,
                unresponsive_peer_count: gap.unresponsive_peer_count.saturating_sub(1),
                finished_peer_count: gap.finished_peer_count + 1,
                ..remaining
            })
        } else {
            Some(HistoryGap { cursor: next, has_new_data, has_peer_sent_data, ..gap })
        };
        Ok(())
    }

    fn record_backfilled_range(&mut self, source: &HostName, from: u64, to: u64) {
        match self.backfilled_ranges.iter_mut().find(|range| range.to == to && range.by == source.as_str()) {
            Some(range) => range.from = range.from.min(from),
            None => self.backfilled_ranges.push(BackfilledRange { by: source.to_string(), from, to }),
        }
    }

    /// Narrows `gap` to the cells for which no host has data. One cell at either end does not count, because the
    /// cell boundaries of two daemons differ.
    fn remaining_gap(&self, gap: HistoryGap) -> Option<HistoryGap> {
        const STEPS: u64 = STEPS_PER_AGGREGATE as u64;
        let oldest_aggregate_index = (self.step / STEPS + 1).saturating_sub(self.aggregate_count as u64);
        let aggregates = gap.from.div_ceil(STEPS).max(oldest_aggregate_index) + 1..(gap.to / STEPS).saturating_sub(1);

        let is_empty = |aggregate_index: &u64| {
            let mut columns = self.hosts.values().flat_map(|host_buffers| host_buffers.columns.iter().flatten());
            columns.all(|column| {
                column
                    .aggregates
                    .get(ring_index(*aggregate_index, self.aggregate_count))
                    .is_none_or(|(mean, _)| *mean == MISSING_SAMPLE)
            })
        };

        let first = aggregates.clone().find(is_empty)?;
        let last = aggregates.rev().find(is_empty)?;
        HistoryGap::from_step_range((first - 1) * STEPS, (last + 2) * STEPS, &self.backfilled_ranges)
            .map(|remaining| HistoryGap { peer: gap.peer, ..remaining })
    }

    /// Fills gaps from `column`. Returns the first step covered, or `None` if nothing was new.
    fn fill_gap_from_column(&mut self, now: Timestamp, gap: HistoryGap, column: &ReceivedMetricColumn) -> Option<u64> {
        let current_aggregate_index = self.step / STEPS_PER_AGGREGATE as u64;
        let aggregates = self.aggregate_count;
        let half_aggregate_seconds = STEP_DURATION.as_secs() as u32 * STEPS_PER_AGGREGATE as u32 / 2;
        let step = |aggregates_back: u32| {
            self.step_at_seconds_ago(
                now,
                column
                    .last_aggregate_age_seconds
                    .saturating_add(half_aggregate_seconds + aggregates_back * 2 * half_aggregate_seconds),
            )
        };
        let new_aggregates: Vec<(u64, (u8, u8))> = (0_u32..)
            .zip(column.aggregates.chunks_exact(2).rev())
            .filter(|(_, cell)| cell[0] != MISSING_SAMPLE)
            .map(|(aggregates_back, cell)| (step(aggregates_back), (cell[0], cell[1])))
            .filter(|(step, _)| (gap.from..gap.to).contains(step))
            .map(|(step, cell)| (step / STEPS_PER_AGGREGATE as u64, cell))
            .filter(|(aggregate_index, _)| {
                *aggregate_index < current_aggregate_index
                    && aggregate_index + aggregates as u64 > current_aggregate_index
            })
            .collect();

        let first =
            new_aggregates.iter().map(|(aggregate_index, _)| aggregate_index * STEPS_PER_AGGREGATE as u64).min()?;
        if !self.hosts.contains_key(&column.host) && !self.add_departed_host(now, column) {
            return None;
        }
        let host_buffers = self.hosts.get_mut(&column.host)?;
        host_buffers.first_step = host_buffers.first_step.min(first);

        let stored = host_buffers.aggregates_mut(column.metric, self.step, aggregates);
        let mut is_new = false;
        for (aggregate_index, (mean, max)) in new_aggregates {
            if let Some(stored) =
                stored.get_mut(ring_index(aggregate_index, aggregates)).filter(|stored| stored.0 == MISSING_SAMPLE)
            {
                *stored = (mean, max.max(mean));
                is_new = true;
            }
        }
        is_new.then_some(first)
    }

    /// Adds a host that left or died during the gap. A peer could invent these, so they may not outnumber the live
    /// hosts.
    fn add_departed_host(&mut self, now: Timestamp, column: &ReceivedMetricColumn) -> bool {
        let departed_count = self.hosts.values().filter(|host_buffers| !host_buffers.state.is_alive()).count();
        if column.departure_code == 0 || departed_count * 2 >= self.hosts.len() || self.hosts.len() >= HOSTS_MAX / 2 {
            return false;
        }

        let state = if column.departure_code == 1 { RecordedHostState::Left } else { RecordedHostState::Dead };
        let step = self.step_at_seconds_ago(now, column.last_sample_age_seconds).min(self.step);
        self.hosts.insert(column.host, HostRingBuffers::new(column.name.clone(), step, state.clone()));
        let host = column.host;
        let name = column.name.clone();
        push_event(
            &mut self.events,
            &mut self.archive,
            StateChange { step, host, name, old_state: Some(RecordedHostState::Up), new_state: state },
        );
        self.events.make_contiguous().sort_by_key(|event| event.step);
        true
    }

    /// The backfilled ranges and their sources.
    pub(super) fn backfilled_periods(&self, now: Timestamp) -> Vec<BackfilledPeriod> {
        let seconds_ago = |step: u64| now.since(self.time_of_step(step)).as_secs();
        let to_period = |range: &BackfilledRange| {
            Some(BackfilledPeriod {
                name: range.by.parse().ok()?,
                from_seconds: seconds_ago(range.from),
                until_seconds: seconds_ago(range.to),
            })
        };
        self.backfilled_ranges.iter().filter_map(to_period).collect()
    }
}

fn encode_array(columns: &[Vec<u8>]) -> Vec<u8> {
    let mut out = Writer::default();
    out.array_header(columns.len());
    columns.iter().for_each(|column| out.append_raw_bytes(column));
    out.into_bytes()
}

fn write_cursor(out: &mut Writer, (id, metric): BackfillCursor) {
    out.array_header(2);
    out.id(id);
    out.uint(metric);
}

fn read_cursor(reader: &mut Reader<'_>) -> Result<BackfillCursor, CborError> {
    reader.expect_array(2)?;
    Ok((reader.id()?, reader.uint()?))
}

fn read_request(payload: &[u8]) -> Result<BackfillRequest, CborError> {
    let mut reader = Reader::new(payload);
    reader.expect_array(3)?;
    let request = BackfillRequest {
        from_seconds_ago: reader.uint()?,
        until_seconds_ago: reader.uint()?,
        cursor: read_cursor(&mut reader)?,
    };
    reader.expect_end()?;
    Ok(request)
}

fn read_column<'a>(reader: &mut Reader<'a>) -> Result<ReceivedMetricColumn<'a>, CborError> {
    reader.expect_array(7)?;
    Ok(ReceivedMetricColumn {
        host: reader.id()?,
        name: reader.name()?,
        departure_code: reader.uint()?,
        last_sample_age_seconds: reader.uint()?,
        metric: *BACKFILLED_METRICS.get(reader.uint::<usize>()?).ok_or(CborError::OutOfRange)?,
        last_aggregate_age_seconds: reader.uint()?,
        aggregates: reader.bytes()?,
    })
}
