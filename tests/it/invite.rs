//! `peermon invite` and `peermon join`: the real commands with real daemons on loopback, and with somebody between them.

use std::fs;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::process::{Child, ChildStdout, Stdio};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::{Duration, Instant};

use crate::command::{Outcome, Place, check_failure};

/// A host of a private network, at a loopback address of its own.
struct Host {
    place: Place,
    address: String,
    daemon: Option<Child>,
}

impl Host {
    /// Each test has its own `number`: its hosts share nothing with those of others.
    fn new(number: u8, host: u8) -> Self {
        let address = format!("127.71.{number}.{host}");
        let port = 21_000 + u16::from(number) * 10 + u16::from(host);
        let settings = format!(
            "# mine\n[gossip]\ninterval = 0.5\n[host]\nadvertise = \"{address}\"\nname = \"host{host}\"\n[client]\nport = {port}\ntcp = false\n"
        );
        let place = Place::new().with_settings(&settings);
        fs::create_dir(place.home.path().join("run")).unwrap();
        Self { place, address, daemon: None }
    }

    fn file(&self, name: &str) -> PathBuf {
        self.place.home.path().join(".config/peermon").join(name)
    }

    fn with_key(self) -> Self {
        assert_eq!(self.place.run("keygen .config/peermon/gossip.key").code, Some(0));
        self
    }

    fn started(mut self) -> Self {
        let log = fs::File::create(self.place.home.path().join("log")).unwrap();
        self.daemon = Some(self.place.peermon("daemon --user").stderr(log).spawn().unwrap());
        self.wait_for("an answer", || self.place.run("query --all").code == Some(0));
        self
    }

    #[track_caller]
    fn wait_for(&self, what: &str, is_so: impl Fn() -> bool) {
        let begin = Instant::now();
        while !is_so() {
            let log = || fs::read_to_string(self.place.home.path().join("log"));
            assert!(begin.elapsed() < Duration::from_secs(20), "no {what} of {}: {:?}", self.address, log());
            thread::sleep(Duration::from_millis(20));
        }
    }

    /// The keys of its key file, without what is said about them.
    fn key(&self) -> Option<String> {
        let text = fs::read_to_string(self.file("gossip.key")).ok()?;
        text.lines().map(|line| line.split('#').next().unwrap().trim().to_owned()).find(|key| !key.is_empty())
    }

    fn invite(&self, options: &str) -> Invitation {
        let mut command = self.place.peermon(&format!("invite {options}"));
        let mut child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
        let stdout = BufReader::new(child.stdout.take().unwrap());
        let mut invitation = Invitation { child, stdout, code: String::new() };
        invitation.code = invitation.next_line().trim().to_owned();
        invitation
    }

    fn join(&self, host: &str, typed: &str) -> Outcome {
        let mut command = self.place.peermon("join --user");
        let mut child =
            command.arg(host).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
        // It may have failed before it asked.
        let _ = child.stdin.take().unwrap().write_all(typed.as_bytes());
        child.wait_with_output().unwrap().into()
    }
}

impl Drop for Host {
    fn drop(&mut self) {
        if let Some(mut daemon) = self.daemon.take() {
            let _ = daemon.kill();
            let _ = daemon.wait();
        }
    }
}

/// A `peermon invite` that waits.
struct Invitation {
    child: Child,
    stdout: BufReader<ChildStdout>,
    code: String,
}

/// A leaked invitation would hold its port for ten minutes and break the next run.
impl Drop for Invitation {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

impl Invitation {
    /// What it says next, when it does.
    fn next_line(&mut self) -> String {
        let mut line = String::new();
        self.stdout.read_line(&mut line).unwrap();
        line
    }

    /// What it said after its code, when it ends by itself.
    fn end(mut self) -> Outcome {
        let (mut stdout, mut stderr) = (String::new(), String::new());
        self.stdout.read_to_string(&mut stdout).unwrap();
        self.child.stderr.take().unwrap().read_to_string(&mut stderr).unwrap();
        Outcome { stdout, stderr, code: self.child.wait().unwrap().code() }
    }

    fn is_waiting(&mut self) -> bool {
        self.child.try_wait().unwrap().is_none()
    }

    /// Somebody types Ctrl-C.
    fn stop(mut self) -> String {
        self.child.kill().unwrap();
        self.end().stdout
    }

