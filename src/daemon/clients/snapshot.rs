//! On-demand snapshots of the core thread's state, which the client thread reads without locks.
//!
//! The core thread owns the host table. `SnapshotReader` asks it for a new copy when the last one is too old.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use crossbeam::channel::{Receiver, TrySendError};

use crate::cluster::gossip::MembershipSummary;
use crate::daemon::files::ConfigFilesInUse;
use crate::daemon::net::transport::TrafficCounters;
use crate::daemon::waker::WakingSender;
use crate::facts;
use crate::model::{ConnectivityTest, Family, HostName, HostView, NodeId, RejectCount, Row, Timestamp};
use crate::os::clock;

/// How long a snapshot is reused, which bounds the load that clients put on the core.
const SNAPSHOT_MAX_AGE: Duration = Duration::from_millis(100);

/// If the core does not respond within this time, clients get the last snapshot.
const REPLY_TIMEOUT: Duration = Duration::from_secs(1);

/// Queue capacity. Requests are synchronous, so the queue is full only if the core has stalled.
pub(crate) const REQUEST_QUEUE_CAPACITY: usize = 1;

/// A request from the client thread to the core.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SnapshotRequest {
    /// Take a snapshot.
    Refresh,
    /// Start a reachability probe and include its results so far.
    ConnectivityProbe,
}

/// The core at one moment.
#[derive(Clone, Debug)]
pub(crate) struct Snapshot {
    pub taken_at: Timestamp,
    /// The request that this snapshot answers.
    pub request: SnapshotRequest,
    pub local_id: NodeId,
    /// All hosts, sorted by id. This host is included once it has an address.
    pub rows: Vec<Arc<Row>>,
    /// The last rows of the hosts that are down, including those that have expired from `rows`.
    pub down_rows: Vec<Arc<Row>>,
    /// The rows with which hosts last died, including those that are back.
    pub death_rows: Vec<Arc<Row>>,
    pub summary: MembershipSummary,
    pub has_cluster_key: bool,
    pub rejected_datagram_counts: Vec<RejectCount>,
    /// Why no address is advertised yet.
    pub no_address_reason: Option<String>,
    /// The address family that was abandoned for lack of replies.
    pub unresponsive_ip_family: Option<Family>,
    pub traffic: TrafficCounters,
    pub kernel_dropped_datagrams: u64,
    pub config_files: Arc<ConfigFilesInUse>,
    pub network_diagnostics: Option<NetworkDiagnostics>,
}

/// The results of [`SnapshotRequest::ConnectivityProbe`].
#[derive(Clone, Debug)]
pub(crate) struct NetworkDiagnostics {
    pub connectivity_test: ConnectivityTest,
    /// For each interval, in hundredths of a second, the number of hosts that use it and the name of one of them.
    pub gossip_intervals_in_use: BTreeMap<u32, (u32, HostName)>,
}

impl Snapshot {
    /// Whether this host has no contact with peers or no address.
    pub fn is_isolated(&self) -> bool {
        self.summary.isolated || self.summary.is_awaiting_report || self.no_address_reason.is_some()
    }

    /// All hosts, as a client sees them.
    pub fn hosts(&self, now: Timestamp) -> Vec<HostView> {
        self.rows.iter().map(|row| facts::host_view_from_row(row, now)).collect()
    }

    /// The row of a host.
    pub fn row(&self, id: NodeId) -> Option<&Row> {
        self.rows.binary_search_by_key(&id, |row| row.card.id).ok().map(|index| &*self.rows[index])
    }
}

/// The core did not respond in time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the daemon is too busy; try again in a moment")]
pub(crate) struct CoreThreadBusyError;

/// Requests and caches snapshots for the client thread.
#[derive(Debug)]
pub(crate) struct SnapshotReader {
    requests: WakingSender<SnapshotRequest>,
    replies: Receiver<Snapshot>,
    latest: Snapshot,
}

impl SnapshotReader {
    /// `initial` has no metrics and is used only if the core never responds.
    pub fn new(requests: WakingSender<SnapshotRequest>, replies: Receiver<Snapshot>, initial: Snapshot) -> Self {
        Self { requests, replies, latest: Snapshot { taken_at: Timestamp::from_micros(i64::MIN), ..initial } }
    }

    /// A recent snapshot.
    pub fn current(&mut self) -> &Snapshot {
        if clock::now().since(self.latest.taken_at) >= SNAPSHOT_MAX_AGE {
            // If the core has stalled, the last snapshot is used.
            let _ = self.request_snapshot(SnapshotRequest::Refresh);
        }
        &self.latest
    }

    /// Starts a reachability probe and returns its results so far.
    pub fn run_connectivity_test(&mut self) -> Result<&Snapshot, CoreThreadBusyError> {
        self.request_snapshot(SnapshotRequest::ConnectivityProbe)?;
        Ok(&self.latest)
    }

