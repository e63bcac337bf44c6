//! Facts 52 and 53, the CPU and the summary of placements, and the flag of an overheating GPU in fact 29.

use std::fs;
use std::path::Path;

use peermon::facts::{HostFacts, PlacementSummary};
use peermon::model::NodeId;
use peermon::wire::client::{Reply, decode_reply};

use crate::activity_facts::print;
use crate::fixture::{self, from_hex, to_hex};
use crate::support::wait::{ensure, eventually};
use crate::{frames, host};

const SUMMARY_FACT: u32 = 53;

/// More than the list of placements in fact 27 can hold.
const SLOTS: u16 = 20;

fn read_table(release: &Path) -> Vec<u8> {
    from_hex(&fixture::read(&release.join("placement-table.hex")))
}

/// The id and the summary of the only host in `table`.
fn summary_in(table: &[u8]) -> Option<(NodeId, PlacementSummary)> {
    let Ok(Reply::Hosts(table)) = decode_reply(&table[4..]) else { return None };
    let mut facts = HostFacts::default();
    facts.report_facts.put(SUMMARY_FACT, table.hosts[0].further.get(SUMMARY_FACT)?);
    Some((table.own, PlacementSummary::from_report(&facts.encode_report())?))
}

#[test]
fn released_hardware_prints_same_values() {
    for release in fixture::compatible_releases() {
        let new = print(read_table(&release));
        let old = fixture::read(&release.join("placement.json"));
        assert!(fixture::json_extends(&new, &old), "{old} became {new}");
    }
}

#[test]
fn released_summary_matches_its_host() {
    for release in fixture::compatible_releases() {
        let (id, summary) = summary_in(&read_table(&release)).unwrap();

        assert_eq!(summary.jobs_on(id), Some(SLOTS));
        assert_eq!(summary.jobs_on(NodeId::from_bytes([1; 6])), None);
    }
}

pub fn record(directory: &Path) {
    let mut host = host::stopped();
    host.write("proc/cpuinfo", "processor : 0\nmodel name : Example CPU\n\n".repeat(SLOTS.into()));
    host.write("proc/sysfs/devices/system/cpu/online", format!("0-{}\n", SLOTS - 1));
    host.write("proc/sysfs/devices/system/cpu/cpu0/cpufreq/cpuinfo_max_freq", "4200000\n");
    host.write("proc/nvml", "gpu NVIDIA_A100 40960 20000 100 1 0\nheat 95 90 64\n");
    host.start("node1");
    host.wait_for("query --json", "overheating");
    host.wait_for("query --output csv --fields cpu_model,cpu_max_mhz", "Example CPU,4200");

    host.stdout(&format!("mpigen -s {SLOTS} hosts"));
    let table = eventually(|| {
        let table = frames::send(&host.socket(), frames::HOSTS_REQUEST);
        ensure(summary_in(&table).is_some(), "no summary of placements")?;
        Ok(table)
    });

    fixture::write_lines(&directory.join("placement-table.hex"), [to_hex(&table)]);
    fs::write(directory.join("placement.json"), print(table)).unwrap();
}
