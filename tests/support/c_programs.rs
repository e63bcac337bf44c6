//! Small programs in C, for what coreutils does not do alike on every machine. Each is built once.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::LazyLock;

/// A wrapper that runs its arguments with the default signal dispositions.
pub fn default_signals() -> &'static Path {
    static PROGRAM: LazyLock<PathBuf> = LazyLock::new(|| build("default_signals"));
    &PROGRAM
}

/// An unbuffered `tee` for one file.
pub fn copy_stream() -> &'static Path {
    static PROGRAM: LazyLock<PathBuf> = LazyLock::new(|| build("copy_stream"));
    &PROGRAM
}

/// A program that only `CHLD` wakes from its sleep.
pub fn await_chld() -> &'static Path {
    static PROGRAM: LazyLock<PathBuf> = LazyLock::new(|| build("await_chld"));
    &PROGRAM
}

fn build(name: &str) -> PathBuf {
    let directory = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let built = directory.path().join("built");
    let source = format!("{}/tests/support/{name}.c", env!("CARGO_MANIFEST_DIR"));
    let output = Command::new("cc").args([&source, "-o"]).arg(&built).output().unwrap();
    assert!(output.status.success(), "{output:?}");

    // Another test process may be running the previous copy.
    let program = directory.path().with_file_name(name);
    fs::rename(built, &program).unwrap();
    program
}
