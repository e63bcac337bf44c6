//! The client protocol, seen from the daemon (requests) and from a command (replies).

use peermon::cli::render::host_naming::{Surroundings, spell};
use peermon::cli::render::hostfile::{self, HostfileFormat};
use peermon::cli::render::names::Naming;
use peermon::cli::render::status::HowToClose;
use peermon::cli::render::{Style, csv, explain, fold, json, names, status, table};
use peermon::cluster::session::Reject;
use peermon::facts::FIELDS;
use peermon::model::{Checkup, DaemonStatus, HostView};
use peermon::scheduler::placement::{ClassicKey, Criteria, Policy, Slots, Wanted, rank, share};
use peermon::wire::client::{self, FRAME_HEADER_LEN, HostTable, Reply};
use peermon::wire::limits::{REPLY_MAX, REQUEST_MAX};

use super::cbor::check_canonical;
use super::printable::check_one_line;

/// The body of a request. What is decoded is encoded to no more bytes, and decoded to the same again.
pub fn request(bytes: &[u8]) -> bool {
    if let Some(Ok(len)) = bytes.first_chunk().map(|header| client::request_len(*header)) {
        assert!((1..=REQUEST_MAX).contains(&len));
    }
    let request = match client::decode_request(bytes) {
        Ok(request) => request,
        Err(error) => return refused(error),
    };
    check_canonical(bytes);
    let body = check_frame(&client::encode_request(&request), client::request_len);
    assert!(body.len() <= bytes.len());
    assert_eq!(client::decode_request(&body), Ok(request));
    true
}

/// The body of a reply. The same; and what is in it can be ranked, and shown in every form.
pub fn reply(bytes: &[u8]) -> bool {
    if let Some(Ok(len)) = bytes.first_chunk().map(|header| client::reply_len(*header)) {
        assert!((1..=REPLY_MAX).contains(&len));
    }
    let reply = match client::decode_reply(bytes) {
        Ok(reply) => reply,
        Err(error) => return refused(error),
    };
    let body = check_frame(&client::encode_reply(&reply), client::reply_len);
    // What serde reads has many forms.
    if !matches!(reply, Reply::Status(_) | Reply::Checkup(_) | Reply::Past(_)) {
        check_canonical(bytes);
        // A first-release table (an array of 7) gains one field, and two in each row, when it is re-encoded.
        let growth = match &reply {
            Reply::Hosts(table) if bytes[0] == 0x87 => 1 + 2 * table.hosts.len(),
            _ => 0,
        };
        assert!(body.len() <= bytes.len() + growth);
    }
    match &reply {
        Reply::Hosts(table) => {
            check_ranked(&table.hosts);
            check_shown(table);
        }
        Reply::Status(daemon) => check_status(daemon),
        Reply::Refused(why) => check_one_line(why),
        Reply::Placed | Reply::Told | Reply::Claimed(_) | Reply::Held(_) => {}
        Reply::Past(past) => past.events.iter().for_each(|event| check_one_line(&event.reason)),
        Reply::Checkup(checkup) => check_checkup(checkup),
    }
    assert_eq!(client::decode_reply(&body), Ok(reply));
    true
}

/// Names and lines are shown as they come.
fn check_checkup(checkup: &Checkup) {
    checkup.seeds.iter().for_each(|seed| check_one_line(&seed.machine));
    checkup.peers.iter().for_each(|peer| check_one_line(&peer.name));
    checkup.intervals.iter().for_each(|interval| check_one_line(&interval.example));
}

fn refused(error: client::FrameError) -> bool {
    check_one_line(error);
    false
}

/// The body of `frame`, whose header says its length.
fn check_frame(frame: &[u8], len: impl Fn([u8; FRAME_HEADER_LEN]) -> Result<usize, client::FrameError>) -> Vec<u8> {
    let (header, body) = frame.split_first_chunk().expect("a frame has a header");
    assert_eq!(len(*header), Ok(body.len()));
    body.to_vec()
}

/// Every policy puts every host in its place, whatever its figures.
fn check_ranked(hosts: &[HostView]) {
    let policies = [
        Policy::Balanced { delta: Policy::CPU_DELTA },
        Policy::Cpu { delta: 0.0 },
        Policy::Memory { delta_bytes: Policy::MEM_DELTA_BYTES },
        Policy::Random,
        Policy::Classic { key: ClassicKey::Both, memory_step_kib: Policy::CLASSIC_MEMORY_STEP_KIB },
    ];
    for policy in policies {
        let ranking = rank(hosts, &Criteria::all(policy), 1);
        assert_eq!(ranking.eligible.len() + ranking.left_out.len(), hosts.len());
        let explained = explain::ranking(&ranking, &policy, 1, Naming::Names, Style::Plain);
        explained.lines().for_each(check_one_line);
        let shares = share(&ranking.eligible, Wanted::CpusExactly(40), Slots::PerCpu).shares;
        let chosen: Vec<&HostView> = shares.iter().map(|share| share.host).collect();
        for format in HostfileFormat::ALL {
            let spellings = spell(&chosen, hosts, format, Naming::Names, &Surroundings::default());
            let texts: Vec<String> = spellings.into_iter().filter_map(|spelling| spelling.text).collect();
            hostfile::lines(&shares, &texts, format).lines().for_each(check_one_line);
        }
        for ranked in ranking.eligible {
            assert!(ranked.host.is_offered(), "{:?}", ranked.host);
            assert!(!ranked.cost.total().is_nan(), "{:?} of {:?}", ranked.cost, ranked.host);
        }
    }
}

/// A line for each host, and nothing in it that a terminal or a script could mistake.
fn check_shown(shown: &HostTable) {
    let hosts: Vec<&HostView> = shown.hosts.iter().collect();
    for text in [table::hosts(&hosts, &FIELDS, Style::Plain), csv::hosts(&hosts, &FIELDS)] {
        assert_eq!(text.lines().count(), 1 + hosts.len(), "{text}");
        text.lines().for_each(check_one_line);
    }
    let listed = names::hosts(&hosts, Naming::Names);
    assert_eq!(listed.lines().count(), hosts.len());
    check_one_line(fold::fold(listed.lines()));
    let object = check_json(&json::hosts(None, shown.interval_hundredths, &hosts, &FIELDS));
    assert_eq!(object["nodes"].as_array().map(Vec::len), Some(hosts.len()));
}

fn check_status(daemon: &DaemonStatus) {
    let how_to_close = HowToClose { make_key: "keygen".to_owned(), read_key: "restart".to_owned() };
    let about = |name: &str| Reject::named(name).map(Reject::explain);
    status::status(daemon, &how_to_close, about, Style::Plain).lines().for_each(check_one_line);
    check_json(&json::status(daemon));
}

fn check_json(text: &str) -> serde_json::Value {
    let line = text.strip_suffix('\n').expect("the end of a line");
    check_one_line(line);
    serde_json::from_str(line).expect("an object")
}
