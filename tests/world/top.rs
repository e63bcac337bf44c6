//! `peermon top` on real terminals, which tmux provides and captures.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use nix::sys::signal::Signal;
use peermon::client::HostTable;
use peermon::facts::{Consumer, Consumers, Drain, HostFacts, Usage, UserPresence, recent_load};
use peermon::history::History;
use peermon::model::{HostState, HostView, Timestamp};
use peermon::scheduler::placement::{Policy, SelectionCriteria, rank};
use serde_json::json;

use crate::command::{Sandbox, binary, copy_binary};
use crate::dashboard::{Browser, example, is_browser_missing, mixed_lab};
use crate::fake_daemon::{Behavior, FakeDaemon, table};
use crate::rows::{host_with_load, with_all_facts, with_facts};
use crate::serve::server::Server;
use crate::skip;
use crate::support::daemon::Host;
use crate::support::wait::{ensure, eventually};
use crate::support::{department, troubled_lab};

/// Generous, because other tests run concurrently on as few as two cores.
const TIMEOUT: Duration = Duration::from_secs(20);

/// A session that lasts until the file `went` is removed.
const SSH_STUB: &str = r#"#!/bin/sh
case " $* " in *" -G "*) exit ;; esac
echo "$@" >>"$HOME/went"
echo on the other side
while [ -e "$HOME/went" ]; do sleep 0.1; done
"#;

/// A tmux pane that runs `peermon top`.
struct Pane {
    sandbox: Sandbox,
}

impl Pane {
    /// Returns `None` if the test is skipped.
    fn open(columns: u32, rows: u32, socket: &Path, arguments: &str) -> Option<Self> {
        let build_command = |home: &str| format!("{} {arguments}", Self::top_command(home, socket));
        Self::with_command(columns, rows, |home| build_command(home).replacen("HOME=", "exec env HOME=", 1))
    }

    fn top_command(home: &str, socket: &Path) -> String {
        let executable = binary();
        format!("HOME='{home}' PEERMON_SSH='{home}/ssh' '{}' top --socket '{}'", executable.display(), socket.display())
    }

    /// Runs the command that `build_command` returns for the home directory.
    fn with_command(columns: u32, rows: u32, build_command: impl Fn(&str) -> String) -> Option<Self> {
        if skip::unless_installed(&["/usr/bin/tmux"]) {
            return None;
        }
        let pane = Self { sandbox: Sandbox::new() };
        let home = pane.sandbox.home.path().display();
        fs::create_dir_all(pane.sandbox.home.path().join(".config/peermon")).unwrap();
        fs::write(pane.sandbox.home.path().join(".config/peermon/peermon.toml"), "[ssh]\nprobe = false\n").unwrap();
        let script = pane.sandbox.home.path().join("ssh");
        fs::write(&script, SSH_STUB).unwrap();
        fs::set_permissions(&script, std::os::unix::fs::PermissionsExt::from_mode(0o755)).unwrap();
        let command_line = format!("cd '{home}'; {}", build_command(&home.to_string()));
        let size = ["-x".to_owned(), columns.to_string(), "-y".to_owned(), rows.to_string()];
        pane.tmux(&[&["new-session", "-d"], &size.each_ref().map(String::as_str)[..], &[&command_line]].concat());
        Some(pane)
    }

    fn tmux(&self, args: &[&str]) -> String {
        let output = self
            .sandbox
            .program("tmux", "-S tmux.sock -f /dev/null")
            .args(args)
            .env("SHELL", "/bin/bash")
            .env("LC_ALL", "C.UTF-8")
            .env("TERM", "xterm-256color")
            .output()
            .unwrap();
        String::from_utf8(output.stdout).unwrap()
    }

    /// The sides of frames appear as spaces.
    fn screen_lines(&self) -> Vec<String> {
        self.tmux(&["capture-pane", "-p"]).lines().map(|line| line.replace('│', " ")).collect()
    }

    /// Sends these bytes as terminal input.
    fn send(&self, bytes: &str) {
        self.tmux(&["send-keys", "-l", bytes]);
    }

    fn press(&self, keys: &[&str]) {
        self.tmux(&[&["send-keys"], keys].concat());
    }

    /// Waits until the screen satisfies `condition`, and returns it.
    #[track_caller]
    fn wait_for_screen(&self, description: &str, condition: impl Fn(&[String]) -> bool) -> Vec<String> {
        eventually(|| {
            let lines = self.screen_lines();
            if condition(&lines) { Ok(lines) } else { Err(format!("{description}:\n{}", lines.join("\n"))) }
        })
    }
}

impl Drop for Pane {
    fn drop(&mut self) {
        self.tmux(&["kill-server"]);
    }
}

/// `count` hosts with increasing load. The tenth has a GPU.
fn lab(count: u32) -> FakeDaemon {
    FakeDaemon::with_hosts(lab_hosts(count))
}

fn lab_hosts(count: u32) -> Vec<HostView> {
    let host = |number: u32| {
        let host = host_with_load(&format!("node{number:03}"), f64::from(number) / 50.0, 8, 64);
        if number == 10 { HostView { not_offered: false, ..with_all_facts(host) } } else { host }
    };
    (1..=count).map(host).collect()
}

fn screen_contains(lines: &[String], text: &str) -> bool {
    lines.iter().any(|line| line.contains(text))
}

