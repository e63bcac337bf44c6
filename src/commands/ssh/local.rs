//! Runs the shell or command of `smarterSSH` without ssh, when the best host is this one.
//!
//! `run` starts the internal command `peermon hold login`, which becomes the shell in `exec_shell`.

use std::ffi::{OsStr, OsString};
use std::fs::{self, File};
use std::io::{self, Write};
use std::os::fd::AsFd;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{self, Command, Stdio};
use std::{env, thread};

use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use signal_hook::iterator::Signals;
use signal_hook::low_level::emulate_default_handler;

use crate::client::DaemonSelector;
use crate::jobs::caller::signals::is_ignored;
use crate::jobs::frames;
use crate::launch::local::login;
use crate::launch::ssh::command::EXIT_SSH_FAILED;
use crate::os::blocking::Blocking;

/// What a shell needs to use the caller's terminal and screen.
const DISPLAY_VARS: [&str; 5] = ["TERM", "COLORTERM", "DISPLAY", "WAYLAND_DISPLAY", "XAUTHORITY"];

/// Runs `command_line` as sshd would, or a login shell if it is empty, and exits as ssh would.
pub(super) fn run(command_line: &OsStr, has_terminal: bool, daemon: &DaemonSelector) -> io::Result<!> {
    let mut command = login::hold_command(daemon);
    command.envs(DISPLAY_VARS.into_iter().filter_map(|name| Some((name, env::var_os(name)?))));
    command.envs(site_variables());
    if !has_terminal {
        command.arg("--new-session");
    }
    command.args(["login", "--"]).arg(command_line);

    if has_terminal {
        return Err(command.exec());
    }
    process::exit(run_through_pipes(&mut command)?)
}

/// The caller's values of the variables in `/etc/environment`, which PAM gives to every login through sshd.
fn site_variables() -> Vec<(String, OsString)> {
    let bytes = fs::read("/etc/environment").unwrap_or_default();
    String::from_utf8_lossy(&bytes).lines().filter_map(caller_variable).collect()
}

/// The caller's variable that `line` assigns, as in `NAME=VALUE` or `export NAME=VALUE`.
fn caller_variable(line: &str) -> Option<(String, OsString)> {
    let (name, _) = line.trim_start().trim_start_matches("export ").split_once('=')?;
    Some((name.to_owned(), env::var_os(name)?))
}

/// Relays the command's streams as ssh would, and returns its exit code. A fatal signal goes to its process group
/// first, and then ends this process.
fn run_through_pipes(command: &mut Command) -> io::Result<i32> {
    let ending_signals = [Signal::SIGINT, Signal::SIGTERM, Signal::SIGHUP, Signal::SIGQUIT];
    let mut signals =
        Signals::new(ending_signals.into_iter().filter(|signal| !is_ignored(*signal)).map(|signal| signal as i32))?;
    let output = File::from(io::stdout().as_fd().try_clone_to_owned()?);
    let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()?;

    let group = Pid::from_raw(child.id().cast_signed());
    thread::spawn(move || {
        for signal in signals.forever().flat_map(Signal::try_from) {
            // The command may have ended already.
            let _ = killpg(group, signal);
            let _ = emulate_default_handler(signal as i32);
        }
    });

    let stdin = child.stdin.take().expect("stdin is piped");
    let stdout = child.stdout.take().expect("stdout is piped");
    let stderr = child.stderr.take().expect("stderr is piped");
    thread::spawn(move || relay(Blocking(io::stdin()), stdin));
    let output_result = thread::scope(|scope| {
        scope.spawn(move || relay(stderr, Blocking(io::stderr())));
        relay(stdout, Blocking(output))
    });

    let status = child.wait()?;
    match output_result {
        Err(error) if error.kind() != io::ErrorKind::BrokenPipe => Err(error),
        _ => Ok(status.code().unwrap_or(EXIT_SSH_FAILED)),
    }
}

/// `io::copy` would use splice, which is unsafe when two streams share one file's offset.
fn relay(mut source: impl io::Read, mut destination: impl Write) -> io::Result<()> {
    while let Some(bytes) = frames::read_chunk(&mut source)? {
        destination.write_all(&bytes)?;
    }
    Ok(())
}

/// `peermon hold login`: executes the user's shell in the home directory.
pub(crate) fn exec_shell(command_line: &OsStr) -> io::Result<!> {
    login::reset_inherited_state()?;

    let program = env::var_os("SHELL").filter(|shell| !shell.is_empty()).unwrap_or("/bin/sh".into());
    let mut shell = Command::new(&program);
    if command_line.is_empty() {
        shell.arg("-l");
    } else {
        shell.arg("-c").arg(command_line);
    }

    let home = dirs::home_dir().filter(|home| home.is_dir()).unwrap_or_else(|| PathBuf::from("/"));
    let error = shell.current_dir(home).exec();
    Err(io::Error::other(format!("cannot run {}: {error}", program.display())))
}
