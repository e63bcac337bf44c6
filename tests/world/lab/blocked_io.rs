//! Reads and writes that do not come back: figures, files, the log. And what changes on a host without anybody telling its daemon.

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

use super::harness::{Host, Lab};
use super::in_a_lab;
use crate::skip;

const SECOND: Duration = Duration::from_secs(1);

/// Below this many threads a daemon stays, whatever hangs: its own six, one for each figure, one that reads files.
const THREADS_MAX: usize = 13;

/// A file over which lies a file system that takes every question and answers none, as a FUSE whose server hangs: no signal ends who
/// waits for it.
struct Hanging {
    pid: u32,
    path: PathBuf,
    is_over: Arc<AtomicBool>,
    server: Option<JoinHandle<()>>,
}

impl Hanging {
    /// As that process sees the file: a daemon may have mounts of its own.
    fn over(pid: u32, path: &Path) -> Option<Self> {
        let mut server =
            OpenOptions::new().read(true).write(true).custom_flags(OFlag::O_NONBLOCK.bits()).open("/dev/fuse").ok()?;
        let options = format!("fd={},rootmode=100644,user_id=0,group_id=0,allow_other", server.as_raw_fd());
        let flags = MsFlags::MS_NODEV | MsFlags::MS_NOSUID;
        among_mounts_of(pid, || mount(Some("hangs"), path, Some("fuse"), flags, Some(&*options)).ok())?;
        let is_over = Arc::new(AtomicBool::new(false));
        let ends = Arc::clone(&is_over);
        let serve = move || {
            let mut question = vec![0; QUESTION_MAX];
            while !ends.load(Ordering::Relaxed) {
                match server.read(&mut question) {
                    Ok(_) if question[4..8] == FUSE_INIT.to_ne_bytes() => greet(&mut server, &question[8..16]),
                    Ok(_) => {}
                    Err(_) => thread::sleep(Duration::from_millis(5)),
                }
            }
        };
        Some(Self { pid, path: path.to_owned(), is_over, server: Some(thread::spawn(serve)) })
    }
}

impl Drop for Hanging {
    fn drop(&mut self) {
        among_mounts_of(self.pid, || umount2(&self.path, MntFlags::MNT_DETACH).ok());
        self.is_over.store(true, Ordering::Relaxed);
        // With its end all who wait are told that nobody answers.
        self.server.take().map(JoinHandle::join);
    }
}

/// The kernel's first question to a server, and the longest (linux/fuse.h).
const FUSE_INIT: u32 = 26;
const QUESTION_MAX: usize = 1 << 17;

/// Answers the first question, without which the kernel asks no other one.
fn greet(server: &mut File, unique: &[u8]) {
    let (version, most_written) = ([7_u32, 31], 4_096_u32);
    let mut answer = [80_u32, 0].map(u32::to_ne_bytes).concat();
    answer.extend(unique);
    answer.extend(version.map(u32::to_ne_bytes).concat());
    answer.extend([0; 12]);
    answer.extend([most_written, 1].map(u32::to_ne_bytes).concat());
    answer.resize(80, 0);
    server.write_all(&answer).unwrap();
}

/// Does `work` in a thread that sees the mounts of that process.
fn among_mounts_of<T: Send>(pid: u32, work: impl FnOnce() -> Option<T> + Send) -> Option<T> {
    let enter = || {
        let mounts = File::open(format!("/proc/{pid}/ns/mnt")).ok()?;
        unshare(CloneFlags::CLONE_FS).ok()?;
        setns(mounts, CloneFlags::CLONE_NEWNS).ok()?;
        work()
    };
    thread::scope(|scope| scope.spawn(enter).join().unwrap())
}

/// Runs `test` where such a file system can be made.
fn where_files_hang(test: impl FnOnce()) {
    let file = tempfile::NamedTempFile::new().unwrap();
    if Hanging::over(std::process::id(), file.path()).is_none() {
        return skip::because("no FUSE here");
    }
    in_a_lab(test);
}

/// What hangs for the first one's daemon hangs for nobody else: it has mounts of its own.
fn two_hosts() -> Lab {
    let mut lab = Lab::seeded(2, 2);
    lab[0].wrapper = ["unshare", "--mount"].map(str::to_owned).to_vec();
    lab
}