    /// A code that it does not know, and that is none by a slip.
    fn other_code(&self) -> &'static str {
        if self.code == "123-456-788" { "000-000-002" } else { "123-456-788" }
    }
}

/// Somebody between two hosts, who keeps all that goes by, and may change one byte of it.
struct Between {
    seen: Arc<Mutex<[Vec<u8>; 2]>>,
}

/// Which way bytes go.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Direction {
    ToInviter,
    ToJoiner,
}

impl Between {
    fn new(at: SocketAddr, inviter: SocketAddr, change: Option<(Direction, usize)>) -> Self {
        let listener = TcpListener::bind(at).unwrap();
        let seen: Arc<Mutex<[Vec<u8>; 2]>> = Arc::default();
        let kept = Arc::clone(&seen);
        thread::spawn(move || {
            let (joiner, _) = listener.accept().unwrap();
            let inviter = TcpStream::connect(inviter).unwrap();
            let ways = [
                (Direction::ToInviter, joiner.try_clone().unwrap(), inviter.try_clone().unwrap()),
                (Direction::ToJoiner, inviter, joiner),
            ];
            for (direction, from, to) in ways {
                let (kept, change) = (Arc::clone(&kept), change.filter(|change| change.0 == direction));
                thread::spawn(move || pass(direction, from, to, change.map(|change| change.1), &kept));
            }
        });
        Self { seen }
    }

    fn seen(&self) -> [Vec<u8>; 2] {
        self.seen.lock().unwrap().clone()
    }
}

fn pass(
    direction: Direction,
    mut from: TcpStream,
    mut to: TcpStream,
    change: Option<usize>,
    kept: &Mutex<[Vec<u8>; 2]>,
) {
    let mut buffer = [0; 4096];
    while let Ok(read @ 1..) = from.read(&mut buffer) {
        let begin = {
            let kept = &mut kept.lock().unwrap()[direction as usize];
            kept.extend(&buffer[..read]);
            kept.len() - read
        };
        if let Some(place) = change.and_then(|place| place.checked_sub(begin)).filter(|place| *place < read) {
            buffer[place] ^= 1;
        }
        if to.write_all(&buffer[..read]).is_err() {
            break;
        }
    }
    let _ = to.shutdown(Shutdown::Both);
}

fn at(host: &str) -> SocketAddr {
    format!("{host}:1288").parse().unwrap()
}

#[test]
fn who_types_the_code_has_the_key_and_the_daemons_know_each_other() {
    let (first, second) = (Host::new(1, 1).with_key().started(), Host::new(1, 2));
    let machines = "# ours\n127.71.1.9:1288 # is off\nno end";
    fs::write(second.file("machines.txt"), machines).unwrap();
    let second = second.started();
    let invitation = first.invite("");
    let joined = second.join(&first.address, &format!("{}\n", invitation.code.replace('-', " ")));
    assert_eq!(joined.code, Some(0), "{joined:?}");
    assert!(joined.stderr.contains("joined the network (peers: 1)"), "{joined:?}");
    let end = invitation.end();
    assert_eq!((end.stdout.lines().count(), end.code), (1, Some(0)), "{end:?}");
    assert!(end.stdout.contains("(127.") && end.stdout.ends_with(" has joined\n"), "{end:?}");

    assert_eq!(second.key(), first.key());
    assert_eq!(fs::metadata(second.file("gossip.key")).unwrap().permissions().mode() & 0o7777, 0o600);
    let added = format!("{machines}\n{}:1288\n", first.address);
    assert_eq!(fs::read_to_string(second.file("machines.txt")).unwrap(), added);
    let settings = fs::read_to_string(second.file("peermon.toml")).unwrap();
    assert!(settings.starts_with("# mine\n") && settings.contains("require_key = true"), "{settings}");
    for host in [&first, &second] {
        host.wait_for("second host", || host.place.run("query --all --count").stdout == "2\n");
    }
    // The key is nowhere but in its file.
    let key = first.key().unwrap();
    let log = fs::read_to_string(second.place.home.path().join("log")).unwrap();
    assert!(![&joined.stderr, &joined.stdout, &end.stderr, &end.stdout, &log].iter().any(|said| said.contains(&key)));
}

