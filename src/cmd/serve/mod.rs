//! `peermon serve`: the table for browsers and other people's programs. A client of the daemon like any other; it changes nothing.
//!
//! One loop serves everybody, as the daemon serves its clients: whoever is slow or silent waits alone. Each connection has one answer.

pub mod args;
pub mod manual;

use std::fs;
use std::io::{self, Read, Write};
use std::net::{IpAddr, SocketAddr, TcpListener, TcpStream};
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::net::{UnixListener, UnixStream};
use std::rc::Rc;
use std::time::Duration;

use domain::utils::base64;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::unistd::gethostname;
use sha2::{Digest, Sha256};

use crate::cli::ask::Question;
use crate::cli::console::Console;
use crate::cli::exit::{Exit, Failure};
use crate::client::HostTable;
use crate::model::{DaemonStatus, INTERFACES, NetworkList, PastQuestion, Timestamp};
use crate::os::{addresses, clock};
use crate::web::http;
use crate::web::http::{HttpAnswer, HttpRequest};
use crate::web::routes;
use crate::web::routes::KnownLab;
use args::{ListenAt, ServeArgs};

/// Most at once; the one that came first makes room.
const CONNECTIONS_MAX: usize = 1_200;

/// Who is silent, or does not take its answer, is let go after this.
const TIME_MAX: Duration = Duration::from_secs(10);

/// A table that is younger answers again: a crowd of browsers costs the daemon what one does.
const TABLE_AGE_MAX: Duration = Duration::from_millis(500);

/// Longest name that an agent check asks for.
const AGENT_MAX: usize = 256;

/// Serves until it is ended.
pub fn run(args: &ServeArgs, console: &Console) -> Result<Exit, Failure> {
    let question = Question::of_all(&args.client, console)?;
    let allowed = allowed(args)?;
    let seats = args.seats.as_ref().map_or(Ok(String::new()), |path| {
        let failed = |error| {
            let what = format!("cannot read {} ({error})", path.display());
            Failure::new(Exit::Usage, what, "--seats names a text file with hosts in rows, as they stand in the room")
        };
        fs::read_to_string(path).map_err(failed)
    })?;
    let listener = WebListener::open(&args.listen).map_err(|error| not_open(&args.listen, &error))?;
    tell_strangers(&seats, &question, console);
    let agents = args
        .haproxy_agent
        .map(|at| WebListener::open(&ListenAt::Tcp(at)).map_err(|error| not_open(&ListenAt::Tcp(at), &error)));
    let agents = agents.transpose()?;
    let is_local = match &args.listen {
        ListenAt::Tcp(at) => at.ip().is_loopback(),
        ListenAt::Unix(_) => true,
    };
    let mut names: Vec<String> = args.name.iter().cloned().chain(["localhost".to_owned()]).collect();
    names.extend(gethostname().ok().and_then(|name| name.into_string().ok()));
    match &args.listen {
        ListenAt::Tcp(at) => console.say(format_args!("http://{at}/")),
        ListenAt::Unix(path) => console.say(format_args!("at {}", path.display())),
    }
    let shows_people = is_local || args.people;
    let (policy, connections) = (policy(), Vec::new());
    let mut server =
        WebServer { question, allowed, names, shows_people, seats: seats.into(), policy, table: None, connections };
    loop {
        server.turn(&listener, agents.as_ref());
    }
}

/// Says which names of a plan nobody knows: on the page they look like machines that are off.
fn tell_strangers(seats: &str, question: &Question, console: &Console) {
    let Ok(answer) = question.look() else { return };
    let names = seats.lines().filter(|line| !line.starts_with('#')).flat_map(str::split_whitespace);
    let is_known = |name: &&str| answer.table.hosts.iter().any(|host| host.name.as_str() == *name);
    let strangers: Vec<&str> = names.filter(|name| *name != "-" && !is_known(name)).collect();
    if !strangers.is_empty() {
        console.warn(format_args!("the plan has names that no host has now: {}", strangers.join(" ")));
    }
}

fn not_open(at: &ListenAt, error: &io::Error) -> Failure {
    let at = match at {
        ListenAt::Tcp(at) => at.to_string(),
        ListenAt::Unix(path) => path.display().to_string(),
    };
    Failure::new(Exit::Usage, format_args!("cannot listen at {at} ({error})"), "--listen names another place")
}