#[test]
fn sorts_and_filters_500_hosts_on_small_terminal() {
    let daemon = lab(500);
    let Some(pane) = Pane::open(80, 24, &daemon.socket(), "--sort name") else { return };
    // A frame arrives in several writes.
    let lines =
        pane.wait_for_screen("a table", |lines| screen_contains(lines, "node001") && screen_contains(lines, "q quit"));
    assert!(lines[0].contains("500 hosts") && lines[0].contains("free: 1596 cores"), "{lines:?}");
    assert!(lines[4].contains("NAME") && lines[4].contains("LOAD") && lines[4].contains("GPUS FREE"), "{lines:?}");
    assert!(lines[23].contains("/ filter") && lines[23].contains("q quit"), "{lines:?}");
    assert!(screen_contains(&lines, "node017") && !screen_contains(&lines, "node018"), "17 hosts fit");
    pane.press(&["End"]);
    pane.wait_for_screen("the last host", |lines| {
        screen_contains(lines, "node500") && !screen_contains(lines, "node483")
    });
    pane.press(&["Home", "C"]);
    pane.wait_for_screen("the busiest first", |lines| lines[5].contains("node500") && lines[5].contains("10.0/8"));
    pane.press(&["C"]);
    pane.wait_for_screen("the idlest first", |lines| lines[5].contains("node001"));
    pane.press(&["/", "g", "p", "u", "s", "_", "f", "r", "e", "e", ">", "0"]);
    pane.wait_for_screen("the filter applies while typing", |lines| {
        screen_contains(lines, "node010")
            && !screen_contains(lines, "node009")
            && screen_contains(lines, "gpus_free>0_  (1 of 500 hosts)")
    });
    pane.press(&["Escape"]);
    // Read together with the next key, Escape would mean Alt.
    pane.wait_for_screen("the filter is cleared", |lines| screen_contains(lines, "node009"));
    pane.press(&["/", "e", "4", "2"]);
    pane.wait_for_screen("a filter on part of a name", |lines| {
        screen_contains(lines, "node420") && screen_contains(lines, "node429") && !screen_contains(lines, "node430")
    });
    pane.press(&["Enter"]);
    pane.tmux(&["resize-window", "-x", "60", "-y", "10"]);
    let lines = pane.wait_for_screen("the narrow layout", |lines| lines.len() == 10 && lines[3].contains("node420"));
    assert!(lines.iter().all(|line| line.chars().count() <= 60) && lines[2].contains("AGE"), "{lines:?}");
    pane.press(&["q"]);
    eventually(|| ensure(pane.screen_lines().is_empty(), "top must exit"));
}

#[test]
fn keyboard_shortcuts_open_ssh_and_save_tagged_hosts() {
    let daemon = lab(20);
    let Some(pane) = Pane::open(100, 24, &daemon.socket(), "--sort name --readonly") else { return };
    pane.wait_for_screen("a table", |lines| screen_contains(lines, "node001"));
    pane.press(&["j", "j", "Enter"]);
    pane.wait_for_screen("the ssh session", |lines| screen_contains(lines, "on the other side"));
    assert!(fs::read_to_string(pane.sandbox.home.path().join("went")).unwrap().trim().ends_with("node003"));
    fs::remove_file(pane.sandbox.home.path().join("went")).unwrap();
    let lines = pane.wait_for_screen("the table after ssh", |lines| screen_contains(lines, "node017"));
    assert!(!screen_contains(&lines, "d drain"), "{lines:?}");
    pane.press(&["Space", "Space", "w", "Enter"]);
    pane.wait_for_screen("the confirmation", |lines| screen_contains(lines, "wrote 2 hosts to hosts"));
    assert_eq!(fs::read_to_string(pane.sandbox.home.path().join("hosts")).unwrap(), "node003\nnode004\n");
    pane.press(&["s"]);
    pane.wait_for_screen("the host details", |lines| {
        screen_contains(lines, "Eligible") && screen_contains(lines, "q back")
    });
}

fn serve_hosts(daemon: &FakeDaemon, hosts: &[HostView]) {
    daemon.set_behavior(Behavior::Table(Box::new(table(hosts.to_vec()))));
}

#[test]
fn head_stays_visible_until_a_row_is_chosen() {
    let mut hosts = lab_hosts(60);
    let daemon = FakeDaemon::with_hosts(hosts.clone());
    let Some(pane) = Pane::open(80, 24, &daemon.socket(), "") else { return };
    pane.wait_for_screen("the best host", |lines| screen_contains(lines, "> node001"));

    hosts[0].load1_hundredths = Some(700);
    serve_hosts(&daemon, &hosts);
    pane.wait_for_screen("the new best host", |lines| lines[5].contains("> node002"));

    pane.press(&["Down"]);
    pane.wait_for_screen("the chosen host", |lines| screen_contains(lines, "> node003"));
    hosts[2].load1_hundredths = Some(790);
    serve_hosts(&daemon, &hosts);
    pane.wait_for_screen("the end", |lines| screen_contains(lines, "> node003") && screen_contains(lines, "60/60"));

    pane.press(&["N"]);
    pane.wait_for_screen("the start of a new order", |lines| lines[5].contains("> node001"));
}

#[test]
fn host_found_by_the_filter_stays_selected() {
    let daemon = FakeDaemon::with_hosts(lab_hosts(60));
    let Some(pane) = Pane::open(80, 24, &daemon.socket(), "--sort name") else { return };
    pane.wait_for_screen("a table", |lines| screen_contains(lines, "> node001"));

    pane.send("/node048\r");
    pane.wait_for_screen("the found host", |lines| screen_contains(lines, "1 of 60 hosts"));
    pane.press(&["Escape"]);
    pane.wait_for_screen("the found host among the others", |lines| {
        screen_contains(lines, "> node048") && screen_contains(lines, "node047")
    });
}

