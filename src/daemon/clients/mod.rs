//! The client thread: one nonblocking loop serves all connections, so a slow client delays only itself.
//!
//! This file does the I/O and enforces the limits. `requests` builds each reply, from a `snapshot` of the core thread's
//! state where necessary.

pub(super) mod colleagues;
mod job_lists;
pub(super) mod requests;
pub(super) mod row_cache;
pub(super) mod snapshot;
#[cfg(test)]
mod tests;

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
use crate::model::reservation::SubscriptionTopic;
use crate::os::clock;
use crate::os::entropy;
use crate::os::net::peer::kernel_hides_peers;
use crate::os::net::socket_owner;
use crate::scheduler::placement::pending::{ClientProcess, UserId};
use crate::wire::client::{FRAME_HEADER_LEN, FrameError, Reply, encode_reply, request_len};
use colleagues::SharedSocketListener;
use requests::{RequestHandler, SharedReply};

/// Maximum connections, enough for a busy login host. At the limit, the one with the earliest deadline is closed.
const CLIENTS_MAX: usize = 1_200;

/// A quarter of the file descriptors, within these bounds, is reserved for other uses such as open metric files.
const RESERVED_FDS_MIN: u64 = 32;
const RESERVED_FDS_MAX: u64 = 64;

const IDLE_TIMEOUT: Duration = Duration::from_secs(30);

/// Timeout for completing a request after its first byte.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);

/// Timeout for reading a reply, which can be up to 16 MiB.
const REPLY_TIMEOUT: Duration = Duration::from_secs(5);

/// Limit on unsent reply bytes across all clients, so that clients that never read cannot exhaust memory.
const UNSENT_BYTES_MAX: usize = 32 << 20;

/// Connections accepted before existing ones are served again.
const ACCEPT_BATCH_SIZE: usize = 64;

/// The loop wakes at least this many times per watchdog timeout. The core thread notifies systemd twice per timeout,
/// but only if this loop has run since the previous notification.
const WAKEUPS_PER_WATCHDOG_TIMEOUT: u32 = 4;

/// How long accepting pauses when file descriptors run out.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);

