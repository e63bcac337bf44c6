//! The GPUs that a DeepSpeed host file and its `--include` value select.

use std::fs;

use peermon::cli::render::deepspeed::GpuSelection;
use peermon::facts::{Gpu, GpuUnusableReason, GpuVendor, Gpus, HostFacts};
use peermon::model::HostView;

use crate::command::{check_failure, run_against};
use crate::fake_daemon::FakeDaemon;
use crate::rows::host_with_load;
use crate::support::scratch::executable_tempdir;

/// One character per GPU: `.` a free T4, `#` a busy one, `x` a failed one, `A` a free A100, `M` a free AMD card.
fn host(address: &str, gpus: &str) -> HostView {
    let gpu = |kind| Gpu {
        model: if kind == 'A' { "A100" } else { "T4" }.to_owned(),
        vendor: if kind == 'M' { GpuVendor::Amd } else { GpuVendor::Nvidia },
        memory_total_bytes: Some(1 << 34),
        memory_free_bytes: Some(1 << 34),
        free: Some(!"#x".contains(kind)),
        unusable: (kind == 'x').then_some(GpuUnusableReason::Failed),
        ..Gpu::default()
    };
    let mut facts = HostFacts::default();
    Gpus { trouble: None, list: gpus.chars().map(gpu).collect() }.add_to_facts(&mut facts);
    let mut optional_facts = facts.metadata_facts;
    facts.report_facts.iter().for_each(|(number, bytes)| optional_facts.put(number, bytes));
    let address = address.parse().unwrap();
    HostView { further: optional_facts, address, addresses: vec![address], ..host_with_load("a", 0.0, 8, 64) }
}

#[test]
fn deepspeed_output_selects_free_gpus() {
    let directory = executable_tempdir();
    let path = directory.path().join("hosts");
    for (gpus, options, slots, devices) in [
        ("##..", "-s gpus", 4, "2,3"),
        ("..##", "-s gpus", 2, "0,1"),
        ("#...", "", 2, "1"),
        ("#...", "-s 2", 3, "1,2"),
        (".#..", "--gpu 2", 3, "0,2"),
        (".A.A", "-s gpus --gpu a100", 4, "1,3"),
        ("#.MM", "-s gpus", 2, "1"),
        ("", "-s 2", 2, "0,1"),
    ] {
        let daemon = FakeDaemon::with_hosts(vec![host("10.0.0.1", gpus)]);
        let line = format!("mpigen -I --format deepspeed --print-include {} {options}", path.display());
        let outcome = run_against(&daemon, line.trim());
        assert_eq!((outcome.stdout, outcome.stderr), (format!("10.0.0.1:{devices}\n"), String::new()), "{gpus}");
        assert_eq!(fs::read_to_string(&path).unwrap(), format!("10.0.0.1 slots={slots}\n"), "{gpus}");
    }
}

#[test]
fn deepspeed_output_prefers_reserved_gpus() {
    assert_eq!(GpuSelection::new(&host("10.0.0.1", "..#."), None, Some(2), 0b1100).device_indices, [2, 3]);
}

#[test]
fn warns_if_host_file_cannot_select_gpus() {
    let warning = |gpus, slots| {
        let daemon = FakeDaemon::with_hosts(vec![host("10.0.0.1", gpus)]);
        run_against(&daemon, &format!("mpigen -i -I --format deepspeed -s {slots}")).stderr
    };
    assert_eq!(warning("..#", "gpus"), "");
    assert!(warning("#..", "gpus").contains("--include 10.0.0.1:1,2"));
    assert!(warning("#..", "3").contains("fewer free GPUs"));
    assert!(warning(".x.", "gpus").contains("device numbers"));
}

#[test]
fn print_include_option_requires_deepspeed_format() {
    let daemon = FakeDaemon::with_hosts(vec![host("fd00::1", "#.")]);
    for options in ["--format deepspeed -", "/missing/hosts"] {
        let outcome = run_against(&daemon, &format!("mpigen --print-include {options}"));
        assert!(outcome.code == Some(2) && outcome.stderr.contains("requires --format deepspeed"), "{outcome:?}");
    }
    check_failure(&run_against(&daemon, "mpigen -i -I --format deepspeed"), 2, "IPv6", "omit -I");
}
