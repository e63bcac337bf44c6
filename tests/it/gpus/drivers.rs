//! The real GPU reader, run against stubs of NVML, `nvidia-smi` and sysfs.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use peermon::facts::GpuState::{self, Busy, Failed, Free, Unavailable, Unknown};
use peermon::facts::{DriverFault, Gpu, Gpus};
use tempfile::TempDir;

use super::{host_with_gpus, matching_slots};
use crate::command::{binary, write_executable};
use crate::support::nvml;
use crate::support::scratch::executable_tempdir;

/// A fake machine whose files a test creates. It hides the real machine's NVML and `nvidia-smi` behind unusable ones.
pub(crate) struct Workstation {
    root: TempDir,
    pub with_library: bool,
}

impl Workstation {
    pub fn new() -> Self {
        let machine = Self { root: executable_tempdir(), with_library: true };
        machine.write(&[("lib/libnvidia-ml.so.1", "")]).install_smi("exit 127");
        machine
    }

    pub fn write(&self, files: &[(&str, &str)]) -> &Self {
        for (name, text) in files {
            let path = self.root.path().join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }
        self
    }

    /// A machine with the NVIDIA driver. `nvml_script` describes what the NVML stub reports.
    pub fn with_nvidia(nvml_script: &str) -> Self {
        let machine = Self::new();
        machine.write(&[("driver/nvidia/version", "NVRM"), ("1/status", ""), ("nvml", nvml_script)]);
        machine
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.root.path().join(name)
    }

    pub fn install_smi(&self, script: &str) -> &Self {
        fs::create_dir_all(self.path("bin")).unwrap();
        write_executable(&self.path("bin/nvidia-smi"), &format!("#!/bin/sh\n{script}\n"));
        self
    }

    /// Adds an NVIDIA card to the PCI bus.
    pub fn add_pci_card(&self, bus: u8, driver: &str, power: &str) -> &Self {
        let uevent = format!("DRIVER={driver}");
        for (name, text) in
            [("class", "0x030000"), ("vendor", "0x10de"), ("uevent", &uevent), ("power/runtime_status", power)]
        {
            self.write(&[(&format!("sysfs/bus/pci/devices/0000:{bus:02x}:00.0/{name}"), text)]);
        }
        self
    }

    /// Adds an idle amdgpu device with 32 GiB of GTT.
    pub fn add_amd_card(&self, card: u8, vram_mib: u64, extra_files: &[(&str, &str)]) -> &Self {
        let common = [
            ("vendor", "0x1002"),
            ("mem_info_vram_total", &(vram_mib << 20).to_string()),
            ("mem_info_vram_used", "0"),
            ("mem_info_gtt_total", "34359738368"),
            ("mem_info_gtt_used", "0"),
        ];
        for (name, text) in common.iter().chain(extra_files) {
            self.write(&[(&format!("sysfs/class/drm/card{card}/device/{name}"), text)]);
        }
        self
    }

    /// Returns the first reading.
    pub fn read_gpus(&self) -> Gpus {
        first_reading(self.spawn_reader())
    }

    pub fn spawn_reader(&self) -> Child {
        let mut command = Command::new(binary());
        command.args(["sense", "--read", "--glance", "--proc-root"]).arg(self.root.path());
        command.env_clear().env("HOME", self.root.path()).env("NVML_STUB", self.path("nvml"));
        command.env("PEERMON_CONFIG_DIR", self.path("etc/peermon"));
        command.env("PATH", format!("{}:/usr/bin:/bin", self.path("bin").display()));
        let library_dir = if self.with_library { nvml::library_dir().to_owned() } else { self.path("lib") };
        command.env("LD_LIBRARY_PATH", library_dir);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap()
    }
}

fn first_reading(mut reader: Child) -> Gpus {
    let mut line = String::new();
    BufReader::new(reader.stdout.take().unwrap()).read_line(&mut line).unwrap();
    let _ = reader.kill();
    reader.wait().unwrap();
    serde_json::from_str(&line).unwrap_or_else(|error| panic!("{error}: {line}"))
}

pub(super) fn states(gpus: &Gpus) -> Vec<GpuState> {
    gpus.list.iter().map(Gpu::state).collect()
}

