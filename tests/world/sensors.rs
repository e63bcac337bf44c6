//! A private daemon and the processes that read for it, on a machine with an NVIDIA GPU whose driver is a stand-in.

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

/// The machine, and its daemon.
struct Workstation {
    folder: TempDir,
    daemon: Child,
}

impl Workstation {
    fn start() -> Option<Self> {
        Self::with("", "gpu NVIDIA_A100 40960 0 0 0 0\n")
    }

    fn with(settings: &str, gpus: &str) -> Option<Self> {
        let folder = crate::support::trusted::directory()?;
        let at = |name: &str| folder.path().join(name);
        for made in ["proc/1", "proc/driver/nvidia", "config/peermon/facts.d", "run"] {
            fs::DirBuilder::new().recursive(true).mode(0o755).create(at(made)).unwrap();
        }
        fs::write(at("proc/driver/nvidia/version"), "NVRM").unwrap();
        fs::write(at("nvml"), gpus).unwrap();
        fs::write(at("config/peermon/peermon.toml"), settings).unwrap();
        let program = at("config/peermon/facts.d/licences");
        fs::write(&program, "#!/bin/sh\necho licences=12\n").unwrap();
        fs::set_permissions(&program, std::os::unix::fs::PermissionsExt::from_mode(0o755)).unwrap();
        let daemon = Self::spawn(&folder);
        Some(Self { folder, daemon })
    }

    fn spawn(folder: &TempDir) -> Child {
        let at = |name: &str| folder.path().join(name);
        Command::new(binary())
            .args(["daemon", "--user", "--no-tcp", "--advertise", "127.0.0.1", "--interval", "1", "--client-port", "7"])
            .args(["--port", &free_port().to_string(), "--proc-root"])
            .arg(at("proc"))
            .env_clear()
            .env("PATH", "/usr/bin:/bin")
            .env("XDG_CONFIG_HOME", at("config"))
            .env("XDG_RUNTIME_DIR", at("run"))
            .env("LD_LIBRARY_PATH", nvml::library())
            .env("NVML_STUB", at("nvml"))
            .env("XDG_STATE_HOME", at("state"))
            .stdin(Stdio::null())
            .spawn()
            .unwrap()
    }

    /// `peermon` with these words, asking its daemon.
    fn run(&self, words: &[&str]) -> bool {
        let socket = self.folder.path().join("run/peermon/7.sock");
        Command::new(binary()).args(words).arg("--socket").arg(socket).status().unwrap().success()
    }

    /// What its daemon tells of it.
    fn told(&self) -> Option<Value> {
        let socket = self.folder.path().join("run/peermon/7.sock");
        let output =
            Command::new(binary()).args(["query", "--all", "--json", "--socket"]).arg(socket).output().unwrap();
        let table: Value = serde_json::from_slice(&output.stdout).ok()?;
        Some(table["nodes"][0].clone())
    }

    #[track_caller]
    fn wait_until(&self, what: &str, span: Duration, is_so: impl Fn(&Value) -> bool) {
        let begin = Instant::now();
        while !self.told().is_some_and(|told| is_so(&told)) {
            assert!(begin.elapsed() < span, "{what}: {:?}", self.told());
            thread::sleep(Duration::from_millis(100));
        }
    }

    /// Processes that have its folder on their command lines.
    fn processes(&self) -> usize {
        let name = self.folder.path().to_str().unwrap();
        let lines = fs::read_dir("/proc").unwrap().flatten().map(|entry| entry.path().join("cmdline"));
        lines.filter(|line| fs::read(line).is_ok_and(|text| String::from_utf8_lossy(&text).contains(name))).count()
    }
}

/// No test leaves a daemon behind, however it ends.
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
fn a_driver_that_hangs_is_said_and_holds_up_nobody_and_all_ends_with_the_daemon() {
    let Some(mut machine) = Workstation::start() else { return };
    machine.wait_until("all is told", Duration::from_secs(20), |told| {
        told["gpus_free"] == 1 && told["gpu_model"] == "A100" && told["facts"]["licences"] == 12.0
    });
    fs::write(machine.folder.path().join("nvml"), "hang\n").unwrap();
    machine.wait_until("it is said", Duration::from_secs(60), |told| told["gpu_trouble"] == "stuck");
    let told = machine.told().unwrap();
    assert_eq!(
        (&told["gpus"], &told["gpus_free"], &told["facts"]["licences"]),
        (&1.into(), &Value::Null, &12.0.into())
    );
    assert!(told["age_seconds"].as_f64().unwrap() < 5.0, "the gossip goes on: {told}");
    let pid = Pid::from_raw(i32::try_from(machine.daemon.id()).unwrap());
    let begin = Instant::now();
    kill(pid, Signal::SIGTERM).unwrap();
    assert!(machine.daemon.wait().unwrap().success() && begin.elapsed() < Duration::from_secs(3));
    while machine.processes() > 0 {
        assert!(begin.elapsed() < Duration::from_secs(10), "{} are left", machine.processes());
        thread::sleep(Duration::from_millis(50));
    }
}

