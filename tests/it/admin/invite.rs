//! `peermon invite` and `peermon join` with real daemons on loopback, with and without a man in the middle.

use std::fs;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::process::{Child, ChildStdout, Stdio};
use std::sync::{Arc, Mutex};
use std::thread;

use crate::command::{Outcome, Sandbox, check_failure};
use crate::support::kernel::{self, Feature};
use crate::support::process::Process;
use crate::support::wait::{ensure, eventually};

/// A peermon that is installed on this machine holds the default UDP ports.
const GOSSIP_PORT: u16 = 21_288;

/// A host of a private network, with its own loopback address.
struct Host {
    sandbox: Sandbox,
    address: String,
    daemon: Option<Process>,
}

impl Host {
    /// Each test passes a unique `test_number`, so that tests share no addresses or ports.
    fn new(test_number: u8, host: u8) -> Self {
        let address = format!("127.71.{test_number}.{host}");
        let port = 21_000 + u16::from(test_number) * 10 + u16::from(host);
        let settings = format!(
            "# mine\n[gossip]\nport = {GOSSIP_PORT}\ninterval = 0.5\n[host]\nadvertise = \"{address}\"\nname = \"host{host}\"\n[client]\nport = {port}\ntcp = false\n"
        );
        let sandbox = Sandbox::new().with_settings(&settings);
        Self { sandbox, address, daemon: None }
    }

    fn config_path(&self, name: &str) -> PathBuf {
        self.sandbox.home.path().join(".config/peermon").join(name)
    }

    fn with_key(self) -> Self {
        assert_eq!(self.sandbox.run("keygen .config/peermon/gossip.key").code, Some(0));
        self
    }

    fn without_key(self) -> Self {
        self.sandbox.run("settings set --user gossip.require_key false").expect_success();
        self
    }

    fn with_daemon(mut self) -> Self {
        let log = fs::File::create(self.sandbox.home.path().join("log")).unwrap();
        self.daemon = Some(Process(self.sandbox.peermon("daemon --user").stderr(log).spawn().unwrap()));
        self.wait_for("reply", || self.sandbox.run("query --all").code == Some(0));
        self
    }

    #[track_caller]
    fn wait_for(&self, description: &str, condition: impl Fn() -> bool) {
        let log = || fs::read_to_string(self.sandbox.home.path().join("log"));
        eventually(|| ensure(condition(), format_args!("no {description} of {}: {:?}", self.address, log())));
    }

    /// Returns the first key in the key file, without its comment.
    fn key(&self) -> Option<String> {
        let text = fs::read_to_string(self.config_path("gossip.key")).ok()?;
        text.lines().map(|line| line.split('#').next().unwrap().trim().to_owned()).find(|key| !key.is_empty())
    }

    /// Invites on the TCP port that `join` tries by default.
    fn invite(&self, options: &str) -> Invitation {
        self.spawn_invite(&format!("--listen 1288 {options}"))
    }

    fn spawn_invite(&self, options: &str) -> Invitation {
        let mut command = self.sandbox.peermon(&format!("invite {options}"));
        let mut child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
        let stdout = BufReader::new(child.stdout.take().unwrap());
        let mut invitation = Invitation { child, stdout, code: String::new() };
        invitation.code = invitation.next_line().trim().to_owned();
        invitation
    }

    fn join(&self, host: &str, input: &str) -> Outcome {
        let mut command = self.sandbox.peermon("join --user");
        let mut child =
            command.arg(host).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
        // The command may have failed before it prompted for the code.
        let _ = child.stdin.take().unwrap().write_all(input.as_bytes());
        child.wait_with_output().unwrap().into()
    }
}

/// A running `peermon invite`.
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
    /// Blocks until the next line of output.
    fn next_line(&mut self) -> String {
        let mut line = String::new();
        self.stdout.read_line(&mut line).unwrap();
        line
    }

    /// Waits for the command to exit and returns its output after the code.
    fn wait_for_exit(mut self) -> Outcome {
        let (mut stdout, mut stderr) = (String::new(), String::new());
        self.stdout.read_to_string(&mut stdout).unwrap();
        self.child.stderr.take().unwrap().read_to_string(&mut stderr).unwrap();
        Outcome::new(stdout, stderr, self.child.wait().unwrap().code())
    }

    fn is_waiting(&mut self) -> bool {
        self.child.try_wait().unwrap().is_none()
    }

    /// Kills the command and returns its remaining output.
    fn stop(mut self) -> String {
        self.child.kill().unwrap();
        self.wait_for_exit().stdout
    }

    /// Returns a wrong code that passes the typo check.
    fn wrong_code(&self) -> &'static str {
        if self.code == "123-456-788" { "000-000-002" } else { "123-456-788" }
    }
}

