//! Measures the cost of encryption: `cargo bench --bench encryption`. To measure it without AES instructions,
//! set `RUSTFLAGS='--cfg aes_backend="soft" --cfg polyval_backend="soft"'` and add `--target-dir target/soft`.
#![allow(clippy::unwrap_used, clippy::disallowed_methods, clippy::disallowed_macros, reason = "a benchmark")]

use std::hint::black_box;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::{Duration, Instant};

use peermon::cluster::auth::SessionKeys;
use peermon::cluster::session::{DATAGRAM_LEN_DEFAULT, DecryptedDatagram, Keyring, RejectReason, Session};
use peermon::facts::Load;
use peermon::model::{
    Age, Aged, Destination, Member, Message, NetworkList, NodeId, Record, Report, SessionId, Timestamp, Version,
};
use peermon::wire::datagram;
use peermon::wire::limits::{ENCRYPTION_OVERHEAD, HOSTS_MAX};

/// Datagrams per batch, enough to make the cost of reading the clock negligible.
const BATCH: u32 = 1_000;

/// The number of batches whose median is reported.
const BATCHES: usize = 21;

/// The virtual time between datagrams, long enough to stay within the rate limits.
const TIME_STEP: Duration = Duration::from_millis(4);

fn main() {
    let (mut sender, mut receiver) = (new_session(1), new_session(2));
    let (receiver_member, sender_member) = (to_member(2, &receiver), to_member(1, &sender));
    let mut now = Timestamp::ZERO;
    sender.add_member(now, receiver_member.clone());
    receiver.add_member(now, sender_member.clone());
    // Until a peer has answered a hello, the rate limit for unknown senders applies to it.
    let hello = receiver.hello(now, sender_member.address).datagrams.remove(0);
    let Ok(DecryptedDatagram::Hello { reply }) = sender.decrypt_incoming(now, receiver_member.address, &hello) else {
        panic!("the hello was rejected")
    };
    receiver.decrypt_incoming(now, sender_member.address, &reply).unwrap();
    let bundle = full_bundle();
    let destination = Destination::Member(receiver_member.id);
    let datagram = seal(&mut sender, now, &destination, &bundle);
    println!("{:<58} {:>6} {:>9}", "", "bytes", "time");

    let print_row = |label: &str, bytes: usize, time: Duration| println!("{label:<58} {bytes:>6} {time:>9.2?}");
    let plaintext = datagram::encode(&bundle, DATAGRAM_LEN_DEFAULT - ENCRYPTION_OVERHEAD).remove(0);
    let encode = median_time(|| {
        drop(black_box(datagram::encode(black_box(&bundle), DATAGRAM_LEN_DEFAULT - ENCRYPTION_OVERHEAD)))
    });
    let decode = median_time(|| drop(black_box(datagram::decode(black_box(&plaintext)))));
    let seal_time = median_time(|| drop(black_box(seal(&mut sender, now, &destination, &bundle))));
    print_row("encode a full bundle", plaintext.len(), encode);
    print_row("encode and encrypt it", datagram.len(), seal_time);
    print_row("  of which encryption", datagram.len(), seal_time.saturating_sub(encode));
    let open_time = {
        let (sender, receiver, now) = (&mut sender, &mut receiver, &mut now);
        let make_batch =
            || (0..BATCH).map(|_| seal(sender, Timestamp::ZERO, &destination, &bundle)).collect::<Vec<_>>();
        median_time_with_inputs(make_batch, |datagram| {
            *now = now.after(TIME_STEP);
            receiver.decrypt_incoming(*now, sender_member.address, &datagram).unwrap();
        })
    };
    print_row("decode a full bundle", plaintext.len(), decode);
    print_row("decrypt and decode it", datagram.len(), open_time);
    print_row("  of which decryption", datagram.len(), open_time.saturating_sub(decode));

    let mut time_rejection = |label: &str, datagram: &[u8], reason: RejectReason| {
        let time = median_time(|| {
            assert_eq!(receiver.decrypt_incoming(now, sender_member.address, black_box(datagram)), Err(reason))
        });
        print_row(&format!("reject {label}"), datagram.len(), time);
    };
    time_rejection("another protocol", b"GET / HTTP/1.1\r\n\r\n", RejectReason::NotPeermon);
    time_rejection("a replay", &datagram, RejectReason::Replay);
    let mut damaged = seal(&mut sender, now, &destination, &bundle);
    damaged[100] ^= 1;
    time_rejection("a corrupt datagram", &damaged, RejectReason::DecryptionFailed);

    let hello = median_time(|| drop(black_box(sender.hello(now, receiver_member.address))));
    print_row("create a hello", sender.hello(now, receiver_member.address).datagrams[0].len(), hello);
    measure_memory();
}

