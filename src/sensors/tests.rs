//! Samples stand-in machines.

use std::fs;
use std::time::Duration;

use proptest::prelude::*;

use super::cgroup::Limits;
use super::procfs::Memory;
use super::*;
use crate::facts::{HostFacts, Load};
use crate::model::Further;
use crate::model::Timestamp;

/// Calls `read` with a context for the given second.
pub(super) fn at<T>(second: u64, read: impl FnOnce(&ReadContext<'_>) -> T) -> T {
    let now = Timestamp::from_micros(1).after(Duration::from_secs(second));
    read(&ReadContext { now, mounts: &mounts::MountTable::default(), budget: &FileBudget::new(32), may_block: true })
}

#[track_caller]
fn check_sample(files: &[(&str, &str)], expected: HostFacts) {
    let root = tempfile::tempdir().unwrap();
    for (name, text) in files {
        let path = root.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }
    // Optional facts are tested separately.
    let sampled =
        HostFacts { more_quick: Further::default(), more_slow: Further::default(), ..sample(root.path(), Slice::Host) };
    assert_eq!(sampled, expected, "{files:?}");
}

fn load(hundredths: u32) -> HostFacts {
    HostFacts { load: Load { load1_hundredths: Some(hundredths), ..Load::default() }, ..HostFacts::default() }
}

fn cores_of(cores: u32) -> HostFacts {
    HostFacts { cores: Some(cores), ..HostFacts::default() }
}

#[test]
fn the_figures_of_a_host_are_read() {
    let expected = HostFacts {
        load: Load { load1_hundredths: Some(263), memory_available_mib: Some(2048) },
        cores: Some(2),
        memory_total_mib: Some(4096),
        uptime_seconds: Some(12345),
        ..HostFacts::default()
    };
    let files = [
        ("loadavg", "2.63 1.00 1.42 3/4280 2496732\n"),
        ("meminfo", "MemTotal:        4194304 kB\nMemFree: 1 kB\nMemAvailable:    2097152 kB\n"),
        ("cpuinfo", "processor\t: 0\nmodel name\t: x\n\nprocessor\t: 1\n"),
        ("uptime", "12345.67 20000.00\n"),
    ];
    check_sample(&files, expected);
}

#[test]
fn what_is_missing_or_odd_is_unknown_and_never_zero() {
    check_sample(&[], HostFacts::default());
    for odd in ["", "nan 1 1 1/1 1", "-1 1 1 1/1 1", "\u{e9} 1 1 1/1 1", "1e30 0 0 1/1 1", "1", "\0\0"] {
        check_sample(&[("loadavg", odd)], HostFacts::default());
    }
    for odd in ["", "MemTotal: x kB", "MemTotal: 5", "MemTotal\u{e9}: 5 kB", "MemTotal: 99999999999999999999 kB"] {
        check_sample(&[("meminfo", odd)], HostFacts::default());
    }
    for odd in ["MemTotal: 0 kB", "MemTotal: 1023 kB"] {
        check_sample(&[("meminfo", odd)], HostFacts::default());
    }
    for odd in ["", "nan 1", "-5 1", "1e300 1", "7"] {
        check_sample(&[("uptime", odd)], HostFacts::default());
    }
    check_sample(&[("cpuinfo", "")], HostFacts::default());
    check_sample(&[("loadavg", "0.00 0.00 0.00 1/100 7\n")], load(0));
}

#[test]
fn what_is_available_is_estimated_where_the_kernel_does_not_say() {
    let wsl_1 = "MemTotal: 16777216 kB\nMemFree: 2034224 kB\nBuffers: 34032 kB\nCached: 188576 kB\nSwapCached: 0 kB\nShmem: 17720 kB\nSReclaimable: 6744 kB\n";
    let kernel_3_10 = "MemTotal: 16777216 kB\nMemFree: 1000000 kB\nBuffers: 200000 kB\nCached: 11000000 kB\n";
    // The estimate is capped by the total, and works without the cache fields.
    let odd = "MemTotal: 4194304 kB\nMemFree: 4000000 kB\nCached: 4000000 kB\n";
    let bare = "MemTotal: 4194304 kB\nMemFree: 1048576 kB\n";
    let said = "MemTotal: 4194304 kB\nMemFree: 1 kB\nMemAvailable: 2097152 kB\nCached: 4000000 kB\n";
    let rows = [
        (wsl_1, 16_384, 2_256_832 >> 10),
        (kernel_3_10, 16_384, 12_200_000 >> 10),
        (odd, 4_096, 4_096),
        (bare, 4_096, 1_024),
        (said, 4_096, 2_048),
    ];
    for (text, total, available) in rows {
        let load = Load { load1_hundredths: None, memory_available_mib: Some(available) };
        check_sample(&[("meminfo", text)], HostFacts { load, memory_total_mib: Some(total), ..HostFacts::default() });
    }
}

#[test]
fn without_the_limits_of_a_container_its_memory_and_cores_are_unknown() {
    let now = Timestamp::from_micros(1);
    let memory = Memory { total_kib: Some(1 << 20), available_kib: Some(1 << 20), swap_used_kib: None };
    let values = [
        FigureValue::Load(Some(7), None),
        FigureValue::Cores(Some(64)),
        FigureValue::Uptime(Some(Duration::from_secs(9))),
        FigureValue::Memory(memory),
    ];
    let mut read = Reading::default();
    values.into_iter().for_each(|value| read.take(now, value));
    assert_eq!(read.sample(now), HostFacts { uptime_seconds: Some(9), ..load(7) });
    read.take(now, FigureValue::Limits(Some(Limits::default())));
    assert_eq!((read.sample(now).cores, read.sample(now).memory_total_mib), (Some(64), Some(1_024)));
    read.forget(&Figure::Load);
    assert_eq!(read.sample(now).load.load1_hundredths, None);
}

#[test]
fn cores_are_counted_where_cpuinfo_is_odd_and_only_those_that_the_first_process_may_use() {
    check_sample(&[("stat", "cpu 1 2\ncpu0 1\ncpu1 1\ncpu2 1\nintr 5\n")], cores_of(3));
    let two = "processor : 0\nprocessor : 1\n";
    check_sample(&[("cpuinfo", two), ("1/status", "Name:\tinit\nCpus_allowed_list:\t1\n")], cores_of(1));
    check_sample(&[("cpuinfo", two), ("1/status", "Cpus_allowed_list:\tx\n")], cores_of(2));
}

#[test]
fn own_affinity_counts_only_if_init_is_hidden() {
    let (two, own) = (("cpuinfo", "processor : 0\nprocessor : 1\n"), ("self/status", "Cpus_allowed_list:\t1\n"));
    check_sample(&[two, own], cores_of(1));
    check_sample(&[two, own, ("1/status", "Cpus_allowed_list:\t0-1\n")], cores_of(2));
}

#[test]
fn reclaimable_zfs_cache_is_available() {
    let arc =
        format!("c 4 1\nc_min 4 {}\nsize 4 {}\nmemory_all_bytes 4 {}\n", 4_u64 << 30, 100_u64 << 30, 128_u64 << 30);
    // The second host is a container on the first.
    for (total_gib, available_gib) in [(128_u32, 105), (16, 9)] {
        let meminfo = format!("MemTotal: {} kB\nMemAvailable: {} kB\n", total_gib << 20, 9 << 20);
        let load = Load { load1_hundredths: None, memory_available_mib: Some(available_gib << 10) };
        let expected = HostFacts { load, memory_total_mib: Some(total_gib << 10), ..HostFacts::default() };
        check_sample(&[("meminfo", &meminfo), ("spl/kstat/zfs/arcstats", &arc)], expected);
    }
}

/// A stand-in machine that is sampled repeatedly with the same probes.
struct Sampled {
    root: tempfile::TempDir,
    machine: ThisMachine,
    probes: Vec<Probe>,
}

impl Sampled {
    fn new(cpus: usize, mounts: usize) -> Self {
        let root = tempfile::tempdir().unwrap();
        let machine = ThisMachine::at(root.path(), Slice::Host);
        let figures = Figure::all(&machine, []).into_iter().filter(|figure| *figure != Figure::Mounts);
        let host = Self { probes: figures.map(|figure| Probe::new(figure, &machine)).collect(), root, machine };
        host.write("cpuinfo", &"processor : 0\nflags : fpu vme de pse\n\n".repeat(cpus));
        host.write("meminfo", "MemTotal: 8388608 kB\nMemAvailable: 4194304 kB\n");
        host.write("self/cgroup", "0::/\n");
        host.mount_cgroups("cgroup", mounts);
        host.write("sysfs/devices/system/cpu/online", &format!("0-{}", cpus - 1));
        for cpu in 0..cpus {
            host.write(&format!("sysfs/devices/system/cpu/cpu{cpu}/topology/thread_siblings_list"), &cpu.to_string());
            host.write(&format!("run/systemd/sessions/{cpu}"), "USER=ada\n");
        }
        host
    }

    fn mount_cgroups(&self, name: &str, other_mounts: usize) {
        let others = "40 1 0:9 / /mnt/a rw - tmpfs none rw\n".repeat(other_mounts);
        let point = self.root.path().join(name);
        self.write("self/mountinfo", &format!("{others}30 1 0:26 / {} rw - cgroup2 none rw\n", point.display()));
    }

    fn write(&self, name: &str, text: &str) {
        let [new, path] = ["new", name].map(|name| self.root.path().join(name));
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(&new, text).and_then(|()| fs::rename(&new, path)).unwrap();
    }

    fn sample(&mut self, second: u64) -> HostFacts {
        at(second, |cx| {
            let mut reading = Reading::default();
            self.probes.iter_mut().for_each(|probe| reading.take(cx.now, probe.read(&self.machine, cx)));
            reading.sample(cx.now)
        })
    }
}

#[test]
fn cost_is_flat_and_caches_follow_changes() {
    // `None` if the kernel has no I/O accounting.
    let reads = || -> Option<u64> {
        let counters = machine::read("/proc/thread-self/io".as_ref())?;
        counters.lines().find_map(|line| line.strip_prefix("syscr: "))?.parse().ok()
    };
    let mut hosts = [Sampled::new(4, 10), Sampled::new(256, 2_000)];
    // Files that have only just changed are not cached.
    std::thread::sleep(Duration::from_secs(2));
    let [small, large] = hosts.each_mut().map(|host| {
        let first = host.sample(0);
        host.sample(10);
        let before = reads();
        assert_eq!(host.sample(20), first);
        Some(reads()? - before?)
    });
    assert_eq!(small, large);

    let [_, host] = &mut hosts;
    host.write("elsewhere/memory.max", "1073741824\n");
    host.mount_cgroups("elsewhere", 2_000);
    host.write("cpuinfo", "processor : 0\n");
    host.write("run/systemd/sessions/0", "USER=bob\n");
    let changed = host.sample(25);
    assert_eq!((changed.cores, changed.memory_total_mib), (Some(1), Some(1024)));
    assert_eq!(changed, sample(host.root.path(), Slice::Host));
}

#[test]
fn limits_appear_change_and_disappear() {
    let mut host = Sampled::new(8, 0);
    assert_eq!(host.sample(0).cores, Some(8));
    host.write("cgroup/user.slice/cpu.max", "400000 100000\n");
    host.write("cgroup/user.slice/memory.max", "1073741824\n");
    host.write("cgroup/user.slice/memory.current", "0\n");
    assert_eq!(host.sample(10).cores, Some(8), "missing files are not tried for every sample");
    assert_eq!(host.sample(30).cores, Some(4));
    host.write("cgroup/user.slice/memory.current", "536870912\n");
    assert_eq!(host.sample(31).load.memory_available_mib, Some(512));
    host.write("cgroup/user.slice/cpu.max", "200000 100000\n");
    assert_eq!(host.sample(40).cores, Some(2));
    fs::remove_dir_all(host.root.path().join("cgroup")).unwrap();
    let unlimited = host.sample(50);
    assert_eq!((unlimited.cores, unlimited.memory_total_mib), (Some(8), Some(8192)));
}

#[test]
fn open_files_stay_within_the_budget() {
    let budget = FileBudget::new(1);
    let open = || {
        let mut file = source::Source::required("/proc/version".into());
        let text = at(0, |cx| file.text(&ReadContext { budget: &budget, ..*cx }));
        assert_eq!(text, machine::read(file.path()));
        file
    };
    let first = open();
    assert!(first.kept().is_some() && open().kept().is_none());
    drop(first);
    assert!(open().kept().is_some());
}

#[test]
fn uptime_advances_between_reads() {
    let (now, mut reading) = (Timestamp::from_micros(1), Reading::default());
    reading.take(now, FigureValue::Uptime(Some(Duration::from_millis(9_500))));
    assert_eq!(reading.sample(now.after(Duration::from_millis(30_500))).uptime_seconds, Some(40));
}

proptest! {
    #[test]
    fn no_content_of_proc_makes_a_daemon_panic(bytes in proptest::collection::vec(any::<u8>(), 0..300)) {
        let root = tempfile::tempdir().unwrap();
        fs::create_dir_all(root.path().join("1")).unwrap();
        fs::create_dir_all(root.path().join("self")).unwrap();
        for name in ["loadavg", "meminfo", "cpuinfo", "stat", "uptime", "1/status", "self/cgroup", "self/mountinfo"] {
            fs::write(root.path().join(name), &bytes).unwrap();
        }
        let _ = sample(root.path(), Slice::User);
    }
}
