//! Runs a real daemon (the release executable) on a loopback address. A few stand-in peers fill its table with the
//! metadata and reports of synthetic hosts, encrypted and authenticated like any peer's.

use std::io::{Read, Write};
use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::os::unix::fs::DirBuilderExt;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use peermon::cluster::auth::{HashChain, SessionKeys, report_code, sign_card};
use peermon::cluster::session::{DATAGRAM_DEFAULT, Keyring, Opened, Session};
use peermon::facts::{HostFacts, Load};
use peermon::model::{
    Age, Aged, Card, ChainLink, Destination, Endpoint, Message, NetworkList, Record, Report, SessionId, Signed,
    Timestamp, Version,
};
use peermon::wire::client::{FRAME_HEADER_LEN, Request, encode_request, reply_len};

const PORT: u16 = 22_880;
const CLIENT_PORT: u16 = 22_882;

/// The executable under test: `PEERMON_BINARY` if set, otherwise the one that Cargo built.
pub fn binary() -> PathBuf {
    std::env::var_os("PEERMON_BINARY").map_or_else(|| env!("CARGO_BIN_EXE_peermon").into(), PathBuf::from)
}

/// A daemon process that is killed on drop.
pub struct Daemon {
    pub folder: tempfile::TempDir,
    executable: PathBuf,
    process: Child,
}

impl Daemon {
    /// Starts a daemon with `settings` as its peermon.toml.
    pub fn start(settings: &str) -> Self {
        Self::start_from(binary(), settings)
    }

    /// Uses `executable` for the daemon and its clients.
    pub fn start_from(executable: PathBuf, settings: &str) -> Self {
        let folder = tempfile::tempdir().unwrap();
        std::fs::DirBuilder::new().mode(0o700).create(folder.path().join("peermon")).unwrap();
        std::fs::write(folder.path().join("peermon/peermon.toml"), settings).unwrap();
        let process = Command::new(&executable)
            .args(["daemon", "-u", "--no-tcp", "-n", "300", "--advertise", "127.0.0.1", "--log", "error"])
            .args(["-p", &PORT.to_string(), "-l", &CLIENT_PORT.to_string()])
            .env("XDG_RUNTIME_DIR", folder.path())
            .env("XDG_CONFIG_HOME", folder.path())
            .env("XDG_STATE_HOME", folder.path())
            .stderr(Stdio::null())
            .spawn()
            .unwrap();
        let daemon = Self { folder, executable, process };
        let deadline = Instant::now() + Duration::from_secs(10);
        while !daemon.socket().exists() {
            assert!(Instant::now() < deadline, "the daemon did not start");
            std::thread::sleep(Duration::from_millis(20));
        }
        daemon
    }

    pub fn socket(&self) -> PathBuf {
        self.folder.path().join(format!("peermon/{CLIENT_PORT}.sock"))
    }

    /// Returns the total and the private (anonymous) resident memory, in MiB.
    pub fn resident(&self) -> [f64; 2] {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.process.id())).unwrap();
        ["VmRSS:", "RssAnon:"].map(|name| {
            let line = status.lines().find_map(|line| line.strip_prefix(name)).unwrap();
            line.trim().trim_end_matches(" kB").parse::<f64>().unwrap() / 1024.0
        })
    }

    pub fn peermon(&self, arguments: &[&str]) {
        self.run(&mut Command::new(&self.executable), arguments);
    }

    /// Counts the instructions that a client executes, or returns `None` without valgrind. The profile is saved in
    /// `target/tmp`.
    pub fn instructions(&self, label: &str, arguments: &[&str]) -> Option<f64> {
        Command::new("valgrind").arg("--version").output().ok()?;
        let file = format!("{}/callgrind.{label}.{}", env!("CARGO_TARGET_TMPDIR"), arguments.concat());
        let mut valgrind = Command::new("valgrind");
        valgrind.args(["-q", "--tool=callgrind", &format!("--callgrind-out-file={file}")]);
        self.run(valgrind.arg(&self.executable), arguments);
        let counts = std::fs::read_to_string(file).unwrap();
        Some(counts.lines().find_map(|line| line.strip_prefix("summary: ")).unwrap().parse().unwrap())
    }

    fn run(&self, command: &mut Command, arguments: &[&str]) {
        let output = command
            .args(arguments)
            .env("PEERMON_SOCKET", self.socket())
            .env("XDG_CONFIG_HOME", self.folder.path())
            .stdout(Stdio::null())
            .output()
            .unwrap();
        assert!(output.status.success(), "{arguments:?}: {output:?}");
    }

    /// Times one uncached request for the host table, in milliseconds.
    pub fn exchange(&self) -> f64 {
        // Wait for the caches to expire (TABLE_AGE_MAX and RENEWED_AFTER in daemon::clients).
        std::thread::sleep(Duration::from_millis(110));
        let start = Instant::now();
        exchange(&self.socket());
        start.elapsed().as_secs_f64() * 1e3
    }

    pub fn wait_for(&self, hosts: usize) {
        let deadline = Instant::now() + Duration::from_secs(30);
        loop {
            let output = Command::new(&self.executable)
                .args(["query", "--count"])
                .env("PEERMON_SOCKET", self.socket())
                .env("XDG_CONFIG_HOME", self.folder.path())
                .output()
                .unwrap();
            let count: usize = String::from_utf8(output.stdout).unwrap().trim().parse().unwrap_or(0);
            if count >= hosts {
                return;
            }
            assert!(Instant::now() < deadline, "{count} of {hosts} hosts");
            std::thread::sleep(Duration::from_millis(100));
        }
    }
}

