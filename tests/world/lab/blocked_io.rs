//! Reads of metrics and config files and writes to the log that block forever, and unannounced changes to the host.

use std::fs::{self, File, OpenOptions};
use std::io::{Read, Write};
use std::net::UdpSocket;
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use nix::fcntl::OFlag;
use nix::mount::{MntFlags, MsFlags, mount, umount2};
use nix::pty::openpty;
use nix::sched::{CloneFlags, setns, unshare};
use nix::sys::signal::{Signal, kill};
use nix::sys::termios::{FlowArg, tcflow};
use nix::unistd::Pid;
use peermon::model::HostState;

use super::harness::{Host, Lab, TIMEOUT};
use super::in_lab;
use crate::skip;
use crate::support::wait::{ensure, eventually_within};

const SECOND: Duration = Duration::from_secs(1);

/// The thread limit however many reads block: six regular threads, one per metric, and one for config files.
const MAX_THREADS: usize = 13;

/// A FUSE mount over a file that accepts every request and replies to none, as when a FUSE server hangs. No signal
/// interrupts a reader.
struct HungMount {
    pid: u32,
    path: PathBuf,
    stop_flag: Arc<AtomicBool>,
    server: Option<JoinHandle<()>>,
}

impl HungMount {
    /// Mounts over `path` in the mount namespace of process `pid`.
    fn mount_over(pid: u32, path: &Path) -> Option<Self> {
        let mut device =
            OpenOptions::new().read(true).write(true).custom_flags(OFlag::O_NONBLOCK.bits()).open("/dev/fuse").ok()?;
        let options = format!("fd={},rootmode=100644,user_id=0,group_id=0,allow_other", device.as_raw_fd());
        let flags = MsFlags::MS_NODEV | MsFlags::MS_NOSUID;
        in_mount_namespace(pid, || mount(Some("hangs"), path, Some("fuse"), flags, Some(&*options)).ok())?;
        let stop_flag = Arc::new(AtomicBool::new(false));
        let should_stop = Arc::clone(&stop_flag);
        let serve = move || {
            let mut request = vec![0; MAX_REQUEST_LEN];
            while !should_stop.load(Ordering::Relaxed) {
                match device.read(&mut request) {
                    Ok(_) if request[4..8] == FUSE_INIT.to_ne_bytes() => reply_to_init(&mut device, &request[8..16]),
                    Ok(_) => {}
                    Err(_) => thread::sleep(Duration::from_millis(5)),
                }
            }
        };
        Some(Self { pid, path: path.to_owned(), stop_flag, server: Some(thread::spawn(serve)) })
    }
}

impl Drop for HungMount {
    fn drop(&mut self) {
        in_mount_namespace(self.pid, || umount2(&self.path, MntFlags::MNT_DETACH).ok());
        self.stop_flag.store(true, Ordering::Relaxed);
        // Closing the device fails all blocked requests.
        self.server.take().map(JoinHandle::join);
    }
}

/// The opcode of the kernel's first request, and the maximum request length (linux/fuse.h).
const FUSE_INIT: u32 = 26;
const MAX_REQUEST_LEN: usize = 1 << 17;

/// Replies to `FUSE_INIT`. The kernel sends no other request before that.
fn reply_to_init(device: &mut File, request_id: &[u8]) {
    let (version, max_write) = ([7_u32, 31], 4_096_u32);
    let mut reply = [80_u32, 0].map(u32::to_ne_bytes).concat();
    reply.extend(request_id);
    reply.extend(version.map(u32::to_ne_bytes).concat());
    reply.extend([0; 12]);
    reply.extend([max_write, 1].map(u32::to_ne_bytes).concat());
    reply.resize(80, 0);
    device.write_all(&reply).unwrap();
}

/// Runs `work` on a thread in the mount namespace of process `pid`.
fn in_mount_namespace<T: Send>(pid: u32, work: impl FnOnce() -> Option<T> + Send) -> Option<T> {
    let enter = || {
        let namespace = File::open(format!("/proc/{pid}/ns/mnt")).ok()?;
        unshare(CloneFlags::CLONE_FS).ok()?;
        setns(namespace, CloneFlags::CLONE_NEWNS).ok()?;
        work()
    };
    thread::scope(|scope| scope.spawn(enter).join().unwrap())
}

