//! Reads `/proc/PID/status`, also where the kernel omits its signal lines, as gVisor does.

use std::io::Read;

use procfs::process::{Process, Status};
use procfs::{FromRead, ProcResult};

/// The `procfs` crate requires these lines. Of two lines with the same name, it uses the later one.
const SIGNAL_DEFAULTS: &str = "SigQ:\t0/0\nSigPnd:\t0\nShdPnd:\t0\nSigBlk:\t0\nSigIgn:\t0\nSigCgt:\t0\n";

/// The status of `process`. A signal mask that the kernel does not report is empty.
pub(crate) fn read_status(process: &Process) -> ProcResult<Status> {
    parse(process.open_relative("status")?)
}

fn parse(file: impl Read) -> ProcResult<Status> {
    Status::from_read(SIGNAL_DEFAULTS.as_bytes().chain(file))
}

#[cfg(test)]
mod tests {
    use super::*;

    const WITHOUT_SIGNALS: &str = "Name:\tcat\nState:\tR (running)\nTgid:\t2\nPid:\t2\nPPid:\t1\nTracerPid:\t0\n\
        Uid:\t7\t8\t7\t8\nGid:\t0\t0\t0\t0\nFDSize:\t512\nGroups:\t \nThreads:\t1\nCapInh:\t0\nCapPrm:\t0\nCapEff:\t0\n";

    #[test]
    fn missing_signal_masks_are_empty() {
        let status = parse(WITHOUT_SIGNALS.as_bytes()).unwrap();
        assert_eq!((status.euid, status.sigign, status.sigcgt), (8, 0, 0));
    }

    #[test]
    fn reported_signal_masks_are_kept() {
        let status = parse(format!("{WITHOUT_SIGNALS}SigIgn:\t1001\nSigCgt:\t0200\n").as_bytes()).unwrap();
        assert_eq!((status.sigign, status.sigcgt), (0x1001, 0x200));
    }

    #[test]
    fn user_has_no_default() {
        assert!(parse(WITHOUT_SIGNALS.replace("Uid:", "Other:").as_bytes()).is_err());
    }
}
