//! The demo's replacement for ssh and sshd. It runs the command on this machine, with the daemon of a simulated host.

use std::ffi::{OsStr, OsString};
use std::os::unix::fs::symlink;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{self, Command};
use std::sync::Arc;
use std::{env, fs, io};

use nix::sys::signal::{SigSet, Signal};
use nix::unistd::setsid;
use signal_hook::consts::{SIGHUP, SIGINT, SIGQUIT, SIGTERM};

use super::fleet::{daemon_socket, host_name, loopback_address};
use crate::cli::console::Console;
use crate::cli::demo::{LOGIN_MARKER_VAR, SSH_PROGRAM, STATE_DIR};
use crate::config::values::DaemonCount;
use crate::launch::ssh::command::EXIT_SSH_FAILED;
use crate::os::process::background;

/// Comes first in a login's `PATH`, so that it finds the demo's version of peermon.
const PROGRAM_DIR: &str = "bin";

/// The variables that a real login would have too.
const LOGIN_VARS: [&str; 7] = ["HOME", "USER", "LOGNAME", "SHELL", "TERM", "LANG", "XDG_RUNTIME_DIR"];

/// The options of ssh that have no effect without a connection.
const IGNORED_OPTIONS: [&str; 6] = ["-l", "-L", "-R", "-D", "-J", "-f"];

/// Adds the programs to the demo's directory. They are links, which work even on a `noexec` file system.
pub(super) fn install(dir: &Path) -> io::Result<()> {
    let executable = env::current_exe()?;
    symlink(&executable, dir.join(SSH_PROGRAM))?;
    fs::create_dir(dir.join(PROGRAM_DIR))?;
    symlink(&executable, dir.join(PROGRAM_DIR).join("peermon"))
}

/// Takes `[OPTION]... -- HOST [COMMAND]...`, and exits as ssh would.
pub(super) fn run(dir: &Path, console: &Console) -> ! {
    let arguments: Vec<OsString> = env::args_os().skip(1).collect();
    match log_in(dir, &arguments, console) {
        Ok(code) => process::exit(code),
        Err(error) => {
            console.info(error);
            process::exit(EXIT_SSH_FAILED)
        }
    }
}

fn log_in(dir: &Path, arguments: &[OsString], console: &Console) -> io::Result<i32> {
    let option_count = arguments.iter().take_while(|argument| *argument != "--").count();
    let (options, [_, destination, words @ ..]) = arguments.split_at(option_count) else {
        return Err(io::Error::other("expected [OPTION]... -- HOST [COMMAND]..."));
    };
    let has_option = |name: &str| options.iter().any(|option| option == name);

    let destination = destination.to_string_lossy();
    let (user, host) = destination.rsplit_once('@').unwrap_or(("", &destination));
    let index = find_host(dir, host).ok_or_else(|| io::Error::other(format!("the demo has no host {host}")))?;

    if has_option("-G") {
        // `ssh -G` prints a host's configuration. peermon trusts a name that the configuration maps to an address, and
        // does not probe for an sshd behind a proxy.
        println!("hostname {}\nproxycommand {SSH_PROGRAM}", loopback_address(index));
        return Ok(0);
    }
    if has_option("-N") {
        return Err(io::Error::other("-N needs an ssh connection, and simulated hosts have none"));
    }

    let mut ignored: Vec<&str> = IGNORED_OPTIONS.into_iter().filter(|name| has_option(name)).collect();
    if !user.is_empty() {
        ignored.push("the user name");
    }
    if !ignored.is_empty() {
        let ignored = ignored.join(" and ");
        console.warn(format_args!("ignoring {ignored}: {host} is simulated on this machine, under your account"));
    }

    let mut shell = shell_command(dir, index, words);
    // A blocked SIGINT shows that the caller relays signals itself, so detach the shell from the terminal.
    if SigSet::thread_get_mask()?.contains(Signal::SIGINT) { run_in_new_session(shell) } else { Err(shell.exec()) }
}

/// The number of the host with this name or address.
fn find_host(dir: &Path, host: &str) -> Option<usize> {
    // Each host has a directory with its name. Host 0 has a special name only if there are several hosts, so `count`
    // need only distinguish one host from several.
    let count = if dir.join(host_name(0, DaemonCount::MAX)).exists() { DaemonCount::MAX } else { 1 };
    let index =
        (0..count).find(|index| host_name(*index, count) == host || host.parse() == Ok(loopback_address(*index)))?;
    dir.join(host_name(index, count)).exists().then_some(index)
}

/// The user's shell, with the environment of a login to host number `index`.
fn shell_command(dir: &Path, index: usize, words: &[OsString]) -> Command {
    let mut shell = Command::new(env::var_os("SHELL").filter(|path| !path.is_empty()).unwrap_or("/bin/sh".into()));
    if !words.is_empty() {
        shell.arg("-c").arg(words.join(OsStr::new(" ")));
    }
    if let Some(home) = dirs::home_dir().filter(|home| home.is_dir()) {
        shell.current_dir(home);
    }

    let mut path = dir.join(PROGRAM_DIR).into_os_string();
    path.push(":");
    path.push(env::var_os("PATH").unwrap_or("/usr/bin:/bin".into()));
    shell
        .env_clear()
        .env("SHELL", "/bin/sh")
        .envs(LOGIN_VARS.into_iter().filter_map(|name| Some((name, env::var_os(name)?))))
        .envs(crate::launch::gpu_env::env_to_hide_gpus(None))
        .env("PATH", path)
        .env("PEERMON_SOCKET", daemon_socket(dir, index))
        .env("XDG_STATE_HOME", dir.join(STATE_DIR))
        .env(LOGIN_MARKER_VAR, dir);
    shell
}

/// Runs `shell` out of reach of the caller's terminal, and returns its exit code.
fn run_in_new_session(mut shell: Command) -> io::Result<i32> {
    background::close_inherited_files();
    setsid()?;
    // Survive these signals by catching them. If they were ignored instead, the shell would inherit that.
    for signal in [SIGHUP, SIGINT, SIGQUIT, SIGTERM] {
        signal_hook::flag::register(signal, Arc::default())?;
    }
    SigSet::empty().thread_set_mask()?;

    let mut child = shell.spawn()?;
    background::redirect_standard_streams(None, None)?;
    Ok(child.wait()?.code().unwrap_or(EXIT_SSH_FAILED))
}
