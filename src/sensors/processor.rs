//! Reads the CPU's model and maximum clock, each until it is known. The cpufreq driver may load after the daemon.

use std::{env, fs};

use super::cpus::CPU_DIRECTORY;
use super::machine::{LocalMachine, read};
use super::source::{CachedFile, ReadContext};
use crate::facts::Processor;

/// Below a CPU's directory, in kHz.
const MAX_CLOCK_FILE: &str = "cpufreq/cpuinfo_max_freq";

#[derive(Debug, Default)]
pub(super) struct ProcessorReader {
    /// Empty if the kernel names no model, as on most Arm machines.
    model: Option<String>,
    max_mhz: Option<u32>,
}

impl ProcessorReader {
    pub fn read(&mut self, machine: &LocalMachine, cx: &ReadContext<'_>) -> Option<Processor> {
        if self.model.is_none() {
            self.model = CachedFile::required(machine.proc.join("cpuinfo")).fold_lines(cx, keep_first_model);
        }
        if self.max_mhz.is_none() {
            self.max_mhz = read_max_mhz(machine);
        }

        let model = self.model.clone().unwrap_or_default();
        // A mock `/proc` that describes no CPU gets none, because the architecture below is that of this program.
        if model.is_empty() && self.max_mhz.is_none() && !machine.uses_real_proc {
            return None;
        }
        Some(Processor { max_mhz: self.max_mhz, architecture: env::consts::ARCH.to_owned(), model })
    }
}

fn keep_first_model(model: &mut String, line: &[u8]) {
    // POWER machines use the key `cpu`.
    if model.is_empty()
        && let Some((key, value)) = String::from_utf8_lossy(line).split_once(':')
        && matches!(key.trim(), "model name" | "cpu")
    {
        *model = value.split_whitespace().collect::<Vec<_>>().join(" ");
    }
}

/// The maximum clock of the fastest core. The cores of one CPU can differ, and a lone job gets the fastest.
fn read_max_mhz(machine: &LocalMachine) -> Option<u32> {
    let directory = machine.sys.join(CPU_DIRECTORY);
    if !directory.join("cpu0").join(MAX_CLOCK_FILE).exists() {
        return None;
    }

    let files: Vec<_> = fs::read_dir(directory).ok()?.flatten().map(|cpu| cpu.path().join(MAX_CLOCK_FILE)).collect();
    let khz: u32 = files.iter().filter_map(|file| read(file)?.trim().parse().ok()).max()?;
    Some(khz / 1000).filter(|mhz| *mhz > 0)
}
