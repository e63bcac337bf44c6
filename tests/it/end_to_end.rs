//! Three real daemons on loopback, used through `query`, `ssh -i` and `mpigen`. Needs neither root nor packages.

use std::net::UdpSocket;
use std::process::Child;
use std::time::{Duration, Instant};
use std::{fs, thread};

use crate::command::Sandbox;

/// Generous, because the machine may be busy.
const DEADLINE: Duration = Duration::from_secs(60);

struct Host {
    sandbox: Sandbox,
    daemon: Child,
}

impl Host {
    /// Starts `nodeNUMBER` with four cores and a fixed load. node1 is its only seed.
    fn start(number: u8, port: u16, load: u8) -> Self {
        let sandbox = Sandbox::new().with_settings(&format!("[client]\nport = {port}\ntcp = false\n"));
        sandbox.write_valid_ips("127.0.0.0/8\n");
        for directory in ["run", "proc"] {
            fs::create_dir(sandbox.home.path().join(directory)).unwrap();
        }
        for (name, text) in [
            (".config/peermon/machines.txt", format!("127.72.0.1:{port}\n")),
            ("proc/loadavg", format!("{load}.00 {load}.00 {load}.00 1/100 1\n")),
            ("proc/cpuinfo", (0..4).map(|core| format!("processor\t: {core}\n\n")).collect()),
            ("proc/meminfo", "MemTotal: 8388608 kB\nMemFree: 4194304 kB\nMemAvailable: 4194304 kB\n".to_owned()),
            ("proc/uptime", "1000.00 1000.00\n".to_owned()),
        ] {
            fs::write(sandbox.home.path().join(name), text).unwrap();
        }
        let arguments =
            format!("daemon --user -n 1 -p {port} --advertise 127.72.0.{number} --name node{number} --proc-root");
        let log = fs::File::create(sandbox.home.path().join("log")).unwrap();
        let daemon = sandbox.peermon(&arguments).arg(sandbox.home.path().join("proc")).stderr(log).spawn().unwrap();
        Self { sandbox, daemon }
    }

    #[track_caller]
    fn wait_for(&self, arguments: &str, expected: &str) {
        let start = Instant::now();
        loop {
            let outcome = self.sandbox.run(arguments);
            if outcome.code == Some(0) && outcome.stdout == expected {
                return;
            }
            let log = fs::read_to_string(self.sandbox.home.path().join("log")).unwrap();
            assert!(start.elapsed() < DEADLINE, "{arguments}: expected {expected:?}, found {outcome:?}\n{log}");
            thread::sleep(Duration::from_millis(200));
        }
    }
}

impl Drop for Host {
    fn drop(&mut self) {
        let _ = self.daemon.kill();
        let _ = self.daemon.wait();
    }
}

/// A daemon binds its port and the next one.
fn free_port_pair() -> u16 {
    loop {
        let port = UdpSocket::bind("127.72.0.1:0").unwrap().local_addr().unwrap().port();
        if port < 65_534 && UdpSocket::bind(("127.72.0.1", port + 1)).is_ok() {
            return port;
        }
    }
}

#[test]
fn tools_rank_hosts_and_drop_crashed_host() {
    let port = free_port_pair();
    let [_seed, idle, busy] = [(1, 20), (2, 0), (3, 60)].map(|(number, load)| Host::start(number, port, load));
    busy.wait_for("query -c", "node2\nnode1\nnode3\n");
    busy.wait_for("ssh -i -c -n 2", "node2\nnode1\n");
    busy.wait_for("mpigen -c -I -n 2 -s 1 -", "127.72.0.2 slots=1\n127.72.0.1 slots=1\n");
    drop(idle);
    busy.wait_for("query -c", "node1\nnode3\n");
}
