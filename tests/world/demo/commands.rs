//! The commands that a new user tries in the demo.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use nix::sys::signal::Signal;
use peermon::os::process::processes::is_alive;
use serde_json::Value;
use tempfile::TempDir;

use super::{Demo, wait_until, word_set};
use crate::command::binary;

/// Jobs start and end within this time.
const JOB_TIME: Duration = Duration::from_secs(20);

/// A second terminal next to a demo. Its user has an empty home directory.
struct Terminal {
    demo: Demo,
    home: TempDir,
    work: TempDir,
}

impl Terminal {
    fn start(host_count: usize) -> Self {
        Self { demo: Demo::start(host_count), home: tempfile::tempdir().unwrap(), work: tempfile::tempdir().unwrap() }
    }

    fn command(&self, line: &str) -> Command {
        let mut command = Command::new("timeout");
        command.args(["90", "sh", "-c", line]).current_dir(self.work.path()).env_clear();
        command.env("PATH", format!("{}:/usr/bin:/bin", binary().parent().unwrap().display()));
        command.env("HOME", self.home.path()).env("PEERMON_CONFIG_DIR", self.home.path());
        command.env("XDG_RUNTIME_DIR", self.demo.sandbox.home.path().join("run"));
        command.env("PEERMON_SOCKET", self.demo.socket());
        command
    }

    #[track_caller]
    fn stdout(&self, line: &str) -> String {
        let output = self.command(line).output().unwrap();
        assert!(output.status.success(), "{line}: {output:?}");
        String::from_utf8(output.stdout).unwrap()
    }

    #[track_caller]
    fn check(&self, line: &str, expected: &str) {
        let stdout = self.stdout(line);
        assert!(stdout.contains(expected), "{line}: {stdout}");
    }

    #[track_caller]
    fn wait_for(&self, line: &str, expected: &str) {
        wait_until(&format!("{line} prints {expected}"), JOB_TIME, || self.stdout(line).contains(expected));
    }

    /// Stops the demo, and checks that nothing was stored in the home directory.
    #[track_caller]
    fn stop(self) {
        self.demo.stop();
        let files: Vec<_> = fs::read_dir(self.home.path()).unwrap().collect();
        assert!(files.is_empty(), "{files:?}");
    }
}

#[test]
fn foreground_jobs_run() {
    let terminal = Terminal::start(4);
    assert_eq!(
        terminal.stdout("echo in | WORD=out peermon run -- sh -c 'cat; echo $WORD; exit 7'; echo $?"),
        "in\nout\n7\n"
    );
    assert_eq!(terminal.stdout("peermon run --exclude node1,node2 -- peermon query --self"), "node3\n");
    assert!(word_set(&terminal.stdout("peermon run -n 2 -- printenv PEERMON_RANK")).is_superset(&["0", "1"].into()));
    terminal.check("peermon run -- sh -c 'kill -TERM $$'; echo $?", "143");

    let screen = terminal.stdout("script -qec 'peermon run -t -- tty' /dev/null");
    assert!(screen.contains("/dev/pts/") && screen.contains("simulated"), "{screen}");
    terminal.stop();
}

#[test]
fn job_waits_for_simulated_gpus() {
    let terminal = Terminal::start(12);
    let suggestion = terminal.demo.commands().into_iter().find(|line| line.contains(" run ")).unwrap();
    let output = terminal.stdout(&format!("{suggestion} 2>&1"));
    assert!(output.contains("waiting: "), "{output}");
    assert_eq!(output.lines().last().unwrap().split(',').count(), 4, "{output}");
    let queue = terminal.stdout("peermon jobs --all | grep needs");
    assert!(!queue.contains("needs 4 GPUs on one host"), "an equal job was overtaken: {queue}");

    assert_eq!(terminal.stdout("peermon run -n 2 --gpu 2 -- echo trained").matches("trained").count(), 2);
    terminal.stop();
}

#[test]
fn real_gpus_stay_hidden() {
    let terminal = Terminal::start(3);
    for start in ["run", "run --gpu 1", "ssh", "ssh --gpu 1 --wait"] {
        let line = format!("peermon {start} --exclude node1 -- printenv CUDA_VISIBLE_DEVICES ROCR_VISIBLE_DEVICES");
        assert_eq!(terminal.stdout(&line), "\n\n", "{start}");
    }
    terminal.stop();
}