/// A man in the middle that records all traffic and can corrupt one byte.
struct Proxy {
    captured: Arc<Mutex<[Vec<u8>; 2]>>,
}

/// The direction of the traffic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Direction {
    ToInviter,
    ToJoiner,
}

impl Proxy {
    fn new(listen_address: SocketAddr, inviter: SocketAddr, corruption: Option<(Direction, usize)>) -> Self {
        let listener = TcpListener::bind(listen_address).unwrap();
        let captured: Arc<Mutex<[Vec<u8>; 2]>> = Arc::default();
        let capture = Arc::clone(&captured);
        thread::spawn(move || {
            let (joiner, _) = listener.accept().unwrap();
            let inviter = TcpStream::connect(inviter).unwrap();
            let directions = [
                (Direction::ToInviter, joiner.try_clone().unwrap(), inviter.try_clone().unwrap()),
                (Direction::ToJoiner, inviter, joiner),
            ];
            for (direction, source, sink) in directions {
                let (capture, corruption) =
                    (Arc::clone(&capture), corruption.filter(|corruption| corruption.0 == direction));
                thread::spawn(move || {
                    forward(direction, source, sink, corruption.map(|corruption| corruption.1), &capture)
                });
            }
        });
        Self { captured }
    }

    fn captured(&self) -> [Vec<u8>; 2] {
        self.captured.lock().unwrap().clone()
    }
}

fn forward(
    direction: Direction,
    mut source: TcpStream,
    mut sink: TcpStream,
    corruption: Option<usize>,
    capture: &Mutex<[Vec<u8>; 2]>,
) {
    let mut buffer = [0; 4096];
    while let Ok(bytes_read @ 1..) = source.read(&mut buffer) {
        let chunk_offset = {
            let capture = &mut capture.lock().unwrap()[direction as usize];
            capture.extend(&buffer[..bytes_read]);
            capture.len() - bytes_read
        };
        if let Some(offset) =
            corruption.and_then(|offset| offset.checked_sub(chunk_offset)).filter(|offset| *offset < bytes_read)
        {
            buffer[offset] ^= 1;
        }
        if sink.write_all(&buffer[..bytes_read]).is_err() {
            break;
        }
    }
    let _ = sink.shutdown(Shutdown::Both);
}

fn invite_address(host: &str) -> SocketAddr {
    format!("{host}:1288").parse().unwrap()
}

#[test]
fn join_transfers_key_and_connects_daemons() {
    if kernel::skip_without(Feature::PeerCredentials) {
        return;
    }
    let (inviter, joiner) = (Host::new(1, 1).with_key().with_daemon(), Host::new(1, 2));
    let seeds = "# ours\n127.71.1.9:21288 # is off\nno end";
    fs::write(joiner.config_path("machines.txt"), seeds).unwrap();
    let joiner = joiner.with_daemon();
    let invitation = inviter.invite("");
    let join_outcome = joiner.join(&inviter.address, &format!("{}\n", invitation.code.replace('-', " ")));
    assert_eq!(join_outcome.code, Some(0), "{join_outcome:?}");
    assert!(join_outcome.stderr.contains("joined the network (peers: 1)"), "{join_outcome:?}");
    let invite_outcome = invitation.wait_for_exit();
    assert_eq!((invite_outcome.stdout.lines().count(), invite_outcome.code), (1, Some(0)), "{invite_outcome:?}");
    assert!(
        invite_outcome.stdout.contains("(127.") && invite_outcome.stdout.ends_with(" has joined\n"),
        "{invite_outcome:?}"
    );

    assert_eq!(joiner.key(), inviter.key());
    assert_eq!(fs::metadata(joiner.config_path("gossip.key")).unwrap().permissions().mode() & 0o7777, 0o600);
    let expected_seeds = format!("{seeds}\n{}:{GOSSIP_PORT}\n", inviter.address);
    assert_eq!(fs::read_to_string(joiner.config_path("machines.txt")).unwrap(), expected_seeds);
    let settings = fs::read_to_string(joiner.config_path("peermon.toml")).unwrap();
    assert!(settings.starts_with("# mine\n") && settings.contains("require_key = true"), "{settings}");
    for host in [&inviter, &joiner] {
        host.wait_for("second host", || host.sandbox.run("query --all --count").stdout == "2\n");
    }
    // The key must not appear in any output or log.
    let key = inviter.key().unwrap();
    let log = fs::read_to_string(joiner.sandbox.home.path().join("log")).unwrap();
    assert!(
        ![&join_outcome.stderr, &join_outcome.stdout, &invite_outcome.stderr, &invite_outcome.stdout, &log]
            .iter()
            .any(|output| output.contains(&key))
    );
}