/// Whether the others go on hearing of it, for longer than six intervals.
#[track_caller]
fn check_that_it_is_heard(lab: &Lab, name: &str, span: Duration) {
    let begin = Instant::now();
    while begin.elapsed() < span {
        let view = lab[1].view_of(name).unwrap();
        assert!(matches!(view.state, HostState::Fresh | HostState::Late), "after {:.2?}: {view:?}", begin.elapsed());
        thread::sleep(Duration::from_millis(50));
    }
}

fn threads_of(pid: u32) -> usize {
    fs::read_dir(format!("/proc/{pid}/task")).unwrap().count()
}

fn hup(pid: u32) {
    kill(Pid::from_raw(pid.try_into().unwrap()), Signal::SIGHUP).unwrap();
}

/// TERM ends it within a second, exit code 0, and the others are told.
#[track_caller]
fn check_end(lab: &mut Lab, name: &str) {
    let began = Instant::now();
    lab[0].daemon().signal(Signal::SIGTERM);
    let code = lab[0].daemon().ended(SECOND * 3).and_then(|status| status.code());
    assert_eq!(code, Some(0));
    assert!(began.elapsed() < SECOND + SECOND / 2, "it took {:.2?}", began.elapsed());
    let name = name.to_owned();
    lab.expect("it said goodbye", SECOND, began, move |lab| match lab[1].view_of(&name) {
        Some(view) if view.state != HostState::Left => Err(format!("{view:?}")),
        _ => Ok(()),
    });
}

#[track_caller]
fn check_that_it_is_said(host: &Host, what: &str, check: &str) {
    let status = host.status().unwrap();
    let hangs = status.hanging.iter().find(|hanging| hanging.what == what);
    assert!(hangs.is_some_and(|hanging| hanging.since_hundredths >= 100), "{what}: {status:?}");
    assert!(status.core_moved_hundredths < 300, "{status:?}");
    let said = |words: &[&str]| {
        let output = host.run(words);
        String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned()
    };
    for words in [&["query", "--status"][..], &["query", "--status", "--json"], &["query", "-n", "1"]] {
        assert!(said(words).contains(what), "{words:?}: {}", said(words));
    }
    let began = Instant::now();
    let doctor = said(&["doctor", "--json"]);
    let found: serde_json::Value = serde_json::from_str(doctor.lines().next().unwrap()).unwrap();
    let checks = found["checks"].as_array().unwrap();
    let found = checks.iter().find(|found| found["check"] == check).unwrap();
    assert!(found["verdict"] != "ok" && found["says"].as_str().unwrap().contains(what), "{doctor}");
    assert!(began.elapsed() < SECOND * 15, "doctor took {:.2?}", began.elapsed());
}

#[test]
fn a_figure_that_hangs_is_unknown_and_said_and_holds_up_nothing_else() {
    where_files_hang(|| {
        let mut lab = two_hosts();
        lab.settle();
        let pid = lab[0].daemon().pid();
        let mut hanging = Vec::new();
        for (file, gone) in
            [("loadavg", [true, false, false]), ("cpuinfo", [true, true, false]), ("meminfo", [true; 3])]
        {
            let path = lab[0].proc_root().join(file);
            hanging.push(Hanging::over(pid, &path).unwrap());
            let began = Instant::now();
            lab.expect("the others hear that it is unknown", SECOND * 2, began, |lab| {
                let view = lab[1].view_of("host-1").ok_or("not there")?;
                let is = [view.load1_hundredths.is_none(), view.cores.is_none(), view.memory_total_mib.is_none()];
                if is == gone { Ok(()) } else { Err(format!("{view:?}")) }
            });
            thread::sleep(SECOND);
            check_that_it_is_said(&lab[0], &format!("reading {}", path.display()), "figures");
        }
        check_that_it_is_heard(&lab, "host-1", SECOND * 7);
        assert!(threads_of(pid) <= THREADS_MAX, "{}", threads_of(pid));
        // It answers again, and all is known again.
        hanging.clear();
        let began = Instant::now();
        lab.expect("it is known again", SECOND * 3, began, |lab| lab.all_offer(&[0, 1]));
        let _hanging = Hanging::over(pid, &lab[0].proc_root().join("loadavg")).unwrap();
        thread::sleep(SECOND * 2);
        check_end(&mut lab, "host-1");
    });
}

