//! What starts the system daemon and keeps it running: systemd units, the init script and the health check.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::net::UnixDatagram;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use crate::install_system::check_contains;
use crate::machine::{HOME, Machine};
use crate::skip;
use crate::support::wait::{ensure, eventually_within};

/// The system units in packaging/systemd. User units are in a subdirectory.
fn system_units() -> Vec<PathBuf> {
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("packaging/systemd");
    let paths = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    let units: Vec<PathBuf> = paths.filter(|path| path.is_file()).collect();
    assert!(units.iter().any(|unit| unit.ends_with("peermon.service")), "{units:?}");
    units
}

/// The settings of a unit, without comments.
fn unit_settings(unit: &Path) -> Vec<(String, String)> {
    let text = fs::read_to_string(unit).unwrap();
    let lines = text.lines().filter(|line| !line.starts_with('#'));
    lines.filter_map(|line| line.split_once('=')).map(|(key, value)| (key.into(), value.into())).collect()
}

/// Unit settings that would distort or block the daemon's reports.
const FORBIDDEN_SETTINGS: [&str; 7] =
    ["ProcSubset", "IPAddressDeny", "PrivateNetwork", "CPUQuota", "AllowedCPUs", "MemoryMax", "MemoryHigh"];

#[test]
fn unit_sandboxing_does_not_distort_metrics() {
    for unit in system_units() {
        // The GPU reader needs no network.
        let is_exempt =
            |key: &str| unit.ends_with("peermon-sense.service") && ["IPAddressDeny", "PrivateNetwork"].contains(&key);
        for (key, _) in unit_settings(&unit) {
            assert!(!FORBIDDEN_SETTINGS.contains(&key.as_str()) || is_exempt(&key), "{}: {key}", unit.display());
        }
        if unit.extension().is_none_or(|extension| extension != "service") {
            continue;
        }
        let Ok(output) =
            Command::new("systemd-analyze").args(["security", "--offline=true", "--no-pager"]).arg(&unit).output()
        else {
            return skip::because("systemd-analyze is not installed");
        };
        let report = String::from_utf8_lossy(&output.stdout);
        let (_, exposure) = report.split_once("Overall exposure level for ").unwrap_or_else(|| panic!("{output:?}"));
        let exposure: f64 = exposure.split_whitespace().nth(1).unwrap().parse().unwrap();
        // Identifying the client's user accounts for 0.2. Netlink, which only the daemon may use, adds 0.1.
        let limit = if unit.ends_with("peermon.service") { 1.3 } else { 1.2 };
        assert!(exposure <= limit, "{}: {exposure}", unit.display());
    }
}

#[test]
fn unit_has_restart_watchdog_and_notify_settings() {
    let unit = system_units().into_iter().find(|unit| unit.ends_with("peermon.service")).unwrap();
    let settings = unit_settings(&unit);
    let value = |key: &str| settings.iter().find(|(name, _)| name == key).map(|(_, value)| value.as_str());
    assert_eq!(
        [
            value("Type"),
            value("Restart"),
            value("User"),
            value("Group"),
            value("RuntimeDirectory"),
            value("PrivateMounts")
        ],
        [Some("notify"), Some("always"), Some("peermon"), Some("peermon"), Some("peermon"), Some("yes")]
    );
    assert!(value("WatchdogSec").is_some() && value("RestrictAddressFamilies").is_some());
}

#[test]
fn installed_units_pass_systemd_verify() {
    let Some(machine) = Machine::new_for_admin("ada") else { return };
    if machine.shell("command -v systemd-analyze").code != Some(0) {
        return skip::because("systemd-analyze is not installed");
    }
    machine.install("--no-start");
    // Ignore problems in this machine's other units.
    let outcome = machine.shell("systemd-analyze verify --man=yes /usr/local/lib/systemd/system/peermon*");
    let complaints: Vec<&str> = outcome.stderr.lines().filter(|line| line.contains("peermon")).collect();
    assert_eq!((outcome.code, complaints), (Some(0), vec![]), "{outcome:?}");
}

