//! `peermon top` on real terminals: tmux has them, and shows what is on them.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicU32, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use peermon::model::{HostState, HostView};
use peermon::scheduler::placement::{Criteria, Policy, rank};
use tempfile::TempDir;

use crate::command::binary;
use crate::dashboard::example;
use crate::fake_daemon::FakeDaemon;
use crate::private_daemon::PrivateDaemon;
use crate::rows::{busy, talkative};
use crate::skip;

/// Two noisy cores run all other tests beside this one.
const SOON: Duration = Duration::from_secs(20);

/// A terminal with `peermon top` on it.
struct Pane {
    server: String,
    home: TempDir,
}

impl Pane {
    /// `None`: the test is skipped.
    fn open(columns: u32, rows: u32, socket: &Path, arguments: &str) -> Option<Self> {
        let line = |home: &str| format!("{} {arguments}", Self::line(home, socket));
        Self::with(columns, rows, |home| line(home).replacen("HOME=", "exec env HOME=", 1))
    }

    fn line(home: &str, socket: &Path) -> String {
        let program = binary();
        format!("HOME='{home}' PEERMON_SSH='{home}/ssh' '{}' top --socket '{}'", program.display(), socket.display())
    }

    /// With what `line` makes of the home folder.
    fn with(columns: u32, rows: u32, line: impl Fn(&str) -> String) -> Option<Self> {
        static NUMBER: AtomicU32 = AtomicU32::new(0);
        if skip::without(&["/usr/bin/tmux"]) {
            return None;
        }
        let server = format!("peermon-{}-{}", std::process::id(), NUMBER.fetch_add(1, Ordering::Relaxed));
        let pane = Self { server, home: tempfile::tempdir().unwrap() };
        let home = pane.home.path().display();
        fs::create_dir_all(pane.home.path().join(".config/peermon")).unwrap();
        fs::write(pane.home.path().join(".config/peermon/peermon.toml"), "[ssh]\nprobe = false\n").unwrap();
        let script = pane.home.path().join("ssh");
        fs::write(&script, "#!/bin/sh\necho \"$@\" >>\"$HOME/went\"; echo on the other side; sleep 1\n").unwrap();
        fs::set_permissions(&script, std::os::unix::fs::PermissionsExt::from_mode(0o755)).unwrap();
        let line = format!("cd '{home}'; {}", line(&home.to_string()));
        let size = ["-x".to_owned(), columns.to_string(), "-y".to_owned(), rows.to_string()];
        pane.tmux(&[&["new-session", "-d"], &size.each_ref().map(String::as_str)[..], &[&line]].concat());
        Some(pane)
    }

    fn tmux(&self, words: &[&str]) -> String {
        let output = Command::new("tmux")
            .args(["-L", &self.server, "-f", "/dev/null"])
            .args(words)
            .env("LC_ALL", "C.UTF-8")
            .env("TERM", "xterm-256color")
            .output()
            .unwrap();
        String::from_utf8(output.stdout).unwrap()
    }

    fn lines(&self) -> Vec<String> {
        self.tmux(&["capture-pane", "-p"]).lines().map(str::to_owned).collect()
    }

    /// As if the terminal had sent these bytes.
    fn send(&self, bytes: &str) {
        self.tmux(&["send-keys", "-l", bytes]);
    }

    fn press(&self, keys: &[&str]) {
        self.tmux(&[&["send-keys"], keys].concat());
    }

    /// Waits until the screen is as it should be, and returns it.
    #[track_caller]
    fn expect(&self, what: &str, is_so: impl Fn(&[String]) -> bool) -> Vec<String> {
        let begin = Instant::now();
        loop {
            let lines = self.lines();
            if is_so(&lines) {
                return lines;
            }
            assert!(begin.elapsed() < SOON, "{what}:\n{}", lines.join("\n"));
            thread::sleep(Duration::from_millis(30));
        }
    }
}

impl Drop for Pane {
    fn drop(&mut self) {
        self.tmux(&["kill-server"]);
    }
}

/// `count` hosts, ever busier; the tenth has a GPU.
fn lab(count: u32) -> FakeDaemon {
    let host = |number: u32| {
        let host = busy(&format!("node{number:03}"), f64::from(number) / 50.0, 8, 64);
        if number == 10 { HostView { not_offered: false, ..talkative(host) } } else { host }
    };
    FakeDaemon::knowing((1..=count).map(host).collect())
}

fn has(lines: &[String], words: &str) -> bool {
    lines.iter().any(|line| line.contains(words))
}

