//! Keeps a job's reservation if its *holder*, the process that renews it, is killed. An idle *standby* process then
//! becomes the holder. Each of the two restarts the other.

use std::io::{self, PipeWriter};
use std::os::fd::AsFd;
use std::os::unix::process::CommandExt;
use std::process::{Child, Stdio};
use std::thread;

use super::holder::{RENEWAL_INTERVAL, ReservationHolderConfig};

/// A holder's standby, which ends on drop.
pub(super) struct Standby {
    process: Child,
    /// The standby reads this pipe, which closes when the holder dies. It gets the pipe as standard *output*, because
    /// its input is the pipe by which a holder notices the job's end.
    _holder_pipe: PipeWriter,
}

impl Standby {
    pub fn spawn(config: &ReservationHolderConfig) -> io::Result<Self> {
        let (reader, writer) = io::pipe()?;
        let process = config.build_hold_subcommand("standby")?.stdout(reader).spawn()?;
        Ok(Self { process, _holder_pipe: writer })
    }

    pub fn is_running(&mut self) -> bool {
        matches!(self.process.try_wait(), Ok(None))
    }
}

impl Drop for Standby {
    fn drop(&mut self) {
        let _ = self.process.kill().and_then(|()| self.process.wait());
    }
}

/// Waits for the holder to die, and then becomes the holder.
pub(crate) fn replace_holder_when_killed() -> io::Result<()> {
    nix::sys::prctl::set_name(c"peermon-standby")?;
    let config = ReservationHolderConfig::from_environment()?;
    // Sleep first, so that a holder that keeps crashing is not restarted in a tight loop.
    thread::sleep(RENEWAL_INTERVAL);
    if !config.job_processes().is_running() {
        return Ok(());
    }

    let mut holder_pipe = io::PipeReader::from(io::stdout().as_fd().try_clone_to_owned()?);
    io::copy(&mut holder_pipe, &mut io::sink())?;
    Err(config.into_replacement().build_hold_subcommand("watch")?.stdout(Stdio::null()).exec())
}
