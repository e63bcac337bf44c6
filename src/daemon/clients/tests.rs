use std::num::NonZeroU32;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread;

use crossbeam::channel::{self, Receiver};
use socket2::SockRef;

use super::job_lists::JobListingTasks;
use super::requests::DaemonInfo;
use super::*;
use crate::config::values::LogLevel;
use crate::daemon::command::CoreCommand;
use crate::daemon::log::{Log, LogStyle};
use crate::daemon::reservations::create_service_and_handle;
use crate::daemon::shared::SharedState;
use crate::daemon::stalls::StallTracker;
use crate::daemon::waker::{Waker, WakingSender};
use crate::facts::{FactSource, permitted_fact_kind};
use crate::model::OptionalFacts;
use crate::model::job_list::JobScope;
use crate::model::reservation::GpuProcess;
use crate::wire::client::{Request, decode_reply, encode_request};

const ROOT: UserId = UserId(0);
const DAEMON_USER: UserId = UserId(900);
const FACTS_USER: UserId = UserId(901);
const ADA: UserId = UserId(1_000);
const BOB: UserId = UserId(1_001);

/// Longer than `REQUEST_TIMEOUT`, but shorter than `IDLE_TIMEOUT`.
const TEST_TIMEOUT: Duration = Duration::from_secs(25);

pub(super) fn core_channel() -> (WakingSender<CoreCommand>, Receiver<CoreCommand>) {
    let (sender, receiver) = channel::unbounded();
    (WakingSender { sender, waker: Arc::new(Waker::new().unwrap()) }, receiver)
}

/// The handler of a system daemon without a core thread. Requests that need the core are refused as "busy".
fn handler() -> RequestHandler {
    handler_for_network("lab".to_owned())
}

fn handler_for_network(network: String) -> RequestHandler {
    let log = Log::start(LogLevel::Error, LogStyle::NoPrefix, &StallTracker::default()).unwrap();
    let shared = Arc::new(SharedState::new(StallTracker::default(), log));
    let info = DaemonInfo {
        name: "node1".parse().unwrap(),
        network,
        interval: Duration::from_secs(1),
        port: 1,
        started_at: Timestamp::ZERO,
        proc_root: PathBuf::new(),
        bound_address: None,
        daemon_user: DAEMON_USER,
        drain_path: PathBuf::new(),
        fact_program_user: Some(FACTS_USER),
        private_daemon_owner: None,
    };

    let (core, _) = core_channel();
    let (snapshots, ..) = snapshot::tests::reader_with_channels();
    let (_, reservations) = create_service_and_handle(core.clone()).unwrap();
    RequestHandler::new(shared, snapshots, info, core, None, reservations)
}

fn ask_as(handler: &mut RequestHandler, now: Timestamp, client: ClientProcess, request: &Request) -> Reply {
    let reply = handler.handle(now, client, false, &encode_request(request)[FRAME_HEADER_LEN..], &mut None).unwrap();
    decode_reply(&reply[FRAME_HEADER_LEN..]).unwrap()
}

fn ask(handler: &mut RequestHandler, user: UserId, request: &Request) -> Reply {
    ask_as(handler, Timestamp::ZERO, ClientProcess { user, process: 1 }, request)
}

fn is_refused_for(reply: &Reply, cause: &str) -> bool {
    matches!(reply, Reply::Refused(reason) if reason.contains(cause))
}

fn listen(dir: &tempfile::TempDir) -> UnixListener {
    let listener = UnixListener::bind(dir.path().join("socket")).unwrap();
    listener.set_nonblocking(true).unwrap();
    listener
}

#[test]
fn oldest_connection_makes_room() {
    let dir = tempfile::tempdir().unwrap();
    let listener = listen(&dir);
    let mut handler = handler();
    let mut connections = Vec::new();
    let times = [1, 2, 3].map(Timestamp::from_micros);
    for now in times {
        let _client = UnixStream::connect(dir.path().join("socket")).unwrap();
        accept_clients(now, &ClientListener::Unix(&listener), &mut connections, &mut handler, 2).unwrap();
    }

    let accepted_at: Vec<_> = connections.iter().map(|connection| connection.deadline.before(IDLE_TIMEOUT)).collect();
    assert_eq!(accepted_at, times[1..]);
    assert_eq!(clients_max(1 << 20), CLIENTS_MAX);
}

/// Requests the status and reads only the reply's header. Returns a reader that is limited to the rest of the reply.
fn start_status_reply(socket: &Path) -> io::Result<io::Take<UnixStream>> {
    let mut client = UnixStream::connect(socket)?;
    client.set_read_timeout(Some(TEST_TIMEOUT))?;
    client.write_all(&encode_request(&Request::Status))?;

    let mut header = [0; FRAME_HEADER_LEN];
    client.read_exact(&mut header)?;
    Ok(client.take(u32::from_be_bytes(header).into()))
}

/// Lets three clients request the status before any reads it. Returns whether each then gets its whole reply.
fn complete_replies_of_slow_clients(socket: &Path) -> io::Result<Vec<bool>> {
    let mut replies = Vec::new();
    for _ in 0..3 {
        replies.push(start_status_reply(socket)?);
    }

    let mut are_complete = Vec::new();
    for mut reply in replies {
        io::copy(&mut reply, &mut io::sink())?;
        are_complete.push(reply.limit() == 0);
    }
    Ok(are_complete)
}

