//! The packaged systemd units and cron job: they are valid and hardened, and they publish records.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use super::server::Server;
use super::{SECRET, Updater, check_changed, key_block, lab_hosts};
use crate::command::{Outcome, Sandbox, binary};
use crate::jobs::lab::run_on_network;
use crate::skip;

/// The highest acceptable exposure level in `systemd-analyze security`.
const EXPOSURE_MAX: f64 = 1.2;

fn packaging_path(file: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("packaging").join(file)
}

fn read_packaged(file: &str) -> String {
    fs::read_to_string(packaging_path(file)).unwrap()
}

/// Returns the success and combined output of `systemd-analyze`, or `None` if it is not installed.
fn systemd_analyze(arguments: &[&str], dir: &Path) -> Option<(bool, String)> {
    let output = Command::new("systemd-analyze").args(arguments).current_dir(dir).output().ok()?;
    let report = String::from_utf8_lossy(&output.stdout).into_owned() + &String::from_utf8_lossy(&output.stderr);
    Some((output.status.success(), report))
}

#[test]
fn systemd_units_are_valid_and_hardened() {
    let dir = tempfile::tempdir().unwrap();
    let service = read_packaged("systemd/peermon-dns.service").replace("/usr/bin/peermon", binary().to_str().unwrap());
    fs::write(dir.path().join("peermon-dns.service"), service).unwrap();
    fs::write(dir.path().join("peermon-dns.timer"), read_packaged("systemd/peermon-dns.timer")).unwrap();
    let units = ["verify", "--man=no", "./peermon-dns.service", "./peermon-dns.timer"];
    let Some((succeeded, report)) = systemd_analyze(&units, dir.path()) else {
        return skip::because("systemd-analyze is not installed");
    };
    let unit_warnings: Vec<&str> = report.lines().filter(|line| line.contains("peermon-dns")).collect();
    assert!(succeeded && unit_warnings.is_empty(), "{report}");
    let (_, report) = systemd_analyze(&["security", "--offline=true", "./peermon-dns.service"], dir.path()).unwrap();
    let level = report.lines().find_map(|line| line.split("exposure level for peermon-dns.service: ").nth(1));
    let level: f64 = level.and_then(|rest| rest.split(' ').next()).and_then(|level| level.parse().ok()).expect(&report);
    assert!(level <= EXPOSURE_MAX, "{report}");
}

#[test]
fn unit_sandbox_allows_required_access() {
    let unit = read_packaged("systemd/peermon-dns.service");
    let lines: Vec<&str> = unit.lines().filter(|line| !line.starts_with('#')).collect();
    // A user namespace hides the daemon's owner, and a /proc with only processes hides the owner of a TCP port.
    for setting in
        ["PrivateUsers", "ProcSubset", "IPAddressDeny", "PrivateNetwork", "CPUQuota", "AllowedCPUs", "MemoryMax"]
    {
        assert!(!lines.iter().any(|line| line.starts_with(setting)), "{setting}");
    }
    assert!(lines.contains(&"RestrictAddressFamilies=AF_UNIX AF_INET AF_INET6"));
    assert!(
        lines.contains(&"Environment=XDG_RUNTIME_DIR=/run/peermon-dns")
            && lines.contains(&"RuntimeDirectory=peermon-dns")
    );
}

#[test]
fn documented_cron_lines_use_absolute_paths() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let (mut dirs, mut checked_lines) = (vec![root.join("docs"), root.join("packaging"), root.join("src/commands")], 0);
    let mut files = vec![root.join("README.md")];
    while let Some(dir) = dirs.pop() {
        for entry in fs::read_dir(dir).unwrap() {
            let path = entry.unwrap().path();
            if path.is_dir() { dirs.push(path) } else { files.push(path) }
        }
    }
    for file in files {
        let Ok(text) = fs::read_to_string(&file) else { continue };
        for line in text.lines().filter(|line| line.contains("* * * *") || line.contains("@reboot ")) {
            for (offset, _) in line.match_indices("peermon ").chain(line.match_indices("smarterSSH ")) {
                let is_user_field = line[offset..].starts_with("peermon /");
                assert!(is_user_field || line[..offset].ends_with('/'), "{}: {line}", file.display());
                checked_lines += 1;
            }
        }
    }
    assert!(checked_lines > 0, "no cron line was found");
}