#[test]
fn a_key_that_is_there_stays_unless_it_is_to_go_and_the_code_is_not_spent_on_it() {
    let (first, second) = (Host::new(2, 1).with_key().started(), Host::new(2, 2).with_key());
    let invitation = first.invite("");
    let typed = format!("{}@{}", invitation.code, first.address);
    let before = second.key();
    check_failure(&second.join(&typed, ""), 1, "gossip.key exists", "--replace");
    assert_eq!(second.key(), before);
    let replaced = second.place.run(&format!("join --user --replace {typed}"));
    assert_eq!(replaced.code, Some(0), "{replaced:?}");
    assert!(replaced.stderr.contains("no daemon is running; start it with: "), "{replaced:?}");
    assert_eq!(second.key(), first.key());
    assert_eq!(invitation.end().code, Some(0));
}

#[test]
fn the_key_that_a_machine_alone_made_for_itself_gives_way_to_the_one_that_it_joins() {
    let (first, second) = (Host::new(7, 1).with_key().started(), Host::new(7, 2).with_key().started());
    let before = second.key();
    let invitation = first.invite("");
    let joined = second.join(&first.address, &invitation.code);
    assert_eq!(joined.code, Some(0), "{joined:?}");
    assert!(second.key() == first.key() && second.key() != before);
    // Now it knows somebody who has its key.
    let typed = format!("{}@{}", invitation.code, first.address);
    check_failure(&second.join(&typed, ""), 1, "gossip.key exists", "--replace");
    assert_eq!(invitation.end().code, Some(0));
}

#[test]
fn three_wrong_codes_end_it_and_a_slip_is_none() {
    let (first, second) = (Host::new(3, 1).with_key().started(), Host::new(3, 2));
    let mut invitation = first.invite("");
    let (right, wrong) = (invitation.code.clone(), invitation.other_code());
    for typed in ["123-456-789\n", "12345678\n", "", "x\n"] {
        assert_eq!(second.join(&first.address, typed).code, Some(2), "{typed}");
    }
    for _ in 0..3 {
        assert!(invitation.is_waiting());
        check_failure(
            &second.place.run(&format!("join --user {wrong}@{}", first.address)),
            6,
            "rejected the code",
            "intercepted",
        );
    }
    let end = invitation.end();
    assert_eq!((end.stdout.as_str(), end.code), ("", Some(6)), "{end:?}");
    assert!(end.stderr.contains("cancelled after 3 wrong codes"), "{end:?}");
    check_failure(&second.place.run(&format!("join --user {right}@{}", first.address)), 7, "no invitation at", "1288");
    assert_eq!(second.key(), None);
}

#[test]
fn of_wrong_codes_that_come_at_once_three_are_looked_at() {
    let (first, second) = (Host::new(8, 1).with_key().started(), Host::new(8, 2));
    let invitation = first.invite("");
    let typed = format!("join --user {}@{}", invitation.other_code(), first.address);
    let guesses: Vec<Child> =
        (0..8).map(|_| second.place.peermon(&typed).stderr(Stdio::null()).spawn().unwrap()).collect();
    for mut guess in guesses {
        assert!(matches!(guess.wait().unwrap().code(), Some(6 | 7)));
    }
    let end = invitation.end();
    assert_eq!((end.stderr.matches("wrong code from").count(), end.code), (3, Some(6)), "{end:?}");
    assert_eq!(second.key(), None);
}

