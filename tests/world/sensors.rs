//! A private daemon and its sensor processes, on a machine with a stub of the NVIDIA driver.

use std::fs;
use std::net::UdpSocket;
use std::os::unix::fs::DirBuilderExt;
use std::process::{Child, Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::Value;
use tempfile::TempDir;

use crate::command::binary;
use crate::support::nvml;

/// A fake machine and its daemon.
struct Workstation {
    dir: TempDir,
    daemon: Child,
}

impl Workstation {
    fn start() -> Option<Self> {
        Self::with_settings("", "gpu NVIDIA_A100 40960 0 0 0 0\n")
    }

    fn with_settings(settings: &str, gpus: &str) -> Option<Self> {
        let dir = crate::support::trusted::trusted_tempdir()?;
        let path_of = |name: &str| dir.path().join(name);
        for subdir in ["proc/1", "proc/driver/nvidia", "config/peermon/facts.d", "run"] {
            fs::DirBuilder::new().recursive(true).mode(0o755).create(path_of(subdir)).unwrap();
        }
        fs::write(path_of("proc/driver/nvidia/version"), "NVRM").unwrap();
        fs::write(path_of("nvml"), gpus).unwrap();
        fs::write(path_of("config/peermon/peermon.toml"), settings).unwrap();
        let fact_script = path_of("config/peermon/facts.d/licences");
        fs::write(&fact_script, "#!/bin/sh\necho licences=12\n").unwrap();
        fs::set_permissions(&fact_script, std::os::unix::fs::PermissionsExt::from_mode(0o755)).unwrap();
        let daemon = Self::spawn(&dir);
        Some(Self { dir, daemon })
    }

    fn spawn(dir: &TempDir) -> Child {
        let path_of = |name: &str| dir.path().join(name);
        Command::new(binary())
            .args(["daemon", "--user", "--no-tcp", "--advertise", "127.0.0.1", "--interval", "1", "--client-port", "7"])
            .args(["--port", &free_port().to_string(), "--proc-root"])
            .arg(path_of("proc"))
            .env_clear()
            .env("PATH", "/usr/bin:/bin")
            .env("XDG_CONFIG_HOME", path_of("config"))
            .env("XDG_RUNTIME_DIR", path_of("run"))
            .env("LD_LIBRARY_PATH", nvml::library_dir())
            .env("NVML_STUB", path_of("nvml"))
            .env("XDG_STATE_HOME", path_of("state"))
            .stdin(Stdio::null())
            .spawn()
            .unwrap()
    }

    /// Runs `peermon` with `args` against the daemon and returns whether it succeeded.
    fn run(&self, args: &[&str]) -> bool {
        let socket = self.dir.path().join("run/peermon/7.sock");
        Command::new(binary()).args(args).arg("--socket").arg(socket).status().unwrap().success()
    }

    /// Returns the daemon's row for the local host.
    fn local_row(&self) -> Option<Value> {
        let socket = self.dir.path().join("run/peermon/7.sock");
        let output =
            Command::new(binary()).args(["query", "--all", "--json", "--socket"]).arg(socket).output().unwrap();
        let table: Value = serde_json::from_slice(&output.stdout).ok()?;
        Some(table["nodes"][0].clone())
    }

    #[track_caller]
    fn wait_until(&self, description: &str, timeout: Duration, condition: impl Fn(&Value) -> bool) {
        let start = Instant::now();
        while !self.local_row().is_some_and(|row| condition(&row)) {
            assert!(start.elapsed() < timeout, "{description}: {:?}", self.local_row());
            thread::sleep(Duration::from_millis(100));
        }
    }

    /// Counts the processes that have the machine's directory on their command line.
    fn process_count(&self) -> usize {
        let name = self.dir.path().to_str().unwrap();
        let cmdline_paths = fs::read_dir("/proc").unwrap().flatten().map(|entry| entry.path().join("cmdline"));
        cmdline_paths
            .filter(|cmdline_path| {
                fs::read(cmdline_path).is_ok_and(|text| String::from_utf8_lossy(&text).contains(name))
            })
            .count()
    }
}

/// Stops the daemon even if the test fails.
impl Drop for Workstation {
    fn drop(&mut self) {
        if let Ok(None) = self.daemon.try_wait() {
            let _ = kill(Pid::from_raw(i32::try_from(self.daemon.id()).unwrap()), Signal::SIGTERM);
            let _ = self.daemon.wait();
        }
    }
}

fn free_port() -> u16 {
    loop {
        let port = UdpSocket::bind("127.0.0.1:0").unwrap().local_addr().unwrap().port();
        if port < 65_534 && UdpSocket::bind(("127.0.0.1", port + 1)).is_ok() {
            return port;
        }
    }
}

#[test]
fn hung_driver_is_reported_and_blocks_nothing() {
    let Some(mut machine) = Workstation::start() else { return };
    machine.wait_until("all facts are reported", Duration::from_secs(20), |row| {
        row["gpus_free"] == 1 && row["gpu_model"] == "A100" && row["facts"]["licences"] == 12.0
    });
    fs::write(machine.dir.path().join("nvml"), "hang\n").unwrap();
    machine.wait_until("the stuck driver is reported", Duration::from_secs(60), |row| row["gpu_trouble"] == "stuck");
    let row = machine.local_row().unwrap();
    assert_eq!((&row["gpus"], &row["gpus_free"], &row["facts"]["licences"]), (&1.into(), &Value::Null, &12.0.into()));
    assert!(row["age_seconds"].as_f64().unwrap() < 5.0, "gossip must continue: {row}");
    let pid = Pid::from_raw(i32::try_from(machine.daemon.id()).unwrap());
    let start = Instant::now();
    kill(pid, Signal::SIGTERM).unwrap();
    assert!(machine.daemon.wait().unwrap().success() && start.elapsed() < Duration::from_secs(3));
    while machine.process_count() > 0 {
        assert!(start.elapsed() < Duration::from_secs(10), "{} processes remain", machine.process_count());
        thread::sleep(Duration::from_millis(50));
    }
}

#[test]
fn drain_survives_restart_until_undrain_or_expiry() {
    let Some(mut machine) = Workstation::start() else { return };
    let has_drain_reason =
        |row: &Value, reason: &str| row["drained"] == !reason.is_empty() && row["drain_reason"] == reason;
    let timeout = Duration::from_secs(20);
    machine.wait_until("the daemon runs", timeout, |row| has_drain_reason(row, ""));
    assert!(machine.run(&["drain", "new disk", "--until", "2h"]));
    machine.wait_until("the host is drained", timeout, |row| has_drain_reason(row, "new disk"));
    machine.daemon.kill().unwrap();
    machine.daemon.wait().unwrap();
    machine.daemon = Workstation::spawn(&machine.dir);
    machine.wait_until("the host is still drained", timeout, |row| has_drain_reason(row, "new disk"));
    assert!(machine.run(&["undrain"]));
    machine.wait_until("the host is undrained", timeout, |row| has_drain_reason(row, ""));
    assert!(machine.run(&["drain", "for a moment", "--until", "5s"]));
    machine.wait_until("the host is drained again", timeout, |row| has_drain_reason(row, "for a moment"));
    machine.wait_until("the drain expires", timeout, |row| has_drain_reason(row, ""));
    kill(Pid::from_raw(i32::try_from(machine.daemon.id()).unwrap()), Signal::SIGTERM).unwrap();
    machine.daemon.wait().unwrap();
}

#[test]
fn failing_check_drains_and_hung_check_changes_nothing() {
    let Some(machine) = Workstation::start() else { return };
    let path_of = |name: &str| machine.dir.path().join(name);
    let checks_dir = path_of("config/peermon/checks.d");
    fs::DirBuilder::new().mode(0o755).create(&checks_dir).unwrap();
    // The check exits with the code in a file, and hangs if the file is missing.
    let exit_code_file = path_of("code");
    let text = format!(
        "#!/bin/sh\n# every: 5s\necho the door is open\nread code <{0} || sleep 60\nexit $code\n",
        exit_code_file.display()
    );
    fs::write(checks_dir.join("door"), text).unwrap();
    fs::set_permissions(checks_dir.join("door"), std::os::unix::fs::PermissionsExt::from_mode(0o755)).unwrap();
    let has_check_state = |row: &Value, check: &str, drained: bool| row["check"] == check && row["drained"] == drained;
    let timeout = Duration::from_secs(60);
    fs::write(&exit_code_file, "1\n").unwrap();
    machine.wait_until("a warning is shown", Duration::from_secs(90), |row| {
        has_check_state(row, "door: the door is open", false)
    });
    fs::write(&exit_code_file, "2\n").unwrap();
    machine.wait_until("the check fails and the host is drained", timeout, |row| {
        has_check_state(row, "door: the door is open", true) && row["drained_by"] == "a check" && row["failing"] == true
    });
    fs::remove_file(&exit_code_file).unwrap();
    thread::sleep(Duration::from_secs(12));
    assert!(
        has_check_state(&machine.local_row().unwrap(), "door: the door is open", true),
        "a hung check keeps its last result"
    );
    fs::write(&exit_code_file, "0\n").unwrap();
    machine.wait_until("the check passes again", timeout, |row| has_check_state(row, "", false));
}

#[test]
fn gpu_users_follow_privacy_settings() {
    for (settings, user_count, name_count) in
        [("", Some(1), 0), ("share_users = true", Some(1), 1), ("share_users = true\nshare_presence = false", None, 0)]
    {
        let Some(machine) = Workstation::with_settings(&format!("[host]\n{settings}\n"), "gpu T4 15360 9000 90 1 0\n")
        else {
            return;
        };
        machine.wait_until("the GPU is reported", Duration::from_secs(60), |row| row["gpus"] == 1);
        assert_eq!(machine.local_row().unwrap()["gpu_list"][0]["users"].as_u64(), user_count, "{settings}");
        let socket = machine.dir.path().join("run/peermon/7.sock");
        let output = Command::new(binary()).args(["gpus", "--json", "--socket"]).arg(socket).output().unwrap();
        let listing: Value = serde_json::from_slice(&output.stdout).unwrap();
        assert_eq!(listing["gpus"][0]["user_names"].as_array().unwrap().len(), name_count, "{settings}");
    }
}

#[test]
fn failed_card_fails_gpu_check() {
    let gpus = "broken\ngpu T4 15360 0 0 0 0\n";
    let Some(machine) = Workstation::with_settings("[sense]\nchecks.gpu = \"warn\"\n", gpus) else { return };
    machine.wait_until("the check names the card", Duration::from_secs(120), |row| {
        row["gpus_free"] == 1 && row["check"].as_str().is_some_and(|check| check.contains("GPU 0: failed"))
    });
}
