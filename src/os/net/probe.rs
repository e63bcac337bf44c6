//! Finds the first of several servers that accepts a connection and sends an ssh banner, in the manner of RFC 8305
//! (Happy Eyeballs). The connection is kept for the login, because sshd penalises the source of a connection that ends
//! without one (PerSourcePenalties, since OpenSSH 9.8).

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
const HEAD_START: Duration = Duration::from_millis(100);

/// A host that has not responded by then is silent; the kernel would retransmit only after a second. This is also the
/// longest exclusive wait for a banner.
const PATIENCE: Duration = Duration::from_millis(750);

/// If two hosts accept connections but send no banner, no third is tried: all are probably slow, and each abandoned
/// connection incurs a penalty.
const HELD_MAX: usize = 2;

/// The polling interval while a banner arrives in pieces.
const PIECES_PAUSE: Duration = Duration::from_millis(5);

/// If all hosts that accept connections close them, they are retried for this long. An overloaded sshd (MaxStartups)
/// recovers once pending logins finish, and a penalty (PerSourcePenalties) lasts at least 15 s.
const RETRIES_SPAN: Duration = Duration::from_secs(20);

/// The user is told about the retries after this long.
const RETRIES_UNTOLD: Duration = Duration::from_secs(2);

/// The first and the longest pause between retries, which doubles. Each is jittered by ±50% so that rejected clients do
/// not return together.
const RETRY_PAUSE: Duration = Duration::from_millis(100);
const RETRY_PAUSE_MAX: Duration = Duration::from_millis(800);

/// A server that sends more bytes before its banner is not sshd. OpenSSH's client tolerates 1,024 lines, but no sshd
/// sends any.
const WORDS_MAX: usize = 8 << 10;

/// The longest quotation of a server's message.
const TOLD_MAX: usize = 80;

/// The prefix of an ssh banner (RFC 4253, 4.2).
const GREETING: &[u8] = b"SSH-";

/// How to probe a host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ProbeTarget {
    /// At these addresses, in order.
    At(Vec<SocketAddr>),
    /// Not at all: it is chosen without a probe when its turn comes.
    Unseen,
    /// Not at all, and it cannot be chosen.
    Nowhere,
}

/// The result for one host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ProbeResult {
    /// It was chosen: it sent a banner, or held the connection while no host sent one, or needed no probe.
    Taken,
    /// It accepts connections but sends no banner.
    HoldsBack,
    /// It or a middlebox accepted the connection and closed it, with this message.
    HungUp(String),
    /// It or a middlebox refused the connection.
    Refused,
    /// It did not respond in time.
    Silent,
    /// It is unreachable.
    Nowhere,
    /// Another host was chosen before this one was tried.
    NotTried,
}

/// The results for all hosts.
#[derive(Debug)]
pub struct ProbeOutcome {
    /// One result per host, in order; at most one is [`ProbeResult::Taken`].
    pub answers: Vec<ProbeResult>,
    /// The connection to the chosen host, unless it was chosen without a probe.
    pub connection: Option<TcpStream>,
}

/// Probes `count` hosts, best first, calling `target` once for each when its turn comes. A host is tried once the
/// previous one has refused, closed the connection, not responded for 100 ms or sent no banner for 750 ms. If some
/// hosts only close the connection and no other can be chosen, they are retried for twenty seconds, and `waits` is
/// called once.
pub fn first_to_greet(
    count: usize,
    mut target: impl FnMut(usize) -> ProbeTarget,
    waits: impl FnOnce(&[ProbeResult]),
) -> ProbeOutcome {
    let mut race = Race::new(count);
    let places: Vec<usize> = (0..count).collect();
    let mut connection = race.run(&places, &mut target);
    let begin = Instant::now();
    let mut waits = Some(waits);
    let mut pause = RETRY_PAUSE;
    while race.is_open() && begin.elapsed() < RETRIES_SPAN {
        let hung_up = |place: &usize| matches!(race.answers[*place], ProbeResult::HungUp(_));
        let again: Vec<usize> = places.iter().copied().filter(hung_up).collect();
        if again.is_empty() {
            break;
        }
        if begin.elapsed() > RETRIES_UNTOLD
            && let Some(waits) = waits.take()
        {
            waits(&race.answers);
        }
        thread::sleep(drawn(pause));
        pause = (pause * 2).min(RETRY_PAUSE_MAX);
        connection = race.run(&again, &mut target);
    }
    ProbeOutcome { answers: race.answers, connection }
}

