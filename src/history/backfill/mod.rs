//! Fills the gaps in this daemon's history by asking its peers, so that a host that was off overnight can still show
//! the night. The daemon calls this module after each sample. See `docs/internals/protocol.md`.
//!
//! A *fetch* asks one peer about one period, and only one runs at a time. It asks either about all hosts (*the lab*),
//! or about a time in which the peer itself seemed down. What a peer has observed never changes, so it is asked about
//! each period only once.
//!
//! A daemon passes on only what it observed itself, and no counts of logged-in users. A malicious peer can therefore
//! falsify only its own past and the gaps of those that ask it, and only under its own name.
//!
//! A *step* is 5 s, a *cell* is five minutes, and a *piece* is one datagram of a reply.

mod responder;

use std::cmp::Reverse;
use std::collections::BTreeMap;

use super::excerpt::{read_excerpt, read_step};
use super::log::HostLog;
use super::presence::{Status, Steps, length};
use super::{History, STARTUP_STEPS, STEP_DURATION, STEPS_PER_CELL, STEPS_PER_HOUR};
use crate::model::cbor::{CborError, Reader, Writer};
use crate::model::{BackfillMessage, NodeId, Timestamp};

/// The first item of a message.
const REQUEST: u8 = 0;
const EXCERPTS: u8 = 1;
const END: u8 = 2;
const BUSY: u8 = 3;

/// The payload of a piece, which then fits the smallest datagram.
const PIECE_BYTES_MAX: usize = 900;

/// The most pieces in the reply to one request.
const PIECES_PER_REQUEST_MAX: usize = 32;

/// Shorter gaps come from the rounding between two daemons' steps.
const GAP_STEPS_MIN: u64 = 3;

/// A fetch is abandoned after this many steps without an answer, which allow three requests.
const SILENT_STEPS_MAX: u8 = 5;

/// The range of pauses after a peer has said that it is busy. Each host chooses by its id, or hosts that booted
/// together would keep asking in the same steps and leave the peer idle in the others.
const BUSY_STEPS: Steps = 2..7;

/// A fetch is abandoned after this long in any case, so that a peer that never finishes cannot block the others.
const FETCH_STEPS_MAX: u64 = 2 * STEPS_PER_HOUR;

/// After this many peers in a row had nothing new, the rest are asked at a slow pace: one every two minutes.
const FRUITLESS_FETCHES_MAX: u32 = 24;
const SLOW_PACE_STEPS: u64 = 24;

/// The host and the step at which a piece starts. It orders the pieces, and lets a request resume after a loss.
type Cursor = (NodeId, u64);

const FIRST_ID: NodeId = NodeId::from_bytes([0; 6]);

/// A peer that can be asked.
#[derive(Clone, Copy, Debug)]
pub struct LivePeer {
    /// Its id.
    pub id: NodeId,
    /// The time since it booted, or 0 if that is unknown.
    pub uptime_seconds: u64,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Backfill {
    fetch: Option<Fetch>,
    /// No request is sent before this step.
    next_request_step: u64,
    /// If there was nothing to ask, the step of the next search.
    next_search_step: u64,
    fruitless_fetches: u32,
    /// Whether no peer is left to ask about all hosts.
    pub has_asked_all_peers: bool,
    /// For each peer that did not answer, the step from which it is asked again and the length of that pause.
    retries: BTreeMap<NodeId, (u64, u64)>,
}

impl Backfill {
    /// Notes that there may be a new gap, or a new peer to ask.
    pub fn review(&mut self) {
        self.next_search_step = 0;
        self.has_asked_all_peers = false;
    }

    /// Stops asking a peer that no longer has this id.
    pub fn forget_peer(&mut self, id: NodeId) {
        self.fetch.take_if(|fetch| fetch.peer == id);
        self.retries.remove(&id);
    }
}

#[derive(Clone, Debug)]
struct Fetch {
    peer: NodeId,
    steps: Steps,
    is_about_lab: bool,
    cursor: Cursor,
    /// The pieces that have overtaken an earlier one, by their cursors.
    early_pieces: BTreeMap<Cursor, Box<[u8]>>,
    deadline_step: u64,
    silent_steps: u8,
    has_new_data: bool,
}

impl History {
    /// The request to send after a sample, and its recipient.
    pub fn next_backfill_request(
        &mut self,
        now: Timestamp,
        local_id: NodeId,
        live_peers: impl FnOnce() -> Vec<LivePeer>,
    ) -> Option<(NodeId, BackfillMessage)> {
        // `coverage` is up wherever all hosts are known. Wait a few steps after a gap in it, so that the peers have
        // sampled the gap's end too.
        let coverage = self.coverage.at(self.step);
        let is_settled = coverage.status == Status::Up && self.step >= coverage.steps.start + GAP_STEPS_MIN;
        if !is_settled || self.step < self.backfill.next_request_step {
            return None;
        }

        self.abandon_stalled_fetch();
        if self.backfill.fetch.is_none() && self.step >= self.backfill.next_search_step {
            self.backfill.fetch = self.choose_fetch(local_id, &live_peers());
            self.backfill.has_asked_all_peers = self.backfill.fetch.as_ref().is_none_or(|fetch| !fetch.is_about_lab);
            if self.backfill.fetch.is_none() {
                self.backfill.next_search_step = self.step + STEPS_PER_CELL;
                self.backfill.fruitless_fetches = 0;
            }
        }

        self.backfill.fetch.as_mut()?.silent_steps += 1;
        let fetch = self.backfill.fetch.as_ref()?;
        // Ask in step 1 and, without an answer, again in steps 3 and 4. Steps 2 and 5 only wait. A reply takes up to
        // two steps, because both sides handle messages only when they sample.
        if matches!(fetch.silent_steps, 2 | 5) {
            return None;
        }
        Some((fetch.peer, BackfillMessage::Asked(self.encode_request(now, fetch).into())))
    }

