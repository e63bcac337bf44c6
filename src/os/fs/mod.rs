//! Reading, locking and atomically replacing files.
//!
//! `text_file` reads the files that users write, and `secret` reads key files by the rules in `key_access`. `nfs` works
//! around stale caches, and `fuse` around reads that cannot be interrupted.

pub mod atomic_file;
pub mod fuse;
pub mod key_access;
pub mod lock;
pub mod mountinfo;
pub mod nfs;
pub mod runtime;
pub mod secret;
pub mod text_file;

/// Writes a script in another process. A file that a test writes itself stays open in any child that another test is
/// starting at that moment, and executing it then fails with "Text file busy".
#[cfg(test)]
pub(crate) fn write_executable(path: &std::path::Path, text: &str) {
    let write = ["-c", r#"printf %s "$1" >"$0" && chmod 755 "$0""#];
    assert!(std::process::Command::new("/bin/sh").args(write).arg(path).arg(text).status().unwrap().success());
}

/// A temporary directory beside the test program, because /tmp may be mounted `noexec`.
#[cfg(test)]
pub(crate) fn executable_tempdir() -> tempfile::TempDir {
    let test_program = std::env::current_exe().unwrap();
    tempfile::tempdir_in(test_program.parent().unwrap()).unwrap()
}
