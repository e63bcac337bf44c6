//! A private daemon and its sensor processes, on a machine with a stub of the NVIDIA driver.

use std::fs;
use std::net::Ipv4Addr;
use std::os::unix::fs::DirBuilderExt;
use std::thread;
use std::time::Duration;

use nix::sys::signal::Signal;
use peermon::facts::Gpus;
use serde_json::Value;
use tempfile::TempDir;

use crate::support::command::write_executable;
use crate::support::daemon::{GOSSIP_PORT, Host};
use crate::support::shifted_clock;
use crate::support::trusted::trusted_tempdir;
use crate::support::wait::{ensure, eventually_within};

/// A fake machine and its daemon.
struct Workstation {
    host: Host,
    /// The configuration, in a directory from which the daemon runs scripts.
    config_dir: TempDir,
}

impl Workstation {
    fn start() -> Option<Self> {
        Self::with_settings("", "gpu NVIDIA_A100 40960 0 0 0 0\n")
    }

    fn with_settings(settings: &str, gpus: &str) -> Option<Self> {
        let config_dir = trusted_tempdir()?;
        let path_of = |name: &str| config_dir.path().join("peermon").join(name);
        fs::DirBuilder::new().recursive(true).mode(0o755).create(path_of("facts.d")).unwrap();
        fs::write(path_of("peermon.toml"), settings).unwrap();
        let fact_script = path_of("facts.d/licences");
        fs::write(&fact_script, "#!/bin/sh\necho licences=12\n").unwrap();
        fs::set_permissions(&fact_script, std::os::unix::fs::PermissionsExt::from_mode(0o755)).unwrap();
        let mut host = Host::new().with_gpus(1);
        host.write("proc/nvml", gpus);
        host.environment.push(("XDG_CONFIG_HOME", config_dir.path().to_owned()));
        host.start("desk");
        Some(Self { host, config_dir })
    }

    /// Restarts the daemon in the network of `seed`, with a health check that passes.
    fn restart_with_check(&mut self, name: &str, seed: Ipv4Addr) {
        let directory = self.config_dir.path().join("peermon");
        fs::write(directory.join("machines.txt"), format!("{seed}:{GOSSIP_PORT}\n")).unwrap();
        fs::write(directory.join("valid_ips.txt"), "127.0.0.0/8\n").unwrap();
        // The first start created a key of its own.
        fs::write(directory.join("gossip.key"), self.host.read_text(".config/peermon/gossip.key")).unwrap();

        fs::DirBuilder::new().mode(0o755).create(directory.join("checks.d")).unwrap();
        let check = format!("#!/bin/sh\n# every: 5s\nread code <{}\nexit $code\n", self.host.path("code").display());
        write_executable(&directory.join("checks.d/door"), &check);
        self.set_check_exit_code(0);

        self.host.start(name);
    }

    fn set_check_exit_code(&self, code: u8) {
        self.host.write("code", format!("{code}\n"));
    }

    /// Runs `peermon` with `args` against the daemon and returns whether it succeeded.
    fn run(&self, args: &[&str]) -> bool {
        self.host.command("").args(args).status().unwrap().success()
    }

    /// Returns the daemon's row for the local host.
    fn local_row(&self) -> Option<Value> {
        let table: Value = serde_json::from_str(&self.host.run("query --all --json").stdout).ok()?;
        let rows = table["nodes"].as_array()?;
        rows.iter().find(|row| row["address"] == self.host.address.to_string()).cloned()
    }

    #[track_caller]
    fn wait_until(&self, description: &str, timeout: Duration, condition: impl Fn(&Value) -> bool) {
        eventually_within(timeout, || {
            let row = self.local_row();
            ensure(row.as_ref().is_some_and(&condition), format_args!("{description}: {row:?}"))
        });
    }

    /// Counts the processes that have the machine's directory on their command line.
    fn process_count(&self) -> usize {
        let name = self.host.sandbox.home.path().to_str().unwrap();
        let cmdline_paths = fs::read_dir("/proc").unwrap().flatten().map(|entry| entry.path().join("cmdline"));
        cmdline_paths
            .filter(|cmdline_path| {
                fs::read(cmdline_path).is_ok_and(|text| String::from_utf8_lossy(&text).contains(name))
            })
            .count()
    }
}

#[test]
fn daemon_reports_hung_gpu_driver_without_blocking() {
    let Some(mut machine) = Workstation::start() else { return };
    machine.wait_until("all facts are reported", Duration::from_secs(20), |row| {
        row["gpus_free"] == 1 && row["gpu_model"] == "A100" && row["facts"]["licences"] == 12.0
    });
    machine.host.write("proc/nvml", "hang\n");
    machine.wait_until("the stuck driver is reported", Duration::from_secs(60), |row| row["gpu_trouble"] == "stuck");
    let row = machine.local_row().unwrap();
    assert_eq!((&row["gpus"], &row["gpus_free"], &row["facts"]["licences"]), (&1.into(), &Value::Null, &12.0.into()));
    machine.wait_until("gossip continues", Duration::from_secs(20), |row| {
        row["gpu_trouble"] == "stuck" && row["age_seconds"].as_f64().unwrap() < 5.0
    });
    // The driver never returns, so a daemon that waited for it would never exit.
    machine.host.signal(Signal::SIGTERM);
    assert_eq!(machine.host.daemon.as_mut().unwrap().wait(), Some(0));
    eventually_within(Duration::from_secs(10), || {
        ensure(machine.process_count() == 0, format!("{} processes remain", machine.process_count()))
    });
}