/// The messages one after the other: greeting, whose element, element, proof, length of the ticket, ticket, tag; and back.
#[test]
fn who_stands_between_learns_nothing_and_whatever_he_changes_joins_nobody() {
    let first = Host::new(4, 1).with_key().started();
    let key = first.key().unwrap();
    let raw: Vec<u8> = (0..32).map(|byte| u8::from_str_radix(&key[2 * byte..2 * byte + 2], 16).unwrap()).collect();
    // Nothing is changed: how long it all is.
    let lengths = {
        let (second, invitation) = (Host::new(4, 2), first.invite(""));
        let between = Between::new(at("127.71.4.100"), at(&first.address), None);
        let joined = second.join("127.71.4.100", &invitation.code);
        assert_eq!((joined.code, second.key().as_ref()), (Some(0), Some(&key)), "{joined:?}");
        let code = invitation.code.clone();
        assert!(invitation.end().stdout.contains("has joined"));
        let seen = between.seen();
        for secret in [
            key.as_bytes(),
            &raw,
            &raw[..8],
            code.as_bytes(),
            code.replace('-', "").as_bytes(),
            b"127.71.4.1",
            b"default",
        ] {
            let is_seen = seen.iter().any(|bytes| bytes.windows(secret.len()).any(|part| part == secret));
            assert!(!is_seen, "{:?}", String::from_utf8_lossy(secret));
        }
        // Whoever says the same again gets no further than one who guesses.
        let invitation = first.invite("--expire 2");
        let mut stream = TcpStream::connect(at(&first.address)).unwrap();
        stream.write_all(&seen[Direction::ToInviter as usize]).unwrap();
        let mut answer = Vec::new();
        let _ = stream.read_to_end(&mut answer);
        assert_eq!(answer.len(), 48, "its half of the exchange, and nothing sealed");
        assert_eq!(invitation.end().stdout, "");
        seen.map(|bytes| bytes.len())
    };
    let [to_inviter, to_joiner] = lengths;
    let opening = [0, 14, 15, 16, 47, 48, 79];
    let rest = [80, 81, 82, 200, to_joiner - 16, to_joiner - 1];
    let to_joiner = opening.iter().chain(&rest).map(|place| (Direction::ToJoiner, *place));
    let changes = opening.iter().map(|place| (Direction::ToInviter, *place)).chain(to_joiner);
    for (number, change) in (101..).zip(changes) {
        let (second, invitation) = (Host::new(4, 2), first.invite(""));
        let middle = format!("127.71.4.{number}");
        let _between = Between::new(at(&middle), at(&first.address), Some(change));
        let joined = second.join(&middle, &invitation.code);
        assert!(matches!(joined.code, Some(6 | 7)), "{change:?}: {joined:?}");
        assert_eq!(second.key(), None, "{change:?}");
        assert!(!second.file("machines.txt").exists(), "{change:?}");
        let said = invitation.stop();
        assert!(!said.contains("has joined"), "{change:?}: {said}");
    }
    // What comes last says only who came.
    for place in [80, 81, 82, to_inviter - 1] {
        let (second, invitation) = (Host::new(4, 2), first.invite(""));
        let middle = format!("127.71.4.{}", 150 + place % 100);
        let _between = Between::new(at(&middle), at(&first.address), Some((Direction::ToInviter, place)));
        assert_eq!(second.join(&middle, &invitation.code).code, Some(0));
        assert!(invitation.end().stdout.contains("did not confirm"), "{place}");
    }
}

#[test]
fn a_crowd_that_says_nothing_or_nonsense_takes_no_place_and_is_no_guess() {
    let first = Host::new(5, 1).with_key().started();
    let invitation = first.invite("--uses 2");
    let mut crowd: Vec<TcpStream> = (0..40).map(|_| TcpStream::connect(at(&first.address)).unwrap()).collect();
    for stream in crowd.iter_mut().step_by(2) {
        let _ = stream.write_all(&b"GET / HTTP/1.1\r\nHost: peermon\r\n\r\n".repeat(200));
    }
    let hosts = [Host::new(5, 2), Host::new(5, 3)];
    for host in &hosts {
        let joined = host.join(&first.address, &invitation.code);
        assert_eq!((joined.code, host.key()), (Some(0), first.key()), "{joined:?}");
    }
    let end = invitation.end();
    assert_eq!((end.stdout.lines().count(), end.code), (2, Some(0)), "{end:?}");
    assert!(!end.stderr.contains("wrong code"), "{end:?}");
}

#[test]
fn a_code_has_its_time_and_an_open_network_has_none() {
    let (first, open) = (Host::new(6, 1).with_key().started(), Host::new(6, 2).started());
    let end = first.invite("--expire 1s").end();
    assert_eq!((end.stdout.as_str(), end.code), ("", Some(5)), "{end:?}");
    assert!(end.stderr.contains("the code expired; 0 of 1 hosts joined"), "{end:?}");
    check_failure(&open.place.run("invite"), 2, "this network is open", "peermon keygen");
    let taken = TcpListener::bind(at(&first.address)).unwrap();
    let mut invitation = first.invite("--uses 3");
    let joined = Host::new(6, 3).join(&format!("{}:1289", first.address), &invitation.code);
    assert_eq!(joined.code, Some(0), "{joined:?}");
    assert!(invitation.next_line().contains("has joined"));
    invitation.stop();
    check_failure(&first.place.run("invite --listen 1288"), 2, "cannot listen on TCP port 1288", "--listen PORT");
    drop(taken);
}
