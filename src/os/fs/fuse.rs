//! Guards reads from FUSE file systems such as lxcfs and sshfs. A thread that waits for a FUSE server cannot be killed
//! (fs/fuse/dev.c, `request_wait_answer`), which keeps its whole process and that process's ports alive. Another
//! process therefore tries the read first.

use std::ffi::OsString;
use std::fs;
use std::os::unix::ffi::OsStringExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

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
    let enclosing_mounts = mounts.split(|byte| *byte == b'\n').filter_map(|line| {
        let mut fields = line.split(|byte| *byte == b' ');
        let mount_point = unescape_path(fields.nth(4)?);
        let fs_type = fields.skip_while(|field| *field != b"-").nth(1)?;
        if !path.starts_with(&mount_point) {
            return None;
        }
        Some((mount_point.components().count(), fs_type.starts_with(b"fuse")))
    });
    enclosing_mounts.max_by_key(|(depth, _)| *depth).is_some_and(|(_, is_fuse)| is_fuse)
}

/// Decodes a path in mountinfo, where spaces, tabs, newlines and backslashes are written as `\` and three octal digits.
#[must_use]
pub fn unescape_path(mut text: &[u8]) -> PathBuf {
    let mut bytes = Vec::with_capacity(text.len());
    while let [first, rest @ ..] = text {
        let digits = rest.get(..3).and_then(|digits| u8::from_str_radix(std::str::from_utf8(digits).ok()?, 8).ok());
        let (byte, remaining) = match digits {
            Some(byte) if *first == b'\\' => (byte, &rest[3..]),
            _ => (*first, rest),
        };
        bytes.push(byte);
        text = remaining;
    }
    OsString::from_vec(bytes).into()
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
