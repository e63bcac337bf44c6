//! Checks the examples in docs/internals/protocol.md against the golden files, and its limits against `wire::limits`.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use peermon::wire::limits;

use crate::protocols::wire_golden;

/// The examples that the author of a client or a daemon needs.
const REQUIRED_EXAMPLES: &[&str] = &[
    "request-hosts",
    "request-status",
    "request-place",
    "request-checkup",
    "reply-checkup",
    "reply-refused",
    "reply-hosts",
    "reply-status",
    "reply-placed",
    "sealed-hello",
    "sealed-data",
    "handover",
    "bundle-newer",
    "found",
];

/// Pairs each constant's name with its value.
macro_rules! limits {
    ($($name:ident)*) => { [$((stringify!($name), limits::$name as u64)),*] };
}

#[test]
fn documented_examples_match_golden_files() {
    let examples = documented_examples();
    for name in REQUIRED_EXAMPLES {
        assert!(examples.contains_key(*name), "no example {name}");
    }
    for (name, bytes) in examples {
        let file = wire_golden::golden_path(&name);
        let golden = fs::read_to_string(&file).unwrap_or_else(|error| panic!("{}: {error}", file.display()));
        assert_eq!(hex(&bytes), hex(&wire_golden::decode_hex(&golden)), "{name}");
    }
}

#[test]
fn every_limit_is_documented_with_its_value() {
    let values = limits!(
        DATAGRAM_LEN_DEFAULT DATAGRAM_LEN_MIN DATAGRAM_LEN_MAX ENCRYPTION_OVERHEAD PLAINTEXT_LEN_MIN PLAINTEXT_LEN_MAX REPORT_LEN_MAX METADATA_LEN_MAX ANNOUNCEMENT_LEN_MAX
        METADATA_GROWTH_BYTES_MAX NESTING_MAX KEY_IDS_MAX SOFTWARE_VERSION_LEN_MAX CORES_MAX INTERVAL_MIN_HUNDREDTHS INTERVAL_MAX_HUNDREDTHS GROUP_BITS_MAX PORT_MAX
        CLIENT_PROTOCOL_VERSION REQUEST_LEN_MAX PLACEMENTS_MAX HOSTS_MAX OPTIONAL_FACTS_MAX REPLY_LEN_MAX
        BLOCKED_OPERATIONS_MAX BLOCKED_DESCRIPTION_LEN_MAX REFUSAL_REASON_LEN_MAX
    );
    let source = read_project_file("src/model/cbor/limits.rs");
    let names: Vec<&str> = source
        .lines()
        .filter_map(|line| line.strip_prefix("pub const ")?.split_once(':').map(|(name, _)| name))
        .collect();
    assert_eq!(values.map(|(name, _)| name).to_vec(), names, "this test must list every constant");
    let page = read_project_file("docs/internals/protocol.md");
    for (name, value) in values {
        let row = page.lines().find_map(|line| line.strip_prefix(&format!("| `{name}` | "))).unwrap_or_default();
        let documented = row.split('|').next().unwrap_or_default().trim().replace(',', "");
        assert_eq!(documented, value.to_string(), "{name}");
    }
}

#[test]
fn protocol_and_gossip_agree_on_maximum_host_count() {
    assert_eq!(limits::HOSTS_MAX, peermon::cluster::gossip::HOSTS_MAX);
}

/// Returns the bytes of each fenced block ```` ```hex NAME ````. A `#` starts a comment.
fn documented_examples() -> BTreeMap<String, Vec<u8>> {
    let page = read_project_file("docs/internals/protocol.md");
    let mut examples = BTreeMap::new();
    let mut current_block: Option<(String, String)> = None;
    for line in page.lines() {
        match (&mut current_block, line.strip_prefix("```hex ")) {
            (None, Some(name)) => current_block = Some((name.trim().to_owned(), String::new())),
            (Some((name, digits)), None) if line.starts_with("```") => {
                examples.insert(std::mem::take(name), wire_golden::decode_hex(digits));
                current_block = None;
            }
            (Some((_, digits)), None) => digits.push_str(line.split('#').next().unwrap_or_default()),
            (None, None) => {}
            (Some((name, _)), Some(_)) => panic!("block {name} is not closed"),
        }
    }
    examples
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

fn read_project_file(file: &str) -> String {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(file);
    fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}
