//! Collects the running and waiting jobs of all hosts for `peermon jobs`. This module does no I/O.
//!
//! Each host takes a [`snapshot`] of its jobs for the *viewer*, the user who asked. The asking daemon's `collector`
//! fetches it in chunks from that host's `responder`, and repeats lost requests. [`merge`] turns the snapshots into one
//! list.
//!
//! # Invariants
//!
//! - A request gets at most one reply, which is no longer than the request, so the protocol cannot amplify traffic.
//! - Requests and replies use only part of the datagram rate that a host accepts from a peer. The rest is left for
//!   gossip and reservations.
//! - The memory and the time that other hosts can make this one spend are bounded.

mod collector;
pub mod merge;
mod responder;
pub mod snapshot;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::time::Duration;

use crate::cluster::rate_limit::{Rate, TokenBucket};
use crate::model::job_list::{HostJobs, JobListMessage, Viewer};
use crate::model::{NodeId, Timestamp};
pub use collector::QUERY_TIMEOUT;
use collector::Query;
use responder::Responder;

/// The results of queries, by their numbers.
pub type EndedQueries = Vec<(u64, EncodedSnapshotsByHost)>;

/// The rate of datagrams to one host: five eighths of what that host accepts from a member. The burst carries 10,000
/// jobs with short names.
const PER_HOST_DATAGRAM_RATE: Rate = Rate { burst: 384, refill_interval: Duration::from_micros(6_250) };

/// The part of that burst that only replies may use, so that two hosts that ask each other still answer.
const TOKENS_RESERVED_FOR_REPLIES: u32 = 64;

/// The requests to all hosts, so that a client that asks in a loop causes at most 2 MB/s in each direction.
const REQUEST_RATE: Rate = Rate { burst: 4_096, refill_interval: Duration::from_micros(500) };

/// The new requests that all queries together may have in flight. Their replies fit the socket's receive buffer.
const IN_FLIGHT_REQUESTS_MAX: usize = 64;

/// The encoded snapshots of the hosts that answered a query.
pub type EncodedSnapshotsByHost = BTreeMap<NodeId, Vec<u8>>;

/// One daemon's part in the protocol.
#[derive(Clone, Debug)]
pub struct JobListEndpoint {
    queries: Vec<Query>,
    responder: Responder,
    budget: SendBudget,
    /// The earliest time at which a query needs attention.
    next_poll_at: Option<Timestamp>,
}

impl JobListEndpoint {
    /// Creates the state of a daemon that starts at `now`.
    #[must_use]
    pub fn new(now: Timestamp) -> Self {
        let budget = SendBudget { hosts: BTreeMap::new(), requests: TokenBucket::with_rate(now, REQUEST_RATE) };
        Self { queries: Vec::new(), responder: Responder::new(now), budget, next_poll_at: None }
    }

    /// Starts to ask `hosts`. `number` must be random.
    pub fn start_query(&mut self, now: Timestamp, number: u64, viewer: Viewer, hosts: Vec<NodeId>) {
        self.queries.push(Query::new(now, number, viewer, hosts));
        self.next_poll_at = Some(now);
    }

    /// Handles a message and returns the reply, if any. `take_snapshot` is given the viewer and the query's number, and
    /// also returns how many jobs it examined.
    pub fn receive(
        &mut self,
        now: Timestamp,
        sender: NodeId,
        message: JobListMessage,
        take_snapshot: impl FnOnce(&Viewer, u64) -> (HostJobs, usize),
    ) -> Option<JobListMessage> {
        match message {
            JobListMessage::Request(request) if self.budget.host_bucket(now, sender).try_take(now) => {
                self.responder.handle_chunk_request(now, sender, &request, take_snapshot).map(JobListMessage::Reply)
            }
            JobListMessage::Request(_) => None,
            JobListMessage::Reply(chunk) => {
                self.queries.iter_mut().find(|query| query.number == chunk.query)?.receive(now, sender, &chunk);
                self.next_poll_at = Some(now);
                None
            }
        }
    }

    /// When [`JobListEndpoint::poll`] is next due.
    #[must_use]
    pub fn deadline(&self) -> Option<Timestamp> {
        self.next_poll_at.into_iter().chain(self.responder.deadline()).min()
    }

    /// Runs the timers. Returns the requests to send, and the queries that have ended.
    pub fn poll(&mut self, now: Timestamp) -> (Vec<(NodeId, JobListMessage)>, EndedQueries) {
        self.responder.expire_snapshots(now);

        let mut requests = Vec::new();
        let window = IN_FLIGHT_REQUESTS_MAX.div_ceil(self.queries.len().max(1));
        for query in &mut self.queries {
            query.send_requests(now, window, &mut |host, request| {
                let is_allowed = self.budget.allow_request(now, host);
                if is_allowed {
                    requests.push((host, JobListMessage::Request(request)));
                }
                is_allowed
            });
        }

        // Let the queries take turns at going first, because the first may use up the rate limit.
        if !self.queries.is_empty() && !requests.is_empty() {
            self.queries.rotate_left(1);
        }

        let ended_queries = self.queries.extract_if(.., |query| query.has_ended(now));
        let ended_queries: Vec<_> = ended_queries.map(|query| (query.number, query.snapshots)).collect();
        self.next_poll_at = self.queries.iter().map(|query| query.next_poll_at).min();
        (requests, ended_queries)
    }
}

#[derive(Clone, Debug)]
struct SendBudget {
    hosts: BTreeMap<NodeId, TokenBucket>,
    requests: TokenBucket,
}

impl SendBudget {
    /// Full buckets are dropped each time the table has grown by this many hosts.
    const PRUNE_EVERY_N_HOSTS: usize = 256;

    fn host_bucket(&mut self, now: Timestamp, host: NodeId) -> &mut TokenBucket {
        if self.hosts.len().is_multiple_of(Self::PRUNE_EVERY_N_HOSTS) && !self.hosts.contains_key(&host) {
            self.hosts.retain(|_, bucket| !bucket.is_full(now));
        }
        self.hosts.entry(host).or_insert_with(|| TokenBucket::with_rate(now, PER_HOST_DATAGRAM_RATE))
    }

    fn allow_request(&mut self, now: Timestamp, host: NodeId) -> bool {
        self.host_bucket(now, host).available(now) > TOKENS_RESERVED_FOR_REPLIES
            && self.requests.try_take(now)
            && self.host_bucket(now, host).try_take(now)
    }
}
