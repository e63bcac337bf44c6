//! Answers a peer's *backfill* request, which asks for history that the peer did not observe itself.
//!
//! The request names a period in *steps* of 5 s, and is either about all hosts (*the lab*) or about this one. Each
//! daemon numbers its steps differently, so the reply is converted to the requester's. It consists of *pieces* of one
//! datagram each. A *cursor* (host and step) says where a piece starts.

use super::{BUSY, Cursor, END, EXCERPTS, PIECE_BYTES_MAX, PIECES_PER_REQUEST_MAX, REQUEST, read_cursor, write_cursor};
use crate::history::excerpt::{Recipient, read_steps};
use crate::history::presence::Steps;
use crate::history::recorder::CORRECTION_PERIOD;
use crate::history::{History, STEP_DURATION};
use crate::model::Timestamp;
use crate::model::cbor::{CborError, Reader, Writer};

/// Pieces sent per step to all requesters together. They fit in a socket's buffer, and amount to 19 kB/s.
const PIECES_PER_STEP_MAX: usize = 96;

/// The last piece lists the periods in which this daemon observed the whole lab, in up to ten bytes each.
const COVERAGE_PERIODS_MAX: usize = PIECE_BYTES_MAX / 10;

/// Two wall clocks count as agreeing up to this difference, which is the five-minute resolution of stored readings.
const CLOCK_DIFFERENCE_SECONDS_MAX: u64 = 300;

struct Request {
    /// In the requester's steps, as are cursors.
    steps: Steps,
    is_about_lab: bool,
    requester: Recipient,
}

impl Request {
    /// The requested period from `start` on, converted to this daemon's steps.
    fn own_steps(&self, start: u64) -> Steps {
        let offset = -self.requester.step_offset;
        start.saturating_add_signed(offset)..self.steps.end.saturating_add_signed(offset)
    }

    fn start_piece(&self, kind: u8, cursor: Cursor) -> Writer {
        let mut out = Writer::default();
        out.uint(kind);
        out.uint(self.steps.end);
        write_cursor(&mut out, cursor);
        out
    }
}

impl History {
    pub(super) fn answer_request(
        &self,
        received_at: Timestamp,
        reader: &mut Reader<'_>,
        pieces_sent: &mut usize,
    ) -> Result<Vec<Vec<u8>>, CborError> {
        if reader.uint::<u8>()? != REQUEST {
            return Err(CborError::OutOfRange);
        }
        // The request states the requester's time since its step 0. If the requester is at step 1000 and this daemon at
        // step 400, `step_offset` is 600.
        let lead_millis = reader.uint::<u64>()? as f64 - received_at.since(self.step_zero_time).as_millis() as f64;
        let step_offset = (lead_millis / STEP_DURATION.as_millis() as f64).round() as i64;
        let requester = Recipient { step_offset, gets_user_counts: false };
        let request = Request { steps: read_steps(reader)?, is_about_lab: reader.bool()?, requester };
        let mut cursor = read_cursor(reader)?;
        if self.may_be_misdated(received_at, request.own_steps(request.steps.start).start, reader.optional_uint()?) {
            // The requester turns to other peers, and asks again later.
            return Ok(Vec::new());
        }

        let allowance = PIECES_PER_STEP_MAX.saturating_sub(*pieces_sent).min(PIECES_PER_REQUEST_MAX);
        if allowance == 0 {
            return Ok(vec![request.start_piece(BUSY, cursor).into_bytes()]);
        }

        let mut pieces = Vec::new();
        while pieces.len() < allowance {
            let (excerpts, next) = self.fill_piece(&request, cursor);
            // A cursor that has not moved means that no excerpt is left.
            if next == cursor {
                let mut out = request.start_piece(END, cursor);
                self.write_coverage(&mut out, request.own_steps(request.steps.start), requester, COVERAGE_PERIODS_MAX);
                pieces.push(out.into_bytes());
                break;
            }

            let mut out = request.start_piece(EXCERPTS, cursor);
            write_cursor(&mut out, next);
            out.append_raw_bytes(&excerpts);
            pieces.push(out.into_bytes());
            cursor = next;
        }
        *pieces_sent += pieces.len();
        Ok(pieces)
    }

    /// Whether `step` may be dated wrongly. Steps before this daemon's start were placed by its wall clock, which is in
    /// doubt if it disagrees with the requester's and may yet be corrected.
    fn may_be_misdated(&self, now: Timestamp, step: u64, requester_wall_seconds: Option<u64>) -> bool {
        let Some((started_at, _)) = self.start_times else { return false };
        let Some((own, other)) = self.wall_seconds(now).zip(requester_wall_seconds) else { return false };
        own.abs_diff(other) > CLOCK_DIFFERENCE_SECONDS_MAX
            && step < self.step_at(started_at)
            && now.since(started_at) < CORRECTION_PERIOD
    }

    /// The excerpts that fit in one piece, and the cursor after them.
    fn fill_piece(&self, request: &Request, cursor: Cursor) -> (Vec<u8>, Cursor) {
        let mut piece = Vec::new();
        let mut next = cursor;
        // A request about the lab covers every host from the cursor on. Any other request covers only the cursor's
        // host, which the requester sets to this host.
        let ids = self.logs.range(cursor.0..).map(|(id, _)| *id);
        for id in ids.take_while(|id| request.is_about_lab || *id == cursor.0) {
            let steps = request.own_steps(if id == cursor.0 { cursor.1 } else { request.steps.start });
            let (excerpt, mut reached) =
                self.encode_excerpt(id, steps.clone(), request.requester, PIECE_BYTES_MAX - piece.len());
            piece.extend(&excerpt);

            // If the piece is full, the next one resumes within this host.
            if reached < steps.end {
                if piece.is_empty() {
                    // The events of one step exceed a whole piece. Skip that step, or the reply would never advance.
                    let mut runs = self.logs[&id].presence.runs(steps);
                    reached = runs.find(|run| run.is_first_hand()).map_or(reached, |run| run.steps.start) + 1;
                }
                return (piece, (id, request.requester.step(reached)));
            }
            if !excerpt.is_empty() {
                next = (id, request.steps.end);
            }
        }
        (piece, next)
    }
}