fn free_flags(gpus: &Gpus) -> Vec<Option<bool>> {
    gpus.list.iter().map(|gpu| gpu.free).collect()
}

#[test]
fn nvidia_gpus_are_read_through_nvml() {
    let gpus = Workstation::with_nvidia(
        "gpu NVIDIA_A100-SXM4-40GB 40960 4 0 0 0\ngpu NVIDIA_A100-SXM4-40GB 40960 30000 97 2 0\n\
         gpu NVIDIA_T4 16384 100 0 1 0\ngpu NVIDIA_T4 16384 0 0 0 2\ngpu NVIDIA_T4 16384 0 0 0 3\n",
    )
    .read_gpus();
    assert_eq!(free_flags(&gpus), [true, false, false, false, true].map(Some));
    let idle = Gpu {
        model: "A100-SXM4-40GB".to_owned(),
        memory_total_bytes: Some(40_960 << 20),
        memory_free_bytes: Some(40_956 << 20),
        utilization_percent: Some(0),
        users: Some(0),
        free: Some(true),
        temperature_celsius: Some(30),
        driver_index: Some(0),
        card_uuid: Some("GPU-NVIDIA A100-SXM4-40GB-0".to_owned()),
        ..Gpu::default()
    };
    assert_eq!(gpus.list[0], idle);
    // Both processes belong to root.
    assert_eq!((gpus.list[1].utilization_percent, gpus.list[1].users), (Some(97), Some(1)));
    assert!(gpus.list[3].closed && !gpus.list[4].closed && gpus.trouble.is_none());
}

#[test]
fn mig_instances_and_lost_gpus_are_listed() {
    let gpus = Workstation::with_nvidia(
        "gpu NVIDIA_A100 40960 0 0 0 0\nmig NVIDIA_A100_MIG_3g.20gb 20000 0 0 0 0\nmig NVIDIA_A100_MIG_1g.5gb 5000 4000 0 1 0\n\
         lost\ngpu NVIDIA_T4 16384 0 0 0 0\n",
    )
    .read_gpus();
    let models: Vec<&str> = gpus.list.iter().map(|gpu| gpu.model.as_str()).collect();
    assert_eq!(models, ["A100 MIG 3g.20gb", "A100 MIG 1g.5gb", "GPU", "T4"]);
    assert_eq!(states(&gpus), [Free, Busy, Failed, Free]);
    assert_eq!(gpus.list[0].utilization_percent, None, "NVML reports no utilisation for a MIG instance");
    let twenty_gpus = "gpu NVIDIA_H200 143771 0 0 0 0\n".repeat(20);
    assert_eq!(
        Gpus::from_host(&host_with_gpus(Workstation::with_nvidia(&twenty_gpus).read_gpus().list)).unwrap().list.len(),
        16
    );
}

#[test]
fn driver_version_mismatch_reports_reboot_needed() {
    let machine = Workstation::with_nvidia("mismatch\n");
    machine.write(&[
        ("sysfs/bus/pci/devices/0000:01:00.0/class", "0x030000\n"),
        ("sysfs/bus/pci/devices/0000:01:00.0/vendor", "0x10de\n"),
        ("driver/nvidia/gpus/0000:01:00.0/information", "Model: \t\t NVIDIA RTX A4000\nIRQ: 1\n"),
    ]);
    let gpus = machine.read_gpus();
    assert_eq!((gpus.trouble, gpus.list[0].model.as_str()), (Some(DriverFault::NeedsReboot), "RTX A4000"));
}

#[test]
fn missing_or_old_nvml_falls_back_to_smi() {
    for with_library in [false, true] {
        let mut machine = Workstation::with_nvidia("old\ngpu NVIDIA_K80 11441 0 0 0 0\n");
        machine.with_library = with_library;
        let script = "case $1 in --query-gpu=*) echo 'GPU-1, Tesla K80, 11441, 9000, 80, Default' ;; *) echo 'GPU-1, 77' ;; esac";
        machine.install_smi(script);
        let gpus = machine.read_gpus();
        assert_eq!((gpus.list[0].model.as_str(), free_flags(&gpus)), ("Tesla K80", vec![Some(false)]));
    }
}

