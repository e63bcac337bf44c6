//! The answering side of a job listing. A query's first request takes a *snapshot* of this host's jobs. The snapshot is
//! kept while the asking daemon fetches it in chunks, so that they fit together.

use std::collections::VecDeque;
use std::time::Duration;

use crate::cluster::rate_limit::{Rate, TokenBucket};
use crate::model::job_list::{Chunk, ChunkRequest, HostJobs, Viewer};
use crate::model::{NodeId, Timestamp};
use crate::wire::job_list::encode_snapshot;

/// A snapshot is dropped this long after its latest request. The asking daemon has given up by then.
const SNAPSHOT_LIFETIME: Duration = Duration::from_secs(2);

/// Limits on the stored snapshots. Beyond them, the least recently used is dropped.
const SNAPSHOTS_MAX: usize = 256;
const STORED_BYTES_MAX: usize = 8 << 20;

/// The jobs that may be examined for other hosts, which keeps the work to a small part of one core.
const JOB_SCAN_RATE_LIMIT: Rate = Rate { burst: 200_000, refill_interval: Duration::from_micros(10) };

/// The fixed cost of a snapshot, in jobs.
const SNAPSHOT_BASE_COST: u32 = 20;

#[derive(Clone, Debug)]
pub(super) struct Responder {
    /// The least recently used is first.
    snapshots: VecDeque<StoredSnapshot>,
    next_serial: u32,
    job_scan_budget: TokenBucket,
    /// The jobs examined for the latest snapshot, as an estimate for the next.
    job_count: u32,
}

#[derive(Clone, Debug)]
struct StoredSnapshot {
    requester: NodeId,
    query: u64,
    serial: u32,
    bytes: Vec<u8>,
    expires_at: Timestamp,
}

impl Responder {
    pub fn new(now: Timestamp) -> Self {
        let job_scan_budget = TokenBucket::with_rate(now, JOB_SCAN_RATE_LIMIT);
        Self { snapshots: VecDeque::new(), next_serial: 0, job_scan_budget, job_count: 0 }
    }

    /// Returns `None` if the snapshot is gone, or a new one would exceed the limit on work.
    pub fn handle_chunk_request(
        &mut self,
        now: Timestamp,
        requester: NodeId,
        request: &ChunkRequest,
        take_snapshot: impl FnOnce(&Viewer, u64) -> (HostJobs, usize),
    ) -> Option<Chunk> {
        let ChunkRequest { query, offset, length, .. } = *request;
        let position = self.snapshots.iter().position(|stored| (stored.requester, stored.query) == (requester, query));
        let stored = match position.and_then(|position| self.snapshots.remove(position)) {
            Some(stored) => stored,
            None => {
                let cost = self.job_count.saturating_add(SNAPSHOT_BASE_COST);
                // Only the request for the first chunk names the user who asks, so no other can start a snapshot.
                let viewer = request.viewer.as_ref()?;
                if !self.job_scan_budget.try_take_many(now, cost) {
                    return None;
                }

                let (snapshot, job_count) = take_snapshot(viewer, query);
                self.job_count = u32::try_from(job_count).unwrap_or(u32::MAX);
                self.next_serial = self.next_serial.wrapping_add(1);
                let bytes = encode_snapshot(&snapshot);
                StoredSnapshot { requester, query, serial: self.next_serial, bytes, expires_at: now }
            }
        };

        let rest = stored.bytes.get(offset as usize..).unwrap_or_default();
        let bytes = rest[..rest.len().min(length.into())].to_vec();
        let chunk =
            Chunk { query, serial: stored.serial, total: u32::try_from(stored.bytes.len()).ok()?, offset, bytes };
        // A snapshot that fits in one chunk is not stored. If the reply is lost, the repeated request takes a new one.
        if chunk.bytes.len() < stored.bytes.len() {
            self.store(StoredSnapshot { expires_at: now.after(SNAPSHOT_LIFETIME), ..stored });
        }
        Some(chunk)
    }

    pub fn deadline(&self) -> Option<Timestamp> {
        self.snapshots.front().map(|stored| stored.expires_at)
    }

    pub fn expire_snapshots(&mut self, now: Timestamp) {
        self.snapshots.retain(|stored| stored.expires_at > now);
    }

    pub fn stored_bytes(&self) -> usize {
        self.snapshots.iter().map(|stored| stored.bytes.len()).sum()
    }

    fn store(&mut self, snapshot: StoredSnapshot) {
        self.snapshots.push_back(snapshot);
        while self.snapshots.len() > SNAPSHOTS_MAX || self.stored_bytes() > STORED_BYTES_MAX {
            self.snapshots.pop_front();
        }
    }
}
