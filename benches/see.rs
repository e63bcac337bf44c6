//! `cargo bench --bench see`: what `peermon serve` and `peermon top` take, with many hosts.
//!
//! The release executable asks a stand-in daemon that has a table of invented hosts which say all that can be said. Exits 1 where a
//! figure is above what is promised.
#![allow(clippy::disallowed_methods, clippy::disallowed_macros, clippy::unwrap_used, reason = "a bench measures")]

#[allow(dead_code, reason = "shared with the tests")]
#[path = "../tests/support/fake_daemon.rs"]
mod fake_daemon;
#[allow(dead_code, reason = "shared with the tests")]
#[path = "../tests/support/rows.rs"]
mod rows;

use std::fs;
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::os::fd::OwnedFd;
use std::process::{Child, Command, ExitCode, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use nix::pty::{Winsize, openpty};
use peermon::history::{History, STEP};
use peermon::model::Timestamp;
use peermon::wire::client::{Reply, encode_reply};

use fake_daemon::{Answer, FakeDaemon, table};
use rows::{busy, talkative};

const RUNS: usize = 30;

fn main() -> ExitCode {
    let remembered = remember(100, 0.4) & remember(500, 1.6);
    let served = serve(500);
    let keyed = top(16_384);
    if remembered && served && keyed { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn daemon(count: u32) -> FakeDaemon {
    let host = |number: u32| talkative(busy(&format!("node{number}"), f64::from(number % 97) / 10.0, 16, 64));
    // Its own time is none of theirs: what it says was written before.
    let table = table((1..=count).map(host).collect());
    FakeDaemon::answering(Answer::Bytes(encode_reply(&Reply::Hosts(table))))
}

/// What the last day of so many hosts with GPUs takes, beside what a daemon has anyway.
fn remember(count: u32, most: f64) -> bool {
    let begin = Timestamp::ZERO;
    let hosts: Vec<_> = (1..=count).map(|number| talkative(busy(&format!("node{number}"), 1.0, 16, 64))).collect();
    // What looking takes for a moment is there already.
    History::new(begin, 24, false).note(begin, hosts.iter().cloned());
    let before = resident_mib("self");
    let mut history = History::new(begin, 24, false);
    for step in 0..=130 {
        history.note(begin.after(STEP * step), hosts.iter().cloned());
    }
    let grown = resident_mib("self") - before;
    let each = grown * 1_024.0 / f64::from(count);
    print(&format!("history of {count} hosts: resident"), grown, "MiB", most)
        & print("for each of them", each, "KiB", 3.0)
}

fn program() -> Command {
    Command::new(std::env::var_os("PEERMON_BINARY").unwrap_or_else(|| env!("CARGO_BIN_EXE_peermon").into()))
}

/// It ends with this value.
struct Running(Child);

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

fn resident_mib(process: &str) -> f64 {
    let status = fs::read_to_string(format!("/proc/{process}/status")).unwrap();
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:")).unwrap();
    line.trim().trim_end_matches(" kB").parse::<f64>().unwrap() / 1_024.0
}

fn serve(count: u32) -> bool {
    let daemon = daemon(count);
    let port = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().port();
    let listen = format!("127.0.0.1:{port}");
    let mut command = program();
    command.args(["serve", "--listen", &listen]).env("PEERMON_SOCKET", daemon.socket()).stderr(Stdio::null());
    let server = Running(command.spawn().unwrap());
    while TcpStream::connect(&listen).is_err() {
        thread::sleep(Duration::from_millis(10));
    }
    // Until the first byte, and how many there are.
    let ask = |path: &str| {
        let mut stream = TcpStream::connect(&listen).unwrap();
        let begin = Instant::now();
        write!(stream, "GET {path} HTTP/1.1\r\nHost: localhost\r\nAccept-Encoding: gzip\r\n\r\n").unwrap();
        let mut bytes = vec![0];
        stream.read_exact(&mut bytes).unwrap();
        let first = begin.elapsed();
        stream.read_to_end(&mut bytes).unwrap();
        (first.as_secs_f64() * 1e3, bytes.len() as f64 / 1e3)
    };
    let mut kept = true;
    for path in ["/", "/api/v1/hosts?all=1"] {
        let looks: Vec<(f64, f64)> = (0..RUNS)
            .map(|_| {
                // The table of a moment ago would be shown again (web::source::TABLE_AGE_MAX).
                thread::sleep(Duration::from_millis(510));
                ask(path)
            })
            .collect();
        let first = median(looks.iter().map(|(first, _)| *first).collect());
        kept &= print(&format!("serve, {count} hosts, {path}: first byte"), first, "ms", 5.0);
        kept &= print(&format!("serve, {count} hosts, {path}: weight"), looks[0].1, "kB", 60.0);
    }
    kept & print(&format!("serve, {count} hosts: resident"), resident_mib(&server.0.id().to_string()), "MiB", 12.0)
}

fn top(count: u32) -> bool {
    let daemon = daemon(count);
    let size = Winsize { ws_row: 50, ws_col: 160, ws_xpixel: 0, ws_ypixel: 0 };
    let terminal = openpty(&size, None).unwrap();
    let end = || -> Stdio { terminal.slave.try_clone().unwrap().into() };
    let mut command = program();
    command.args(["top", "--delay", "60", "--socket"]).arg(daemon.socket()).env("TERM", "xterm-256color");
    let screen = Running(command.stdin(end()).stdout(end()).stderr(end()).spawn().unwrap());
    let (mut keys, mut picture) = (fs::File::from(terminal.master.try_clone().unwrap()), shown(terminal.master));
    picture(Duration::from_secs(30)).expect("a first picture");
    let mut times = Vec::new();
    for key in ["j", "\x1b[6~", "C", "G", "M", "g", "N"].into_iter().cycle().take(RUNS) {
        // What came by itself, since ages grow.
        thread::sleep(Duration::from_millis(120));
        while picture(Duration::ZERO).is_some() {}
        let begin = Instant::now();
        keys.write_all(key.as_bytes()).unwrap();
        let answer = picture(Duration::from_secs(10)).expect("an answer").duration_since(begin);
        times.push(answer.as_secs_f64() * 1e3);
    }
    let kept = print(&format!("top, {count} hosts: a key's answer"), median(times), "ms", 50.0);
    println!("{:<64} {:>8.1} MiB", format!("top, {count} hosts: resident"), resident_mib(&screen.0.id().to_string()));
    kept
}

/// When something came on the screen; `None`: nothing within that time.
fn shown(master: OwnedFd) -> impl FnMut(Duration) -> Option<Instant> {
    let (sender, receiver) = std::sync::mpsc::channel();
    thread::spawn(move || {
        let (mut master, mut bytes) = (fs::File::from(master), [0; 65_536]);
        while master.read(&mut bytes).is_ok_and(|length| length > 0) && sender.send(Instant::now()).is_ok() {}
    });
    move |patience| receiver.recv_timeout(patience).ok()
}

fn median(mut figures: Vec<f64>) -> f64 {
    figures.sort_by(f64::total_cmp);
    figures[figures.len() / 2]
}

fn print(what: &str, figure: f64, unit: &str, most: f64) -> bool {
    println!("{what:<64} {figure:>8.2} {unit:<4} {most} {unit}: {}", if figure <= most { "kept" } else { "NOT kept" });
    figure <= most
}
