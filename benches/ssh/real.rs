//! Starts fifty smarterSSH processes within two seconds against the real daemons of `peermon demo`.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use peermon::client::{Client, DaemonLocation, DaemonSelector, HostTable};
use peermon::config::Environment;
use peermon::scheduler::placement::{Policy, SelectionCriteria, rank};

use super::synthetic_hosts::binary;

const HOSTS: usize = 16;
const USERS: u32 = 50;

/// The time between process starts.
const START_INTERVAL: Duration = Duration::from_millis(35);

struct Demo {
    child: Child,
    socket: PathBuf,
}

impl Demo {
    /// Starts a collector and sixteen hosts, of which the demo drains one.
    fn start() -> Self {
        let mut child =
            Command::new(binary()).args(["demo", &(HOSTS + 1).to_string()]).stdout(Stdio::piped()).spawn().unwrap();
        let mut socket = PathBuf::new();
        // The pipe stays open, because the demo exits when it cannot print.
        for line in BufReader::new(child.stdout.as_mut().unwrap()).lines().map(Result::unwrap) {
            if let Some((_, path)) = line.split_once("export PEERMON_SOCKET=") {
                socket = path.trim_matches('\'').into();
            }
            if line.starts_with("Ctrl-C") {
                break;
            }
        }
        Self { child, socket }
    }

    fn table(&self) -> HostTable {
        let daemon = DaemonSelector::At(DaemonLocation::Socket(self.socket.clone()));
        Client::connect(&daemon, &Environment::default()).unwrap().hosts().unwrap()
    }
}

impl Drop for Demo {
    fn drop(&mut self) {
        // Send SIGINT so that the demo stops its daemons and removes its directories.
        let pid = nix::unistd::Pid::from_raw(self.child.id().try_into().unwrap());
        let _ = nix::sys::signal::kill(pid, nix::sys::signal::Signal::SIGINT);
        let _ = self.child.wait();
    }
}

/// The number of users on the busiest host with a central scheduler.
fn optimal_peak_users(table: &HostTable) -> u32 {
    let mut hosts = table.hosts.clone();
    for _ in 0..USERS {
        let best = rank(&hosts, &SelectionCriteria::unfiltered(Policy::Balanced { tie_tolerance: 0.0 }), 1).eligible[0]
            .host
            .id;
        hosts.iter_mut().find(|host| host.id == best).unwrap().pending_hundredths += 100;
    }
    hosts.iter().map(|host| host.pending_hundredths / 100).max().unwrap()
}

pub fn measure_login_spread() -> bool {
    let demo = Demo::start();
    let start = Instant::now();
    while demo.table().hosts.iter().filter(|host| !host.collector && host.cores.is_some()).count() < HOSTS {
        assert!(start.elapsed() < Duration::from_secs(30), "the demo did not converge");
        std::thread::sleep(Duration::from_millis(50));
    }
    let optimum = optimal_peak_users(&demo.table());
    let start = Instant::now();
    let children: Vec<Child> = (0..USERS)
        .map(|user| {
            std::thread::sleep((start + START_INTERVAL * user).saturating_duration_since(Instant::now()));
            let mut command = Command::new(binary());
            command.args(["ssh", "--no-probe", "--", "x"]).env("PEERMON_SOCKET", &demo.socket);
            command.env("PEERMON_SSH", "/bin/echo").stdout(Stdio::piped()).spawn().unwrap()
        })
        .collect();
    let mut users_per_host: BTreeMap<String, u32> = BTreeMap::new();
    for child in children {
        let output = String::from_utf8(child.wait_with_output().unwrap().stdout).unwrap();
        let host = output.rsplit(' ').nth(1).unwrap().to_owned();
        *users_per_host.entry(host).or_default() += 1;
    }
    let (elapsed, max_users) = (start.elapsed().as_secs_f64(), users_per_host.values().max().unwrap());
    let spread: Vec<String> = users_per_host.iter().map(|(host, count)| format!("{host} {count}")).collect();
    println!("fifty smarterSSH in {elapsed:.1} s, sixteen real daemons with changing loads:");
    println!(
        "  users on the busiest host: {max_users}; with a central scheduler: {optimum}\n  {}\n",
        spread.join(", ")
    );
    true
}