/// A random duration between 0.5 and 1.5 times `pause`.
fn drawn(pause: Duration) -> Duration {
    pause / 2 + pause * (entropy::draw() % 1_000) as u32 / 1_000
}

/// The state of all attempts.
struct Race {
    answers: Vec<ProbeResult>,
    /// The target of each host that has had its turn.
    targets: Vec<Option<ProbeTarget>>,
    trying: Vec<ProbeConnection>,
}

/// The hosts that have not had their turn.
struct Ahead<'a> {
    places: VecDeque<usize>,
    /// The remaining addresses of the current host.
    addresses: VecDeque<(usize, SocketAddr)>,
    /// The host to choose if no better one responds.
    unseen: Option<usize>,
    target: &'a mut dyn FnMut(usize) -> ProbeTarget,
}

impl Ahead<'_> {
    fn is_empty(&self) -> bool {
        self.places.is_empty() && self.addresses.is_empty()
    }
}

impl Race {
    fn new(count: usize) -> Self {
        Self { answers: vec![ProbeResult::NotTried; count], targets: vec![None; count], trying: Vec::new() }
    }

    /// Whether no host has been chosen yet.
    fn is_open(&self) -> bool {
        !self.answers.contains(&ProbeResult::Taken)
    }

    /// Tries these places once.
    fn run(&mut self, places: &[usize], target: &mut dyn FnMut(usize) -> ProbeTarget) -> Option<TcpStream> {
        let places = places.iter().copied().collect();
        let mut ahead = Ahead { places, addresses: VecDeque::new(), unseen: None, target };
        loop {
            if self.trying.iter().filter(|attempt| attempt.is_made).count() >= HELD_MAX {
                ahead.places.clear();
                ahead.addresses.clear();
            }
            if !ahead.is_empty() && self.next_at().is_none_or(|at| at <= Instant::now()) {
                self.begin_next(&mut ahead);
            } else if self.trying.is_empty() {
                if let Some(place) = ahead.unseen {
                    self.answers[place] = ProbeResult::Taken;
                }
                return None;
            } else {
                self.wait(ahead.is_empty());
                if let Some(attempt) = self.look(ahead.is_empty()) {
                    self.trying.clear();
                    self.answers[attempt.place] = ProbeResult::Taken;
                    return Some(attempt.stream);
                }
            }
        }
    }

    /// When the next attempt is due, or `None` for now because none is pending.
    fn next_at(&self) -> Option<Instant> {
        let due = |attempt: &ProbeConnection| attempt.began + if attempt.is_made { PATIENCE } else { HEAD_START };
        self.trying.iter().map(due).max()
    }

    /// Moves on to the next address or the next host.
    fn begin_next(&mut self, ahead: &mut Ahead<'_>) {
        if let Some((place, address)) = ahead.addresses.pop_front() {
            match ProbeConnection::begin(place, address) {
                Ok(attempt) => {
                    self.answers[place] = ProbeResult::Silent;
                    self.trying.push(attempt);
                }
                Err(_) => self.answers[place] = ProbeResult::Refused,
            }
        } else if let Some(place) = ahead.places.pop_front() {
            match self.targets[place].get_or_insert_with(|| (ahead.target)(place)) {
                ProbeTarget::At(addresses) => ahead.addresses.extend(addresses.iter().map(|address| (place, *address))),
                ProbeTarget::Nowhere => self.answers[place] = ProbeResult::Nowhere,
                ProbeTarget::Unseen => {
                    ahead.unseen = Some(place);
                    // Do not try worse hosts.
                    ahead.places.clear();
                }
            }
        }
    }

