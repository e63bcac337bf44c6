//! `peermon demo`: real daemons with simulated loads, and their cleanup.
//!
//! Each demo has its own temporary directory. Its processes are found by that path, which is on all their command
//! lines.

mod commands;

use std::collections::BTreeSet;
use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Output, Stdio};
use std::sync::mpsc::{self, Receiver};
use std::thread;
use std::time::{Duration, Instant};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use tempfile::TempDir;

use crate::command::{Sandbox, binary};
use crate::support::wait::{ensure, eventually_within};

/// The time within which a crashed host is excluded.
const CRASH_DETECTION_TIME: Duration = Duration::from_secs(6);

/// Deadlines are multiplied by this, because other tests run concurrently on as few as two cores.
const TIMEOUT_FACTOR: u32 = 3;

/// A running demo whose output is piped.
#[derive(Debug)]
pub struct Demo {
    child: Child,
    dir: TempDir,
    /// Where the user's commands run.
    pub sandbox: Sandbox,
    lines: Receiver<String>,
    /// The initial output: the table and the suggested commands.
    pub banner: Vec<String>,
}

impl Demo {
    /// Starts a demo of `count` daemons and reads its output up to the Ctrl-C line.
    pub fn start(count: usize) -> Self {
        let sandbox = Sandbox::new();
        Self::from_command(&mut sandbox.peermon(&format!("demo {count}")), sandbox)
    }

    fn from_command(command: &mut Command, sandbox: Sandbox) -> Self {
        let dir = tempfile::Builder::new().prefix("demo ").tempdir().unwrap();
        let mut child = command.env("TMPDIR", dir.path()).stdin(Stdio::null()).stdout(Stdio::piped()).spawn().unwrap();
        let stdout = BufReader::new(child.stdout.take().unwrap());
        let (sender, lines) = mpsc::channel();
        thread::spawn(move || stdout.lines().map_while(Result::ok).try_for_each(|line| sender.send(line)));
        let mut demo = Self { child, dir, sandbox, lines, banner: Vec::new() };
        while demo.banner.last().is_none_or(|line| !line.starts_with("Ctrl-C")) {
            let line = demo
                .lines
                .recv_timeout(Duration::from_secs(60))
                .expect("the demo prints a table and suggested commands");
            demo.banner.push(line);
        }
        demo
    }

    /// The suggested commands.
    pub fn commands(&self) -> Vec<&str> {
        self.banner.iter().filter_map(|line| line.strip_prefix("    ")).collect()
    }

    /// The socket of the daemon that the demo tells users to query.
    pub fn socket(&self) -> PathBuf {
        let line = self.commands().into_iter().find_map(|line| line.strip_prefix("export PEERMON_SOCKET="));
        line.unwrap().trim_matches('\'').into()
    }

    /// Runs `line` in a shell, after the `export` command that the demo suggests.
    pub fn shell(&self, line: &str) -> Output {
        let export = self.commands()[0];
        self.sandbox.program("sh", "-c").arg(format!("{export}\n{line}")).output().unwrap()
    }

    /// Runs `peermon query`, checks that stderr is empty and returns stdout.
    pub fn query(&self, arguments: &[&str]) -> String {
        let output =
            self.sandbox.peermon("query").args(arguments).env("PEERMON_SOCKET", self.socket()).output().unwrap();
        assert!(output.status.success() && output.stderr.is_empty(), "{output:?}");
        String::from_utf8(output.stdout).unwrap()
    }

    fn victim_pid(&self) -> Pid {
        let pid = self.commands().into_iter().find_map(|line| line.strip_prefix("kill -9 ")).unwrap();
        Pid::from_raw(pid.parse().unwrap())
    }

    fn signal(&self, signal: Signal) {
        kill(Pid::from_raw(i32::try_from(self.child.id()).unwrap()), signal).unwrap();
    }

    /// Stops the demo with SIGINT and checks that it cleans up.
    #[track_caller]
    pub fn stop(mut self) {
        self.signal(Signal::SIGINT);
        assert_eq!(self.wait_for_exit().code(), Some(0));
        self.check_cleaned_up();
    }

