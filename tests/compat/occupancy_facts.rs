//! Facts 54 to 56: the fullest disk, the logins of a shared account, and the run queue's peak.

use std::fs;
use std::path::Path;

use peermon::facts::{UserPresence, recent_load};
use peermon::model::HostView;
use peermon::wire::client::{Reply, decode_reply};

use crate::activity_facts::print;
use crate::fixture::{self, from_hex, to_hex};
use crate::support::wait::{ensure, eventually};
use crate::{frames, host};

const LOGINS: u32 = 6;

fn only_host(table: &[u8]) -> HostView {
    let Ok(Reply::Hosts(mut table)) = decode_reply(&table[4..]) else { panic!("not a host table") };
    table.hosts.remove(0)
}

#[test]
fn released_occupancy_keeps_its_meaning() {
    for release in fixture::compatible_releases() {
        let table = from_hex(&fixture::read(&release.join("occupancy-table.hex")));
        let host = only_host(&table);
        assert_eq!(UserPresence::people(&host), Some(LOGINS));
        assert_eq!(recent_load::still_running(&host), Some(0));
        assert!(recent_load::from_host(&host) > Some(0));

        let new = print(table);
        let old = fixture::read(&release.join("occupancy.json"));
        assert!(fixture::json_extends(&new, &old), "{old} became {new}");
    }
}

pub fn record(directory: &Path) {
    let mut host = host::stopped();
    for session in 1..=LOGINS {
        host.write(&format!("proc/run/systemd/sessions/{session}"), "UID=1000\nUSER=student\nREMOTE=1\nTTY=pts/0\n");
    }
    host.write("proc/self/mountinfo", "1 0 8:1 / / rw - ext4 /dev/sda1 rw\n");
    host.write("proc/loadavg", "8.00 8.00 8.00 9/100 4242\n");
    host.start("node1");
    host.wait_for("query --output csv --fields recent_load", "8");

    host.write("proc/loadavg", "8.00 8.00 8.00 1/100 4242\n");
    let table = eventually(|| {
        let table = frames::send(&host.socket(), frames::HOSTS_REQUEST);
        let facts = only_host(&table).further;
        ensure((54..=56).all(|number| facts.get(number).is_some()), format_args!("{facts:?}"))?;
        Ok(table)
    });

    fixture::write_lines(&directory.join("occupancy-table.hex"), [to_hex(&table)]);
    fs::write(directory.join("occupancy.json"), print(table)).unwrap();
}