    /// Chooses a host that sent a banner or, if `is_last`, one that still holds its connection.
    fn look(&mut self, is_last: bool) -> Option<ProbeConnection> {
        let mut place = 0;
        while place < self.trying.len() {
            let attempt = &mut self.trying[place];
            match attempt.progress() {
                Progress::Waits => place += 1,
                Progress::Greeted => return Some(self.trying.remove(place)),
                Progress::Made => {
                    attempt.is_made = true;
                    self.answers[attempt.place] = ProbeResult::HoldsBack;
                    // Keep only one connection. Those not yet established have not been seen by sshd.
                    self.trying.retain(|attempt| attempt.is_made);
                    place = 0;
                }
                Progress::Ended(answer) => {
                    self.answers[attempt.place] = answer;
                    self.trying.remove(place);
                }
            }
        }
        let now = Instant::now();
        let has_waited = |attempt: &ProbeConnection| attempt.began + PATIENCE <= now;
        self.trying.retain(|attempt| attempt.is_made || !has_waited(attempt));
        // A slow host is better than none, and ssh will keep waiting.
        (is_last && !self.trying.is_empty() && self.trying.iter().all(has_waited)).then(|| self.trying.remove(0))
    }

    /// Waits for an event on a connection, a timeout or the next attempt.
    fn wait(&self, is_last: bool) {
        let now = Instant::now();
        let patience = self.trying.iter().map(|attempt| attempt.began + PATIENCE).filter(|ends| *ends > now);
        let until = patience.chain(self.next_at().filter(|_| !is_last)).min();
        let mut span = until.map_or(Duration::ZERO, |until| until.saturating_duration_since(now));
        if self.trying.iter().any(|attempt| attempt.is_in_pieces) {
            // Data that is already buffered would end the wait immediately.
            thread::sleep(span.min(PIECES_PAUSE));
            span = Duration::ZERO;
        }
        let millis = u16::try_from(span.as_micros().div_ceil(1000)).unwrap_or(u16::MAX);
        let mut polled: Vec<PollFd<'_>> = self.trying.iter().map(ProbeConnection::to_poll).collect();
        // After an interruption, the caller checks the clock and waits again.
        let _ = poll(&mut polled, PollTimeout::from(millis));
    }
}

/// One connection, made or being made.
struct ProbeConnection {
    place: usize,
    stream: TcpStream,
    began: Instant,
    is_made: bool,
    /// Whether part of a banner has arrived.
    is_in_pieces: bool,
    /// The text received instead of a banner.
    words: Vec<u8>,
}

/// The progress of a connection.
enum Progress {
    Waits,
    Made,
    Greeted,
    Ended(ProbeResult),
}

impl ProbeConnection {
    fn begin(place: usize, address: SocketAddr) -> io::Result<Self> {
        let socket = Socket::new(Domain::for_address(address), Type::STREAM.nonblocking(), Some(Protocol::TCP))?;
        match socket.connect(&address.into()) {
            Err(error) if error.raw_os_error() != Some(libc::EINPROGRESS) => return Err(error),
            Ok(()) | Err(_) => {}
        }
        let (began, words) = (Instant::now(), Vec::new());
        Ok(Self { place, stream: socket.into(), began, is_made: false, is_in_pieces: false, words })
    }

