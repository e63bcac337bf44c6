//! The asking side: fetches a snapshot from each host, with a window and retransmissions.

use std::collections::BTreeMap;
use std::time::Duration;

use super::Snapshots;
use crate::model::job_list::{CHUNK_BYTES_MAX, Chunk, ChunkRequest, Viewer};
use crate::model::{NodeId, Timestamp};

/// The longest query. The largest snapshot needs most of this time at the permitted rate.
pub const QUERY_TIMEOUT: Duration = Duration::from_secs(10);

/// The size of the first chunk, which holds the whole snapshot of a host with a few jobs.
const FIRST_CHUNK_BYTES: u16 = 256;

/// A request is repeated after this time. A host that ignores it [`ATTEMPTS_MAX`] times in a row is silent.
const RETRY_INTERVAL: Duration = Duration::from_millis(80);
const ATTEMPTS_MAX: u8 = 10;

/// The wait after the rate limit has held back a request.
const BUDGET_RETRY_INTERVAL: Duration = Duration::from_millis(10);

/// The requests in flight to one host.
const HOST_WINDOW: usize = 32;

/// The snapshots of one query together: several times the largest. Hosts that do not fit count as silent.
const QUERY_BYTES_MAX: usize = 4 << 20;

/// One listing in progress.
#[derive(Clone, Debug)]
pub(super) struct Query {
    pub number: u64,
    /// The complete snapshots.
    pub snapshots: Snapshots,
    pub next_poll: Timestamp,
    viewer: Viewer,
    unasked_hosts: Vec<NodeId>,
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
    in_flight: Vec<PendingRequest>,
}

#[derive(Clone, Copy, Debug)]
struct PendingRequest {
    offset: u32,
    /// Counted since the host's latest reply.
    attempts: u8,
    retry_at: Timestamp,
}

fn chunk_length(offset: u32) -> u16 {
    if offset == 0 { FIRST_CHUNK_BYTES } else { CHUNK_BYTES_MAX }
}

impl Transfer {
    fn has_unrequested_bytes(&self) -> bool {
        self.next_offset == 0 || (self.next_offset as usize) < self.bytes.len()
    }

    fn record_next_request(&mut self, now: Timestamp) {
        self.in_flight.push(PendingRequest {
            offset: self.next_offset,
            attempts: 1,
            retry_at: now.after(RETRY_INTERVAL),
        });
        self.next_offset += u32::from(chunk_length(self.next_offset));
    }
}

impl Query {
    pub fn new(now: Timestamp, number: u64, viewer: Viewer, hosts: Vec<NodeId>) -> Self {
        Self {
            number,
            snapshots: Snapshots::new(),
            next_poll: now,
            viewer,
            unasked_hosts: hosts,
            transfers: BTreeMap::new(),
            allocated_bytes: 0,
            deadline: now.after(QUERY_TIMEOUT),
        }
    }

    pub fn has_ended(&self, now: Timestamp) -> bool {
        self.deadline <= now || self.unasked_hosts.is_empty() && self.transfers.is_empty()
    }

    /// Stores a chunk, unless it was not requested or belongs to another snapshot.
    pub fn receive(&mut self, host: NodeId, chunk: &Chunk) {
        let Some(transfer) = self.transfers.get_mut(&host) else { return };
        let Some(position) = transfer.in_flight.iter().position(|request| request.offset == chunk.offset) else {
            return;
        };
        let (start, total) = (chunk.offset as usize, chunk.total as usize);
        if transfer.serial.is_none() {
            if total > QUERY_BYTES_MAX - self.allocated_bytes {
                self.transfers.remove(&host);
                return;
            }
            self.allocated_bytes += total;
            (transfer.serial, transfer.bytes) = (Some(chunk.serial), vec![0; total]);
        }
        let end = transfer.bytes.len().min(start + usize::from(chunk_length(chunk.offset)));
        if (transfer.serial, transfer.bytes.len(), end) != (Some(chunk.serial), total, start + chunk.bytes.len()) {
            return;
        }
        transfer.bytes[start..end].copy_from_slice(&chunk.bytes);
        transfer.in_flight.swap_remove(position);
        transfer.in_flight.iter_mut().for_each(|request| request.attempts = 1);
        if transfer.in_flight.is_empty() && !transfer.has_unrequested_bytes() {
            self.snapshots.extend(self.transfers.remove(&host).map(|transfer| (host, transfer.bytes)));
        }
    }

    /// Repeats overdue requests and sends new ones, up to `window` in flight. `send` returns false if the rate limit
    /// holds a request back.
    pub fn send_requests(
        &mut self,
        now: Timestamp,
        window: usize,
        send: &mut impl FnMut(NodeId, ChunkRequest) -> bool,
    ) {
        let mut is_held_back = false;
        let mut send = |host: NodeId, offset: u32| {
            let viewer = (offset == 0).then(|| self.viewer.clone());
            let is_sent = send(host, ChunkRequest { query: self.number, viewer, offset, length: chunk_length(offset) });
            is_held_back |= !is_sent;
            is_sent
        };
        let is_abandoned = |request: &PendingRequest| request.attempts >= ATTEMPTS_MAX && request.retry_at <= now;
        self.transfers.retain(|_, transfer| !transfer.in_flight.iter().any(is_abandoned));

        // Repeated requests leave the window, so that silent hosts do not delay the others for long.
        let mut room = window;
        for (host, transfer) in &mut self.transfers {
            for request in &mut transfer.in_flight {
                if request.retry_at > now {
                    room = room.saturating_sub(usize::from(request.attempts == 1));
                } else if send(*host, request.offset) {
                    (request.attempts, request.retry_at) = (request.attempts + 1, now.after(RETRY_INTERVAL));
                }
            }
        }
        while room > 0
            && let Some(host) = self.unasked_hosts.pop()
        {
            let transfer = self.transfers.entry(host).or_default();
            if !send(host, 0) {
                break;
            }
            transfer.record_next_request(now);
            room -= 1;
        }
        for (host, transfer) in &mut self.transfers {
            while room > 0
                && transfer.in_flight.len() < HOST_WINDOW
                && transfer.has_unrequested_bytes()
                && send(*host, transfer.next_offset)
            {
                transfer.record_next_request(now);
                room -= 1;
            }
        }

        let retries = self.transfers.values().flat_map(|transfer| &transfer.in_flight).map(|request| request.retry_at);
        let budget_retry = is_held_back.then(|| now.after(BUDGET_RETRY_INTERVAL));
        self.next_poll = retries.filter(|at| *at > now).chain(budget_retry).fold(self.deadline, Timestamp::min);
    }
}