    #[track_caller]
    fn wait_for_exit(&mut self) -> ExitStatus {
        let mut status = None;
        wait_until("the demo ends", Duration::from_secs(3), || {
            status = self.child.try_wait().unwrap();
            status.is_some()
        });
        status.unwrap()
    }

    #[track_caller]
    fn check_cleaned_up(&self) {
        check_dir_cleaned_up(self.dir.path());
    }
}

impl Drop for Demo {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

#[track_caller]
fn wait_until(description: &str, expected_time: Duration, mut condition: impl FnMut() -> bool) {
    eventually_within(expected_time * TIMEOUT_FACTOR, || ensure(condition(), description));
}

#[track_caller]
fn check_dir_cleaned_up(dir: &Path) {
    let leftovers = || (processes_using(dir), fs::read_dir(dir).unwrap().map(Result::unwrap).collect::<Vec<_>>());
    let is_clean = || matches!(leftovers(), (processes, files) if processes.is_empty() && files.is_empty());
    wait_until(&format!("nothing is left behind, {:?}", leftovers()), Duration::from_secs(3), is_clean);
}

/// Returns the processes that have `dir` on their command line.
fn processes_using(dir: &Path) -> Vec<String> {
    let dir = dir.to_str().unwrap();
    let processes = fs::read_dir("/proc").unwrap().map_while(Result::ok);
    let lines = processes.filter_map(|process| {
        let line = String::from_utf8(fs::read(process.path().join("cmdline")).ok()?).ok()?;
        line.contains(dir).then(|| format!("{} {}", process.file_name().display(), line.replace('\0', " ")))
    });
    lines.collect()
}

fn word_set(text: &str) -> BTreeSet<&str> {
    text.split_whitespace().collect()
}

#[test]
fn demo_shows_full_table_of_simulated_hosts() {
    let demo = Demo::start(12);
    let names: Vec<&str> = demo.banner[3..15].iter().map(|line| line.split(' ').next().unwrap()).collect();
    let nodes = (1..=11).map(|number| format!("node{number}"));
    assert_eq!(names, ["login".to_owned()].into_iter().chain(nodes).collect::<Vec<_>>());
    assert!(demo.banner[0].contains("12 real daemons") && demo.banner[0].contains("simulated"), "{:?}", demo.banner);
    assert_eq!(demo.query(&["--count", "--all"]), "12\n");
    assert_eq!(demo.query(&["--count"]), "10\n", "one host is a collector and one is drained");
    let reasons = demo.query(&["--all", "--fields", "name,drain_reason", "--output", "csv"]);
    let drained: Vec<&str> = reasons.lines().skip(1).filter(|line| !line.ends_with(',')).collect();
    assert_eq!(drained, ["node6,new fan on Monday"]);
    assert_eq!(
        demo.query(&["--self", "--all", "--fields", "name,collector", "--output", "csv"]),
        "name,collector\nlogin,true\n"
    );
    let addresses: BTreeSet<String> = (1..=12).map(|last_octet| format!("127.0.0.{last_octet}")).collect();
    let listed = demo.query(&["--all", "-I"]);
    assert_eq!(word_set(&listed), addresses.iter().map(String::as_str).collect());
    demo.stop();
}

#[test]
fn simulated_loads_change_and_propagate() {
    let demo = Demo::start(4);
    let loads = || demo.query(&["--all", "--output", "csv", "--fields", "name,load1"]);
    let lines = |text: &str| text.lines().map(str::to_owned).collect::<BTreeSet<_>>();
    let (before, mut changed_hosts) = (lines(&loads()), BTreeSet::new());
    wait_until("all four loads have changed", Duration::from_secs(100), || {
        changed_hosts
            .extend(lines(&loads()).difference(&before).map(|line| line.split(',').next().unwrap().to_owned()));
        changed_hosts.len() == 4
    });
    demo.stop();
}

#[test]
fn commands_suggested_by_demo_work() {
    let demo = Demo::start(4);
    let commands = demo.commands();
    assert_eq!(commands.len(), 7, "{commands:?}");
    let run = |line: &str| {
        let Output { status, stdout, stderr } = demo.shell(line);
        assert!(status.success() && stderr.is_empty(), "{line}: {}", String::from_utf8_lossy(&stderr));
        String::from_utf8(stdout).unwrap()
    };
    assert!(word_set(&run(commands[1])).is_superset(&["login", "node1", "node2", "node3"].into()));
    wait_until("jobs are listed", Duration::from_secs(5), || {
        word_set(&run(commands[2])).is_superset(&["ada", "bob"].into())
    });
    assert_eq!(demo.shell(commands[3]).stdout, b"1\n");
    assert!(run(commands[4]).contains("node3  dead"));
    // The server's default port may be in use.
    assert!(run(&format!("{} --help", commands[5])).contains("--listen"));
    assert_eq!(run(commands[6]), "");
    demo.stop();
}

#[test]
fn demo_includes_queued_gpu_request_and_seat_labels() {
    let demo = Demo::start(4);
    let run = |arguments: &str| {
        String::from_utf8(demo.shell(&format!("'{}' {arguments}", binary().display())).stdout).unwrap()
    };
    wait_until("a GPU is reserved and awaited", Duration::from_secs(20), || {
        let listing: serde_json::Value = serde_json::from_str(&run("gpus --json")).unwrap();
        listing["gpus"].as_array().unwrap().iter().any(|gpu| {
            gpu["state"] == "reserved"
                && gpu["host_waiting"] == 1
                && gpu["user_names"][0].is_string()
                && gpu["temperature_celsius"].is_number()
        })
    });
    assert_eq!(run("gpus").matches("MI210").count(), 4);
    assert_eq!(demo.query(&["--all", "--where", "seat == lab1-02"]), "node1\n");
    let report = run("doctor");
    assert!(report.contains("loopback address of the demo") && !report.contains("kill "), "{report}");
    demo.stop();
}

#[test]
fn demo_has_jobs_of_several_users() {
    let demo = Demo::start(12);
    let lines = |arguments: &str| -> Vec<String> {
        let stdout = String::from_utf8(demo.shell(&format!("'{}' {arguments}", binary().display())).stdout).unwrap();
        stdout.lines().map(|line| line.split_whitespace().collect::<Vec<_>>().join(" ")).collect()
    };
    let has = |arguments: &str, text: &str| lines(arguments).iter().any(|line| line.contains(text));
    wait_until("all jobs are listed", Duration::from_secs(10), || {
        has("top --view jobs", "13 jobs: 10 running, 3 waiting")
    });
    for need in ["4 GPUs on each of 2 hosts", "4 GPUs on each of 3 hosts", "8 GPUs on one host"] {
        assert!(has("top --view jobs", need), "{need}");
    }
    assert_eq!(lines("query --count --where 'gpus_free >= 4'"), ["0"], "a waiting job could start");
    assert!(has("top --view jobs", "resnet-ddp carol running node[5,11] 2 GPUs"));
    wait_until("a GPU is set aside", Duration::from_secs(10), || has("gpus node8", "set aside"));
    wait_until("CPUs are reserved", Duration::from_secs(5), || has("show node4", "CPUs 8 reserved"));
    assert!(has("show node5", "resnet-ddp carol running") && has("show node5 --json", r#""name":"resnet-ddp""#));
    assert!(!has("show node4", "resnet-ddp"));
    wait_until("consumers are named", Duration::from_secs(60), || has("show node4", "ada blender"));
    demo.stop();
}

#[test]
fn consumers_add_up_to_the_load() {
    let demo = Demo::start(4);
    let adds_up = |host: &serde_json::Value| {
        let Some(consumers) = host["consumers"].as_array() else { return false };
        let cpus: f64 = consumers.iter().map(|consumer| consumer["cpus"].as_f64().unwrap()).sum();
        let load = host["load1"].as_f64().unwrap();
        // A daemon does not publish smaller changes.
        (cpus + host["other_cpus"].as_f64().unwrap() - load).abs() <= 0.25 * load + 0.25
    };
    wait_until("the consumers match the load", Duration::from_secs(30), || {
        let reply: serde_json::Value = serde_json::from_str(&demo.query(&["--all", "--json"])).unwrap();
        reply["nodes"].as_array().unwrap().iter().all(adds_up)
    });
    demo.stop();
}

#[test]
fn demo_reports_physical_cores() {
    let demo = Demo::start(2);
    assert_eq!(demo.query(&["--fields", "physical_cores", "--output", "csv"]), "physical_cores\n8\n");
    demo.stop();
}

#[test]
fn demo_survives_killed_daemon() {
    let mut demo = Demo::start(4);
    assert!(word_set(&demo.query(&[])).contains("node1"));
    kill(demo.victim_pid(), Signal::SIGKILL).unwrap();
    wait_until("the killed host is excluded", CRASH_DETECTION_TIME, || !word_set(&demo.query(&[])).contains("node1"));
    assert_eq!(word_set(&demo.query(&[])), ["node2", "node3"].into());
    assert_eq!(demo.child.try_wait().unwrap(), None);
    demo.stop();
}

#[test]
fn demo_exits_1_when_all_daemons_die() {
    let mut demo = Demo::start(1);
    let pid: i32 = processes_using(demo.dir.path())
        .iter()
        .find(|line| line.contains(" daemon "))
        .and_then(|line| line.split(' ').next()?.parse().ok())
        .unwrap();
    kill(Pid::from_raw(pid), Signal::SIGKILL).unwrap();
    assert_eq!(demo.wait_for_exit().code(), Some(1));
    demo.check_cleaned_up();
}

#[track_caller]
fn check_cleanup_after_signal(signal: Signal, code: Option<i32>) {
    let mut demo = Demo::start(3);
    let processes = processes_using(demo.dir.path());
    let daemons = processes.iter().filter(|line| line.contains(" daemon ")).count();
    // One of the three hosts has GPUs, which two more processes read. Another process removes the directory.
    assert_eq!((daemons, processes.len()), (3, 6), "{processes:?}");
    demo.signal(signal);
    assert_eq!(demo.wait_for_exit().code(), code, "{signal}");
    demo.check_cleaned_up();
}

#[test]
fn demo_cleans_up_after_any_signal() {
    check_cleanup_after_signal(Signal::SIGINT, Some(0));
    check_cleanup_after_signal(Signal::SIGTERM, Some(0));
    check_cleanup_after_signal(Signal::SIGHUP, Some(0));
    check_cleanup_after_signal(Signal::SIGKILL, None);
}

#[test]
fn demo_cleans_up_suspended_daemon() {
    let demo = Demo::start(3);
    kill(demo.victim_pid(), Signal::SIGSTOP).unwrap();
    demo.stop();
}

#[test]
fn demo_cleans_up_when_stdout_closes() {
    let dir = tempfile::tempdir().unwrap();
    let line = format!("'{}' demo 2 | head -n 1", binary().display());
    let output = Command::new("sh").args(["-c", &line]).env("TMPDIR", dir.path()).output().unwrap();
    assert_eq!(String::from_utf8_lossy(&output.stdout).lines().count(), 1);
    assert!(output.stderr.is_empty(), "{output:?}");
    check_dir_cleaned_up(dir.path());
}

#[test]
fn demo_with_blocked_stdout_exits_on_sigterm() {
    let dir = tempfile::Builder::new().prefix("demo ").tempdir().unwrap();
    let (_reader, mut writer) = std::io::pipe().unwrap();
    nix::fcntl::fcntl(&writer, nix::fcntl::FcntlArg::F_SETPIPE_SZ(4_096)).unwrap();
    writer.write_all(&[b'x'; 4_096]).unwrap();
    let sandbox = Sandbox::new();
    let mut command = sandbox.peermon("demo 2");
    command.env("TMPDIR", dir.path()).stdout(writer);
    let mut child = command.spawn().unwrap();
    drop(command);
    thread::sleep(Duration::from_secs(4));
    kill(Pid::from_raw(child.id().try_into().unwrap()), Signal::SIGTERM).unwrap();
    let signalled_at = Instant::now();
    let mut exit_status = None;
    wait_until("the demo exits", Duration::from_secs(10), || {
        exit_status = child.try_wait().unwrap();
        exit_status.is_some()
    });
    assert_eq!(exit_status.unwrap().code(), Some(0), "after {:.2?}", signalled_at.elapsed());
    check_dir_cleaned_up(dir.path());
}

#[test]
fn demo_redraws_on_terminal_until_ctrl_c() {
    let dir = tempfile::tempdir().unwrap();
    let line = format!("stty rows 24 cols 80; exec '{}' demo 12", binary().display());
    let mut terminal = Command::new("script")
        .args(["-qefc", &line, "/dev/null"])
        .env("TMPDIR", dir.path())
        .env("TERM", "xterm")
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let mut stdout = BufReader::new(terminal.stdout.take().unwrap());
    let mut lines = Vec::new();
    let has_three_frames = |lines: &[String]| lines.iter().filter(|line| line.contains("Ctrl-C")).count() == 3;
    while !has_three_frames(&lines) {
        let mut line = String::new();
        assert_ne!(stdout.read_line(&mut line).unwrap(), 0, "{lines:?}");
        lines.push(line);
    }
    let text = lines.concat();
    assert_eq!(text.matches("\x1b[H").count(), 3, "each frame starts at the top left: {lines:?}");
    assert!(!text.contains("more)") && text.contains("node11"), "all twelve fit a terminal of 24 lines: {lines:?}");
    terminal.stdin.take().unwrap().write_all(b"\x03").unwrap();
    assert!(terminal.wait().unwrap().success());
    check_dir_cleaned_up(dir.path());
}

#[test]
fn demo_ignores_other_demos_and_user_settings() {
    let sandbox = Sandbox::new().with_settings("[gossip]\nnonsense = 1\n");
    let first = Demo::from_command(sandbox.peermon("demo 2").env("PEERMON_SOCKET", "/nowhere"), Sandbox::new());
    let second = Demo::start(3);
    // If the demos could discover each other, they would do so within this time.
    thread::sleep(Duration::from_secs(3));
    assert_eq!((first.query(&["--count", "--all"]), second.query(&["--count", "--all"])), ("2\n".into(), "3\n".into()));
    first.stop();
    second.stop();
}

#[track_caller]
fn check_start_fails(dir: &Path, message: &str, hint: &str) {
    let Output { status, stdout, stderr } = Sandbox::new().peermon("demo 3").env("TMPDIR", dir).output().unwrap();
    let error_text = String::from_utf8(stderr).unwrap();
    assert_eq!((status.code(), stdout.as_slice()), (Some(1), [].as_slice()), "{error_text}");
    let lines: Vec<&str> = error_text.lines().collect();
    assert!(lines.len() == 2 && lines[0].contains(message) && lines[1].contains(hint), "{error_text}");
}

#[test]
fn unusable_tmpdir_is_reported() {
    let dir = tempfile::tempdir().unwrap();
    check_start_fails(&dir.path().join("missing"), "cannot create the demo directory", "hint: set TMPDIR");
    // This path is too long for a Unix socket.
    let long_dir = dir.path().join("x".repeat(100));
    fs::create_dir(&long_dir).unwrap();
    check_start_fails(
        &long_dir,
        "the daemon of login failed to start: peermon daemon: cannot create",
        "hint: try a shorter TMPDIR",
    );
    check_dir_cleaned_up(&long_dir);
}

#[track_caller]
fn check_count_rejected(count: &str) {
    let Output { status, stdout, stderr } = Sandbox::new().peermon("demo").arg(count).output().unwrap();
    let error_text = String::from_utf8(stderr).unwrap();
    assert_eq!((status.code(), stdout.as_slice()), (Some(2), [].as_slice()), "{count}");
    let expected = format!("peermon demo: '{count}' is not a number of daemons (1 to 60)");
    assert!(error_text.lines().next() == Some(&expected) && error_text.lines().count() == 2, "{error_text}");
}

#[test]
fn invalid_daemon_count_is_rejected() {
    for count in ["0", "x", "100000", "61", "-1", "1.5", "99999999999999999999999"] {
        check_count_rejected(count);
    }
}