#[test]
fn suspended_gpu_is_not_woken() {
    let machine = Workstation::with_nvidia("gpu NVIDIA_T4 16384 0 0 0 0\n");
    machine.write(&[
        ("sysfs/bus/pci/devices/0000:01:00.0/class", "0x030200\n"),
        ("sysfs/bus/pci/devices/0000:01:00.0/vendor", "0x10de\n"),
        ("sysfs/bus/pci/devices/0000:01:00.0/power/runtime_status", "suspended\n"),
        ("driver/nvidia/gpus/0000:01:00.0/information", "Model: \t\t Tesla T4\n"),
    ]);
    let gpus = machine.read_gpus();
    assert_eq!((gpus.list[0].asleep, gpus.list[0].free, gpus.list[0].model.as_str()), (true, Some(true), "Tesla T4"));
    assert!(!machine.path("nvml.log").exists(), "the library was opened");
}

#[test]
fn invalid_nvml_data_does_not_crash_reader() {
    for nvml_script in ["garbage\ngpu NVIDIA_T4 16384 0 0 3 0\n", "gpu X 0 9 9 0 9\n", ""] {
        let gpus = Workstation::with_nvidia(nvml_script).read_gpus();
        assert!(gpus.list.len() <= 1, "{gpus:?}");
    }
}

#[test]
fn amd_and_intel_gpus_are_read_from_sysfs() {
    let machine = Workstation::new();
    machine.write(&[
        // AMD: a large busy GPU, a suspended one and an integrated one. Intel: one with its own memory and one without.
        ("sysfs/class/drm/card0/device/vendor", "0x1002\n"),
        ("sysfs/class/drm/card0/device/device", "0x7448\n"),
        ("sysfs/class/drm/card0/device/revision", "0x00\n"),
        ("sysfs/class/drm/card0/device/mem_info_vram_total", "51522830336\n"),
        ("sysfs/class/drm/card0/device/mem_info_vram_used", "40000000000\n"),
        ("sysfs/class/drm/card0/device/gpu_busy_percent", "99\n"),
        ("sysfs/class/drm/card1/device/vendor", "0x1002\n"),
        ("sysfs/class/drm/card1/device/product_name", "AMD Instinct MI210\n"),
        ("sysfs/class/drm/card1/device/mem_info_vram_total", "68702699520\n"),
        ("sysfs/class/drm/card1/device/power/runtime_status", "suspended\n"),
        ("sysfs/class/drm/card2/device/vendor", "0x1002\n"),
        ("sysfs/class/drm/card2/device/device", "0x1681\n"),
        ("sysfs/class/drm/card2/device/mem_info_vram_total", "536870912\n"),
        ("sysfs/class/drm/card2/device/mem_info_vram_used", "100000000\n"),
        ("sysfs/class/drm/card2/device/mem_info_gtt_total", "16106127360\n"),
        ("sysfs/class/drm/card2/device/mem_info_gtt_used", "50000000\n"),
        ("sysfs/class/drm/card10/device/vendor", "0x8086\n"),
        ("sysfs/class/drm/card10/device/device", "0x56a0\n"),
        ("sysfs/class/drm/card10/device/tile0/physical_vram_size_bytes", "0x3fa000000\n"),
        ("sysfs/class/drm/card11/device/vendor", "0x8086\n"),
        ("sysfs/class/drm/card0-DP-1/status", "connected\n"),
        ("share/libdrm/amdgpu.ids", "# List\n1.0.0\n7448,\t00,\tAMD Radeon Pro W7900\n"),
    ]);
    let gpus = machine.read_gpus();
    let models: Vec<&str> = gpus.list.iter().map(|gpu| gpu.model.as_str()).collect();
    assert_eq!(models, ["Radeon Pro W7900", "Instinct MI210", "Intel 56a0"]);
    assert_eq!(free_flags(&gpus), [Some(false), Some(true), None]);
    assert!(gpus.list[1].asleep);
    assert_eq!(gpus.list[1].memory_total_bytes, Some(68_702_699_520));
    assert_eq!(gpus.list[2].memory_free_bytes, None);
    assert_eq!(Workstation::new().read_gpus(), Gpus::default());
}

