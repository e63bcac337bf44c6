//! What starts the machine's own daemon and keeps it alive: units, init script, health check.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::net::UnixDatagram;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};

use crate::install_system::check_contains;
use crate::machine::{HOME, Machine};
use crate::skip;

/// The units in packaging/systemd. Those of users lie in a folder of their own.
fn units() -> Vec<PathBuf> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("packaging/systemd");
    let paths = fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    let units: Vec<PathBuf> = paths.filter(|path| path.is_file()).collect();
    assert!(units.iter().any(|unit| unit.ends_with("peermon.service")), "{units:?}");
    units
}

/// The settings of a unit, without comments.
fn settings(unit: &Path) -> Vec<(String, String)> {
    let text = fs::read_to_string(unit).unwrap();
    let lines = text.lines().filter(|line| !line.starts_with('#'));
    lines.filter_map(|line| line.split_once('=')).map(|(key, value)| (key.into(), value.into())).collect()
}

/// What would falsify or stop what the daemon reports.
const FORBIDDEN: [&str; 7] =
    ["ProcSubset", "IPAddressDeny", "PrivateNetwork", "CPUQuota", "AllowedCPUs", "MemoryMax", "MemoryHigh"];

#[test]
fn units_are_sandboxed_without_distorting_metrics() {
    for unit in units() {
        // What reads GPUs has no use for a network.
        let needs_none =
            |key: &str| unit.ends_with("peermon-sense.service") && ["IPAddressDeny", "PrivateNetwork"].contains(&key);
        for (key, _) in settings(&unit) {
            assert!(!FORBIDDEN.contains(&key.as_str()) || needs_none(&key), "{}: {key}", unit.display());
        }
        if unit.extension().is_none_or(|extension| extension != "service") {
            continue;
        }
        let Ok(output) =
            Command::new("systemd-analyze").args(["security", "--offline=true", "--no-pager"]).arg(&unit).output()
        else {
            return skip::because("no systemd-analyze here");
        };
        let said = String::from_utf8_lossy(&output.stdout);
        let (_, exposure) = said.split_once("Overall exposure level for ").unwrap_or_else(|| panic!("{output:?}"));
        let exposure: f64 = exposure.split_whitespace().nth(1).unwrap().parse().unwrap();
        // 0.2 of it is that the daemon sees which user asks. Netlink, which only the daemon may use, adds 0.1.
        let limit = if unit.ends_with("peermon.service") { 1.3 } else { 1.2 };
        assert!(exposure <= limit, "{}: {exposure}", unit.display());
    }
}

