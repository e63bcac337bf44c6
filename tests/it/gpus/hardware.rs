//! Behaviour of real cards and drivers that a simple reading of their interfaces gets wrong.

use std::fs;
use std::io::{BufRead, BufReader, Write};

use peermon::cli::render::gpus::rows;
use peermon::facts::GpuState::{Busy, Failed, Free};
use peermon::facts::{Gpus, gpu_inventory};

use super::drivers::{Workstation, states};
use super::{host_with_gpus, matching_slots};

/// A process: its type, MiB and name.
type Process = (&'static str, u64, &'static str);

const COMPOSITOR: Process = ("C+G", 30, "/usr/bin/kwin_wayland");
const PANEL: Process = ("G", 300, "/usr/bin/plasmashell");
const MPS_SERVER: Process = ("C", 28, "nvidia-cuda-mps-server");

/// The same card, with 48 GiB of which the driver keeps 600 MiB, read through NVML and through `nvidia-smi`.
fn read_both_ways(utilization: u8, processes: &[Process]) -> [Gpus; 2] {
    let used: u64 = processes.iter().map(|(_, mib, _)| mib).sum();
    let mut script = format!("gpu A6000 49152 {used} {utilization} 0 0\nreserved 600\n");
    let (mut apps, mut report) = (String::new(), "GPU 00000000:01:00.0\n    Processes\n".to_owned());
    for (pid, (kind, mib, name)) in (100..).zip(processes) {
        script += &format!("process {kind} {pid} {mib} {name}\n");
        report += &format!("Process ID : {pid}\n  Type : {kind}\n  Name : {name}\n  Used GPU Memory : {mib} MiB\n");
        if kind.contains('C') {
            apps += &format!("GPU-a, {pid}\n");
        }
    }
    let row = format!("GPU-a, A6000, 49152, {used}, {utilization}, Default, 0, 40, Enabled, {}", 48_552 - used);
    let mut machine = Workstation::with_nvidia(&script);
    let through_nvml = machine.read_gpus();
    machine.with_library = false;
    machine.install_smi(&format!(
        "case $1 in --query-gpu=*) echo '{row}';; --query-compute*) printf '{apps}';; -q) printf '{report}';; esac"
    ));
    [through_nvml, machine.read_gpus()]
}

#[test]
fn idle_desktop_leaves_gpu_free() {
    for gpus in read_both_ways(3, &[COMPOSITOR, PANEL, ("C+G", 200, "/usr/lib/chromium/chromium")]) {
        assert_eq!((states(&gpus), gpus.list[0].users), (vec![Free], Some(0)));
    }
}

#[test]
fn compute_job_makes_desktop_gpu_busy() {
    for (utilization, job) in [
        (5, ("C", 150, "ffmpeg")),
        (0, ("C+G", 400, "/opt/venv/bin/python3")),
        (0, ("C+G", 3_000, "blender")),
        (90, ("C+G", 400, "blender")),
    ] {
        for gpus in read_both_ways(utilization, &[COMPOSITOR, PANEL, job]) {
            assert_eq!(states(&gpus), [Busy], "{job:?}");
        }
    }
}

#[test]
fn rendering_job_is_no_desktop() {
    for gpus in read_both_ways(50, &[COMPOSITOR, PANEL, ("C+G", 6_000, "/opt/venv/bin/python3")]) {
        assert_eq!(gpus.list[0].to_shareable(0).unwrap().offered_mib, 48_552 - 330);
    }
}

#[test]
fn rendering_job_makes_headless_gpu_busy() {
    let gpus = Workstation::with_nvidia("gpu T4 16384 200 0 0 0\nprocess C+G 7 200 simulator\n").read_gpus();
    assert_eq!(states(&gpus), [Busy]);
}

#[test]
fn desktop_process_makes_exclusive_mode_gpu_unavailable() {
    let gpus = Workstation::with_nvidia("gpu T4 16384 30 0 0 3\nprocess C+G 7 30 kwin_wayland\n").read_gpus();
    assert!(gpus.list[0].closed);
}

#[test]
fn mps_server_without_clients_leaves_gpu_free() {
    for (processes, expected) in [
        (&[MPS_SERVER][..], Free),
        (&[MPS_SERVER, ("M", 200, "solver")], Busy),
        (&[MPS_SERVER, ("M+C", 200, "solver")], Busy),
        (&[("C", 500, MPS_SERVER.2)], Busy),
    ] {
        for gpus in read_both_ways(0, processes) {
            assert_eq!(states(&gpus), [expected], "{processes:?}");
        }
    }
}

#[test]
fn running_nvidia_mps_service_is_reported_to_peers() {
    let machine = Workstation::with_nvidia(&"gpu T4 16384 0 0 0 0\n".repeat(2));
    let has_mps = || Gpus::from_host(&host_with_gpus(machine.read_gpus().list)).unwrap().list[1].mps;
    assert!(!has_mps());
    machine.write(&[("77/comm", "nvidia-cuda-mps\n")]);
    assert!(has_mps());
}

#[test]
fn driver_reserved_memory_counts_as_neither_free_nor_used() {
    for gpus in read_both_ways(0, &[("C", 1_000, "solver")]) {
        assert_eq!(gpus.list[0].memory_free_bytes, Some(47_552 << 20));
        let used_mib = rows(&host_with_gpus(gpus.list))[0].memory_used_bytes.unwrap() >> 20;
        // Reports round up to 1/254 of the card.
        assert!((1_000..1_200).contains(&used_mib), "{used_mib}");
    }
}