#[test]
fn pane_keeps_its_host_when_the_order_changes() {
    let mut hosts = lab_hosts(3);
    let daemon = FakeDaemon::with_hosts(hosts.clone());
    let Some(pane) = Pane::open(80, 40, &daemon.socket(), "") else { return };
    pane.wait_for_screen("the pane", |lines| screen_contains(lines, "node001 load"));

    hosts[0].load1_hundredths = Some(700);
    serve_hosts(&daemon, &hosts);
    pane.wait_for_screen("the same pane", |lines| {
        screen_contains(lines, "node001 load") && lines[8].contains("> node001")
    });
}

#[test]
fn chosen_host_survives_its_absence() {
    let hosts = lab_hosts(20);
    let daemon = FakeDaemon::with_hosts(hosts.clone());
    let Some(pane) = Pane::open(80, 24, &daemon.socket(), "--sort name") else { return };
    pane.wait_for_screen("a table", |lines| screen_contains(lines, "node001"));

    pane.press(&["Down", "Down", "Tab"]);
    pane.wait_for_screen("the GPU of another host", |lines| screen_contains(lines, "> node010"));
    pane.press(&["Tab", "/", "x", "Enter", "Tab"]);
    pane.wait_for_screen("the host after the other views", |lines| screen_contains(lines, "> node003"));

    // A restarted daemon knows only its own host at first.
    serve_hosts(&daemon, &hosts[..1]);
    pane.wait_for_screen("one host", |lines| screen_contains(lines, "1 host;"));
    serve_hosts(&daemon, &hosts);
    pane.wait_for_screen("the host after the restart", |lines| screen_contains(lines, "> node003"));

    pane.send("/node012\r");
    pane.wait_for_screen("the found host", |lines| screen_contains(lines, "1 of 20 hosts"));
    pane.press(&["Escape"]);
    pane.wait_for_screen("the found host among the others", |lines| {
        screen_contains(lines, "> node012") && screen_contains(lines, "node003")
    });
}

#[test]
fn down_host_sorts_last_except_by_age() {
    let mut hosts = lab_hosts(3);
    hosts[1] = HostView { state: HostState::Dead, age_hundredths: 60_000, ..host_with_load("crashed", 30.0, 8, 1) };
    let daemon = FakeDaemon::with_hosts(hosts);
    for (key, line) in [("load", 4), ("memory", 4), ("age", 2)] {
        let (_, text) = run(&daemon, &format!("top --sort {key}"));
        assert_eq!(text.lines().position(|line| line.contains("crashed")), Some(line), "{key}: {text}");
    }

    let Some(pane) = Pane::open(80, 12, &daemon.socket(), "--sort load") else { return };
    pane.wait_for_screen("the busiest first", |lines| screen_contains(lines, "> node003"));
    pane.press(&["C"]);
    pane.wait_for_screen("the idlest first", |lines| lines[3].contains("> node001") && lines[5].contains("crashed"));
}

#[test]
fn writing_asks_before_replacing_a_file() {
    let daemon = lab(3);
    let Some(pane) = Pane::open(80, 24, &daemon.socket(), "") else { return };
    let file = pane.sandbox.home.path().join("hosts");
    fs::write(&file, "mine\n").unwrap();
    pane.wait_for_screen("a table", |lines| screen_contains(lines, "node001"));

    pane.press(&["w", "Enter"]);
    pane.wait_for_screen("the question", |lines| screen_contains(lines, "hosts exists"));
    pane.press(&["Enter"]);
    pane.wait_for_screen("the keys", |lines| screen_contains(lines, "q quit"));
    assert_eq!(fs::read_to_string(&file).unwrap(), "mine\n");

    pane.press(&["w", "Enter", "y"]);
    pane.wait_for_screen("the confirmation", |lines| screen_contains(lines, "wrote 1 host"));
    assert_eq!(fs::read_to_string(&file).unwrap(), "node001\n");
}

#[test]
fn login_works_after_upgrade_or_removal() {
    let daemon = lab(3);
    let directory = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let program = directory.path().join("peermon");
    copy_binary(&program);
    let command = |home: &str| {
        Pane::top_command(home, &daemon.socket()).replace(binary().to_str().unwrap(), program.to_str().unwrap())
    };
    let Some(pane) = Pane::with_command(80, 24, command) else { return };

    for is_replaced in [true, false] {
        pane.wait_for_screen("a table", |lines| screen_contains(lines, "q quit"));
        fs::remove_file(&program).unwrap();
        if is_replaced {
            copy_binary(&program);
        }
        pane.press(&["Enter"]);
        pane.wait_for_screen("the ssh session", |lines| {
            pane.sandbox.home.path().join("went").exists() && screen_contains(lines, "on the other side")
        });
        fs::remove_file(pane.sandbox.home.path().join("went")).unwrap();
    }
}

#[test]
fn sparkline_includes_io_wait() {
    let blocked = with_facts(host_with_load("blocked", 40.0, 8, 64), |facts| recent_load::add_to_facts(facts, 0));
    let time_ago = |seconds| Timestamp::ZERO.before(Duration::from_secs(seconds));
    let mut history = History::new(time_ago(600), 24, true);
    for seconds in (0..=600).rev().step_by(5) {
        history.record_host_samples(time_ago(seconds), [blocked.clone()].into_iter());
    }
    let state = (table(vec![blocked]), history, time_ago(0));
    let daemon = FakeDaemon::with_behavior(Behavior::WithHistory(Arc::new(state)));

    let trends: serde_json::Value = serde_json::from_str(&Server::start(&daemon, "").get("/data/trends")).unwrap();
    assert_eq!(trends["blocked"][10], 500, "{trends}");

    let Some(pane) = Pane::open(140, 10, &daemon.socket(), "") else { return };
    pane.wait_for_screen("a full sparkline", |lines| screen_contains(lines, &"▅".repeat(15)));
}

