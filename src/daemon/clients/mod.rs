//! The client thread: one nonblocking loop serves all connections, so a slow client delays only itself.

pub(super) mod requests;
pub(super) mod row_cache;
pub(super) mod snapshot;

use std::io::{self, Read, Write};
use std::net::TcpListener;
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::net::UnixListener;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::socket::{getsockopt, sockopt};

use crate::model::Timestamp;
use crate::model::reservation::Topic;
use crate::os::clock;
use crate::os::net::socket_owner;
use crate::scheduler::placement::pending::{ClientProcess, User};
use crate::wire::client::{FRAME_HEADER_LEN, FrameError, Reply, encode_reply, request_len};
use requests::{RequestHandler, SharedReply};

/// Maximum connections, enough for a busy login host. At the limit, the one with the earliest deadline is closed.
const CLIENTS_MAX: usize = 1_200;

/// A quarter of the file descriptors, within these bounds, is reserved for other uses such as open metric files.
const FILES_RESERVED_MIN: u64 = 32;
const FILES_RESERVED_MAX: u64 = 64;

/// Timeout for an idle connection.
const IDLE_MAX: Duration = Duration::from_secs(30);

/// Timeout for completing a request after its first byte.
const REQUEST_TIME: Duration = Duration::from_secs(2);

/// Timeout for reading a reply, which can be up to 8 MiB.
const REPLY_TIME: Duration = Duration::from_secs(5);

/// Limit on unsent reply bytes across all clients, so that clients that never read cannot exhaust memory.
const WAITING_REPLIES_MAX: usize = 32 << 20;

/// Connections accepted before existing ones are served again.
const ACCEPTS_AT_ONCE: usize = 64;

/// Iterations per watchdog timeout. The core notifies systemd twice in that time, and must see progress in between.
const ITERATIONS_PER_WATCHDOG: u32 = 4;

/// How long accepting pauses when file descriptors run out.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// A listening socket.
#[derive(Debug)]
pub(super) enum ClientListener<'a> {
    Unix(&'a UnixListener),
    /// Accessible only to users who may drain this host.
    Admins(&'a UnixListener),
    Tcp(&'a TcpListener),
    /// Sends the PeerMon 1.1 table on connect, without a request.
    Legacy(&'a TcpListener),
}

impl ClientListener<'_> {
    fn fd(&self) -> BorrowedFd<'_> {
        match self {
            Self::Unix(listener) | Self::Admins(listener) => listener.as_fd(),
            Self::Tcp(listener) | Self::Legacy(listener) => listener.as_fd(),
        }
    }

    fn accept(&self) -> io::Result<Stream> {
        match self {
            Self::Unix(listener) | Self::Admins(listener) => {
                let (stream, _) = listener.accept()?;
                stream.set_nonblocking(true)?;
                Ok(Stream::Unix(stream))
            }
            Self::Tcp(listener) | Self::Legacy(listener) => {
                let (stream, _) = listener.accept()?;
                stream.set_nonblocking(true)?;
                Ok(Stream::Tcp(stream))
            }
        }
    }
}

#[derive(Debug)]
enum Stream {
    Unix(std::os::unix::net::UnixStream),
    Tcp(std::net::TcpStream),
}

impl Stream {
    /// Identifies the client.
    fn client(&self) -> ClientProcess {
        match self {
            Self::Unix(stream) => match getsockopt(stream, sockopt::PeerCredentials) {
                Ok(peer) => ClientProcess { user: User(peer.uid()), process: u64::from(peer.pid().unsigned_abs()) },
                Err(_) => ClientProcess { user: User::UNKNOWN, process: 0 },
            },
            Self::Tcp(stream) => {
                let ends = stream.peer_addr().and_then(|theirs| Ok((theirs, stream.local_addr()?))).ok();
                let user = ends.and_then(|(theirs, ours)| socket_owner::uid(theirs, ours));
                // TCP does not reveal the pid. Use the port, offset beyond the range of pids.
                let process = ends.map_or(0, |(theirs, _)| 1 << 32 | u64::from(theirs.port()));
                ClientProcess { user: user.map_or(User::UNKNOWN, User), process }
            }
        }
    }

    fn fd(&self) -> BorrowedFd<'_> {
        match self {
            Self::Unix(stream) => stream.as_fd(),
            Self::Tcp(stream) => stream.as_fd(),
        }
    }

    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        match self {
            Self::Unix(stream) => stream.read(bytes),
            Self::Tcp(stream) => stream.read(bytes),
        }
    }

    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Self::Unix(stream) => stream.write(bytes),
            Self::Tcp(stream) => stream.write(bytes),
        }
    }
}

