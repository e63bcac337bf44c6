//! Identifies the parent process and checks whether other processes are still running.

use std::ffi::OsString;
use std::fs;
use std::io;
use std::os::unix::ffi::OsStringExt;
use std::path::PathBuf;

/// The position of the start time in `/proc/PID/stat`, counted after the name, which is the second field and may
/// contain spaces (proc_pid_stat(5): field 22).
const START_TIME_FIELD: usize = 19;

/// The process that started this one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Parent {
    /// `PID.START`, if `/proc` has both. It is unique over time and among machines that share a home directory.
    pub unique_id: String,
    /// Its executable, if that is visible.
    pub executable: Option<PathBuf>,
    /// Its command name, truncated to 15 bytes by the kernel.
    pub name: String,
    /// Its arguments, without the program name.
    pub arguments: Vec<OsString>,
}

impl Parent {
    /// The parent of this process.
    pub fn current() -> io::Result<Self> {
        let proc_dir = PathBuf::from(format!("/proc/{}", nix::unistd::getppid()));
        let cmdline = fs::read(proc_dir.join("cmdline"))?;
        let args = cmdline.split(|byte| *byte == 0).map(|arg| OsString::from_vec(arg.to_vec()));
        let mut arguments: Vec<OsString> = args.skip(1).collect();
        // Each argument is NUL-terminated.
        arguments.pop();
        Ok(Self {
            unique_id: parse_unique_id(&fs::read_to_string(proc_dir.join("stat"))?)
                .ok_or(io::ErrorKind::InvalidData)?,
            executable: fs::read_link(proc_dir.join("exe")).ok(),
            name: fs::read_to_string(proc_dir.join("comm")).unwrap_or_default().trim_end().to_owned(),
            arguments,
        })
    }
}

/// Identifies this process's PID namespace. It differs between machines and containers, which may share a home
/// directory.
pub fn pid_namespace_id() -> io::Result<String> {
    let boot_id = fs::read_to_string("/proc/sys/kernel/random/boot_id")?;
    let namespace_link = fs::read_link("/proc/self/ns/pid")?;
    let digits: String = namespace_link.to_string_lossy().chars().filter(char::is_ascii_digit).collect();
    Ok(format!("{}-{digits}", boot_id.split('-').next().unwrap_or_default()))
}

/// Whether the process with this [`Parent::unique_id`], in this PID namespace, is still running.
pub fn is_running(unique_id: &str) -> bool {
    let pid = unique_id.split('.').next().and_then(|pid| pid.parse().ok());
    pid.and_then(unique_id_of).as_deref() == Some(unique_id)
}

/// A globally unique identifier of process `pid`: `PID START NAMESPACE`.
#[must_use]
pub fn identity(pid: u32) -> Option<String> {
    Some(format!("{} {}", unique_id_of(pid)?.replace('.', " "), pid_namespace_id().ok()?))
}

/// The [`Parent::unique_id`] of process `pid`, or `None` if it does not exist or is a zombie.
fn unique_id_of(pid: u32) -> Option<String> {
    parse_unique_id(&fs::read_to_string(format!("/proc/{pid}/stat")).ok()?)
}

fn parse_unique_id(stat: &str) -> Option<String> {
    let (pid, rest) = stat.split_once(' ')?;
    let fields: Vec<&str> = rest.rsplit_once(')')?.1.split_whitespace().collect();
    let has_ended = matches!(fields.first(), Some(&("Z" | "X")));
    Some(format!("{pid}.{}", fields.get(START_TIME_FIELD).filter(|_| !has_ended)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_pid_and_start_time_despite_odd_name() {
        let stat = "77 (a) b) S 1 77 77 0 -1 4194560 9 0 0 0 0 0 0 0 20 0 1 0 13001 7 8 18446744073709551615";
        assert_eq!(parse_unique_id(stat).as_deref(), Some("77.13001"));
        for text in ["", "77", "77 (a", "77 (a) S 1 2 3", &stat.replace(" S ", " Z ")] {
            assert_eq!(parse_unique_id(text), None, "{text}");
        }
    }

    #[test]
    fn finds_parent_process() {
        let parent = Parent::current().unwrap();
        assert!(parent.unique_id.starts_with(&format!("{}.", nix::unistd::getppid())), "{parent:?}");
        assert!(parent.executable.is_some() && !parent.name.is_empty() && is_running(&parent.unique_id), "{parent:?}");
        assert!(pid_namespace_id().unwrap().len() > 9, "{:?}", pid_namespace_id());
    }

    #[test]
    fn reused_pid_does_not_count_as_running() {
        let pid = nix::unistd::getppid();
        for stale_id in [format!("{pid}.1"), "99999999.1".into(), "self.1".into(), String::new()] {
            assert!(!is_running(&stale_id), "{stale_id}");
        }
    }
}
