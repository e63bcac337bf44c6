//! Daemons that are short of file descriptors, memory or disk space, flooded with signals, or restarted constantly.

use std::fs;
use std::thread;
use std::time::{Duration, Instant};

use nix::sys::signal::Signal;

use super::harness::{Host, Lab, TIMEOUT};
use super::{in_exclusive_lab, in_lab};

const SECOND: Duration = Duration::from_secs(1);

fn start_and_converge(lab: &mut Lab) {
    lab.set_seeds(1);
    let started = lab.start();
    let all_hosts: Vec<usize> = (0..lab.hosts().len()).collect();
    lab.wait_until("the hosts converge", SECOND * 2, started, |lab| lab.all_see_available(&all_hosts));
}

/// Checks that all peers list the first host as available for `duration`.
fn check_stays_available(lab: &Lab, duration: Duration, label: &str) {
    let start = Instant::now();
    while start.elapsed() < duration {
        for host in &lab.hosts()[1..] {
            let view =
                host.view_of("host-1").unwrap_or_else(|| panic!("{label}: {} does not list the host", host.name));
            assert!(view.is_available(), "{label}: to {}: {view:?}", host.name);
        }
        thread::sleep(Duration::from_millis(50));
    }
}

fn check_exits_on_sigterm(host: &mut Host, label: &str) {
    host.daemon().signal(Signal::SIGTERM);
    let signaled_at = Instant::now();
    let status = host.daemon().wait_timeout(TIMEOUT);
    eprintln!("{label}: ended after {:.2?}", signaled_at.elapsed());
    assert_eq!(status.and_then(|status| status.code()), Some(0), "{label}");
}

/// The CPU time that a daemon has used, in hundredths of a second.
fn cpu_ticks(host: &mut Host) -> u64 {
    let text = fs::read_to_string(format!("/proc/{}/stat", host.daemon().pid())).unwrap();
    let (_, fields) = text.rsplit_once(')').unwrap();
    // utime and stime are fields 14 and 15, and the name is field 2 (proc_pid_stat(5)).
    fields.split_whitespace().skip(11).take(2).map(|field| field.parse::<u64>().unwrap()).sum()
}

/// The daemon's resident data. Its resident code varies by megabytes with the state of the page cache.
pub(super) fn resident_data_kib(host: &mut Host) -> u64 {
    let text = fs::read_to_string(format!("/proc/{}/status", host.daemon().pid())).unwrap();
    let line = text.lines().find_map(|line| line.strip_prefix("RssAnon:")).unwrap();
    line.trim().trim_end_matches(" kB").parse().unwrap()
}

fn open_file_count(host: &mut Host) -> usize {
    fs::read_dir(format!("/proc/{}/fd", host.daemon().pid())).unwrap().count()
}

/// Runs the first of three daemons under `prlimit` with many clients. Gossip must continue without a busy loop.
#[track_caller]
fn check_limit(limit: &str, clients: usize, should_serve: bool) {
    let mut lab = Lab::seeded(3, 1);
    lab[0].wrapper = ["prlimit", limit].map(str::to_owned).to_vec();
    let started = lab.start();
    lab.wait_until("the peers list all hosts", SECOND * 2, started, |lab| {
        let available_count = |index: usize| lab[index].available_hosts().map_or(0, |names| names.len());
        if (available_count(1), available_count(2)) == (3, 3) { Ok(()) } else { Err("not yet".to_owned()) }
    });
    let label = limit.to_owned();
    let connections: Vec<_> =
        (0..clients).filter_map(|_| std::os::unix::net::UnixStream::connect(lab[0].socket()).ok()).collect();
    let before = cpu_ticks(&mut lab[0]);
    check_stays_available(&lab, SECOND * 3, &label);
    let used = cpu_ticks(&mut lab[0]) - before;
    assert!(used < 150, "{label}: {used} hundredths of a second of CPU in three seconds");
    drop(connections);
    if should_serve {
        lab.wait_until("clients are served again", SECOND * 3, Instant::now(), |lab| {
            lab[0].table().map(|_| ()).map_err(|error| error.to_string())
        });
    }
    check_exits_on_sigterm(&mut lab[0], &label);
}

#[test]
fn survives_low_file_descriptor_limit() {
    in_lab(|| {
        // Seventeen leaves one descriptor beyond those that are always open, which the daemon needs to read metrics.
        check_limit("--nofile=17", 0, false);
        check_limit("--nofile=24", 40, true);
    });
}

#[test]
fn insufficient_descriptor_limit_is_explained() {
    in_lab(|| {
        let mut lab = Lab::seeded(1, 1);
        lab[0].wrapper = ["prlimit", "--nofile=16"].map(str::to_owned).to_vec();
        let output = lab[0].run_daemon();

        assert_eq!(output.status.code(), Some(1));
        assert!(
            String::from_utf8_lossy(&output.stderr).contains("the limit of 16 open files is too low"),
            "{output:?}"
        );
    });
}

#[test]
fn survives_256_mib_address_space_limit() {
    in_lab(|| check_limit("--as=268435456", 200, true));
}