#[test]
fn filter_finds_whole_user_names() {
    let with_login = |host, user: &str| {
        let presence = UserPresence { users: 1, ..UserPresence::default() };
        with_facts(host, |facts| presence.add_to_facts(facts, &[user.to_owned()]))
    };
    let program = Consumer { user: Some("ada".to_owned()), program: None, usage: Usage::default() };
    let daemon = FakeDaemon::with_hosts(vec![
        with_all_facts(host_with_load("login", 0.0, 8, 64)),
        with_facts(host_with_load("program", 0.0, 8, 64), |facts| {
            Consumers { list: vec![program], ..Consumers::default() }.add_to_facts(facts, usize::MAX);
        }),
        with_login(host_with_load("other", 0.0, 8, 64), "adam"),
        with_login(HostView { state: HostState::Dead, ..host_with_load("off", 0.0, 8, 64) }, "ada"),
    ]);

    for (options, expected) in [("", &["login", "program"][..]), ("--no-people", &[])] {
        let overview = Server::start(&daemon, options).overview("ada");
        let matching = overview["hosts"].as_array().unwrap().iter().filter(|host| host["matches"] == true);
        let mut names: Vec<&str> = matching.map(|host| host["name"].as_str().unwrap()).collect();
        names.sort_unstable();
        assert_eq!(names, expected, "{options}");
    }

    let Some(pane) = Pane::open(80, 24, &daemon.socket(), "") else { return };
    pane.wait_for_screen("a table", |lines| screen_contains(lines, "other"));
    pane.send("/ada\r");
    pane.wait_for_screen("the user's hosts", |lines| screen_contains(lines, "ada  (2 of 4 hosts)"));
    // The user is logged in to a host that has a GPU, but does not use it.
    pane.press(&["Tab"]);
    pane.wait_for_screen("no GPU", |lines| screen_contains(lines, "No matching GPUs"));
}

#[test]
fn common_domain_is_omitted_except_for_actions() {
    let daemon = department::daemon();
    let Some(pane) = Pane::open(80, 24, &daemon.socket(), "--sort name") else { return };
    pane.wait_for_screen("short names", |lines| {
        screen_contains(lines, "lab-b12-01 ") && screen_contains(lines, "GPUS FREE") && !screen_contains(lines, ".cs")
    });

    pane.press(&["w", "Enter"]);
    pane.wait_for_screen("the confirmation", |lines| screen_contains(lines, "wrote 1 host"));
    assert_eq!(fs::read_to_string(pane.sandbox.home.path().join("hosts")).unwrap(), "alder.cs.example.edu\n");
}

#[test]
fn mouse_sorts_columns_and_selects_host() {
    let daemon = lab(20);
    let Some(pane) = Pane::open(100, 24, &daemon.socket(), "--sort name") else { return };
    let lines = pane.wait_for_screen("a table", |lines| screen_contains(lines, "node001"));
    // xterm's SGR mouse report: button, then the 1-based column and row.
    let click = |column: usize, row: usize| pane.send(&format!("\u{1b}[<0;{column};{row}M\u{1b}[<0;{column};{row}m"));
    click(lines[4].find("LOAD").unwrap() + 1, 5);
    pane.wait_for_screen("the busiest first", |lines| lines[5].contains("node020"));
    click(3, 8);
    pane.press(&["s"]);
    pane.wait_for_screen("the details of the third host", |lines| {
        screen_contains(lines, "node018") && screen_contains(lines, "q back")
    });
}

#[test]
fn ctrl_z_suspends_and_fg_resumes() {
    let daemon = lab(20);
    let Some(pane) = Pane::with_command(80, 24, |_| "PS1='shell> ' exec bash --norc --noprofile -i".to_owned()) else {
        return;
    };
    pane.wait_for_screen("a shell", |lines| screen_contains(lines, "shell>"));
    pane.send(&Pane::top_command(&pane.sandbox.home.path().display().to_string(), &daemon.socket()));
    pane.press(&["Enter"]);
    pane.wait_for_screen("a table", |lines| screen_contains(lines, "node001"));
    pane.press(&["C-z"]);
    pane.wait_for_screen("the shell again", |lines| {
        screen_contains(lines, "Stopped") && !screen_contains(lines, "node001")
    });
    pane.send("echo the shell $((6 * 7)) answers");
    pane.press(&["Enter"]);
    pane.wait_for_screen("the shell works normally", |lines| screen_contains(lines, "the shell 42 answers"));
    pane.send("fg");
    pane.press(&["Enter"]);
    pane.wait_for_screen("the table again", |lines| {
        screen_contains(lines, "node001") && screen_contains(lines, "q quit")
    });
    pane.press(&["q"]);
    pane.wait_for_screen("the prompt after top exits", |lines| {
        !screen_contains(lines, "node001") && screen_contains(lines, "shell>")
    });
}

#[test]
fn d_key_prompts_for_reason_and_drains_host() {
    let mut local_daemon = Host::new();
    local_daemon.start("alone");
    let Some(pane) = Pane::open(100, 10, &local_daemon.socket(), "") else { return };
    pane.wait_for_screen("a table", |lines| screen_contains(lines, "alone"));
    pane.press(&["d"]);
    pane.wait_for_screen("the prompt for a reason", |lines| screen_contains(lines, "draining alone: _"));
    pane.press(&["x", "Escape"]);
    pane.wait_for_screen("the prompt is cancelled", |lines| screen_contains(lines, "q quit"));
    pane.press(&["d"]);
    // As a positional argument, this reason would be refused.
    pane.send("off");
    pane.press(&["Enter"]);
    pane.wait_for_screen("the host is drained", |lines| screen_contains(lines, "1 drained"));
    pane.press(&["u", "y"]);
    pane.wait_for_screen("undrained", |lines| screen_contains(lines, " up ") && !screen_contains(lines, "drained"));
}

