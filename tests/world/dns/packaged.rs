//! The packaged systemd units and cron job: they are valid and hardened, and they publish records.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use super::server::Server;
use super::{SECRET, Updater, check_changed, key_block, lab_hosts};
use crate::command::{Outcome, Sandbox, binary};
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
fn timer_and_cron_publish_using_settings_file() {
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

    updater.set_hosts(lab_hosts().split_off(5));
    let CronOutput { log, mail } = run_cron_job(&updater.sandbox, &binary());
    assert_eq!(mail, "");
    assert!(log.starts_with("-t peermon-dns\npeermon dns-update: peermon.cs.example.edu: added 10.0.0.6"), "{log}");
    assert_eq!(server.record_set("peermon.cs.example.edu A"), super::addresses(&[6, 7]));
}

struct CronOutput {
    log: String,
    mail: String,
}

/// Runs the packaged cron job once with `program` as peermon. Pauses are logged instead of taken, and the time limit
/// is 5 s.
fn run_cron_job(sandbox: &Sandbox, program: &Path) -> CronOutput {
    // A cron line has five time fields, a user and a shell command.
    let cron = read_packaged("cron/peermon-dns");
    let line = cron.lines().find(|line| line.starts_with('*')).unwrap();
    let line = line.strip_prefix("* * * * * peermon-dns ").unwrap();
    let line = line.replace("/usr/bin/peermon", program.to_str().unwrap()).replace("timeout 30", "timeout 5");

    sandbox.write_script("logger", r#"{ echo "$@"; cat; } >"$HOME/log""#);
    sandbox.write_script("sleep", r#"[ "$1" = 0 ] || echo "pause $1""#);
    let home = sandbox.home.path();
    let mut shell = sandbox.program("sh", "-c");
    shell.arg(line).env("PATH", format!("{}:/usr/bin:/bin", home.display()));
    let outcome = Outcome::from(shell.output().unwrap()).expect_success();
    CronOutput { log: fs::read_to_string(home.join("log")).unwrap(), mail: outcome.stdout + &outcome.stderr }
}

#[test]
fn cron_job_repeats_only_after_success() {
    let sandbox = Sandbox::new();
    let log_of = |script| run_cron_job(&sandbox, &sandbox.write_script("updater", script)).log;

    assert_eq!(log_of("echo run"), "-t peermon-dns\nrun\npause 15\nrun\npause 15\nrun\npause 15\nrun\n");
    assert_eq!(log_of("echo error >&2; exit 7"), "-t peermon-dns\nerror\nexit status 7\n");
    assert_eq!(log_of("exec /bin/sleep 60"), "-t peermon-dns\nexit status 124\n");
}

#[test]
fn cron_job_mails_only_failures() {
    let sandbox = Sandbox::new();
    let mail_of = |script| run_cron_job(&sandbox, &sandbox.write_script("updater", script)).mail;

    assert_eq!(mail_of("echo added >&2"), "");
    assert_eq!(mail_of("echo error >&2; exit 4"), "error\nexit status 4\n");
    // Nobody reads the mail of the job's own account.
    assert!(read_packaged("cron/peermon-dns").contains("\nMAILTO=root\n"));
}

#[test]
fn cron_job_works_with_minimal_timeout() {
    let sandbox = Sandbox::new();
    sandbox.write_script("timeout", super::MINIMAL_TIMEOUT);
    let log = run_cron_job(&sandbox, &sandbox.write_script("updater", "echo run")).log;
    assert_eq!(log.matches("run\n").count(), 4, "{log}");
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
