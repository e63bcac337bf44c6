//! Stored state, custom facts and CPU topology, with a real daemon on loopback.

use std::fs::{self, File, Permissions};
use std::net::UdpSocket;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::process::{Child, Command};
use std::thread;
use std::time::{Duration, Instant};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::command::{Outcome, binary};
use crate::support::trusted;

/// A host with two cores of two threads each, booted 100 seconds ago.
struct Host {
    home: TempDir,
    /// Separate from `home`, whose path may be too long for a socket.
    runtime: TempDir,
    daemon: Option<Child>,
}

impl Host {
    fn new() -> Self {
        Self::with_home(tempfile::tempdir().unwrap())
    }

    fn with_home(home: TempDir) -> Self {
        let host = Self { home, runtime: tempfile::tempdir().unwrap(), daemon: None };
        host.write("proc/loadavg", "0.00 0.00 0.00 1/100 7\n");
        host.write("proc/uptime", "100.00 100.00\n");
        host.write("proc/meminfo", "MemTotal: 8388608 kB\nMemAvailable: 4194304 kB\n");
        host.write("proc/cpuinfo", &"processor : 0\n".repeat(4));
        for (cpu, siblings) in ["0,2", "1,3", "0,2", "1,3"].into_iter().enumerate() {
            host.write(&format!("proc/sysfs/devices/system/cpu/cpu{cpu}/topology/thread_siblings_list"), siblings);
        }
        host
    }

    fn write(&self, name: &str, text: &str) {
        let path = self.home.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(&path, text).unwrap();
        for path in path.ancestors().take_while(|path| path.starts_with(self.home.path())) {
            fs::set_permissions(path, Permissions::from_mode(0o700)).unwrap();
        }
    }

    /// The path of a state file.
    fn state_file(&self, extension: &str) -> PathBuf {
        let dir = match peermon::config::Environment::of_process().host_state_folder {
            Some(state_dir) => self.home.path().join(".local/state/peermon").join(state_dir.file_name().unwrap()),
            None => self.runtime.path().join("peermon"),
        };
        let path = dir.join(format!("9.{extension}"));
        peermon::os::fs::atomic_file::create_parent_dirs(&path).unwrap();
        path
    }

    fn command(&self, args: &str) -> Command {
        let mut command = Command::new(binary());
        command.args(args.split(' ')).env_clear().current_dir(&self.home);
        command.env("HOME", self.home.path()).env("XDG_RUNTIME_DIR", self.runtime.path());
        command
    }

    fn run(&self, args: &str) -> Outcome {
        self.command(args).arg("--socket").arg(self.runtime.path().join("peermon/9.sock")).output().unwrap().into()
    }

    fn restart(&mut self) {
        self.stop();
        let port = loop {
            let port = UdpSocket::bind("127.0.0.1:0").unwrap().local_addr().unwrap().port();
            if port < 65_534 && UdpSocket::bind(("127.0.0.1", port + 1)).is_ok() {
                break port;
            }
        };
        let args = format!("daemon -u --no-tcp -n 1 --advertise 127.0.0.1 -l 9 --name n1 --proc-root proc -p {port}");
        let log = File::create(self.home.path().join("log")).unwrap();
        self.daemon = Some(self.command(&args).stderr(log).spawn().unwrap());
        self.wait_for("cores", json!(4));
    }

    fn signal(&self, signal: Signal) {
        if let Some(daemon) = &self.daemon {
            kill(Pid::from_raw(daemon.id().try_into().unwrap()), signal).unwrap();
        }
    }

    fn stop(&mut self) {
        self.signal(Signal::SIGTERM);
        if let Some(mut daemon) = self.daemon.take() {
            daemon.wait().unwrap();
        }
    }

    fn json(&self, args: &str) -> Value {
        serde_json::from_str(&self.run(args).stdout).unwrap_or_default()
    }

    fn local_row(&self) -> Value {
        self.json("query --all --json")["nodes"][0].clone()
    }

    fn log(&self) -> String {
        fs::read_to_string(self.home.path().join("log")).unwrap()
    }

    #[track_caller]
    fn wait_until(&self, is_done: impl Fn() -> bool) {
        let start = Instant::now();
        while !is_done() {
            assert!(start.elapsed() < Duration::from_secs(40), "{}\n{}", self.local_row(), self.log());
            thread::sleep(Duration::from_millis(100));
        }
    }

