//! Counts physical cores from the CPU topology in sysfs.

use std::collections::BTreeSet;
use std::fs;

use super::cgroup::processor_ranges;
use super::machine::{ThisMachine, read};
use super::procfs::allowed_processors;

/// The cores that have at least one online, allowed hardware thread. `None` if the topology is not visible.
pub(super) fn physical_cores(machine: &ThisMachine) -> Option<u32> {
    let allowed = allowed_processors(&machine.proc).and_then(|list| processor_ranges(&list));
    let siblings = |entry: fs::DirEntry| {
        let cpu: u32 = entry.file_name().to_str()?.strip_prefix("cpu")?.parse().ok()?;
        let is_allowed = allowed.as_ref().is_none_or(|ranges| ranges.iter().any(|range| range.contains(&cpu)));
        // Offline CPUs have no topology directory.
        is_allowed.then(|| read(&entry.path().join("topology/thread_siblings_list")))?
    };
    let cpus = fs::read_dir(machine.sys.join("devices/system/cpu")).ok()?;
    let cores: BTreeSet<String> = cpus.flatten().filter_map(siblings).collect();
    u32::try_from(cores.len()).ok().filter(|cores| *cores > 0)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sense::Slice;

    #[test]
    fn counts_hybrid_cpus_within_the_affinity() {
        let root = tempfile::tempdir().unwrap();
        let machine = ThisMachine::at(root.path(), Slice::Host);
        assert_eq!(physical_cores(&machine), None);
        for (cpu, siblings) in ["0-1", "0-1", "2-3", "2-3", "4", "5"].into_iter().enumerate() {
            let folder = machine.sys.join(format!("devices/system/cpu/cpu{cpu}/topology"));
            fs::create_dir_all(&folder).unwrap();
            fs::write(folder.join("thread_siblings_list"), siblings).unwrap();
        }
        assert_eq!(physical_cores(&machine), Some(4));
        fs::create_dir(root.path().join("1")).unwrap();
        fs::write(root.path().join("1/status"), "Cpus_allowed_list:\t0-1,5\n").unwrap();
        assert_eq!(physical_cores(&machine), Some(2));
    }
}