#[test]
fn the_unit_is_restarted_watched_and_speaks_to_systemd() {
    let unit = units().into_iter().find(|unit| unit.ends_with("peermon.service")).unwrap();
    let settings = settings(&unit);
    let value = |key: &str| settings.iter().find(|(found, _)| found == key).map(|(_, value)| value.as_str());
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
fn every_unit_is_one_that_systemd_takes_as_installed() {
    let Some(machine) = Machine::of_an_administrator("ada") else { return };
    if machine.shell("command -v systemd-analyze").code != Some(0) {
        return skip::because("no systemd-analyze here");
    }
    machine.install("--no-start");
    // Other units of this machine may have faults of their own.
    let outcome = machine.shell("systemd-analyze verify --man=yes /usr/local/lib/systemd/system/peermon*");
    let about_ours: Vec<&str> = outcome.stderr.lines().filter(|line| line.contains("peermon")).collect();
    assert_eq!((outcome.code, about_ours), (Some(0), vec![]), "{outcome:?}");
}

/// Starts what it is given as `peermon.service` has it, as far as that can be had without systemd: the file system cannot be
/// written but for the runtime folder, homes and devices are away, and no capability is left.
const UNDER_THE_UNIT: &str = r#"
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
! touch /etc/written /usr/written /tmp/written 2>/dev/null
umask 077
setpriv --reuid=peermon --regid=peermon --clear-groups --no-new-privs --inh-caps=-all --bounding-set=-all \
    env NOTIFY_SOCKET=/run/peermon/notify WATCHDOG_USEC=1000000 $* \
    /usr/local/bin/peermon daemon </dev/null >/dev/null 2>/run/peermon/said &
wait $!
"#;

/// What the daemon tells systemd, until `wanted` comes.
#[track_caller]
fn wait_for(socket: &UnixDatagram, wanted: &str) {
    let begin = Instant::now();
    let mut said = String::new();
    while begin.elapsed() < Duration::from_secs(20) {
        let mut bytes = [0; 256];
        if let Ok(count) = socket.recv(&mut bytes) {
            said += &String::from_utf8_lossy(&bytes[..count]);
            said.push('\n');
            if said.contains(wanted) {
                return;
            }
        }
    }
    panic!("no {wanted} in {said}");
}

/// Runs the daemon under its unit with `tracer` before it, and checks that all of it works.
fn check_under_the_unit(machine: &Machine, tracer: &str) {
    machine.said("install -d -o peermon -g peermon -m 755 /run/peermon; rm -f /run/peermon/notify");
    // A path through /proc is too long for a socket's name; this one is not.
    let socket = UnixDatagram::bind(machine.path("/run/peermon/notify")).unwrap();
    socket.set_read_timeout(Some(Duration::from_millis(200))).unwrap();
    machine.said("chmod 777 /run/peermon/notify");
    fs::write(machine.path("/mnt/under"), UNDER_THE_UNIT).unwrap();
    let mut daemon = machine.command("unshare").args(["--mount", "sh", "/mnt/under", tracer]).spawn().unwrap();
    wait_for(&socket, "READY=1");
    wait_for(&socket, "WATCHDOG=1");
    assert_eq!(machine.offered(), "ada\n");
    let figures = machine.said("peermon query --output csv --fields load1,cores,memory_total_bytes");
    let figures: Vec<&str> = figures.lines().nth(1).unwrap().split(',').collect();
    assert!(figures.iter().all(|figure| figure.parse::<f64>().is_ok()), "nothing is unknown: {figures:?}");
    // Each user's own jobs count in full for that user, and for nobody else.
    let as_user = |user: u32, command: &str| {
        machine.said(&format!(
            "setpriv --reuid={user} --regid={user} --clear-groups env -i PATH=$PATH HOME=/ peermon {command}"
        ))
    };
    as_user(4_001, "mpigen --num 1 --slots 64 -");
    let pending =
        |user| as_user(user, "query --output csv --fields pending").lines().nth(1).unwrap().parse::<f64>().unwrap();
    let (own, others) = (pending(4_001), pending(4_002));
    assert!(own > 2.0 * others && others > 0.0, "{own} {others}");
    // And no user tells others what this host has.
    machine.said(
        "install -d /srv/facts && printf '#!/bin/sh\necho licences=99\n' >/srv/facts/a && chmod 755 /srv/facts/a",
    );
    let told = machine.shell("setpriv --reuid=4001 --regid=4001 --clear-groups env -i PATH=$PATH HOME=/ peermon sense --programs /srv/facts --once");
    check_contains(&told.stderr, &["only this host's own sensors may submit metrics"]);
    let daemons = machine.daemons();
    let process = daemons[0].trim_start_matches("/proc/").trim_end_matches("/exe");
    let status = machine.said(&format!("cat /proc/{process}/status"));
    check_contains(&status, &["CapEff:\t0000000000000000", "CapBnd:\t0000000000000000", "NoNewPrivs:\t1"]);
    machine.said(&format!("kill -HUP {process}"));
    wait_for(&socket, "RELOADING=1");
    wait_for(&socket, "READY=1");
    machine.said(&format!("kill -TERM {process}"));
    wait_for(&socket, "STOPPING=1");
    assert!(daemon.wait().unwrap().success());
}

#[test]
fn the_daemon_works_under_what_its_unit_asks_for() {
    let Some(machine) = Machine::of_an_administrator("ada") else { return };
    machine.install("--no-start --new-key --interval 0.5");
    check_under_the_unit(&machine, "");
}

/// Names of system calls in a set of systemd's, sets within it opened.
fn calls_in(machine: &Machine, set: &str) -> BTreeSet<String> {
    let mut calls = BTreeSet::new();
    for line in machine.said(&format!("systemd-analyze syscall-filter --no-pager {set}")).lines().map(str::trim) {
        if line.starts_with('@') && line != set {
            calls.extend(calls_in(machine, line));
        } else if !line.starts_with(['#', '@']) && !line.is_empty() {
            calls.insert(line.to_owned());
        }
    }
    calls
}

#[test]
fn the_daemon_makes_no_system_call_that_its_unit_forbids() {
    let Some(machine) = Machine::of_an_administrator("ada") else { return };
    for tool in ["systemd-analyze", "strace"] {
        if machine.shell(&format!("command -v {tool}")).code != Some(0) {
            return skip::because(&format!("no {tool} here"));
        }
    }
    let mut allowed = BTreeSet::new();
    let unit = units().into_iter().find(|unit| unit.ends_with("peermon.service")).unwrap();
    for (_, sets) in settings(&unit).iter().filter(|(key, _)| key == "SystemCallFilter") {
        for set in sets.trim_start_matches('~').split(' ') {
            let calls = calls_in(&machine, set);
            allowed = if sets.starts_with('~') { &allowed - &calls } else { &allowed | &calls };
        }
    }
    assert!(allowed.contains("sendmsg") && !allowed.contains("setuid") && !allowed.contains("mount"));
    // More files are allowed than are asked for by the limit in the unit; asking fails, and the daemon goes on.
    allowed.insert("prlimit64".to_owned());
    machine.install("--no-start --interval 0.5");
    check_under_the_unit(&machine, "strace -f -qq -e signal=none -o /run/peermon/calls");
    let traced = machine.said("cat /run/peermon/calls");
    let lines = traced.lines().filter_map(|line| line.split_once(' ')).map(|(_, call)| call.trim_start());
    let made: BTreeSet<String> = lines
        .filter(|call| !call.starts_with("<..."))
        .filter_map(|call| call.split_once('(').map(|(name, _)| name.to_owned()))
        .collect();
    assert!(made.contains("sendto") || made.contains("sendmsg"), "{made:?}");
    assert_eq!(made.difference(&allowed).collect::<Vec<_>>(), Vec::<&String>::new());
    // The other filters of the unit: memory that is written and executed, kinds of sockets.
    assert!(!traced.contains("PROT_WRITE|PROT_EXEC"), "{traced}");
    let families = settings(&unit).into_iter().find(|(key, _)| key == "RestrictAddressFamilies").unwrap().1;
    let sockets: BTreeSet<&str> = traced.split(" socket(").skip(1).filter_map(|call| call.split(',').next()).collect();
    assert!(sockets.contains("AF_INET") || sockets.contains("AF_INET6"), "{sockets:?}");
    for family in sockets {
        assert!(families.split(' ').any(|allowed| allowed == family), "{family}");
    }
}

/// Runs the init script, and checks how it ends and what it says.
#[track_caller]
fn check_init(machine: &Machine, action: &str, code: i32, said: &str) {
    let outcome = machine.shell(&format!("/etc/init.d/peermon {action}"));
    assert_eq!(outcome.code, Some(code), "{action}: {outcome:?}");
    check_contains(&format!("{}{}", outcome.stdout, outcome.stderr), &[said]);
}

#[test]
fn the_init_script_starts_stops_restarts_reloads_and_says_how_it_is() {
    let Some(machine) = Machine::of_an_administrator("ada") else { return };
    machine.install("--no-start --client-port 2981");
    check_init(&machine, "status", 3, "not running");
    check_init(&machine, "reload", 7, "not running");
    check_init(&machine, "stop", 0, "");
    check_init(&machine, "start", 0, "");
    check_init(&machine, "status", 0, "ada: ");
    let first = machine.daemons();
    check_init(&machine, "start", 0, "");
    assert_eq!(machine.daemons(), first, "one is enough");
    fs::write(machine.path("/etc/peermon/machines.txt"), "no host!\n").unwrap();
    check_init(&machine, "reload", 0, "");
    let begin = Instant::now();
    while !machine.said("cat /run/peermon/2981.log").contains("machines.txt") {
        assert!(begin.elapsed() < Duration::from_secs(10), "{}", machine.said("cat /run/peermon/2981.log"));
        thread::sleep(Duration::from_millis(50));
    }
    for action in ["restart", "force-reload"] {
        let before = machine.daemons();
        check_init(&machine, action, 0, "");
        let after = machine.daemons();
        assert!(after.len() == 1 && after != before, "{action}: {before:?}, {after:?}");
    }
    // A slip takes down nobody who serves.
    let (good, daemons) = (machine.said("cat /etc/peermon/peermon.toml"), machine.daemons());
    fs::write(machine.path("/etc/peermon/peermon.toml"), format!("prot = 1\n{good}")).unwrap();
    check_init(&machine, "restart", 1, "prot");
    assert_eq!(machine.daemons(), daemons);
    fs::write(machine.path("/etc/peermon/peermon.toml"), good).unwrap();
    check_init(&machine, "stop", 0, "");
    assert_eq!(machine.daemons(), Vec::<String>::new());
    check_init(&machine, "", 2, "usage: ");
    check_init(&machine, "dance", 2, "usage: ");
    // What is wrong is said where it is typed.
    fs::write(machine.path("/etc/peermon/peermon.toml"), "prot = 1\n").unwrap();
    check_init(&machine, "start", 2, "prot");
    let script = machine.said("cat /etc/init.d/peermon");
    for line in
        ["### BEGIN INIT INFO", "# Provides:", "# Required-Start:", "# Default-Start:     2 3 4 5", "### END INIT INFO"]
    {
        assert!(script.lines().any(|found| found.starts_with(line)), "{line}");
    }
}

/// The line of packaging/cron/peermon-health, as cron gives it to a shell.
fn health_check(machine: &Machine) -> String {
    let file = machine.said("cat /etc/cron.d/peermon-health");
    let line = file.lines().find(|line| line.starts_with("* * * * * root ")).expect("once a minute, as root");
    let path = file.lines().find(|line| line.starts_with("PATH=")).expect("cron has none of its own");
    assert!(line.ends_with(" 2>&1 | logger -t peermon"), "no mail: {line}");
    format!("{path}; export PATH; {}", line.trim_start_matches("* * * * * root ").replace(" | logger -t peermon", ""))
}

#[test]
fn the_health_check_starts_the_daemon_again_when_it_does_not_answer_and_only_then() {
    let Some(machine) = Machine::of_an_administrator("ada") else { return };
    machine.install("--cron");
    let check = health_check(&machine);
    let daemons = machine.daemons();
    assert_eq!((machine.said(&check).as_str(), machine.daemons()), ("", daemons.clone()), "it answers");
    // Nobody finds it by looking for a process, and it answers.
    machine.said("mv /run/peermon/1981.pid /run/peermon/other.pid");
    assert_eq!((machine.said(&check).as_str(), machine.daemons()), ("", daemons.clone()));
    machine.said("mv /run/peermon/other.pid /run/peermon/1981.pid");
    // There it is, and it does not answer.
    machine.said("kill -STOP $(cat /run/peermon/1981.pid)");
    check_contains(&machine.said(&check), &["is not responding; restarting it"]);
    let now = machine.daemons();
    assert!(now.len() == 1 && now != daemons, "{now:?}");
    assert_eq!(machine.offered(), "ada\n");
    machine.said("kill -9 $(cat /run/peermon/1981.pid)");
    check_contains(&machine.said(&check), &["restarting it"]);
    assert_eq!(machine.offered(), "ada\n");
    // Who stopped it wants it stopped.
    check_init(&machine, "stop", 0, "");
    assert_eq!((machine.said(&check).as_str(), machine.daemons().len()), ("", 0));
    check_init(&machine, "start", 0, "");
    // Where systemd runs it is systemd's affair, and without an init script nobody's.
    machine.said("kill -9 $(cat /run/peermon/1981.pid); mkdir -p /run/systemd/system");
    assert_eq!(machine.said(&check), "");
    machine.said("rmdir /run/systemd/system; rm /etc/init.d/peermon");
    assert_eq!(machine.said(&check), "");
}

/// Slips in settings: a value, a key that only tools read, a word that is no TOML, and one in root's private settings.
const SLIPS: [(&str, &str); 6] = [
    ("/etc/peermon/peermon.toml", "[choose]\npolicy = \"fast\"\n"),
    ("/etc/peermon/peermon.toml", "[ssh]\ntries = -1\n"),
    ("/etc/peermon/peermon.toml", "[gossip\nport = = 1\n"),
    ("/etc/peermon/peermon.toml", "[client]\nport = 70000\n"),
    ("/etc/peermon/peermon.toml", "[client]\nport = 2981\n"),
    ("/mnt/home of ada/.config/peermon/peermon.toml", "[client]\nsocket = \"\"\nport = 'x'\n"),
];

#[test]
fn a_slip_in_any_settings_file_ends_no_daemon_that_serves() {
    let Some(machine) = Machine::of_an_administrator("ada") else { return };
    machine.install("--cron");
    let check = health_check(&machine);
    // As cron runs it: in root's home.
    let check = format!("cd '{HOME}'; {check}");
    let daemons = machine.daemons();
    machine.said(&format!("mkdir -p '{HOME}/.config/peermon'"));
    let good = machine.said("cat /etc/peermon/peermon.toml");
    for (file, slip) in SLIPS {
        fs::write(machine.path(file), slip).unwrap();
        assert_eq!((machine.said(&check).as_str(), machine.daemons()), ("", daemons.clone()), "{slip}");
        check_init(&machine, "status", 0, "");
        check_init(&machine, "start", 0, "");
        // Another port is no slip: who installs again wants it to be used.
        if !slip.contains("2981") {
            machine.install_with("PEERMON_BINARY=/mnt/peermon", "");
            assert_eq!(machine.daemons(), daemons, "install.sh, {slip}");
        }
        fs::write(machine.path(file), if file.starts_with("/etc") { good.as_str() } else { "" }).unwrap();
    }
    // Nobody can read it: root's rights do not help on a file server.
    machine.said("mv /etc/peermon/peermon.toml /mnt/good; mkdir /etc/peermon/peermon.toml");
    assert_eq!((machine.said(&check).as_str(), machine.daemons()), ("", daemons.clone()));
    machine.said("rmdir /etc/peermon/peermon.toml; mv /mnt/good /etc/peermon/peermon.toml");
    // Without a socket it serves at its port.
    machine.said("mv /run/peermon/1981.sock /run/peermon/away");
    assert_eq!((machine.said(&check).as_str(), machine.daemons()), ("", daemons.clone()));
    machine.said("mv /run/peermon/away /run/peermon/1981.sock");
    // One that hangs is not ended either where it could not start again, and that is said.
    machine.said("kill -STOP $(cat /run/peermon/1981.pid); echo 'prot = 1' >/etc/peermon/peermon.toml");
    let outcome = machine.shell(&check);
    assert_eq!((outcome.code, machine.daemons()), (Some(1), daemons), "{outcome:?}");
    check_contains(&outcome.stdout, &["unknown key 'prot'"]);
}

#[test]
fn units_come_back_however_often_a_start_failed_and_too_few_hosts_for_dns_are_no_failed_unit() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("packaging/systemd");
    for unit in ["peermon.service", "user/peermon.service"] {
        let settings = settings(&folder.join(unit));
        for (key, value) in
            [("StartLimitIntervalSec", "0"), ("RuntimeDirectoryPreserve", "restart"), ("RestartSec", "0.5")]
        {
            assert!(settings.iter().any(|(found, said)| (&**found, &**said) == (key, value)), "{unit}: {key}");
        }
        // Known to systemd 254 and later only; older ones, as Debian 11's and 12's, would complain.
        assert!(settings.iter().all(|(key, _)| key != "RestartSteps" && key != "RestartMaxDelaySec"), "{unit}");
    }
    let dns = settings(&folder.join("peermon-dns.service"));
    assert!(dns.contains(&("SuccessExitStatus".to_owned(), "4".to_owned())), "{dns:?}");
}