/// A client connection, which alternates requests and replies.
#[derive(Debug)]
struct Connection {
    stream: Stream,
    /// Whether it arrived on the administrators' socket.
    is_admin: bool,
    /// Looked up on the first request, which keeps connection floods cheap.
    client: Option<ClientProcess>,
    request: Vec<u8>,
    subscription: Option<Topic>,
    reply: Option<(SharedReply, usize)>,
    /// Close after this reply.
    last: bool,
    ends: Timestamp,
}

/// Whether a connection stays open.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Next {
    KeepOpen,
    Close,
}

impl Connection {
    fn new(now: Timestamp, stream: Stream) -> Self {
        Self {
            stream,
            is_admin: false,
            client: None,
            request: Vec::new(),
            subscription: None,
            reply: None,
            last: false,
            ends: now.after(IDLE_MAX),
        }
    }

    /// A connection that is sent one reply and then closed.
    fn telling(now: Timestamp, stream: Stream, told: SharedReply) -> Self {
        let ends = now.after(REPLY_TIME);
        Self { reply: Some((told, 0)), last: true, ends, ..Self::new(now, stream) }
    }

    fn wants(&self) -> PollFlags {
        if self.reply.is_some() { PollFlags::POLLOUT } else { PollFlags::POLLIN }
    }

    fn waiting_bytes(&self) -> usize {
        self.reply.as_ref().map_or(0, |(bytes, written)| bytes.len() - written)
    }

    /// Reads and writes as much as possible without blocking.
    fn go_on(&mut self, now: Timestamp, answers: &mut RequestHandler) -> Next {
        if self.reply.is_some() {
            return self.write(now);
        }
        let mut piece = [0; 1024];
        match self.stream.read(&mut piece) {
            Ok(0) => Next::Close,
            Ok(length) => {
                if self.request.is_empty() {
                    self.ends = now.after(REQUEST_TIME);
                }
                self.request.extend_from_slice(&piece[..length]);
                self.take_request(now, answers)
            }
            Err(error) if is_for_later(&error) => Next::KeepOpen,
            Err(_) => Next::Close,
        }
    }

    fn take_request(&mut self, now: Timestamp, answers: &mut RequestHandler) -> Next {
        let Some((header, rest)) = self.request.split_first_chunk::<FRAME_HEADER_LEN>() else { return Next::KeepOpen };
        let reply = match request_len(*header) {
            Ok(length) if rest.len() < length => return Next::KeepOpen,
            // The protocol does not allow pipelining.
            Ok(length) if rest.len() > length => Err(FrameError::Malformed),
            Ok(_) => {
                let client = *self.client.get_or_insert_with(|| self.stream.client());
                match &self.stream {
                    Stream::Tcp(_) if !answers.are_for(client.user) => Ok(answers.not_for(client.user)),
                    Stream::Unix(_) | Stream::Tcp(_) => {
                        answers.to(now, client, self.is_admin, rest, &mut self.subscription)
                    }
                }
            }
            Err(error) => Err(error),
        };
        self.last = reply.is_err();
        self.reply = Some((reply.unwrap_or_else(RequestHandler::not_understood), 0));
        self.request.clear();
        self.ends = now.after(REPLY_TIME);
        self.write(now)
    }

    fn write(&mut self, now: Timestamp) -> Next {
        let Some((bytes, written)) = &mut self.reply else { return Next::KeepOpen };
        match self.stream.write(&bytes[*written..]) {
            Ok(length) => *written += length,
            Err(error) if is_for_later(&error) => return Next::KeepOpen,
            Err(_) => return Next::Close,
        }
        if *written == bytes.len() {
            self.reply = None;
            self.ends = now.after(IDLE_MAX);
            if self.last {
                return Next::Close;
            }
        }
        Next::KeepOpen
    }
}

fn is_for_later(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::Interrupted)
}

/// The connection limit for a limit of `files` descriptors.
pub(super) fn clients_max(files: u64) -> usize {
    let reserved = (files / 4).clamp(FILES_RESERVED_MIN, FILES_RESERVED_MAX);
    usize::try_from(files.saturating_sub(reserved)).unwrap_or(CLIENTS_MAX).clamp(1, CLIENTS_MAX)
}

