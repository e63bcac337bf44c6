//! The executable: the exit code of [`peermon::commands::main`].

use std::process::ExitCode;

fn main() -> ExitCode {
    peermon::commands::main()
}