    #[track_caller]
    fn wait_for(&self, field: &str, value: Value) {
        self.wait_until(|| self.local_row()[field] == value);
    }

    #[track_caller]
    fn wait_for_log(&self, text: &str) {
        self.wait_until(|| self.log().contains(text));
    }
}

impl Drop for Host {
    fn drop(&mut self) {
        self.stop();
    }
}

#[test]
fn damaged_drain_file_keeps_host_drained() {
    let (mut host, truncated) = (Host::new(), r#"{"by":"root","reason":"new disk","since":1,"until":"#);
    fs::write(host.state_file("drained"), truncated).unwrap();
    for _ in 0..2 {
        host.restart();
        assert_eq!(host.local_row()["drained"], true);
        host.wait_for_log("stays drained");
    }
    assert_eq!(host.run("undrain").code, Some(0));
    host.wait_for("drained", json!(false));
    assert_eq!(fs::read_to_string(host.state_file("drained.unreadable.1")).unwrap(), truncated);
}

#[test]
fn drain_keeps_its_age_expiry_and_text() {
    let (mut host, now) = (Host::new(), peermon::os::clock::wall_seconds());
    let saved = json!({ "by": "ada", "reason": "disk", "since": now - 5_000, "until": now + 900 });
    fs::write(host.state_file("drained"), saved.to_string()).unwrap();
    host.restart();
    let local_row = host.local_row();
    assert!((5_000..5_100).contains(&local_row["drained_seconds"].as_u64().unwrap()), "{local_row}");
    assert_eq!(local_row["drained_until"], now + 900);
    host.wait_until(|| host.json("history n1 --json")["hosts"][0]["state"] == "drained");
    assert_eq!(host.run("drain --reason Lüfter故障").code, Some(0));
    host.wait_for("drain_reason", json!("Lüfter故障"));
    for args in ["query --all --output csv", "drain --list", "events"] {
        host.wait_until(|| host.run(args).stdout.contains("Lüfter故障"));
    }
}

#[test]
fn stop_ends_only_the_selected_private_daemon() {
    let mut host = Host::new();
    host.restart();
    let stop = |host: &Host, args: &str| Outcome::from(host.command(args).output().unwrap());
    assert_eq!(stop(&host, "daemon --stop -l 9").code, Some(2), "--user is required");
    let other = stop(&host, "daemon --user --stop -l 8");
    assert!(other.code == Some(0) && other.stderr.contains("no private daemon with client port 8"), "{other:?}");
    assert_eq!(host.run("query --health").code, Some(0));
    host.signal(Signal::SIGSTOP);
    let stopped = stop(&host, "daemon --user --stop -l 9");
    assert!(stopped.code == Some(0) && stopped.stderr.contains("stopped"), "{stopped:?}");
    assert!(host.daemon.take().unwrap().wait().unwrap().success());
    assert!(stop(&host, "daemon --user --stop -l 9").stderr.contains("no private daemon"));
}

#[test]
fn damaged_history_is_set_aside() {
    let mut host = Host::new();
    fs::write(host.state_file("history.unreadable.1"), "earlier").unwrap();
    fs::write(host.state_file("history"), "cut").unwrap();
    host.restart();
    host.wait_for_log("damaged");
    host.stop();
    let preserved =
        [1, 2].map(|number| fs::read_to_string(host.state_file(&format!("history.unreadable.{number}"))).unwrap());
    assert_eq!(preserved, ["earlier", "cut"]);
}

#[test]
fn failed_history_save_is_logged() {
    let mut host = Host::new();
    host.restart();
    fs::create_dir(host.state_file("history")).unwrap();
    host.stop();
    host.wait_for_log("cannot save history");
}

#[test]
fn history_survives_clock_set_back() {
    let (mut host, start) = (Host::new(), peermon::model::Timestamp::ZERO);
    let mut history = peermon::cluster::history::History::new(start, 12, false);
    history.record(start, [crate::rows::host_with_load("old", 1.0, 4, 8)].into_iter());
    let file = ciborium::Value::Map(vec![
        ("wall_seconds".into(), (peermon::os::clock::wall_seconds() + 300).into()),
        ("past".into(), history.save().into()),
    ]);
    ciborium::into_writer(&file, File::create(host.state_file("history")).unwrap()).unwrap();
    host.restart();
    assert_eq!(host.json("history old --json")["hosts"][0]["name"], "old");
    host.wait_for_log("behind");
}

#[test]
fn reload_names_settings_that_need_a_restart() {
    let mut host = Host::new();
    host.restart();
    host.write(".config/peermon/peermon.toml", "[host]\ncollector = true\ncores = 1\n");
    host.signal(Signal::SIGHUP);
    host.wait_for_log("[host] collector");
    host.wait_for("physical_cores", json!(1));
}

#[test]
fn custom_facts_keep_valid_lines_verbatim() {
    let Some(mut host) = trusted::trusted_tempdir().map(Host::with_home) else { return };
    let script = "#!/bin/sh\nprintf '%s\\n' os=22.04 MATLAB=3 cuda=12.10 room=3d 'desk=\"B12\"' id=123456789012\n";
    host.write(".config/peermon/facts.d/site", script);
    host.restart();
    host.wait_for(
        "facts_text",
        json!({ "os": "22.04", "cuda": "12.10", "room": "3d", "desk": "B12", "id": "123456789012" }),
    );
    assert_eq!(
        host.local_row()["facts"],
        json!({ "os": 22.04, "cuda": 12.1, "room": 259_200.0, "desk": "B12", "id": 123_456_789_012.0 })
    );
    assert_eq!(host.run("query --where fact.os<=22.04").code, Some(0));
    host.wait_for_log("facts.d/site: line 2");
    assert!(host.run("doctor").stdout.contains("site: line 2"));
}

#[test]
fn long_fact_output_is_truncated_at_line_boundary() {
    let Some(mut host) = trusted::trusted_tempdir().map(Host::with_home) else { return };
    host.write(
        ".config/peermon/facts.d/long",
        "#!/bin/sh\n#Every : soon\nprintf 'a=1\\n#%04080d\\nseats=123456\\n' 0\n",
    );
    host.restart();
    host.wait_for("facts", json!({ "a": 1.0 }));
    host.wait_for_log("long: output beyond 4096 bytes");
    host.wait_for_log("long: invalid '# every:' line");
}

#[test]
fn ninth_custom_fact_is_dropped_and_logged() {
    let Some(mut host) = trusted::trusted_tempdir().map(Host::with_home) else { return };
    host.write(".config/peermon/facts.d/many", "#!/bin/sh\nprintf 'k%s=1\\n' 1 2 3 4 5 6 7 8 9\n");
    host.restart();
    host.wait_for_log("many: 'k9' is dropped");
    host.wait_until(|| host.local_row()["facts"]["k8"] == 1.0);
}

#[test]
fn slots_count_cores_or_warn_about_threads() {
    let mut host = Host::new();
    host.restart();
    for (options, slots, warns) in [
        ("-s cores", "slots=2", false),
        ("-s cores -x -n 1", "slots=2", false),
        ("-q", "slots=4", true),
        ("-q --format mpich", ":4", false),
    ] {
        let outcome = host.run(&format!("mpigen -I {options} -"));
        assert!(outcome.stdout.trim_end().ends_with(slots), "{outcome:?}");
        assert_eq!(outcome.stderr.contains("hardware threads"), warns, "{outcome:?}");
    }
}

#[test]
fn inventory_has_empty_groups_and_no_reserved_keys() {
    let mut host = Host::new();
    host.write(".config/peermon/peermon.toml", "[host]\nlabels = ['__ansible_unsafe=x', 'rack=3']\n");
    host.restart();
    let inventory = host.json("inventory");
    assert_eq!(inventory["drained"]["hosts"], json!([]));
    assert_eq!(inventory["_meta"]["hostvars"]["n1"]["peermon_labels"], json!({ "rack": { "__ansible_unsafe": "3" } }));
    assert!(host.run("inventory").stderr.contains("__ansible"));
}

#[test]
fn explain_mentions_blocked_tasks() {
    let mut host = Host::new();
    for (running, is_blocked) in [(1, true), (10, false)] {
        host.write("proc/loadavg", &format!("9.10 9.00 9.00 {running}/100 7\n"));
        host.restart();
        let outcome = host.run("query --explain");
        assert_eq!((outcome.stdout + &outcome.stderr).contains("blocked tasks"), is_blocked);
    }
}