#[test]
fn unsent_replies_are_limited() {
    let dir = tempfile::tempdir().unwrap();
    let listener = listen(&dir);
    // The status includes the network's name. Beyond what the kernel buffers, two replies fit the limit but three do not.
    let buffered_bytes = SockRef::from(&listener).send_buffer_size().unwrap();
    let handler = handler_for_network("n".repeat(buffered_bytes + UNSENT_BYTES_MAX * 2 / 5));

    let waker = Arc::clone(&handler.reservations.waker);
    let stop = AtomicBool::new(false);
    let result = thread::scope(|scope| {
        scope.spawn(|| serve(&[ClientListener::Unix(&listener)], &stop, handler, CLIENTS_MAX, &AtomicBool::new(false)));
        let result = complete_replies_of_slow_clients(&dir.path().join("socket"));
        stop.store(true, Ordering::Release);
        waker.wake();
        result
    });
    assert_eq!(result.unwrap(), [false, true, true]);
}

#[test]
fn incomplete_request_is_disconnected() {
    let dir = tempfile::tempdir().unwrap();
    let listener = listen(&dir);
    let mut client = UnixStream::connect(dir.path().join("socket")).unwrap();
    client.set_read_timeout(Some(TEST_TIMEOUT)).unwrap();
    client.write_all(&[0]).unwrap();

    let handler = handler();
    let waker = Arc::clone(&handler.reservations.waker);
    let stop = AtomicBool::new(false);
    let result = thread::scope(|scope| {
        scope.spawn(|| serve(&[ClientListener::Unix(&listener)], &stop, handler, 1, &AtomicBool::new(false)));
        let result = client.read(&mut [0]);
        stop.store(true, Ordering::Release);
        waker.wake();
        result
    });
    assert_eq!(result.unwrap(), 0);
}

#[test]
fn reservation_requests_are_limited_per_user() {
    let mut handler = handler();
    let of_waiter = Request::Subscribe(SubscriptionTopic::Waiter(1));
    let refusals = (0..5_001).filter(|_| is_refused_for(&ask(&mut handler, ADA, &of_waiter), "too many"));
    assert_eq!(refusals.count(), 1);

    // Other users, running jobs and the next second have their own allowances.
    assert!(is_refused_for(&ask(&mut handler, BOB, &of_waiter), "busy"));
    assert!(is_refused_for(&ask(&mut handler, ADA, &Request::Release(1)), "busy"));
    let later = Timestamp::ZERO.after(Duration::from_secs(1));
    assert!(is_refused_for(&ask_as(&mut handler, later, ClientProcess { user: ADA, process: 1 }, &of_waiter), "busy"));
}

#[test]
fn only_sensors_submit_metrics() {
    let submission_from = |source| {
        let mut facts = OptionalFacts::default();
        facts.put((0..).find(|number| permitted_fact_kind(source, *number).is_some()).unwrap(), &[0]);
        Request::SubmitFacts(facts)
    };
    let mut handler = handler();
    let mut accepted_users = |request| {
        let users = [ROOT, DAEMON_USER, FACTS_USER, ADA].into_iter();
        users.filter(|user| ask(&mut handler, *user, &request) == Reply::Ack).collect::<Vec<_>>()
    };

    assert_eq!(accepted_users(submission_from(FactSource::Programs)), [ROOT, DAEMON_USER, FACTS_USER]);
    assert_eq!(accepted_users(submission_from(FactSource::Sensor)), [ROOT, DAEMON_USER]);
    assert_eq!(accepted_users(Request::SubmitGpuProcesses(Vec::new())), [ROOT, DAEMON_USER]);
}

#[test]
fn root_cannot_drain_over_tcp() {
    let client = ClientProcess { user: ROOT, process: 1 << 32 | 40_000 };
    let reply = ask_as(&mut handler(), Timestamp::ZERO, client, &Request::Drain(None));
    assert!(is_refused_for(&reply, "may drain"), "{reply:?}");
}

#[test]
fn gpu_processes_hide_other_owners() {
    let processes_of = |users: [UserId; 2]| {
        users.map(|UserId(uid)| GpuProcess { pid: 7, uid, gpu: 1, memory_mib: None, came_first: true }).to_vec()
    };
    let mut handler = handler();
    ask(&mut handler, ROOT, &Request::SubmitGpuProcesses(processes_of([ADA, BOB])));

    let mut list_for = |user| ask(&mut handler, user, &Request::GpuProcesses);
    assert_eq!(list_for(ADA), Reply::GpuProcesses(processes_of([ADA, UserId::UNKNOWN])));
    assert_eq!(list_for(UserId::UNKNOWN), Reply::GpuProcesses(Vec::new()));
}

#[test]
fn old_gpu_processes_have_no_sizes() {
    let process = GpuProcess { pid: 7, uid: ADA.0, gpu: 1, memory_mib: NonZeroU32::new(9), came_first: true };
    let mut handler = handler();
    let client = |user| ClientProcess { user, process: 1 };
    ask_as(&mut handler, Timestamp::ZERO, client(ROOT), &Request::SubmitGpuProcesses(vec![process]));

    for (seconds, memory_mib) in [(2, process.memory_mib), (3, None)] {
        let now = Timestamp::ZERO.after(Duration::from_secs(seconds));
        let reply = ask_as(&mut handler, now, client(ADA), &Request::GpuProcesses);
        assert_eq!(reply, Reply::GpuProcesses(vec![GpuProcess { memory_mib, ..process }]));
    }
}

#[test]
fn only_root_lists_all_names() {
    let (core, commands) = core_channel();
    for (user, scope, is_root) in
        [(ROOT, JobScope::All, true), (ADA, JobScope::All, false), (ROOT, JobScope::Public, false)]
    {
        JobListingTasks::default().poll(user, 1, scope, &core);
        let Ok(CoreCommand::ListJobs(request)) = commands.recv_timeout(TEST_TIMEOUT) else { panic!("no listing") };
        assert_eq!(request.is_root, is_root, "{user:?}, {scope:?}");
        assert_eq!(request.user, (scope != JobScope::Public).then_some(user));
    }
}
