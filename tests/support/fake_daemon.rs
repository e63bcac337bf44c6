//! A fake daemon that serves canned replies on a Unix socket in its own directory, or on TCP.

use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::thread;

use peermon::history::History;
use peermon::model::job::JobList;
use peermon::model::reservation::{QueuePosition, QueueReply, QueueRequest};
use peermon::model::{Checkup, DaemonStatus, HostView, StateCounts, Timestamp};
use peermon::wire::client::{
    FRAME_HEADER_LEN, HostTable, Placement, Reply, Request, decode_request, encode_reply, request_len,
};
use tempfile::TempDir;

/// How the fake daemon responds.
#[derive(Clone, Debug)]
pub enum Behavior {
    /// Serves this host table.
    Table(Box<HostTable>),
    /// Serves this table, and this history as of the given time.
    WithHistory(Arc<(HostTable, History, Timestamp)>),
    /// Serves this table and this job list.
    WithJobs(Arc<(HostTable, JobList)>),
    /// Answers every request that only reads.
    Complete(Arc<DaemonState>),
    /// Serves this status.
    Status(Box<DaemonStatus>),
    /// Serves the table and the status but refuses newer requests, as an older daemon does.
    OldDaemon(Box<(HostTable, DaemonStatus)>),
    /// Sends this reply to every request.
    Always(Reply),
    /// Sends these bytes in response to any request, then closes the connection.
    Bytes(Vec<u8>),
    /// Never replies.
    NoReply,
}

/// What a daemon knows at the time `now`.
#[derive(Debug)]
pub struct DaemonState {
    pub table: HostTable,
    pub status: DaemonStatus,
    pub history: History,
    pub now: Timestamp,
    /// The last rows of the hosts that are down, sorted by id.
    pub down_hosts: Vec<HostView>,
    pub checkup: Option<Checkup>,
    pub jobs: JobList,
}

impl DaemonState {
    fn reply(&self, request: Request) -> Reply {
        let Self { table, status, history, now, down_hosts, checkup, jobs } = self;
        match (request, checkup) {
            (Request::Hosts, _) => Reply::Hosts(table.clone()),
            (Request::DownHosts, _) => Reply::Hosts(HostTable { hosts: down_hosts.clone(), ..table.clone() }),
            (Request::Status, _) => Reply::Status(Box::new(status.clone())),
            (Request::Checkup, Some(checkup)) => Reply::Checkup(Box::new(checkup.clone())),
            (Request::Jobs { .. }, _) => Reply::Jobs(Some(Box::new(jobs.clone()))),
            (Request::History(query), _) => Reply::History(Box::new(history.query(*now, &query))),
            (Request::HistoryPeriod(name, period), _) => {
                Reply::History(Box::new(history.query_period(*now, name.as_ref(), period)))
            }
            (Request::HistorySummary(period), _) => Reply::HistorySummary(Box::new(history.summarise(*now, period))),
            (Request::HistoryGaps(period), _) => Reply::HistoryGaps(history.unobserved_periods(*now, period)),
            _ => Reply::Refused("not now".to_owned()),
        }
    }
}

/// The socket is removed on drop. Each connection's thread ends when its client disconnects.
#[derive(Debug)]
pub struct FakeDaemon {
    dir: TempDir,
    placements: Arc<Mutex<Vec<Placement>>>,
    job_listings: Arc<AtomicU64>,
    connections: Arc<AtomicU64>,
    behavior: Arc<Mutex<Behavior>>,
    tcp: Option<SocketAddr>,
    is_dropped: Arc<AtomicBool>,
}

/// Ends the listening thread. Hundreds of leftover threads would slow every fork of the test process.
impl Drop for FakeDaemon {
    fn drop(&mut self) {
        self.is_dropped.store(true, Ordering::SeqCst);
        match self.tcp {
            Some(address) => drop(TcpStream::connect(address)),
            None => drop(UnixStream::connect(self.socket())),
        }
    }
}