/// Starts the daemon with the restrictions of `peermon.service`, as far as possible without systemd: a file system
/// that is read-only except for the runtime directory, no home directories or devices, and no capabilities.
const SANDBOX_SCRIPT: &str = r#"
set -e
install -d -o peermon -g peermon -m 755 /run/peermon
mount --make-rprivate /
mount -o bind /run/peermon /run/peermon
for folder in /home /root /tmp /dev; do mount -t tmpfs tmpfs $folder; done
for device in null zero random urandom; do touch /dev/$device; done
mkdir -p /mnt/devices && mount -t tmpfs tmpfs /mnt/devices
for device in null:3 zero:5 random:8 urandom:9; do
    mknod -m 666 /mnt/devices/${device%:*} c 1 ${device#*:}
    mount -o bind /mnt/devices/${device%:*} /dev/${device%:*}
done
for mounted in / $(awk '$2 != "/" && $2 !~ "^/(proc|sys|dev/|run/peermon)" { print $2 }' /proc/mounts | sort -u); do
    [ ! -e "$mounted" ] || mount -o bind,remount,ro "$mounted"
done
for directory in /etc /usr /tmp; do
    if touch $directory/written 2>/dev/null; then echo "$directory is writable" >&2 && exit 1; fi
done
umask 077
setpriv --reuid=peermon --regid=peermon --clear-groups --no-new-privs --inh-caps=-all --bounding-set=-all \
    env NOTIFY_SOCKET=/run/peermon/notify WATCHDOG_USEC=1000000 $* \
    /usr/local/bin/peermon daemon </dev/null >/dev/null 2>/run/peermon/said &
wait $!
"#;

/// Reads the daemon's notifications to systemd until `expected` arrives.
#[track_caller]
fn wait_for_notification(socket: &UnixDatagram, expected: &str) {
    let start = Instant::now();
    let mut received = String::new();
    while start.elapsed() < Duration::from_secs(20) {
        let mut bytes = [0; 256];
        if let Ok(count) = socket.recv(&mut bytes) {
            received += &String::from_utf8_lossy(&bytes[..count]);
            received.push('\n');
            if received.contains(expected) {
                return;
            }
        }
    }
    panic!("no {expected} in {received}");
}

/// Runs the daemon in the unit's sandbox, prefixed with `tracer`, and checks that everything works.
fn check_sandboxed_daemon(machine: &Machine, tracer: &str) {
    machine.stdout_of("install -d -o peermon -g peermon -m 755 /run/peermon; rm -f /run/peermon/notify");
    // A socket path has a length limit. This one is short enough even through /proc.
    let socket = UnixDatagram::bind(machine.path("/run/peermon/notify")).unwrap();
    socket.set_read_timeout(Some(Duration::from_millis(200))).unwrap();
    machine.stdout_of("chmod 777 /run/peermon/notify");
    fs::write(machine.path("/mnt/under"), SANDBOX_SCRIPT).unwrap();
    let mut daemon = machine.command("unshare").args(["--mount", "sh", "/mnt/under", tracer]).spawn().unwrap();
    wait_for_notification(&socket, "READY=1");
    wait_for_notification(&socket, "WATCHDOG=1");
    assert_eq!(machine.available_hosts(), "ada\n");
    let metrics = machine.stdout_of("peermon query --output csv --fields load1,cores,memory_total_bytes");
    let metrics: Vec<&str> = metrics.lines().nth(1).unwrap().split(',').collect();
    assert!(metrics.iter().all(|metric| metric.parse::<f64>().is_ok()), "every metric must be known: {metrics:?}");
    // A user's pending jobs count in full only for that user.
    let as_user = |user: u32, command: &str| {
        machine.stdout_of(&format!(
            "setpriv --reuid={user} --regid={user} --clear-groups env -i PATH=$PATH HOME=/ peermon {command}"
        ))
    };
    as_user(4_001, "mpigen --num 1 --slots 64 -");
    let pending =
        |user| as_user(user, "query --output csv --fields pending").lines().nth(1).unwrap().parse::<f64>().unwrap();
    let (submitter_pending, other_user_pending) = (pending(4_001), pending(4_002));
    assert!(
        submitter_pending > 2.0 * other_user_pending && other_user_pending > 0.0,
        "{submitter_pending} {other_user_pending}"
    );
    // An ordinary user cannot submit facts for this host.
    machine.stdout_of("mount -t tmpfs -o mode=755 tmpfs /srv");
    machine.stdout_of(
        "install -d /srv/facts && printf '#!/bin/sh\necho licences=99\n' >/srv/facts/a && chmod 755 /srv/facts/a",
    );
    let submission = machine.shell("setpriv --reuid=4001 --regid=4001 --clear-groups env -i PATH=$PATH HOME=/ peermon sense --programs /srv/facts --once");
    check_contains(&submission.stderr, &["only this host's own sensors may submit metrics"]);
    let daemons = machine.daemons();
    let pid = daemons[0].trim_start_matches("/proc/").trim_end_matches("/exe");
    let status = machine.stdout_of(&format!("cat /proc/{pid}/status"));
    check_contains(&status, &["CapEff:\t0000000000000000", "CapBnd:\t0000000000000000", "NoNewPrivs:\t1"]);
    machine.stdout_of(&format!("kill -HUP {pid}"));
    wait_for_notification(&socket, "RELOADING=1");
    wait_for_notification(&socket, "READY=1");
    machine.stdout_of(&format!("kill -TERM {pid}"));
    wait_for_notification(&socket, "STOPPING=1");
    assert!(daemon.wait().unwrap().success());
}

#[test]
fn daemon_works_in_unit_sandbox() {
    let Some(machine) = Machine::new_for_admin("ada") else { return };
    machine.install("--no-start --new-key --interval 0.5");
    check_sandboxed_daemon(&machine, "");
}

/// Returns the system calls in one of systemd's filter sets, with nested sets expanded.
fn syscalls_in_set(machine: &Machine, set: &str) -> BTreeSet<String> {
    let mut calls = BTreeSet::new();
    for line in machine.stdout_of(&format!("systemd-analyze syscall-filter --no-pager {set}")).lines().map(str::trim) {
        if line.starts_with('@') && line != set {
            calls.extend(syscalls_in_set(machine, line));
        } else if !line.starts_with(['#', '@']) && !line.is_empty() {
            calls.insert(line.to_owned());
        }
    }
    calls
}

#[test]
fn daemon_respects_unit_syscall_filter() {
    let Some(machine) = Machine::new_for_admin("ada") else { return };
    for tool in ["systemd-analyze", "strace"] {
        if machine.shell(&format!("command -v {tool}")).code != Some(0) {
            return skip::because(&format!("{tool} is not installed"));
        }
    }
    let mut allowed = BTreeSet::new();
    let unit = system_units().into_iter().find(|unit| unit.ends_with("peermon.service")).unwrap();
    for (_, sets) in unit_settings(&unit).iter().filter(|(key, _)| key == "SystemCallFilter") {
        for set in sets.trim_start_matches('~').split(' ') {
            let calls = syscalls_in_set(&machine, set);
            allowed = if sets.starts_with('~') { &allowed - &calls } else { &allowed | &calls };
        }
    }
    assert!(allowed.contains("sendmsg") && !allowed.contains("setuid") && !allowed.contains("mount"));
    // The unit's file limit is already high enough. The call to raise it fails, and the daemon continues.
    allowed.insert("prlimit64".to_owned());
    machine.install("--no-start --interval 0.5");
    check_sandboxed_daemon(&machine, "strace -f -qq -e signal=none -o /run/peermon/calls");
    let trace = machine.stdout_of("cat /run/peermon/calls");
    let lines = trace.lines().filter_map(|line| line.split_once(' ')).map(|(_, call)| call.trim_start());
    let used_calls: BTreeSet<String> = lines
        .filter(|call| !call.starts_with("<..."))
        .filter_map(|call| call.split_once('(').map(|(name, _)| name.to_owned()))
        .collect();
    assert!(used_calls.contains("sendto") || used_calls.contains("sendmsg"), "{used_calls:?}");
    assert_eq!(used_calls.difference(&allowed).collect::<Vec<_>>(), Vec::<&String>::new());
    // The unit's other filters: writable and executable memory, and socket families.
    assert!(!trace.contains("PROT_WRITE|PROT_EXEC"), "{trace}");
    let families = unit_settings(&unit).into_iter().find(|(key, _)| key == "RestrictAddressFamilies").unwrap().1;
    let sockets: BTreeSet<&str> = trace.split(" socket(").skip(1).filter_map(|call| call.split(',').next()).collect();
    assert!(sockets.contains("AF_INET") || sockets.contains("AF_INET6"), "{sockets:?}");
    for family in sockets {
        assert!(families.split(' ').any(|allowed| allowed == family), "{family}");
    }
}

/// Runs the init script and checks its exit code and output.
#[track_caller]
fn check_init_script(machine: &Machine, action: &str, code: i32, expected_output: &str) {
    let outcome = machine.shell(&format!("/etc/init.d/peermon {action}"));
    assert_eq!(outcome.code, Some(code), "{action}: {outcome:?}");
    check_contains(&format!("{}{}", outcome.stdout, outcome.stderr), &[expected_output]);
}

#[test]
fn init_script_supports_all_actions() {
    let Some(machine) = Machine::new_for_admin("ada") else { return };
    machine.install("--no-start --client-port 2981");
    check_init_script(&machine, "status", 3, "not running");
    check_init_script(&machine, "reload", 7, "not running");
    check_init_script(&machine, "stop", 0, "");
    check_init_script(&machine, "start", 0, "");
    check_init_script(&machine, "status", 0, "ada: ");
    let first_daemons = machine.daemons();
    check_init_script(&machine, "start", 0, "");
    assert_eq!(machine.daemons(), first_daemons, "a second start must not add a daemon");
    fs::write(machine.path("/etc/peermon/machines.txt"), "no host!\n").unwrap();
    check_init_script(&machine, "reload", 0, "");
    eventually_within(Duration::from_secs(10), || {
        let log = machine.stdout_of("cat /run/peermon/2981.log");
        ensure(log.contains("machines.txt"), &log)
    });
    for action in ["restart", "force-reload"] {
        let before = machine.daemons();
        check_init_script(&machine, action, 0, "");
        let after = machine.daemons();
        assert!(after.len() == 1 && after != before, "{action}: {before:?}, {after:?}");
    }
    // A configuration error does not stop the running daemon.
    let (valid_settings, daemons) = (machine.stdout_of("cat /etc/peermon/peermon.toml"), machine.daemons());
    fs::write(machine.path("/etc/peermon/peermon.toml"), format!("prot = 1\n{valid_settings}")).unwrap();
    check_init_script(&machine, "restart", 1, "prot");
    assert_eq!(machine.daemons(), daemons);
    fs::write(machine.path("/etc/peermon/peermon.toml"), valid_settings).unwrap();
    check_init_script(&machine, "stop", 0, "");
    assert_eq!(machine.daemons(), Vec::<String>::new());
    check_init_script(&machine, "", 2, "usage: ");
    check_init_script(&machine, "dance", 2, "usage: ");
    // The error is printed to the caller.
    fs::write(machine.path("/etc/peermon/peermon.toml"), "prot = 1\n").unwrap();
    check_init_script(&machine, "start", 2, "prot");
    let script = machine.stdout_of("cat /etc/init.d/peermon");
    for line in
        ["### BEGIN INIT INFO", "# Provides:", "# Required-Start:", "# Default-Start:     2 3 4 5", "### END INIT INFO"]
    {
        assert!(script.lines().any(|script_line| script_line.starts_with(line)), "{line}");
    }
}

/// Returns the command in packaging/cron/peermon-health as cron passes it to the shell.
fn health_check_command(machine: &Machine) -> String {
    let file = machine.stdout_of("cat /etc/cron.d/peermon-health");
    let line = file.lines().find(|line| line.starts_with("* * * * * root ")).expect("once a minute, as root");
    let path = file.lines().find(|line| line.starts_with("PATH=")).expect("the file sets PATH");
    assert!(line.ends_with(" 2>&1 | logger -t peermon"), "output must go to the log, not to mail: {line}");
    format!("{path}; export PATH; {}", line.trim_start_matches("* * * * * root ").replace(" | logger -t peermon", ""))
}

#[test]
fn health_check_restarts_only_unresponsive_daemon() {
    let Some(machine) = Machine::new_for_admin("ada") else { return };
    machine.install("--cron");
    let check = health_check_command(&machine);
    let daemons = machine.daemons();
    assert_eq!((machine.stdout_of(&check).as_str(), machine.daemons()), ("", daemons.clone()), "the daemon is healthy");
    // The pid file is missing, but the daemon replies.
    machine.stdout_of("mv /run/peermon/1981.pid /run/peermon/other.pid");
    assert_eq!((machine.stdout_of(&check).as_str(), machine.daemons()), ("", daemons.clone()));
    machine.stdout_of("mv /run/peermon/other.pid /run/peermon/1981.pid");
    // The process exists but does not reply.
    machine.stdout_of("kill -STOP $(cat /run/peermon/1981.pid)");
    check_contains(&machine.stdout_of(&check), &["is not responding; restarting it"]);
    let new_daemons = machine.daemons();
    assert!(new_daemons.len() == 1 && new_daemons != daemons, "{new_daemons:?}");
    assert_eq!(machine.available_hosts(), "ada\n");
    machine.stdout_of("kill -9 $(cat /run/peermon/1981.pid)");
    check_contains(&machine.stdout_of(&check), &["restarting it"]);
    assert_eq!(machine.available_hosts(), "ada\n");
    // A daemon that was stopped deliberately stays stopped.
    check_init_script(&machine, "stop", 0, "");
    assert_eq!((machine.stdout_of(&check).as_str(), machine.daemons().len()), ("", 0));
    check_init_script(&machine, "start", 0, "");
    // The check does nothing under systemd or without an init script.
    machine.stdout_of("kill -9 $(cat /run/peermon/1981.pid); mkdir -p /run/systemd/system");
    assert_eq!(machine.stdout_of(&check), "");
    machine.stdout_of("rmdir /run/systemd/system; rm /etc/init.d/peermon");
    assert_eq!(machine.stdout_of(&check), "");
}

/// Settings errors: an invalid value, a key that only tools read, invalid TOML, and errors in root's own settings.
const BAD_SETTINGS: [(&str, &str); 6] = [
    ("/etc/peermon/peermon.toml", "[choose]\npolicy = \"fast\"\n"),
    ("/etc/peermon/peermon.toml", "[ssh]\ntries = -1\n"),
    ("/etc/peermon/peermon.toml", "[gossip\nport = = 1\n"),
    ("/etc/peermon/peermon.toml", "[client]\nport = 70000\n"),
    ("/etc/peermon/peermon.toml", "[client]\nport = 2981\n"),
    ("/mnt/home of ada/.config/peermon/peermon.toml", "[client]\nsocket = \"\"\nport = 'x'\n"),
];

#[test]
fn settings_errors_never_stop_running_daemon() {
    let Some(machine) = Machine::new_for_admin("ada") else { return };
    machine.install("--cron");
    let check = health_check_command(&machine);
    // cron runs the check in root's home directory.
    let check = format!("cd '{HOME}'; {check}");
    let daemons = machine.daemons();
    machine.stdout_of(&format!("mkdir -p '{HOME}/.config/peermon'"));
    let valid_settings = machine.stdout_of("cat /etc/peermon/peermon.toml");
    for (file, bad_text) in BAD_SETTINGS {
        fs::write(machine.path(file), bad_text).unwrap();
        assert_eq!((machine.stdout_of(&check).as_str(), machine.daemons()), ("", daemons.clone()), "{bad_text}");
        check_init_script(&machine, "status", 0, "");
        check_init_script(&machine, "start", 0, "");
        // A changed port is valid, so reinstalling would restart the daemon to apply it.
        if !bad_text.contains("2981") {
            machine.install_with("PEERMON_BINARY=/mnt/peermon", "");
            assert_eq!(machine.daemons(), daemons, "install.sh, {bad_text}");
        }
        fs::write(machine.path(file), if file.starts_with("/etc") { valid_settings.as_str() } else { "" }).unwrap();
    }
    // The file is unreadable even for root, as on a file server.
    machine.stdout_of("mv /etc/peermon/peermon.toml /mnt/good; mkdir /etc/peermon/peermon.toml");
    assert_eq!((machine.stdout_of(&check).as_str(), machine.daemons()), ("", daemons.clone()));
    machine.stdout_of("rmdir /etc/peermon/peermon.toml; mv /mnt/good /etc/peermon/peermon.toml");
    // Without its socket, the daemon still replies over TCP.
    machine.stdout_of("mv /run/peermon/1981.sock /run/peermon/away");
    assert_eq!((machine.stdout_of(&check).as_str(), machine.daemons()), ("", daemons.clone()));
    machine.stdout_of("mv /run/peermon/away /run/peermon/1981.sock");
    // A hung daemon is not stopped either if it could not start again. The check reports why.
    machine.stdout_of("kill -STOP $(cat /run/peermon/1981.pid); echo 'prot = 1' >/etc/peermon/peermon.toml");
    let outcome = machine.shell(&check);
    assert_eq!((outcome.code, machine.daemons()), (Some(1), daemons), "{outcome:?}");
    check_contains(&outcome.stdout, &["unknown key 'prot'"]);
}

#[test]
fn units_have_expected_restart_and_exit_status_settings() {
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("packaging/systemd");
    for unit in ["peermon.service", "user/peermon.service"] {
        let settings = unit_settings(&dir.join(unit));
        for (key, value) in
            [("StartLimitIntervalSec", "0"), ("RuntimeDirectoryPreserve", "restart"), ("RestartSec", "0.5")]
        {
            assert!(
                settings.iter().any(|(actual_key, actual_value)| (&**actual_key, &**actual_value) == (key, value)),
                "{unit}: {key}"
            );
        }
        // These need systemd 254 or later. Older versions, as in Debian 11 and 12, would warn.
        assert!(settings.iter().all(|(key, _)| key != "RestartSteps" && key != "RestartMaxDelaySec"), "{unit}");
    }
    let dns = unit_settings(&dir.join("peermon-dns.service"));
    // An isolated updater exits with 4, which must fail the unit.
    assert!(dns.iter().all(|(key, _)| key != "SuccessExitStatus"), "{dns:?}");
}

/// Unpacks Debian's OpenRC without installing it, because the package would take over this machine's services.
const UNPACK_OPENRC: &str = r#"
set -e
cd /mnt/openrc
for package in *.deb; do dpkg-deb --extract "$package" all; done
(cd all && tar -c -- *) | tar -C / -x --keep-directory-symlink
mkdir -p /run/openrc && echo default >/run/openrc/softlevel
mkdir -p /etc/runlevels/default
# Do not start any of this machine's other services.
rm -f /etc/runlevels/*/*
# The insserv package would provide this file for init scripts.
touch /etc/insserv.conf
"#;

#[test]
fn openrc_manages_daemon() {
    let Some(machine) = Machine::new_for_admin("ada") else { return };
    // Download outside the test machine, which has no network access.
    let debs = tempfile::tempdir().unwrap();
    let download = Command::new("apt-get")
        .args(["-qq", "-o", "APT::Sandbox::User=root", "download", "openrc", "librc1", "libeinfo1"])
        .current_dir(debs.path())
        .output();
    match download {
        Ok(output) if output.status.success() => {}
        Ok(output) => {
            return skip::because(&format!("cannot download OpenRC: {}", String::from_utf8_lossy(&output.stderr)));
        }
        Err(_) => return skip::because("apt-get is not installed"),
    }
    fs::create_dir(machine.path("/mnt/openrc")).unwrap();
    for file in fs::read_dir(debs.path()).unwrap().map(Result::unwrap) {
        fs::copy(file.path(), machine.path("/mnt/openrc").join(file.file_name())).unwrap();
    }
    machine.stdout_of(UNPACK_OPENRC);
    machine.install("--cron --no-start");
    assert!(machine.stdout_of("head -n 1 /etc/init.d/peermon").ends_with("/openrc-run\n"));
    check_contains(&machine.stdout_of("rc-update show default"), &["peermon |"]);
    // Enter the default runlevel, as at boot.
    machine.stdout_of("openrc default");
    assert_eq!(machine.available_hosts(), "ada\n");
    let first_daemons = machine.daemons();
    check_contains(&machine.stdout_of("rc-service peermon status"), &["ada: ", "status: started"]);
    machine.stdout_of("rc-service --quiet peermon status");
    machine.stdout_of("rc-service peermon reload");
    machine.stdout_of("rc-service peermon restart");
    let restarted_daemons = machine.daemons();
    assert!(
        restarted_daemons.len() == 1 && restarted_daemons != first_daemons,
        "{first_daemons:?}, then {restarted_daemons:?}"
    );
    // A configuration error does not stop the running daemon.
    machine.stdout_of("cp /etc/peermon/peermon.toml /mnt/good; echo 'prot = 1' >>/etc/peermon/peermon.toml");
    assert_ne!(machine.shell("rc-service peermon restart").code, Some(0));
    assert_eq!(machine.daemons(), restarted_daemons);
    machine.stdout_of("cp /mnt/good /etc/peermon/peermon.toml");
    let check = health_check_command(&machine);
    assert_eq!((machine.stdout_of(&check).as_str(), machine.daemons()), ("", restarted_daemons.clone()));
    machine.stdout_of("kill -9 $(cat /run/peermon/1981.pid)");
    check_contains(&machine.stdout_of(&check), &["restarting it"]);
    assert_eq!(machine.available_hosts(), "ada\n");
    machine.stdout_of("rc-service peermon stop");
    let status = machine.shell("rc-service peermon status");
    assert!(status.code != Some(0) && !status.stdout.contains("started"), "{status:?}");
    assert_eq!((machine.stdout_of(&check).as_str(), machine.daemons().len()), ("", 0));
    machine.stdout_of("rc-service peermon start");
    assert_eq!(machine.available_hosts(), "ada\n");
    machine.install("--uninstall --purge");
    assert_eq!((machine.daemons().len(), machine.shell("rc-update show | grep peermon").code), (0, Some(1)));
    assert!(!machine.path("/etc/init.d/peermon").exists() && !machine.path("/usr/local/share/peermon").exists());
}
