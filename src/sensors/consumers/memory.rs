//! Estimates the proportional memory size of each process, in which a shared page is divided among its users. The
//! kernel's own figure needs permission to trace the process, so this uses counters that every user can read. No I/O.
//!
//! - Processes that may share pages form a *group*, such as a parent and its forks.
//! - At first, a group is assumed to share all that it can. A parent and two forks of 900 MiB each then use 900 MiB
//!   together, and the other 1,800 MiB are their *overlap*.
//! - If the machine uses more memory than these estimates add up to, some of the overlap consists of private *copies*.
//!   A program is charged only for the copies that no other program could have made.

use std::collections::BTreeMap;

use super::scan::{ANCESTORS_MAX, Process, Scan};
use crate::os::sysconf;

/// KiB by process id.
type Sizes = BTreeMap<u32, u64>;

/// A borrowed `ProgramKey`: a user id and a command name.
type ProgramRef<'a> = (u32, &'a str);

/// Processes that may share pages.
#[derive(Debug, Default)]
struct Group<'a> {
    program: ProgramRef<'a>,
    /// How much each member may share with the others.
    parts: Sizes,
    /// By how much the sum of the parts is assumed to overstate the memory.
    overlap: u64,
    /// How much of the overlap the members' page faults could have turned into copies.
    faulted: u64,
}

impl Group<'_> {
    fn assume_full_overlap(&mut self) {
        self.overlap = self.parts.values().sum::<u64>() - self.parts.values().max().unwrap_or(&0);
    }

    /// Subtracts the overlap from the members' `sizes`, in proportion to their parts.
    fn subtract_overlap(&self, sizes: &mut Sizes) {
        let parts: Sizes = self.parts.iter().map(|(pid, part)| (*pid, sizes[pid].min(*part))).collect();
        let sum = parts.values().sum();
        for (pid, part) in parts {
            sizes.entry(pid).and_modify(|size| *size -= scale_down(part, self.overlap, sum));
        }
    }
}

/// The anonymous and shared memory of every process.
pub(super) fn proportional_kib(scan: &Scan) -> Sizes {
    let mut sizes = divide(scan, |process| process.memory.anonymous_kib, fork_groups(scan), scan.memory.anonymous_kib);

    // Divide only the shared memory that is mapped, because an unmapped file in a tmpfs belongs to no process. The
    // kernel's mapped total also includes ordinary files. Those take at least as much as any one process has mapped, so
    // that amount is subtracted.
    let file_kib = scan.processes.values().map(|process| process.memory.file_kib).max().unwrap_or(0);
    let mapped_kib = scan.memory.mapped_kib.map_or(u64::MAX, |kib| kib.saturating_sub(file_kib));
    let shared_kib = scan.memory.shared_kib.map(|kib| kib.min(mapped_kib));
    for (pid, kib) in divide(scan, |process| process.memory.shared_kib, shared_memory_groups(scan), shared_kib) {
        *sizes.entry(pid).or_default() += kib;
    }
    sizes
}

/// Divides one kind of memory among the processes. `resident` gives each one's size including shared pages, and `total`
/// is how much of this kind the machine uses.
fn divide(scan: &Scan, resident: fn(&Process) -> u64, mut groups: Vec<Group<'_>>, total: Option<u64>) -> Sizes {
    let mut sizes: Sizes = scan.processes.iter().map(|(pid, process)| (*pid, resident(process))).collect();
    groups.iter_mut().for_each(Group::assume_full_overlap);

    if scan.is_complete
        && let Some(total) = total
    {
        // With every process visible, the excess of their sizes over the total is what they really share.
        let true_overlap = sizes.values().sum::<u64>().saturating_sub(total);
        // First assume that each page fault has copied at most one page.
        find_copies(&mut groups, true_overlap, |group| group.overlap.min(group.faulted));
        // Then drop that limit, because a single fault can fill a huge page.
        find_copies(&mut groups, true_overlap, |group| group.overlap);
    }
    for group in &groups {
        group.subtract_overlap(&mut sizes);
    }

    // The sum can still exceed the total: unrelated programs can map the same segment, and the kernel can merge equal
    // pages.
    let sum = sizes.values().sum();
    for size in sizes.values_mut() {
        *size = scale_down(*size, total.unwrap_or(scan.memory.used_kib), sum);
    }
    sizes
}

