//! Ordinary hosts, which must raise no warning and must report the right load. Every new warning has to pass this table.
//!
//! Each host is a mock `/proc` that the real sensors read in virtual time. Only the results of `statvfs` are replaced.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use peermon::daemon::Warnings;
use peermon::facts::{Gpus, HealthCheckLevel, HealthCheckResult, HostFacts, Problem, add_warnings};
use peermon::model::Timestamp;
use peermon::sensors::{
    DiskUsage, LocalMachine, Metric, MetricProbe, MetricValue, OpenFileLimit, ReadContext, Readings, SystemdSlice,
};

use crate::gpus::drivers::Workstation;
use crate::gpus::peer_view;

const MACHINE_CPUS: u64 = 40;
const MACHINE_LOAD: u64 = 38;
const CONTAINER_LOAD: u64 = 2;

/// Twice the longest delay of a warning.
const OBSERVED_SECONDS: u64 = 1200;

/// The model, MiB, a plausible temperature under sustained load, the slowdown limit, and the throttle reasons: 4 for the
/// power limit and 32 for the driver's thermal slowdown.
const NVIDIA_CARDS: [(&str, u32, u8, u8, u8); 16] = [
    ("GTX_1660_Ti", 6144, 83, 93, 32),
    ("RTX_2080_SUPER", 8192, 84, 97, 32),
    ("RTX_3060", 12288, 83, 95, 32),
    ("RTX_3080", 10240, 83, 95, 36),
    ("RTX_3090", 24576, 83, 95, 36),
    ("RTX_4080_SUPER", 16384, 84, 94, 36),
    ("RTX_4070_Laptop_GPU", 8192, 87, 97, 32),
    ("Quadro_P400", 2048, 83, 100, 32),
    ("Quadro_P2000", 5120, 83, 101, 32),
    ("RTX_4000_SFF_Ada", 20480, 85, 96, 36),
    ("RTX_6000_Ada", 49152, 85, 96, 32),
    ("Tesla_T4", 15360, 82, 93, 4),
    ("A10G", 23040, 78, 95, 4),
    ("L40S", 46080, 80, 92, 4),
    ("H100_80GB_HBM3", 81920, 80, 89, 4),
    ("H200", 143_360, 80, 89, 4),
];

/// The model, MiB, a plausible edge temperature under sustained load, and the critical one.
const AMD_CARDS: [(&str, u64, u32, u32); 4] =
    [("R7 240", 2048, 80, 120), ("RX 580", 8192, 80, 94), ("Vega 56", 8192, 76, 85), ("RX 6900 XT", 16384, 82, 100)];

/// The mount point; the type, source and options; the free MiB; and the used percentage.
type Disk = (&'static str, &'static str, u64, u8);

const DISK_LAYOUTS: [(&str, &[Disk]); 6] = [
    (
        "desktop with snaps and a DVD",
        &[
            ("boot", "ext4 /dev/sda2 rw", 150, 80),
            ("boot/efi", "vfat /dev/sda1 rw", 60, 35),
            ("efivars", "efivarfs efivarfs rw", 0, 98),
            ("snap/core/1", "squashfs /dev/loop0 ro", 0, 100),
            ("media/dvd", "iso9660 /dev/sr0 ro", 0, 100),
        ],
    ),
    (
        "server with a read-only archive",
        &[("scratch", "xfs /dev/md0 rw", 900_000, 93), ("archive", "ext4 /dev/sdc1 ro", 0, 100)],
    ),
    (
        "ZFS pool with quotas",
        &[
            ("srv", "zfs tank rw", 800_000, 0),
            ("srv/ada", "zfs tank/ada rw", 800_000, 85),
            ("srv/bob", "zfs tank/bob rw", 1000, 90),
            ("srv/bob/.zfs/snapshot/daily", "zfs tank/bob@daily ro", 0, 100),
        ],
    ),
    (
        "ZFS homes that all have quotas",
        &[
            ("ada", "zfs tank/ada rw", 1200, 88),
            ("bob", "zfs tank/bob rw", 1100, 89),
            ("eve", "zfs tank/eve rw", 1000, 90),
        ],
    ),
    (
        "btrfs with an AppImage",
        &[("home", "btrfs /dev/sda3 rw,subvol=/home", 90_000, 70), ("app", "fuse.editor editor ro", 0, 100)],
    ),
    (
        "client of a full file server",
        &[("scratch", "tmpfs tmpfs rw", 8000, 1), ("home", "nfs4 files:/home rw", 9000, 99)],
    ),
];