#[test]
fn lone_host_fills_the_screen() {
    let daemon = lab(1);
    let Some(pane) = Pane::open(80, 24, &daemon.socket(), "") else { return };
    pane.wait_for_screen("details", |lines| {
        ["LOAD/CORES", "node001 load", "node001 memory", "Heaviest consumers"]
            .iter()
            .all(|text| screen_contains(lines, text))
    });
}

#[test]
fn spare_room_follows_the_selection() {
    let daemon = example::lab(12);
    let Some(pane) = Pane::open(140, 40, &daemon.socket(), "--sort name") else { return };
    for texts in [["gpu1 load", "A100", "user1", "⣿"], ["gpu2 memory", "RTX 4090", "user2", "down (node9)"]] {
        pane.wait_for_screen("the selected host", |lines| texts.iter().all(|text| screen_contains(lines, text)));
        pane.press(&["Down"]);
    }

    pane.tmux(&["resize-window", "-x", "140", "-y", "19"]);
    pane.wait_for_screen("only the table", |lines| {
        screen_contains(lines, "node12") && screen_contains(lines, "gpu1") && !screen_contains(lines, " load ")
    });
}

#[test]
fn details_start_with_panels() {
    let daemon = example::lab(30);
    let Some(pane) = Pane::open(140, 40, &daemon.socket(), "--sort name") else { return };
    pane.wait_for_screen("a table", |lines| screen_contains(lines, "q quit"));
    pane.press(&["s"]);
    pane.wait_for_screen("panels and text", |lines| {
        ["gpu1 load", "⣿", "A100", "Eligible", "q back"].iter().all(|text| screen_contains(lines, text))
    });
    pane.press(&["End"]);
    pane.wait_for_screen("only text", |lines| {
        screen_contains(lines, "History") && !screen_contains(lines, "gpu1 load")
    });
}

/// Labs with the host `subject` in every state, and whether it needs attention.
fn attention_cases() -> Vec<(&'static str, HostTable, bool)> {
    let hosts = troubled_lab::hosts();
    let subject = |kind: &str, state| {
        let host = hosts.iter().find(|host| host.name.as_str() == kind).unwrap().clone();
        HostView { name: "subject".parse().unwrap(), state, ..host }
    };
    let lab = |host| table(vec![host_with_load("watcher", 0.0, 8, 64), host]);
    let healthy = subject("healthy", HostState::Fresh);

    vec![
        ("healthy", lab(healthy.clone()), false),
        ("late", lab(subject("healthy", HostState::Late)), false),
        ("collector", lab(HostView { collector: true, ..healthy.clone() }), false),
        ("drained", lab(drained(healthy.clone())), false),
        ("left", lab(subject("full", HostState::Left)), false),
        ("new address", table(vec![healthy.clone(), subject("crashed", HostState::Dead)]), false),
        ("suspect", lab(subject("healthy", HostState::Suspect)), true),
        ("dead", lab(subject("healthy", HostState::Dead)), true),
        ("warning", lab(subject("full", HostState::Fresh)), true),
        ("drained with a warning", lab(drained(subject("full", HostState::Fresh))), true),
        ("failing", lab(subject("sick", HostState::Fresh)), true),
        ("failed GPU", lab(subject("gpus", HostState::Fresh)), true),
        ("isolated", HostTable { isolated: true, ..table(vec![healthy]) }, true),
    ]
}

fn drained(mut host: HostView) -> HostView {
    let mut facts = HostFacts::default();
    Drain::new("ada", "fan", 0, None).add_to_facts(&mut facts);
    for (number, bytes) in facts.metadata_facts.iter().chain(facts.report_facts.iter()) {
        host.further.put(number, bytes);
    }
    HostView { not_offered: true, ..host }
}

#[test]
fn all_views_agree_on_problems() {
    if is_browser_missing() {
        return;
    }
    let browser = Browser::launch();
    for (case, table, needs_attention) in attention_cases() {
        let daemon = FakeDaemon::with_behavior(Behavior::Table(Box::new(table)));
        let (code, line) = run(&daemon, "query --output nagios --checks");
        assert_eq!(code != 0, needs_attention, "{case}: {line}");

        let Some(pane) = Pane::open(100, 30, &daemon.socket(), "") else { return };
        let header = if needs_attention { "(subject)" } else { "No problems" };
        pane.wait_for_screen(case, |lines| screen_contains(lines, header));

        let server = Server::start(&daemon, "");
        browser.visit(server.port, "#/grid");
        browser.wait_for_text(if needs_attention { "1 needs attention" } else { "0 need attention" });
        let marked = browser.evaluate("[...document.querySelectorAll('a.attention b')].map(name => name.textContent)");
        assert_eq!(marked, if needs_attention { json!(["subject"]) } else { json!([]) }, "{case}");
    }
}

#[test]
fn selection_inverts_only_the_name() {
    let daemon = lab(3);
    let Some(pane) = Pane::open(80, 24, &daemon.socket(), "--sort name") else { return };
    pane.wait_for_screen("a table", |lines| screen_contains(lines, "q quit"));
    let screen = pane.tmux(&["capture-pane", "-p", "-e"]);
    assert!(screen.contains("> node001 \x1b[0m"), "{screen:?}");
    assert_eq!(screen.matches("7m").count(), 1, "{screen:?}");
}

