//! Reads NVIDIA GPUs from the CSV output of `nvidia-smi`, for static builds and old drivers.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::{Command, Stdio};

use super::heat::{ThermalState, is_overheating};
use super::idle::{GpuActivity, GraphicsUsage};
use super::processes::{self, Process};
use super::{FreeGpuThresholds, nvidia};
use crate::facts::{Gpu, GpuUnusableReason};
use crate::sensors::machine::LocalMachine;

/// The columns of a GPU query. Each of the last two is left out if the driver rejects it: they came with R450 and R570.
const COLUMNS: [&str; 12] = [
    "uuid",
    "name",
    "memory.total",
    "memory.used",
    "utilization.gpu",
    "compute_mode",
    "index",
    "temperature.gpu",
    "display_active",
    "memory.free",
    "mig.mode.current",
    "gpu_recovery_action",
];
const OPTIONAL_COLUMN_COUNT: usize = 2;
const EXIT_INVALID_ARGUMENT: i32 = 2;

const CSV_FORMAT_ARG: &str = "--format=csv,noheader,nounits";

/// The start of the line that replaces the row of a failed card.
const CARD_ERROR_LINE_PREFIX: &str = "Unable to ";

/// Values that mean a failed card. Other values in brackets are merely unknown.
const FAILED_CARD_VALUES: [&str; 3] = ["[GPU is lost]", "[GPU requires reset]", "[Unknown Error]"];

/// Parts of the recovery actions that mean a failed card. "Drain and Reset" is one of them.
const RESET_REQUIRED_ACTIONS: [&str; 2] = ["Reset", "Reboot"];

/// Where WSL 2 mounts the program. A service's `PATH` lacks that directory.
const WSL_NVIDIA_SMI_PATH: &str = "/usr/lib/wsl/lib/nvidia-smi";

/// Reads every card. `pci_cards` is what the kernel lists.
pub(super) fn read_all(machine: &LocalMachine, pci_cards: &[Gpu], thresholds: FreeGpuThresholds) -> Vec<Gpu> {
    let text = query_gpus(&[]);
    let processes = ComputeProcesses::read();
    let remap_failure_uuids = uuids_with_remap_failure();
    let parse = |line: &str| {
        let gpu = parse_row(machine, line, processes.as_ref(), thresholds)?;
        let has_remap_failure = gpu.card_uuid.as_ref().is_some_and(|uuid| remap_failure_uuids.contains(uuid));
        Some(if has_remap_failure { gpu.into_unusable(GpuUnusableReason::Failed) } else { gpu })
    };

    // A failed card prints an error line instead of a row, so count the cards first: rows 0 and 2 mean at least three.
    // A card without a row is queried alone, and counts as failed if that gives no row either.
    let rows = (0..=u8::MAX).zip(text.lines().filter_map(parse));
    let mut rows: BTreeMap<_, _> = rows.map(|(position, gpu)| (gpu.driver_index.unwrap_or(position), gpu)).collect();
    let failures = text.lines().filter(|line| line.starts_with(CARD_ERROR_LINE_PREFIX)).count();
    let listed_count = rows.last_key_value().map_or(0, |(index, _)| usize::from(*index) + 1).max(rows.len() + failures);
    // Some versions stop at the first failed card, but still answer for the others one by one.
    let count = if failures > 0 { listed_count.max(pci_cards.len()) } else { listed_count };

    let read_card = |index: u8| {
        let gpu = rows.remove(&index).or_else(|| query_gpus(&["-i", &index.to_string()]).lines().find_map(parse));
        Gpu {
            driver_index: Some(index),
            ..gpu.unwrap_or_else(|| nvidia::failed_gpu(pci_cards.get(usize::from(index))))
        }
    };
    (0..=u8::MAX).take(count).map(read_card).collect()
}

/// The output of a GPU query. One failed card makes the exit code non-zero, so the code is not checked.
fn query_gpus(selection: &[&str]) -> String {
    let query_first_columns = |count: usize| {
        let (code, text) = run_nvidia_smi(
            &[&[&format!("--query-gpu={}", COLUMNS[..count].join(",")), CSV_FORMAT_ARG], selection].concat(),
        );
        (code != Some(EXIT_INVALID_ARGUMENT)).then_some(text)
    };
    (COLUMNS.len() - OPTIONAL_COLUMN_COUNT..=COLUMNS.len()).rev().find_map(query_first_columns).unwrap_or_default()
}

/// The cards that have run out of spare memory rows.
fn uuids_with_remap_failure() -> Vec<String> {
    let (_, text) = run_nvidia_smi(&["--query-remapped-rows=gpu_uuid,remapped_rows.failure", CSV_FORMAT_ARG]);
    let rows = text.lines().filter_map(|line| line.split_once(','));
    rows.filter(|(_, failure)| matches!(failure.trim(), "1" | "Yes")).map(|(uuid, _)| uuid.trim().to_owned()).collect()
}

/// The exit code and standard output of `nvidia-smi`.
fn run_nvidia_smi(args: &[&str]) -> (Option<i32>, String) {
    let program = if Path::new(WSL_NVIDIA_SMI_PATH).exists() { WSL_NVIDIA_SMI_PATH } else { "nvidia-smi" };
    let output = Command::new(program).args(args).stdin(Stdio::null()).stderr(Stdio::null()).output();
    output.map(|output| (output.status.code(), String::from_utf8_lossy_owned(output.stdout))).unwrap_or_default()
}

/// The compute processes of all cards, as pairs of card UUID and process id.
#[derive(Debug)]
pub(super) struct ComputeProcesses(Vec<(String, u32)>);

