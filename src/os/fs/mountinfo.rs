//! Parses the mount table; see proc_pid_mountinfo(5). The `procfs` crate neither decodes its paths nor accepts those
//! that are not UTF-8.

use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt;
use std::path::{Path, PathBuf};

/// One line of the table.
#[derive(Clone, Debug)]
pub struct MountEntry<'a> {
    /// `MAJOR:MINOR`.
    pub device: &'a [u8],
    /// The directory of the file system that is mounted.
    pub root: &'a [u8],
    pub mount_point: PathBuf,
    pub fs_type: &'a [u8],
    pub source: &'a [u8],
    super_options: &'a [u8],
}

impl<'a> MountEntry<'a> {
    #[must_use]
    pub fn parse(line: &'a [u8]) -> Option<Self> {
        let fields: Vec<&[u8]> = line.trim_ascii_end().split(|byte| *byte == b' ').collect();
        let [_, _, device, root, path, .., fs_type, source, super_options] = fields[..] else { return None };
        Some(Self { device, root, mount_point: unescape_path(path), fs_type, source, super_options })
    }

    /// The latest, innermost mount in `table` that contains `path`.
    #[must_use]
    pub fn containing(table: &'a [u8], path: &Path) -> Option<Self> {
        let mounts = table.split(|byte| *byte == b'\n').filter_map(Self::parse);
        let enclosing = mounts.filter(|mount| path.starts_with(&mount.mount_point));
        enclosing.max_by_key(|mount| mount.mount_point.components().count())
    }

    /// Whether the superblock has `option`. The mount's own flags say less: `ProtectSystem` makes them all read-only.
    #[must_use]
    pub fn has_super_option(&self, option: &str) -> bool {
        self.super_options.split(|byte| *byte == b',').any(|other| other == option.as_bytes())
    }
}

/// Decodes a path in mountinfo, where spaces, tabs, newlines and backslashes are written as `\` and three octal digits.
fn unescape_path(mut text: &[u8]) -> PathBuf {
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
    use std::ffi::OsStr;
    use std::os::unix::ffi::OsStrExt;

    use super::*;

    #[test]
    fn odd_paths_and_empty_sources_are_parsed() {
        let table =
            b"1 0 8:1 / / rw - ext4 /dev/sda1 rw\n2 1 0:9 / /B\xfcro\\040a ro shared:1 - tmpfs  rw,errors=remount-ro\n";
        let mount = MountEntry::containing(table, Path::new(OsStr::from_bytes(b"/B\xfcro a/file"))).unwrap();

        assert_eq!([mount.device, mount.fs_type, mount.source], [&b"0:9"[..], b"tmpfs", b""]);
        assert!(mount.has_super_option("rw") && !mount.has_super_option("ro"));
    }
}