/// Measures the resident memory of a session that has received a datagram from the maximum number of members.
fn measure_memory() {
    let before = resident_kib();
    let mut host = new_session(1);
    let local_member = to_member(1, &host);
    let mut peer = self::new_session(2);
    peer.add_member(Timestamp::ZERO, local_member.clone());
    let members = u32::try_from(HOSTS_MAX).unwrap();
    for number in 2..2 + members {
        peer.start_session(Timestamp::ZERO, SessionId::from_entropy(u64::from(number)));
        host.add_member(Timestamp::ZERO, to_member(number, &peer));
        let datagram = seal(&mut peer, Timestamp::ZERO, &Destination::Member(local_member.id), &Message::Heartbeat);
        assert!(host.decrypt_incoming(Timestamp::ZERO, address(number), &datagram).is_ok());
    }
    let kib = resident_kib().saturating_sub(before);
    println!("memory of {members} members: {:.1} MiB, {} bytes each", kib as f64 / 1024.0, kib * 1024 / HOSTS_MAX);
    drop(host);
}

fn resident_kib() -> usize {
    let statm = std::fs::read_to_string("/proc/self/statm").unwrap();
    statm.split(' ').nth(1).unwrap().parse::<usize>().unwrap() * 4
}

/// A session with pairwise keys, as daemons use by default.
fn new_session(number: u8) -> Session {
    let keys = SessionKeys::generate([number; 32], true);
    Session::new(
        Timestamp::ZERO,
        "lab",
        Keyring::for_open_network("lab"),
        NetworkList::default(),
        DATAGRAM_LEN_DEFAULT,
        keys,
    )
}

fn address(number: u32) -> SocketAddr {
    (Ipv4Addr::from(0x0a00_0000 + number), 1288).into()
}

fn to_member(number: u32, session: &Session) -> Member {
    let address = address(number);
    let id = NodeId::derive(address.ip(), address.port(), 0);
    Member {
        id,
        address,
        session: session.id(),
        key_ids: Keyring::for_open_network("lab").key_ids(),
        key: session.public_key(),
    }
}

fn seal(session: &mut Session, now: Timestamp, to: &Destination, message: &Message) -> Vec<u8> {
    let mut datagrams = session.seal(now, to, message).unwrap().datagrams;
    assert_eq!(datagrams.len(), 1);
    datagrams.remove(0)
}

/// Returns a bundle with as many reports as fit in one datagram.
fn full_bundle() -> Message {
    let report = |number: u32| {
        let id = NodeId::derive(address(number).ip(), 1288, 0);
        let version = Version { incarnation: 1_790_000_000, sequence: 4_000 + number };
        let load = Load { load1_hundredths: Some(number * 7), memory_available_mib: Some(60_000) };
        let report = Report { id, version, card: 3, quick: load.into(), not_offered: false, link: None };
        Aged { age: Age::from_hundredths(300 + number), value: Record::Report(report) }
    };
    let bundle = |count: u32| Message::Bundle { records: (0..count).map(report).collect() };
    let fits = |count: &u32| datagram::encode(&bundle(*count), DATAGRAM_LEN_DEFAULT - ENCRYPTION_OVERHEAD).len() == 1;
    bundle((1..200).take_while(fits).last().unwrap())
}

/// Returns the time per call of `work` in the median batch.
fn median_time(mut work: impl FnMut()) -> Duration {
    median_time_with_inputs(|| vec![(); BATCH as usize], |()| work())
}

/// Like [`median_time`], but `work` consumes inputs that `prepare` creates outside the timed section.
fn median_time_with_inputs<T>(mut prepare: impl FnMut() -> Vec<T>, mut work: impl FnMut(T)) -> Duration {
    let mut times: Vec<Duration> = (0..BATCHES)
        .map(|_| {
            let batch = prepare();
            let start = Instant::now();
            batch.into_iter().for_each(&mut work);
            start.elapsed() / BATCH
        })
        .collect();
    times.sort();
    times[BATCHES / 2]
}
