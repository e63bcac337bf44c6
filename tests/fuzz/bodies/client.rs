//! The client protocol: requests as the daemon decodes them, and replies as a command does.

use peermon::cli::render::host_naming::{NameResolutionContext, host_entries};
use peermon::cli::render::hostfile::{self, HostfileFormat};
use peermon::cli::render::names::HostNamingMode;
use peermon::cli::render::status::KeySetupCommands;
use peermon::cli::render::{ColourStyle, csv, explain, fold, json, names, status, table};
use peermon::cluster::session::RejectReason;
use peermon::facts::FIELDS;
use peermon::model::{Checkup, DaemonStatus, HostView};
use peermon::scheduler::placement::{
    ClassicPolicySortKey, Policy, SelectionCriteria, SlotRequest, SlotsPerHost, assign_slots, fit_slots, rank,
};
use peermon::wire::client::{self, FRAME_HEADER_LEN, HostTable, Reply};
use peermon::wire::limits::{REPLY_LEN_MAX, REQUEST_LEN_MAX};

use super::cbor::check_canonical;
use super::printable::check_one_line;

/// Fuzzes a request body. A decoded request must round-trip without growing.
pub fn request(bytes: &[u8]) -> bool {
    if let Some(Ok(len)) = bytes.first_chunk().map(|header| client::request_len(*header)) {
        assert!((1..=REQUEST_LEN_MAX).contains(&len));
    }
    let request = match client::decode_request(bytes) {
        Ok(request) => request,
        Err(error) => return check_rejection(error),
    };
    check_canonical(bytes);
    let body = check_frame(&client::encode_request(&request), client::request_len);
    assert!(body.len() <= bytes.len());
    assert_eq!(client::decode_request(&body), Ok(request));
    true
}

/// Fuzzes a reply body. A decoded reply must round-trip, and its contents must rank and render in every format.
pub fn reply(bytes: &[u8]) -> bool {
    if let Some(Ok(len)) = bytes.first_chunk().map(|header| client::reply_len(*header)) {
        assert!((1..=REPLY_LEN_MAX).contains(&len));
    }
    let reply = match client::decode_reply(bytes) {
        Ok(reply) => reply,
        Err(error) => return check_rejection(error),
    };
    let body = check_frame(&client::encode_reply(&reply), client::reply_len);
    // A summary can contain NaN, which is unequal to itself.
    if matches!(reply, Reply::HistorySummary(_)) {
        assert_eq!(
            client::decode_reply(&body).map(|copy| client::encode_reply(&copy)),
            Ok(client::encode_reply(&reply))
        );
        return true;
    }
    // Replies that serde decodes have more than one encoding.
    if !matches!(
        reply,
        Reply::Status(_) | Reply::Checkup(_) | Reply::History(_) | Reply::HistoryGaps(_) | Reply::Jobs(_)
    ) {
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
            check_ranking(&table.hosts);
            check_rendering(table);
        }
        Reply::Status(daemon_status) => check_status(daemon_status),
        Reply::Refused(reason) => check_one_line(reason),
        Reply::Placed
        | Reply::PlacedOn(_)
        | Reply::Ack
        | Reply::HistorySummary(_)
        | Reply::HistoryGaps(_)
        | Reply::GpuProcesses(_)
        | Reply::GpuIds(_)
        | Reply::MachineIdentity(_)
        | Reply::Queue(_)
        | Reply::Jobs(_) => {}
        Reply::History(history) => history.events.iter().for_each(|event| check_one_line(&event.reason)),
        Reply::Checkup(checkup) => check_checkup(checkup),
    }
    assert_eq!(client::decode_reply(&body), Ok(reply));
    true
}

/// These names and lines are printed without escaping.
fn check_checkup(checkup: &Checkup) {
    checkup.seeds.iter().for_each(|seed| check_one_line(&seed.machine));
    checkup.peers.iter().for_each(|peer| check_one_line(&peer.name));
    checkup.intervals.iter().for_each(|interval| check_one_line(&interval.example));
}

fn check_rejection(error: client::FrameError) -> bool {
    check_one_line(error);
    false
}