#[test]
fn suspend_is_no_gpu_failure() {
    let mut host = Host::new().with_gpus(2);
    host.write("proc/nvml", "gpu NVIDIA_A100 40960 30000 97 1 0\ngpu NVIDIA_A100 40960 0 0 0 0\n");
    host.environment.push(("LD_PRELOAD", shifted_clock::build_in(&host.path(""))));
    host.environment.push(("SUSPEND_MARKER", host.path("suspended")));
    host.start("desk");
    host.wait_for("query --all --json", r#""gpus_free":1"#);

    // A request for a GPU wakes the reader's watchdog, unless a reading happens to come first.
    for hours in 1..=3 {
        host.write("suspended", "z".repeat(hours));
        let outcome = host.run("query --gpu 1 --wait 30s");
        assert_eq!(outcome.stdout, "desk\n", "{outcome:?}");
    }
    assert!(!host.log().contains("does not respond"), "{}", host.log());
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
    machine.host.signal(Signal::SIGKILL);
    machine.host.start("desk");
    machine.wait_until("the host is still drained", timeout, |row| has_drain_reason(row, "new disk"));
    assert!(machine.run(&["undrain"]));
    machine.wait_until("the host is undrained", timeout, |row| has_drain_reason(row, ""));
    assert!(machine.run(&["drain", "for a moment", "--until", "5s"]));
    machine.wait_until("the host is drained again", timeout, |row| has_drain_reason(row, "for a moment"));
    machine.wait_until("the drain expires", timeout, |row| has_drain_reason(row, ""));
}

#[test]
fn failed_health_check_drains_host_until_it_passes() {
    let Some(machine) = Workstation::start() else { return };
    let path_of = |name: &str| machine.config_dir.path().join(name);
    let checks_dir = path_of("peermon/checks.d");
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
fn common_failure_drains_one_of_two_hosts() {
    let Some(mut first) = Workstation::start() else { return };
    let Some(mut second) = Workstation::start() else { return };
    let seed = first.host.address;
    first.restart_with_check("first", seed);
    second.restart_with_check("second", seed);
    let timeout = Duration::from_secs(90);

    first.set_check_exit_code(2);
    second.host.wait_for("query --all --output csv --fields name,drained", "first,true");
    second.set_check_exit_code(2);
    second.wait_until("the second check fails", timeout, |row| row["failing"] == true);
    // This is longer than the daemon's `DRAIN_DELAY_MIN`.
    thread::sleep(Duration::from_secs(10));
    assert_eq!(second.local_row().unwrap()["drained"], false);

    first.set_check_exit_code(0);
    second.wait_until("the second host may drain now", timeout, |row| row["drained"] == true);
}

#[test]
fn gpu_user_reporting_respects_privacy_settings() {
    for (settings, user_count, name_count) in
        [("", Some(1), 0), ("share_users = true", Some(1), 1), ("share_users = true\nshare_presence = false", None, 0)]
    {
        let Some(machine) = Workstation::with_settings(&format!("[host]\n{settings}\n"), "gpu T4 15360 9000 90 1 0\n")
        else {
            return;
        };
        machine.wait_until("the GPU is reported", Duration::from_secs(60), |row| row["gpus"] == 1);
        assert_eq!(machine.local_row().unwrap()["gpu_list"][0]["users"].as_u64(), user_count, "{settings}");
        let table = machine.host.client().hosts().unwrap();
        let gossiped = Gpus::from_host_including_unusable(&table.hosts[0]).unwrap();
        assert_eq!(gossiped.list[0].user_names.len(), name_count, "{settings}");
        // The GPU's process is init. Root sees its own name unless presence is hidden.
        let listing: Value = serde_json::from_str(&machine.host.stdout("gpus --json")).unwrap();
        let own_name_count = name_count.max(usize::from(user_count.is_some() && nix::unistd::geteuid().is_root()));
        assert_eq!(listing["gpus"][0]["user_names"].as_array().unwrap().len(), own_name_count, "{settings}");
    }
}

#[test]
fn gpu_health_check_names_the_failed_gpu() {
    let gpus = "broken\ngpu T4 15360 0 0 0 0\n";
    let Some(machine) = Workstation::with_settings("[sense]\nchecks.gpu = \"warn\"\n", gpus) else { return };
    machine.wait_until("the check names the card", Duration::from_secs(120), |row| {
        row["gpus_free"] == 1 && row["check"].as_str().is_some_and(|check| check.contains("GPU 0: failed"))
    });
}
