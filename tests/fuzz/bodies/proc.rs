//! Sampling of local metrics from files with arbitrary contents.

use std::cell::RefCell;
use std::fs;
use std::path::Path;

use peermon::facts::HostFacts;
use peermon::sensors::{SystemdSlice, sample};
use tempfile::TempDir;

/// The files that an input can name, relative to a fake root directory.
const FILES: [&str; 26] = [
    "proc/loadavg",
    "proc/meminfo",
    "proc/cpuinfo",
    "proc/stat",
    "proc/uptime",
    "proc/1/status",
    "proc/self/cgroup",
    "proc/self/mountinfo",
    "cgroup/cpu.max",
    "cgroup/cpuset.cpus.effective",
    "cgroup/memory.max",
    "cgroup/memory.current",
    "cgroup/memory.stat",
    "cgroup/cpu.cfs_quota_us",
    "cgroup/cpu.cfs_period_us",
    "cgroup/cpuset.effective_cpus",
    "cgroup/memory.limit_in_bytes",
    "cgroup/memory.usage_in_bytes",
    "cgroup/user.slice/memory.max",
    "cgroup/user.slice/user-7.slice/cpu.max",
    "cgroup/user.slice/user-7.slice/cpuset.cpus.effective",
    "cgroup/user.slice/user-7.slice/memory.max",
    "cgroup/user.slice/user-7.slice/memory.current",
    "cgroup/user.slice/user-7.slice/memory.stat",
    "cgroup/user.slice/user-7.slice/memory.limit_in_bytes",
    "cgroup/user.slice/user-7.slice/cpu.cfs_quota_us",
];

/// In an input, this is replaced with the path of the fake root, because mount points are absolute.
const ROOT_PLACEHOLDER: &str = "ROOT";

/// Fuzzes a file tree. A line `> NAME` precedes the contents of each file. Text before the first such line is
/// written to every file in `/proc`.
///
/// An unreadable metric must be unknown rather than zero, and the known metrics must be consistent.
pub fn proc(bytes: &[u8]) -> bool {
    thread_local! { static FAKE_ROOT: FakeRoot = FakeRoot::new(); }
    FAKE_ROOT.with(|fake_root| {
        fake_root.write(bytes);
        let root = fake_root.dir.path().join("proc");
        let is_known = check_sample(sample(&root, SystemdSlice::Host));
        check_sample(sample(&root, SystemdSlice::User)) || is_known
    })
}

/// Checks a sample and returns whether any metric is known.
fn check_sample(sample: HostFacts) -> bool {
    let HostFacts { load, cores, memory_total_mib, uptime_seconds, .. } = sample;
    assert_ne!(cores, Some(0));
    assert_ne!(memory_total_mib, Some(0));
    if let (Some(total), Some(available)) = (memory_total_mib, load.memory_available_mib) {
        assert!(available <= total, "{available} of {total} MiB are available");
    }
    cores.or(load.load1_hundredths).or(memory_total_mib).is_some() || uptime_seconds.is_some()
}

/// One directory that all inputs reuse. Only changed files are rewritten.
struct FakeRoot {
    dir: TempDir,
    /// The contents of each of [`FILES`], or `None` if it is missing.
    contents: RefCell<Vec<Option<Vec<u8>>>>,
}

impl FakeRoot {
    fn new() -> Self {
        // Prefer a directory in memory, so that fuzzing does not wait for a disk.
        let mut builder = tempfile::Builder::new();
        builder.prefix("peermon-fuzz-");
        let dir = builder.tempdir_in("/dev/shm").or_else(|_| builder.tempdir()).expect("create the fake root");
        for file in FILES {
            let path = dir.path().join(file);
            fs::create_dir_all(path.parent().unwrap_or(Path::new("/"))).expect("create directories in the fake root");
        }
        Self { dir, contents: RefCell::new(vec![None; FILES.len()]) }
    }

    /// Updates the files to match the input.
    fn write(&self, bytes: &[u8]) {
        let root = self.dir.path().to_string_lossy().into_owned();
        let sections = split_sections(bytes);
        let mut contents = self.contents.borrow_mut();
        for (file, current) in FILES.iter().zip(contents.iter_mut()) {
            let applies_to_file = |name: Option<&[u8]>, content: &[u8]| match name {
                Some(name) => file.as_bytes() == name,
                None => file.starts_with("proc/") && !content.is_empty(),
            };
            let section = sections.iter().rev().find(|(name, content)| applies_to_file(*name, content));
            let content = section.map(|(_, content)| replace(content, ROOT_PLACEHOLDER.as_bytes(), root.as_bytes()));
            if *current != content {
                let path = self.dir.path().join(file);
                match &content {
                    Some(content) => fs::write(path, content).expect("write a file in the fake root"),
                    None => fs::remove_file(path).expect("remove an existing file"),
                }
                *current = content;
            }
        }
    }
}

/// Splits an input into file names and contents.
fn split_sections(bytes: &[u8]) -> Vec<(Option<&[u8]>, &[u8])> {
    let mut sections: Vec<(Option<&[u8]>, &[u8])> = Vec::new();
    let mut name = None;
    let (mut start, mut end) = (0, 0);
    for line in bytes.split_inclusive(|byte| *byte == b'\n') {
        if let Some(next_name) = line.strip_prefix(b"> ") {
            sections.push((name, &bytes[start..end]));
            name = Some(next_name.trim_ascii());
            start = end + line.len();
        }
        end += line.len();
    }
    sections.push((name, &bytes[start.min(end)..end]));
    sections
}

/// Replaces every occurrence of `pattern` in `bytes` with `replacement`.
fn replace(bytes: &[u8], pattern: &[u8], replacement: &[u8]) -> Vec<u8> {
    let mut out = Vec::with_capacity(bytes.len());
    let mut rest = bytes;
    while let Some(first) = rest.first() {
        match rest.strip_prefix(pattern) {
            Some(after_match) => {
                out.extend_from_slice(replacement);
                rest = after_match;
            }
            None => {
                out.push(*first);
                rest = &rest[1..];
            }
        }
    }
    out
}