/// Checks the length in the header of `frame` and returns the body.
fn check_frame(
    frame: &[u8],
    parse_len: impl Fn([u8; FRAME_HEADER_LEN]) -> Result<usize, client::FrameError>,
) -> Vec<u8> {
    let (header, body) = frame.split_first_chunk().expect("a frame has a header");
    assert_eq!(parse_len(*header), Ok(body.len()));
    body.to_vec()
}

/// Every policy must rank or exclude every host, whatever its metrics.
fn check_ranking(hosts: &[HostView]) {
    let policies = [
        Policy::Balanced { tie_tolerance: Policy::DEFAULT_CPU_TIE_TOLERANCE },
        Policy::Cpu { tie_tolerance: 0.0 },
        Policy::Memory { tie_tolerance_bytes: Policy::DEFAULT_MEM_TIE_TOLERANCE_BYTES },
        Policy::Random,
        Policy::Classic { key: ClassicPolicySortKey::Both, memory_step_kib: Policy::CLASSIC_MEMORY_STEP_KIB },
    ];
    for policy in policies {
        let ranking = rank(hosts, &SelectionCriteria::unfiltered(policy), 1);
        assert_eq!(ranking.eligible.len() + ranking.excluded.len(), hosts.len());
        let explained = explain::ranking(&ranking, &policy, 1, HostNamingMode::Names);
        explained.lines().for_each(check_one_line);
        for (request, slots) in
            [(SlotRequest::Hosts(3), SlotsPerHost::PerCpu), (SlotRequest::Cpus(40), SlotsPerHost::PerCore)]
        {
            let fitted = fit_slots(&ranking.eligible, request, slots, &[]);
            assert_eq!(fitted.shortfall, assign_slots(&ranking.eligible, request, slots).shortfall);
        }
        let shares = assign_slots(&ranking.eligible, SlotRequest::CpusExactly(40), SlotsPerHost::PerCpu).hosts;
        let chosen: Vec<&HostView> = shares.iter().map(|share| share.host).collect();
        for format in HostfileFormat::ALL {
            let spellings =
                host_entries(&chosen, hosts, format, HostNamingMode::Names, &NameResolutionContext::default());
            let texts: Vec<String> = spellings.into_iter().filter_map(|spelling| spelling.text).collect();
            hostfile::format_hostfile(&shares, &texts, format).lines().for_each(check_one_line);
        }
        for ranked in ranking.eligible {
            assert!(ranked.host.is_available(), "{:?}", ranked.host);
            assert!(!ranked.cost.total().is_nan(), "{:?} of {:?}", ranked.cost, ranked.host);
        }
    }
}

/// Output must have one line per host and nothing that a terminal or a script could misinterpret.
fn check_rendering(host_table: &HostTable) {
    let hosts: Vec<&HostView> = host_table.hosts.iter().collect();
    for text in [table::hosts(&hosts, &FIELDS, ColourStyle::Plain), csv::hosts(&hosts, &FIELDS)] {
        assert_eq!(text.lines().count(), 1 + hosts.len(), "{text}");
        text.lines().for_each(check_one_line);
    }
    let name_list = names::hosts(&hosts, HostNamingMode::Names);
    assert_eq!(name_list.lines().count(), hosts.len());
    check_one_line(fold::fold_host_names(name_list.lines()));
    let object = check_json(&json::hosts(None, host_table.interval_hundredths, &hosts, &FIELDS));
    assert_eq!(object["nodes"].as_array().map(Vec::len), Some(hosts.len()));
}

fn check_status(daemon_status: &DaemonStatus) {
    let key_setup_hint =
        KeySetupCommands { generate_key_command: "keygen".to_owned(), reload_daemon_command: "restart".to_owned() };
    let explain_reject = |name: &str| RejectReason::from_name(name).map(RejectReason::explanation);
    status::status(daemon_status, &key_setup_hint, explain_reject, ColourStyle::Plain).lines().for_each(check_one_line);
    check_json(&json::status(daemon_status));
}

fn check_json(text: &str) -> serde_json::Value {
    let line = text.strip_suffix('\n').expect("a trailing newline");
    check_one_line(line);
    serde_json::from_str(line).expect("valid JSON")
}