#[test]
fn nvml_is_reinitialised_only_after_gpu_failure() {
    for (second_card, expected) in [("", 1), ("lost\n", 3)] {
        let machine = Workstation::with_nvidia(&format!("gpu T4 16384 9000 0 1 0\n{second_card}"));
        let mut reader = machine.spawn_reader();
        let (mut input, output) = (reader.stdin.take().unwrap(), reader.stdout.take().unwrap());
        let mut readings = BufReader::new(output).lines();
        let count = readings.by_ref().take(3).inspect(|_| input.write_all(b"\n").unwrap()).count();
        reader.kill().unwrap();
        reader.wait().unwrap();
        let initialisations = fs::read_to_string(machine.path("nvml.log")).unwrap().lines().count();
        assert_eq!((count, initialisations.min(3)), (3, expected));
    }
}

#[test]
fn gpus_needing_reset_or_repair_are_reported_as_failed() {
    // Field 230 is the recovery action, 145 a remapping failure and 144 a pending remapping.
    let script =
        ["230 1", "230 2", "230 4", "145 1", "144 1"].map(|field| format!("gpu A100 40960 0 0 0 0\nfield {field}\n"));
    let mut machine = Workstation::with_nvidia(&script.concat());
    let expected = [Failed, Failed, Failed, Failed, Free];
    assert_eq!(states(&machine.read_gpus()), expected);
    machine.with_library = false;
    machine.install_smi(
        "case $1 in --query-remapped*) printf 'GPU-3, 1\\nGPU-4, 0\\n';; --query-gpu=*) i=0
           for action in Reset Reboot 'Drain and Reset' None None; do
             echo \"GPU-$i, A100, 40960, 0, 0, Default, $i, 30, Disabled, 40400, Disabled, $action\"; i=$((i + 1))
           done;; esac",
    );
    assert_eq!(states(&machine.read_gpus()), expected);
}

#[test]
fn bus_reset_and_system_reboot_mean_failed() {
    let script = [5, 6, 7].map(|action| format!("gpu A100 40960 0 0 0 0\nfield 230 {action}\n"));
    assert_eq!(states(&Workstation::with_nvidia(&script.concat()).read_gpus()), [Free, Failed, Failed]);
}

#[test]
fn nvidia_smi_query_drops_unsupported_columns() {
    let mut machine = Workstation::with_nvidia("");
    machine.with_library = false;
    machine.install_smi(
        "case $1 in *mig.mode*) exit 2;; --query-gpu=*) echo 'GPU-a, K80, 11441, 0, 0, Default, 0, 30, Disabled, 11441';; esac",
    );
    assert_eq!(states(&machine.read_gpus()), [Free]);
}

#[test]
fn shared_mig_memory_is_divided_between_instances() {
    let machine = Workstation::with_nvidia(
        "gpu H100 81000 0 0 0 0\nmig H100_MIG_1c.3g.40gb 40000 20 0 0 0\nmig H100_MIG_2c.3g.40gb 40000 20 0 0 0\n\
         mig H100_MIG_2g.20gb 20000 20 0 0 0\n",
    );
    let host = host_with_gpus(machine.read_gpus().list);
    assert_eq!(["12G", "18G", "24G", "36G"].map(|request| matching_slots(&host, request)), [0b111, 0b110, 0b010, 0]);
}

#[test]
fn wsl_gpu_is_found_without_kernel_module() {
    let machine = Workstation::new();
    machine.write(&[("nvml", "gpu RTX_4060 8188 1200 2 0 0\n")]);
    assert_eq!(states(&machine.read_gpus()), []);
    // The memory in use belongs to the Windows desktop.
    assert_eq!(states(&machine.write(&[("dev/dxg", "")]).read_gpus()), [Free]);
}

#[test]
fn old_radeon_with_a_fan_counts_as_discrete_gpu() {
    let machine = Workstation::new();
    machine.add_amd_card(0, 2_048, &[("mem_info_vram_vendor", "unknown"), ("hwmon/hwmon2/pwm1", "90")]);
    assert_eq!(machine.read_gpus().list[0].memory_total_bytes, Some(2 << 30));
}

#[test]
fn inventory_explains_unusable_gpus() {
    let gpus = Workstation::with_nvidia("gpu T4 16384 0 0 0 2\ngpu A30 24576 1 0 0 0\nmig-mode\n").read_gpus();
    assert_eq!(
        gpu_inventory([&host_with_gpus(gpus.list)]),
        "1 x A30 (24G, MIG enabled without instances), 1 x T4 (16G, compute disabled)"
    );
}

#[test]
fn heat_is_judged_by_the_card() {
    // Reason 4 is the power limit, 32 the software's thermal slowdown and 64 the hardware's.
    let cards = ["88 0 64", "86 87 32", "87 87 0", "83 95 32", "88 95 4", "50 87 96", "80 0 0"];
    let mut machine =
        Workstation::with_nvidia(&cards.map(|heat| format!("gpu V100 16384 0 0 0 0\nheat {heat}\n")).concat());
    let overheating = |gpus: Gpus| gpus.list.iter().map(|gpu| gpu.overheating).collect::<Vec<_>>();
    assert_eq!(overheating(machine.read_gpus()), [true, false, true, false, false, false, false]);

    machine.with_library = false;
    machine.install_smi(
        "case $* in *thermal*GPU-0) echo Active;; *thermal*) echo 'Not Active';;
           --query-gpu=*) for i in 0 1; do echo \"GPU-$i, V100, 16384, 0, 0, Default, $i, 88\"; done;; esac",
    );
    assert_eq!(overheating(machine.read_gpus()), [true, false]);
}