#[test]
fn serves_over_tcp_when_disk_is_full() {
    in_lab(|| {
        let mut lab = Lab::new(3);
        let run_dir = lab[0].dir.join("run").display().to_string();
        // No inode is left for the socket.
        let script = "mount -t tmpfs -o size=4k,nr_inodes=2 full \"$0\" && : >\"$0/taken\"; exec \"$@\"";
        lab[0].wrapper = ["unshare", "--mount", "sh", "-c", script, &run_dir].map(str::to_owned).to_vec();
        lab.set_seeds(1);
        let started = lab.start();
        let lists_all_hosts = |lab: &Lab, index: usize| -> Result<(), String> {
            let available = lab[index].available_hosts().map_err(|error| error.to_string())?;
            if available.len() == 3 { Ok(()) } else { Err(format!("{available:?}")) }
        };
        lab.wait_until("the peers list all hosts", SECOND * 2, started, |lab| {
            lists_all_hosts(lab, 1).and_then(|()| lists_all_hosts(lab, 2))
        });
        let output = lab[0].run(&["query", "--socket", "127.0.0.1:1981"]);
        assert_eq!(String::from_utf8_lossy(&output.stdout).lines().count(), 3, "{output:?}");
        let log = lab.wait_for_log(0, "No space left on device");
        assert_eq!(log.lines().filter(|line| line.contains("No space left on device")).count(), 1, "one line:\n{log}");
        check_exits_on_sigterm(&mut lab[0], "a full disk");
    });
}

#[test]
fn daemon_tolerates_setsockopt_failures() {
    in_lab(|| {
        // gVisor, qemu-user and old kernels reject some socket options.
        for errno in ["ENOPROTOOPT", "EINVAL", "EPERM"] {
            let mut lab = Lab::seeded(3, 1);
            let inject = format!("inject=setsockopt:error={errno}");
            let strace = ["strace", "-D", "-f", "-qq", "-o", "/dev/null", "-e", "trace=setsockopt", "-e", &inject];
            lab[0].wrapper = strace.map(str::to_owned).to_vec();
            let started = lab.start();
            lab.wait_until("the hosts converge", SECOND * 5, started, |lab| lab.all_see_available(&[0, 1, 2]));
            let log = lab.wait_for_log(0, "started: ");
            assert_eq!(log.lines().filter(|line| line.contains("this kernel does not support ")).count(), 1, "{log}");
            check_exits_on_sigterm(&mut lab[0], errno);
        }
    });
}

#[test]
fn timing_signal_storm_does_not_block_daemon() {
    in_lab(|| {
        let mut lab = Lab::new(3);
        start_and_converge(&mut lab);
        let daemon_pid = lab[0].daemon().pid();
        // SIGHUP causes a reload. The other signals only interrupt system calls.
        let signals = [Signal::SIGHUP, Signal::SIGCONT, Signal::SIGWINCH, Signal::SIGURG];
        let pid = nix::unistd::Pid::from_raw(i32::try_from(daemon_pid).unwrap());
        let start = Instant::now();
        let mut sent = 0u32;
        thread::scope(|scope| {
            let storm = scope.spawn(|| {
                while start.elapsed() < SECOND * 4 {
                    let due = (start.elapsed().as_micros() / 200) as u32;
                    while sent < due {
                        nix::sys::signal::kill(pid, signals[sent as usize % signals.len()]).unwrap();
                        sent += 1;
                    }
                    thread::sleep(Duration::from_millis(1));
                }
                sent
            });
            check_stays_available(&lab, SECOND * 4, "signals");
            let query_start = Instant::now();
            lab[0].table().unwrap();
            assert!(query_start.elapsed() < SECOND, "{:.2?}", query_start.elapsed());
            let sent = storm.join().unwrap();
            assert!(sent >= 15_000, "{sent}");
        });
        let log = lab.wait_for_log(0, "reloaded");
        let reloads = log.lines().filter(|line| line.contains("reloaded")).count();
        assert!((1..=6).contains(&reloads), "reloaded {reloads} times, expected at most once a second:\n{log}");
        assert!(!log.contains("ERROR"), "{log}");
        let signaled_at = Instant::now();
        check_exits_on_sigterm(&mut lab[0], "signals");
        assert!(signaled_at.elapsed() < SECOND * 3, "{:.2?}", signaled_at.elapsed());
    });
}

#[test]
fn timing_peer_restarts_leak_no_memory_or_descriptors() {
    in_exclusive_lab(|| {
        let mut lab = Lab::new(20);
        start_and_converge(&mut lab);
        let start = Instant::now();
        let mut baseline = None;
        let mut restarts = 0;
        while start.elapsed() < SECOND * 16 {
            let index = 2 + restarts * 7 % 18;
            lab[index].kill();
            lab[index].start();
            restarts += 1;
            if start.elapsed() > SECOND * 6 && baseline.is_none() {
                baseline =
                    Some([0, 1].map(|index| (resident_data_kib(&mut lab[index]), open_file_count(&mut lab[index]))));
            }
            // The two hosts that never restart always list each other as available.
            for (observer, peer) in [(0, "host-2"), (1, "host-1")] {
                let view = lab[observer].view_of(peer).unwrap();
                assert!(view.is_available(), "restart {restarts}: {view:?}");
            }
            thread::sleep((SECOND / 5 * restarts as u32).saturating_sub(start.elapsed()));
        }
        let before = baseline.expect("no baseline was taken");
        for index in [0, 1] {
            let (memory, open_files) = (resident_data_kib(&mut lab[index]), open_file_count(&mut lab[index]));
            eprintln!("{restarts} restarts: {:?} then {memory} KiB and {open_files} files", before[index]);
            assert!(memory <= before[index].0 + 512, "{memory} KiB after {}", before[index].0);
            assert!(open_files <= before[index].1 + 2, "{open_files} files after {}", before[index].1);
            assert!(lab[index].table().unwrap().hosts.len() == 20, "restarts must not add hosts");
        }
        let all_hosts: Vec<usize> = (0..20).collect();
        lab.wait_until("the hosts converge", SECOND * 2, Instant::now(), |lab| lab.all_see_available(&all_hosts));
    });
}