impl FakeDaemon {
    /// Serves a table of these hosts; the first is the local host.
    pub fn with_hosts(hosts: Vec<HostView>) -> Self {
        Self::with_behavior(Behavior::Table(Box::new(table(hosts))))
    }

    /// Listens on a Unix socket.
    pub fn with_behavior(behavior: Behavior) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let listener = UnixListener::bind(dir.path().join("1981.sock")).unwrap();
        let daemon = Self::new(dir, behavior, None);
        daemon.serve(move || listener.accept().map(|(stream, _)| stream));
        daemon
    }

    /// Listens on loopback TCP.
    pub fn on_tcp(behavior: Behavior) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let daemon = Self::new(tempfile::tempdir().unwrap(), behavior, Some(listener.local_addr().unwrap()));
        daemon.serve(move || listener.accept().map(|(stream, _)| stream));
        daemon
    }

    fn new(dir: TempDir, behavior: Behavior, tcp: Option<SocketAddr>) -> Self {
        Self {
            dir,
            placements: Arc::default(),
            job_listings: Arc::default(),
            connections: Arc::default(),
            behavior: Arc::new(Mutex::new(behavior)),
            tcp,
            is_dropped: Arc::default(),
        }
    }

    fn serve<S: Stream>(&self, accept: impl Fn() -> io::Result<S> + Send + 'static) {
        let (placements, behavior) = (Arc::clone(&self.placements), Arc::clone(&self.behavior));
        let job_listings = Arc::clone(&self.job_listings);
        let connections = Arc::clone(&self.connections);
        let is_dropped = Arc::clone(&self.is_dropped);
        thread::spawn(move || {
            while let Ok(stream) = accept() {
                if is_dropped.load(Ordering::SeqCst) {
                    return;
                }

                let (placements, behavior) = (Arc::clone(&placements), behavior.lock().unwrap().clone());
                let job_listings = Arc::clone(&job_listings);
                connections.fetch_add(1, Ordering::Relaxed);
                thread::spawn(move || serve_client(stream, &behavior, &placements, &job_listings));
            }
        });
    }

    /// Changes the behaviour for new connections.
    pub fn set_behavior(&self, behavior: Behavior) {
        *self.behavior.lock().unwrap() = behavior;
    }

    /// How many connections it has accepted.
    pub fn connections(&self) -> u64 {
        self.connections.load(Ordering::Relaxed)
    }

    /// The path of its Unix socket.
    pub fn socket(&self) -> PathBuf {
        self.dir.path().join("1981.sock")
    }

    /// Its TCP address.
    pub fn tcp_address(&self) -> SocketAddr {
        self.tcp.expect("the daemon was created with on_tcp")
    }

    /// How often it has served its job list.
    pub fn job_listings(&self) -> u64 {
        self.job_listings.load(Ordering::Relaxed)
    }

    /// The placements that clients have reported.
    pub fn placements(&self) -> Vec<Placement> {
        self.placements.lock().unwrap().clone()
    }
}

/// A table whose first host is the daemon's local host.
pub fn table(mut hosts: Vec<HostView>) -> HostTable {
    let local_id = hosts[0].id;
    hosts.sort_by_key(|host| host.id);
    HostTable {
        own: local_id,
        interval_hundredths: 2000,
        isolated: false,
        up_seconds: 100_000,
        hosts,
        hanging: Vec::new(),
    }
}