/// The quota in CPUs, the size of the CPU set, and the load to report.
const CPU_LIMITS: [(Option<u64>, u64, u64); 5] = [
    (None, MACHINE_CPUS, MACHINE_LOAD),
    (Some(MACHINE_CPUS), MACHINE_CPUS, MACHINE_LOAD),
    (Some(4), MACHINE_CPUS, CONTAINER_LOAD),
    (None, 4, CONTAINER_LOAD),
    (Some(4), 8, CONTAINER_LOAD),
];

#[derive(Clone, Copy, Debug, PartialEq)]
enum Lxcfs {
    Absent,
    WithNuma,
    WithoutNuma,
}

#[test]
fn healthy_hosts_are_silent() {
    let hosts = gpu_hosts().into_iter().chain(containers()).chain(disk_hosts());
    let faults: Vec<String> = hosts.filter_map(|host| host.first_fault()).collect();
    assert!(faults.is_empty(), "{faults:#?}");
}

#[test]
fn unhealthy_hosts_fail_the_table() {
    let hot = Host::with_nvidia("hot", "gpu T4 15360 9000 100 1 0\nheat 86 93 64\n");
    assert!(hot.first_fault().unwrap().contains("heat.gpu"));

    let full = Host::with_disks("pool", &[("srv", "zfs tank rw", 0, 100)]);
    assert!(full.first_fault().unwrap().contains("srv is full"));
}

#[test]
fn pool_of_many_homes_warns() {
    // Together they fill 97 % of the pool.
    let homes: Vec<Disk> =
        (0..300).map(|number| (&*format!("home{number}").leak(), "zfs tank/home rw", 9000, 10)).collect();
    assert!(Host::with_disks("file server", &homes).first_fault().unwrap().contains("pool tank is nearly full"));
}

#[test]
fn full_homes_hide_no_full_disk() {
    let homes = (0..10).map(|number| (&*format!("a/{number}").leak(), "zfs tank/home rw", 0, 100));
    for (others, expected) in [
        ([("a", "zfs tank rw", 900_000, 1), ("z", "ext4 /dev/sdb1 rw", 0, 100)], "z is full"),
        ([("a", "zfs tank rw", 900_000, 1), ("z", "zfs backup rw", 0, 100)], "z is full"),
        ([("a", "zfs tank rw", 9000, 97), ("z", "zfs tank/z rw", 9000, 1)], "pool tank is nearly full"),
    ] {
        let disks: Vec<Disk> = homes.clone().chain(others).collect();
        let fault = Host::with_disks("file server", &disks).first_fault().unwrap();
        assert!(fault.split("; ").next().unwrap().contains(expected) && fault.contains("others:"), "{fault}");
    }
}

#[test]
fn pending_reboot_hides_no_full_disk() {
    let warnings = ["reboot", "load", "disk.tank", "disk.home_ada"]
        .map(|name| HealthCheckResult { level: HealthCheckLevel::Warning, reason: format!("{name}: message") });
    let mut facts = HostFacts::default();
    add_warnings(warnings.into(), &mut facts, usize::MAX);

    let names: Vec<_> = Problem::list(&peer_view("node1", &facts)).into_iter().map(|problem| problem.name).collect();
    assert_eq!(names, ["disk.tank", "disk.home_ada", "load", "reboot"]);
}

fn gpu_hosts() -> Vec<Host> {
    let mig = "gpu H100 81920 39000 100 0 0\nheat 80 89 4\nmig H100_MIG_3g.40gb 40000 39000 100 1 0\n";
    let mut hosts = vec![Host::with_nvidia("H100 with MIG", mig)];
    for (model, mib, celsius, limit, reasons) in NVIDIA_CARDS {
        let script = format!("gpu {model} {mib} {} 100 1 0\nheat {celsius} {limit} {reasons}\n", mib - 100);
        hosts.push(Host::with_nvidia(model, &script));
    }

    for (model, mib, celsius, limit) in AMD_CARDS {
        let machine = Workstation::new();
        machine.add_amd_card(
            0,
            mib,
            &[
                ("product_name", model),
                ("gpu_busy_percent", "100"),
                ("hwmon/hwmon0/temp1_input", &format!("{celsius}000")),
                ("hwmon/hwmon0/temp1_crit", &format!("{limit}000")),
            ],
        );
        hosts.push(Host::with_gpus(model, &machine));
    }
    hosts
}