#[test]
fn other_locales_get_ascii() {
    let daemon = example::lab(12);
    let command = |home: &str| format!("LC_ALL=C {}", Pane::top_command(home, &daemon.socket()));
    let Some(pane) = Pane::with_command(140, 40, command) else { return };
    pane.wait_for_screen("charts", |lines| screen_contains(lines, "::::"));
    let screen = pane.tmux(&["capture-pane", "-p"]);
    assert!(screen.is_ascii(), "{screen}");
}

#[test]
fn keys_do_not_wait_for_the_daemon() {
    let daemon = lab(3);
    let Some(pane) = Pane::open(80, 60, &daemon.socket(), "--sort name") else { return };
    pane.wait_for_screen("a reply", |lines| screen_contains(lines, "No history"));
    daemon.set_behavior(Behavior::NoReply);
    pane.press(&["Down", "s", "End"]);
    pane.wait_for_screen("details without history", |lines| screen_contains(lines, "loading..."));
    pane.press(&["q", "Down"]);
    pane.wait_for_screen("the next host", |lines| screen_contains(lines, "node003 load"));
}

#[test]
fn warning_has_its_cause() {
    let daemon = FakeDaemon::with_hosts(troubled_lab::hosts());
    for (columns, arguments) in [(180, ""), (60, "--where name==full")] {
        let Some(pane) = Pane::open(columns, 24, &daemon.socket(), arguments) else { return };
        pane.wait_for_screen("the cause", |lines| screen_contains(lines, "disk.scratch: scratch is full"));
    }
}

#[test]
fn narrow_details_keep_gpu_rows_whole() {
    let daemon = example::lab(12);
    let Some(pane) = Pane::open(70, 40, &daemon.socket(), "--where name==gpu2") else { return };
    pane.wait_for_screen("a table", |lines| screen_contains(lines, "gpu2"));
    pane.press(&["s"]);
    pane.wait_for_screen("details", |lines| screen_contains(lines, "q back"));
    pane.press(&["Down"; 26]);
    pane.wait_for_screen("a whole row", |lines| lines.iter().any(|line| line.contains("87%") && line.contains("user")));
}

#[test]
fn exits_when_terminal_closes() {
    let daemon = lab(3);
    let Some(pane) = Pane::open(80, 24, &daemon.socket(), "") else { return };
    pane.wait_for_screen("a table", |lines| screen_contains(lines, "node001"));
    let pid: u32 = pane.tmux(&["list-panes", "-F", "#{pane_pid}"]).trim().parse().unwrap();
    drop(pane);
    eventually(|| ensure(!Path::new(&format!("/proc/{pid}")).exists(), format!("process {pid} is still running")));
}

#[test]
fn shows_stale_data_while_daemon_is_down() {
    let mut host = Host::new();
    host.start("alone");
    let Some(pane) = Pane::open(100, 10, &host.socket(), "") else { return };
    pane.wait_for_screen("a table", |lines| screen_contains(lines, "alone") && lines[0].starts_with("1 host;"));
    host.signal(Signal::SIGKILL);
    let lines = pane.wait_for_screen("the stale data warning", |lines| lines[0].contains("Stale data"));
    assert!(screen_contains(&lines, "alone"), "{lines:?}");
    pane.wait_for_screen("the age increases", |lines| (5..60).any(|age| screen_contains(lines, &format!(" {age}s"))));
    host.start("alone");
    pane.wait_for_screen("the daemon is back", |lines| lines[0].starts_with("1 host;"));
}

#[test]
fn idle_screen_writes_under_1_kb_per_second() {
    let daemon = lab(100);
    let Some(pane) = Pane::open(80, 24, &daemon.socket(), "") else { return };
    pane.wait_for_screen("a table", |lines| screen_contains(lines, "node001"));
    let output_file = pane.sandbox.home.path().join("written");
    pane.tmux(&["pipe-pane", &format!("cat >'{}'", output_file.display())]);
    let start = Instant::now();
    thread::sleep(Duration::from_secs(6));
    let bytes_per_second = fs::metadata(&output_file).unwrap().len() as f64 / start.elapsed().as_secs_f64();
    assert!(bytes_per_second <= 1_000.0, "{bytes_per_second} bytes per second");
}

#[test]
fn prints_one_snapshot_when_piped() {
    let daemon = lab(3);
    let output = Sandbox::new().peermon("top --ascii --socket").arg(daemon.socket()).output().unwrap();
    let lines: Vec<String> = String::from_utf8(output.stdout).unwrap().lines().map(str::to_owned).collect();
    assert_eq!((lines.len(), output.status.code()), (5, Some(0)), "{lines:?}");
    assert!(lines[2].contains("node001  up ") && lines[2].contains(".......... 0.0/8"), "{lines:?}");
}

/// The exit code and all output of a command.
fn run(daemon: &FakeDaemon, args: &str) -> (i32, String) {
    let sandbox = Sandbox::new();
    let output = sandbox.peermon(args).arg("--socket").arg(daemon.socket()).env("TZ", "UTC").output().unwrap();
    (output.status.code().unwrap(), String::from_utf8([output.stdout, output.stderr].concat()).unwrap())
}

#[test]
fn expired_hosts_stay_listed() {
    let daemon = example::lab(12);
    for (args, expected) in [
        ("top", "node9    dead      seen 3h ago"),
        ("show node9", "3 h"),
        ("query --where state==down", "node9"),
        ("query --all --output csv --fields name,address,state", "node9,,dead"),
    ] {
        let (code, text) = run(&daemon, args);
        assert!(code == 0 && text.contains(expected), "{args}: {text}");
    }
    let (code, text) = run(&daemon, "query");
    assert!(code == 0 && !text.contains("node9"), "{text}");
    assert_eq!(run(&daemon, "query --all -I").1.lines().count(), 11);
}

