//! A stub of NVIDIA's NVML library for machines without a GPU.

use std::path::Path;
use std::process::Command;
use std::sync::OnceLock;

use tempfile::TempDir;

/// The directory of the stub library, which is built once. It reports the contents of the file named by `$NVML_STUB`.
pub fn library_dir() -> &'static Path {
    static LIBRARY_DIR: OnceLock<TempDir> = OnceLock::new();
    let dir = LIBRARY_DIR.get_or_init(|| {
        let dir = super::scratch::executable_tempdir();
        let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data/nvml/stub.c");
        let output = Command::new("cc")
            .args(["-shared", "-fPIC", "-O1", "-o"])
            .arg(dir.path().join("libnvidia-ml.so.1"))
            .arg(source)
            .output()
            .unwrap();
        assert!(output.status.success(), "{output:?}");
        dir
    });
    dir.path()
}
