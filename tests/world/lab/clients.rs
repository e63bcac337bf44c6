//! Clients that are numerous, slow or silent, or that speak another protocol.

use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::os::unix::net::UnixStream;
use std::thread;
use std::time::{Duration, Instant};

use nix::sys::resource::{Resource, getrlimit, setrlimit};
use peermon::wire::client::{Reply, Request, decode_reply, encode_request};

use super::harness::{Host, Lab};
use super::{in_exclusive_lab, in_lab};

const SECOND: Duration = Duration::from_secs(1);

/// The longest that a query may take alongside a thousand other clients: ten times the target.
const MAX_QUERY_TIME: Duration = SECOND;

/// How many connections this process can open, up to a thousand.
fn connection_limit() -> usize {
    let (soft, hard) = getrlimit(Resource::RLIMIT_NOFILE).unwrap();
    if soft < 2_000 {
        let _ = setrlimit(Resource::RLIMIT_NOFILE, hard.min(2_000), hard);
    }
    let (soft, _) = getrlimit(Resource::RLIMIT_NOFILE).unwrap();
    // Other tests run in this process too.
    if soft >= 1_500 { 1_000 } else { (soft / 2).try_into().unwrap() }
}

#[test]
fn slow_clients_block_neither_queries_nor_gossip() {
    in_exclusive_lab(|| {
        let lab = Lab::converged(3, 1);
        let client_count = connection_limit();
        assert!(client_count >= 400, "only {client_count} connections are allowed");
        let request = encode_request(&Request::Hosts);
        let mut clients = Vec::new();
        let start = Instant::now();
        for number in 0..client_count {
            let mut client = UnixStream::connect(lab[0].socket()).unwrap();
            // Idle, half a header, half a body, or a full request whose reply is never read.
            let payload = match number % 4 {
                0 => &[],
                1 => &request[..2],
                2 => &request[..request.len() - 1],
                _ => &request[..],
            };
            client.write_all(payload).unwrap();
            clients.push(client);
        }
        eprintln!("{client_count} clients connected within {:.2?}", start.elapsed());
        // Longer than the two seconds that a client has to complete its request.
        let mut slowest = Duration::ZERO;
        while start.elapsed() < SECOND * 4 {
            let query_start = Instant::now();
            assert_eq!(lab[0].table().unwrap().hosts.len(), 3);
            slowest = slowest.max(query_start.elapsed());
            for host in &lab.hosts()[1..] {
                let view = host.view_of("host-1").unwrap();
                assert_eq!(view.state.as_str(), "fresh", "to {}, aged {} hundredths", host.name, view.age_hundredths);
            }
            thread::sleep(Duration::from_millis(20));
        }
        let query_start = Instant::now();
        assert!(lab[0].run(&["query"]).status.success());
        eprintln!("slowest query: {slowest:.2?}, a process: {:.2?}", query_start.elapsed());
        assert!(slowest < MAX_QUERY_TIME, "{slowest:.2?}");
        drop(clients);
        lab.all_see_available(&[0, 1, 2]).unwrap();
    });
}

/// Sends bytes over the Unix socket and TCP, and returns all that the daemon sends before it closes.
fn raw_exchange(host: &Host, payload: &[u8]) -> Vec<u8> {
    let mut tcp_reply = Vec::new();
    let mut unix = UnixStream::connect(host.socket()).unwrap();
    let mut tcp = host.network.within(|| TcpStream::connect("127.0.0.1:1981")).unwrap();
    unix.set_read_timeout(Some(SECOND * 6)).unwrap();
    tcp.set_read_timeout(Some(SECOND * 6)).unwrap();
    // Writing a long request fails if the daemon closes early.
    let _ = (unix.write_all(payload), tcp.write_all(payload));
    let mut unix_reply = Vec::new();
    let _ = unix.read_to_end(&mut unix_reply);
    let _ = tcp.read_to_end(&mut tcp_reply);
    assert_eq!(unix_reply, tcp_reply, "to {:?}…", &payload[..payload.len().min(20)]);
    tcp_reply
}

#[test]
fn invalid_requests_are_refused_without_resource_leaks() {
    in_lab(|| {
        let mut lab = Lab::converged(3, 1);
        let oversized_frame = |length: u32| [&length.to_be_bytes()[..], &vec![0x80; 100_000][..]].concat();
        let status = encode_request(&Request::Status);
        let mut trailing = status.clone();
        trailing.push(0);
        let wrong_protocol = "not the peermon client protocol";
        let invalid_requests: &[(&[u8], &str)] = &[
            (b"GET / HTTP/1.1\r\nHost: 127.0.0.1:1981\r\n\r\n", wrong_protocol),
            (b"\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03", wrong_protocol),
            (b"\0\0\0\0", wrong_protocol),
            (&oversized_frame(100_000), wrong_protocol),
            (&oversized_frame(4_097), wrong_protocol),
            (&oversized_frame(u32::MAX), wrong_protocol),
            (&[0x9f; 4_000], wrong_protocol),
            (b"\0\0\0\x04\xff\xff\xff\xff", "malformed frame"),
            (&trailing, "malformed frame"),
            (b"\0\0\0\x04\x82\x01\x18\xff", "unknown frame type 255 from a newer version"),
            (b"\0\0\0\x03\x82\x02\x00", "unsupported client protocol version 2 (expected 1)"),
        ];
        for (payload, expected_reason) in invalid_requests {
            let reply = raw_exchange(&lab[0], payload);
            match decode_reply(&reply[4..]) {
                Ok(Reply::Refused(reason)) => assert_eq!(reason, *expected_reason),
                other => panic!("{other:?}"),
            }
        }
        // An incomplete request times out.
        assert_eq!(raw_exchange(&lab[0], &status[..3]), b"");
        let pid = lab[0].daemon().pid();
        let proc_status = fs::read_to_string(format!("/proc/{pid}/status")).unwrap();
        let resident = proc_status.lines().find_map(|line| line.strip_prefix("VmRSS:")).unwrap();
        let kib: u64 = resident.trim().trim_end_matches(" kB").parse().unwrap();
        assert!(kib < 65_536, "{kib} KiB resident");
        let open_files = fs::read_dir(format!("/proc/{pid}/fd")).unwrap().count();
        assert!(open_files < 40, "{open_files} files are open");
        lab.all_see_available(&[0, 1, 2]).unwrap();
    });
}