/// Runs `test` in a lab, or skips it if FUSE is unavailable.
fn in_lab_with_fuse(test: impl FnOnce()) {
    let file = tempfile::NamedTempFile::new().unwrap();
    if HungMount::mount_over(std::process::id(), file.path()).is_none() {
        return skip::because("FUSE is unavailable");
    }
    in_lab(test);
}

/// Two hosts. The first daemon has its own mount namespace, so a hung mount affects only that daemon.
fn two_hosts() -> Lab {
    let mut lab = Lab::seeded(2, 2);
    lab[0].wrapper = ["unshare", "--mount"].map(str::to_owned).to_vec();
    lab
}

/// Checks that the second host keeps receiving reports from `name` for `duration`.
#[track_caller]
fn check_keeps_gossiping(lab: &Lab, name: &str, duration: Duration) {
    let start = Instant::now();
    while start.elapsed() < duration {
        let view = lab[1].view_of(name).unwrap();
        assert!(matches!(view.state, HostState::Fresh | HostState::Late), "after {:.2?}: {view:?}", start.elapsed());
        thread::sleep(Duration::from_millis(50));
    }
}

fn thread_count(pid: u32) -> usize {
    fs::read_dir(format!("/proc/{pid}/task")).unwrap().count()
}

fn send_sighup(pid: u32) {
    kill(Pid::from_raw(pid.try_into().unwrap()), Signal::SIGHUP).unwrap();
}

/// Checks that SIGTERM ends the daemon with exit code 0 while a read is blocked, and that its peer sees the departure.
#[track_caller]
fn check_clean_shutdown(lab: &mut Lab, name: &str) {
    lab[0].daemon().signal(Signal::SIGTERM);
    let code = lab[0].daemon().wait_timeout(TIMEOUT).and_then(|status| status.code());
    assert_eq!(code, Some(0));
    lab.wait_for("the departure is announced", |lab| match lab[1].view_of(name) {
        Some(view) if view.state == HostState::Left => Ok(()),
        other => Err(format!("{other:?}")),
    });
}

#[track_caller]
fn check_hang_is_reported(host: &Host, operation: &str, check_name: &str) {
    // The gossip thread must have run since the operation blocked.
    eventually_within(TIMEOUT, || {
        host.check_status(|status| {
            let blocked = status.hanging.iter().find(|entry| entry.what == operation);
            blocked.is_some_and(|hanging| hanging.since_hundredths >= 100) && status.core_moved_hundredths < 100
        })
    });
    let output_of = |args: &[&str]| {
        let output = host.run(args);
        String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned()
    };
    for args in [&["query", "--status"][..], &["query", "--status", "--json"], &["query", "-n", "1"]] {
        assert!(output_of(args).contains(operation), "{args:?}: {}", output_of(args));
    }
    let start = Instant::now();
    let doctor_output = output_of(&["doctor", "--json"]);
    let report: serde_json::Value = serde_json::from_str(doctor_output.lines().next().unwrap()).unwrap();
    let checks = report["checks"].as_array().unwrap();
    let result = checks.iter().find(|result| result["check"] == check_name).unwrap();
    assert!(result["verdict"] != "ok" && result["says"].as_str().unwrap().contains(operation), "{doctor_output}");
    assert!(start.elapsed() < SECOND * 15, "doctor took {:.2?}", start.elapsed());
}

#[test]
fn hung_metric_read_is_reported_and_does_not_block() {
    in_lab_with_fuse(|| {
        let mut lab = two_hosts();
        lab.converge();
        let pid = lab[0].daemon().pid();
        let mut hung_mounts = Vec::new();
        for (file, expected_unknown) in
            [("loadavg", [true, false, false]), ("cpuinfo", [true, true, false]), ("meminfo", [true; 3])]
        {
            let path = lab[0].proc_root().join(file);
            hung_mounts.push(HungMount::mount_over(pid, &path).unwrap());
            let start = Instant::now();
            lab.wait_until("the peer sees the metric as unknown", SECOND * 2, start, |lab| {
                let view = lab[1].view_of("host-1").ok_or("host is missing")?;
                let unknown = [view.load1_hundredths.is_none(), view.cores.is_none(), view.memory_total_mib.is_none()];
                if unknown == expected_unknown { Ok(()) } else { Err(format!("{view:?}")) }
            });
            thread::sleep(SECOND);
            check_hang_is_reported(&lab[0], &format!("reading {}", path.display()), "figures");
        }
        check_keeps_gossiping(&lab, "host-1", SECOND * 7);
        assert!(thread_count(pid) <= MAX_THREADS, "{}", thread_count(pid));
        // The metrics recover once the reads complete.
        hung_mounts.clear();
        let start = Instant::now();
        lab.wait_until("the metrics are known again", SECOND * 3, start, |lab| lab.all_see_available(&[0, 1]));
        let _hung_mount = HungMount::mount_over(pid, &lab[0].proc_root().join("loadavg")).unwrap();
        thread::sleep(SECOND * 2);
        check_clean_shutdown(&mut lab, "host-1");
    });
}

