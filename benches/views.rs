//! Measures the history, `peermon serve`, the dashboard in Chromium and `peermon top` with many hosts.
//!
//!     cargo bench --bench views                            every part
//!     cargo bench --bench views -- --rows dashboard,top    selected parts: history, month, serve, dashboard, top
//!
//! A stand-in daemon supplies the hosts. `PEERMON_BINARY` selects the executable. Exits 1 if a limit is exceeded;
//! the figures of `serve` and `top` have no verdict.
#![allow(clippy::disallowed_methods, clippy::disallowed_macros, clippy::unwrap_used, reason = "a benchmark")]
#![allow(dead_code, reason = "the modules are shared with the tests")]

#[path = "../tests/world/dashboard/driver.rs"]
mod driver;
#[path = "../tests/world/dashboard/example.rs"]
mod example;
#[path = "shared/selection.rs"]
mod selection;
#[path = "../tests/support/mod.rs"]
mod support;

use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::os::fd::OwnedFd;
use std::process::{Command, ExitCode, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use nix::pty::{Winsize, openpty};
use peermon::history::{History, STEP_DURATION};
use peermon::model::{HostState, HostView, Timestamp};
use peermon::wire::client::{Reply, encode_reply};

use driver::Browser;
use fake_daemon::{Behavior, FakeDaemon, table};
use rows::{host_with_load, with_all_facts};
use support::ports::free_port;
use support::process::Process;
use support::wait::DEADLINE;
use support::{command, fake_daemon, rows, skip};

const RUNS: usize = 30;

/// A name, and a measurement that returns whether its limits were met.
type Part = (&'static str, fn() -> bool);

const PARTS: [Part; 5] = [
    ("history", || history_memory(100, 0.6) & history_memory(500, 2.6)),
    ("month", || month_memory(100)),
    ("serve", || serve(500)),
    ("dashboard", || dashboard(2_000)),
    ("top", || top(16_384)),
];

fn main() -> ExitCode {
    let selected = selection::selected_parts(PARTS.iter().map(|(name, _)| *name));
    let mut limits_met = true;
    for (_, part) in PARTS.iter().filter(|(name, _)| selected.as_ref().is_none_or(|names| names.contains(name))) {
        limits_met &= part();
    }
    if limits_met { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn fake_daemon(count: u32) -> FakeDaemon {
    let host =
        |number: u32| with_all_facts(host_with_load(&format!("node{number}"), f64::from(number % 97) / 10.0, 16, 64));
    // The reply is encoded in advance, so that the stand-in adds no time.
    let table = table((1..=count).map(host).collect());
    FakeDaemon::with_behavior(Behavior::Bytes(encode_reply(&Reply::Hosts(table))))
}

/// Measures the memory that a day of history adds for `count` hosts with GPUs.
fn history_memory(count: u32, limit: f64) -> bool {
    let start_time = Timestamp::ZERO;
    let hosts: Vec<_> =
        (1..=count).map(|number| with_all_facts(host_with_load(&format!("node{number}"), 1.0, 16, 64))).collect();
    // Exclude temporary allocations from the measurement.
    History::new(start_time, 24, false).record_host_samples(start_time, hosts.iter().cloned());
    let before = resident_mib("self");
    let mut history = History::new(start_time, 24, false);
    for step in 0..=130 {
        history.record_host_samples(start_time.after(STEP_DURATION * step), hosts.iter().cloned());
    }
    let growth = resident_mib("self") - before;
    let kib_per_host = growth * 1_024.0 / f64::from(count);
    print_result(&format!("history of {count} hosts: resident"), growth, "MiB", limit)
        & print_result("  per host", kib_per_host, "KiB", 5.0)
}

/// Measures what the rest of a month adds to the day, for `count` hosts with all metrics that reboot every night.
fn month_memory(count: u32) -> bool {
    const SAMPLE_INTERVAL: Duration = Duration::from_secs(300);
    const SAMPLES_PER_DAY: u32 = 288;
    let hosts: Vec<_> =
        (1..=count).map(|number| with_all_facts(host_with_load(&format!("node{number}"), 1.0, 16, 64))).collect();
    let mut history = History::new(Timestamp::ZERO, 720, true);
    history.set_sample_interval(SAMPLE_INTERVAL);
    let mut before = 0.0;
    for sample in 0..31 * SAMPLES_PER_DAY {
        if sample == SAMPLES_PER_DAY {
            before = status_mib("self", "RssAnon:");
        }
        let state = if sample % SAMPLES_PER_DAY == 40 { HostState::Left } else { HostState::Fresh };
        let samples = hosts.iter().map(|host| HostView { state, ..host.clone() });
        history.record_host_samples(Timestamp::ZERO.after(SAMPLE_INTERVAL * sample), samples);
    }

    let resident_kib = (status_mib("self", "RssAnon:") - before) * 1_024.0 / f64::from(count);
    let allocated_kib = history.archive_bytes() as f64 / 1_024.0 / f64::from(count);
    print_result(&format!("month of {count} hosts: resident per host"), resident_kib, "KiB", 12.0)
        & print_result("  allocated per host", allocated_kib, "KiB", 12.0)
}

fn peermon_command() -> Command {
    Command::new(std::env::var_os("PEERMON_BINARY").unwrap_or_else(|| env!("CARGO_BIN_EXE_peermon").into()))
}

fn resident_mib(process: &str) -> f64 {
    status_mib(process, "VmRSS:")
}

fn status_mib(process: &str, key: &str) -> f64 {
    let status = fs::read_to_string(format!("/proc/{process}/status")).unwrap();
    let line = status.lines().find_map(|line| line.strip_prefix(key)).unwrap();
    line.trim().trim_end_matches(" kB").parse::<f64>().unwrap() / 1_024.0
}

/// Starts `peermon serve` and returns it with its port.
fn start_server(daemon: &FakeDaemon) -> (Process, u16) {
    let (port, start_time) = (free_port(), Instant::now());
    let mut command = peermon_command();
    command.args(["serve", "--listen", &format!("127.0.0.1:{port}")]).env("PEERMON_SOCKET", daemon.socket());
    let server = Process(command.stderr(Stdio::null()).spawn().unwrap());
    while TcpStream::connect(("127.0.0.1", port)).is_err() {
        assert!(start_time.elapsed() < DEADLINE, "peermon serve did not start");
        thread::sleep(Duration::from_millis(10));
    }
    (server, port)
}

fn dashboard(count: u32) -> bool {
    if Command::new("chromedriver").arg("--version").output().is_err() {
        println!("skipped: the dashboard requires the packages chromium and chromium-driver");
        return true;
    }
    let daemon = example::lab(count);
    let ((_server, port), browser) = (start_server(&daemon), Browser::launch());
    // Resolves after the first frame that contains hosts, with the time since navigation.
    let wait_for_paint_script = "new Promise(done => { const check = () => document.querySelector('td.name, a.tile') \
                   ? setTimeout(() => done(performance.now())) : requestAnimationFrame(check); \
                   requestAnimationFrame(check); })";
    let mut limits_met = true;
    for view in ["grid", "hosts"] {
        let times = (0..5).map(|run| {
            browser.visit(port, &format!("?run={run}#/{view}"));
            browser.evaluate(wait_for_paint_script).as_f64().unwrap()
        });
        limits_met &= print_result(
            &format!("dashboard, {count} hosts, {view} view: load time"),
            median_time(times.collect()),
            "ms",
            1_000.0,
        );
    }
    limits_met
}

fn serve(count: u32) -> bool {
    let daemon = fake_daemon(count);
    let (server, port) = start_server(&daemon);
    // Returns the milliseconds to the first byte and the size of the reply in kB.
    let fetch = |path: &str| {
        let mut stream = TcpStream::connect(("127.0.0.1", port)).unwrap();
        let start_time = Instant::now();
        let request =
            format!("GET {path} HTTP/1.1\r\nHost: localhost\r\nAccept-Encoding: gzip\r\nConnection: close\r\n\r\n");
        stream.write_all(request.as_bytes()).unwrap();
        let mut bytes = vec![0];
        stream.read_exact(&mut bytes).unwrap();
        let first_byte = start_time.elapsed();
        stream.read_to_end(&mut bytes).unwrap();
        assert!(bytes.starts_with(b"HTTP/1.1 200 "), "{path}: {}", String::from_utf8_lossy(&bytes));
        (first_byte.as_secs_f64() * 1e3, bytes.len() as f64 / 1e3)
    };
    for path in ["/data/overview", "/api/v1/hosts?all=1"] {
        let samples: Vec<(f64, f64)> = (0..RUNS)
            .map(|_| {
                // Wait for the cached table to expire (web::source::HOST_TABLE_CACHE_TTL).
                thread::sleep(Duration::from_millis(510));
                fetch(path)
            })
            .collect();
        let first_byte = median_time(samples.iter().map(|(first_byte, _)| *first_byte).collect());
        print_figure(&format!("serve, {count} hosts, {path}: first byte"), first_byte, "ms");
        print_figure(&format!("serve, {count} hosts, {path}: compressed size"), samples[0].1, "kB");
    }
    print_figure(&format!("serve, {count} hosts: resident"), resident_mib(&server.0.id().to_string()), "MiB");
    true
}

fn top(count: u32) -> bool {
    let daemon = fake_daemon(count);
    let size = Winsize { ws_row: 50, ws_col: 160, ws_xpixel: 0, ws_ypixel: 0 };
    let terminal = openpty(&size, None).unwrap();
    let slave_stdio = || -> Stdio { terminal.slave.try_clone().unwrap().into() };
    let mut command = peermon_command();
    command.args(["top", "--delay", "60", "--socket"]).arg(daemon.socket()).env("TERM", "xterm-256color");
    let top_process =
        Process(command.stdin(slave_stdio()).stdout(slave_stdio()).stderr(slave_stdio()).spawn().unwrap());
    let (mut keys, mut wait_for_output) =
        (fs::File::from(terminal.master.try_clone().unwrap()), output_waiter(terminal.master));
    wait_for_output(Duration::from_secs(30)).expect("top draws a first frame");
    let mut times = Vec::new();
    for key in ["j", "\x1b[6~", "C", "G", "M", "g", "N"].into_iter().cycle().take(RUNS) {
        // Discard redraws that only update the ages.
        thread::sleep(Duration::from_millis(120));
        while wait_for_output(Duration::ZERO).is_some() {}
        let start_time = Instant::now();
        keys.write_all(key.as_bytes()).unwrap();
        let latency =
            wait_for_output(Duration::from_secs(10)).expect("top redraws after a key").duration_since(start_time);
        times.push(latency.as_secs_f64() * 1e3);
    }
    print_figure(&format!("top, {count} hosts: response to a key"), median_time(times), "ms");
    print_figure(&format!("top, {count} hosts: resident"), resident_mib(&top_process.0.id().to_string()), "MiB");
    true
}

/// Returns a function that waits for terminal output and gives its time, or `None` after a timeout.
fn output_waiter(master: OwnedFd) -> impl FnMut(Duration) -> Option<Instant> {
    let (sender, receiver) = std::sync::mpsc::channel();
    thread::spawn(move || {
        let (mut master, mut bytes) = (fs::File::from(master), [0; 65_536]);
        while master.read(&mut bytes).is_ok_and(|length| length > 0) && sender.send(Instant::now()).is_ok() {}
    });
    move |timeout| receiver.recv_timeout(timeout).ok()
}

fn median_time(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    values[values.len() / 2]
}

fn print_result(label: &str, value: f64, unit: &str, limit: f64) -> bool {
    println!(
        "{label:<64} {value:>8.2} {unit:<4} limit {limit} {unit}: {}",
        if value <= limit { "met" } else { "MISSED" }
    );
    value <= limit
}

fn print_figure(label: &str, value: f64, unit: &str) {
    println!("{label:<64} {value:>8.2} {unit}");
}