    fn to_poll(&self) -> PollFd<'_> {
        PollFd::new(self.stream.as_fd(), if self.is_made { PollFlags::POLLIN } else { PollFlags::POLLOUT })
    }

    fn progress(&mut self) -> Progress {
        if self.is_made {
            return self.hear().unwrap_or_else(|_| self.hung_up());
        }
        match self.stream.take_error() {
            Ok(Some(_)) | Err(_) => Progress::Ended(ProbeResult::Refused),
            Ok(None) if self.stream.peer_addr().is_ok() => Progress::Made,
            Ok(None) => Progress::Waits,
        }
    }

    /// Peeks at the received data. The banner is left for ssh to read; earlier lines, which ssh would skip, are
    /// consumed.
    fn hear(&mut self) -> io::Result<Progress> {
        self.is_in_pieces = false;
        loop {
            let mut seen = [0; 256];
            let length = match self.stream.peek(&mut seen) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(Progress::Waits),
                Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                length => length?,
            };
            let seen = &seen[..length];
            if seen.is_empty() || self.words.len() > WORDS_MAX {
                return Ok(self.hung_up());
            }
            let is_at_start = self.words.last().is_none_or(|last| *last == b'\n');
            if is_at_start && seen.starts_with(GREETING) {
                return Ok(Progress::Greeted);
            }
            if is_at_start && GREETING.starts_with(seen) {
                self.is_in_pieces = true;
                return Ok(Progress::Waits);
            }
            let line = seen.iter().position(|byte| *byte == b'\n').map_or(length, |end| end + 1);
            let mut line = vec![0; line];
            self.stream.read_exact(&mut line)?;
            self.words.extend(line);
        }
    }

    fn hung_up(&self) -> Progress {
        let words = String::from_utf8_lossy(&self.words);
        let line = words.lines().next().unwrap_or_default().trim();
        Progress::Ended(ProbeResult::HungUp(line.chars().take(TOLD_MAX).collect()))
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;
    use std::net::{Ipv4Addr, TcpListener};

    use super::*;

    /// A server that handles each connection in turn with the given function.
    fn server(host: u8, serve: impl Fn(TcpStream) + Send + 'static) -> SocketAddr {
        let listener = TcpListener::bind((Ipv4Addr::new(127, 0, 0, host), 0)).unwrap();
        let address = listener.local_addr().unwrap();
        thread::spawn(move || listener.incoming().flatten().for_each(serve));
        address
    }

    /// Sends the text and holds the connection.
    fn says(host: u8, text: &'static [&'static str]) -> SocketAddr {
        server(host, move |mut stream| {
            for piece in text {
                stream.write_all(piece.as_bytes()).unwrap();
                thread::sleep(Duration::from_millis(30));
            }
            thread::spawn(move || stream.read(&mut [0]));
        })
    }

    /// Sends the text and closes the connection.
    fn hangs_up(host: u8, text: &'static str) -> SocketAddr {
        server(host, move |mut stream| {
            let _ = stream.write_all(text.as_bytes());
        })
    }

    /// A closed loopback port.
    fn closed() -> SocketAddr {
        TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap()
    }

    /// A listener whose backlog is full: further connections get no answer.
    fn silent() -> (Socket, Vec<TcpStream>, SocketAddr) {
        let socket = Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
        socket.bind(&SocketAddr::from((Ipv4Addr::LOCALHOST, 0)).into()).unwrap();
        socket.listen(0).unwrap();
        let address = socket.local_addr().unwrap().as_socket().unwrap();
        let patience = Duration::from_millis(200);
        let waiting = (0..3).filter_map(|_| TcpStream::connect_timeout(&address, patience).ok()).collect();
        (socket, waiting, address)
    }

    fn race(targets: &[ProbeTarget]) -> ProbeOutcome {
        first_to_greet(targets.len(), |place| targets[place].clone(), |_| {})
    }

    fn at(addresses: &[SocketAddr]) -> Vec<ProbeTarget> {
        addresses.iter().map(|address| ProbeTarget::At(vec![*address])).collect()
    }

    #[test]
    fn the_best_host_that_greets_wins_no_other_is_tried_and_its_greeting_is_left_to_ssh() {
        let outcome = race(&at(&[says(1, &["SSH-2.0-x\r\n"]), closed()]));
        assert_eq!(outcome.answers, [ProbeResult::Taken, ProbeResult::NotTried]);
        let mut greeting = [0; 11];
        let mut connection = outcome.connection.unwrap();
        connection.set_nonblocking(false).unwrap();
        connection.read_exact(&mut greeting).unwrap();
        assert_eq!(&greeting, b"SSH-2.0-x\r\n");
    }

    #[test]
    fn a_greeting_may_come_in_pieces_and_behind_other_lines() {
        for text in [&["SS", "H-2.0-x\r\n"][..], &["hello\r\nSSH", "-2.0-x\r\n"], &["half a ", "line\n", "SSH-2.0-x\n"]]
        {
            let outcome = race(&at(&[says(1, text)]));
            assert_eq!(outcome.answers, [ProbeResult::Taken], "{text:?}");
        }
    }

    #[test]
    fn a_host_that_refuses_is_passed_over_at_once_and_a_silent_one_after_a_moment() {
        let (listener, _waiting, silent) = silent();
        let full = hangs_up(2, "Not allowed at this time\r\n");
        let (mute, well) = (hangs_up(3, ""), says(4, &["SSH-2.0-x\r\n"]));
        let start = Instant::now();
        let outcome = race(&at(&[closed(), full, mute, silent, well]));
        let words = "Not allowed at this time".to_owned();
        let expected = [
            ProbeResult::Refused,
            ProbeResult::HungUp(words),
            ProbeResult::HungUp(String::new()),
            ProbeResult::Silent,
            ProbeResult::Taken,
        ];
        assert_eq!(outcome.answers, expected);
        assert!(start.elapsed() >= HEAD_START, "{:?}", start.elapsed());
        drop(listener);
    }

    #[test]
    fn who_takes_a_connection_and_says_nothing_is_passed_over_and_is_better_than_nobody() {
        let outcome = race(&at(&[says(1, &[]), says(2, &["SSH-2.0-x\r\n"])]));
        assert_eq!(outcome.answers, [ProbeResult::HoldsBack, ProbeResult::Taken]);
        // If two hosts behave like this, others would do no better.
        let outcome = race(&at(&[says(1, &[]), says(2, &[]), says(3, &["SSH-2.0-x\r\n"])]));
        assert_eq!(outcome.answers, [ProbeResult::Taken, ProbeResult::HoldsBack, ProbeResult::NotTried]);
        let outcome = race(&at(&[closed(), says(1, &["one moment\r\n"])]));
        assert_eq!(outcome.answers, [ProbeResult::Refused, ProbeResult::Taken]);
        assert!(outcome.connection.is_some());
    }

    #[test]
    fn where_all_hang_up_they_are_tried_again() {
        let times = std::sync::atomic::AtomicU32::new(0);
        let full_at_first = server(1, move |mut stream| {
            if times.fetch_add(1, std::sync::atomic::Ordering::Relaxed) > 2 {
                stream.write_all(b"SSH-2.0-x\r\n").unwrap();
                thread::spawn(move || stream.read(&mut [0]));
            }
        });
        let outcome = race(&at(&[closed(), full_at_first]));
        assert_eq!(outcome.answers, [ProbeResult::Refused, ProbeResult::Taken]);
    }

    #[test]
    fn all_addresses_of_a_host_are_tried_before_the_next_host() {
        let well = says(2, &["SSH-2.0-x\r\n"]);
        let outcome = race(&[ProbeTarget::At(vec![closed(), well]), ProbeTarget::At(vec![closed()])]);
        assert_eq!(outcome.answers, [ProbeResult::Taken, ProbeResult::NotTried]);
    }

    #[test]
    fn where_no_connection_may_be_made_the_host_is_taken_when_its_turn_comes() {
        let outcome = race(&[ProbeTarget::Unseen, ProbeTarget::At(vec![closed()])]);
        assert_eq!(
            (outcome.answers, outcome.connection.is_none()),
            (vec![ProbeResult::Taken, ProbeResult::NotTried], true)
        );
        let outcome = race(&[ProbeTarget::Nowhere, ProbeTarget::At(vec![closed()]), ProbeTarget::Unseen]);
        assert_eq!(outcome.answers, [ProbeResult::Nowhere, ProbeResult::Refused, ProbeResult::Taken]);
        let well = says(1, &["", "SSH-2.0-x\r\n"]);
        let outcome = race(&[ProbeTarget::At(vec![well]), ProbeTarget::Unseen]);
        assert_eq!(outcome.answers, [ProbeResult::Taken, ProbeResult::NotTried]);
    }

    #[test]
    fn where_nobody_accepts_the_answers_say_why() {
        let (_listener, _waiting, silent) = silent();
        assert_eq!(race(&at(&[closed(), silent])).answers, [ProbeResult::Refused, ProbeResult::Silent]);
        assert_eq!(race(&[]).answers, []);
    }
}
