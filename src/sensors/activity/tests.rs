//! Rates from mock counters.

use std::fs;

use super::*;
use crate::sensors::metric::{Metric, MetricValue};
use crate::sensors::mounts::MountTable;
use crate::sensors::reading::Readings;
use crate::sensors::{OpenFileLimit, SystemdSlice};

/// The rates after readings ten seconds apart. In each, the listed devices have transferred that many KiB in, and twice
/// as many out.
fn rates(sysfs: &[(&str, &str)], readings: &[&[(&str, u64)]]) -> Activity {
    let root = tempfile::tempdir().unwrap();
    let write = |name: &str, text: &str| {
        let path = root.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    };
    for (name, text) in sysfs {
        write(&format!("sysfs/{name}"), text);
    }

    let mut files = CounterFiles::new(&LocalMachine::new(root.path(), SystemdSlice::Host), None);
    let mut tracker = ActivityTracker::default();
    for (step, devices) in (1..).zip(readings) {
        let disk = |(name, kib): &(&str, u64)| format!(" 8 0 {name} 1 1 {} 1 1 1 {} 1", 2 * kib, 4 * kib);
        let interface = |(name, kib): &(&str, u64)| format!(" {name}:{} 1 0 0 0 0 0 0 {} 1", kib << 10, kib << 11);
        write("diskstats", &devices.iter().map(disk).collect::<Vec<_>>().join("\n"));
        write("net/dev", &devices.iter().map(interface).collect::<Vec<_>>().join("\n"));
        write("stat", &format!("cpu  {0} 0 0 {0} {0} 0 0 {0} {0} 0\n", step * 1000));

        let now = Timestamp::default().after(Duration::from_secs(10 * step));
        let cx = ReadContext {
            now,
            mounts: &MountTable::default(),
            open_file_limit: &OpenFileLimit::default(),
            may_block: true,
        };
        tracker.record(now, files.read(&cx));
    }
    tracker.rates
}

#[test]
fn stacked_disks_count_once() {
    let sysfs = ["block/sda/device", "block/nvme0n1/device", "block/nvme0c0n1/device", "block/dm-0/dev"];
    let names = ["sda", "sda1", "dm-0", "md0", "loop0", "nvme0n1", "nvme0c0n1"];
    let rates = rates(&sysfs.map(|path| (path, "")), &[&names.map(|name| (name, 0)), &names.map(|name| (name, 10))]);
    assert_eq!((rates.disk_read, rates.disk_write, rates.net_send), (Some(2048), Some(4096), None));
}

#[test]
fn stacked_interfaces_count_once() {
    let sysfs =
        ["class/net/eno1/device", "class/net/eth0/device", "class/net/eth0/lower_eno1", "class/net/bond0/lower_eth0"];
    let names = ["lo", "eno1", "eth0", "bond0", "br0", "veth1", "wg0"];
    let rates = rates(&sysfs.map(|path| (path, "")), &[&names.map(|name| (name, 0)), &names.map(|name| (name, 10))]);
    assert_eq!((rates.net_receive, rates.net_send), (Some(1024), Some(2048)));
}

#[test]
fn container_counts_its_uplink() {
    let sysfs = [("class/net/eth0/type", "1"), ("class/net/br0/uevent", "DEVTYPE=bridge"), ("class/net/br0/type", "1")];
    let names = ["lo", "eth0", "br0"];
    let rates = rates(&sysfs, &[&names.map(|name| (name, 0)), &names.map(|name| (name, 10))]);
    assert_eq!(rates.net_receive, Some(1024));
}

#[test]
fn reset_and_new_devices_cause_no_spike() {
    let sysfs = ["block/sda/device", "block/sdb/device", "block/sdc/device"].map(|path| (path, ""));
    let before = [("sda", 0), ("sdb", 9000)];
    let after = [("sda", 10), ("sdb", 5), ("sdc", 9000)];
    assert_eq!(rates(&sysfs, &[&before, &after]).disk_read, Some(1024));

    let later = after.map(|(name, kib)| (name, kib + 10));
    assert_eq!(rates(&sysfs, &[&before, &after, &later]).disk_read, Some(3072));
}

#[test]
fn waiting_and_stolen_time_are_not_utilisation() {
    assert_eq!(rates(&[], &[&[], &[]]).cpu_percent, Some(25));
}

#[test]
fn oom_kill_survives_stalled_reads() {
    let later = Timestamp::default().after(Duration::from_secs(60));
    let mut readings = Readings::default();
    for (now, kills) in [(Timestamp::default(), 3), (later, 4)] {
        let counters = Counters {
            cpu: None,
            disks: ByteCounters::default(),
            interfaces: ByteCounters::default(),
            oom_kills: Some(kills),
        };
        readings.update(now, MetricValue::Activity(counters));
        readings.mark_unknown(&Metric::Activity);
    }
    assert_eq!(readings.symptoms(later).last_oom_kill_at, Some(later));
}