/// Reduces the overlap of the groups that must hold copies. `possible` gives the most that a group can have copied.
///
/// Each program is charged for the memory that would stay unexplained even if all others had copied their most. If
/// 1,800 MiB are unexplained and the others can have copied 1,000, this program has copied at least 800 MiB.
fn find_copies(groups: &mut [Group<'_>], true_overlap: u64, possible: fn(&Group<'_>) -> u64) {
    let unexplained = groups.iter().map(|group| group.overlap).sum::<u64>().saturating_sub(true_overlap);
    let mut possible_by_program = BTreeMap::<ProgramRef<'_>, u64>::new();
    for group in groups.iter() {
        *possible_by_program.entry(group.program).or_default() += possible(group);
    }

    let possible_in_all: u64 = possible_by_program.values().sum();
    for group in groups {
        let own = possible_by_program[&group.program];
        group.overlap -= scale_down(possible(group), unexplained.saturating_sub(possible_in_all - own), own);
    }
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct ForkGroupKey {
    parent_start_ticks: Option<u64>,
    parent_pid: u32,
    uid: u32,
    code_kib: u64,
}

/// Each parent with the children that it has forked, oldest parent first. Only they can share anonymous pages.
fn fork_groups(scan: &Scan) -> Vec<Group<'_>> {
    let page_kib = sysconf::page_bytes() >> 10;
    let mut groups = BTreeMap::<_, Group<'_>>::new();
    for (pid, child) in scan.processes.iter().filter(|(_, process)| process.is_fork) {
        let parent = fork_parent(scan, child);
        let key = ForkGroupKey {
            parent_start_ticks: parent.map(|parent| parent.start_ticks),
            parent_pid: child.parent,
            uid: child.uid,
            code_kib: child.memory.code_kib,
        };
        let group = groups.entry(key).or_default();

        // A child has inherited at most its parent's peak size. The parent's current size is no bound, because it may
        // have freed the pages since.
        let inherited = child.memory.anonymous_kib.min(parent.map_or(u64::MAX, |parent| parent.memory.peak_kib));
        group.program = (child.uid, &child.name);
        group.parts.insert(*pid, inherited);
        group.faulted += inherited.min(child.page_faults.saturating_mul(page_kib));
        // The parent shares at most what its largest child inherited, and at most its own size.
        if let Some(parent) = parent {
            let part = group.parts.entry(child.parent).or_default();
            *part = inherited.min(parent.memory.anonymous_kib).max(*part);
        }
    }
    groups.into_values().collect()
}

/// The processes of each program, together with their forks.
fn shared_memory_groups(scan: &Scan) -> Vec<Group<'_>> {
    let mut groups = BTreeMap::<ProgramRef<'_>, Group<'_>>::new();
    for (pid, process) in scan.processes.iter().filter(|(_, process)| process.memory.shared_kib > 0) {
        let lineage = std::iter::successors(Some(process), |process| fork_parent(scan, process));
        let founder = lineage.take(ANCESTORS_MAX).last().unwrap_or(process);
        let program = (founder.uid, founder.name.as_str());

        let group = groups.entry(program).or_insert_with(|| Group { program, ..Group::default() });
        group.parts.insert(*pid, process.memory.shared_kib);
    }
    groups.into_values().collect()
}

/// The process from which `process` was forked, unless `process` has called exec since. A parent whose code has another
/// size runs another program, and so has only adopted the process.
fn fork_parent<'a>(scan: &'a Scan, process: &Process) -> Option<&'a Process> {
    if !process.is_fork {
        return None;
    }
    scan.processes.get(&process.parent).filter(|parent| parent.memory.code_kib == process.memory.code_kib)
}

/// Multiplies `amount` by a fraction, unless that is more than 1.
fn scale_down(amount: u64, numerator: u64, denominator: u64) -> u64 {
    if numerator >= denominator {
        return amount;
    }
    (u128::from(amount) * u128::from(numerator) / u128::from(denominator)) as u64
}
