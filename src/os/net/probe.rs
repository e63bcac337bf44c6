//! Finds the best host whose sshd answers, so that a dead host does not hold up a login.
//!
//! Hosts are tried in order, with overlapping attempts (as in RFC 8305). The first to send its *banner*, sshd's
//! greeting, wins. Its connection is kept for the login, because sshd penalises clients that connect without logging in
//! (PerSourcePenalties, since OpenSSH 9.8).

use std::collections::VecDeque;
use std::io::{self, Read};
use std::net::{SocketAddr, TcpStream};
use std::os::fd::AsFd;
use std::thread;
use std::time::{Duration, Instant};

use nix::libc;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use socket2::{Domain, Protocol, Socket, Type};

use crate::os::entropy;

/// The next host is tried if the previous one has not responded for this long. A connection that is not yet established
/// can be abandoned without sshd noticing.
const NEXT_ATTEMPT_DELAY: Duration = Duration::from_millis(100);

/// A host that has not accepted the connection by then has timed out; the kernel would retransmit only after a second.
/// A connected host gets as long to send its banner before the next host is tried.
const ATTEMPT_TIMEOUT: Duration = Duration::from_millis(750);

/// If no other host is left to try, a silent one gets this long, which covers at least two retransmissions.
const LAST_ATTEMPT_TIMEOUT: Duration = Duration::from_millis(4_500);

/// If two hosts accept connections but send no banner, no third is tried: all are probably slow, and each abandoned
/// connection incurs a penalty.
const OPEN_CONNECTIONS_MAX: usize = 2;

/// After this long, a lookup without an answer ends the search. Each further host would probably cost another timeout.
const UNRESOLVED_SEARCH_TIME_MAX: Duration = Duration::from_secs(1);

/// The polling interval while a banner arrives in pieces.
const PARTIAL_BANNER_POLL_INTERVAL: Duration = Duration::from_millis(5);

/// If all hosts that accept connections close them, they are retried for this long. An overloaded sshd (MaxStartups)
/// recovers once pending logins finish, and a penalty (PerSourcePenalties) lasts at least 15 s.
const RETRY_TIME_LIMIT: Duration = Duration::from_secs(20);

/// The user is told about the retries after this long.
const RETRY_NOTICE_DELAY: Duration = Duration::from_secs(2);

/// The first and the longest pause between retries, which doubles. Each is jittered by ±50% so that rejected clients do
/// not return together.
const INITIAL_RETRY_PAUSE: Duration = Duration::from_millis(100);
const RETRY_PAUSE_MAX: Duration = Duration::from_millis(800);

/// A server that sends more bytes before its banner is not sshd. OpenSSH's client tolerates 1,024 lines, but no sshd
/// sends any.
const PRE_BANNER_BYTES_MAX: usize = 8 << 10;

/// The longest quotation of a server's message.
const SERVER_MESSAGE_LEN_MAX: usize = 80;

/// The prefix of an ssh banner (RFC 4253, 4.2).
const BANNER_PREFIX: &[u8] = b"SSH-";

/// How to probe a host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ProbeTarget {
    /// At these addresses, in order.
    Addresses(Vec<SocketAddr>),
    /// Not at all: it is chosen without a probe when its turn comes.
    SkipProbe,
    /// Not at all, and it cannot be chosen.
    Unreachable,
    /// The same, because this name does not exist.
    UnknownName(String),
    /// Not at all, because the name service has not answered. It is chosen if no other host can be.
    Unresolved,
}

/// The result for one host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ProbeResult {
    /// It was chosen: it sent a banner, or held the connection while no host sent one, or needed no probe.
    Chosen,
    /// It accepts connections but sends no banner.
    NoBanner,
    /// It or a middlebox accepted the connection and closed it, with this message.
    Closed(String),
    /// It or a middlebox refused the connection.
    Refused,
    /// It did not respond in time.
    TimedOut,
    /// It is unreachable.
    Unreachable,
    /// Its configured name does not exist.
    UnknownName(String),
    /// The name service has not answered.
    Unresolved,
    /// Another host was chosen before this one was tried.
    NotTried,
}

/// The results for all hosts.
#[derive(Debug)]
pub struct ProbeSummary {
    /// One result per host, in order; at most one is [`ProbeResult::Chosen`].
    pub results: Vec<ProbeResult>,
    /// The connection to the chosen host, unless it was chosen without a probe.
    pub connection: Option<TcpStream>,
}