    /// Ends a fetch that is unanswered or overdue. Its peer is not asked for five minutes, and the pause doubles each
    /// time until a fetch from that peer completes.
    fn abandon_stalled_fetch(&mut self) {
        let step = self.step;
        let is_stalled = |fetch: &mut Fetch| fetch.silent_steps >= SILENT_STEPS_MAX || step >= fetch.deadline_step;
        let Some(fetch) = self.backfill.fetch.take_if(is_stalled) else { return };
        let pause = self.backfill.retries.get(&fetch.peer).map_or(STEPS_PER_CELL, |(_, pause)| 2 * pause);
        self.backfill.retries.retain(|id, _| self.hosts.contains_key(id));
        self.backfill.retries.insert(fetch.peer, (step + pause, pause));
        self.set_pace(&fetch);
    }

    /// Chooses the next peer and period.
    fn choose_fetch(&self, local_id: NodeId, peers: &[LivePeer]) -> Option<Fetch> {
        let candidates = peers.iter().filter_map(|peer| {
            if self.backfill.retries.get(&peer.id).is_some_and(|(retry_step, _)| self.step < *retry_step) {
                return None;
            }
            let log = self.logs.get(&peer.id)?;
            let lab_gap = self.next_lab_gap(log);
            let is_about_lab = lab_gap.is_some();
            let steps = lab_gap.or_else(|| self.next_outage(peer.id, log))?;

            let boot_step = self.step.saturating_sub(peer.uptime_seconds / STEP_DURATION.as_secs());
            let missed_hours = boot_step.saturating_sub(steps.start).div_ceil(STEPS_PER_HOUR);
            let up_hours = log.presence.count(0..self.step, Status::Up) / STEPS_PER_HOUR;
            // The lowest rank wins. Gaps about all hosts come first. Then prefer a peer that booted before the period,
            // and then one that is seldom down. Ties go to this host's successor by id, which spreads the requests.
            let rank = (!is_about_lab, missed_hours, Reverse(up_hours), peer.id < local_id, peer.id);
            Some((rank, peer.id, steps, is_about_lab))
        });

        let (_, peer, steps, is_about_lab) = candidates.min_by_key(|(rank, ..)| *rank)?;
        // Start one cell early, because a host dates its crash by its last stored record, which may be that much before
        // its peers lost it.
        let steps = steps.start.saturating_sub(STEPS_PER_CELL)..steps.end;
        Some(Fetch {
            peer,
            cursor: (if is_about_lab { FIRST_ID } else { peer }, steps.start),
            steps,
            is_about_lab,
            early_pieces: BTreeMap::new(),
            deadline_step: self.step + FETCH_STEPS_MAX,
            silent_steps: 0,
            has_new_data: false,
        })
    }

    /// The first period in which the lab was not observed, and about which `peer` has not answered yet. Short gaps do
    /// not count.
    fn next_lab_gap(&self, peer: &HostLog) -> Option<Steps> {
        let unasked = peer.asked_about_lab.max(self.retention_start())..self.step;
        self.coverage.ranges(unasked, Status::Unknown).find(|gap| length(gap) >= GAP_STEPS_MIN)
    }

    /// The next period to ask peer `id` about itself: it is not known to have been up, and has not reported on that
    /// time. Short unobserved periods alone do not count.
    fn next_outage(&self, id: NodeId, peer: &HostLog) -> Option<Steps> {
        let unasked = peer.asked_about_itself.max(peer.presence.start()).max(self.retention_start())..self.step;
        let runs: Vec<_> = peer.presence.runs(unasked).collect();
        runs.split(|run| run.status == Status::Up || run.source == Some(id))
            .find(|outage| outage.iter().any(|run| run.status == Status::Down || length(&run.steps) > STARTUP_STEPS))
            .map(|outage| outage[0].steps.start..outage[outage.len() - 1].steps.end)
    }

