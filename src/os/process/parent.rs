//! Identifies the parent process and checks whether other processes are still running.

use std::ffi::OsString;
use std::fs;
use std::io;
use std::os::unix::ffi::OsStringExt;
use std::path::PathBuf;

/// The position of the start time in `/proc/PID/stat`, counted after the name, which is the second field and may
/// contain spaces (proc_pid_stat(5): field 22).
const START_TIME: usize = 19;

/// The process that started this one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Parent {
    /// `PID.START`, if `/proc` has both. It is unique over time and among machines that share a home directory.
    pub mark: String,
    /// Its executable, if that is visible.
    pub program: Option<PathBuf>,
    /// Its command name, truncated to 15 bytes by the kernel.
    pub name: String,
    /// Its arguments, without the program name.
    pub arguments: Vec<OsString>,
}

impl Parent {
    /// The parent of this process.
    pub fn of_process() -> io::Result<Self> {
        let folder = PathBuf::from(format!("/proc/{}", nix::unistd::getppid()));
        let words = fs::read(folder.join("cmdline"))?;
        let words = words.split(|byte| *byte == 0).map(|word| OsString::from_vec(word.to_vec()));
        let mut arguments: Vec<OsString> = words.skip(1).collect();
        // Each argument is NUL-terminated.
        arguments.pop();
        Ok(Self {
            mark: mark(&fs::read_to_string(folder.join("stat"))?).ok_or(io::ErrorKind::InvalidData)?,
            program: fs::read_link(folder.join("exe")).ok(),
            name: fs::read_to_string(folder.join("comm")).unwrap_or_default().trim_end().to_owned(),
            arguments,
        })
    }
}

/// Identifies this process's PID namespace. It differs between machines and containers, which may share a home
/// directory.
pub fn realm() -> io::Result<String> {
    let boot = fs::read_to_string("/proc/sys/kernel/random/boot_id")?;
    let numbers = fs::read_link("/proc/self/ns/pid")?;
    let digits: String = numbers.to_string_lossy().chars().filter(char::is_ascii_digit).collect();
    Ok(format!("{}-{digits}", boot.split('-').next().unwrap_or_default()))
}

/// Whether the process with this [`Parent::mark`], in this [`realm`], is still running.
pub fn lives(wanted: &str) -> bool {
    let pid = wanted.split('.').next().and_then(|pid| pid.parse().ok());
    pid.and_then(mark_of).as_deref() == Some(wanted)
}

/// A globally unique identifier of process `pid`: `PID START REALM`.
#[must_use]
pub fn identity(pid: u32) -> Option<String> {
    Some(format!("{} {}", mark_of(pid)?.replace('.', " "), realm().ok()?))
}

/// The [`Parent::mark`] of process `pid`, or `None` if it does not exist or is a zombie.
fn mark_of(pid: u32) -> Option<String> {
    mark(&fs::read_to_string(format!("/proc/{pid}/stat")).ok()?)
}

fn mark(stat: &str) -> Option<String> {
    let (pid, rest) = stat.split_once(' ')?;
    let fields: Vec<&str> = rest.rsplit_once(')')?.1.split_whitespace().collect();
    let has_ended = matches!(fields.first(), Some(&("Z" | "X")));
    Some(format!("{pid}.{}", fields.get(START_TIME).filter(|_| !has_ended)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_process_is_marked_by_its_number_and_its_start_whatever_it_is_called() {
        let stat = "77 (a) b) S 1 77 77 0 -1 4194560 9 0 0 0 0 0 0 0 20 0 1 0 13001 7 8 18446744073709551615";
        assert_eq!(mark(stat).as_deref(), Some("77.13001"));
        for text in ["", "77", "77 (a", "77 (a) S 1 2 3", &stat.replace(" S ", " Z ")] {
            assert_eq!(mark(text), None, "{text}");
        }
    }

    #[test]
    fn whoever_started_this_is_found() {
        let parent = Parent::of_process().unwrap();
        assert!(parent.mark.starts_with(&format!("{}.", nix::unistd::getppid())), "{parent:?}");
        assert!(parent.program.is_some() && !parent.name.is_empty() && lives(&parent.mark), "{parent:?}");
        assert!(realm().unwrap().len() > 9, "{:?}", realm());
    }

    #[test]
    fn another_process_of_the_same_number_is_not_the_one_that_was() {
        let pid = nix::unistd::getppid();
        for gone in [format!("{pid}.1"), "99999999.1".into(), "self.1".into(), String::new()] {
            assert!(!lives(&gone), "{gone}");
        }
    }
}
