//! The asking side of `peermon jobs`. Fetches each host's *snapshot*, the encoded list of its jobs, in chunks over UDP.
//!
//! As in TCP, a request counts as lost if a later one was answered. If a host is silent, only the latest request is
//! repeated, as a *probe*. Repeating all would waste the rate limit on duplicates whenever a host is slow.

use std::collections::BTreeMap;
use std::time::Duration;

use super::EncodedSnapshotsByHost;
use crate::model::job_list::{CHUNK_BYTES_MAX, Chunk, ChunkRequest, Viewer};
use crate::model::{NodeId, Timestamp};

/// The longest query. The largest snapshot needs most of this time at the permitted rate.
pub const QUERY_TIMEOUT: Duration = Duration::from_secs(10);

/// The size of the first chunk, which holds the whole snapshot of a host with a few jobs.
const FIRST_CHUNK_BYTES: u16 = 256;

/// Silence for this long causes a probe. A host that ignores [`UNANSWERED_PROBES_MAX`] in a row counts as silent.
const PROBE_INTERVAL: Duration = Duration::from_millis(80);
const UNANSWERED_PROBES_MAX: u8 = 19;

/// The wait after the rate limit has held back a request.
const RATE_LIMIT_RETRY_INTERVAL: Duration = Duration::from_millis(10);

/// The requests in flight to one host.
const IN_FLIGHT_PER_HOST_MAX: usize = 32;

/// The size limit for all snapshots of one query. Hosts that do not fit count as silent.
const QUERY_BYTES_MAX: usize = 4 << 20;

/// The size limit for one snapshot, so that one host's claim leaves room for the others. A larger snapshot could not be
/// fetched within [`QUERY_TIMEOUT`] anyway.
const SNAPSHOT_BYTES_MAX: usize = 2 << 20;

#[derive(Clone, Debug)]
pub(super) struct Query {
    pub number: u64,
    /// The complete snapshots.
    pub snapshots: EncodedSnapshotsByHost,
    pub next_poll_at: Timestamp,
    viewer: Viewer,
    unqueried_hosts: Vec<NodeId>,
    transfers: BTreeMap<NodeId, Transfer>,
    allocated_bytes: usize,
    deadline: Timestamp,
}

/// The snapshot of one host on its way.
#[derive(Clone, Debug, Default)]
struct Transfer {
    /// Known from the first chunk, as is the length of `bytes`.
    serial: Option<u32>,
    bytes: Vec<u8>,
    /// The first byte that has not been requested.
    next_offset: u32,
    /// The offsets of the unanswered requests, in the order in which they were last sent.
    in_flight_offsets: Vec<u32>,
    /// The offsets to request again.
    lost_offsets: Vec<u32>,
    /// The probes sent since the host's latest reply.
    probes: u8,
    next_probe_at: Timestamp,
}

fn chunk_length(offset: u32) -> u16 {
    if offset == 0 { FIRST_CHUNK_BYTES } else { CHUNK_BYTES_MAX }
}

impl Transfer {
    fn has_unrequested_bytes(&self) -> bool {
        self.next_offset == 0 || (self.next_offset as usize) < self.bytes.len()
    }

    /// Requests a lost chunk or else the next one. Returns false if there is none or it was held back.
    fn request_chunk(&mut self, now: Timestamp, send: impl FnOnce(u32) -> bool) -> bool {
        let next = self.lost_offsets.last().copied().or(self.has_unrequested_bytes().then_some(self.next_offset));
        let Some(offset) = next.filter(|offset| send(*offset)) else { return false };
        if self.lost_offsets.pop().is_none() {
            self.next_offset += u32::from(chunk_length(offset));
        }
        self.in_flight_offsets.push(offset);
        self.next_probe_at = now.after(PROBE_INTERVAL);
        true
    }
}

impl Query {
    pub fn new(now: Timestamp, number: u64, viewer: Viewer, hosts: Vec<NodeId>) -> Self {
        Self {
            number,
            snapshots: EncodedSnapshotsByHost::new(),
            next_poll_at: now,
            viewer,
            unqueried_hosts: hosts,
            transfers: BTreeMap::new(),
            allocated_bytes: 0,
            deadline: now.after(QUERY_TIMEOUT),
        }
    }

    pub fn has_ended(&self, now: Timestamp) -> bool {
        self.deadline <= now || self.unqueried_hosts.is_empty() && self.transfers.is_empty()
    }