impl ComputeProcesses {
    pub fn read() -> Option<Self> {
        let (code, text) = run_nvidia_smi(&["--query-compute-apps=gpu_uuid,pid", CSV_FORMAT_ARG]);
        let rows = text.lines().filter_map(|line| line.split_once(','));
        // A process whose id is hidden still occupies the card.
        let rows: Vec<_> = rows.map(|(uuid, pid)| (uuid.trim().to_owned(), pid.trim().parse().unwrap_or(0))).collect();
        (code == Some(0) || !rows.is_empty()).then_some(Self(rows))
    }

    /// The compute processes of one card and, if there are any, its other processes.
    pub fn processes_on_card(&self, uuid: &str) -> Vec<Process> {
        let pids: Vec<u32> = self.0.iter().filter(|(card, _)| card == uuid).map(|(_, pid)| *pid).collect();
        // Only this report has the types of processes.
        let mut list = if pids.is_empty() {
            Vec::new()
        } else {
            parse_processes(&run_nvidia_smi(&["-q", "-d", "PIDS", "-i", uuid]).1)
        };

        for pid in pids {
            if list.iter().all(|process| process.pid != pid) {
                list.push(Process { pid, is_compute: true, ..Process::default() });
            }
        }
        list
    }
}

/// Parses the `KEY : VALUE` lines of `nvidia-smi -q -d PIDS`.
fn parse_processes(report: &str) -> Vec<Process> {
    let mut list: Vec<Process> = Vec::new();
    for (key, value) in report.lines().filter_map(|line| line.split_once(':')) {
        match (key.trim(), value.trim(), list.last_mut()) {
            ("Process ID", pid, _) => {
                list.push(Process { pid: pid.parse().unwrap_or(0), is_compute: true, ..Process::default() });
            }
            // C is compute, G graphics and M a client of MPS. They combine, as in C+G.
            ("Type", kind, Some(process)) => {
                process.is_compute = kind != "G";
                process.is_graphics = kind.contains('G');
            }
            ("Name", name, Some(process)) => name.clone_into(&mut process.name),
            ("Used GPU Memory", size, Some(process)) => process.bytes = parse_mib(size.trim_end_matches(" MiB")),
            _ => {}
        }
    }
    list
}

fn parse_mib(mib: &str) -> Option<u64> {
    mib.parse::<u64>().ok()?.checked_mul(1 << 20)
}

fn parse_row(
    machine: &LocalMachine,
    line: &str,
    processes: Option<&ComputeProcesses>,
    thresholds: FreeGpuThresholds,
) -> Option<Gpu> {
    let columns: Vec<&str> = line.split(',').map(str::trim).collect();
    let (&[uuid, name, total, used, utilization, mode], optional) = columns.split_first_chunk()?;
    let [index, temperature, display, free, mig, recovery] =
        std::array::from_fn(|column| optional.get(column).copied().unwrap_or_default());

    let mut gpu = Gpu {
        model: nvidia::model_name(name),
        utilization_percent: utilization.parse().ok(),
        temperature_celsius: temperature.parse().ok(),
        overheating: is_overheating(temperature.parse().ok(), || read_thermal_state(uuid)),
        driver_index: index.parse().ok(),
        card_uuid: Some(uuid.to_owned()),
        ..Gpu::default()
    };
    nvidia::set_memory(&mut gpu, parse_mib(total), parse_mib(used), parse_mib(free));

    if RESET_REQUIRED_ACTIONS.iter().any(|action| recovery.contains(action))
        || [name, total, used, utilization].iter().any(|value| FAILED_CARD_VALUES.contains(value))
    {
        return Some(gpu.into_unusable(GpuUnusableReason::Failed));
    }
    if mig == "Enabled" {
        // The CSV queries do not cover instances, so a card that has some stays in an unknown state.
        return Some(if has_mig_instances(uuid) { gpu } else { gpu.into_unusable(GpuUnusableReason::NoMigInstances) });
    }
    if ["[N/A]", "[Not Supported]"].contains(&total) {
        nvidia::set_unified_memory(machine, &mut gpu);
    }

    let is_exclusive = mode.starts_with("Exclusive");
    let list = processes.map(|processes| processes.processes_on_card(uuid));
    let compute_processes =
        list.as_ref().map(|list| processes::jobs(list, display == "Enabled", is_exclusive, gpu.memory_total_bytes));
    // If the graphics processes' size is unknown, assume a desktop unless the display is disabled. Under WSL, assume
    // one even then, because the Windows desktop is hidden.
    let graphics = match list.map(|list| processes::graphics(&list, compute_processes.as_deref())) {
        Some(held @ GraphicsUsage::KnownBytes(_)) => held,
        _ if display == "Disabled" && !nvidia::is_wsl(machine) => GraphicsUsage::Unreported,
        _ => GraphicsUsage::Desktop,
    };

    let activity = GpuActivity { compute_processes, graphics, used_bytes: parse_mib(used), is_exclusive };
    let gpu = thresholds.set_gpu_users_and_availability(machine, gpu, &activity);
    Some(if mode == "Prohibited" { gpu.into_unusable(GpuUnusableReason::ComputeDisabled) } else { gpu })
}

fn read_thermal_state(uuid: &str) -> ThermalState {
    let query = "--query-gpu=clocks_throttle_reasons.hw_thermal_slowdown";
    let (_, text) = run_nvidia_smi(&[query, CSV_FORMAT_ARG, "-i", uuid]);
    ThermalState { has_hardware_slowdown: text.trim() == "Active", limit_celsius: None }
}

fn has_mig_instances(uuid: &str) -> bool {
    let (_, listing) = run_nvidia_smi(&["-L"]);
    listing
        .lines()
        .skip_while(|line| !line.contains(uuid))
        .nth(1)
        .is_some_and(|line| line.trim_start().starts_with("MIG"))
}