#[test]
fn join_overwrites_existing_key_only_with_replace_flag() {
    let (inviter, joiner) = (Host::new(2, 1).with_key().with_daemon(), Host::new(2, 2).with_key());
    let invitation = inviter.invite("");
    let code_at_host = format!("{}@{}", invitation.code, inviter.address);
    let old_key = joiner.key();
    check_failure(&joiner.join(&code_at_host, ""), 1, "gossip.key exists", "--replace");
    assert_eq!(joiner.key(), old_key);

    // The backup also works for a comment in Latin-1.
    let old_key = old_key.unwrap();
    fs::write(joiner.config_path("gossip.key"), [old_key.as_bytes(), b" # B\xfcro\n"].concat()).unwrap();
    let replaced = joiner.sandbox.run(&format!("join --user --replace {code_at_host}"));
    assert_eq!(replaced.code, Some(0), "{replaced:?}");
    assert!(replaced.stderr.contains("no private daemon is running; start it with: "), "{replaced:?}");
    assert_eq!(joiner.key(), inviter.key());
    assert!(fs::read_to_string(joiner.config_path("gossip.key.replaced")).unwrap().starts_with(&old_key));
    assert_eq!(invitation.wait_for_exit().code, Some(0));
}

#[test]
fn join_replaces_key_of_host_without_peers() {
    if kernel::skip_without(Feature::PeerCredentials) {
        return;
    }
    let (inviter, joiner) = (Host::new(7, 1).with_key().with_daemon(), Host::new(7, 2).with_key().with_daemon());
    let old_key = joiner.key();
    let invitation = inviter.invite("");
    let join_outcome = joiner.join(&inviter.address, &invitation.code);
    assert_eq!(join_outcome.code, Some(0), "{join_outcome:?}");
    assert!(joiner.key() == inviter.key() && joiner.key() != old_key);
    // Now it has a peer that uses its key.
    let code_at_host = format!("{}@{}", invitation.code, inviter.address);
    check_failure(&joiner.join(&code_at_host, ""), 1, "gossip.key exists", "--replace");
    assert_eq!(invitation.wait_for_exit().code, Some(0));
}

#[test]
fn three_wrong_codes_cancel_invite_but_typos_do_not() {
    let (inviter, joiner) = (Host::new(3, 1).with_key().with_daemon(), Host::new(3, 2));
    let mut invitation = inviter.invite("");
    let (right_code, wrong_code) = (invitation.code.clone(), invitation.wrong_code());
    for input in ["123-456-789\n", "12345678\n", "", "x\n"] {
        assert_eq!(joiner.join(&inviter.address, input).code, Some(2), "{input}");
    }
    for _ in 0..3 {
        assert!(invitation.is_waiting());
        check_failure(
            &joiner.sandbox.run(&format!("join --user {wrong_code}@{}", inviter.address)),
            6,
            "rejected the code",
            "intercepted",
        );
    }
    let invite_outcome = invitation.wait_for_exit();
    assert_eq!((invite_outcome.stdout.as_str(), invite_outcome.code), ("", Some(6)), "{invite_outcome:?}");
    assert!(invite_outcome.stderr.contains("cancelled after 3 wrong codes"), "{invite_outcome:?}");
    check_failure(
        &joiner.sandbox.run(&format!("join --user {right_code}@{}", inviter.address)),
        7,
        "no invitation at",
        "1288",
    );
    assert_eq!(joiner.key(), None);
}