fn containers() -> Vec<Host> {
    let mut hosts = Vec::new();
    for (quota, cpuset, expected_load) in CPU_LIMITS {
        for (version, memory) in [(1, None), (1, Some(8 << 30)), (2, None), (2, Some(8 << 30))] {
            for lxcfs in [Lxcfs::Absent, Lxcfs::WithNuma, Lxcfs::WithoutNuma] {
                let name =
                    format!("cgroup v{version}, quota {quota:?}, set {cpuset}, memory {memory:?}, lxcfs {lxcfs:?}");
                let mut host = Host { expected_load, ..Host::new(&name) };
                if version == 1 {
                    host.add_cgroup_v1(quota, cpuset, memory);
                } else {
                    host.add_cgroup_v2(quota, cpuset, memory);
                }
                host.add_lxcfs(lxcfs, quota.unwrap_or(cpuset));
                hosts.push(host);
            }
        }
    }
    hosts
}

fn disk_hosts() -> Vec<Host> {
    DISK_LAYOUTS.iter().map(|(name, disks)| Host::with_disks(name, disks)).collect()
}

/// A busy machine, or a container on it.
struct Host {
    name: String,
    files: Workstation,
    mountinfo: String,
    gpus: Option<Gpus>,
    disks: BTreeMap<PathBuf, DiskUsage>,
    expected_load: u64,
}

impl Host {
    fn new(name: &str) -> Self {
        let host = Self {
            name: name.to_owned(),
            files: Workstation::new(),
            mountinfo: String::new(),
            gpus: None,
            disks: BTreeMap::new(),
            expected_load: MACHINE_LOAD,
        };

        host.show_cpus(MACHINE_CPUS);
        host.write("loadavg", format!("{MACHINE_LOAD}.00 30.00 30.00 {}/900 1\n", MACHINE_LOAD + 1));
        host.write("meminfo", "MemTotal: 134217728 kB\nMemAvailable: 16777216 kB\n");
        for resource in ["cpu", "memory", "io"] {
            host.write(&format!("pressure/{resource}"), "some avg10=9.00\nfull avg10=2.00\n");
        }
        host
    }

    fn with_nvidia(name: &str, nvml_script: &str) -> Self {
        Self::with_gpus(name, &Workstation::with_nvidia(nvml_script))
    }

    fn with_gpus(name: &str, machine: &Workstation) -> Self {
        let gpus = machine.read_gpus();
        assert_eq!(gpus.list[0].free, Some(false), "{name}");
        Self { gpus: Some(gpus), ..Self::new(name) }
    }

    fn with_disks(name: &str, disks: &[Disk]) -> Self {
        let mut host = Self::new(name);
        for &(dir, description, free_mib, used_percent) in disks {
            host.mount(dir, description);
            let free_bytes = free_mib << 20;
            let used_bytes = free_bytes * u64::from(used_percent) / u64::from(100 - used_percent).max(1);
            let usage =
                DiskUsage { free_bytes, used_bytes, used_percent, used_inodes_percent: 10, is_out_of_inodes: false };
            host.disks.insert(host.files.path(dir), usage);
        }
        host
    }

    fn write(&self, name: &str, content: impl ToString) {
        // Truncating a file would make ext4 write it to the disk.
        let _ = fs::remove_file(self.files.path(name));
        self.files.write(&[(name, &content.to_string())]);
    }

    fn mount(&mut self, dir: &str, description: &str) {
        let path = self.files.path(dir);
        fs::create_dir_all(&path).unwrap();

        let id = self.mountinfo.lines().count() + 2;
        self.mountinfo += &format!("{id} 1 0:{id} / {} rw - {description}\n", path.display());
        self.write("self/mountinfo", &self.mountinfo);
    }

    fn show_cpus(&self, count: u64) {
        self.write("cpuinfo", "processor : 0\n\n".repeat(count as usize));
        self.write("sysfs/devices/system/cpu/online", format!("0-{}", count - 1));
    }

    /// The page cache fills the memory limit, here and in version 2.
    fn add_cgroup_v1(&mut self, quota: Option<u64>, cpuset: u64, memory: Option<u64>) {
        self.mount("cgroup", "cgroup cgroup rw,cpu,cpuacct,cpuset,memory");
        self.write("self/cgroup", "1:cpu,cpuacct,cpuset,memory:/\n");
        self.write("cgroup/cpu.cfs_quota_us", quota.map_or("-1".to_owned(), |cpus| format!("{cpus}00000")));
        self.write("cgroup/cpu.cfs_period_us", 100_000);
        self.write("cgroup/cpuset.effective_cpus", format!("0-{}", cpuset - 1));

        self.write("cgroup/memory.limit_in_bytes", memory.unwrap_or(u64::MAX / 2));
        self.write("cgroup/memory.usage_in_bytes", 8_u64 << 30);
        self.write("cgroup/memory.stat", "total_inactive_file 4000000000\n");
    }