    fn request_snapshot(&mut self, request: SnapshotRequest) -> Result<(), CoreThreadBusyError> {
        let requested_at = clock::now();
        match self.requests.sender.try_send(request) {
            Ok(()) => self.requests.waker.wake(),
            Err(TrySendError::Full(_) | TrySendError::Disconnected(_)) => return Err(CoreThreadBusyError),
        }

        let deadline = requested_at.after(REPLY_TIMEOUT);
        loop {
            self.latest = self.replies.recv_timeout(deadline.since(clock::now())).map_err(|_| CoreThreadBusyError)?;
            // Skip late replies to earlier requests. Any new snapshot answers a refresh, but a probe needs its own.
            if self.latest.taken_at >= requested_at
                && (request == SnapshotRequest::Refresh || request == self.latest.request)
            {
                return Ok(());
            }
        }
    }
}

#[cfg(test)]
pub(super) mod tests {
    use std::thread;

    use crossbeam::channel::{self, Sender};

    use super::*;
    use crate::daemon::waker::Waker;
    use crate::model::StateCounts;

    /// A snapshot that is identified by `kernel_dropped_datagrams`.
    fn snapshot(number: u64, request: SnapshotRequest) -> Snapshot {
        let hosts = StateCounts::default();
        Snapshot {
            taken_at: clock::now(),
            request,
            local_id: NodeId::derive([127, 0, 0, 1].into(), 1, 0),
            rows: Vec::new(),
            down_rows: Vec::new(),
            death_rows: Vec::new(),
            summary: MembershipSummary {
                hosts,
                last_heard: None,
                isolated: false,
                since_long_stall: None,
                is_awaiting_report: false,
                has_duplicate_id: false,
                members_without_preferred_key: 0,
            },
            has_cluster_key: false,
            rejected_datagram_counts: Vec::new(),
            no_address_reason: None,
            unresponsive_ip_family: None,
            traffic: TrafficCounters::default(),
            kernel_dropped_datagrams: number,
            config_files: Arc::default(),
            network_diagnostics: (request == SnapshotRequest::ConnectivityProbe).then(|| NetworkDiagnostics {
                connectivity_test: ConnectivityTest::default(),
                gossip_intervals_in_use: BTreeMap::new(),
            }),
        }
    }

    pub(in crate::daemon::clients) fn reader_with_channels()
    -> (SnapshotReader, Receiver<SnapshotRequest>, Sender<Snapshot>) {
        let (sender, requests) = channel::bounded(REQUEST_QUEUE_CAPACITY);
        let (reply_sender, replies) = channel::bounded(REQUEST_QUEUE_CAPACITY);
        let waker = Arc::new(Waker::new().unwrap());
        (
            SnapshotReader::new(WakingSender { sender, waker }, replies, snapshot(0, SnapshotRequest::Refresh)),
            requests,
            reply_sender,
        )
    }

    #[test]
    fn snapshot_requests_are_rate_limited() {
        let (mut reader, requests, reply_sender) = reader_with_channels();
        let core = thread::spawn(move || {
            let respond = |(request, number)| drop(reply_sender.send(snapshot(number, request)));
            requests.iter().zip(1..).map(respond).count()
        });
        let start = clock::now();
        let mut reads = 0;
        while reads < 1_000 || clock::now().since(start) < SNAPSHOT_MAX_AGE * 3 {
            assert!(reader.current().kernel_dropped_datagrams > 0);
            reads += 1;
        }
        let max_snapshots = clock::now().since(start).as_millis() / SNAPSHOT_MAX_AGE.as_millis() + 1;
        drop(reader);
        let snapshot_count = core.join().unwrap();
        assert!((1..=max_snapshots).contains(&(snapshot_count as u128)), "{snapshot_count} for {reads} reads");
    }

    #[test]
    fn reader_keeps_old_snapshot_while_core_thread_is_stalled() {
        let (mut reader, requests, reply_sender) = reader_with_channels();
        let start = clock::now();
        for _ in 0..1_000 {
            assert_eq!(reader.current().kernel_dropped_datagrams, 0);
            assert_eq!(reader.run_connectivity_test().err(), Some(CoreThreadBusyError));
        }
        // The first request has already waited for the core.
        assert!(clock::now().since(start) < REPLY_TIMEOUT * 3);
        // The core resumes and answers the stale request, then the current one.
        reply_sender.send(snapshot(1, requests.recv().unwrap())).unwrap();
        let core = thread::spawn(move || {
            requests.iter().zip(2..).for_each(|(request, number)| drop(reply_sender.send(snapshot(number, request))));
        });
        let probed = reader.run_connectivity_test().unwrap();
        assert!(probed.kernel_dropped_datagrams == 2 && probed.network_diagnostics.is_some());
        drop(reader);
        core.join().unwrap();
    }
}