#[test]
fn integrated_graphics_is_opt_in() {
    for carve_out_mib in [512, 8_192] {
        let machine = Workstation::with_nvidia("gpu NVIDIA_RTX_4080 16376 4 0 0 0\n");
        machine.add_amd_card(0, carve_out_mib, &[("mem_info_vram_vendor", "unknown")]);
        assert_eq!(states(&machine.read_gpus()), [Free]);
        machine.write(&[(".config/peermon/peermon.toml", "[sense]\ngpu_integrated = true\n")]);
        assert_eq!(machine.read_gpus().list[1].memory_total_bytes, Some((carve_out_mib + 32_768) << 20));
    }
}

#[test]
fn discrete_amd_gpu_keeps_index_if_igpu_is_skipped() {
    let machine = Workstation::new();
    machine.add_amd_card(0, 512, &[]).add_amd_card(
        1,
        20_464,
        &[("mem_busy_percent", "0"), ("power/runtime_status", "suspended")],
    );
    let host = host_with_gpus(machine.read_gpus().list);
    assert_eq!(["1", "20G", "24G"].map(|request| matching_slots(&host, request)), [0b10, 0b10, 0]);
    assert_eq!(Gpus::from_host(&host).unwrap().list.iter().map(|gpu| gpu.index).collect::<Vec<_>>(), [1]);
}

#[test]
fn kfd_provides_gpu_order_and_processes() {
    let machine = Workstation::new();
    machine.add_amd_card(
        0,
        65_520,
        &[("product_name", "Instinct A"), ("drm/renderD128/dev", ""), ("hwmon/hwmon3/temp1_input", "41000")],
    );
    machine.add_amd_card(1, 65_520, &[("product_name", "Instinct B"), ("uevent", "PCI_SLOT_NAME=0000:c3:00.0")]);
    machine.add_amd_card(2, 2_048, &[("product_name", "Radeon C")]).write(&[
        ("sysfs/class/kfd/kfd/topology/nodes/0/gpu_id", "0"),
        ("sysfs/class/kfd/kfd/topology/nodes/2/gpu_id", "22"),
        ("sysfs/class/kfd/kfd/topology/nodes/2/properties", "location_id 49920\ndomain 0\n"),
        ("sysfs/class/kfd/kfd/topology/nodes/10/gpu_id", "11"),
        ("sysfs/class/kfd/kfd/topology/nodes/10/properties", "drm_render_minor 128\n"),
        ("sysfs/class/kfd/kfd/proc/70/vram_11", "0"),
        ("sysfs/class/kfd/kfd/proc/70/vram_22", "4096"),
        ("70/status", ""),
    ]);
    let gpus = machine.read_gpus();
    assert_eq!(states(&gpus), [Busy, Free, Unavailable]);
    assert_eq!((gpus.list[0].model.as_str(), gpus.list[0].user_names.len()), ("Instinct B", 1));
    assert_eq!(gpus.list[1].temperature_celsius, Some(41));
}

#[test]
fn busy_gpu_is_detected_alongside_suspended_or_vfio_gpus() {
    let machine = Workstation::with_nvidia("gpu NVIDIA_T4 16384 15000 97 1 0\n");
    machine.add_pci_card(1, "vfio-pci", "suspended").add_pci_card(2, "nvidia", "active");
    assert_eq!(states(&machine.read_gpus()), [Busy]);
    // Querying the sleeping card would show it as failed.
    machine.add_pci_card(1, "nvidia", "suspended").write(&[("nvml", "broken\ngpu NVIDIA_T4 16384 15000 97 1 0\n")]);
    assert_eq!(states(&machine.read_gpus()), [Free, Busy]);
}

#[test]
fn nvml_readings_map_to_gpu_states() {
    for (description, expected) in [
        ("gpu A2000 6138 790 1 0 0\ngraphics 790\n", &[Free][..]),
        ("gpu A2000 6138 5000 0 0 0\n", &[Busy]),
        ("gpu A2000 6138 5000 0 0 0\ngraphics 300\n", &[Busy]),
        ("gpu A6000 49140 3100 98 0 0\ngraphics 3100\n", &[Busy]),
        ("gpu A6000 49140 40000 0 0 0\ngraphics 40000\n", &[Busy]),
        // The utilisation sample lags behind the end of a job.
        ("gpu A6000 49140 2 98 0 0\n", &[Free]),
        ("gpu A30 24576 1 0 0 0\nmig-mode\n", &[Unavailable]),
        ("gpu A40 46068 2 0 0 0\nbroken\nlost\ngpu A40 46068 2 0 0 0\n", &[Free, Failed, Failed, Free]),
        ("gpu GB10 0 0 0 1 0\nunified\n", &[Busy]),
    ] {
        assert_eq!(states(&Workstation::with_nvidia(description).read_gpus()), expected, "{description}");
    }
}

