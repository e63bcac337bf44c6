//! A library that shifts the clocks of a process. `shifted_clock.c` describes its variables.

use std::path::{Path, PathBuf};
use std::process::Command;

/// Builds the library in `dir`, and returns the value for `LD_PRELOAD`.
pub fn build_in(dir: &Path) -> PathBuf {
    let library = dir.join("shifted_clock.so");
    let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/support/shifted_clock.c");
    let output =
        Command::new("cc").args(["-shared", "-fPIC", "-o"]).args([&library, &source]).arg("-ldl").output().unwrap();
    assert!(output.status.success(), "{output:?}");
    library
}
