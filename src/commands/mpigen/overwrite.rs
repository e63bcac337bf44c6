//! Keeps the host file from replacing the user's program, because `autoMPIgen -n 2 sim.py` looks like a line for `mpirun`.

use std::fs::File;
use std::io::Read;
use std::path::Path;

use crate::cli::exit::{Exit, Failure};

const SOURCE_EXTENSIONS: [&str; 10] = ["py", "c", "cc", "cpp", "cxx", "cu", "f", "f90", "r", "jl"];
const ELF_SIGNATURE: &[u8] = b"\x7fELF";

pub(super) fn reject_program(path: &Path) -> Result<(), Failure> {
    if !is_program(path) {
        return Ok(());
    }
    let message = format!("{} looks like a program, and the host file would replace it", path.display());
    Err(Failure::new(Exit::Usage, message, "name the host file to write instead, such as 'hosts'"))
}

/// The execute bit is ignored, because Windows shares set it on every file.
fn is_program(path: &Path) -> bool {
    // Reading a FIFO would block.
    if !path.is_file() {
        return false;
    }
    let extension = path.extension().unwrap_or_default();
    if SOURCE_EXTENSIONS.iter().any(|known| extension.eq_ignore_ascii_case(known)) {
        return true;
    }

    let mut start = [0; ELF_SIGNATURE.len()];
    let result = File::open(path).and_then(|mut file| file.read_exact(&mut start));
    result.is_ok() && (start.starts_with(b"#!") || start == ELF_SIGNATURE)
}
