//! A new user's first commands, on one machine with no sshd, ssh key or name server.

use std::fs;
use std::io::Write;
use std::process::{Command, Stdio};

use crate::command::Outcome;
use crate::install_system::check_contains;
use crate::machine::{Machine, SOURCE};
use crate::support::process::Process;
use crate::support::wait::{ensure, eventually};

const HOST: &str = "lonely";

/// The installer must quote this path in the commands that it prints.
const HOME: &str = "/mnt/ben's home";

/// The README mentions the first two. The last depends on the other tests, because this daemon reads the real load.
const EXPECTED_WARNINGS: [&str; 3] = ["only 1 of 3 hosts", "could not check the zone", "no CPU is idle"];

/// An ordinary account with an empty home directory.
struct NewUser {
    machine: Machine,
}

impl NewUser {
    fn new() -> Option<Self> {
        let machine = Machine::new_for_admin(HOST)?;
        machine.stdout_of("rm -f /etc/resolv.conf /etc/hosts && echo 127.0.0.1 localhost >/etc/hosts");
        machine.stdout_of(&format!(r#"useradd -M -d "{HOME}" ben && install -d -m 700 -o ben "{HOME}""#));
        Some(Self { machine })
    }

    /// Types `line` at a terminal, whose output also goes to `screen` in the home directory.
    fn terminal(&self, line: &str) -> Command {
        let mut command = self.machine.command("setpriv");
        command.args(["--reuid=ben", "--regid=ben", "--clear-groups", "env", "--chdir", HOME]);
        command.arg(format!("HOME={HOME}")).args(["TERM=xterm", "NO_COLOR=1", "PEERMON_BINARY=/mnt/peermon"]);
        command.args(["timeout", "60", "script", "--quiet", "--flush", "--return", "screen", "--command"]);
        command.arg(format!("stty rows 40 cols 120; {line}")).stdin(Stdio::piped());
        command
    }

    /// Runs a command that must succeed without input, and returns what the terminal showed.
    #[track_caller]
    fn run(&self, line: &str) -> String {
        let mut child = self.terminal(line).stdout(Stdio::piped()).spawn().unwrap();
        let _idle_keyboard = child.stdin.take();
        let outcome = Outcome::from(child.wait_with_output().unwrap());
        assert_eq!(outcome.code, Some(0), "{line}: {outcome:?}");
        for warning in outcome.stdout.lines().filter(|line| line.contains("warning")) {
            assert!(EXPECTED_WARNINGS.iter().any(|text| warning.contains(text)), "{line}: {outcome:?}");
        }
        outcome.stdout.replace('\r', "")
    }

    /// Runs a full-screen command until it shows this host, and quits it.
    #[track_caller]
    fn watch(&self, line: &str) {
        let screen = self.machine.path(HOME).join("screen");
        fs::remove_file(&screen).unwrap();
        let mut view = Process(self.terminal(line).stdout(Stdio::null()).spawn().unwrap());
        eventually(|| {
            let text = fs::read_to_string(&screen).unwrap_or_default();
            ensure(text.contains(HOST), format_args!("{line}: {text}"))
        });

        view.0.stdin.as_mut().unwrap().write_all(b"q").unwrap();
        assert_eq!(view.wait(), Some(0), "{line}");
    }

    /// Runs the last three lines of the installer's output, and returns the output of the second.
    #[track_caller]
    fn follow_installer(&self, output: &str) -> String {
        let lines: Vec<&str> = output.lines().collect();
        let [list, second, view] = lines.last_chunk().unwrap();
        check_contains(&self.run(list), &[HOST]);
        let output = self.run(second);
        self.watch(view);
        output
    }
}

#[test]
fn readme_works_on_one_machine() {
    let Some(user) = NewUser::new() else { return };
    let readme = fs::read_to_string(user.machine.path(SOURCE).join("README.md")).unwrap();
    let (introduction, rest) = readme.split_once("\n## Try it\n").unwrap();
    let section = rest.split("\n## ").next().unwrap();

    let install = introduction.lines().find(|line| line.starts_with("./install.sh")).unwrap();
    let installer_output = user.run(&format!("cd '{SOURCE}' && {install}"));
    assert!(user.follow_installer(&installer_output).lines().any(|line| line == "hello"));

    let set_path = installer_output.lines().find(|line| line.contains("export PATH=")).unwrap();
    let mut transcript = String::new();
    for command in section.lines().filter_map(|line| line.strip_prefix("$ ")) {
        transcript += &user.run(&format!("{set_path}; {command}"));
    }
    check_contains(&transcript, &[HOST, "\nhello\n", "1 done"]);
    assert!(!user.machine.path(HOME).join(".ssh").exists());
}

#[test]
fn system_installer_suggests_working_commands() {
    let Some(user) = NewUser::new() else { return };
    let output = user.machine.install("");
    assert!(user.follow_installer(&output).lines().any(|line| line == "hello"));
}

#[test]
fn relocated_collector_suggests_working_commands() {
    let Some(user) = NewUser::new() else { return };
    let output = user.machine.install("--collector --prefix /mnt/opt --sysconfdir /mnt/etc --client-port 2981");
    check_contains(&user.follow_installer(&output), &["protected by a cluster key"]);
}