#[test]
fn concurrent_guesses_are_limited_to_three() {
    let (inviter, joiner) = (Host::new(8, 1).with_key().with_daemon(), Host::new(8, 2));
    let invitation = inviter.invite("");
    let join_command = format!("join --user {}@{}", invitation.wrong_code(), inviter.address);
    let guesses: Vec<Child> =
        (0..8).map(|_| joiner.sandbox.peermon(&join_command).stderr(Stdio::null()).spawn().unwrap()).collect();
    for mut guess in guesses {
        assert!(matches!(guess.wait().unwrap().code(), Some(6 | 7)));
    }
    let invite_outcome = invitation.wait_for_exit();
    assert_eq!(
        (invite_outcome.stderr.matches("wrong code from").count(), invite_outcome.code),
        (3, Some(6)),
        "{invite_outcome:?}"
    );
    assert_eq!(joiner.key(), None);
}

/// The offsets follow the messages: greeting, element owner, element, proof, ticket length, ticket, tag, and the reply.
#[test]
fn man_in_the_middle_cannot_read_or_alter_key() {
    let inviter = Host::new(4, 1).with_key().with_daemon();
    let key = inviter.key().unwrap();
    let raw_key: Vec<u8> = (0..32).map(|byte| u8::from_str_radix(&key[2 * byte..2 * byte + 2], 16).unwrap()).collect();
    // Run an unmodified exchange first, to measure its length.
    let lengths = {
        let (joiner, invitation) = (Host::new(4, 2), inviter.invite(""));
        let proxy = Proxy::new(invite_address("127.71.4.100"), invite_address(&inviter.address), None);
        let join_outcome = joiner.join("127.71.4.100", &invitation.code);
        assert_eq!((join_outcome.code, joiner.key().as_ref()), (Some(0), Some(&key)), "{join_outcome:?}");
        let code = invitation.code.clone();
        assert!(invitation.wait_for_exit().stdout.contains("has joined"));
        let captured = proxy.captured();
        for secret in [
            key.as_bytes(),
            &raw_key,
            &raw_key[..8],
            code.as_bytes(),
            code.replace('-', "").as_bytes(),
            b"127.71.4.1",
            b"default",
        ] {
            let is_leaked = captured.iter().any(|bytes| bytes.windows(secret.len()).any(|part| part == secret));
            assert!(!is_leaked, "{:?}", String::from_utf8_lossy(secret));
        }
        // A replay gets no further than a guess.
        let invitation = inviter.invite("--expire 2");
        let mut stream = TcpStream::connect(invite_address(&inviter.address)).unwrap();
        stream.write_all(&captured[Direction::ToInviter as usize]).unwrap();
        let mut reply = Vec::new();
        let _ = stream.read_to_end(&mut reply);
        assert_eq!(reply.len(), 48, "only the key exchange message, without the ticket");
        let outcome = invitation.wait_for_exit();
        assert!(outcome.stdout.is_empty() && matches!(outcome.code, Some(1..)), "{outcome:?}");
        captured.map(|bytes| bytes.len())
    };
    let [to_inviter, to_joiner] = lengths;
    let handshake_offsets = [0, 14, 15, 16, 47, 48, 79];
    let ticket_offsets = [80, 81, 82, 200, to_joiner - 16, to_joiner - 1];
    let to_joiner = handshake_offsets.iter().chain(&ticket_offsets).map(|offset| (Direction::ToJoiner, *offset));
    let corruptions = handshake_offsets.iter().map(|offset| (Direction::ToInviter, *offset)).chain(to_joiner);
    for (number, corruption) in (101..).zip(corruptions) {
        let (joiner, invitation) = (Host::new(4, 2), inviter.invite(""));
        let proxy_address = format!("127.71.4.{number}");
        let _proxy = Proxy::new(invite_address(&proxy_address), invite_address(&inviter.address), Some(corruption));
        let join_outcome = joiner.join(&proxy_address, &invitation.code);
        assert!(matches!(join_outcome.code, Some(6 | 7)), "{corruption:?}: {join_outcome:?}");
        assert_eq!(joiner.key(), None, "{corruption:?}");
        assert!(!joiner.config_path("machines.txt").exists(), "{corruption:?}");
        let output = invitation.stop();
        assert!(!output.contains("has joined"), "{corruption:?}: {output}");
    }
    // The last message only identifies the joiner, so corrupting it does not prevent the join.
    for offset in [80, 81, 82, to_inviter - 1] {
        let (joiner, invitation) = (Host::new(4, 2), inviter.invite(""));
        let proxy_address = format!("127.71.4.{}", 150 + offset % 100);
        let _proxy = Proxy::new(
            invite_address(&proxy_address),
            invite_address(&inviter.address),
            Some((Direction::ToInviter, offset)),
        );
        assert_eq!(joiner.join(&proxy_address, &invitation.code).code, Some(0));
        assert!(invitation.wait_for_exit().stdout.contains("did not confirm"), "{offset}");
    }
}