/// Probes `count` hosts, best first, calling `target` once for each when its turn comes.
///
/// If host 0 does not respond within 100 ms, host 1 is tried too. If host 0 connects, it first gets 750 ms to send its
/// banner. A connected but silent host is chosen only if no host sends a banner.
///
/// `on_retry` is called once if hosts keep closing the connection.
pub fn find_first_responsive(
    count: usize,
    mut target: impl FnMut(usize) -> ProbeTarget,
    on_retry: impl FnOnce(&[ProbeResult]),
) -> ProbeSummary {
    let mut probes = ParallelProbes::new(count);
    let indices: Vec<usize> = (0..count).collect();
    let mut connection = probes.run(&indices, &mut target);

    let started = Instant::now();
    let mut on_retry = Some(on_retry);
    let mut pause = INITIAL_RETRY_PAUSE;
    while probes.is_choice_pending() && started.elapsed() < RETRY_TIME_LIMIT {
        let was_closed = |index: &usize| matches!(probes.results[*index], ProbeResult::Closed(_));
        let retry_indices: Vec<usize> = indices.iter().copied().filter(was_closed).collect();
        if retry_indices.is_empty() {
            break;
        }

        if started.elapsed() > RETRY_NOTICE_DELAY
            && let Some(on_retry) = on_retry.take()
        {
            on_retry(&probes.results);
        }

        thread::sleep(with_jitter(pause));
        pause = (pause * 2).min(RETRY_PAUSE_MAX);
        connection = probes.run(&retry_indices, &mut target);
    }

    if probes.is_choice_pending()
        && let Some(result) = probes.results.iter_mut().find(|result| **result == ProbeResult::Unresolved)
    {
        *result = ProbeResult::Chosen;
    }
    ProbeSummary { results: probes.results, connection }
}

/// A random duration between 0.5 and 1.5 times `pause`.
fn with_jitter(pause: Duration) -> Duration {
    pause / 2 + pause * (entropy::random_u64() % 1_000) as u32 / 1_000
}

struct ParallelProbes {
    results: Vec<ProbeResult>,
    /// The target of each host that has had its turn.
    targets: Vec<Option<ProbeTarget>>,
    attempts: Vec<ProbeConnection>,
    first_unresolved_at: Option<Instant>,
}

/// The hosts that have not had their turn.
struct ProbeQueue<'a> {
    indices: VecDeque<usize>,
    /// The remaining addresses of the current host.
    addresses: VecDeque<(usize, SocketAddr)>,
    /// The host to choose if no better one responds.
    fallback_host_index: Option<usize>,
    target: &'a mut dyn FnMut(usize) -> ProbeTarget,
}

impl ProbeQueue<'_> {
    fn is_empty(&self) -> bool {
        self.indices.is_empty() && self.addresses.is_empty()
    }
}

impl ParallelProbes {
    fn new(count: usize) -> Self {
        Self {
            results: vec![ProbeResult::NotTried; count],
            targets: vec![None; count],
            attempts: Vec::new(),
            first_unresolved_at: None,
        }
    }

    fn is_choice_pending(&self) -> bool {
        !self.results.contains(&ProbeResult::Chosen)
    }

    /// Tries the hosts at these indices once, and marks at most one as chosen. Returns its connection, if it was
    /// probed.
    fn run(&mut self, indices: &[usize], target: &mut dyn FnMut(usize) -> ProbeTarget) -> Option<TcpStream> {
        let indices = indices.iter().copied().collect();
        let mut queue = ProbeQueue { indices, addresses: VecDeque::new(), fallback_host_index: None, target };
        loop {
            if self.attempts.iter().filter(|attempt| attempt.is_connected).count() >= OPEN_CONNECTIONS_MAX {
                queue.indices.clear();
                queue.addresses.clear();
            }

            if !queue.is_empty() && self.next_attempt_at().is_none_or(|due| due <= Instant::now()) {
                self.start_next_attempt(&mut queue);
            } else if self.attempts.is_empty() {
                if let Some(index) = queue.fallback_host_index {
                    self.results[index] = ProbeResult::Chosen;
                }
                return None;
            } else {
                let has_alternative_host = !queue.is_empty()
                    || queue.fallback_host_index.is_some()
                    || self.attempts.iter().any(|attempt| attempt.is_connected);
                let connect_timeout = if has_alternative_host { ATTEMPT_TIMEOUT } else { LAST_ATTEMPT_TIMEOUT };
                self.wait_for_next_event(queue.is_empty(), connect_timeout);
                if let Some(attempt) = self.choose_responsive_connection(queue.is_empty(), connect_timeout) {
                    self.attempts.clear();
                    self.results[attempt.index] = ProbeResult::Chosen;
                    return Some(attempt.stream);
                }
            }
        }
    }