#[test]
fn drain_command_recognizes_expired_host_name() {
    let (code, text) = run(&example::lab(12), "drain node9");
    assert!(code == 2 && text.contains("a reason is required to drain 'node9'"), "{text}");
}

#[test]
fn loopback_host_stays_eligible_when_a_peer_expires() {
    let local = HostView { address: [127, 0, 0, 2].into(), ..host_with_load("node1", 0.0, 8, 64) };
    let expired = HostView { address: [0; 4].into(), state: HostState::Dead, ..host_with_load("node2", 0.0, 8, 64) };
    assert_eq!(
        rank(&[local, expired], &SelectionCriteria::unfiltered(Policy::Balanced { tie_tolerance: 0.0 }), 0)
            .eligible
            .len(),
        1
    );
}

#[test]
fn show_command_prints_labels_and_drain_expiry() {
    let (_, text) = run(&example::lab(12), "show node7");
    assert!(["Replacing a fan", "2096-10-02", "\nMemory\n", "Uptime"].iter().all(|part| text.contains(part)), "{text}");
    assert!(!text.contains("  no\n"), "{text}");
    assert!(!text.contains("_seconds") && !text.contains("_bytes"), "{text}");
}

#[test]
fn top_applies_and_validates_filter_options() {
    let daemon = example::lab(12);
    let (_, text) = run(&daemon, "top --view gpus --gpu a100");
    assert_eq!((text.matches("A100").count(), text.lines().count()), (8, 11), "{text}");
    assert!(text.ends_with("not listed: node9\n"), "{text}");
    for (args, expected) in [("top --group rom", "room, seat"), ("top --pool big", "unknown pool")] {
        let (code, text) = run(&daemon, args);
        assert!(code == 2 && text.contains(expected), "{args}: {text}");
    }
}

#[test]
fn gpu_view_shows_utilization_bars_and_supports_filtering() {
    let daemon = example::lab(12);
    let Some(pane) = Pane::open(160, 30, &daemon.socket(), "--view gpus") else { return };
    // The pane below the table repeats the GPUs of the selected host.
    let count = |lines: &[String], text: &str| {
        let table = lines.iter().skip(4).take_while(|line| !line.starts_with('╰'));
        table.filter(|line| line.contains(text)).count()
    };
    pane.wait_for_screen("bars", |lines| {
        screen_contains(lines, "87% ■■■■■■■■■·") || screen_contains(lines, "87% #########.")
    });
    pane.send("/free\r");
    pane.wait_for_screen("only free GPUs", |lines| count(lines, " GiB ") >= 7 && count(lines, "87%") == 0);
    pane.press(&["Escape"]);
    pane.wait_for_screen("all GPUs", |lines| count(lines, "87%") == 9);
    pane.send("/user2\r");
    pane.wait_for_screen("the GPUs of one user", |lines| count(lines, "87%") == 3 && count(lines, " 0% ") == 0);
}

#[test]
fn gpu_view_finds_a_user_before_a_model() {
    let daemon = mixed_lab::start();
    let Some(pane) = Pane::open(160, 30, &daemon.socket(), "--view gpus") else { return };
    let gpu_count = |lines: &[String]| {
        let table = lines.iter().skip(4).take_while(|line| !line.starts_with('╰'));
        table.filter(|line| line.contains("RTX 6000 Ada")).count()
    };
    pane.wait_for_screen("all GPUs", |lines| gpu_count(lines) == 10);
    pane.send("/ada\r");
    pane.wait_for_screen("ada's GPUs", |lines| gpu_count(lines) == 2);
}

#[test]
fn gpu_view_finds_room_for_a_share() {
    let daemon = example::lab_with_shares();
    let Some(pane) = Pane::open(160, 30, &daemon.socket(), "--view gpus") else { return };
    // The pane of the selected host, below the table, always lists all its GPUs.
    let table_rows = |lines: &[String]| -> Vec<String> {
        let table = lines.iter().skip(4).take_while(|line| !line.starts_with('╰'));
        table.filter(|line| line.contains("RTX")).cloned().collect()
    };
    pane.wait_for_screen("all GPUs", |lines| table_rows(lines).len() == 5);
    pane.send("/share:8G\r");
    pane.wait_for_screen("one GPU", |lines| matches!(&table_rows(lines)[..], [row] if row.contains("12G left")));
}

#[test]
fn every_view_reads_the_same_words() {
    let daemon = mixed_lab::start();
    for (view, filter, result) in [
        ("hosts", "in use", "(1 of 9 hosts)"),
        ("hosts", "ada gpu1 login", "(2 of 9 hosts)"),
        ("gpus", "gpu1 free", "(1 of 9 hosts)"),
        ("jobs", "ada", "1 of 3 jobs"),
        ("jobs", "user == ada", "not applied"),
    ] {
        let Some(pane) = Pane::open(100, 30, &daemon.socket(), &format!("--view {view}")) else { return };
        pane.wait_for_screen("a table", |lines| screen_contains(lines, "gpu1"));
        pane.send(&format!("/{filter}\r"));
        pane.wait_for_screen(filter, |lines| screen_contains(lines, filter) && screen_contains(lines, result));
    }
}

#[test]
fn jobs_view_takes_a_host_list() {
    let daemon = example::lab_with_jobs();
    let Some(pane) = Pane::open(100, 24, &daemon.socket(), "--view jobs") else { return };
    pane.wait_for_screen("all jobs", |lines| screen_contains(lines, "62 jobs"));
    pane.send("/gpu[3-9]\r");
    pane.wait_for_screen("one job", |lines| screen_contains(lines, "1 of 62 jobs"));
}

