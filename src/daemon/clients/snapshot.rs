//! On-demand snapshots of the core's state, which the client thread reads without locks.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use crossbeam::channel::{Receiver, TrySendError};

use crate::cluster::gossip::Summary;
use crate::daemon::files::Files;
use crate::daemon::net::transport::Traffic;
use crate::daemon::waker::WakingSender;
use crate::facts;
use crate::model::{Examination, Family, HostName, HostView, NodeId, RejectCount, Row, Timestamp};
use crate::os::clock;

/// How long a snapshot is reused, which bounds the load that clients put on the core.
const RENEWED_AFTER: Duration = Duration::from_millis(100);

/// If the core does not respond within this time, clients get the last snapshot.
const PATIENCE: Duration = Duration::from_secs(1);

/// Queue capacity. Requests are synchronous, so the queue is full only if the core has stalled.
pub(crate) const QUESTIONS_MAX: usize = 1;

/// A request from the client thread to the core.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SnapshotRequest {
    /// Take a snapshot.
    Look,
    /// Start a reachability probe and include its results so far.
    Examine,
}

/// The core at one moment.
#[derive(Clone, Debug)]
pub(crate) struct Snapshot {
    pub made: Timestamp,
    /// The request that this snapshot answers.
    pub question: SnapshotRequest,
    pub own: NodeId,
    /// All hosts, sorted by id. This host is included once it has an address.
    pub rows: Vec<Arc<Row>>,
    pub summary: Summary,
    pub keyed: bool,
    pub rejects: Vec<RejectCount>,
    /// Why no address is advertised yet.
    pub waits_for: Option<String>,
    /// The address family that was abandoned for lack of replies.
    pub silent: Option<Family>,
    pub traffic: Traffic,
    pub kernel_drops: u64,
    pub files: Arc<Files>,
    pub found: Option<ProbeResults>,
}

/// The results of [`SnapshotRequest::Examine`].
#[derive(Clone, Debug)]
pub(crate) struct ProbeResults {
    pub examination: Examination,
    pub intervals: BTreeMap<u32, (u32, HostName)>,
}

impl Snapshot {
    /// Whether this host has no contact with peers or no address.
    pub fn is_isolated(&self) -> bool {
        self.summary.isolated || self.waits_for.is_some()
    }

    /// All hosts, as a client sees them.
    pub fn hosts(&self, now: Timestamp) -> Vec<HostView> {
        self.rows.iter().map(|row| facts::view(row, now)).collect()
    }

    /// The row of a host.
    pub fn row(&self, id: NodeId) -> Option<&Row> {
        self.rows.binary_search_by_key(&id, |row| row.card.id).ok().map(|place| &*self.rows[place])
    }
}

/// The core did not respond in time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the daemon is too busy; try again in a moment")]
pub(crate) struct TooBusy;

/// Requests and caches snapshots for the client thread.
#[derive(Debug)]
pub(crate) struct SnapshotReader {
    questions: WakingSender<SnapshotRequest>,
    shown: Receiver<Snapshot>,
    last: Snapshot,
}

impl SnapshotReader {
    /// `shown` carries the replies to `questions`. `first` has no metrics and is used only if the core never responds.
    pub fn new(questions: WakingSender<SnapshotRequest>, shown: Receiver<Snapshot>, first: Snapshot) -> Self {
        Self { questions, shown, last: Snapshot { made: Timestamp::from_micros(i64::MIN), ..first } }
    }

    /// A recent snapshot.
    pub fn look(&mut self) -> &Snapshot {
        if clock::now().since(self.last.made) >= RENEWED_AFTER {
            // If the core has stalled, the last snapshot is used.
            let _ = self.ask(SnapshotRequest::Look);
        }
        &self.last
    }

    /// Starts a reachability probe and returns its results so far.
    pub fn examine(&mut self) -> Result<&Snapshot, TooBusy> {
        self.ask(SnapshotRequest::Examine)?;
        Ok(&self.last)
    }