#[derive(Debug)]
pub(super) enum ClientListener<'a> {
    Unix(&'a UnixListener),
    /// Accessible only to users who may drain this host.
    Admin(&'a UnixListener),
    /// Open to all users of a private daemon's host, of whom only the owner's colleagues are served.
    Shared(&'a SharedSocketListener),
    Tcp(&'a TcpListener),
    /// Sends the PeerMon 1.1 table on connect, without a request.
    Legacy(&'a TcpListener),
}

impl ClientListener<'_> {
    fn fd(&self) -> BorrowedFd<'_> {
        match self {
            Self::Unix(listener) | Self::Admin(listener) => listener.as_fd(),
            Self::Shared(listener) => listener.as_fd(),
            Self::Tcp(listener) | Self::Legacy(listener) => listener.as_fd(),
        }
    }

    fn accept(&self) -> io::Result<Stream> {
        match self {
            Self::Unix(listener) | Self::Admin(listener) => {
                let (stream, _) = listener.accept()?;
                stream.set_nonblocking(true)?;
                Ok(Stream::Unix(stream))
            }
            Self::Shared(listener) => {
                let (stream, is_allowed) = listener.accept()?;
                stream.set_nonblocking(true)?;
                Ok(if is_allowed { Stream::Unix(stream) } else { Stream::Unauthorized(stream) })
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
    /// A user of the shared socket whose requests are all refused.
    Unauthorized(std::os::unix::net::UnixStream),
    Tcp(std::net::TcpStream),
}

impl Stream {
    fn client(&self) -> ClientProcess {
        match self {
            Self::Unix(stream) | Self::Unauthorized(stream) => match getsockopt(stream, sockopt::PeerCredentials) {
                Ok(peer) if kernel_hides_peers() => {
                    ClientProcess::without_pid(UserId(peer.uid()), entropy::random_u64())
                }
                Ok(peer) => ClientProcess { user: UserId(peer.uid()), process: u64::from(peer.pid().unsigned_abs()) },
                Err(_) => ClientProcess { user: UserId::UNKNOWN, process: 0 },
            },
            Self::Tcp(stream) => {
                let endpoints = stream.peer_addr().and_then(|peer_addr| Ok((peer_addr, stream.local_addr()?))).ok();
                let user = endpoints.and_then(|(peer_addr, local_addr)| socket_owner::peer_uid(peer_addr, local_addr));
                // TCP does not reveal the pid. Use the port, offset beyond the range of pids.
                let process = endpoints.map_or(0, |(peer_addr, _)| 1 << 32 | u64::from(peer_addr.port()));
                ClientProcess { user: user.map_or(UserId::UNKNOWN, UserId), process }
            }
        }
    }

    fn fd(&self) -> BorrowedFd<'_> {
        match self {
            Self::Unix(stream) | Self::Unauthorized(stream) => stream.as_fd(),
            Self::Tcp(stream) => stream.as_fd(),
        }
    }

    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        match self {
            Self::Unix(stream) | Self::Unauthorized(stream) => stream.read(bytes),
            Self::Tcp(stream) => stream.read(bytes),
        }
    }

    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Self::Unix(stream) | Self::Unauthorized(stream) => stream.write(bytes),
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
    subscription: Option<SubscriptionTopic>,
    /// The reply that is being sent, and the number of its bytes that have been written.
    reply: Option<(SharedReply, usize)>,
    should_close_after_reply: bool,
    deadline: Timestamp,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ConnectionAction {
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
            should_close_after_reply: false,
            deadline: now.after(IDLE_TIMEOUT),
        }
    }

    /// A connection that is sent one reply and then closed.
    fn with_final_reply(now: Timestamp, stream: Stream, reply: SharedReply) -> Self {
        let deadline = now.after(REPLY_TIMEOUT);
        Self { reply: Some((reply, 0)), should_close_after_reply: true, deadline, ..Self::new(now, stream) }
    }

    fn poll_flags(&self) -> PollFlags {
        if self.reply.is_some() { PollFlags::POLLOUT } else { PollFlags::POLLIN }
    }

    fn unsent_bytes(&self) -> usize {
        self.reply.as_ref().map_or(0, |(bytes, written)| bytes.len() - written)
    }

    /// Reads and writes as much as possible without blocking.
    fn handle_ready_socket(&mut self, now: Timestamp, handler: &mut RequestHandler) -> ConnectionAction {
        if self.reply.is_some() {
            return self.write(now);
        }

        let mut chunk = [0; 1024];
        match self.stream.read(&mut chunk) {
            Ok(0) => ConnectionAction::Close,
            Ok(length) => {
                if self.request.is_empty() {
                    self.deadline = now.after(REQUEST_TIMEOUT);
                }
                self.request.extend_from_slice(&chunk[..length]);
                self.handle_request(now, handler)
            }
            Err(error) if is_transient_error(&error) => ConnectionAction::KeepOpen,
            Err(_) => ConnectionAction::Close,
        }
    }

    fn handle_request(&mut self, now: Timestamp, handler: &mut RequestHandler) -> ConnectionAction {
        let Some((header, rest)) = self.request.split_first_chunk::<FRAME_HEADER_LEN>() else {
            return ConnectionAction::KeepOpen;
        };

        // Wait until the whole request has arrived, and then check its user. A malformed request ends the connection.
        let reply = match request_len(*header) {
            Ok(length) if rest.len() < length => return ConnectionAction::KeepOpen,
            // The protocol does not allow pipelining.
            Ok(length) if rest.len() > length => Err(FrameError::Malformed),
            Ok(_) => {
                let client = *self.client.get_or_insert_with(|| self.stream.client());
                match &self.stream {
                    Stream::Unauthorized(_) => Ok(handler.unauthorized_reply(client.user)),
                    Stream::Tcp(_) if !handler.is_authorized(client.user) => {
                        Ok(handler.unauthorized_reply(client.user))
                    }
                    Stream::Unix(_) | Stream::Tcp(_) => {
                        handler.handle(now, client, self.is_admin, rest, &mut self.subscription)
                    }
                }
            }
            Err(error) => Err(error),
        };

        self.should_close_after_reply = reply.is_err();
        self.reply = Some((reply.unwrap_or_else(RequestHandler::malformed_request_reply), 0));
        self.request.clear();
        self.deadline = now.after(REPLY_TIMEOUT);
        self.write(now)
    }

    fn write(&mut self, now: Timestamp) -> ConnectionAction {
        let Some((bytes, written)) = &mut self.reply else { return ConnectionAction::KeepOpen };
        match self.stream.write(&bytes[*written..]) {
            Ok(length) => *written += length,
            Err(error) if is_transient_error(&error) => return ConnectionAction::KeepOpen,
            Err(_) => return ConnectionAction::Close,
        }

        if *written == bytes.len() {
            self.reply = None;
            self.deadline = now.after(IDLE_TIMEOUT);
            if self.should_close_after_reply {
                return ConnectionAction::Close;
            }
        }
        ConnectionAction::KeepOpen
    }
}

fn is_transient_error(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::WouldBlock | io::ErrorKind::Interrupted)
}

/// The connection limit for a process that may open `file_limit` descriptors.
pub(super) fn clients_max(file_limit: u64) -> usize {
    let reserved_fds = (file_limit / 4).clamp(RESERVED_FDS_MIN, RESERVED_FDS_MAX);
    usize::try_from(file_limit.saturating_sub(reserved_fds)).unwrap_or(CLIENTS_MAX).clamp(1, CLIENTS_MAX)
}

/// Answers clients until `stop` is set.
pub(super) fn serve(
    listeners: &[ClientListener<'_>],
    stop: &AtomicBool,
    mut handler: RequestHandler,
    max_clients: usize,
    watchdog_heartbeat: &AtomicBool,
) {
    let mut connections: Vec<Connection> = Vec::new();
    let mut accept_paused_until = Timestamp::default();
    let max_wait = super::notify::watchdog_timeout().map(|limit| limit / WAKEUPS_PER_WATCHDOG_TIMEOUT);

    loop {
        // A stop uses the same waker as reservation events. `take_events` below clears that waker, so check `stop`
        // before each wait.
        if stop.load(Ordering::Acquire) {
            handler.shutdown();
            return;
        }

        let now = clock::now();
        let active_listeners: &[ClientListener<'_>] = if accept_paused_until <= now { listeners } else { &[] };
        handler.record_history(now);
        let watchdog_deadline = max_wait.map(|max_wait| now.after(max_wait));
        let ready_fds = match poll_descriptors(
            now,
            active_listeners,
            handler.reservations.waker.as_fd(),
            &connections,
            accept_paused_until,
            watchdog_deadline,
        ) {
            Ok(ready_fds) => ready_fds,
            Err(Errno::EINTR) => continue,
            Err(_) => ReadyDescriptors::default(),
        };
        watchdog_heartbeat.store(true, Ordering::Relaxed);

        let now = clock::now();
        let mut index = 0;
        connections.retain_mut(|connection| {
            let is_ready = ready_fds.connections.get(index).copied().unwrap_or(false);
            index += 1;
            let action =
                if is_ready { connection.handle_ready_socket(now, &mut handler) } else { ConnectionAction::KeepOpen };
            action == ConnectionAction::KeepOpen && connection.deadline > now
        });
        if ready_fds.events {
            notify_subscribers(&mut connections, &handler.reservations.take_events());
        }
        enforce_unsent_bytes_limit(&mut connections);

        for listener in ready_fds.listeners.iter().filter_map(|index| active_listeners.get(*index)) {
            if let Err(error) = accept_clients(now, listener, &mut connections, &mut handler, max_clients)
                && matches!(error.raw_os_error(), Some(nix::libc::EMFILE | nix::libc::ENFILE))
            {
                evict_soonest_expiring_connection(&mut connections);
                accept_paused_until = now.after(ACCEPT_RETRY_DELAY);
            }
        }
    }
}

/// Wakes each subscriber to one of `topics` with an unrequested `Ack`, unless a reply to it is already queued.
fn notify_subscribers(connections: &mut [Connection], topics: &[SubscriptionTopic]) {
    for connection in connections {
        if connection.subscription.is_some_and(|topic| topics.contains(&topic)) {
            connection.reply.get_or_insert_with(|| (encode_reply(&Reply::Ack).into(), 0));
        }
    }
}

#[derive(Debug, Default)]
struct ReadyDescriptors {
    events: bool,
    listeners: Vec<usize>,
    connections: Vec<bool>,
}

fn poll_descriptors(
    now: Timestamp,
    listeners: &[ClientListener<'_>],
    events: BorrowedFd<'_>,
    connections: &[Connection],
    accept_paused_until: Timestamp,
    watchdog_deadline: Option<Timestamp>,
) -> nix::Result<ReadyDescriptors> {
    let mut poll_fds = vec![PollFd::new(events, PollFlags::POLLIN)];
    poll_fds.extend(listeners.iter().map(|listener| PollFd::new(listener.fd(), PollFlags::POLLIN)));
    poll_fds.extend(connections.iter().map(|connection| PollFd::new(connection.stream.fd(), connection.poll_flags())));

    let earliest_deadline = connections.iter().map(|connection| connection.deadline).min();
    let accept_resumes_at = listeners.is_empty().then_some(accept_paused_until);
    let deadline = earliest_deadline.into_iter().chain(accept_resumes_at).chain(watchdog_deadline).min();
    // The extra millisecond keeps the poll from returning just before the deadline.
    let to_timeout_millis =
        |deadline: Timestamp| u16::try_from(deadline.since(now).as_millis() + 1).unwrap_or(u16::MAX);
    poll(&mut poll_fds, PollTimeout::from(deadline.map(to_timeout_millis)))?;

    let mut ready_flags = poll_fds.iter().map(|fd| fd.any().unwrap_or(true));
    Ok(ReadyDescriptors {
        events: ready_flags.next().unwrap_or(false),
        listeners: ready_flags
            .by_ref()
            .take(listeners.len())
            .enumerate()
            .filter_map(|(index, ready)| ready.then_some(index))
            .collect(),
        connections: ready_flags.collect(),
    })
}

fn accept_clients(
    now: Timestamp,
    listener: &ClientListener<'_>,
    connections: &mut Vec<Connection>,
    handler: &mut RequestHandler,
    max_clients: usize,
) -> io::Result<()> {
    for _ in 0..ACCEPT_BATCH_SIZE {
        match listener.accept() {
            Ok(stream) => {
                if connections.len() >= max_clients {
                    evict_soonest_expiring_connection(connections);
                }
                match listener {
                    ClientListener::Unix(_) | ClientListener::Shared(_) | ClientListener::Tcp(_) => {
                        connections.push(Connection::new(now, stream))
                    }
                    ClientListener::Admin(_) => {
                        connections.push(Connection { is_admin: true, ..Connection::new(now, stream) });
                    }
                    // The PeerMon 1.1 protocol has no error reply.
                    ClientListener::Legacy(_) if !handler.is_authorized(stream.client().user) => {}
                    ClientListener::Legacy(_) => {
                        connections.push(Connection::with_final_reply(now, stream, handler.legacy_table(now)))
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

fn enforce_unsent_bytes_limit(connections: &mut Vec<Connection>) {
    while connections.iter().map(Connection::unsent_bytes).sum::<usize>() > UNSENT_BYTES_MAX {
        evict_soonest_expiring_connection(connections);
    }
}

fn evict_soonest_expiring_connection(connections: &mut Vec<Connection>) {
    let earliest_deadline_index =
        connections.iter().enumerate().min_by_key(|(_, connection)| connection.deadline).map(|(index, _)| index);
    if let Some(index) = earliest_deadline_index {
        connections.swap_remove(index);
    }
}
