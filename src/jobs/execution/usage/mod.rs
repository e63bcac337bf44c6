//! Measures the memory and CPU time of a running job, for `peermon jobs` and to warn if it exceeds its reservation.
//!
//! This has its own thread, because reading a process's memory map can block.

mod excess;
mod pace;
pub mod published;
mod sample;

use std::fs::File;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;
use std::{process, thread};

use nix::sys::signal::kill;
use nix::time::ClockId;
use nix::unistd::Pid;
use procfs::process::Stat;

use super::channel::warn;
use super::descendants::{ProcessTree, reaped_usage};
use crate::jobs::records::ResourceUsage;
use crate::jobs::ticket::ReservationTicket;
use crate::model::job::{JobId, Resources};
use crate::os::{clock, threads};
use excess::ExcessCheck;
use pace::{Pace, STEADY_PAUSE};
use published::{GpuFindings, MemoryFile, MemoryUse};
use sample::{LARGE_PROCESS_BYTES, Sample};

/// The shortest pause before a sample. A shorter job is never measured.
const SAMPLE_INTERVAL_MIN: Duration = Duration::from_secs(1);

/// This much of the thread's CPU time does not lengthen its pauses, because most jobs grow in their first seconds.
const INITIAL_CPU_ALLOWANCE: Duration = Duration::from_millis(10);

#[derive(Default)]
struct Findings {
    peak_bytes: Option<u64>,
    /// The pids of the last sample's *large* processes: those big enough to be likely victims of an out-of-memory kill.
    large_processes: Vec<i32>,
}

#[derive(Clone)]
pub(super) struct UsageMonitor {
    tree: ProcessTree,
    reserved: Resources,
    findings: Arc<Mutex<Findings>>,
    /// The job, and the file to which its holder writes.
    gpu_file: Option<(JobId, Arc<File>)>,
}

impl UsageMonitor {
    pub fn start(tree: ProcessTree, ticket: Option<ReservationTicket>) -> Self {
        let reserved = ticket.as_ref().map(ReservationTicket::resources).unwrap_or_default();
        let create_gpu_file = |id| Some((id, Arc::new(GpuFindings::create_file(id).ok()?)));
        let gpu_file = ticket.as_ref().map(ReservationTicket::job_id).and_then(create_gpu_file);
        let monitor = Self { tree, reserved, findings: Arc::default(), gpu_file };
        let shared = monitor.clone();
        threads::spawn(move || shared.keep_sampling(ticket.as_ref()));
        monitor
    }

    /// What the job has used, once it has ended.
    pub fn total(&self) -> Option<ResourceUsage> {
        let usage = reaped_usage()?;
        // The kernel knows a single process's peak even if it fell between two samples.
        let peak_total_memory_bytes = self.findings().peak_bytes.map(|bytes| bytes.max(usage.peak_memory_bytes));
        Some(ResourceUsage { peak_total_memory_bytes, peak_gpu_memory_bytes: self.gpu_findings().peak_bytes, ..usage })
    }

    pub fn gpu_findings(&self) -> GpuFindings {
        self.gpu_file.as_ref().map_or_default(|(id, _)| GpuFindings::read(*id, process::id()))
    }

    /// Whether the job has reserved memory, and is known to have used more.
    pub fn has_exceeded_memory(&self) -> bool {
        let peak_bytes =
            self.total().map_or(0, |usage| usage.peak_total_memory_bytes.unwrap_or(usage.peak_memory_bytes));
        self.reserved.memory_mib > 0 && peak_bytes > u64::from(self.reserved.memory_mib) << 20
    }

    pub fn running_processes(&self) -> Vec<Stat> {
        self.tree.running_processes()
    }

    /// The large processes of the last sample that still exist.
    pub fn large_processes(&self) -> Vec<i32> {
        let mut findings = self.findings();
        findings.large_processes.retain(|pid| kill(Pid::from_raw(*pid), None).is_ok());
        findings.large_processes.clone()
    }

    /// Whether a process is large now, or was before it ended. This does not depend on the samples.
    pub fn has_had_large_process(&self) -> bool {
        reaped_usage().is_some_and(|usage| usage.peak_memory_bytes >= LARGE_PROCESS_BYTES)
            || !sample::large_processes(&self.tree.running_processes()).is_empty()
    }

    /// Samples the job in rounds, and pauses so that sampling takes little CPU time.
    ///
    /// Each round reads the kernel's cheap counters. It then sleeps for 1,000 times the CPU time that this took, but at
    /// least a second: a reading of 3 ms is followed by a sleep of 3 s.
    ///
    /// Measuring the memory is costly, so `Pace` decides which rounds do it. That cost does not lengthen the sleep.
    fn keep_sampling(&self, ticket: Option<&ReservationTicket>) {
        let mut excess = ExcessCheck::new(self.reserved, clock::now());
        thread::sleep(SAMPLE_INTERVAL_MIN);
        // If the file fails, `jobs` shows no memory until the job has ended.
        let file = ticket.and_then(|ticket| MemoryFile::create(ticket.job_id()).ok());
        // The CPU time that must not lengthen the next sleep: the allowance, earlier rounds and memory measurements.
        let mut paid_cpu_time = INITIAL_CPU_ALLOWANCE;
        let mut pace = Pace::default();
        let mut measured_at = clock::now();

        loop {
            let processes = self.tree.running_processes();
            let sample = Sample::take(&processes);
            self.findings().large_processes = sample.large_processes;
            if let Some(warning) = excess.check_cpus(sample.cpu_time, clock::now()) {
                warn(&warning);
            }

            if clock::now().since(measured_at) >= pace.pause(sample.counters) {
                let cpu_time_before = thread_cpu_time();
                let memory = sample::measure_memory(&processes);
                let cost = thread_cpu_time() - cpu_time_before;
                pace.record(sample.counters, memory.total_bytes, cost);
                paid_cpu_time += cost;
                measured_at = clock::now();

                self.record(memory.total_bytes, file.as_ref());
                // Mapped files do not count against the reservation, because the kernel can drop their pages.
                if let Some(warning) = excess.check_memory(memory.total_bytes.saturating_sub(memory.file_bytes)) {
                    warn(&warning);
                }
            }

            let cost = thread_cpu_time().saturating_sub(paid_cpu_time);
            paid_cpu_time += cost;
            thread::sleep(SAMPLE_INTERVAL_MIN.max(cost * STEADY_PAUSE));
        }
    }

    fn record(&self, current_bytes: u64, file: Option<&MemoryFile>) {
        let mut findings = self.findings();
        let peak_bytes = findings.peak_bytes.unwrap_or(0).max(current_bytes);
        findings.peak_bytes = Some(peak_bytes);
        if let Some(file) = file {
            let _ = file.write(MemoryUse { current_bytes, peak_bytes, peak_gpu_bytes: None });
        }
    }

    fn findings(&self) -> MutexGuard<'_, Findings> {
        self.findings.lock().expect("a panic ends the process")
    }
}

fn thread_cpu_time() -> Duration {
    ClockId::CLOCK_THREAD_CPUTIME_ID.now().expect("Linux has this clock").into()
}
