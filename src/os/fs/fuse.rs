//! Guards reads from FUSE file systems such as lxcfs and sshfs. A thread that waits for a FUSE server cannot be killed
//! (fs/fuse/dev.c, `request_wait_answer`), which keeps its whole process and that process's ports alive. Another
//! process therefore tries the read first.

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};

use super::mountinfo::MountEntry;

/// If `path` is on FUSE, waits until another process has read it. Returns whether it is on FUSE. This wait can be
/// interrupted.
pub fn wait_until_readable_if_fuse(path: &Path) -> bool {
    let is_fuse_path = fs::read("/proc/self/mountinfo").is_ok_and(|mounts| is_on_fuse(&mounts, path));
    if is_fuse_path {
        read_in_child_process(path);
    }
    is_fuse_path
}

/// Waits until another process has read `path`, whatever its file system. Unlike the check of the mount table, this
/// also covers a symbolic link that leads to FUSE.
pub fn read_in_child_process(path: &Path) {
    // If the trial fails, the caller still reads the file and reports the error.
    let _ = Command::new("cat")
        .arg("--")
        .arg(path)
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .status();
}

/// Whether the latest, innermost mount that contains `path` is FUSE, according to `mounts` (mountinfo in proc(5)).
#[must_use]
pub fn is_on_fuse(mounts: &[u8], path: &Path) -> bool {
    MountEntry::containing(mounts, path).is_some_and(|mount| mount.fs_type.starts_with(b"fuse"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn innermost_mount_decides_whether_path_is_on_fuse() {
        let mounts = br"22 1 0:20 / / rw,relatime shared:1 - ext4 /dev/sda1 rw
23 22 0:21 / /proc rw - proc proc rw
24 23 0:44 /proc/loadavg /proc/loadavg rw,nosuid shared:9 master:3 - fuse.lxcfs lxcfs rw,user_id=0
25 22 0:45 / /home/ada/lab\040files rw - fuse.sshfs desk: rw
26 25 0:46 / /home/ada/lab\040files/own rw - tmpfs tmpfs rw
27 22 0:47 / /over rw - fuse x rw
28 27 0:48 / /over rw - tmpfs x rw
";
        for (path, expected) in [
            ("/proc/loadavg", true),
            ("/proc/loadavg2", false),
            ("/proc/meminfo", false),
            ("/home/ada/lab files/machines.txt", true),
            ("/home/ada/lab files/own/machines.txt", false),
            ("/etc/peermon/machines.txt", false),
            ("/over/x", false),
        ] {
            assert_eq!(is_on_fuse(mounts, Path::new(path)), expected, "{path}");
        }
        assert!(!is_on_fuse(b"", Path::new("/")));
    }
}
