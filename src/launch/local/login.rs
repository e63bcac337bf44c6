//! Gives local work what a login gives remote work: its own session, a small environment, and none of the caller's
//! descriptors or signal settings.

use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::process::CommandExt;
use std::process::Command;
use std::sync::Arc;
use std::{env, io, path};

use nix::sched::{sched_getaffinity, sched_setaffinity};
use nix::sys::signal::SigSet;
use nix::unistd::{Pid, Uid, User, setsid};
use procfs::process::Process;
use signal_hook::consts::{FORBIDDEN, SIGPIPE};

use crate::client::{DaemonLocation, DaemonSelector};
use crate::os::process::status::read_status;
use crate::os::process::{background, executable};

/// The variables that a login would set or forward, and those with which peermon finds its files.
const LOGIN_VARS: [&str; 18] = [
    "HOME",
    "USER",
    "LOGNAME",
    "SHELL",
    "PATH",
    "MAIL",
    "LANG",
    "TZ",
    "XDG_RUNTIME_DIR",
    "XDG_CONFIG_HOME",
    "XDG_DATA_HOME",
    "XDG_STATE_HOME",
    "DBUS_SESSION_BUS_ADDRESS",
    "SSH_AUTH_SOCK",
    "KRB5CCNAME",
    "KRB5_CONFIG",
    "PEERMON_CONFIG_DIR",
    "PEERMON_CLIENT_PORT",
];

/// The signals that the C library reserves, and that no program may handle.
const RESERVED_SIGNALS: [i32; 3] = [32, 33, 34];

/// Builds `peermon hold` with the environment of a login. The caller adds the step.
pub(crate) fn hold_command(daemon: &DaemonSelector) -> Command {
    let is_inherited =
        |name: &OsStr| LOGIN_VARS.iter().any(|known| name == *known) || name.as_bytes().starts_with(b"LC_");

    let mut command = Command::new(executable::runnable_path());
    command.arg0("peermon").arg("hold");
    command.env_clear().envs(account_variables());
    command.envs(env::vars_os().filter(|(name, _)| is_inherited(name)));

    // Pass on a socket that the caller has selected, unless it belongs to a network that another user shares.
    if let DaemonSelector::At(DaemonLocation::Socket(socket)) = daemon
        && daemon.shared_network_owner().is_none()
    {
        command.env("PEERMON_SOCKET", path::absolute(socket).as_ref().unwrap_or(socket));
    }
    command
}

/// Defaults for a caller that lacks these variables, as under cron or in a container.
fn account_variables() -> Vec<(&'static str, OsString)> {
    const NAMES: [&str; 4] = ["USER", "LOGNAME", "HOME", "SHELL"];
    if NAMES.iter().all(|name| env::var_os(name).is_some()) {
        return Vec::new();
    }

    let Ok(Some(User { name, dir, shell, .. })) = User::from_uid(Uid::current()) else { return Vec::new() };
    NAMES.into_iter().zip([name.clone().into(), name.into(), dir.into(), shell.into()]).collect()
}

/// Leaves the caller's session and terminal, and then does the same as [`reset_inherited_state`].
pub(crate) fn enter_new_session(nice: u8) -> io::Result<()> {
    setsid()?;
    if nice != 0 {
        rustix::process::nice(nice.into())?;
    }
    reset_inherited_state()
}

/// Drops the caller's descriptors, signal settings and CPU binding. Call it before opening a file or starting a thread.
pub(crate) fn reset_inherited_state() -> io::Result<()> {
    background::close_inherited_files();

    // Give each ignored signal a handler that has no effect, so that programs started from here get its default action:
    // exec keeps a signal ignored, but resets one that has a handler. Rust itself resets PIPE for a child. Bit n - 1 of
    // `ignored` stands for signal n.
    let ignored = Process::myself().and_then(|process| read_status(&process)).map_err(io::Error::other)?.sigign;
    for signal in (1..=64).filter(|signal| ignored >> (signal - 1) & 1 == 1) {
        if signal != SIGPIPE && !FORBIDDEN.contains(&signal) && !RESERVED_SIGNALS.contains(&signal) {
            signal_hook::flag::register(signal, Arc::default())?;
        }
    }
    SigSet::empty().thread_set_mask()?;

    // A login gets the CPUs of init. If a sandbox or cpuset forbids that, its limit should apply.
    let _ = sched_getaffinity(Pid::from_raw(1)).and_then(|cpus| sched_setaffinity(Pid::this(), &cpus));
    Ok(())
}