#[test]
fn timer_publishes_using_settings_file() {
    let zone = "zone \"cs.example.edu\" { type primary; file \"{D}/cs.example.edu.db\"; \
                update-policy { grant peermon-key name peermon.cs.example.edu. A AAAA; }; };";
    let configuration = key_block("peermon-key", "hmac-sha256", SECRET) + zone;
    let Some(server) = Server::bind(&configuration, &["cs.example.edu"]) else {
        return skip::because("named is not installed");
    };
    let updater = Updater::with_hosts(lab_hosts());
    updater.write_key("peermon-key", "hmac-sha256", SECRET);
    let home = updater.sandbox.home.path().to_owned();
    let settings = format!(
        "[client]\nsocket = \"{}\"\n[dns]\nzone = \"cs.example.edu\"\ncount = 2\nserver = \"{}\"\nkey_file = \"{}/peermon-key.key\"\n",
        updater.daemon.socket().display(),
        server.address(),
        home.display()
    );
    let updater = Updater { sandbox: updater.sandbox.with_settings(&settings), ..updater };
    let unit = read_packaged("systemd/peermon-dns.service");
    let exec_start = unit.lines().find_map(|line| line.strip_prefix("ExecStart=/usr/bin/peermon ")).unwrap();
    check_changed(&updater.sandbox.run(exec_start), "peermon.cs.example.edu: added 10.0.0.1 (node1), 10.0.0.2 (node2)");
}

/// `cron.bash` runs these lines with the real program.
#[test]
fn cron_file_runs_every_15_seconds() {
    let sandbox = Sandbox::new();
    let program = sandbox.write_script("updater", r#"echo "$@""#);
    sandbox.write_script("sleep", r#"printf "after $1: ""#);
    sandbox.write_script("timeout", super::MINIMAL_TIMEOUT);

    let cron = read_packaged("cron/peermon-dns");
    let jobs: Vec<&str> = cron.lines().filter_map(|line| line.strip_prefix("* * * * * peermon-dns ")).collect();
    let mut shell = sandbox.program("sh", "-c");
    shell.arg(jobs.join("\n").replace("/usr/bin/peermon", program.to_str().unwrap()));
    shell.env("PATH", format!("{}:/usr/bin:/bin", sandbox.home.path().display()));

    let expected = ["", "after 15: ", "after 30: ", "after 45: "].map(|pause| format!("{pause}dns-update --cron\n"));
    assert_eq!(Outcome::from(shell.output().unwrap()).expect_success().stdout, expected.concat());

    sandbox.write_script("timeout", "exit 124");
    assert_eq!(Outcome::from(shell.output().unwrap()).stdout.matches("timed out").count(), jobs.len());

    // Nobody reads the mail of the job's own account.
    assert!(cron.contains("\nMAILTO=root\n"));
}

#[test]
fn cron_mails_only_news() {
    if !skip::unless_installed(&["/usr/sbin/named"]) {
        run_on_network(concat!(include_str!("named.bash"), include_str!("cron.bash")));
    }
}

#[test]
fn cron_job_has_existing_home() {
    let cron = read_packaged("cron/peermon-dns");
    let mut variables = cron.lines().take_while(|line| !line.starts_with('*'));
    let home = variables.find_map(|line| line.strip_prefix("HOME=")).unwrap_or("/nonexistent");
    assert!(Path::new(home).is_dir(), "cronie cannot enter {home}");
}

#[test]
fn timer_continues_when_summer_time_ends() {
    let timer = read_packaged("systemd/peermon-dns.timer");
    let calendar = timer.lines().find_map(|line| line.strip_prefix("OnCalendar=")).unwrap();
    let mut command = Command::new("systemd-analyze");
    command.args(["calendar", "--base-time=2027-10-31 00:59:50 UTC", calendar]).env("TZ", "CET-1CEST,M3.5.0,M10.5.0/3");
    let Ok(output) = command.output() else { return skip::because("systemd-analyze is not installed") };

    let text = String::from_utf8_lossy(&output.stdout);
    assert!(text.contains("2027-10-31 01:00:00 UTC"), "{output:?}");
}

#[test]
fn unit_reports_missing_settings() {
    // A failed condition is logged below the unit's log level, so the timer would seem to work.
    let unit = read_packaged("systemd/peermon-dns.service");
    assert!(!unit.lines().any(|line| line.starts_with("Condition")), "{unit}");

    let exec_start = unit.lines().find_map(|line| line.strip_prefix("ExecStart=/usr/bin/peermon ")).unwrap();
    let outcome = Updater::with_hosts(lab_hosts()).sandbox.run(exec_start);
    assert!(outcome.code == Some(2) && outcome.stderr.contains("zone"), "{}", outcome.stderr);
}