/// Answers clients until `stop` is set.
pub(super) fn serve(
    listeners: &[ClientListener<'_>],
    stop: &AtomicBool,
    mut answers: RequestHandler,
    most: usize,
    moved: &AtomicBool,
) {
    let mut connections: Vec<Connection> = Vec::new();
    let mut closed_until = Timestamp::default();
    let wait_max = super::notify::watchdog().map(|limit| limit / ITERATIONS_PER_WATCHDOG);
    loop {
        // Checked after the waker was cleared and before the next wait, so that no wake-up is lost.
        if stop.load(Ordering::Acquire) {
            answers.end();
            return;
        }
        let now = clock::now();
        let open: &[ClientListener<'_>] = if closed_until <= now { listeners } else { &[] };
        answers.remember(now);
        let alive_due = wait_max.map(|most| now.after(most));
        let ready = match wait(now, open, answers.reservations.waker.as_fd(), &connections, closed_until, alive_due) {
            Ok(ready) => ready,
            Err(Errno::EINTR) => continue,
            Err(_) => Ready::default(),
        };
        moved.store(true, Ordering::Relaxed);
        let now = clock::now();
        let mut place = 0;
        connections.retain_mut(|connection| {
            let is_ready = ready.connections.get(place).copied().unwrap_or(false);
            place += 1;
            let next = if is_ready { connection.go_on(now, &mut answers) } else { Next::KeepOpen };
            next == Next::KeepOpen && connection.ends > now
        });
        if ready.events {
            notify(&mut connections, &answers.reservations.take_events());
        }
        shed(&mut connections);
        for listener in ready.listeners.iter().filter_map(|place| open.get(*place)) {
            if let Err(error) = accept_clients(now, listener, &mut connections, &mut answers, most)
                && matches!(error.raw_os_error(), Some(nix::libc::EMFILE | nix::libc::ENFILE))
            {
                drop_first_to_end(&mut connections);
                closed_until = now.after(ACCEPT_PAUSE);
            }
        }
    }
}

/// Queues a frame for each subscriber to one of `topics`, unless one is already queued.
fn notify(connections: &mut [Connection], topics: &[Topic]) {
    for connection in connections {
        if connection.subscription.is_some_and(|topic| topics.contains(&topic)) {
            connection.reply.get_or_insert_with(|| (encode_reply(&Reply::Told).into(), 0));
        }
    }
}

#[derive(Debug, Default)]
struct Ready {
    events: bool,
    listeners: Vec<usize>,
    connections: Vec<bool>,
}

fn wait(
    now: Timestamp,
    listeners: &[ClientListener<'_>],
    events: BorrowedFd<'_>,
    connections: &[Connection],
    closed_until: Timestamp,
    alive_due: Option<Timestamp>,
) -> nix::Result<Ready> {
    let mut waiting = vec![PollFd::new(events, PollFlags::POLLIN)];
    waiting.extend(listeners.iter().map(|listener| PollFd::new(listener.fd(), PollFlags::POLLIN)));
    waiting.extend(connections.iter().map(|one| PollFd::new(one.stream.fd(), one.wants())));
    let first_end = connections.iter().map(|one| one.ends).min();
    let reopens = listeners.is_empty().then_some(closed_until);
    let until = first_end.into_iter().chain(reopens).chain(alive_due).min();
    let timeout = |until: Timestamp| u16::try_from(until.since(now).as_millis() + 1).unwrap_or(u16::MAX);
    poll(&mut waiting, PollTimeout::from(until.map(timeout)))?;
    let mut ready = waiting.iter().map(|fd| fd.any().unwrap_or(true));
    Ok(Ready {
        events: ready.next().unwrap_or(false),
        listeners: ready
            .by_ref()
            .take(listeners.len())
            .enumerate()
            .filter_map(|(place, ready)| ready.then_some(place))
            .collect(),
        connections: ready.collect(),
    })
}

fn accept_clients(
    now: Timestamp,
    listener: &ClientListener<'_>,
    connections: &mut Vec<Connection>,
    answers: &mut RequestHandler,
    most: usize,
) -> io::Result<()> {
    for _ in 0..ACCEPTS_AT_ONCE {
        match listener.accept() {
            Ok(stream) => {
                if connections.len() >= most {
                    drop_first_to_end(connections);
                }
                match listener {
                    ClientListener::Unix(_) | ClientListener::Tcp(_) => connections.push(Connection::new(now, stream)),
                    ClientListener::Admins(_) => {
                        connections.push(Connection { is_admin: true, ..Connection::new(now, stream) });
                    }
                    // The PeerMon 1.1 protocol has no error reply.
                    ClientListener::Legacy(_) if !answers.are_for(stream.client().user) => {}
                    ClientListener::Legacy(_) => {
                        connections.push(Connection::telling(now, stream, answers.legacy(now)))
                    }
                }
            }
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(()),
            // The client disconnected before the accept.
            Err(error) if error.kind() == io::ErrorKind::ConnectionAborted => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

/// Closes connections while too many reply bytes are unsent.
fn shed(connections: &mut Vec<Connection>) {
    while connections.iter().map(Connection::waiting_bytes).sum::<usize>() > WAITING_REPLIES_MAX {
        drop_first_to_end(connections);
    }
}

fn drop_first_to_end(connections: &mut Vec<Connection>) {
    let first = connections.iter().enumerate().min_by_key(|(_, one)| one.ends).map(|(place, _)| place);
    if let Some(place) = first {
        connections.swap_remove(place);
    }
}
