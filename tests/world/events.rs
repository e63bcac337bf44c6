//! `peermon events --follow` and the manual's recipes for it, with a real daemon and a real full disk.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpListener;
use std::os::unix::process::CommandExt;
use std::process::{Child, Command};
use std::sync::mpsc::{self, Receiver};
use std::time::Duration;
use std::{fs, thread};

use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use serde_json::Value;

use crate::command::{Sandbox, binary, check_failure};
use crate::doc_pages::read_page;
use crate::readme::code_blocks;
use crate::skip;
use crate::support::daemon::Host;
use crate::support::wait::{ensure, eventually_within};

/// A check confirms a problem in 20 s, and its end is logged after 40 s.
const TIMEOUT: Duration = Duration::from_secs(180);

/// A process group that is killed on drop.
struct Pipeline(Child);

impl Pipeline {
    fn spawn(command: &mut Command) -> Self {
        Self(command.process_group(0).spawn().unwrap())
    }
}

impl Drop for Pipeline {
    fn drop(&mut self) {
        let _ = killpg(Pid::from_raw(self.0.id().try_into().unwrap()), Signal::SIGKILL);
        let _ = self.0.wait();
    }
}

#[track_caller]
fn wait_until(description: &str, condition: impl Fn() -> bool) {
    eventually_within(TIMEOUT, || ensure(condition(), description));
}

/// Returns the URL of a new webhook and the bodies posted to it.
fn start_webhook() -> (String, Receiver<Value>) {
    let (listener, (sender, bodies)) = (TcpListener::bind("127.0.0.1:0").unwrap(), mpsc::channel());
    let url = format!("http://{}/", listener.local_addr().unwrap());
    thread::spawn(move || {
        for stream in listener.incoming() {
            let mut stream = BufReader::new(stream.unwrap());
            let head: Vec<_> = (&mut stream).lines().map(Result::unwrap).take_while(|line| !line.is_empty()).collect();
            let length = head.iter().find_map(|line| line.strip_prefix("Content-Length: ")).unwrap().parse().unwrap();
            let body = serde_json::from_reader((&mut stream).take(length)).unwrap();
            stream.get_mut().write_all(b"HTTP/1.1 204 No Content\r\n\r\n").unwrap();
            let _ = sender.send(body);
        }
    });
    (url, bodies)
}

#[test]
fn follow_option_fails_immediately_without_a_daemon() {
    check_failure(&Sandbox::new().run("events --follow --socket /no/such.sock"), 3, "no daemon answers", "");
}

#[test]
fn example_notifiers_send_each_event_once_across_restarts() {
    if skip::unless_root("can mount a file system") || skip::unless_installed(&["/usr/bin/curl", "/usr/bin/jq"]) {
        return;
    }
    let (mut host, scratch) = (Host::new(), tempfile::tempdir().unwrap());
    host.start("alone");
    let scratch = scratch.path().display();
    let sandbox =
        Sandbox::new().with_settings(&format!("[sense]\npaths.scratch = '{scratch}'\nchecks.disk = 'drain'\n"));
    sandbox.write_script(
        "peermon",
        &format!(r#"exec '{}' "$@" --socket '{}'"#, binary().display(), host.socket().display()),
    );
    sandbox.write_script("mail", r#"echo "$2 / $(cut -d ' ' -f 2-)" >>mailbox"#);
    let (home, (url, posts)) = (sandbox.home.path(), start_webhook());
    let shell = |script: &str| {
        let mut command = sandbox.program("/bin/sh", "-c");
        command.arg(script).env("PATH", format!("{}:/usr/bin:/bin", home.display())).env("WEBHOOK_URL", &url);
        command
    };
    let wait_for_output = |script: &str, text: &str| {
        wait_until(script, || String::from_utf8_lossy(&shell(script).output().unwrap().stdout).contains(text));
    };
    let mut posted = Vec::new();
    let mut expect_post = |what: &str, reason: &str| {
        let event = posts.recv_timeout(TIMEOUT).unwrap();
        assert!(event["name"] == "alone" && event["what"] == what && event["reason"] == reason, "{what}: {event}");
        // Chat services reject a post without one of these.
        let text = format!("alone: {what} {reason}");
        assert!(event["text"] == text && event["content"] == text, "{event}");
        event["time"].as_str().unwrap().parse::<jiff::Timestamp>().unwrap();
        posted.push(format!("alone: {what} / alone {what} {reason}"));
    };

    wait_for_output("peermon query --all", "alone");
    let recipes = code_blocks(&read_page("monitoring.md")).into_iter().filter(|block| block.kind == "sh");
    let _recipes: Vec<_> = recipes.map(|block| Pipeline::spawn(&mut shell(&block.lines.join("\n")))).collect();
    let helper = format!(
        "mount -t tmpfs -o size=1m tmpfs {scratch} && fallocate -l 1m {scratch}/data && exec peermon sense --programs $HOME/facts.d"
    );
    let helper = Pipeline::spawn(shell(r#"exec unshare -m sh -c "$0""#).arg(helper));
    expect_post("warning", &format!("disk.scratch: {scratch} is full"));
    wait_for_output("peermon query --fields name,state", "alone  warning");

    host.start("alone");
    wait_for_output("peermon query --output nagios --checks", "PEERMON WARNING");
    assert!(shell("peermon drain 'new \"disk\"'").status().unwrap().success());
    expect_post("drained", "new \"disk\"");
    fs::remove_file(format!("/proc/{}/root{scratch}/data", helper.0.id())).unwrap();
    expect_post("recovered", "disk.scratch");

    // Each recipe polls by itself, and a crash would lose an event that only one of them has seen.
    wait_for_output("cat mailbox", "recovered");
    host.signal(Signal::SIGKILL);
    host.start("alone");
    expect_post("dead", "crashed or lost power");
    expect_post("drained", "new \"disk\"");
    assert!(shell("peermon undrain").status().unwrap().success());
    expect_post("undrained", "");

    wait_for_output("cat mailbox", "undrained");
    assert_eq!(fs::read_to_string(home.join("mailbox")).unwrap().lines().collect::<Vec<_>>(), posted);
}