/// Beyond this machine nobody is served unless somebody says who.
fn allowed(args: &ServeArgs) -> Result<NetworkList, Failure> {
    let is_open = matches!(&args.listen, ListenAt::Tcp(at) if !at.ip().is_loopback());
    if is_open && args.allow.is_empty() {
        let what = "whoever reaches that address could read the table";
        return Err(Failure::new(
            Exit::Usage,
            what,
            "--allow 192.168.7.0/24 says who may; --allow interfaces: this host's own networks",
        ));
    }
    let (interfaces, networks): (Vec<&String>, Vec<&String>) = args.allow.iter().partition(|text| *text == INTERFACES);
    let read = |text: &&String| {
        NetworkList::parse_line(text)
            .map_err(|why| Failure::new(Exit::Usage, format_args!("--allow: {why}"), "as 192.168.7.0/24"))
    };
    let list = NetworkList::new(networks.iter().map(read).collect::<Result<_, _>>()?);
    Ok(if interfaces.is_empty() { list } else { list.with_interfaces(addresses::networks()) })
}

/// Nothing from elsewhere: the page's own script and style, known by their hashes, and the hosts from here.
fn policy() -> String {
    let hash = |tag: &str| {
        let page = include_str!("../../web/page.html");
        let (_, rest) = page.split_once(&format!("<{tag}>")).unwrap_or_default();
        let text = rest.split_once(&format!("</{tag}>")).unwrap_or_default().0;
        format!("'sha256-{}'", base64::encode_string(&Sha256::digest(text.as_bytes())))
    };
    format!(
        "default-src 'none'; script-src {}; style-src {}; connect-src 'self'; img-src data:; base-uri 'none'; form-action 'none'; frame-ancestors 'none'",
        hash("script"),
        hash("style")
    )
}

enum WebListener {
    Tcp(TcpListener),
    Unix(UnixListener),
}

enum WebStream {
    Tcp(TcpStream),
    Unix(UnixStream),
}

impl WebListener {
    fn open(at: &ListenAt) -> io::Result<Self> {
        match at {
            ListenAt::Tcp(at) => crate::os::runtime::listen_tcp(*at).map(Self::Tcp),
            ListenAt::Unix(path) => {
                // One that was left behind; whoever listens there still keeps its own.
                if UnixStream::connect(path).is_err() {
                    let _ = fs::remove_file(path);
                }
                let listener = UnixListener::bind(path)?;
                listener.set_nonblocking(true)?;
                Ok(Self::Unix(listener))
            }
        }
    }

    fn accept(&self) -> io::Result<(WebStream, Option<IpAddr>)> {
        match self {
            Self::Tcp(listener) => {
                let (stream, from): (TcpStream, SocketAddr) = listener.accept()?;
                stream.set_nonblocking(true)?;
                Ok((WebStream::Tcp(stream), Some(from.ip().to_canonical())))
            }
            Self::Unix(listener) => {
                let (stream, _) = listener.accept()?;
                stream.set_nonblocking(true)?;
                Ok((WebStream::Unix(stream), None))
            }
        }
    }
}

impl AsFd for WebListener {
    fn as_fd(&self) -> BorrowedFd<'_> {
        match self {
            Self::Tcp(listener) => listener.as_fd(),
            Self::Unix(listener) => listener.as_fd(),
        }
    }
}

impl WebStream {
    fn fd(&self) -> BorrowedFd<'_> {
        match self {
            Self::Tcp(stream) => stream.as_fd(),
            Self::Unix(stream) => stream.as_fd(),
        }
    }

    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        match self {
            Self::Tcp(stream) => stream.read(bytes),
            Self::Unix(stream) => stream.read(bytes),
        }
    }

    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Self::Tcp(stream) => stream.write(bytes),
            Self::Unix(stream) => stream.write(bytes),
        }
    }
}

/// Somebody who asks, and what is left to tell him.
struct WebVisitor {
    stream: WebStream,
    from: Option<IpAddr>,
    is_agent: bool,
    came: Timestamp,
    said: Vec<u8>,
    answer: Option<(Vec<u8>, usize)>,
}

/// What the daemon said last, or why it says nothing.
struct LastTable {
    at: Timestamp,
    table: Result<(HostTable, Option<DaemonStatus>), String>,
}

struct WebServer {
    question: Question,
    allowed: NetworkList,
    names: Vec<String>,
    shows_people: bool,
    /// The plan of the rooms.
    seats: Rc<str>,
    policy: String,
    table: Option<LastTable>,
    connections: Vec<WebVisitor>,
}