    fn add_cgroup_v2(&mut self, quota: Option<u64>, cpuset: u64, memory: Option<u64>) {
        self.mount("cgroup", "cgroup2 cgroup2 rw");
        self.write("self/cgroup", "0::/\n");
        self.write("cgroup/cpu.max", quota.map_or("max 100000".to_owned(), |cpus| format!("{cpus}00000 100000")));
        self.write("cgroup/cpuset.cpus.effective", format!("0-{}", cpuset - 1));

        self.write("cgroup/memory.max", memory.map_or("max".to_owned(), |bytes| bytes.to_string()));
        self.write("cgroup/memory.current", 8_u64 << 30);
        self.write("cgroup/memory.stat", "inactive_file 4000000000\n");
        for resource in ["cpu", "memory", "io"] {
            self.write(&format!("cgroup/{resource}.pressure"), "some avg10=3.00\nfull avg10=0.20\n");
        }
    }

    fn add_lxcfs(&mut self, lxcfs: Lxcfs, visible_cpus: u64) {
        match lxcfs {
            Lxcfs::Absent => return,
            Lxcfs::WithNuma => {
                self.write("sysfs/devices/system/node/node0/cpulist", "0-19\n");
                self.write("sysfs/devices/system/node/node1/cpulist", "20-39\n");
            }
            Lxcfs::WithoutNuma => {
                for cpu in 0..MACHINE_CPUS {
                    self.write(&format!("sysfs/bus/cpu/devices/cpu{cpu}"), "");
                }
            }
        }
        self.mount("sysfs/devices/system/cpu", "fuse.lxcfs lxcfs rw");
        self.show_cpus(visible_cpus);
    }

    fn advance_counters(&self, second: u64) {
        let busy_ticks = 100 * second * MACHINE_LOAD;
        let idle_ticks = 100 * second * MACHINE_CPUS - busy_ticks;
        self.write("stat", format!("cpu  {busy_ticks} 0 0 {idle_ticks} 0 0 0 0\n"));

        let micros = 1_000_000 * second * CONTAINER_LOAD;
        self.write("cgroup/cpu.stat", format!("usage_usec {micros}\n"));
        self.write("cgroup/cpuacct.usage", 1000 * micros);
    }

    fn sample(
        &self,
        now: Timestamp,
        machine: &LocalMachine,
        probes: &mut [MetricProbe],
        readings: &mut Readings,
    ) -> HostFacts {
        for probe in probes {
            let open_file_limit = &OpenFileLimit::default();
            let cx = ReadContext { now, mounts: readings.mounts(), open_file_limit, may_block: true };
            let mut value = probe.read(machine, &cx);
            if let MetricValue::LocalDisks(disks, _) = &mut value {
                for disk in disks {
                    disk.usage = self.disks[&disk.path];
                }
            }
            readings.update(now, value);
        }

        let mut facts = readings.to_facts(now);
        if let Some(gpus) = &self.gpus {
            gpus.add_to_facts(&mut facts);
        }
        facts
    }

    /// The first problem or wrong load that a peer would see.
    fn first_fault(&self) -> Option<String> {
        let machine = LocalMachine::new(&self.files.path(""), SystemdSlice::Host);
        let mut probes: Vec<_> =
            Metric::all(&machine, []).into_iter().map(|metric| MetricProbe::new(metric, &machine)).collect();
        let mut readings = Readings::default();
        let mut warnings = Warnings::default();

        for second in (0..=OBSERVED_SECONDS).step_by(60) {
            let now = Timestamp::from_micros(1).after(Duration::from_secs(second));
            self.advance_counters(second);
            let mut facts = self.sample(now, &machine, &mut probes, &mut readings);
            warnings.update(now, &facts, &readings.symptoms(now), Some(95));
            add_warnings(warnings.current(), &mut facts, usize::MAX);

            let problems: Vec<String> =
                Problem::list(&peer_view("node1", &facts)).iter().map(Problem::to_string).collect();
            if !problems.is_empty() {
                return Some(format!("{}: {}", self.name, problems.join("; ")));
            }
            // A container's load needs two samples.
            let load = facts.load.load1_hundredths.map(u64::from);
            if second > 0 && load != Some(100 * self.expected_load) {
                return Some(format!("{}: load of {load:?} hundredths", self.name));
            }
        }
        None
    }
}
