//! Reads NVIDIA GPUs from the CSV output of `nvidia-smi`, for static builds and old drivers.

use std::collections::BTreeMap;
use std::process::{Command, Stdio};

use super::idle::{Activity, Graphics};
use super::{FreeRule, nvidia};
use crate::facts::{Gpu, GpuUnusable};
use crate::sensors::machine::LocalMachine;

const QUERY: &str =
    "--query-gpu=uuid,name,memory.total,memory.used,utilization.gpu,compute_mode,index,temperature.gpu,display_active";

/// Drivers before R450 reject this column.
const MIG_COLUMN: &str = ",mig.mode.current";
const EXIT_INVALID_ARGUMENT: i32 = 2;

const CSV_FORMAT: &str = "--format=csv,noheader,nounits";

/// The start of the line that replaces the row of a failed card.
const FAILED_CARD_PREFIX: &str = "Unable to ";

/// Values that mean a failed card. Other values in brackets are merely unknown.
const FAILED_VALUES: [&str; 3] = ["[GPU is lost]", "[GPU requires reset]", "[Unknown Error]"];

/// Reads every card. `pci_cards` is what the kernel lists.
pub(super) fn read_all(machine: &LocalMachine, pci_cards: &[Gpu], rule: FreeRule) -> Vec<Gpu> {
    let text = query(&[]);
    let processes = Processes::read();
    let parse = |line: &str| parse_row(machine, line, processes.as_ref(), rule);
    let rows = (0..=u8::MAX).zip(text.lines().filter_map(parse));
    let mut rows: BTreeMap<u8, Gpu> = rows.map(|(position, gpu)| (gpu.driver_index.unwrap_or(position), gpu)).collect();
    let failures = text.lines().filter(|line| line.starts_with(FAILED_CARD_PREFIX)).count();
    let listed_count = rows.last_key_value().map_or(0, |(index, _)| usize::from(*index) + 1).max(rows.len() + failures);
    // Some versions stop at the first failed card, but still answer for the others one by one.
    let count = if failures > 0 { listed_count.max(pci_cards.len()) } else { listed_count };
    let read_card = |index: u8| {
        let gpu = rows.remove(&index).or_else(|| query(&["-i", &index.to_string()]).lines().find_map(parse));
        Gpu {
            driver_index: Some(index),
            ..gpu.unwrap_or_else(|| nvidia::failed_gpu(pci_cards.get(usize::from(index))))
        }
    };
    (0..=u8::MAX).take(count).map(read_card).collect()
}

/// The output of a GPU query. One failed card makes the exit code non-zero, so the code is not checked.
fn query(selection: &[&str]) -> String {
    let query_columns = |columns: &str| run(&[&[columns, CSV_FORMAT], selection].concat());
    match query_columns(&format!("{QUERY}{MIG_COLUMN}")) {
        (Some(EXIT_INVALID_ARGUMENT), _) => query_columns(QUERY).1,
        (_, text) => text,
    }
}

/// The exit code and standard output of `nvidia-smi`.
fn run(args: &[&str]) -> (Option<i32>, String) {
    let output = Command::new("nvidia-smi").args(args).stdin(Stdio::null()).stderr(Stdio::null()).output();
    output
        .map(|output| (output.status.code(), String::from_utf8_lossy(&output.stdout).into_owned()))
        .unwrap_or_default()
}

/// The compute processes of all cards, as pairs of card UUID and process id.
#[derive(Debug)]
pub(super) struct Processes(Vec<(String, u32)>);

impl Processes {
    pub fn read() -> Option<Self> {
        let (code, text) = run(&["--query-compute-apps=gpu_uuid,pid", CSV_FORMAT]);
        let rows = text.lines().filter_map(|line| line.split_once(','));
        // A process whose id is hidden still occupies the card.
        let rows: Vec<_> = rows.map(|(uuid, pid)| (uuid.trim().to_owned(), pid.trim().parse().unwrap_or(0))).collect();
        (code == Some(0) || !rows.is_empty()).then_some(Self(rows))
    }

    pub fn pids_on_card(&self, uuid: &str) -> Vec<u32> {
        self.0.iter().filter(|(card, _)| card == uuid).map(|(_, pid)| *pid).collect()
    }
}

fn parse_row(machine: &LocalMachine, line: &str, processes: Option<&Processes>, rule: FreeRule) -> Option<Gpu> {
    let columns: Vec<&str> = line.split(',').map(str::trim).collect();
    let (&[uuid, name, total, used, utilization, mode], optional) = columns.split_first_chunk()?;
    let [index, temperature, display, mig] =
        std::array::from_fn(|column| optional.get(column).copied().unwrap_or_default());
    let bytes = |mib: &str| mib.parse::<u64>().ok().map(|mib| mib << 20);
    let mut gpu = Gpu {
        model: nvidia::model_name(name),
        memory_total_bytes: bytes(total),
        memory_free_bytes: bytes(total).zip(bytes(used)).map(|(total, used)| total.saturating_sub(used)),
        utilization_percent: utilization.parse().ok(),
        temperature_celsius: temperature.parse().ok(),
        driver_index: index.parse().ok(),
        card_uuid: Some(uuid.to_owned()),
        ..Gpu::default()
    };
    if [name, total, used, utilization].iter().any(|value| FAILED_VALUES.contains(value)) {
        return Some(gpu.into_unusable(GpuUnusable::Failed));
    }
    if mig == "Enabled" {
        // The CSV queries do not cover instances, so a card that has some stays in an unknown state.
        return Some(if has_instances(uuid) { gpu } else { gpu.into_unusable(GpuUnusable::NoMigInstances) });
    }
    if ["[N/A]", "[Not Supported]"].contains(&total) {
        nvidia::use_system_memory(machine, &mut gpu);
    }
    let activity = Activity {
        compute: processes.map(|processes| processes.pids_on_card(uuid)),
        graphics: if display == "Disabled" { Graphics::Unlisted } else { Graphics::Desktop },
        used_bytes: bytes(used),
        is_exclusive: mode.starts_with("Exclusive"),
    };
    let gpu = rule.apply(machine, gpu, &activity);
    Some(if mode == "Prohibited" { gpu.into_unusable(GpuUnusable::ComputeDisabled) } else { gpu })
}

fn has_instances(uuid: &str) -> bool {
    let (_, listing) = run(&["-L"]);
    listing
        .lines()
        .skip_while(|line| !line.contains(uuid))
        .nth(1)
        .is_some_and(|line| line.trim_start().starts_with("MIG"))
}
