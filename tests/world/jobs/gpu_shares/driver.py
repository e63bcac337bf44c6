"""Stands in for the driver of a host's GPUs: driver.py nvml|smi|kfd PROC_ROOT COUNT.

A process holds memory for as long as it lives and /tmp/allocations/GPU.PID has its size in MiB. nvidia-smi omits
the first GPU once /tmp/first-gpu-is-lost exists.
"""

import sys
import time
from pathlib import Path

TOTAL_MIB = 81920
KIND, ROOT, COUNT = sys.argv[1], Path(sys.argv[2]), int(sys.argv[3])


def write(name, text):
    path = ROOT / name
    path.parent.mkdir(parents=True, exist_ok=True)
    (ROOT / "new").write_text(text)
    (ROOT / "new").rename(path)


def allocations(gpu):
    sizes = {}
    for file in Path("/tmp/allocations").glob(f"{gpu}.*"):
        pid = file.suffix[1:]
        try:
            if Path("/proc", pid, "cmdline").read_bytes():
                sizes[pid] = int(file.read_text())
        except (OSError, ValueError):
            continue
        if not (ROOT / pid).is_symlink():
            (ROOT / pid).symlink_to(f"/proc/{pid}")
    return sizes


def write_nvml(gpus):
    lines = []
    for sizes in gpus:
        lines.append(f"gpu NVIDIA_A100 {TOTAL_MIB} {sum(sizes.values())} 0 0 0\n")
        lines += [f"process C {pid} {mib} python\n" for pid, mib in sizes.items()]
    write("nvml", "".join(lines))


def write_smi(gpus):
    rows, processes = [], []
    is_first_lost = Path("/tmp/first-gpu-is-lost").exists()
    for gpu, sizes in enumerate(gpus):
        used = sum(sizes.values())
        index = gpu - is_first_lost
        rows.append(f"GPU-{gpu}, A100, {TOTAL_MIB}, {used}, 0, Default, {index}, 40, Disabled, {TOTAL_MIB - used}\n")
        processes += [f"GPU-{gpu}, {pid}\n" for pid in sizes]
        report = (f"Process ID : {pid}\nType : C\nUsed GPU Memory : {mib} MiB\n" for pid, mib in sizes.items())
        write(f"smi/GPU-{gpu}", "".join(report))
    write("smi/gpus", "".join(rows[1:] if is_first_lost else rows))
    write("smi/processes", "".join(processes))


def write_kfd(gpus):
    kfd = "sysfs/class/kfd/kfd"
    (ROOT / kfd / "proc").mkdir(parents=True, exist_ok=True)
    for gpu, sizes in enumerate(gpus):
        device = f"sysfs/class/drm/card{gpu}/device"
        write(f"{device}/mem_info_vram_total", str(TOTAL_MIB << 20))
        write(f"{device}/mem_info_vram_used", str(sum(sizes.values()) << 20))
        write(f"{device}/product_name", "Instinct MI300")
        write(f"{device}/drm/renderD{128 + gpu}/dev", "")
        write(f"{kfd}/topology/nodes/{gpu}/gpu_id", str(gpu + 1))
        write(f"{kfd}/topology/nodes/{gpu}/properties", f"drm_render_minor {128 + gpu}\n")
        write(f"{device}/vendor", "0x1002")

        known_pids = [process.name for process in (ROOT / kfd / "proc").iterdir()]
        for pid in {*known_pids, *sizes}:
            write(f"{kfd}/proc/{pid}/vram_{gpu + 1}", str(sizes.get(pid, 0) << 20))


deadline = time.monotonic() + 600
while time.monotonic() < deadline:
    {"nvml": write_nvml, "smi": write_smi, "kfd": write_kfd}[KIND]([allocations(gpu) for gpu in range(COUNT)])
    write("driver-is-ready", "")
    time.sleep(0.1)
