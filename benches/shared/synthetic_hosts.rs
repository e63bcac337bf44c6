//! Runs a real daemon (the release executable) on a loopback address. A few stand-in peers fill its table with the
//! metadata and reports of synthetic hosts, encrypted and authenticated like any peer's.

use std::io::{Read, Write};
use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::os::unix::fs::DirBuilderExt;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use peermon::cluster::auth::{HashChain, SessionKeys, report_mac, sign_metadata};
use peermon::cluster::session::{DATAGRAM_LEN_DEFAULT, DecryptedDatagram, Keyring, Session};
use peermon::facts::{HostFacts, Load};
use peermon::model::{
    Age, Aged, ChainLink, Destination, Endpoint, HostMetadata, Message, NetworkList, OriginProof, Record, Report,
    SessionId, Timestamp, Version,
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
    pub dir: tempfile::TempDir,
    executable: PathBuf,
    process: Child,
}

impl Daemon {
    /// Starts a daemon without a key, with `settings` in its peermon.toml.
    pub fn start(settings: &str) -> Self {
        Self::start_from(binary(), settings)
    }

    /// Uses `executable` for the daemon and its clients.
    pub fn start_from(executable: PathBuf, settings: &str) -> Self {
        let dir = tempfile::tempdir().unwrap();
        std::fs::DirBuilder::new().mode(0o700).create(dir.path().join("peermon")).unwrap();
        let settings = format!("{settings}\n[gossip]\nrequire_key = false\n");
        std::fs::write(dir.path().join("peermon/peermon.toml"), settings).unwrap();
        let process = Command::new(&executable)
            .args(["daemon", "-u", "--no-tcp", "-n", "300", "--advertise", "127.0.0.1", "--log", "error"])
            .args(["-p", &PORT.to_string(), "-l", &CLIENT_PORT.to_string()])
            .env("XDG_RUNTIME_DIR", dir.path())
            .env("XDG_CONFIG_HOME", dir.path())
            .env("XDG_STATE_HOME", dir.path())
            .stderr(Stdio::null())
            .spawn()
            .unwrap();
        let daemon = Self { dir, executable, process };
        let deadline = Instant::now() + Duration::from_secs(10);
        while !daemon.socket().exists() {
            assert!(Instant::now() < deadline, "the daemon did not start");
            std::thread::sleep(Duration::from_millis(20));
        }
        daemon
    }

    pub fn socket(&self) -> PathBuf {
        self.dir.path().join(format!("peermon/{CLIENT_PORT}.sock"))
    }