#[test]
fn detached_jobs_use_demo_records() {
    let terminal = Terminal::start(3);
    terminal.stdout("peermon run --detach --gpu 3 --name first -- sh -c 'echo started; sleep 300'");
    terminal.wait_for("peermon logs first || true", "started");

    // The option selects the demo just as the variable does.
    let run = r#"env -u PEERMON_SOCKET peermon run --socket "$PEERMON_SOCKET""#;
    terminal.stdout(&format!("{run} --detach --gpu 2 --name second -- echo finished"));
    terminal.wait_for("peermon jobs", "needs 2 GPUs on one host");
    terminal.check("! peermon run --gpu 2 --no-wait -- true 2>&1", "needs 2 GPUs on one host");

    terminal.check("peermon cancel first && peermon wait second && peermon logs second", "finished");
    assert!(word_set(&terminal.stdout("peermon jobs")).is_superset(&["cancelled", "done"].into()));
    terminal.stop();
}

#[test]
fn jobs_end_with_demo() {
    for signal in [Signal::SIGINT, Signal::SIGKILL] {
        let mut terminal = Terminal::start(3);
        let job = r#"env -i sh -c 'trap "" TERM HUP; echo $$ >>pids; exec sleep 300'"#;
        terminal.stdout(&format!("touch pids; peermon run --detach -- {job} && peermon run --detach -n 2 -- {job}"));
        terminal.stdout("peermon run --detach --gpu 4 -- true");
        let foreground = ["run", "run --gpu 4", "workers -n 1"]
            .map(|start| terminal.command(&format!("peermon {start} -- {job}")).spawn().unwrap());
        terminal.wait_for("wc -l <pids", "5");
        terminal.wait_for("peermon jobs | grep -c waiting", "2");

        terminal.demo.signal(signal);
        terminal.demo.wait_for_exit();
        for mut caller in foreground {
            wait_until("the caller exits", JOB_TIME, || caller.try_wait().unwrap().is_some());
        }
        terminal.demo.check_cleaned_up();
        assert!(!terminal.stdout("cat pids").lines().any(|pid| is_alive(pid.parse().unwrap())));
        wait_until("no launch process is left", JOB_TIME, || !has_process_in(terminal.work.path()));
        assert_eq!(terminal.stdout("ls -A ~"), "");
    }
}

#[test]
fn unfinished_login_ends_with_demo() {
    if crate::skip::unless_installed(&["/usr/bin/strace"]) {
        return;
    }
    let terminal = Terminal::start(3);
    terminal.stdout("touch trace");
    let stop_at_request = "strace -o trace -e trace=sendto -e inject=sendto:signal=STOP";
    let mut login = terminal.command(&format!("{stop_at_request} peermon ssh -- true")).spawn().unwrap();
    terminal.wait_for("cat trace", "stopped by SIGSTOP");

    terminal.demo.signal(Signal::SIGINT);
    wait_until("the login ends", JOB_TIME, || login.try_wait().unwrap().is_some());
    terminal.demo.check_cleaned_up();
}

fn has_process_in(dir: &Path) -> bool {
    let mut processes = fs::read_dir("/proc").unwrap().flatten();
    processes.any(|process| fs::read_link(process.path().join("cwd")).is_ok_and(|cwd| cwd == dir))
}

#[test]
fn logins_reach_simulated_hosts() {
    let terminal = Terminal::start(3);
    assert_eq!(terminal.stdout("peermon ssh --exclude node1 -- peermon query --self"), "node2\n");
    assert_eq!(terminal.stdout("echo peermon query --self | peermon ssh -I --exclude node2"), "node1\n");
    terminal.check("peermon ssh -l nobody -- true 2>&1", "ignoring -l");
    terminal.check("! peermon ssh -N 2>&1", "simulated");
    terminal.check("peermon ssh-config prepare 2>&1", "need no keys");
    terminal.check("! peermon invite 2>&1", "simulated");
    terminal.check("! peermon connect 2>&1", "simulated");
    terminal.stop();
}

#[test]
fn simulated_hosts_can_be_drained() {
    let terminal = Terminal::start(7);
    // Without a PATH, a regression cannot start ssh.
    let peermon = format!("PATH=/nonexistent '{}'", binary().display());
    terminal.stdout(&format!("{peermon} drain 'node[1-3]' --reason exam --until 'tomorrow 08:00'"));
    terminal.wait_for("peermon query | sort | xargs echo up:", "up: node4 node5\n");

    terminal.stdout(&format!("{peermon} undrain node3 node6"));
    terminal.wait_for("peermon query | sort | xargs echo up:", "up: node3 node4 node5 node6\n");
    terminal.stop();
}