impl Drop for Daemon {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// Requests the host table and reads the complete reply without decoding it.
fn exchange(socket: &Path) {
    let mut stream = UnixStream::connect(socket).unwrap();
    stream.write_all(&encode_request(&Request::Hosts)).unwrap();
    let mut header = [0; FRAME_HEADER_LEN];
    stream.read_exact(&mut header).unwrap();
    let mut reply = vec![0; reply_len(header).unwrap()];
    stream.read_exact(&mut reply).unwrap();
}

/// Whether synthetic hosts authenticate their records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Words {
    Plain,
    Signed,
}

/// The number of stand-ins that relay the other hosts' records; two of them send each record. Several are needed
/// because a daemon limits the signature checks that one peer can cause.
const VOICES: usize = 8;

/// Adds `hosts` synthetic hosts with loopback addresses to the daemon's table. The first `VOICES` have real sockets and
/// relay the records of the rest.
pub fn fill(hosts: usize, words: Words) {
    let invent = |number| if words == Words::Signed { signed(number) } else { plain(card(number, &[])) };
    let others: Vec<(Card, Report)> = (VOICES..hosts).map(invent).collect();
    let mut voices: [StandIn; VOICES] = std::array::from_fn(StandIn::meet);
    let sessions = voices.each_ref().map(|voice| voice.session.id());
    // The stand-ins send their own records first, so that the daemon applies a member's rate limit to them.
    for (number, voice) in voices.iter_mut().enumerate() {
        voice.tell(&[plain(card(number, &sessions))]);
        voice.answer();
    }
    for (turn, some) in others.chunks(100).enumerate() {
        [turn, turn + 1].into_iter().for_each(|voice| voices[voice % VOICES].tell(some));
        std::thread::sleep(Duration::from_millis(40));
    }
}

const NOW: Timestamp = Timestamp::from_micros(1_000_000_000);

/// A synthetic host with a socket bound to its address.
struct StandIn {
    socket: UdpSocket,
    session: Session,
}

impl StandIn {
    /// Creates stand-in `number` and performs the handshake with the daemon.
    fn meet(number: usize) -> Self {
        let socket = UdpSocket::bind(endpoint(number).socket()).unwrap();
        socket.set_read_timeout(Some(Duration::from_secs(5))).unwrap();
        let own = SessionId::from_entropy(u64::from(std::process::id()) * VOICES as u64 + number as u64);
        let keyring = Keyring::open("default");
        let key_ids = keyring.key_ids();
        let mut session = Session::new(NOW, "default", keyring, NetworkList::default(), DATAGRAM_DEFAULT, own);
        let address: SocketAddr = (Ipv4Addr::LOCALHOST, PORT).into();
        for datagram in session.hello(NOW, address).datagrams {
            socket.send_to(&datagram, address).unwrap();
        }
        let mut met = Self { socket, session };
        let Opened::Welcome { session, .. } = met.hear(|opened| matches!(opened, Opened::Welcome { .. })) else {
            unreachable!("`hear` returns only the requested kind")
        };
        met.session.admit(NOW, peermon::model::Member { id: daemon().id(), address, session, key_ids, key: None });
        met
    }