#[test]
fn a_drained_host_stays_so_when_its_daemon_is_started_again_until_somebody_undoes_it() {
    let Some(mut machine) = Workstation::start() else { return };
    let says = |told: &Value, reason: &str| told["drained"] == !reason.is_empty() && told["drain_reason"] == reason;
    let soon = Duration::from_secs(20);
    machine.wait_until("it runs", soon, |told| says(told, ""));
    assert!(machine.run(&["drain", "new disk", "--until", "2h"]));
    machine.wait_until("it is drained", soon, |told| says(told, "new disk"));
    machine.daemon.kill().unwrap();
    machine.daemon.wait().unwrap();
    machine.daemon = Workstation::spawn(&machine.folder);
    machine.wait_until("it is still", soon, |told| says(told, "new disk"));
    assert!(machine.run(&["undrain"]));
    machine.wait_until("no more", soon, |told| says(told, ""));
    assert!(machine.run(&["drain", "for a moment", "--until", "5s"]));
    machine.wait_until("it is drained again", soon, |told| says(told, "for a moment"));
    machine.wait_until("it is over by itself", soon, |told| says(told, ""));
    kill(Pid::from_raw(i32::try_from(machine.daemon.id()).unwrap()), Signal::SIGTERM).unwrap();
    machine.daemon.wait().unwrap();
}

#[test]
fn silence_of_a_check_is_no_failure_and_three_failures_in_a_row_drain_a_host() {
    let Some(machine) = Workstation::start() else { return };
    let at = |name: &str| machine.folder.path().join(name);
    let folder = at("config/peermon/checks.d");
    fs::DirBuilder::new().mode(0o755).create(&folder).unwrap();
    // It ends with the number in a file, and hangs where there is none.
    let code = at("code");
    let text = format!(
        "#!/bin/sh\n# every: 5s\necho the door is open\nread code <{0} || sleep 60\nexit $code\n",
        code.display()
    );
    fs::write(folder.join("door"), text).unwrap();
    fs::set_permissions(folder.join("door"), std::os::unix::fs::PermissionsExt::from_mode(0o755)).unwrap();
    let says = |told: &Value, check: &str, drained: bool| told["check"] == check && told["drained"] == drained;
    let span = Duration::from_secs(60);
    fs::write(&code, "1\n").unwrap();
    machine
        .wait_until("a warning is shown", Duration::from_secs(90), |told| says(told, "door: the door is open", false));
    fs::write(&code, "2\n").unwrap();
    machine.wait_until("it fails, and the host is drained", span, |told| {
        says(told, "door: the door is open", true) && told["drained_by"] == "a check" && told["failing"] == true
    });
    fs::remove_file(&code).unwrap();
    thread::sleep(Duration::from_secs(12));
    assert!(says(&machine.told().unwrap(), "door: the door is open", true), "who says nothing changes nothing");
    fs::write(&code, "0\n").unwrap();
    machine.wait_until("it is well again", span, |told| says(told, "", false));
}

#[test]
fn gpu_users_follow_the_privacy_settings() {
    for (settings, count, names) in
        [("", Some(1), 0), ("share_users = true", Some(1), 1), ("share_users = true\nshare_presence = false", None, 0)]
    {
        let Some(machine) = Workstation::with(&format!("[host]\n{settings}\n"), "gpu T4 15360 9000 90 1 0\n") else {
            return;
        };
        machine.wait_until("the GPU is reported", Duration::from_secs(60), |told| told["gpus"] == 1);
        assert_eq!(machine.told().unwrap()["gpu_list"][0]["users"].as_u64(), count, "{settings}");
        let socket = machine.folder.path().join("run/peermon/7.sock");
        let output = Command::new(binary()).args(["gpus", "--json", "--socket"]).arg(socket).output().unwrap();
        let listing: Value = serde_json::from_slice(&output.stdout).unwrap();
        assert_eq!(listing["gpus"][0]["user_names"].as_array().unwrap().len(), names, "{settings}");
    }
}

#[test]
fn failed_card_fails_the_gpu_check() {
    let gpus = "broken\ngpu T4 15360 0 0 0 0\n";
    let Some(machine) = Workstation::with("[sense]\nchecks.gpu = \"warn\"\n", gpus) else { return };
    machine.wait_until("the check names the card", Duration::from_secs(120), |told| {
        told["gpus_free"] == 1 && told["check"].as_str().is_some_and(|check| check.contains("GPU 0: failed"))
    });
}