/// Debian's OpenRC, laid down without being installed: a package would make itself the one that starts this machine's services.
const OPENRC: &str = r#"
set -e
cd /mnt/openrc
for package in *.deb; do dpkg-deb --extract "$package" all; done
tar -C all -c . | tar -C / -x --keep-directory-symlink
mkdir -p /run/openrc && echo default >/run/openrc/softlevel
mkdir -p /etc/runlevels/default
# Nothing else of this machine is to be started with it.
rm -f /etc/runlevels/*/*
# As its package insserv has it, for the scripts of init.
touch /etc/insserv.conf
"#;

#[test]
fn openrc_starts_it_with_the_machine_and_restarts_reloads_and_checks_it() {
    let Some(machine) = Machine::of_an_administrator("ada") else { return };
    // From this machine, since that one is alone.
    let debs = tempfile::tempdir().unwrap();
    let download = Command::new("apt-get")
        .args(["-qq", "-o", "APT::Sandbox::User=root", "download", "openrc", "librc1", "libeinfo1"])
        .current_dir(debs.path())
        .output();
    match download {
        Ok(output) if output.status.success() => {}
        Ok(output) => {
            return skip::because(&format!("no OpenRC could be had: {}", String::from_utf8_lossy(&output.stderr)));
        }
        Err(_) => return skip::because("no apt-get here"),
    }
    fs::create_dir(machine.path("/mnt/openrc")).unwrap();
    for file in fs::read_dir(debs.path()).unwrap().map(Result::unwrap) {
        fs::copy(file.path(), machine.path("/mnt/openrc").join(file.file_name())).unwrap();
    }
    machine.said(OPENRC);
    machine.install("--cron --no-start");
    assert!(machine.said("head -n 1 /etc/init.d/peermon").ends_with("/openrc-run\n"));
    check_contains(&machine.said("rc-update show default"), &["peermon |"]);
    // As when the machine comes up.
    machine.said("openrc default");
    assert_eq!(machine.offered(), "ada\n");
    let first = machine.daemons();
    check_contains(&machine.said("rc-service peermon status"), &["ada: "]);
    machine.said("rc-service peermon reload");
    machine.said("rc-service peermon restart");
    let second = machine.daemons();
    assert!(second.len() == 1 && second != first, "{first:?}, then {second:?}");
    // A slip takes down nobody.
    machine.said("cp /etc/peermon/peermon.toml /mnt/good; echo 'prot = 1' >>/etc/peermon/peermon.toml");
    assert_ne!(machine.shell("rc-service peermon restart").code, Some(0));
    assert_eq!(machine.daemons(), second);
    machine.said("cp /mnt/good /etc/peermon/peermon.toml");
    let check = health_check(&machine);
    assert_eq!((machine.said(&check).as_str(), machine.daemons()), ("", second.clone()));
    machine.said("kill -9 $(cat /run/peermon/1981.pid)");
    check_contains(&machine.said(&check), &["restarting it"]);
    assert_eq!(machine.offered(), "ada\n");
    machine.said("rc-service peermon stop");
    assert_eq!((machine.said(&check).as_str(), machine.daemons().len()), ("", 0));
    machine.said("rc-service peermon start");
    assert_eq!(machine.offered(), "ada\n");
    machine.install("--uninstall --purge");
    assert_eq!((machine.daemons().len(), machine.shell("rc-update show | grep peermon").code), (0, Some(1)));
    assert!(!machine.path("/etc/init.d/peermon").exists() && !machine.path("/usr/local/share/peermon").exists());
}
