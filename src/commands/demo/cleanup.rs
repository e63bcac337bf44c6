//! The process that ends a demo's jobs and removes its directory, even after the demo has been killed.

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Instant;
use std::{env, fs, io, thread};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use procfs::process::{FDTarget, Process, all_processes};

use super::fleet::{EXIT_POLL_INTERVAL, EXIT_TIMEOUT};
use crate::cli::demo::{LOGIN_MARKER_VAR, MARKER_FILE};
use crate::os::process::identity::ProcessIdentity;
use crate::os::process::privileges;

/// The name under which peermon runs as this process.
pub(super) const PROGRAM: &str = "peermon-demo-cleanup";

/// Starts the process. It acts when its standard input is closed.
pub(super) fn spawn(dir: &Path) -> io::Result<Child> {
    Command::new(env::current_exe()?)
        .arg0(dir.join(PROGRAM))
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .process_group(0)
        .spawn()
}

/// Waits for the demo to end, and cleans up.
pub(super) fn run(dir: &Path) -> io::Result<()> {
    io::copy(&mut io::stdin(), &mut io::sink())?;
    end_jobs(dir);

    if fs::remove_dir_all(dir).is_err() {
        // Exiting daemons may still be writing.
        thread::sleep(EXIT_TIMEOUT);
        fs::remove_dir_all(dir)?;
    }
    Ok(())
}

fn end_jobs(dir: &Path) {
    let mut processes = find_job_processes(dir, &BTreeSet::new());
    // An interactive shell ignores SIGTERM.
    for signal in [Signal::SIGTERM, Signal::SIGHUP, Signal::SIGKILL] {
        for process in &processes {
            // It may have just exited.
            let _ = kill(Pid::from_raw(process.pid.cast_signed()), signal);
        }

        let deadline = Instant::now() + EXIT_TIMEOUT / 2;
        while processes.iter().any(|process| process.is_running()) && Instant::now() < deadline {
            thread::sleep(EXIT_POLL_INTERVAL);
        }
        processes = find_job_processes(dir, &processes);
    }
}

/// The demo's logins, callers and runner, and those of `known` that still run, with all their descendants.
fn find_job_processes(dir: &Path, known: &BTreeSet<ProcessIdentity>) -> BTreeSet<ProcessIdentity> {
    let mut pending = Vec::new();
    let mut others = Vec::new();
    for process in all_processes().into_iter().flatten().flatten() {
        if !process.uid().is_ok_and(|uid| uid == privileges::current_uid()) {
            continue;
        }
        let Ok(stat) = process.stat() else { continue };
        let Some(identity) = ProcessIdentity::from_stat(&stat) else { continue };
        if known.contains(&identity)
            || is_in_login(&process, dir)
            || is_caller(&process, dir)
            || is_runner(&process, dir)
        {
            pending.push(identity);
        } else {
            others.push((stat.ppid.cast_unsigned(), identity));
        }
    }

    let mut found = BTreeSet::new();
    while let Some(parent) = pending.pop() {
        pending.extend(others.extract_if(.., |(parent_pid, _)| *parent_pid == parent.pid).map(|(_, child)| child));
        found.insert(parent);
    }
    found
}

fn is_in_login(process: &Process, dir: &Path) -> bool {
    let variables = process.environ().unwrap_or_default();
    variables.get(OsStr::new(LOGIN_MARKER_VAR)).is_some_and(|value| Path::new(value) == dir)
}

/// Whether `process` is a command such as `run` that has registered with the demo.
fn is_caller(process: &Process, dir: &Path) -> bool {
    let marker = FDTarget::Path(dir.join(MARKER_FILE));
    process.fd().into_iter().flatten().flatten().any(|file| file.target == marker)
}

/// Whether `process` starts the demo's waiting detached jobs.
fn is_runner(process: &Process, dir: &Path) -> bool {
    let Ok([_, command, step, store]) = <[String; 4]>::try_from(process.cmdline().unwrap_or_default()) else {
        return false;
    };
    command == "hold" && step == "runner" && Path::new(&store).starts_with(dir)
}
