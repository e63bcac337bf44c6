//! A wrapper that runs its arguments with the default signal dispositions.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::LazyLock;

/// The path of the wrapper, which is built once.
pub fn program() -> &'static Path {
    static PROGRAM: LazyLock<PathBuf> = LazyLock::new(build);
    &PROGRAM
}

fn build() -> PathBuf {
    let directory = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let built = directory.path().join("built");
    let source = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/support/default_signals.c");
    let output = Command::new("cc").args([source, "-o"]).arg(&built).output().unwrap();
    assert!(output.status.success(), "{output:?}");

    // Another test process may be running the previous copy.
    let program = directory.path().with_file_name("default-signals");
    fs::rename(built, &program).unwrap();
    program
}