#[test]
fn idle_and_garbage_connections_do_not_block_joins() {
    let inviter = Host::new(5, 1).with_key().with_daemon();
    let invitation = inviter.invite("--uses 2");
    let mut connections: Vec<TcpStream> =
        (0..40).map(|_| TcpStream::connect(invite_address(&inviter.address)).unwrap()).collect();
    for stream in connections.iter_mut().step_by(2) {
        let _ = stream.write_all(&b"GET / HTTP/1.1\r\nHost: peermon\r\n\r\n".repeat(200));
    }
    let hosts = [Host::new(5, 2), Host::new(5, 3)];
    for host in &hosts {
        let join_outcome = host.join(&inviter.address, &invitation.code);
        assert_eq!((join_outcome.code, host.key()), (Some(0), inviter.key()), "{join_outcome:?}");
    }
    let invite_outcome = invitation.wait_for_exit();
    assert_eq!((invite_outcome.stdout.lines().count(), invite_outcome.code), (2, Some(0)), "{invite_outcome:?}");
    assert!(!invite_outcome.stderr.contains("wrong code"), "{invite_outcome:?}");
}

#[test]
fn invite_fails_on_expiry_missing_key_or_busy_port() {
    let (inviter, keyless_host) =
        (Host::new(6, 1).with_key().with_daemon(), Host::new(6, 2).without_key().with_daemon());
    let invite_outcome = inviter.invite("--expire 1s").wait_for_exit();
    assert_eq!((invite_outcome.stdout.as_str(), invite_outcome.code), ("", Some(5)), "{invite_outcome:?}");
    assert!(invite_outcome.stderr.contains("the code expired; 0 of 1 hosts joined"), "{invite_outcome:?}");
    check_failure(&keyless_host.sandbox.run("invite"), 2, "this network is open", "peermon keygen");
    let occupied_port = TcpListener::bind((inviter.address.as_str(), GOSSIP_PORT)).unwrap();
    let mut invitation = inviter.spawn_invite("--uses 3");
    let join_outcome = Host::new(6, 3).join(&format!("{}:21289", inviter.address), &invitation.code);
    assert_eq!(join_outcome.code, Some(0), "{join_outcome:?}");
    assert!(invitation.next_line().contains("has joined"));
    invitation.stop();
    check_failure(&inviter.sandbox.run("invite --listen 21288"), 2, "cannot listen on TCP port 21288", "--listen PORT");
    drop(occupied_port);
}

#[test]
fn later_joiner_learns_of_earlier_one() {
    if kernel::skip_without(Feature::PeerCredentials) {
        return;
    }
    let inviter = Host::new(9, 1).with_key().with_daemon();
    let first = Host::new(9, 2).with_daemon();
    let second = Host::new(9, 3);
    let invitation = inviter.invite("--uses 2");
    first.join(&inviter.address, &invitation.code).expect_success();
    inviter.wait_for("second host", || inviter.sandbox.run("query --all --count").stdout == "2\n");
    second.join(&inviter.address, &invitation.code).expect_success();

    drop(inviter);
    let second = second.with_daemon();
    second.wait_for("peer", || second.sandbox.run("query --all --output table").stdout.contains("host2"));
}

#[test]
fn invitation_survives_daemon_restart() {
    if kernel::skip_without(Feature::PeerCredentials) {
        return;
    }
    let mut inviter = Host::new(10, 1).with_key().with_daemon();
    let peer = Host::new(10, 2).with_daemon();
    let invitation = inviter.invite("");
    peer.join(&inviter.address, &invitation.code).expect_success();
    invitation.wait_for_exit();
    inviter.wait_for("second host", || inviter.sandbox.run("query --all --count").stdout == "2\n");

    let invitation = inviter.invite("--uses 2");
    let check_join = |joiner: Host| {
        joiner.join("127.71.10.1", &invitation.code).expect_success();
        let seeds = fs::read_to_string(joiner.config_path("machines.txt")).unwrap();
        assert_eq!(seeds, format!("127.71.10.1:{GOSSIP_PORT}\n127.71.10.2:{GOSSIP_PORT}\n"));
    };
    drop(peer);
    inviter.daemon = None;
    check_join(Host::new(10, 3));

    let _inviter = inviter.with_daemon();
    check_join(Host::new(10, 4));
}
