//! A real daemon watches another crash while a program of root fills its memory. Who gets to see those names?

use std::fs;
use std::process::Command;
use std::time::Duration;

use nix::sys::signal::Signal;

use crate::support::daemon::Host;
use crate::support::wait::{ensure, eventually_within};

/// A new daemon waits before it fetches the history that it missed.
const BACKFILL_TIMEOUT: Duration = Duration::from_secs(180);

pub const PROGRAM: &str = "assemble";

/// Starts the watcher and the victim, which has these settings under `[host]`.
pub fn start_lab(host_settings: &str) -> (Host, Host) {
    let mut watcher = Host::new();
    watcher.write(".config/peermon/valid_ips.txt", "127.0.0.0/8\n");
    watcher.start("watcher");

    let mut victim = Host::new().with_seed(watcher.address);
    victim.write(".config/peermon/peermon.toml", format!("[host]\n{host_settings}\n"));
    victim.write("proc/stat", "cpu  0 0 0 0 0 0 0 0\n");
    add_process(&victim, 1, "init", 0);
    add_process(&victim, 2, PROGRAM, 1 << 20);
    victim.start("victim");

    watcher.wait_for("show victim", "Heaviest consumers");
    watcher.wait_for("query --at 0s", "victim");
    (watcher, victim)
}

fn add_process(host: &Host, pid: u32, name: &str, pages: u32) {
    host.write(&format!("proc/{pid}/loginuid"), "0");
    host.write(&format!("proc/{pid}/statm"), format!("{pages} {pages} 0\n"));
    host.write(
        &format!("proc/{pid}/stat"),
        format!("{pid} ({name}) R 0 0 0 0 0 0 0 0 0 0 0 0 0 0 20 0 1 0 1 0 {pages}\n"),
    );
}

/// The victim comes back without the program.
pub fn crash_and_restart(victim: &mut Host, watcher: &Host) {
    victim.signal(Signal::SIGKILL);
    watcher.wait_for("events victim", "dead");

    fs::remove_dir_all(victim.path("proc/2")).unwrap();
    victim.start("victim");
    watcher.wait_for("events victim", "back");
}

/// The section of `show` about the death of the victim, as `host` saw it.
fn wait_for_death(host: &Host) -> String {
    host.wait_for("show victim", "Last death");
    host.stdout("show victim").split_once("Last death").unwrap().1.to_owned()
}

/// The files of `host` that contain `text`, apart from its simulated `/proc`.
fn files_with(host: &Host, text: &str) -> String {
    let grep = Command::new("grep").args(["-rl", "--exclude-dir=proc", text]).arg(host.path("")).output().unwrap();
    String::from_utf8(grep.stdout).unwrap()
}

#[test]
fn names_outlast_a_death_only_in_memory() {
    let (mut watcher, mut victim) = start_lab("share_users = true\nshare_programs = true");
    crash_and_restart(&mut victim, &watcher);
    let death = wait_for_death(&watcher);
    assert!(death.contains("root") && death.contains(PROGRAM), "{death}");

    // A new peer fetches the history, and all daemons save theirs when they stop.
    let mut newcomer = Host::new().with_seed(watcher.address);
    newcomer.start("newcomer");
    eventually_within(BACKFILL_TIMEOUT, || ensure(newcomer.run("events").stdout.contains("dead"), "no death"));
    assert!(!wait_for_death(&newcomer).contains(PROGRAM));
    for host in [&mut watcher, &mut newcomer, &mut victim] {
        assert!(!host.stdout("events --json").contains(PROGRAM));
        host.signal(Signal::SIGTERM);
        host.daemon.as_mut().unwrap().wait();
        assert_eq!(files_with(host, PROGRAM), "");
        assert!(files_with(host, "victim").contains(".history"), "the search can read the history");
    }

    watcher.start("watcher");
    victim.start("victim");
    assert!(wait_for_death(&watcher).contains("lost"));
}

#[test]
fn death_reveals_no_unshared_name() {
    let (watcher, mut victim) = start_lab("");
    crash_and_restart(&mut victim, &watcher);
    let death = wait_for_death(&watcher);
    assert!(death.contains("(hidden)") && !death.contains("root") && !death.contains(PROGRAM), "{death}");
}