    /// Returns the total and the private (anonymous) resident memory, in MiB.
    pub fn resident_mib(&self) -> [f64; 2] {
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
    pub fn count_instructions(&self, label: &str, arguments: &[&str]) -> Option<f64> {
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
            .env("XDG_CONFIG_HOME", self.dir.path())
            .stdout(Stdio::null())
            .output()
            .unwrap();
        assert!(output.status.success(), "{arguments:?}: {output:?}");
    }

    /// Times one uncached request for the host table, in milliseconds.
    pub fn time_table_request(&self) -> f64 {
        // Wait for the caches to expire (HOST_TABLE_CACHE_TTL and RENEWED_AFTER in daemon::clients).
        std::thread::sleep(Duration::from_millis(110));
        let start = Instant::now();
        request_table(&self.socket());
        start.elapsed().as_secs_f64() * 1e3
    }

    pub fn wait_for_hosts(&self, hosts: usize) {
        let deadline = Instant::now() + Duration::from_secs(30);
        loop {
            let output = Command::new(&self.executable)
                .args(["query", "--count"])
                .env("PEERMON_SOCKET", self.socket())
                .env("XDG_CONFIG_HOME", self.dir.path())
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
fn request_table(socket: &Path) {
    let mut stream = UnixStream::connect(socket).unwrap();
    stream.write_all(&encode_request(&Request::Hosts)).unwrap();
    let mut header = [0; FRAME_HEADER_LEN];
    stream.read_exact(&mut header).unwrap();
    let mut reply = vec![0; reply_len(header).unwrap()];
    stream.read_exact(&mut reply).unwrap();
}

/// Whether synthetic hosts authenticate their records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecordSigning {
    Plain,
    Signed,
}

/// The number of stand-ins that relay the other hosts' records; two of them send each record. Several are needed
/// because a daemon limits the signature checks that one peer can cause.
const RELAY_PEERS: usize = 8;

/// Adds `hosts` synthetic hosts with loopback addresses to the daemon's table. The first `RELAY_PEERS` have real
/// sockets and relay the records of the rest.
pub fn fill_table(hosts: usize, signing: RecordSigning) {
    let make_host = |number| {
        if signing == RecordSigning::Signed { signed_host(number) } else { unsigned_host(host_metadata(number, &[])) }
    };
    let others: Vec<(HostMetadata, Report)> = (RELAY_PEERS..hosts).map(make_host).collect();
    let mut relays: [FakePeer; RELAY_PEERS] = std::array::from_fn(FakePeer::connect);
    let sessions = relays.each_ref().map(|relay| relay.session.id());
    // The stand-ins send their own records first, so that the daemon applies a member's rate limit to them.
    for (number, relay) in relays.iter_mut().enumerate() {
        relay.send_records(&[unsigned_host(host_metadata(number, &sessions))]);
        relay.answer_hello();
    }
    for (batch_index, batch) in others.chunks(100).enumerate() {
        [batch_index, batch_index + 1].into_iter().for_each(|relay| relays[relay % RELAY_PEERS].send_records(batch));
        std::thread::sleep(Duration::from_millis(40));
    }
}

const NOW: Timestamp = Timestamp::from_micros(1_000_000_000);

/// A synthetic host with a socket bound to its address.
struct FakePeer {
    socket: UdpSocket,
    session: Session,
}

impl FakePeer {
    /// Creates stand-in `number` and performs the handshake with the daemon.
    fn connect(number: usize) -> Self {
        let socket = UdpSocket::bind(endpoint(number).socket()).unwrap();
        socket.set_read_timeout(Some(Duration::from_secs(5))).unwrap();
        let session_id = SessionId::from_entropy(u64::from(std::process::id()) * RELAY_PEERS as u64 + number as u64);
        let keyring = Keyring::for_open_network("default");
        let key_ids = keyring.key_ids();
        let mut session =
            Session::new(NOW, "default", keyring, NetworkList::default(), DATAGRAM_LEN_DEFAULT, session_id);
        let address: SocketAddr = (Ipv4Addr::LOCALHOST, PORT).into();
        for datagram in session.hello(NOW, address).datagrams {
            socket.send_to(&datagram, address).unwrap();
        }
        let mut peer = Self { socket, session };
        let DecryptedDatagram::Welcome { session, .. } =
            peer.receive_matching(|opened| matches!(opened, DecryptedDatagram::Welcome { .. }))
        else {
            unreachable!("`receive_matching` returns only the requested kind")
        };
        peer.session.add_member(
            NOW,
            peermon::model::Member { id: daemon_endpoint().id(), address, session, key_ids, key: None },
        );
        peer
    }

    /// Receives datagrams until one satisfies `predicate`, and returns it.
    fn receive_matching(&mut self, predicate: impl Fn(&DecryptedDatagram) -> bool) -> DecryptedDatagram {
        let mut buffer = [0; 2048];
        loop {
            let (length, from) = self.socket.recv_from(&mut buffer).unwrap();
            match self.session.decrypt_incoming(NOW, from, &buffer[..length]) {
                Ok(opened) if predicate(&opened) => return opened,
                Ok(_) | Err(_) => {}
            }
        }
    }

    /// Waits for the daemon's hello and replies to it.
    fn answer_hello(&mut self) {
        let DecryptedDatagram::Hello { reply } =
            self.receive_matching(|opened| matches!(opened, DecryptedDatagram::Hello { .. }))
        else {
            unreachable!("`receive_matching` returns only the requested kind")
        };
        self.socket.send_to(&reply, daemon_endpoint().socket()).unwrap();
    }

    fn send_records(&mut self, hosts: &[(HostMetadata, Report)]) {
        let records = hosts.iter().flat_map(to_records).collect();
        let to = Destination::Member(daemon_endpoint().id());
        for datagram in self.session.seal(NOW, &to, &Message::Bundle { records }).unwrap().datagrams {
            self.socket.send_to(&datagram, daemon_endpoint().socket()).unwrap();
        }
    }
}

fn daemon_endpoint() -> Endpoint {
    Endpoint { address: Ipv4Addr::LOCALHOST.into(), port: PORT, salt: 0 }
}

fn endpoint(number: usize) -> Endpoint {
    let [.., high, low] = (number + 1).to_be_bytes();
    Endpoint { address: Ipv4Addr::new(127, 7, high, low).into(), port: 22_990, salt: 0 }
}

/// Returns the metadata of host `number`. `sessions` holds the session IDs of the stand-ins, which come first.
fn host_metadata(number: usize, sessions: &[SessionId]) -> HostMetadata {
    let endpoint = endpoint(number);
    let session = sessions.get(number).copied().unwrap_or_else(|| SessionId::from_entropy(number as u64 + 7));
    HostMetadata {
        id: endpoint.id(),
        version: Version { incarnation: 1_797_000_000, sequence: 1 },
        name: format!("node-{number:04}.cs.example.edu").parse().unwrap(),
        endpoint,
        more_addresses: Vec::new(),
        session,
        key_ids: Keyring::for_open_network("default").key_ids(),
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
        .encode_metadata(),
    }
}

fn unsigned_host(metadata: HostMetadata) -> (HostMetadata, Report) {
    let load = Load { load1_hundredths: Some(37), memory_available_mib: Some(40_000) };
    let version = Version { sequence: 9, ..metadata.version };
    let report = Report { id: metadata.id, version, card: 1, quick: load.into(), not_offered: false, link: None };
    (metadata, report)
}

fn signed_host(number: usize) -> (HostMetadata, Report) {
    let keys = SessionKeys::generate((number as u64).to_be_bytes().repeat(4).try_into().unwrap(), true);
    let (mut metadata, mut report) =
        unsigned_host(HostMetadata { session: keys.session(), ..host_metadata(number, &[]) });
    let chain = HashChain::new(&keys, metadata.version.incarnation, 0);
    let ((base, anchor), (link, next_link)) =
        (chain.anchor_sequence_and_hash(), chain.hashes_for_sequence(report.version.sequence).unwrap());
    metadata.signed = Some(Box::new(OriginProof { key: keys.public_key().unwrap(), base, anchor, signature: [0; 64] }));
    sign_metadata(&keys, &mut metadata);
    report.link = Some(ChainLink { link, mac: report_mac(&next_link, &report) });
    (metadata, report)
}

fn to_records((metadata, report): &(HostMetadata, Report)) -> [Aged<Record>; 2] {
    let aged = |value| Aged { age: Age::from_hundredths(50), value };
    [aged(Record::Card(Box::new(metadata.clone()))), aged(Record::Report(report.clone()))]
}
