//! Tests that sample mock machines.

use std::fs;
use std::time::Duration;

use proptest::prelude::*;

use super::cgroup::CgroupLimits;
use super::procfs::Memory;
use super::*;
use crate::facts::{HostFacts, Load};
use crate::model::OptionalFacts;
use crate::model::Timestamp;

/// Calls `read` with a context for the given second.
pub(super) fn with_read_context<T>(second: u64, read: impl FnOnce(&ReadContext<'_>) -> T) -> T {
    let now = Timestamp::from_micros(1).after(Duration::from_secs(second));
    read(&ReadContext {
        now,
        mounts: &mounts::MountTable::default(),
        open_file_limit: &OpenFileLimit::new(32),
        may_block: true,
    })
}

#[track_caller]
fn assert_sampled_facts(files: &[(&str, &str)], expected: HostFacts) {
    let root = tempfile::tempdir().unwrap();
    for (name, text) in files {
        let path = root.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }
    // Optional facts are tested separately.
    let sampled = HostFacts {
        report_facts: OptionalFacts::default(),
        metadata_facts: OptionalFacts::default(),
        ..sample(root.path(), SystemdSlice::Host)
    };
    assert_eq!(sampled, expected, "{files:?}");
}

fn facts_with_load(hundredths: u32) -> HostFacts {
    HostFacts { load: Load { load1_hundredths: Some(hundredths), ..Load::default() }, ..HostFacts::default() }
}

fn facts_with_cores(cores: u32) -> HostFacts {
    HostFacts { cores: Some(cores), ..HostFacts::default() }
}

#[test]
fn reads_load_memory_cores_and_uptime() {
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
    assert_sampled_facts(&files, expected);
}

#[test]
fn missing_or_invalid_metric_is_unknown_not_zero() {
    assert_sampled_facts(&[], HostFacts::default());
    for invalid in ["", "nan 1 1 1/1 1", "-1 1 1 1/1 1", "\u{e9} 1 1 1/1 1", "1e30 0 0 1/1 1", "1", "\0\0"] {
        assert_sampled_facts(&[("loadavg", invalid)], HostFacts::default());
    }
    for invalid in ["", "MemTotal: x kB", "MemTotal: 5", "MemTotal\u{e9}: 5 kB", "MemTotal: 99999999999999999999 kB"] {
        assert_sampled_facts(&[("meminfo", invalid)], HostFacts::default());
    }
    for too_small in ["MemTotal: 0 kB", "MemTotal: 1023 kB"] {
        assert_sampled_facts(&[("meminfo", too_small)], HostFacts::default());
    }
    for invalid in ["", "nan 1", "-5 1", "1e300 1", "7"] {
        assert_sampled_facts(&[("uptime", invalid)], HostFacts::default());
    }
    assert_sampled_facts(&[("cpuinfo", "")], HostFacts::default());
    assert_sampled_facts(&[("loadavg", "0.00 0.00 0.00 1/100 7\n")], facts_with_load(0));
}

#[test]
fn available_memory_is_estimated_if_kernel_omits_it() {
    let wsl_1 = "MemTotal: 16777216 kB\nMemFree: 2034224 kB\nBuffers: 34032 kB\nCached: 188576 kB\nSwapCached: 0 kB\nShmem: 17720 kB\nSReclaimable: 6744 kB\n";
    let kernel_3_10 = "MemTotal: 16777216 kB\nMemFree: 1000000 kB\nBuffers: 200000 kB\nCached: 11000000 kB\n";
    // The estimate is capped by the total, and works without the cache fields.
    let oversized = "MemTotal: 4194304 kB\nMemFree: 4000000 kB\nCached: 4000000 kB\n";
    let without_cache_fields = "MemTotal: 4194304 kB\nMemFree: 1048576 kB\n";
    let with_mem_available = "MemTotal: 4194304 kB\nMemFree: 1 kB\nMemAvailable: 2097152 kB\nCached: 4000000 kB\n";
    let rows = [
        (wsl_1, 16_384, 2_256_832 >> 10),
        (kernel_3_10, 16_384, 12_200_000 >> 10),
        (oversized, 4_096, 4_096),
        (without_cache_fields, 4_096, 1_024),
        (with_mem_available, 4_096, 2_048),
    ];
    for (text, total, available) in rows {
        let load = Load { load1_hundredths: None, memory_available_mib: Some(available) };
        assert_sampled_facts(
            &[("meminfo", text)],
            HostFacts { load, memory_total_mib: Some(total), ..HostFacts::default() },
        );
    }
}

#[test]
fn memory_and_cores_are_unknown_until_limits_are_read() {
    let now = Timestamp::from_micros(1);
    let memory = Memory { total_kib: Some(1 << 20), available_kib: Some(1 << 20), swap_used_kib: None };
    let values = [
        MetricValue::Load { average: Some(7), runnable: None },
        MetricValue::Cores(Some(64)),
        MetricValue::Uptime(Some(Duration::from_secs(9))),
        MetricValue::Memory(memory),
    ];
    let mut readings = Readings::default();
    values.into_iter().for_each(|value| readings.update(now, value));
    assert_eq!(readings.to_facts(now), HostFacts { uptime_seconds: Some(9), ..facts_with_load(7) });
    readings.update(now, MetricValue::Limits(CgroupLimits::default(), None));
    assert_eq!((readings.to_facts(now).cores, readings.to_facts(now).memory_total_mib), (Some(64), Some(1_024)));
    readings.mark_unknown(&Metric::Load);
    assert_eq!(readings.to_facts(now).load.load1_hundredths, None);
}

#[test]
fn core_count_falls_back_to_stat_and_respects_affinity() {
    assert_sampled_facts(&[("stat", "cpu 1 2\ncpu0 1\ncpu1 1\ncpu2 1\nintr 5\n")], facts_with_cores(3));
    let two_cpus = "processor : 0\nprocessor : 1\n";
    assert_sampled_facts(
        &[("cpuinfo", two_cpus), ("1/status", "Name:\tinit\nCpus_allowed_list:\t1\n")],
        facts_with_cores(1),
    );
    assert_sampled_facts(&[("cpuinfo", two_cpus), ("1/status", "Cpus_allowed_list:\tx\n")], facts_with_cores(2));
}

#[test]
fn core_count_prefers_cpu_affinity_of_pid_1() {
    let (two_cpus, self_status) =
        (("cpuinfo", "processor : 0\nprocessor : 1\n"), ("self/status", "Cpus_allowed_list:\t1\n"));
    assert_sampled_facts(&[two_cpus, self_status], facts_with_cores(1));
    assert_sampled_facts(&[two_cpus, self_status, ("1/status", "Cpus_allowed_list:\t0-1\n")], facts_with_cores(2));
}

#[test]
fn reclaimable_zfs_cache_counts_as_available_memory() {
    let arc =
        format!("c 4 1\nc_min 4 {}\nsize 4 {}\nmemory_all_bytes 4 {}\n", 4_u64 << 30, 100_u64 << 30, 128_u64 << 30);
    // The second host is a container on the first.
    for (total_gib, available_gib) in [(128_u32, 105), (16, 9)] {
        let meminfo = format!("MemTotal: {} kB\nMemAvailable: {} kB\n", total_gib << 20, 9 << 20);
        let load = Load { load1_hundredths: None, memory_available_mib: Some(available_gib << 10) };
        let expected = HostFacts { load, memory_total_mib: Some(total_gib << 10), ..HostFacts::default() };
        assert_sampled_facts(&[("meminfo", &meminfo), ("spl/kstat/zfs/arcstats", &arc)], expected);
    }
}

/// A mock machine that is sampled repeatedly with the same probes.
struct MockHost {
    root: tempfile::TempDir,
    machine: LocalMachine,
    probes: Vec<MetricProbe>,
}

impl MockHost {
    fn new(cpus: usize, mounts: usize) -> Self {
        let root = tempfile::tempdir().unwrap();
        let machine = LocalMachine::new(root.path(), SystemdSlice::Host);
        let metrics = Metric::all(&machine, []).into_iter().filter(|metric| *metric != Metric::Mounts);
        let host = Self { probes: metrics.map(|metric| MetricProbe::new(metric, &machine)).collect(), root, machine };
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
        let mount_point = self.root.path().join(name);
        self.write("self/mountinfo", &format!("{others}30 1 0:26 / {} rw - cgroup2 none rw\n", mount_point.display()));
    }

    fn write(&self, name: &str, text: &str) {
        let [temporary, path] = ["new", name].map(|name| self.root.path().join(name));
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(&temporary, text).and_then(|()| fs::rename(&temporary, path)).unwrap();
    }

    fn sample(&mut self, second: u64) -> HostFacts {
        with_read_context(second, |cx| {
            let mut readings = Readings::default();
            self.probes.iter_mut().for_each(|probe| readings.update(cx.now, probe.read(&self.machine, cx)));
            readings.to_facts(cx.now)
        })
    }
}

#[test]
fn read_syscall_count_is_independent_of_cpus_and_mounts() {
    // `None` if the kernel has no I/O accounting.
    let read_syscalls = || -> Option<u64> {
        let counters = machine::read("/proc/thread-self/io".as_ref())?;
        counters.lines().find_map(|line| line.strip_prefix("syscr: "))?.parse().ok()
    };
    let mut hosts = [MockHost::new(4, 10), MockHost::new(256, 2_000)];
    // Files that have only just changed are not cached.
    std::thread::sleep(Duration::from_secs(2));
    let [small, large] = hosts.each_mut().map(|host| {
        let first = host.sample(0);
        host.sample(10);
        let before = read_syscalls();
        assert_eq!(host.sample(20), first);
        Some(read_syscalls()? - before?)
    });
    assert_eq!(small, large);

    let [_, host] = &mut hosts;
    host.write("elsewhere/memory.max", "1073741824\n");
    host.mount_cgroups("elsewhere", 2_000);
    host.write("cpuinfo", "processor : 0\n");
    host.write("run/systemd/sessions/0", "USER=bob\n");
    let changed = host.sample(25);
    assert_eq!((changed.cores, changed.memory_total_mib), (Some(1), Some(1024)));
    assert_eq!(changed, sample(host.root.path(), SystemdSlice::Host));
}

#[test]
fn added_changed_and_removed_cgroup_limits_are_detected() {
    let mut host = MockHost::new(8, 0);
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

/// Samples a machine at load 20 for half a minute. Its root cgroup has `limit`, uses two CPUs and waits on three more.
fn sample_busy_machine(limit: (&str, &str)) -> (HostFacts, Symptoms) {
    let mut host = MockHost::new(64, 0);
    host.write(limit.0, limit.1);
    host.write("loadavg", "20.00 20.00 20.00 21/900 1\n");
    host.write("cgroup/memory.events", "oom 0\noom_kill 0\n");
    host.write("sysfs/dev/block/8:0/device", "");
    for resource in ["cpu", "memory", "io"] {
        host.write(&format!("pressure/{resource}"), "some avg10=90.00\nfull avg10=90.00\n");
        host.write(&format!("cgroup/{resource}.pressure"), "some avg10=7.00\nfull avg10=7.00\n");
    }

    let mut readings = Readings::default();
    for second in [0, 10, 20, 30] {
        let micros = second * 1_000_000;
        host.write("stat", &format!("cpu  {} 0 0 {} 0 0 0 0\n", 2000 * second, 4400 * second));
        host.write("vmstat", &format!("pgfault 1\noom_kill {second}\n"));
        host.write("cgroup/cpu.stat", &format!("usage_usec {}\nthrottled_usec {}\n", 2 * micros, 3 * micros));
        host.write("cgroup/io.stat", &format!("8:0 rbytes={micros} wbytes=0\n253:0 rbytes={micros} wbytes=0\n"));
        for probe in &mut host.probes {
            with_read_context(second, |cx| {
                let value = probe.read(&host.machine, &ReadContext { mounts: readings.mounts(), ..*cx });
                readings.update(cx.now, value);
            });
        }
    }
    with_read_context(30, |cx| (readings.to_facts(cx.now), readings.symptoms(cx.now)))
}

#[test]
fn limited_container_describes_itself() {
    for (limit, load, cpu_percent, cpu_pressure) in
        [(("cgroup/cpu.max", "400000 100000"), 500, 50, 7), (("cgroup/memory.max", "1073741824"), 2000, 31, 90)]
    {
        let (facts, symptoms) = sample_busy_machine(limit);
        assert_eq!((facts.load.load1_hundredths, symptoms.activity.cpu_percent), (Some(load), Some(cpu_percent)));
        assert_eq!(symptoms.pressure.cpu, cpu_pressure);
        assert_eq!((symptoms.pressure.memory, symptoms.last_oom_kill_at), (7, None));
        assert_eq!(symptoms.activity.disk_read, Some(1_000_000));
    }
}

#[test]
fn starved_container_is_not_idle() {
    let host = MockHost::new(64, 0);
    host.write("cgroup/cpu.max", "800000 100000");
    host.write("cgroup/cpu.stat", "usage_usec 0\n");
    let mut load = container::LoadEstimator::new(&Container::find(&host.machine).unwrap());

    // Four tasks get a quarter of a CPU each.
    host.write("cgroup/cpu.pressure", "some avg10=75.00\nfull avg10=75.00\n");
    assert_eq!(with_read_context(0, |cx| load.read(cx)), Some((0, 0)));
    host.write("cgroup/cpu.stat", "usage_usec 600000000\n");
    assert_eq!(with_read_context(600, |cx| load.read(cx)), Some((400, 400)));
}

#[test]
fn other_limits_make_no_container() {
    let limits = [
        ("cgroup/cpu.max", "max 100000"),
        ("cgroup/user.slice/cpu.max", "400000 100000"),
        ("cgroup/cpuset.cpus.effective", "0-59"),
    ];
    for limit in limits {
        let (facts, symptoms) = sample_busy_machine(limit);
        assert_eq!((facts.load.load1_hundredths, symptoms.pressure.memory), (Some(2000), 90), "{limit:?}");
    }
}

#[test]
fn open_file_count_stays_within_limit() {
    let open_file_limit = OpenFileLimit::new(1);
    let open = || {
        let mut file = source::CachedFile::required("/proc/version".into());
        let text = with_read_context(0, |cx| file.read_text(&ReadContext { open_file_limit: &open_file_limit, ..*cx }));
        assert_eq!(text, machine::read(file.path()));
        file
    };
    let first = open();
    assert!(first.open_file().is_some() && open().open_file().is_none());
    drop(first);
    assert!(open().open_file().is_some());
}

#[test]
fn uptime_advances_between_reads() {
    let (now, mut readings) = (Timestamp::from_micros(1), Readings::default());
    readings.update(now, MetricValue::Uptime(Some(Duration::from_millis(9_500))));
    assert_eq!(readings.to_facts(now.after(Duration::from_millis(30_500))).uptime_seconds, Some(40));
}

proptest! {
    #[test]
    fn arbitrary_proc_content_does_not_panic(bytes in proptest::collection::vec(any::<u8>(), 0..300)) {
        let root = tempfile::tempdir().unwrap();
        fs::create_dir_all(root.path().join("1")).unwrap();
        fs::create_dir_all(root.path().join("self")).unwrap();
        for name in ["loadavg", "meminfo", "cpuinfo", "stat", "uptime", "1/status", "self/cgroup", "self/mountinfo"] {
            fs::write(root.path().join(name), &bytes).unwrap();
        }
        let _ = sample(root.path(), SystemdSlice::User);
    }
}