#[test]
fn hung_config_reload_does_not_block_daemon() {
    in_lab_with_fuse(|| {
        for file in ["machines.txt", "valid_ips.txt", "gossip.key", "peermon.toml"] {
            let mut lab = two_hosts();
            for host in lab.hosts() {
                host.write_config("valid_ips.txt", "10.77.0.0/16\n");
                host.write_secret("gossip.key", &super::harness::key_file_text(7));
                host.write_config("peermon.toml", "[host]\nlabels = [\"rack=1\"]\n");
            }
            lab.converge();
            let pid = lab[0].daemon().pid();
            let path = lab[0].config_path(file);
            let hung_mount = HungMount::mount_over(pid, &path).unwrap();
            for _ in 0..5 {
                send_sighup(pid);
                thread::sleep(SECOND / 2);
            }
            check_hang_is_reported(&lab[0], &format!("reading {}", path.display()), "files");
            assert!(thread_count(pid) <= MAX_THREADS, "{file}: {}", thread_count(pid));
            lab.all_see_available(&[0, 1]).unwrap();
            if file == "machines.txt" {
                check_keeps_gossiping(&lab, "host-1", SECOND * 7);
                drop(hung_mount);
                lab[0].write_config("peermon.toml", "[host]\nlabels = [\"rack=2\"]\n");
                send_sighup(pid);
                let start = Instant::now();
                lab.wait_until("the changed settings are loaded", SECOND * 3, start, |lab| {
                    let view = lab[1].view_of("host-1").ok_or("host is missing")?;
                    if view.labels.iter().any(|label| label.value() == "2") { Ok(()) } else { Err(format!("{view:?}")) }
                });
                let _hung_mount = HungMount::mount_over(pid, &path).unwrap();
                send_sighup(pid);
                thread::sleep(SECOND * 2);
                check_clean_shutdown(&mut lab, "host-1");
            } else {
                check_clean_shutdown(&mut lab, "host-1");
            }
        }
    });
}

/// A daemon whose stderr the test supplies. It is killed on drop.
struct RedirectedDaemon(Child);

impl RedirectedDaemon {
    fn start(host: &Host, stderr: OwnedFd) -> Self {
        let mut command: Command = host.daemon_command();
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(stderr);
        Self(host.network.within(|| command.spawn()).unwrap())
    }

    fn signal(&self, signal: Signal) {
        kill(Pid::from_raw(self.0.id().try_into().unwrap()), signal).unwrap();
    }
}