    /// When the next attempt is due. `None` means immediately, because no attempt is pending.
    fn next_attempt_at(&self) -> Option<Instant> {
        self.attempts.iter().map(|attempt| attempt.deadline(NEXT_ATTEMPT_DELAY)).max()
    }

    /// Moves on to the next address or the next host.
    fn start_next_attempt(&mut self, queue: &mut ProbeQueue<'_>) {
        if let Some((index, address)) = queue.addresses.pop_front() {
            match ProbeConnection::start(index, address) {
                Ok(attempt) => {
                    // This result stands unless the attempt makes progress.
                    self.results[index] = ProbeResult::TimedOut;
                    self.attempts.push(attempt);
                }
                Err(_) => self.results[index] = ProbeResult::Refused,
            }
        } else if let Some(index) = queue.indices.pop_front() {
            match self.targets[index].get_or_insert_with(|| (queue.target)(index)) {
                ProbeTarget::Addresses(addresses) => {
                    queue.addresses.extend(addresses.iter().map(|address| (index, *address)))
                }
                ProbeTarget::Unreachable => self.results[index] = ProbeResult::Unreachable,
                ProbeTarget::UnknownName(name) => self.results[index] = ProbeResult::UnknownName(name.clone()),
                ProbeTarget::Unresolved => {
                    self.results[index] = ProbeResult::Unresolved;
                    if self.first_unresolved_at.get_or_insert_with(Instant::now).elapsed() > UNRESOLVED_SEARCH_TIME_MAX
                    {
                        queue.indices.clear();
                    }
                }
                ProbeTarget::SkipProbe => {
                    queue.fallback_host_index = Some(index);
                    // Do not try worse hosts.
                    queue.indices.clear();
                }
            }
        }
    }

    /// Chooses a host that sent a banner. If no host is left to try (`is_last_attempt`) and all waits have expired, it
    /// chooses one that is connected but has sent none.
    fn choose_responsive_connection(
        &mut self,
        is_last_attempt: bool,
        connect_timeout: Duration,
    ) -> Option<ProbeConnection> {
        let mut position = 0;
        while position < self.attempts.len() {
            let attempt = &mut self.attempts[position];
            match attempt.check_progress() {
                ConnectionProgress::Pending => position += 1,
                ConnectionProgress::BannerReceived => return Some(self.attempts.remove(position)),
                ConnectionProgress::Connected => {
                    attempt.is_connected = true;
                    attempt.started = Instant::now();
                    self.results[attempt.index] = ProbeResult::NoBanner;
                    // Abandon the connections that are not established yet. sshd has not seen them, so they incur no
                    // penalty.
                    self.attempts.retain(|attempt| attempt.is_connected);
                    position = 0;
                }
                ConnectionProgress::Ended(result) => {
                    self.results[attempt.index] = result;
                    self.attempts.remove(position);
                }
            }
        }

        let now = Instant::now();
        // Give up connections that were not established in time. Established ones stay, because a banner may still
        // come.
        let has_timed_out = |attempt: &ProbeConnection| attempt.deadline(connect_timeout) <= now;
        self.attempts.retain(|attempt| attempt.is_connected || !has_timed_out(attempt));

        // A slow host is better than none, and ssh will keep waiting.
        if is_last_attempt && !self.attempts.is_empty() && self.attempts.iter().all(has_timed_out) {
            return Some(self.attempts.remove(0));
        }
        None
    }