    fn ask(&mut self, question: SnapshotRequest) -> Result<(), TooBusy> {
        let asked = clock::now();
        match self.questions.sender.try_send(question) {
            Ok(()) => self.questions.waker.wake(),
            Err(TrySendError::Full(_) | TrySendError::Disconnected(_)) => return Err(TooBusy),
        }
        let until = asked.after(PATIENCE);
        loop {
            self.last = self.shown.recv_timeout(until.since(clock::now())).map_err(|_| TooBusy)?;
            // Skip late replies to earlier requests.
            if self.last.made >= asked && (question == SnapshotRequest::Look || question == self.last.question) {
                return Ok(());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::thread;

    use crossbeam::channel::{self, Sender};

    use super::*;
    use crate::daemon::waker::Waker;
    use crate::model::StateCounts;

    /// A snapshot that is identified by `kernel_drops`.
    fn snapshot(number: u64, question: SnapshotRequest) -> Snapshot {
        let hosts = StateCounts::default();
        Snapshot {
            made: clock::now(),
            question,
            own: NodeId::derive([127, 0, 0, 1].into(), 1, 0),
            rows: Vec::new(),
            summary: Summary { hosts, last_heard: None, isolated: false, twin: false, lacking_first_key: 0 },
            keyed: false,
            rejects: Vec::new(),
            waits_for: None,
            silent: None,
            traffic: Traffic::default(),
            kernel_drops: number,
            files: Arc::default(),
            found: (question == SnapshotRequest::Examine)
                .then(|| ProbeResults { examination: Examination::default(), intervals: BTreeMap::new() }),
        }
    }

    fn window() -> (SnapshotReader, Receiver<SnapshotRequest>, Sender<Snapshot>) {
        let (sender, questions) = channel::bounded(QUESTIONS_MAX);
        let (shown, views) = channel::bounded(QUESTIONS_MAX);
        let waker = Arc::new(Waker::new().unwrap());
        (
            SnapshotReader::new(WakingSender { sender, waker }, views, snapshot(0, SnapshotRequest::Look)),
            questions,
            shown,
        )
    }

    #[test]
    fn a_crowd_of_clients_costs_the_core_one_snapshot_in_a_tenth_of_a_second() {
        let (mut window, questions, shown) = window();
        let core = thread::spawn(move || {
            let answer = |(question, number)| drop(shown.send(snapshot(number, question)));
            questions.iter().zip(1..).map(answer).count()
        });
        let began = clock::now();
        let mut looks = 0;
        while clock::now().since(began) < RENEWED_AFTER * 3 {
            assert!(window.look().kernel_drops > 0);
            looks += 1;
        }
        let most = clock::now().since(began).as_millis() / RENEWED_AFTER.as_millis() + 1;
        drop(window);
        let made = core.join().unwrap();
        assert!((1..=most).contains(&(made as u128)) && looks > 1_000, "{made} for {looks} looks");
    }

    #[test]
    fn where_the_core_stands_still_clients_are_shown_what_it_said_last_and_refused_what_it_would_have_to_do() {
        let (mut window, questions, shown) = window();
        let began = clock::now();
        for _ in 0..1_000 {
            assert_eq!(window.look().kernel_drops, 0);
            assert_eq!(window.examine().err(), Some(TooBusy));
        }
        // The first request has already waited for the core.
        assert!(clock::now().since(began) < PATIENCE * 3);
        // The core resumes and answers the stale request, then the current one.
        shown.send(snapshot(1, questions.recv().unwrap())).unwrap();
        let core = thread::spawn(move || {
            questions.iter().zip(2..).for_each(|(question, number)| drop(shown.send(snapshot(number, question))));
        });
        let found = window.examine().unwrap();
        assert!(found.kernel_drops == 2 && found.found.is_some());
        drop(window);
        core.join().unwrap();
    }
}
