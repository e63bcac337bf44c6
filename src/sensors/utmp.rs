//! Reads the logged-in users from utmp(5) on hosts without systemd-logind.

use std::fs::File;
use std::io::Read;
use std::path::Path;

use super::users::Login;

/// Size of `struct utmp`. It is larger on the architectures where glibc gives it 64-bit times.
const ENTRY_SIZE: usize = if cfg!(any(target_arch = "aarch64", target_arch = "s390x")) { 400 } else { 384 };

/// The read limit: ten thousand entries.
const UTMP_FILE_BYTES_MAX: u64 = 4_000_000;

/// `ut_type` of a login.
const UT_TYPE_USER_PROCESS: u16 = 7;

/// Returns `None` if the file cannot be read.
pub(super) fn read_logins(path: &Path) -> Option<Vec<Login>> {
    let mut bytes = Vec::new();
    File::open(path).ok()?.take(UTMP_FILE_BYTES_MAX).read_to_end(&mut bytes).ok()?;
    Some(bytes.as_chunks::<ENTRY_SIZE>().0.iter().filter_map(|entry| parse_login(entry)).collect())
}

fn parse_login(entry: &[u8]) -> Option<Login> {
    let kind = u16::from_ne_bytes([entry[0], entry[1]]);
    let line = parse_c_string(&entry[8..40]);
    let name = parse_c_string(&entry[44..76]);
    let remote_host = parse_c_string(&entry[76..332]);
    if kind != UT_TYPE_USER_PROCESS || name.is_empty() {
        return None;
    }

    let is_x11_display = |location: &str| location.starts_with(':');
    let is_at_console =
        is_x11_display(&line) || line.starts_with("tty") && (remote_host.is_empty() || is_x11_display(&remote_host));

    // tmux, screen and X terminals record each of their windows with a host field, but these are not remote logins.
    let is_window = is_x11_display(&remote_host) || remote_host.starts_with("tmux(") || remote_host.contains(":S.");
    let is_remote = !remote_host.is_empty() && !is_window;
    Some(Login { user: name.clone(), name, is_at_console, has_seat: is_at_console, is_remote })
}

fn parse_c_string(bytes: &[u8]) -> String {
    let end = bytes.iter().position(|byte| *byte == 0).unwrap_or(bytes.len());
    String::from_utf8_lossy(&bytes[..end]).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(kind: u16, line: &str, name: &str, remote_host: &str) -> Vec<u8> {
        let mut entry = vec![0; ENTRY_SIZE];
        entry[..2].copy_from_slice(&kind.to_ne_bytes());
        for (start, text) in [(8, line), (44, name), (76, remote_host)] {
            entry[start..start + text.len()].copy_from_slice(text.as_bytes());
        }
        entry
    }

    #[test]
    fn windows_are_not_remote_logins() {
        let is_remote = |host| parse_login(&entry(UT_TYPE_USER_PROCESS, "pts/0", "bob", host)).unwrap().is_remote;
        assert_eq!(["192.0.2.7", "2001:db8::7", "gateway"].map(is_remote), [true; 3]);
        assert_eq!(["", ":0", "tmux(812).%3", "gateway:S.1"].map(is_remote), [false; 4]);
    }

    #[test]
    fn reads_logins_and_skips_other_entries() {
        let root = tempfile::tempdir().unwrap();
        let path = root.path().join("utmp");
        assert_eq!(read_logins(&path), None);
        let entries = [
            entry(2, "~", "reboot", "6.1.0"),
            entry(UT_TYPE_USER_PROCESS, "tty1", "ada", ""),
            entry(UT_TYPE_USER_PROCESS, "pts/0", "bob", "192.0.2.7"),
            entry(8, "pts/1", "eve", ""),
            vec![7; 100],
        ];
        std::fs::write(&path, entries.concat()).unwrap();
        let found: Vec<(String, bool)> =
            read_logins(&path).unwrap().into_iter().map(|login| (login.name, login.is_at_console)).collect();
        assert_eq!(found, [("ada".to_owned(), true), ("bob".to_owned(), false)]);
    }
}