#[test]
fn a_file_that_hangs_at_a_hup_holds_up_nothing_however_often_it_is_asked_for() {
    where_files_hang(|| {
        for file in ["machines.txt", "valid_ips.txt", "gossip.key", "peermon.toml"] {
            let mut lab = two_hosts();
            for host in lab.hosts() {
                host.write_config("valid_ips.txt", "10.77.0.0/16\n");
                host.write_secret("gossip.key", &super::harness::key(7));
                host.write_config("peermon.toml", "[host]\nlabels = [\"rack=1\"]\n");
            }
            lab.settle();
            let pid = lab[0].daemon().pid();
            let path = lab[0].config(file);
            let hanging = Hanging::over(pid, &path).unwrap();
            for _ in 0..5 {
                hup(pid);
                thread::sleep(SECOND / 2);
            }
            check_that_it_is_said(&lab[0], &format!("reading {}", path.display()), "files");
            assert!(threads_of(pid) <= THREADS_MAX, "{file}: {}", threads_of(pid));
            lab.all_offer(&[0, 1]).unwrap();
            if file == "machines.txt" {
                check_that_it_is_heard(&lab, "host-1", SECOND * 7);
                drop(hanging);
                lab[0].write_config("peermon.toml", "[host]\nlabels = [\"rack=2\"]\n");
                hup(pid);
                let began = Instant::now();
                lab.expect("what changed meanwhile is read", SECOND * 3, began, |lab| {
                    let view = lab[1].view_of("host-1").ok_or("not there")?;
                    if view.labels.iter().any(|label| label.value() == "2") { Ok(()) } else { Err(format!("{view:?}")) }
                });
                let _again = Hanging::over(pid, &path).unwrap();
                hup(pid);
                thread::sleep(SECOND * 2);
                check_end(&mut lab, "host-1");
            } else {
                check_end(&mut lab, "host-1");
            }
        }
    });
}

/// A daemon of the first host whose stderr is what the test has made; killed with the value.
struct Blocked(Child);

impl Blocked {
    fn start(host: &Host, stderr: OwnedFd) -> Self {
        let mut command: Command = host.daemon_command();
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(stderr);
        Self(host.network.within(|| command.spawn()).unwrap())
    }

    fn signal(&self, signal: Signal) {
        kill(Pid::from_raw(self.0.id().try_into().unwrap()), signal).unwrap();
    }
}