impl WebServer {
    /// Waits until somebody comes, speaks or can be told more.
    fn turn(&mut self, listener: &WebListener, agents: Option<&WebListener>) {
        let listeners: Vec<(&WebListener, bool)> =
            [(listener, false)].into_iter().chain(agents.map(|agents| (agents, true))).collect();
        let mut waiting: Vec<PollFd<'_>> =
            listeners.iter().map(|(one, _)| PollFd::new(one.as_fd(), PollFlags::POLLIN)).collect();
        let wants =
            |visitor: &WebVisitor| if visitor.answer.is_some() { PollFlags::POLLOUT } else { PollFlags::POLLIN };
        waiting.extend(self.connections.iter().map(|one| PollFd::new(one.stream.fd(), wants(one))));
        if poll(&mut waiting, PollTimeout::from(1_000_u16)).is_err() {
            return;
        }
        let ready: Vec<bool> = waiting.iter().map(|fd| fd.any().unwrap_or(true)).collect();
        drop(waiting);
        let now = clock::now();
        let mut connections = std::mem::take(&mut self.connections);
        let mut place = listeners.len();
        connections.retain_mut(|visitor| {
            place += 1;
            (!ready[place - 1] || self.go_on(visitor)) && now.since(visitor.came) < TIME_MAX
        });
        for ((listener, is_agent), _) in listeners.iter().zip(&ready).filter(|(_, is_ready)| **is_ready) {
            while let Ok((stream, from)) = listener.accept() {
                if connections.len() >= CONNECTIONS_MAX {
                    connections.remove(0);
                }
                connections.push(WebVisitor {
                    stream,
                    from,
                    is_agent: *is_agent,
                    came: now,
                    said: Vec::new(),
                    answer: None,
                });
            }
        }
        self.connections = connections;
    }

    /// Reads and writes as far as that goes without waiting. Whether more is to come.
    fn go_on(&mut self, visitor: &mut WebVisitor) -> bool {
        if visitor.answer.is_none() {
            let mut piece = [0; 2_048];
            match visitor.stream.read(&mut piece) {
                Ok(0) => return false,
                Ok(length) => visitor.said.extend_from_slice(&piece[..length]),
                Err(error) => return error.kind() == io::ErrorKind::WouldBlock,
            }
            visitor.answer = self.answer(visitor).map(|answer| (answer, 0));
        }
        let Some((answer, written)) = &mut visitor.answer else { return true };
        match visitor.stream.write(&answer[*written..]) {
            Ok(length) => *written += length,
            Err(error) => return error.kind() == io::ErrorKind::WouldBlock,
        }
        *written < answer.len()
    }

    /// `None`: the question is not whole yet.
    fn answer(&mut self, visitor: &WebVisitor) -> Option<Vec<u8>> {
        if visitor.is_agent {
            let said = str::from_utf8(&visitor.said).unwrap_or_default();
            let name = said.strip_suffix('\n').map(str::trim);
            if name.is_none() && said.len() < AGENT_MAX {
                return None;
            }
            let table = self.look().table.as_ref().ok().map(|(table, _)| table);
            let answer = table.zip(name).and_then(|(table, name)| routes::agent(table, name));
            return Some(answer.unwrap_or_default().into_bytes());
        }
        let asked = http::request(&visitor.said)?;
        let answer = match &asked {
            Ok(request) => self.answer_to(request, visitor.from),
            Err(refusal) => refusal.clone(),
        };
        Some(http::bytes(asked.ok().as_ref(), &answer, &self.policy))
    }

    fn answer_to(&mut self, asked: &HttpRequest, from: Option<IpAddr>) -> HttpAnswer {
        if from.is_some_and(|from| !from.is_loopback() && !self.allowed.accepts(from)) {
            return HttpAnswer::error("403 Forbidden", "this address may not ask here (--allow)");
        }
        if from.is_some() && !asked.is_for(&self.names, addresses::is_here) {
            return HttpAnswer::error("421 Misdirected Request", "this server is not called so (--name)");
        }
        let (shows_people, seats) = (self.shows_people, Rc::clone(&self.seats));
        if let Some(name) = asked.path.strip_prefix("/api/v1/hosts/").and_then(|path| path.strip_suffix("/history")) {
            let past = name.parse().ok().and_then(|name| self.question.past(&PastQuestion::Host(name)).ok());
            return routes::history(past, shows_people);
        }
        let (table, daemon) = match &self.look().table {
            Ok((table, daemon)) => (Ok(table), daemon.as_ref()),
            Err(why) => (Err(why.as_str()), None),
        };
        KnownLab { table, daemon, shows_people, seats: &seats }.answer(asked)
    }

    fn look(&mut self) -> &LastTable {
        let now = clock::now();
        if self.table.as_ref().is_none_or(|last| now.since(last.at) >= TABLE_AGE_MAX) {
            let table = self.question.look().map(|mut answer| (answer.table, answer.client.status().ok()));
            self.table = Some(LastTable { at: now, table: table.map_err(|failure| failure.what) });
        }
        self.table.as_ref().expect("it was put there")
    }
}