    /// Waits for an event on a connection, a timeout or the next attempt.
    fn wait_for_next_event(&self, is_last_attempt: bool, connect_timeout: Duration) {
        let now = Instant::now();
        let deadlines =
            self.attempts.iter().map(|attempt| attempt.deadline(connect_timeout)).filter(|deadline| *deadline > now);
        let next_attempt_at = if is_last_attempt { None } else { self.next_attempt_at() };
        let wake_at = deadlines.chain(next_attempt_at).min();
        let mut timeout = wake_at.map_or(Duration::ZERO, |wake_at| wake_at.saturating_duration_since(now));

        if self.attempts.iter().any(|attempt| attempt.has_partial_banner) {
            // Data that is already buffered would end the wait immediately.
            thread::sleep(timeout.min(PARTIAL_BANNER_POLL_INTERVAL));
            timeout = Duration::ZERO;
        }

        let millis = u16::try_from(timeout.as_micros().div_ceil(1000)).unwrap_or(u16::MAX);
        let mut poll_fds: Vec<PollFd<'_>> = self.attempts.iter().map(ProbeConnection::poll_fd).collect();
        // After an interruption, the caller checks the clock and waits again.
        let _ = poll(&mut poll_fds, PollTimeout::from(millis));
    }
}

/// One connection, made or being made.
struct ProbeConnection {
    index: usize,
    stream: TcpStream,
    /// When the wait for the connection, or then for the banner, began.
    started: Instant,
    is_connected: bool,
    has_partial_banner: bool,
    /// The text received instead of a banner.
    pre_banner_bytes: Vec<u8>,
}

enum ConnectionProgress {
    Pending,
    Connected,
    BannerReceived,
    Ended(ProbeResult),
}

impl ProbeConnection {
    fn start(index: usize, address: SocketAddr) -> io::Result<Self> {
        let socket = Socket::new(Domain::for_address(address), Type::STREAM.nonblocking(), Some(Protocol::TCP))?;
        match socket.connect(&address.into()) {
            Err(error) if error.raw_os_error() != Some(libc::EINPROGRESS) => return Err(error),
            Ok(()) | Err(_) => {}
        }

        Ok(Self {
            index,
            stream: socket.into(),
            started: Instant::now(),
            is_connected: false,
            has_partial_banner: false,
            pre_banner_bytes: Vec::new(),
        })
    }

    /// The end of the wait for the connection or, once it is established, for the banner.
    fn deadline(&self, connect_timeout: Duration) -> Instant {
        self.started + if self.is_connected { ATTEMPT_TIMEOUT } else { connect_timeout }
    }

