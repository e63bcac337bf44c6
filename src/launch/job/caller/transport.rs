//! Starts the ssh client that carries a job, so that only the job's own rules end the connection.

use std::io;
use std::process::{Child, Command, Stdio};

use nix::sys::signal::{SigSet, SigmaskHow, Signal};
use procfs::process::Process;

use super::bootstrap;
use crate::launch::ssh::command::SshCommand;
use crate::launch::ssh::effective::EffectiveConfig;

/// Starts a supervisor through `ssh`. All three streams are piped: ssh would make a shared stderr non-blocking.
pub(super) fn open(ssh: SshCommand, nice: u8) -> io::Result<Child> {
    // ssh's own keep-alive would end the job during an outage that `lost_after` allows.
    let mut ssh = ssh.with_options(&[("ServerAliveInterval", "0".to_owned())]).with_flag("-T");
    // This ssh ends with the job, and would end every session that shares its connection.
    if EffectiveConfig::from_command(&mut ssh.clone().with_flag("-G").into_process()).is_foreground_master {
        ssh = ssh.with_options(&[("ControlMaster", "no".to_owned())]);
    }
    // ssh stays in the foreground process group to prompt for passwords, but must survive Ctrl-C to relay it.
    let mut command = Command::new("/bin/sh");
    command
        .args(["-c", r#"trap '' INT TERM; exec "$@""#, "sh"])
        .args(ssh.args())
        .arg(bootstrap::supervisor_command(nice));
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    // On a shared connection, ssh handles even the signals that it inherits as ignored, so they are also blocked.
    let blocked: SigSet = [Signal::SIGINT, Signal::SIGTERM].into_iter().chain(ignored_hangup()).collect();
    let previous = blocked.thread_swap_mask(SigmaskHow::SIG_BLOCK)?;
    let child = command.spawn();
    previous.thread_set_mask()?;
    child
}

/// `SIGHUP` if this process ignores it, as under nohup.
fn ignored_hangup() -> Option<Signal> {
    let ignored = Process::myself().and_then(|process| process.status()).ok()?.sigign;
    (ignored >> (Signal::SIGHUP as u32 - 1) & 1 == 1).then_some(Signal::SIGHUP)
}