/// The status of a healthy daemon on a network without a key.
pub fn status() -> DaemonStatus {
    DaemonStatus {
        name: "node1".parse().unwrap(),
        software: "2.0.0".into(),
        pid: 4242,
        up_seconds: 100_000,
        network: "default".to_owned(),
        keyed: false,
        interval_hundredths: 2000,
        port: 1288,
        address: "10.0.0.1".parse().unwrap(),
        hosts: StateCounts { fresh: 9, late: 1, suspect: 0, left: 2, dead: 3 },
        last_heard_hundredths: Some(120),
        isolated: false,
        twin: false,
        lacking_first_key: 0,
        datagrams_in: 12_345,
        datagrams_out: 23_456,
        bytes_in: 5 << 20,
        bytes_out: 6 << 20,
        kernel_drops: 0,
        send_errors: 0,
        rejects: Vec::new(),
        core_moved_hundredths: 30,
        hanging: Vec::new(),
        log_lines_dropped: 0,
        waits_for: None,
        silent_family: None,
    }
}

trait Stream: Read + Write + Send + 'static {}
impl Stream for UnixStream {}
impl Stream for TcpStream {}

/// Serves requests until the client disconnects.
fn serve_client(
    mut stream: impl Stream,
    behavior: &Behavior,
    placements: &Mutex<Vec<Placement>>,
    job_listings: &AtomicU64,
) {
    while let Ok(request) = read_request(&mut stream) {
        let reply = match (behavior, request) {
            (Behavior::Bytes(bytes), _) => {
                let _ = stream.write_all(bytes);
                return;
            }
            (Behavior::NoReply, _) => continue,
            (Behavior::Always(reply), _) => reply.clone(),
            (_, Request::Place(reported)) => {
                placements.lock().unwrap().extend(reported);
                Reply::Placed
            }
            (_, Request::Queue(QueueRequest::Wait(..))) => {
                Reply::Queue(QueueReply::Position(QueuePosition { has_turn: true, ahead: 0 }))
            }
            (Behavior::Complete(state), request) => state.reply(request),
            (Behavior::Table(table), Request::Hosts) => Reply::Hosts((**table).clone()),
            (Behavior::Status(status), Request::Status) => Reply::Status(status.clone()),
            (Behavior::OldDaemon(state), Request::Hosts) => Reply::Hosts(state.0.clone()),
            (Behavior::OldDaemon(state), Request::Status) => Reply::Status(Box::new(state.1.clone())),
            (Behavior::WithHistory(_), Request::Jobs { .. }) => Reply::Jobs(Some(Box::default())),
            (Behavior::WithJobs(state), Request::Hosts) => Reply::Hosts(state.0.clone()),
            (Behavior::WithJobs(state), Request::Jobs { .. }) => {
                job_listings.fetch_add(1, Ordering::Relaxed);
                Reply::Jobs(Some(Box::new(state.1.clone())))
            }
            (Behavior::WithHistory(state), Request::Hosts) => Reply::Hosts(state.0.clone()),
            (Behavior::WithHistory(state), Request::HistoryPeriod(name, period)) => {
                Reply::History(Box::new(state.1.query_period(state.2, name.as_ref(), period)))
            }
            (Behavior::WithHistory(state), Request::HistorySummary(period)) => {
                Reply::HistorySummary(Box::new(state.1.summarise(state.2, period)))
            }
            (Behavior::WithHistory(state), Request::HistoryGaps(period)) => {
                Reply::HistoryGaps(state.1.unobserved_periods(state.2, period))
            }
            (Behavior::WithHistory(state), Request::History(query)) => {
                Reply::History(Box::new(state.1.query(state.2, &query)))
            }
            (
                Behavior::Table(_)
                | Behavior::WithHistory(_)
                | Behavior::WithJobs(_)
                | Behavior::Status(_)
                | Behavior::OldDaemon(_),
                _,
            ) => Reply::Refused("not now".to_owned()),
        };
        if stream.write_all(&encode_reply(&reply)).is_err() {
            return;
        }
    }
}

fn read_request(stream: &mut impl Read) -> io::Result<Request> {
    let mut header = [0; FRAME_HEADER_LEN];
    stream.read_exact(&mut header)?;
    let mut body = vec![0; request_len(header).map_err(io::Error::other)?];
    stream.read_exact(&mut body)?;
    decode_request(&body).map_err(io::Error::other)
}