    fn encode_request(&self, now: Timestamp, fetch: &Fetch) -> Vec<u8> {
        let mut out = Writer::default();
        out.uint(REQUEST);
        out.uint(now.since(self.step_zero_time).as_millis() as u64);
        out.uint(fetch.steps.start);
        out.uint(length(&fetch.steps));
        out.bool(fetch.is_about_lab);
        write_cursor(&mut out, fetch.cursor);
        out.optional_uint(self.wall_seconds(now));
        out.into_bytes()
    }

    fn wall_seconds(&self, now: Timestamp) -> Option<u64> {
        self.start_times.map(|(started_at, wall_seconds)| wall_seconds + now.since(started_at).as_secs())
    }

    /// Handles a message from `sender` and returns the replies. `pieces_sent` counts the pieces sent in this step.
    pub fn handle_backfill_message(
        &mut self,
        received_at: Timestamp,
        sender: NodeId,
        message: &BackfillMessage,
        pieces_sent: &mut usize,
    ) -> Vec<BackfillMessage> {
        if let BackfillMessage::Asked(_) = message {
            let pieces = self.answer_request(received_at, &mut Reader::new(message.as_bytes()), pieces_sent);
            return pieces.unwrap_or_default().into_iter().map(|piece| BackfillMessage::Told(piece.into())).collect();
        }

        let Some(mut fetch) = self.backfill.fetch.take_if(|fetch| fetch.peer == sender) else { return Vec::new() };
        let is_finished = self.merge_in_order(message.as_bytes(), &mut fetch);
        // The rest of a malformed piece is ignored.
        if is_finished.unwrap_or(false) {
            self.finish_fetch(&fetch);
        } else {
            self.backfill.fetch = Some(fetch);
        }
        Vec::new()
    }

    /// Merges `piece` and the early pieces that follow it. Returns whether the last piece was among them.
    fn merge_in_order(&mut self, piece: &[u8], fetch: &mut Fetch) -> Result<bool, CborError> {
        let mut is_last = self.merge_piece(piece, fetch)?;
        while !is_last && let Some(next) = fetch.early_pieces.remove(&fetch.cursor) {
            is_last = self.merge_piece(&next, fetch)?;
        }
        fetch.early_pieces.retain(|cursor, _| *cursor > fetch.cursor);
        Ok(is_last)
    }

    /// Returns whether the piece is the last.
    fn merge_piece(&mut self, piece: &[u8], fetch: &mut Fetch) -> Result<bool, CborError> {
        let reader = &mut Reader::new(piece);
        let kind: u8 = reader.uint()?;
        // A piece names the end of the period that it answers. A piece for another period is ignored.
        if read_step(reader)? != fetch.steps.end {
            return Ok(false);
        }

        // A piece that arrives out of order waits for its turn.
        let cursor = read_cursor(reader)?;
        if cursor != fetch.cursor {
            if fetch.early_pieces.len() < PIECES_PER_REQUEST_MAX {
                fetch.early_pieces.insert(cursor, piece.into());
            }
            return Ok(false);
        }

        match kind {
            EXCERPTS => {
                let next = read_cursor(reader)?;
                while !reader.is_empty() {
                    let excerpt = read_excerpt(reader)?;
                    // A peer that was asked about itself may report no other host. `stored_id` recognises it by name if
                    // the excerpt has another id.
                    if fetch.is_about_lab || self.stored_id(excerpt.id, &excerpt.name) == fetch.peer {
                        fetch.has_new_data |= self.merge_excerpt(excerpt, &fetch.steps, Some(fetch.peer));
                    }
                }
                fetch.cursor = next;
            }
            END if fetch.is_about_lab => self.merge_coverage(reader, &fetch.steps, Some(fetch.peer))?,
            END => {}
            BUSY => {
                let spread = self.contact.local_id().map_or(0, NodeId::as_u64) % length(&BUSY_STEPS);
                self.backfill.next_request_step = self.step + BUSY_STEPS.start + spread;
            }
            _ => return Err(CborError::OutOfRange),
        }
        fetch.silent_steps = 0;
        Ok(kind == END)
    }

    fn finish_fetch(&mut self, fetch: &Fetch) {
        if let Some(log) = self.logs.get_mut(&fetch.peer) {
            let asked = if fetch.is_about_lab { &mut log.asked_about_lab } else { &mut log.asked_about_itself };
            *asked = fetch.steps.end;
        }
        if fetch.has_new_data {
            self.adopt_logged_states();
        }
        self.backfill.retries.remove(&fetch.peer);
        self.set_pace(fetch);
    }

    fn set_pace(&mut self, ended: &Fetch) {
        self.backfill.fruitless_fetches = if ended.has_new_data { 0 } else { self.backfill.fruitless_fetches + 1 };
        if self.backfill.fruitless_fetches >= FRUITLESS_FETCHES_MAX {
            self.backfill.next_request_step = self.step + SLOW_PACE_STEPS;
        }
    }
}

fn write_cursor(out: &mut Writer, (id, step): Cursor) {
    out.id(id);
    out.uint(step);
}

fn read_cursor(reader: &mut Reader<'_>) -> Result<Cursor, CborError> {
    Ok((reader.id()?, read_step(reader)?))
}