#[test]
fn dns_preview_has_five_hosts() {
    let terminal = Terminal::start(12);
    let records = terminal.stdout("peermon dns-update --zone cs.example.edu --n 5 --dry-run");
    let addresses = word_set(&records).into_iter().filter(|word| word.starts_with("127.0.0."));
    assert_eq!(addresses.count(), 5, "{records}");
    terminal.check("! peermon dns-update --zone cs.example.edu --n 5 2>&1", "add --dry-run");
    terminal.stop();
}

#[test]
fn history_has_month_with_crash() {
    let terminal = Terminal::start(8);
    let history = || serde_json::from_str::<Value>(&terminal.stdout("peermon history node7 --json")).unwrap();
    let first = history();
    let load = first["hosts"][0]["day"]["figures"][0]["mean"].as_array().unwrap();
    assert_eq!(load.len(), 24 * 12);
    assert!((22..=25).contains(&load.iter().filter(|value| value.is_null()).count()), "{load:?}");
    terminal.check("peermon query --at 6h", "node7  dead");
    terminal.check("peermon query --at 5d", "node7  dead");
    terminal.check("peermon events node7 --since 7d --until 2d", "node7  back");
    let summary: Value = serde_json::from_str(&terminal.stdout("peermon history --all --since 30d --json")).unwrap();
    assert!(summary["total"]["observed_percent"].as_f64().unwrap() > 99.0, "{summary}");

    // Live samples continue the simulated ones.
    let recent = |history: &Value| history["hosts"][0]["recent"]["figures"].clone();
    wait_until("a sample is added", JOB_TIME, || recent(&history()) != recent(&first));
    assert_eq!(history()["hosts"].as_array().unwrap().len(), 1);
    for event in ["node7  dead", "node7  back", "node6  drained"] {
        terminal.check("peermon events", event);
    }
    terminal.stop();
}

#[test]
fn crash_has_a_cause_and_a_culprit() {
    let terminal = Terminal::start(8);
    terminal.check("peermon events | grep dead", "memory: almost none is available");
    terminal.check("peermon show node7 | sed -n '/Last death/,$p'", "assemble");
    terminal.stop();
}

#[test]
fn memory_peaks_differ_between_hosts() {
    let terminal = Terminal::start(8);
    let summary: Value = serde_json::from_str(&terminal.stdout("peermon history --all --since 30d --json")).unwrap();
    let hosts = summary["hosts"].as_array().unwrap();
    let deciles: BTreeSet<u64> =
        hosts.iter().map(|host| host["memory_used_percent_max"].as_f64().unwrap() as u64 / 10).collect();
    assert!(deciles.len() >= 5, "{deciles:?}");
    terminal.stop();
}

#[test]
fn node4_stays_overloaded() {
    let terminal = Terminal::start(5);
    terminal.check("peermon query --where 'load1 > 18'", "node4");
    let summary: Value = serde_json::from_str(&terminal.stdout("peermon history --all --since 30m --json")).unwrap();
    assert!(summary["hosts"][4]["load_mean"].as_f64().unwrap() > 18.0, "{summary}");
    terminal.stop();
}

#[test]
fn rerun_mentions_demo_once() {
    let terminal = Terminal::start(2);
    terminal.check("peermon run --detach --name fit -- false && ! peermon wait fit 2>&1", "failed");
    let screen = terminal.stdout("script -qec 'peermon rerun fit' /dev/null");
    assert_eq!(screen.matches("demo with simulated hosts").count(), 1, "{screen}");
    terminal.stop();
}

#[test]
fn past_table_names_its_day() {
    let terminal = Terminal::start(2);
    let time = jiff::Timestamp::now() - Duration::from_secs(3_600);
    let line = format!("TZ=UTC script -qec 'peermon query --at @{}' /dev/null", time.as_second());
    terminal.check(&line, &time.strftime("hosts at %a %Y-%m-%d").to_string());
    terminal.stop();
}

#[test]
fn gpu_history_explains_missing_gpus() {
    let terminal = Terminal::start(3);
    terminal.check("peermon history --field gpus 2>&1", "login has no GPUs");
    assert_eq!(terminal.stdout("peermon history node2 --field gpus 2>&1 >/dev/null"), "");
    terminal.stop();
}