impl Drop for RedirectedDaemon {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Checks that the daemon keeps gossiping, reports its blocked log, and exits on SIGTERM.
#[track_caller]
fn check_serves_with_blocked_log(lab: &Lab, daemon: &mut RedirectedDaemon) {
    let start = Instant::now();
    lab.wait_until("the hosts converge", SECOND * 3, start, |lab| lab.all_see_available(&[0, 1]));
    send_sighup(daemon.0.id());
    check_keeps_gossiping(lab, "host-1", SECOND * 7);
    check_hang_is_reported(&lab[0], "writing the log to stderr", "daemon");
    daemon.signal(Signal::SIGTERM);
    eventually_within(TIMEOUT, || ensure(daemon.0.try_wait().unwrap().is_some(), "the daemon did not exit on SIGTERM"));
    assert_eq!(daemon.0.wait().unwrap().code(), Some(0));
}

fn lab_with_running_peer() -> Lab {
    let mut lab = Lab::seeded(2, 2);
    lab.hosts_mut()[1].start();
    lab
}

/// Sends the first host `count` invalid datagrams, each of which causes a debug log line.
fn send_garbage(lab: &Lab, count: u32) {
    let socket = lab[1].network.within(|| UdpSocket::bind("0.0.0.0:0")).unwrap();
    for number in 0..count {
        let _ = socket.send_to(&number.to_be_bytes(), (lab[0].address, 1288));
        if number % 50 == 0 {
            thread::sleep(Duration::from_millis(5));
        }
    }
}

#[test]
fn full_log_pipe_drops_lines_without_blocking() {
    in_lab(|| {
        let mut lab = lab_with_running_peer();
        lab.hosts_mut()[0].add_args(&["--log", "debug"]);
        let (mut reader, mut writer) = std::io::pipe().unwrap();
        // Shrink the pipe to its minimum size and fill it before the first log line.
        nix::fcntl::fcntl(&writer, nix::fcntl::FcntlArg::F_SETPIPE_SZ(4_096)).unwrap();
        writer.write_all(&[b'x'; 4_096]).unwrap();
        let mut daemon = RedirectedDaemon::start(&lab[0], writer.into());
        let start = Instant::now();
        lab.wait_until("the hosts converge", SECOND * 3, start, |lab| lab.all_see_available(&[0, 1]));
        // More lines than the log queue holds.
        send_garbage(&lab, 4_000);
        lab.wait_for("dropped lines are counted", |lab| lab[0].check_status(|status| status.log_lines_dropped > 0));
        check_serves_with_blocked_log(&lab, &mut daemon);
        drop(daemon);

        // A reader that resumes later sees a note where lines were dropped.
        let (new_reader, writer) = std::io::pipe().unwrap();
        drop(std::mem::replace(&mut reader, new_reader));
        let daemon = RedirectedDaemon::start(&lab[0], writer.into());
        let start = Instant::now();
        lab.wait_until("the hosts converge", SECOND * 3, start, |lab| lab.all_see_available(&[0, 1]));
        send_garbage(&lab, 6_000);
        let mut logged = Vec::new();
        let start = Instant::now();
        while !String::from_utf8_lossy(&logged).contains("log lines were dropped") {
            assert!(start.elapsed() < SECOND * 10, "{} bytes", logged.len());
            let mut chunk = [0; 65_536];
            let length = reader.read(&mut chunk).unwrap();
            logged.extend_from_slice(&chunk[..length]);
        }
        drop(daemon);
    });
}

#[test]
fn paused_terminal_output_does_not_block_daemon() {
    in_lab(|| {
        let lab = lab_with_running_peer();
        let terminal = openpty(None, None).unwrap();
        // Like Ctrl-S.
        tcflow(terminal.slave.as_fd(), FlowArg::TCOOFF).unwrap();
        let mut daemon = RedirectedDaemon::start(&lab[0], terminal.slave.try_clone().unwrap());
        check_serves_with_blocked_log(&lab, &mut daemon);
    });
}

#[test]
fn log_has_priority_prefix_only_under_journald() {
    in_lab(|| {
        for (is_journal, info, warning) in [
            (true, "<6> INFO started", "<4> WARN this network is open"),
            (false, "Z  INFO started", "Z  WARN this network"),
        ] {
            let mut lab = Lab::new(1);
            // The file that will be the daemon's stderr.
            let log = lab[0].dir.join("log.1");
            let file = File::create(&log).unwrap().metadata().unwrap();
            let inode = if is_journal { file.ino() } else { file.ino() + 1 };
            lab.hosts_mut()[0].env_vars.push(("JOURNAL_STREAM".into(), format!("{}:{inode}", file.dev())));
            lab.converge();
            lab.wait_until("the log is written", SECOND * 5, Instant::now(), |lab| {
                lab[0].has_logged("network is open")
            });
            let logged = lab[0].log();
            for line in [info, warning] {
                let is_logged = logged
                    .lines()
                    .any(|log_line| if is_journal { log_line.starts_with(line) } else { log_line.contains(line) });
                assert!(is_logged, "{line}: {logged}");
            }
        }
        // Startup errors have a priority prefix too.
        let mut lab = Lab::new(1);
        lab.hosts_mut()[0].add_args(&["--machines", "/nowhere/at/all"]);
        let log = lab[0].dir.join("said");
        let file = File::create(&log).unwrap();
        let stream = format!("{}:{}", file.metadata().unwrap().dev(), file.metadata().unwrap().ino());
        lab.hosts_mut()[0].env_vars.push(("JOURNAL_STREAM".into(), stream));
        let mut daemon = RedirectedDaemon::start(&lab[0], file.into());
        assert_eq!(daemon.0.wait().unwrap().code(), Some(2));
        let logged = fs::read_to_string(log).unwrap();
        assert!(logged.starts_with("<3>peermon daemon: cannot read /nowhere/at/all"), "{logged}");
        assert!(logged.lines().all(|line| line.starts_with('<')), "{logged}");
    });
}

/// Starts two hosts. The first has its own UTS namespace with the host name `name`.
fn lab_with_host_name(name: &str, extra_args: &[&str], keep_name_option: bool) -> Lab {
    let mut lab = Lab::seeded(2, 2);
    let host = &mut lab.hosts_mut()[0];
    if !keep_name_option {
        host.remove_option("--name");
    }
    host.add_args(extra_args);
    let script = format!("hostname {name} && exec \"$@\"");
    host.wrapper.extend(["unshare", "--uts", "sh", "-c", &script, "sh"].map(str::to_owned));
    lab.start();
    lab
}

fn set_host_name(lab: &mut Lab, name: &str) {
    let pid = lab[0].daemon().pid().to_string();
    let output = Command::new("nsenter").args(["--uts", "-t", &pid, "hostname", name]).output().unwrap();
    assert!(output.status.success(), "{output:?}");
}

#[track_caller]
fn expect_name(lab: &Lab, name: &str, time_limit: Duration) {
    let start = Instant::now();
    lab.wait_until("the peer knows the name", time_limit, start, |lab| {
        let peer_table = lab[1].table().map_err(|error| error.to_string())?;
        let names: Vec<String> = peer_table.hosts.iter().map(|host| host.name.to_string()).collect();
        let local_name = lab[0].status().map_err(|error| error.to_string())?.name;
        if names.iter().any(|known| known == name) && local_name.as_str() == name {
            Ok(())
        } else {
            Err(format!("{names:?}, {local_name}"))
        }
    });
}

#[test]
fn daemon_tracks_hostname_changes_unless_name_is_configured() {
    in_lab(|| {
        let mut lab = lab_with_host_name("localhost", &[], false);
        expect_name(&lab, "localhost", SECOND * 3);
        set_host_name(&mut lab, "node7");
        expect_name(&lab, "node7", SECOND * 5);
        let rows = lab[1].table().unwrap().hosts.len();
        assert_eq!(rows, 2, "the old name must have no row");
        lab.wait_for_log(0, "this host's name is now node7");

        let mut lab = lab_with_host_name("localhost", &[], true);
        expect_name(&lab, "host-1", SECOND * 3);
        set_host_name(&mut lab, "node9");
        send_sighup(lab[0].daemon().pid());
        thread::sleep(SECOND * 4);
        expect_name(&lab, "host-1", SECOND * 5);
    });
}

#[test]
fn timing_sighup_applies_hostname_before_next_scan() {
    in_lab(|| {
        let mut lab = lab_with_host_name("localhost", &[], false);
        expect_name(&lab, "localhost", SECOND * 3);
        lab[0].kill();
        lab.hosts_mut()[0].remove_option("-n");
        lab.hosts_mut()[0].add_args(&["-n", "60"]);
        lab.hosts_mut()[0].start();
        expect_name(&lab, "localhost", SECOND * 3);
        set_host_name(&mut lab, "node8");
        send_sighup(lab[0].daemon().pid());
        expect_name(&lab, "node8", SECOND);
    });
}

#[test]
fn settings_override_cores_and_memory() {
    in_lab(|| {
        let mut lab = Lab::new(1);
        lab[0].write_config("peermon.toml", "[host]\ncores = 4\nmemory = \"1G\"\n");
        lab.start();
        lab.wait_for("the overrides are reported", |lab| {
            let view = lab[0].view_of("host-1").ok_or("host is missing")?;
            let reported =
                (view.cores, view.memory_total_mib, view.memory_available_mib.is_some_and(|mib| mib <= 1_024));
            if reported == (Some(4), Some(1_024), true) { Ok(()) } else { Err(format!("{view:?}")) }
        });
        // Without the overrides, the measured values return.
        lab[0].write_config("peermon.toml", "");
        send_sighup(lab[0].daemon().pid());
        let (start, metrics) = (Instant::now(), lab[0].metrics);
        lab.wait_until("the measured values are reported", SECOND * 3, start, |lab| {
            let view = lab[0].view_of("host-1").ok_or("host is missing")?;
            if (view.cores, view.memory_total_mib) == (Some(metrics.cores), Some(metrics.memory_total_mib)) {
                Ok(())
            } else {
                Err(format!("{view:?}"))
            }
        });
    });
}