#[test]
fn unified_memory_gpu_reports_host_memory() {
    let machine = Workstation::with_nvidia("gpu NVIDIA_GB10 0 0 0 0 0\nunified\n");
    machine.write(&[("meminfo", "MemTotal: 125829120 kB\nMemAvailable: 115343360 kB\n")]);
    let host = host_with_gpus(machine.read_gpus().list);
    assert_eq!(["1", "100G", "115G"].map(|request| matching_slots(&host, request)), [1, 1, 0]);
}

#[test]
fn early_r535_driver_lists_processes_via_nvidia_smi() {
    for (version, expected) in [("535.54.03", Busy), ("535.104.05", Free)] {
        let machine = Workstation::with_nvidia(&format!("driver {version}\ngpu T4 16384 100 0 0 0\n"));
        assert_eq!(states(&machine.install_smi("echo 'GPU-T4-0, 1'").read_gpus()), [expected]);
    }
}

#[test]
fn smi_output_maps_to_gpu_states() {
    let mut machine = Workstation::with_nvidia("");
    machine.with_library = false;
    machine.install_smi(
        "case $* in *' -i '*) exit 255;; --query-compute*) echo 'GPU-c, 1'; exit 255;;
         -L) printf 'GPU 4: A30 (UUID: GPU-e)\\nGPU 5: A30 (UUID: GPU-f)\\n  MIG 1g.6gb\\n'; exit;; esac
         echo 'Unable to determine the device handle for GPU1'
         echo 'GPU-a, NVIDIA RTX A2000, 6138, 790, 1, Default, 0, 35, Enabled, 5348, [N/A]'
         echo 'GPU-c, Tesla K80, 11441, 90, 0, Exclusive_Process, 2, 50, Disabled, 11351, [N/A]'
         echo 'GPU-d, GB10, [N/A], [N/A], [N/A], Default, 3, [N/A], Disabled, [N/A], [N/A]'
         echo 'GPU-e, A30, 24576, 1, [N/A], Default, 4, 30, Disabled, 24575, Enabled'
         echo 'GPU-f, A30, 24576, 1, [N/A], Default, 5, 30, Disabled, 24575, Enabled'
         exit 255",
    );
    let gpus = machine.read_gpus();
    assert_eq!(states(&gpus), [Free, Failed, Busy, Free, Unavailable, Unknown]);
    assert_eq!((gpus.list[0].memory_free_bytes, gpus.list[0].temperature_celsius), (Some(5_348 << 20), Some(35)));
    assert!(gpus.list[2].closed && gpus.list[3].unified_memory);
}

#[test]
fn gpu_reader_takes_a_sample_on_request() {
    let machine = Workstation::with_nvidia("gpu T4 16384 9000 0 1 0\n");
    let mut reader = machine.spawn_reader();
    let (mut input, output) = (reader.stdin.take().unwrap(), reader.stdout.take().unwrap());
    let start = Instant::now();
    let readings = BufReader::new(output).lines().take(13).inspect(|_| input.write_all(b"\n").unwrap()).count();
    let _ = reader.kill();
    reader.wait().unwrap();
    // Without requests, 13 readings take a minute.
    assert!(readings == 13 && start.elapsed() < Duration::from_secs(50));
}

#[test]
fn reader_names_its_process() {
    let machine = Workstation::new();
    let mut reader = crate::support::process::Process(machine.spawn_reader());
    BufReader::new(reader.0.stdout.as_mut().unwrap()).read_line(&mut String::new()).unwrap();
    assert_eq!(fs::read_to_string(format!("/proc/{}/comm", reader.0.id())).unwrap(), "peermon-sense\n");
}
