//! Attribution on a machine with four busy CPUs and 4 GiB in use.

use super::scan::{Process, ResidentMemory, parse_stat};
use super::*;
use crate::model::Timestamp;
use crate::sensors::procfs::{CpuTicks, MemoryUse};

fn process(name: &str, parent: u32, own_ticks: u64, child_ticks: u64) -> Process {
    Process { name: name.to_owned(), uid: 1000, parent, own_ticks, child_ticks, ..Process::default() }
}

/// Compares two scans that are one second apart.
fn compare(before: &[(u32, Process)], after: &[(u32, Process)]) -> Measurement {
    let scan = |seconds: u64, processes: &[(u32, Process)]| Scan {
        taken_at: Timestamp::default().after(Duration::from_secs(seconds)),
        cpu: CpuTicks { busy: 400 * seconds, total: 400 * seconds },
        memory: MemoryUse { total_kib: 8 << 20, used_kib: 4 << 20, ..MemoryUse::default() },
        processes: processes.iter().cloned().collect(),
        ..Scan::default()
    };
    attribution::compare(&scan(1, before), &scan(2, after))
}

fn cpus(measurement: &Measurement) -> Vec<(&str, u32)> {
    measurement.programs.iter().map(|((_, name), usage)| (name.as_str(), usage.cpu_hundredths)).collect()
}

#[test]
fn short_processes_count_for_their_parent() {
    let before = [(2, process("make", 1, 0, 500)), (3, process("cc", 2, 0, 0)), (4, process("cc1", 3, 9000, 0))];
    let after = [(2, process("make", 1, 0, 9800)), (5, process("cc1", 2, 40, 0))];
    let measurement = compare(&before, &after);
    assert_eq!(cpus(&measurement), [("make", 300), ("cc1", 40)]);
    assert_eq!(measurement.remainder.cpu_hundredths, 60);
}

#[test]
fn root_is_not_blamed_for_ended_logins() {
    let root = |name, child_ticks| Process { uid: 0, ..process(name, 0, 0, child_ticks) };
    let before = [(1, root("init", 0)), (2, root("sshd", 0)), (3, process("python", 2, 50, 0))];
    let measurement = compare(&before, &[(1, root("init", 200)), (2, root("sshd", 250))]);
    assert_eq!((cpus(&measurement), measurement.remainder.cpu_hundredths), (vec![], 400));
}

#[test]
fn reused_id_is_a_new_process() {
    let new = Process { start_ticks: 7, ..process("new", 1, 80, 0) };
    assert_eq!(cpus(&compare(&[(2, process("old", 1, 9000, 0))], &[(2, new)])), [("new", 80)]);
}

/// A parent of 900 MiB with the id `pid`, and two forks that have had `page_faults` each.
fn pool(name: &str, pid: u32, page_faults: u64) -> Vec<(u32, Process)> {
    let memory = ResidentMemory { anonymous_kib: 900 << 10, peak_kib: 900 << 10, ..ResidentMemory::default() };
    let worker = Process { memory, is_fork: true, page_faults, ..process(name, pid, 0, 0) };
    vec![(pid, Process { memory, ..process(name, 1, 0, 0) }), (pid + 1, worker.clone()), (pid + 2, worker)]
}

#[test]
fn doubtful_memory_is_not_attributed() {
    // The workers of b have copied everything. Those of a share everything, but may have had as many page faults.
    for (faults_of_a, is_complete, expected) in
        [(0, true, [2700, 900, 0]), (1 << 20, true, [900, 900, 1800]), (0, false, [900, 900, 1800])]
    {
        let kib = 3600 << 10;
        let scan = Scan {
            memory: MemoryUse { total_kib: 8 << 20, used_kib: kib, anonymous_kib: Some(kib), ..MemoryUse::default() },
            processes: [pool("a", 10, faults_of_a), pool("b", 20, 1 << 20)].concat().into_iter().collect(),
            is_complete,
            ..Scan::default()
        };

        let Measurement { programs, remainder, .. } = attribution::compare(&scan, &scan);
        let usage_of = |wanted: &str| programs.iter().find(|((_, name), _)| name == wanted).unwrap().1;
        assert_eq!([usage_of("b"), usage_of("a"), remainder].map(|usage| usage.memory_mib), expected);
    }
}

#[test]
fn only_a_small_sleeping_process_keeps_its_record() {
    let cpu_time = Some(Duration::from_secs(1));
    let known = Process { cpu_time, ..process("bash", 2, 100, 0) };
    let survivors = [(2, process("sshd", 1, 0, 0))].into();
    assert!(known.is_unchanged(cpu_time, &survivors));

    assert!(!known.is_unchanged(Some(Duration::new(1, 1)), &survivors), "it has run");
    assert!(!Process { cpu_time: None, ..known.clone() }.is_unchanged(None, &survivors), "its time is unknown");
    assert!(!Process { parent: 3, ..known.clone() }.is_unchanged(cpu_time, &survivors), "it has been adopted");
    assert!(!Process { resident_pages: 1 << 20, ..known }.is_unchanged(cpu_time, &survivors), "it is large");
}

#[test]
fn name_cannot_forge_counters() {
    let process = parse_stat("7 (a) R 9\n(b) S 3 0 0 0 -1 0 0 0 0 0 10 20 30 40 20 0 1 0 555 0 66 0").unwrap();
    assert_eq!((process.name.as_str(), process.parent), ("a) R 9\n(b", 3));
    assert_eq!(
        [process.own_ticks, process.child_ticks, process.start_ticks, process.resident_pages],
        [30, 70, 555, 66]
    );
}