impl Drop for Blocked {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// The others hear of it, it says what hangs, and ends when it is told to.
#[track_caller]
fn check_that_it_serves(lab: &Lab, daemon: &mut Blocked) {
    let began = Instant::now();
    lab.expect("it is heard", SECOND * 3, began, |lab| lab.all_offer(&[0, 1]));
    hup(daemon.0.id());
    check_that_it_is_heard(lab, "host-1", SECOND * 7);
    check_that_it_is_said(&lab[0], "writing the log to stderr", "daemon");
    let began = Instant::now();
    daemon.signal(Signal::SIGTERM);
    while daemon.0.try_wait().unwrap().is_none() {
        assert!(began.elapsed() < SECOND + SECOND / 2, "TERM has not ended it");
        thread::sleep(Duration::from_millis(10));
    }
    assert_eq!(daemon.0.wait().unwrap().code(), Some(0));
}

fn with_a_second_host() -> Lab {
    let mut lab = Lab::seeded(2, 2);
    lab.hosts_mut()[1].start();
    lab
}

/// Sends the first host so many datagrams of which each is a line of its log.
fn send_nonsense(lab: &Lab, count: u32) {
    let socket = lab[1].network.within(|| UdpSocket::bind("0.0.0.0:0")).unwrap();
    for number in 0..count {
        let _ = socket.send_to(&number.to_be_bytes(), (lab[0].address, 1288));
        if number % 50 == 0 {
            thread::sleep(Duration::from_millis(5));
        }
    }
}

#[test]
fn a_log_into_a_full_pipe_holds_up_nothing_and_what_is_dropped_is_counted_and_said() {
    in_a_lab(|| {
        let mut lab = with_a_second_host();
        lab.hosts_mut()[0].give(&["--log", "debug"]);
        let (mut reader, mut writer) = std::io::pipe().unwrap();
        // Full before the first line: the smallest pipe of this kernel and all others alike.
        nix::fcntl::fcntl(&writer, nix::fcntl::FcntlArg::F_SETPIPE_SZ(4_096)).unwrap();
        writer.write_all(&[b'x'; 4_096]).unwrap();
        let mut daemon = Blocked::start(&lab[0], writer.into());
        let began = Instant::now();
        lab.expect("it is heard", SECOND * 3, began, |lab| lab.all_offer(&[0, 1]));
        // More lines than may wait.
        send_nonsense(&lab, 4_000);
        let began = Instant::now();
        lab.expect("what is dropped is counted", SECOND, began, |lab| {
            lab[0].reports(|status| status.log_lines_dropped > 0)
        });
        check_that_it_serves(&lab, &mut daemon);
        drop(daemon);

        // Whoever reads after a while finds where lines are missing.
        let (second, writer) = std::io::pipe().unwrap();
        drop(std::mem::replace(&mut reader, second));
        let daemon = Blocked::start(&lab[0], writer.into());
        let began = Instant::now();
        lab.expect("it is heard", SECOND * 3, began, |lab| lab.all_offer(&[0, 1]));
        send_nonsense(&lab, 6_000);
        let mut said = Vec::new();
        let began = Instant::now();
        while !String::from_utf8_lossy(&said).contains("log lines were dropped") {
            assert!(began.elapsed() < SECOND * 10, "{} bytes", said.len());
            let mut piece = [0; 65_536];
            let length = reader.read(&mut piece).unwrap();
            said.extend_from_slice(&piece[..length]);
        }
        drop(daemon);
    });
}

#[test]
fn a_log_onto_a_terminal_that_was_stopped_holds_up_nothing() {
    in_a_lab(|| {
        let lab = with_a_second_host();
        let terminal = openpty(None, None).unwrap();
        // As Ctrl-S does.
        tcflow(terminal.slave.as_fd(), FlowArg::TCOOFF).unwrap();
        let mut daemon = Blocked::start(&lab[0], terminal.slave.try_clone().unwrap());
        check_that_it_serves(&lab, &mut daemon);
    });
}

#[test]
fn lines_of_the_log_begin_with_their_priority_where_stderr_is_the_journal_and_only_there() {
    in_a_lab(|| {
        for (is_journal, info, warning) in [
            (true, "<6> INFO started", "<4> WARN this network is open"),
            (false, "Z  INFO started", "Z  WARN this network"),
        ] {
            let mut lab = Lab::new(1);
            // The file that its stderr will be.
            let log = lab[0].folder.join("log.1");
            let file = File::create(&log).unwrap().metadata().unwrap();
            let inode = if is_journal { file.ino() } else { file.ino() + 1 };
            lab.hosts_mut()[0].variables.push(("JOURNAL_STREAM".into(), format!("{}:{inode}", file.dev())));
            lab.settle();
            lab.expect("the log is written", SECOND * 5, Instant::now(), |lab| lab[0].has_logged("network is open"));
            let said = lab[0].log();
            for line in [info, warning] {
                let found =
                    said.lines().any(|said| if is_journal { said.starts_with(line) } else { said.contains(line) });
                assert!(found, "{line}: {said}");
            }
        }
        // A daemon that does not start says so as loudly.
        let mut lab = Lab::new(1);
        lab.hosts_mut()[0].give(&["--machines", "/nowhere/at/all"]);
        let log = lab[0].folder.join("said");
        let file = File::create(&log).unwrap();
        let stream = format!("{}:{}", file.metadata().unwrap().dev(), file.metadata().unwrap().ino());
        lab.hosts_mut()[0].variables.push(("JOURNAL_STREAM".into(), stream));
        let mut daemon = Blocked::start(&lab[0], file.into());
        assert_eq!(daemon.0.wait().unwrap().code(), Some(2));
        let said = fs::read_to_string(log).unwrap();
        assert!(said.starts_with("<3>peermon daemon: cannot read /nowhere/at/all"), "{said}");
        assert!(said.lines().all(|line| line.starts_with('<')), "{said}");
    });
}

/// A host that calls itself `name`, in a world of names of its own.
fn called(name: &str, more: &[&str], with_name: bool) -> Lab {
    let mut lab = Lab::seeded(2, 2);
    let host = &mut lab.hosts_mut()[0];
    if !with_name {
        host.take("--name");
    }
    host.give(more);
    let script = format!("hostname {name} && exec \"$@\"");
    host.wrapper.extend(["unshare", "--uts", "sh", "-c", &script, "sh"].map(str::to_owned));
    lab.start();
    lab
}

fn rename(lab: &mut Lab, name: &str) {
    let pid = lab[0].daemon().pid().to_string();
    let output = Command::new("nsenter").args(["--uts", "-t", &pid, "hostname", name]).output().unwrap();
    assert!(output.status.success(), "{output:?}");
}

#[track_caller]
fn expect_name(lab: &Lab, name: &str, most: Duration) {
    let began = Instant::now();
    lab.expect("its name is known there", most, began, |lab| {
        let other = lab[1].table().map_err(|error| error.to_string())?;
        let names: Vec<String> = other.hosts.iter().map(|host| host.name.to_string()).collect();
        let own = lab[0].status().map_err(|error| error.to_string())?.name;
        if names.iter().any(|known| known == name) && own.as_str() == name {
            Ok(())
        } else {
            Err(format!("{names:?}, {own}"))
        }
    });
}

#[test]
fn a_host_name_that_changes_is_followed_and_one_that_was_given_is_not() {
    in_a_lab(|| {
        let mut lab = called("localhost", &[], false);
        expect_name(&lab, "localhost", SECOND * 3);
        rename(&mut lab, "node7");
        expect_name(&lab, "node7", SECOND);
        let rows = lab[1].table().unwrap().hosts.len();
        assert_eq!(rows, 2, "no row of the old name is left");
        assert!(lab[0].log().contains("this host's name is now node7"));
        // With a long interval a HUP is faster.
        lab[0].kill();
        lab.hosts_mut()[0].take("-n");
        lab.hosts_mut()[0].give(&["-n", "60"]);
        lab.hosts_mut()[0].start();
        expect_name(&lab, "localhost", SECOND * 3);
        rename(&mut lab, "node8");
        hup(lab[0].daemon().pid());
        expect_name(&lab, "node8", SECOND);

        let mut lab = called("localhost", &[], true);
        expect_name(&lab, "host-1", SECOND * 3);
        rename(&mut lab, "node9");
        hup(lab[0].daemon().pid());
        thread::sleep(SECOND * 4);
        expect_name(&lab, "host-1", SECOND);
    });
}

#[test]
fn where_no_kernel_tells_cores_and_memory_an_administrator_can() {
    in_a_lab(|| {
        let mut lab = Lab::new(1);
        lab[0].write_config("peermon.toml", "[host]\ncores = 4\nmemory = \"1G\"\n");
        let started = lab.start();
        lab.expect("they are told", SECOND, started, |lab| {
            let view = lab[0].view_of("host-1").ok_or("not there")?;
            let told = (view.cores, view.memory_total_mib, view.memory_available_mib.is_some_and(|mib| mib <= 1_024));
            if told == (Some(4), Some(1_024), true) { Ok(()) } else { Err(format!("{view:?}")) }
        });
        // Back to what is read.
        lab[0].write_config("peermon.toml", "");
        hup(lab[0].daemon().pid());
        let (began, figures) = (Instant::now(), lab[0].figures);
        lab.expect("they are read", SECOND * 3, began, |lab| {
            let view = lab[0].view_of("host-1").ok_or("not there")?;
            if (view.cores, view.memory_total_mib) == (Some(figures.cores), Some(figures.memory_total_mib)) {
                Ok(())
            } else {
                Err(format!("{view:?}"))
            }
        });
    });
}
