//! Files in a process's memory, which its user and root can read through `/proc`.

use std::fs::{self, File};
use std::io;
use std::path::PathBuf;

// Unlike nix, rustix does not need the function of glibc 2.27, which the packages must do without.
use rustix::fs::{MemfdFlags, memfd_create};

/// Creates an empty file, which lasts until it is closed.
pub fn create(name: &str) -> io::Result<File> {
    Ok(File::from(memfd_create(name, MemfdFlags::CLOEXEC)?))
}

/// The path of the file that process `pid` has created under this name.
#[must_use]
pub fn find(pid: u32, name: &str) -> Option<PathBuf> {
    let link = format!("/memfd:{name} (deleted)");
    let mut files = fs::read_dir(format!("/proc/{pid}/fd")).ok()?.flatten().map(|file| file.path());
    files.find(|path| fs::read_link(path).is_ok_and(|target| target.as_os_str() == link.as_str()))
}