    /// Stores a chunk, unless it was not requested or belongs to another snapshot.
    pub fn receive(&mut self, now: Timestamp, host: NodeId, chunk: &Chunk) {
        let Some(transfer) = self.transfers.get_mut(&host) else { return };
        if !transfer.in_flight_offsets.contains(&chunk.offset) && !transfer.lost_offsets.contains(&chunk.offset) {
            return;
        }

        let start = chunk.offset as usize;
        let total = chunk.total as usize;
        if transfer.serial.is_none() {
            if total > SNAPSHOT_BYTES_MAX || total > QUERY_BYTES_MAX - self.allocated_bytes {
                self.transfers.remove(&host);
                return;
            }
            self.allocated_bytes += total;
            transfer.serial = Some(chunk.serial);
            transfer.bytes = vec![0; total];
        }

        // Ignore a chunk of another snapshot, which has another serial number or size, or a chunk of the wrong length.
        let end = transfer.bytes.len().min(start + usize::from(chunk_length(chunk.offset)));
        if (transfer.serial, transfer.bytes.len(), end) != (Some(chunk.serial), total, start + chunk.bytes.len()) {
            return;
        }
        transfer.bytes[start..end].copy_from_slice(&chunk.bytes);

        // Requests that were sent before the answered one count as lost.
        if let Some(position) = transfer.in_flight_offsets.iter().position(|offset| *offset == chunk.offset) {
            transfer.lost_offsets.extend(transfer.in_flight_offsets.drain(..=position));
        }
        transfer.lost_offsets.retain(|offset| *offset != chunk.offset);
        transfer.probes = 0;
        transfer.next_probe_at = now.after(PROBE_INTERVAL);

        if transfer.in_flight_offsets.is_empty()
            && transfer.lost_offsets.is_empty()
            && !transfer.has_unrequested_bytes()
        {
            self.snapshots.extend(self.transfers.remove(&host).map(|transfer| (host, transfer.bytes)));
        }
    }

    /// Sends the probes that are due. Then fills the `window` of requests in flight: first by asking new hosts, and
    /// then with further chunks. `send` returns false if the rate limit holds a request back.
    pub fn send_requests(
        &mut self,
        now: Timestamp,
        window: usize,
        send: &mut impl FnMut(NodeId, ChunkRequest) -> bool,
    ) {
        let mut is_rate_limited = false;
        let mut send = |host: NodeId, offset: u32| {
            let viewer = (offset == 0).then(|| self.viewer.clone());
            let is_sent = send(host, ChunkRequest { query: self.number, viewer, offset, length: chunk_length(offset) });
            is_rate_limited |= !is_sent;
            is_sent
        };
        self.transfers.retain(|_, transfer| transfer.probes < UNANSWERED_PROBES_MAX || transfer.next_probe_at > now);

        // Requests to a host that is being probed do not count against the window, so that silent hosts do not delay
        // the others for long.
        let mut free_window_slots = window;
        for (host, transfer) in &mut self.transfers {
            if transfer.next_probe_at <= now
                && transfer.in_flight_offsets.last().is_some_and(|offset| send(*host, *offset))
            {
                transfer.probes += 1;
                transfer.next_probe_at = now.after(PROBE_INTERVAL);
            }
            if transfer.probes == 0 {
                free_window_slots = free_window_slots.saturating_sub(transfer.in_flight_offsets.len());
            }
        }

        while free_window_slots > 0
            && let Some(host) = self.unqueried_hosts.pop()
            && self.transfers.entry(host).or_default().request_chunk(now, |offset| send(host, offset))
        {
            free_window_slots -= 1;
        }

        for (host, transfer) in self.transfers.iter_mut().filter(|(_, transfer)| transfer.probes == 0) {
            while free_window_slots > 0
                && transfer.in_flight_offsets.len() < IN_FLIGHT_PER_HOST_MAX
                && transfer.request_chunk(now, |offset| send(*host, offset))
            {
                free_window_slots -= 1;
            }
        }

        let probes = self.transfers.values().map(|transfer| transfer.next_probe_at);
        let rate_limit_retry_at = is_rate_limited.then(|| now.after(RATE_LIMIT_RETRY_INTERVAL));
        self.next_poll_at =
            probes.filter(|at| *at > now).chain(rate_limit_retry_at).fold(self.deadline, Timestamp::min);
    }
}