#[test]
fn five_hundred_hosts_are_shown_sorted_filtered_and_found_on_a_small_terminal() {
    let daemon = lab(500);
    let Some(pane) = Pane::open(80, 24, &daemon.socket(), "--sort name") else { return };
    let lines = pane.expect("a table", |lines| has(lines, "node001"));
    assert!(lines[0].starts_with("500 hosts") && lines[0].contains("free: 1596 cores"), "{lines:?}");
    assert!(lines[1].contains("NAME") && lines[1].contains("LOAD") && lines[1].contains("GPUS FREE"), "{lines:?}");
    assert!(lines[23].contains("/ filter") && lines[23].contains("q quit"), "{lines:?}");
    assert!(has(&lines, "node021") && !has(&lines, "node022"), "21 of them fit");
    pane.press(&["End"]);
    pane.expect("the last one", |lines| has(lines, "node500") && !has(lines, "node479"));
    pane.press(&["Home", "C"]);
    pane.expect("the busiest first", |lines| lines[2].contains("node500") && lines[2].contains("10.0/8"));
    pane.press(&["C"]);
    pane.expect("the idlest first", |lines| lines[2].contains("node001"));
    pane.press(&["/", "g", "p", "u", "s", "_", "f", "r", "e", "e", ">", "0"]);
    pane.expect("as it is typed", |lines| {
        has(lines, "node010") && !has(lines, "node009") && has(lines, "1 of 500 hosts")
    });
    pane.press(&["Escape"]);
    pane.press(&["/", "e", "4", "2"]);
    pane.expect("a part of a name", |lines| has(lines, "node420") && has(lines, "node429") && !has(lines, "node430"));
    pane.press(&["Enter"]);
    pane.tmux(&["resize-window", "-x", "60", "-y", "10"]);
    let lines = pane.expect("a narrow one", |lines| lines.len() == 10 && has(lines, "node420"));
    assert!(lines.iter().all(|line| line.chars().count() <= 60) && lines[1].contains("AGE"), "{lines:?}");
    pane.press(&["q"]);
    let begin = Instant::now();
    while !pane.lines().is_empty() {
        assert!(begin.elapsed() < SOON, "it ends");
        thread::sleep(Duration::from_millis(30));
    }
}

#[test]
fn enter_leads_to_the_host_and_back_and_tagged_ones_are_written() {
    let daemon = lab(20);
    let Some(pane) = Pane::open(100, 24, &daemon.socket(), "--sort name --readonly") else { return };
    pane.expect("a table", |lines| has(lines, "node001"));
    pane.press(&["j", "j", "Enter"]);
    pane.expect("the other side", |lines| has(lines, "on the other side"));
    let lines = pane.expect("back again", |lines| has(lines, "node020"));
    assert!(!has(&lines, "d drain"), "{lines:?}");
    assert!(fs::read_to_string(pane.home.path().join("went")).unwrap().trim().ends_with("node003"));
    pane.press(&["Space", "Space", "w", "Enter"]);
    pane.expect("it is said", |lines| has(lines, "wrote 2 hosts to hosts"));
    assert_eq!(fs::read_to_string(pane.home.path().join("hosts")).unwrap(), "node003\nnode004\n");
    pane.press(&["s"]);
    pane.expect("a page", |lines| has(lines, "Available") && has(lines, "q back"));
}

#[test]
fn the_mouse_sorts_by_a_heading_and_chooses_a_host() {
    let daemon = lab(20);
    let Some(pane) = Pane::open(100, 24, &daemon.socket(), "--sort name") else { return };
    let lines = pane.expect("a table", |lines| has(lines, "node001"));
    // As xterm reports a press (SGR): button, column and row from 1.
    let click = |column: usize, row: usize| pane.send(&format!("\u{1b}[<0;{column};{row}M\u{1b}[<0;{column};{row}m"));
    click(lines[1].find("LOAD").unwrap() + 1, 2);
    pane.expect("the busiest first", |lines| lines[2].contains("node020"));
    click(3, 5);
    pane.press(&["s"]);
    pane.expect("the page of the third", |lines| has(lines, "node018") && has(lines, "q back"));
}

#[test]
fn ctrl_z_gives_the_terminal_to_the_shell_until_it_is_called_back() {
    let daemon = lab(20);
    let Some(pane) = Pane::with(80, 24, |_| "PS1='shell> ' exec bash --norc --noprofile -i".to_owned()) else { return };
    pane.expect("a shell", |lines| has(lines, "shell>"));
    pane.send(&Pane::line(&pane.home.path().display().to_string(), &daemon.socket()));
    pane.press(&["Enter"]);
    pane.expect("a table", |lines| has(lines, "node001"));
    pane.press(&["C-z"]);
    pane.expect("the shell again", |lines| has(lines, "Stopped") && !has(lines, "node001"));
    pane.send("echo the shell $((6 * 7)) answers");
    pane.press(&["Enter"]);
    pane.expect("it is as before", |lines| has(lines, "the shell 42 answers"));
    pane.send("fg");
    pane.press(&["Enter"]);
    pane.expect("the table again", |lines| has(lines, "node001") && has(lines, "q quit"));
    pane.press(&["q"]);
    pane.expect("the end", |lines| !has(lines, "node001") && has(lines, "shell>"));
}

