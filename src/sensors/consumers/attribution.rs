//! Divides the CPU time between two scans of `/proc`, and the used memory, among programs. No I/O.
//!
//! A process that ends between the scans leaves its CPU time only in the child counter of the parent that waited for
//! it. That time counts for the parent, so `make` is charged for its short-lived compilers. A *tick* is the kernel's
//! unit of CPU time.

use std::collections::BTreeMap;

use super::scan::{ANCESTORS_MAX, INIT_PID, Process, Scan};
use super::{Measurement, ProgramKey, memory};
use crate::facts::{CONSUMERS_MAX, Usage};
use crate::sensors::procfs::CpuTicks;

/// A program is listed if it reaches one of these amounts.
const LISTED_USAGE_MIN: Usage = Usage { cpu_hundredths: 5, memory_mib: 128 };

/// A program's CPU ticks between the scans.
#[derive(Clone, Copy, Debug, Default)]
struct Estimate {
    /// The ticks of its own processes.
    certain: u64,
    /// The ticks of its children that have ended, which may include time from before the first scan.
    possible: u64,
}

/// The processes of one user that have the same name.
#[derive(Clone, Copy, Debug, Default)]
struct Program {
    ticks: Estimate,
    proportional_kib: u64,
    /// The anonymous memory of its largest process, including what that shares.
    largest_kib: u64,
}

pub(super) fn compare(before: &Scan, after: &Scan) -> Measurement {
    let elapsed = after.taken_at.since(before.taken_at);
    let cpu = after.cpu.since(before.cpu).unwrap_or_default();
    let to_usage = |ticks: u64, kib: u64| Usage {
        cpu_hundredths: CpuTicks::to_cpu_hundredths(ticks, elapsed),
        memory_mib: u32::try_from(kib >> 10).unwrap_or(u32::MAX),
    };

    let estimates = estimate_programs(before, after);
    let ticks = fit_to_total(estimates.values().map(|program| program.ticks), cpu.busy);
    let mut programs = Vec::new();
    for (((uid, name), program), ticks) in estimates.iter().zip(ticks) {
        // One large process, counted with all its shared pages, is enough to list a program. The parent of many workers
        // has only a small share, but its name identifies them.
        if is_worth_listing(to_usage(ticks, program.proportional_kib.max(program.largest_kib))) {
            programs.push(((*uid, (*name).to_owned()), to_usage(ticks, program.proportional_kib)));
        }
    }
    keep_heaviest(&mut programs, to_usage(cpu.total, after.memory.total_kib));

    let mut remainder = to_usage(cpu.busy, after.memory.used_kib);
    for (_, usage) in &programs {
        remainder.cpu_hundredths = remainder.cpu_hundredths.saturating_sub(usage.cpu_hundredths);
        remainder.memory_mib = remainder.memory_mib.saturating_sub(usage.memory_mib);
    }
    Measurement { programs, remainder, are_processes_hidden: after.are_processes_hidden }
}

/// The ticks and KiB of each user's programs. Processes that have ended count for the one that waited for them.
fn estimate_programs<'a>(before: &Scan, after: &'a Scan) -> BTreeMap<(u32, &'a str), Program> {
    let excluded_ticks = excluded_child_ticks(before, after);
    let proportional_kib = memory::proportional_kib(after);
    let mut programs = BTreeMap::<_, Program>::new();
    for (pid, process) in &after.processes {
        let program = programs.entry((process.uid, process.name.as_str())).or_default();

        let (own_before, child_before) =
            before.find(*pid, process).map_or((0, 0), |old| (old.own_ticks, old.child_ticks));
        let excluded = excluded_ticks.get(pid).copied().unwrap_or(0);
        program.ticks.certain += process.own_ticks.saturating_sub(own_before);
        program.ticks.possible += process.child_ticks.saturating_sub(child_before).saturating_sub(excluded);

        program.proportional_kib += proportional_kib[pid];
        program.largest_kib = program.largest_kib.max(process.memory.anonymous_kib);
    }
    programs
}

/// For each process id, the ticks to subtract from the growth of its child counter. `u64::MAX` discards all of it.
///
/// When a child ends, the counter grows by the child's whole lifetime. If the child had 500 ticks at the first scan and
/// ends with 520, then 500 are subtracted. If it belonged to another user, everything is discarded, so that sshd is not
/// charged for a login that has ended.
fn excluded_child_ticks(before: &Scan, after: &Scan) -> BTreeMap<u32, u64> {
    // Init waits for the orphans of all users.
    let mut excluded = BTreeMap::from([(INIT_PID, u64::MAX)]);
    for (pid, process) in &before.processes {
        if after.find(*pid, process).is_some() {
            continue;
        }
        let Some((ancestor_pid, ancestor)) = surviving_ancestor(process, before, after) else { continue };

        let ticks = if ancestor.uid == process.uid { process.own_ticks + process.child_ticks } else { u64::MAX };
        let sum = excluded.entry(ancestor_pid).or_default();
        *sum = sum.saturating_add(ticks);
    }
    excluded
}

fn surviving_ancestor<'a>(process: &Process, before: &Scan, after: &'a Scan) -> Option<(u32, &'a Process)> {
    let mut pid = process.parent;
    for _ in 0..ANCESTORS_MAX {
        let ancestor = before.processes.get(&pid)?;
        if let Some(survivor) = after.find(pid, ancestor) {
            return Some((pid, survivor));
        }
        pid = ancestor.parent;
    }
    None
}

/// Scales the uncertain parts down if the estimates add up to more than the machine's `total`.
fn fit_to_total(estimates: impl Iterator<Item = Estimate> + Clone, total: u64) -> impl Iterator<Item = u64> {
    let certain: u64 = estimates.clone().map(|estimate| estimate.certain).sum();
    let possible: u64 = estimates.clone().map(|estimate| estimate.possible).sum();
    let scale = (total.saturating_sub(certain) as f64 / possible.max(1) as f64).min(1.0);
    estimates.map(move |estimate| estimate.certain + (estimate.possible as f64 * scale).round() as u64)
}

fn is_worth_listing(usage: Usage) -> bool {
    usage.cpu_hundredths >= LISTED_USAGE_MIN.cpu_hundredths || usage.memory_mib >= LISTED_USAGE_MIN.memory_mib
}

/// Keeps the `CONSUMERS_MAX` heaviest programs, ordered by the larger of their shares of the machine's CPUs and memory.
fn keep_heaviest(programs: &mut Vec<(ProgramKey, Usage)>, capacity: Usage) {
    let share = |usage: &Usage| {
        let cpu_share = f64::from(usage.cpu_hundredths) / f64::from(capacity.cpu_hundredths.max(1));
        cpu_share.max(f64::from(usage.memory_mib) / f64::from(capacity.memory_mib.max(1)))
    };

    programs.sort_by(|(_, a), (_, b)| share(b).total_cmp(&share(a)));
    programs.truncate(CONSUMERS_MAX);
}