    /// Receives datagrams until one satisfies `is_wanted`, and returns it.
    fn hear(&mut self, is_wanted: impl Fn(&Opened) -> bool) -> Opened {
        let mut buffer = [0; 2048];
        loop {
            let (length, from) = self.socket.recv_from(&mut buffer).unwrap();
            match self.session.open(NOW, from, &buffer[..length]) {
                Ok(opened) if is_wanted(&opened) => return opened,
                Ok(_) | Err(_) => {}
            }
        }
    }

    /// Waits for the daemon's hello and replies to it.
    fn answer(&mut self) {
        let Opened::Hello { reply } = self.hear(|opened| matches!(opened, Opened::Hello { .. })) else {
            unreachable!("`hear` returns only the requested kind")
        };
        self.socket.send_to(&reply, daemon().socket()).unwrap();
    }

    fn tell(&mut self, hosts: &[(Card, Report)]) {
        let records = hosts.iter().flat_map(records).collect();
        let to = Destination::Member(daemon().id());
        for datagram in self.session.seal(NOW, &to, &Message::Bundle { records }).unwrap().datagrams {
            self.socket.send_to(&datagram, daemon().socket()).unwrap();
        }
    }
}

fn daemon() -> Endpoint {
    Endpoint { address: Ipv4Addr::LOCALHOST.into(), port: PORT, salt: 0 }
}

fn endpoint(number: usize) -> Endpoint {
    let [.., high, low] = (number + 1).to_be_bytes();
    Endpoint { address: Ipv4Addr::new(127, 7, high, low).into(), port: 22_990, salt: 0 }
}

/// Returns the metadata of host `number`. `sessions` holds the session IDs of the stand-ins, which come first.
fn card(number: usize, sessions: &[SessionId]) -> Card {
    let endpoint = endpoint(number);
    let session = sessions.get(number).copied().unwrap_or_else(|| SessionId::from_entropy(number as u64 + 7));
    Card {
        id: endpoint.id(),
        version: Version { incarnation: 1_797_000_000, sequence: 1 },
        name: format!("node-{number:04}.cs.example.edu").parse().unwrap(),
        endpoint,
        more_addresses: Vec::new(),
        session,
        key_ids: Keyring::open("default").key_ids(),
        interval: Age::from_hundredths(30_000),
        collector: false,
        signed: None,
        slow: HostFacts {
            cores: Some(8 << (number % 4)),
            memory_total_mib: Some(65_536),
            uptime_seconds: Some(86_400),
            labels: Vec::new(),
            software: "2.0.0".into(),
            ..HostFacts::default()
        }
        .slow(),
    }
}

fn plain(card: Card) -> (Card, Report) {
    let load = Load { load1_hundredths: Some(37), memory_available_mib: Some(40_000) };
    let version = Version { sequence: 9, ..card.version };
    let report = Report { id: card.id, version, card: 1, quick: load.into(), not_offered: false, link: None };
    (card, report)
}

fn signed(number: usize) -> (Card, Report) {
    let keys = SessionKeys::draw((number as u64).to_be_bytes().repeat(4).try_into().unwrap(), true);
    let (mut card, mut report) = plain(Card { session: keys.session(), ..card(number, &[]) });
    let chain = HashChain::new(&keys, card.version.incarnation, 0);
    let ((base, anchor), (link, next)) = (chain.anchor(), chain.at(report.version.sequence).unwrap());
    card.signed = Some(Box::new(Signed { key: keys.public().unwrap(), base, anchor, signature: [0; 64] }));
    sign_card(&keys, &mut card);
    report.link = Some(ChainLink { link, mac: report_code(&next, &report) });
    (card, report)
}

fn records((card, report): &(Card, Report)) -> [Aged<Record>; 2] {
    let aged = |value| Aged { age: Age::from_hundredths(50), value };
    [aged(Record::Card(Box::new(card.clone()))), aged(Record::Report(report.clone()))]
}