    fn poll_fd(&self) -> PollFd<'_> {
        PollFd::new(self.stream.as_fd(), if self.is_connected { PollFlags::POLLIN } else { PollFlags::POLLOUT })
    }

    fn check_progress(&mut self) -> ConnectionProgress {
        if self.is_connected {
            return self.peek_banner().unwrap_or_else(|_| self.connection_closed_result());
        }
        match self.stream.take_error() {
            Ok(Some(_)) | Err(_) => ConnectionProgress::Ended(ProbeResult::Refused),
            Ok(None) if self.stream.peer_addr().is_ok() => ConnectionProgress::Connected,
            Ok(None) => ConnectionProgress::Pending,
        }
    }

    /// Peeks at the received data. The banner is left for ssh to read; earlier lines, which ssh would skip, are
    /// consumed.
    fn peek_banner(&mut self) -> io::Result<ConnectionProgress> {
        self.has_partial_banner = false;
        loop {
            let mut peeked_bytes = [0; 256];
            let length = match self.stream.peek(&mut peeked_bytes) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(ConnectionProgress::Pending),
                Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                length => length?,
            };
            let peeked_bytes = &peeked_bytes[..length];
            if peeked_bytes.is_empty() || self.pre_banner_bytes.len() > PRE_BANNER_BYTES_MAX {
                return Ok(self.connection_closed_result());
            }

            let is_line_start = self.pre_banner_bytes.last().is_none_or(|last| *last == b'\n');
            if is_line_start && peeked_bytes.starts_with(BANNER_PREFIX) {
                return Ok(ConnectionProgress::BannerReceived);
            }
            if is_line_start && BANNER_PREFIX.starts_with(peeked_bytes) {
                self.has_partial_banner = true;
                return Ok(ConnectionProgress::Pending);
            }

            let line_length = peeked_bytes.iter().position(|byte| *byte == b'\n').map_or(length, |end| end + 1);
            let mut line = vec![0; line_length];
            self.stream.read_exact(&mut line)?;
            self.pre_banner_bytes.extend(line);
        }
    }

    fn connection_closed_result(&self) -> ConnectionProgress {
        let pre_banner_bytes = String::from_utf8_lossy(&self.pre_banner_bytes);
        let line = pre_banner_bytes.lines().next().unwrap_or_default().trim();
        ConnectionProgress::Ended(ProbeResult::Closed(line.chars().take(SERVER_MESSAGE_LEN_MAX).collect()))
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;
    use std::net::{Ipv4Addr, TcpListener};

    use super::*;

    /// A server that handles each connection in turn with the given function.
    fn spawn_server(host: u8, serve: impl Fn(TcpStream) + Send + 'static) -> SocketAddr {
        let listener = TcpListener::bind((Ipv4Addr::new(127, 0, 0, host), 0)).unwrap();
        let address = listener.local_addr().unwrap();
        thread::spawn(move || listener.incoming().flatten().for_each(serve));
        address
    }

    /// Sends the text and holds the connection.
    fn spawn_server_that_sends(host: u8, text: &'static [&'static str]) -> SocketAddr {
        spawn_server(host, move |mut stream| {
            for piece in text {
                stream.write_all(piece.as_bytes()).unwrap();
                thread::sleep(Duration::from_millis(30));
            }
            thread::spawn(move || stream.read(&mut [0]));
        })
    }

    /// Sends the text and closes the connection.
    fn spawn_server_that_closes(host: u8, text: &'static str) -> SocketAddr {
        spawn_server(host, move |mut stream| {
            let _ = stream.write_all(text.as_bytes());
        })
    }

    /// A closed loopback port.
    fn closed_port() -> SocketAddr {
        TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap()
    }

    /// A listener whose backlog is full: further connections get no answer.
    fn silent_server() -> (Socket, Vec<TcpStream>, SocketAddr) {
        let socket = Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
        socket.bind(&SocketAddr::from((Ipv4Addr::LOCALHOST, 0)).into()).unwrap();
        socket.listen(0).unwrap();
        let address = socket.local_addr().unwrap().as_socket().unwrap();
        let timeout = Duration::from_millis(200);
        let backlog = (0..3).filter_map(|_| TcpStream::connect_timeout(&address, timeout).ok()).collect();
        (socket, backlog, address)
    }

    fn race(targets: &[ProbeTarget]) -> ProbeSummary {
        find_first_responsive(targets.len(), |index| targets[index].clone(), |_| {})
    }

    fn to_targets(addresses: &[SocketAddr]) -> Vec<ProbeTarget> {
        addresses.iter().map(|address| ProbeTarget::Addresses(vec![*address])).collect()
    }

    #[test]
    fn probe_leaves_ssh_banner_of_chosen_server_unread() {
        let outcome = race(&to_targets(&[spawn_server_that_sends(1, &["SSH-2.0-x\r\n"]), closed_port()]));
        assert_eq!(outcome.results, [ProbeResult::Chosen, ProbeResult::NotTried]);
        let mut banner = [0; 11];
        let mut connection = outcome.connection.unwrap();
        connection.set_nonblocking(false).unwrap();
        connection.read_exact(&mut banner).unwrap();
        assert_eq!(&banner, b"SSH-2.0-x\r\n");
    }

    #[test]
    fn accepts_fragmented_ssh_banner_preceded_by_other_text() {
        for text in [&["SS", "H-2.0-x\r\n"][..], &["hello\r\nSSH", "-2.0-x\r\n"], &["half a ", "line\n", "SSH-2.0-x\n"]]
        {
            let outcome = race(&to_targets(&[spawn_server_that_sends(1, text)]));
            assert_eq!(outcome.results, [ProbeResult::Chosen], "{text:?}");
        }
    }

    #[test]
    fn skips_hosts_that_refuse_close_or_ignore_connections() {
        let (listener, _backlog, silent) = silent_server();
        let overloaded = spawn_server_that_closes(2, "Not allowed at this time\r\n");
        let (closes_silently, healthy) =
            (spawn_server_that_closes(3, ""), spawn_server_that_sends(4, &["SSH-2.0-x\r\n"]));
        let start = Instant::now();
        let outcome = race(&to_targets(&[closed_port(), overloaded, closes_silently, silent, healthy]));
        let message = "Not allowed at this time".to_owned();
        let expected = [
            ProbeResult::Refused,
            ProbeResult::Closed(message),
            ProbeResult::Closed(String::new()),
            ProbeResult::TimedOut,
            ProbeResult::Chosen,
        ];
        assert_eq!(outcome.results, expected);
        assert!(start.elapsed() >= NEXT_ATTEMPT_DELAY, "{:?}", start.elapsed());
        drop(listener);
    }

    #[test]
    fn host_without_ssh_banner_is_last_resort() {
        let outcome =
            race(&to_targets(&[spawn_server_that_sends(1, &[]), spawn_server_that_sends(2, &["SSH-2.0-x\r\n"])]));
        assert_eq!(outcome.results, [ProbeResult::NoBanner, ProbeResult::Chosen]);
        // If two hosts behave like this, others would do no better.
        let outcome = race(&to_targets(&[
            spawn_server_that_sends(1, &[]),
            spawn_server_that_sends(2, &[]),
            spawn_server_that_sends(3, &["SSH-2.0-x\r\n"]),
        ]));
        assert_eq!(outcome.results, [ProbeResult::Chosen, ProbeResult::NoBanner, ProbeResult::NotTried]);
        let outcome = race(&to_targets(&[closed_port(), spawn_server_that_sends(1, &["one moment\r\n"])]));
        assert_eq!(outcome.results, [ProbeResult::Refused, ProbeResult::Chosen]);
        assert!(outcome.connection.is_some());
    }

    #[test]
    fn retries_hosts_that_close_the_connection() {
        let connections = std::sync::atomic::AtomicU32::new(0);
        let overloaded_at_first = spawn_server(1, move |mut stream| {
            if connections.fetch_add(1, std::sync::atomic::Ordering::Relaxed) > 2 {
                stream.write_all(b"SSH-2.0-x\r\n").unwrap();
                thread::spawn(move || stream.read(&mut [0]));
            }
        });
        let outcome = race(&to_targets(&[closed_port(), overloaded_at_first]));
        assert_eq!(outcome.results, [ProbeResult::Refused, ProbeResult::Chosen]);
    }

    #[test]
    fn tries_all_addresses_before_next_host() {
        let healthy = spawn_server_that_sends(2, &["SSH-2.0-x\r\n"]);
        let outcome =
            race(&[ProbeTarget::Addresses(vec![closed_port(), healthy]), ProbeTarget::Addresses(vec![closed_port()])]);
        assert_eq!(outcome.results, [ProbeResult::Chosen, ProbeResult::NotTried]);
    }

    #[test]
    fn unprobed_host_is_chosen_if_preferred_hosts_fail() {
        let outcome = race(&[ProbeTarget::SkipProbe, ProbeTarget::Addresses(vec![closed_port()])]);
        assert_eq!(
            (outcome.results, outcome.connection.is_none()),
            (vec![ProbeResult::Chosen, ProbeResult::NotTried], true)
        );
        let outcome =
            race(&[ProbeTarget::Unreachable, ProbeTarget::Addresses(vec![closed_port()]), ProbeTarget::SkipProbe]);
        assert_eq!(outcome.results, [ProbeResult::Unreachable, ProbeResult::Refused, ProbeResult::Chosen]);
        let healthy = spawn_server_that_sends(1, &["", "SSH-2.0-x\r\n"]);
        let outcome = race(&[ProbeTarget::Addresses(vec![healthy]), ProbeTarget::SkipProbe]);
        assert_eq!(outcome.results, [ProbeResult::Chosen, ProbeResult::NotTried]);
    }

    #[test]
    fn reports_reasons_when_no_host_accepts() {
        let (_listener, _backlog, silent) = silent_server();
        assert_eq!(race(&to_targets(&[closed_port(), silent])).results, [ProbeResult::Refused, ProbeResult::TimedOut]);
        assert_eq!(race(&[]).results, []);
    }

    #[test]
    fn last_candidate_is_chosen_despite_lost_syn() {
        let (listener, backlog, address) = silent_server();
        let server = thread::spawn(move || {
            // The full backlog drops the first SYN.
            thread::sleep(ATTEMPT_TIMEOUT);
            let _queued: Vec<_> = backlog.iter().map(|_| listener.accept().unwrap()).collect();
            listener.accept().unwrap().0.send(b"SSH-2.0-x\r\n").unwrap();
        });
        assert_eq!(race(&to_targets(&[address, closed_port()])).results, [ProbeResult::Chosen, ProbeResult::Refused]);
        server.join().unwrap();
    }
}
