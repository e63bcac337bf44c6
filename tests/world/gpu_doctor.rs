//! What `peermon doctor` says about NVIDIA cards that the daemon does not report. It reads the real `/proc` and `/sys`, so
//! each run mounts its own.

use peermon::facts::{Gpu, GpuVendor, Gpus, HostFacts};
use peermon::model::DaemonStatus;
use serde_json::Value;

use crate::command::{Sandbox, binary};
use crate::fake_daemon::{Behavior, FakeDaemon, status, table};
use crate::rows::host;
use crate::skip;

const MACHINE: &str = r#"
mount -t tmpfs none /proc/driver
mount -t tmpfs none /sys/bus
mount -t tmpfs none /sys/class
# card BUS UEVENT [CLASS]
card() {
    mkdir -p /sys/bus/pci/devices/$1
    (cd /sys/bus/pci/devices/$1 && echo 0x10de >vendor && echo "$2" >uevent && echo "${3:-0x030200}" >class)
    [ "$2" != DRIVER=nvidia ] || mkdir -p /proc/driver/nvidia/gpus/$1
}
tools() { touch "$HOME/nvidia-smi"; }
"#;

/// The verdict and the message of the check of sensors, after `setup` and with `reported_count` free GPUs.
fn sensor_finding(setup: &str, reported_count: usize) -> String {
    let gpu = Gpu { vendor: GpuVendor::Nvidia, model: "A100".to_owned(), free: Some(true), ..Gpu::default() };
    let mut facts = HostFacts::default();
    Gpus { trouble: None, list: vec![gpu; reported_count] }.add_to_facts(&mut facts);
    let mut local = host("node1");
    for (number, bytes) in facts.metadata_facts.iter().chain(facts.report_facts.iter()) {
        local.further.put(number, bytes);
    }
    let status = DaemonStatus { up_seconds: 60, address: [127, 0, 0, 1].into(), ..status() };
    let daemon = FakeDaemon::with_behavior(Behavior::OldDaemon(Box::new((table(vec![local]), status))));

    let sandbox = Sandbox::new();
    let mut command = sandbox.program("unshare", "--mount sh -ec");
    command.arg(format!("{MACHINE}\n{setup}\nPATH=$HOME exec \"$0\" doctor --user --json --socket \"$1\""));
    let output = command.arg(binary()).arg(daemon.socket()).output().unwrap();

    let report: Value = serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{output:?}"));
    let check = report["checks"].as_array().unwrap().iter().find(|check| check["check"] == "sensors").unwrap();
    format!("{}: {}", check["verdict"].as_str().unwrap(), check["says"].as_str().unwrap())
}

#[test]
fn only_card_without_driver_warns() {
    if skip::unless_root("mounts file systems") {
        return;
    }

    let finding = sensor_finding("tools; card 1 PCI_CLASS=30200; card 2 PCI_CLASS=30200", 0);
    assert!(finding.starts_with("warn: an NVIDIA card has no driver"), "{finding}");
    for setup in [
        "tools",
        "card 1 PCI_CLASS=30200",
        "tools; card 1 DRIVER=vfio-pci",
        "tools; card 1 DRIVER=nouveau",
        "tools; card 1 PCI_CLASS=40300 0x040300",
    ] {
        assert_eq!(sensor_finding(setup, 0), "ok: no GPUs detected", "{setup}");
    }
    assert_eq!(sensor_finding("tools; card 1 DRIVER=nvidia; card 2 PCI_CLASS=30200", 1), "ok: 1 of 1 GPUs free");

    let with_other_problem = "tools; card 1 PCI_CLASS=30200; mkdir -p ~/.config/peermon
        echo \"sense.checks.disk = 'warn'\" >~/.config/peermon/peermon.toml";
    assert!(sensor_finding(with_other_problem, 0).contains("helper is not running"));
}

#[test]
fn unreported_cards_are_mentioned() {
    if skip::unless_root("mounts file systems") {
        return;
    }

    let setup = "tools; for bus in 1 2 3 4; do card $bus DRIVER=nvidia; done";
    assert_eq!(sensor_finding(setup, 3), "ok: 3 of 3 GPUs free; the driver lists 4");
    assert_eq!(sensor_finding(setup, 4), "ok: 4 of 4 GPUs free");
}
