//! Reaps the background processes of jobs where process 1 does not, as in a container without an init.
//!
//! The tests would leave thousands of zombies there, and every job reads all of `/proc` when it ends.

use std::path::Path;
use std::process::{self, Command};
use std::sync::Once;
use std::time::Duration;
use std::{fs, thread};

use nix::sys::prctl::set_child_subreaper;
use nix::sys::wait::{WaitPidFlag, waitpid};
use nix::unistd::{Pid, getpid, gettid};

const REAP_INTERVAL: Duration = Duration::from_secs(1);

/// An init that is this slow counts as none.
const INIT_DELAY_MAX: Duration = Duration::from_secs(3);

/// Makes this process reap its orphaned descendants from now on, unless another does.
pub fn ensure_reaper() {
    static START: Once = Once::new();

    // With `--test-threads 1`, tests run on the main thread, so their children cannot be told from orphans.
    if gettid() == getpid() {
        return;
    }

    START.call_once(|| {
        thread::spawn(|| {
            if !are_orphans_reaped() {
                reap_forever();
            }
        });
    });
}

fn are_orphans_reaped() -> bool {
    let shell = Command::new("/bin/sh").args(["-c", "sleep 1 & printf $!"]).output().unwrap();
    let orphan = Path::new("/proc").join(String::from_utf8(shell.stdout).unwrap());

    thread::sleep(INIT_DELAY_MAX);
    !orphan.exists()
}

/// The main thread inherits the orphans. A test's own children belong to its thread, and keep their exit status.
fn reap_forever() {
    let list = format!("/proc/self/task/{}/children", process::id());
    set_child_subreaper(true).unwrap();

    while let Ok(children) = fs::read_to_string(&list) {
        for pid in children.split_whitespace() {
            let _ = waitpid(Pid::from_raw(pid.parse().unwrap()), Some(WaitPidFlag::WNOHANG));
        }
        thread::sleep(REAP_INTERVAL);
    }
}