#[test]
fn d_drains_the_host_for_a_reason_after_asking() {
    let folder = tempfile::tempdir().unwrap();
    let only = daemon(folder.path());
    let Some(pane) = Pane::open(100, 10, &only.socket(), "") else { return };
    pane.expect("a table", |lines| has(lines, "alone"));
    pane.press(&["d"]);
    pane.expect("a question", |lines| has(lines, "draining alone: _"));
    pane.press(&["x", "Escape"]);
    pane.expect("it is not", |lines| has(lines, "q quit"));
    pane.press(&["d"]);
    // As a positional argument, this reason would be refused.
    pane.send("off");
    pane.press(&["Enter"]);
    pane.expect("it is drained", |lines| has(lines, "1 drained"));
    pane.press(&["u", "y"]);
    pane.expect("undrained", |lines| has(lines, "fresh") && !has(lines, "drained"));
}

#[test]
fn it_ends_with_its_terminal() {
    let daemon = lab(3);
    let Some(pane) = Pane::open(80, 24, &daemon.socket(), "") else { return };
    pane.expect("a table", |lines| has(lines, "node001"));
    let pid: u32 = pane.tmux(&["list-panes", "-F", "#{pane_pid}"]).trim().parse().unwrap();
    drop(pane);
    let begin = Instant::now();
    while Path::new(&format!("/proc/{pid}")).exists() {
        assert!(begin.elapsed() < SOON, "process {pid} goes on");
        thread::sleep(Duration::from_millis(20));
    }
}

/// A private daemon that can be asked.
fn daemon(folder: &Path) -> PrivateDaemon {
    let (daemon, begin) = (PrivateDaemon::start(folder, "alone", 28881, None), Instant::now());
    while !daemon.socket().exists() {
        assert!(begin.elapsed() < SOON);
        thread::sleep(Duration::from_millis(20));
    }
    daemon
}

#[test]
fn where_the_daemon_is_gone_its_last_figures_stay_and_grow_older_until_it_is_back() {
    let folder = tempfile::tempdir().unwrap();
    let first = daemon(folder.path());
    let socket = first.socket();
    let Some(pane) = Pane::open(100, 10, &socket, "") else { return };
    pane.expect("a table", |lines| has(lines, "alone") && lines[0].starts_with("1 host;"));
    drop(first);
    let lines = pane.expect("it is said", |lines| lines[0].contains("Stale data"));
    assert!(has(&lines, "alone"), "{lines:?}");
    pane.expect("they grow older", |lines| has(lines, " 5s"));
    let _second = daemon(folder.path());
    pane.expect("it is back", |lines| lines[0].starts_with("1 host;"));
}

#[test]
fn a_hundred_hosts_where_nothing_happens_take_less_than_a_kilobyte_a_second() {
    let daemon = lab(100);
    let Some(pane) = Pane::open(80, 24, &daemon.socket(), "") else { return };
    pane.expect("a table", |lines| has(lines, "node001"));
    let written = pane.home.path().join("written");
    pane.tmux(&["pipe-pane", &format!("cat >'{}'", written.display())]);
    let begin = Instant::now();
    thread::sleep(Duration::from_secs(6));
    let bytes = fs::metadata(&written).unwrap().len() as f64 / begin.elapsed().as_secs_f64();
    assert!(bytes <= 1_000.0, "{bytes} a second");
}

#[test]
fn in_a_pipe_one_picture_is_printed() {
    let daemon = lab(3);
    let output = Command::new(binary()).args(["top", "--ascii", "--socket"]).arg(daemon.socket()).output().unwrap();
    let lines: Vec<String> = String::from_utf8(output.stdout).unwrap().lines().map(str::to_owned).collect();
    assert_eq!((lines.len(), output.status.code()), (5, Some(0)), "{lines:?}");
    assert!(lines[2].contains("node001  fresh") && lines[2].contains(".......... 0.0/8"), "{lines:?}");
}

/// The exit code and all output of a command.
fn run(daemon: &FakeDaemon, words: &str) -> (i32, String) {
    let mut command = Command::new(binary());
    let output = command.args(words.split(' ')).arg("--socket").arg(daemon.socket()).env("TZ", "UTC").output().unwrap();
    (output.status.code().unwrap(), String::from_utf8([output.stdout, output.stderr].concat()).unwrap())
}

