//! Replies of e0050a6. The fixtures are that release's golden files. The current golden files encode the same sample
//! values, plus the fields added since.

use std::path::Path;

use peermon::client::HostTable;
use peermon::model::{Checkup, ConfiguredProperties, DaemonStatus, HostView, OptionalFacts};
use peermon::wire::client::{Reply, decode_reply};

use crate::fixture;

fn body(directory: &Path, name: &str) -> Vec<u8> {
    fixture::from_hex(&fixture::read(&directory.join(format!("reply-{name}.hex")))).split_off(4)
}

fn without_later_fields(reply: Reply) -> Reply {
    match reply {
        Reply::Hosts(table) => {
            let strip = |host| HostView { not_offered: false, further: OptionalFacts::default(), ..host };
            Reply::Hosts(HostTable {
                hosts: table.hosts.into_iter().map(strip).collect(),
                hanging: Vec::new(),
                ..table
            })
        }
        Reply::Status(status) => Reply::Status(Box::new(DaemonStatus {
            core_moved_hundredths: 0,
            hanging: Vec::new(),
            log_lines_dropped: 0,
            silent_family: None,
            ..*status
        })),
        Reply::Checkup(checkup) => {
            Reply::Checkup(Box::new(Checkup { given: ConfiguredProperties::default(), ..*checkup }))
        }
        other => panic!("unexpected {other:?}"),
    }
}

#[test]
fn first_release_replies_decode() {
    let current = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data/wire/v1");
    for name in ["hosts", "status", "checkup"] {
        let old = body(&fixture::directory("e0050a6"), name);
        assert_eq!(decode_reply(&old), Ok(without_later_fields(decode_reply(&body(&current, name)).unwrap())));
        for length in 0..old.len() {
            assert!(decode_reply(&old[..length]).is_err(), "{name} truncated to {length} bytes");
        }
    }
}