#[test]
fn narrow_gpu_view_keeps_users() {
    let daemon = example::lab(12);
    let Some(pane) = Pane::open(64, 30, &daemon.socket(), "--view gpus") else { return };
    pane.wait_for_screen("users", |lines| screen_contains(lines, "user2") && !screen_contains(lines, "TEMP"));
}

#[test]
fn jobs_view_shows_totals_and_supports_scrolling_and_filtering() {
    let daemon = example::lab_with_jobs();
    let Some(pane) = Pane::open(70, 24, &daemon.socket(), "") else { return };
    let has_line =
        |lines: &[String], words: &str| lines.iter().any(|line| line.split_whitespace().eq(words.split(' ')));
    pane.wait_for_screen("hosts", |lines| screen_contains(lines, "gpu1"));
    pane.press(&["Tab", "Tab"]);
    pane.wait_for_screen("totals and jobs", |lines| {
        has_line(lines, "62 jobs: 2 running, 60 waiting")
            && has_line(lines, "ada 0 60 120")
            && has_line(lines, "aaaaaaaa <i>label <i>user running gpu[1-2] 2 GPUs 5m")
            && screen_contains(lines, "node4 did not answer")
    });
    // Keys that act on hosts do nothing here.
    pane.press(&["d", "Enter", "End"]);
    pane.wait_for_screen("the last job", |lines| {
        screen_contains(lines, "sweep-60") && screen_contains(lines, "RESOURCES")
    });
    pane.wait_for_screen("the reasons", |lines| screen_contains(lines, "needs 2 GPUs on one host"));
    pane.send("/gpu3\r");
    pane.wait_for_screen("one job", |lines| {
        has_line(lines, "1 of 62 jobs: 1 running, 0 waiting") && has_line(lines, "(hidden) 1 2 0")
    });
    pane.press(&["Tab"]);
    pane.wait_for_screen("all hosts", |lines| screen_contains(lines, "LOAD/CORES") && screen_contains(lines, "node4"));
}

#[test]
fn small_jobs_view_shows_whole_columns_and_waiting_jobs() {
    let daemon = example::lab_with_jobs();
    // The list has room for two lines, and there are two running jobs.
    let Some(pane) = Pane::open(70, 18, &daemon.socket(), "--view jobs") else { return };
    pane.wait_for_screen("a waiting job", |lines| {
        screen_contains(lines, "sweep-1 ") && screen_contains(lines, " of 122 ")
    });

    for width in 68..76 {
        pane.tmux(&["resize-window", "-x", &width.to_string(), "-y", "24"]);
        pane.wait_for_screen("whole headings", |lines| {
            let is_resized = lines[0].chars().count() == width;
            let headings = lines.iter().find(|line| line.contains("STATE"));
            let last_heading = headings.and_then(|line| line.split([' ', '│', '|']).rfind(|word| !word.is_empty()));
            is_resized && matches!(last_heading, Some("RESOURCES" | "AGE" | "LIMIT"))
        });
    }

    pane.tmux(&["resize-window", "-x", "70", "-y", "16"]);
    pane.wait_for_screen("the hidden lines", |lines| screen_contains(lines, "no room for 122 lines"));
}

#[test]
fn details_list_consumers_once() {
    let daemon = FakeDaemon::with_hosts(troubled_lab::hosts());
    let Some(pane) = Pane::open(140, 100, &daemon.socket(), "--where name==drained") else { return };
    pane.wait_for_screen("the host", |lines| screen_contains(lines, "> drained"));
    pane.press(&["s"]);
    pane.wait_for_screen("one list", |lines| {
        let lists = lines.iter().filter(|line| line.contains("Heaviest consumers"));
        screen_contains(lines, "q back") && lists.count() == 1
    });
}

#[test]
fn keyboard_controls_views_filtering_and_scrolling() {
    let daemon = example::lab(40);
    let Some(pane) = Pane::open(80, 24, &daemon.socket(), "--sort name") else { return };
    pane.wait_for_screen("hosts", |lines| screen_contains(lines, "gpu1"));
    pane.press(&["s", "Down"]);
    pane.wait_for_screen("details", |lines| screen_contains(lines, "A100") && !screen_contains(lines, "History"));
    pane.press(&["Down", "End"]);
    pane.wait_for_screen("the end of the details", |lines| screen_contains(lines, "History"));
    pane.press(&["q", "Tab", "L"]);
    pane.wait_for_screen("GPUs by room", |lines| {
        screen_contains(lines, "room=B10: 3 hosts")
            && screen_contains(lines, "RTX 4090")
            && screen_contains(lines, "MEM USED")
    });
    pane.send("\t\t/gpu_free>2\r");
    pane.wait_for_screen("the typo", |lines| {
        screen_contains(lines, "Filter: gpu_free>2")
            && screen_contains(lines, "'gpus_free'")
            && screen_contains(lines, "node4")
    });
    pane.press(&["Escape"]);
    pane.tmux(&["resize-window", "-x", "200", "-y", "50"]);
    pane.wait_for_screen("wide columns", |lines| {
        screen_contains(lines, "Replacing a fan") && screen_contains(lines, "▃") && !screen_contains(lines, "Filter")
    });
    pane.send("/b11\r");
    pane.wait_for_screen("one room", |lines| screen_contains(lines, "10 of 40 hosts"));
}

#[test]
fn top_exits_on_terminal_hangup_without_sighup() {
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
    let sandbox = Sandbox::new();
    let mut top = sandbox
        .program("setsid", "")
        .env("TERM", "xterm")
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
    let start = Instant::now();
    while top.try_wait().unwrap().is_none() && start.elapsed() < TIMEOUT {
        thread::sleep(Duration::from_millis(20));
    }
    top.kill().unwrap();
    assert!(top.wait().unwrap().code().is_some(), "top had to be killed");
}