#[test]
fn expired_hosts_stay_listed() {
    let daemon = example::lab(12);
    for (words, expected) in [
        ("top", "node9    dead      seen 3h ago"),
        ("show node9", "3 h"),
        ("query --where state==down", "node9"),
        ("query --all --output csv --fields name,address,state", "node9,,dead"),
    ] {
        let (code, text) = run(&daemon, words);
        assert!(code == 0 && text.contains(expected), "{words}: {text}");
    }
    assert!(!run(&daemon, "query").1.contains("node9"));
    assert_eq!(run(&daemon, "query --all -I").1.lines().count(), 11);
}

#[test]
fn expired_host_is_not_a_drain_reason() {
    let (code, text) = run(&example::lab(12), "drain node9");
    assert!(code == 2 && text.contains("a reason is required to drain 'node9'"), "{text}");
}

#[test]
fn expired_host_keeps_loopback_eligible() {
    let local = HostView { address: [127, 0, 0, 2].into(), ..busy("node1", 0.0, 8, 64) };
    let expired = HostView { address: [0; 4].into(), state: HostState::Dead, ..busy("node2", 0.0, 8, 64) };
    assert_eq!(rank(&[local, expired], &Criteria::all(Policy::Balanced { delta: 0.0 }), 0).eligible.len(), 1);
}

#[test]
fn show_has_labels_and_drain_expiry() {
    let (_, text) = run(&example::lab(12), "show node7");
    assert!(["Replacing a fan", "2096-10-02", "\nMemory\n", "Uptime"].iter().all(|part| text.contains(part)), "{text}");
    assert!(!text.contains("_seconds") && !text.contains("_bytes"), "{text}");
}

#[test]
fn options_select_rows() {
    let daemon = example::lab(12);
    let (_, text) = run(&daemon, "top --view gpus --gpu a100");
    assert_eq!((text.matches("A100").count(), text.lines().count()), (8, 10), "{text}");
    for (words, expected) in [("top --group rom", "room, seat"), ("top --pool big", "unknown pool")] {
        let (code, text) = run(&daemon, words);
        assert!(code == 2 && text.contains(expected), "{words}: {text}");
    }
}

#[test]
fn views_filters_and_scrolling() {
    let daemon = example::lab(40);
    let Some(pane) = Pane::open(80, 24, &daemon.socket(), "--sort name") else { return };
    pane.expect("hosts", |lines| has(lines, "gpu1"));
    pane.press(&["s"]);
    pane.expect("details", |lines| has(lines, "A100") && !has(lines, "History"));
    pane.press(&["Down", "End"]);
    pane.expect("their end", |lines| has(lines, "History"));
    pane.press(&["q", "Tab", "L"]);
    pane.expect("GPUs by room", |lines| {
        has(lines, "room=B10: 3 hosts") && has(lines, "RTX 4090") && has(lines, "MEM USED")
    });
    pane.send("\t/gpu_free>2\r");
    pane.expect("the typo", |lines| {
        has(lines, "Filter: gpu_free>2") && has(lines, "'gpus_free'") && has(lines, "node4")
    });
    pane.press(&["Escape"]);
    pane.tmux(&["resize-window", "-x", "200", "-y", "50"]);
    pane.expect("wide columns", |lines| has(lines, "Replacing a fan") && has(lines, "▃") && !has(lines, "Filter"));
    pane.send("/b11\r");
    pane.expect("one room", |lines| has(lines, "10 of 40 hosts"));
}

#[test]
fn exits_on_hangup_without_signal() {
    use nix::fcntl::OFlag;
    use nix::pty::{posix_openpt, ptsname_r, unlockpt};
    use std::io::Read;
    use std::os::unix::fs::OpenOptionsExt;

    let daemon = lab(3);
    let mut master = posix_openpt(OFlag::O_RDWR | OFlag::O_NOCTTY | OFlag::O_CLOEXEC).unwrap();
    unlockpt(&master).unwrap();
    let path = ptsname_r(&master).unwrap();
    let slave = || fs::File::options().read(true).write(true).custom_flags(OFlag::O_NOCTTY.bits()).open(&path).unwrap();
    assert!(Command::new("stty").args(["rows", "24", "cols", "80"]).stdin(slave()).status().unwrap().success());
    let mut top = Command::new("setsid")
        .arg(binary())
        .args(["top", "--socket"])
        .arg(daemon.socket())
        .stdin(slave())
        .stdout(slave())
        .stderr(slave())
        .spawn()
        .unwrap();
    let (mut screen, mut byte) = (Vec::new(), [0]);
    while !screen.ends_with(b"quit") {
        master.read_exact(&mut byte).unwrap();
        screen.extend(byte);
    }
    // Let it finish drawing and wait for a key.
    thread::sleep(Duration::from_millis(100));
    drop(master);
    let begin = Instant::now();
    while top.try_wait().unwrap().is_none() && begin.elapsed() < SOON {
        thread::sleep(Duration::from_millis(20));
    }
    top.kill().unwrap();
    assert!(top.wait().unwrap().code().is_some(), "top had to be killed");
}
