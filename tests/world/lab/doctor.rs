//! `peermon doctor` on real hosts: a healthy host passes, and a single fault fails only the matching check.

use std::fs::{self, Permissions};
use std::io::Write;
use std::net::{SocketAddr, TcpListener, UdpSocket};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use nix::sys::signal::Signal;
use peermon::admin::doctor::check::DoctorCheck;

use super::accounts::{PEERMON_UID, in_multi_user_lab, make_world_accessible, with_system_daemon, write_group_file};
use super::harness::{Host, Lab, binary, key_file_text};
use super::{in_lab, in_lab_with_nft};
use crate::command::run_as_user_prefix;
use crate::skip;

const SECOND: Duration = Duration::from_secs(1);

/// The UID of an unprivileged user. No real account uses it.
const OTHER_UID: u32 = 64_335;

/// The result of one check.
#[derive(Clone, Debug)]
struct CheckResult {
    verdict: String,
    message: String,
    fix: Option<String>,
}

/// The result of one `peermon doctor` run.
#[derive(Debug)]
struct DoctorReport {
    exit_code: Option<i32>,
    elapsed: Duration,
    checks: Vec<(String, CheckResult)>,
}

impl DoctorReport {
    fn run(host: &Host, args: &[&str]) -> Self {
        let start = Instant::now();
        let output = host.run(&[&["doctor", "--json"], args].concat());
        Self::parse(&output, start.elapsed())
    }

    fn parse(output: &Output, elapsed: Duration) -> Self {
        let stdout = String::from_utf8_lossy(&output.stdout);
        let json: serde_json::Value =
            serde_json::from_str(&stdout).unwrap_or_else(|error| panic!("{error}: {stdout} {:?}", output.stderr));
        let to_string = |value: &serde_json::Value| value.as_str().map(str::to_owned);
        let checks = json["checks"].as_array().unwrap().iter().map(|check| {
            let result = CheckResult {
                verdict: to_string(&check["verdict"]).unwrap(),
                message: to_string(&check["says"]).unwrap(),
                fix: to_string(&check["fix"]),
            };
            (to_string(&check["check"]).unwrap(), result)
        });
        let report = Self { exit_code: output.status.code(), elapsed, checks: checks.collect() };
        let names: Vec<&str> = report.checks.iter().map(|(name, _)| name.as_str()).collect();
        assert_eq!(names, DoctorCheck::ALL.map(DoctorCheck::name), "all checks must appear in order");
        let has_failure = report.checks.iter().any(|(_, result)| result.verdict == "FAIL");
        assert_eq!(report.exit_code, Some(i32::from(has_failure)), "{report:?}");
        report
    }

    /// The checks that are not `ok`, with their names.
    fn problems(&self) -> Vec<&(String, CheckResult)> {
        self.checks.iter().filter(|(_, result)| result.verdict != "ok").collect()
    }

    /// Asserts that `check` has this verdict and message, and that all other checks are `ok` or skipped.
    #[track_caller]
    fn assert_only_problem(&self, check: DoctorCheck, verdict: &str, message: &str) -> &CheckResult {
        let problems: Vec<_> = self.problems().into_iter().filter(|(_, result)| result.verdict != "skip").collect();
        let [(name, result)] = problems[..] else { panic!("expected only {check:?} to fail: {self:#?}") };
        assert_eq!((name.as_str(), result.verdict.as_str()), (check.name(), verdict), "{self:#?}");
        assert!(result.message.contains(message), "'{message}': {result:?}");
        assert!(result.fix.as_ref().is_some_and(|fix| !fix.is_empty()), "{result:?}");
        result
    }
}

/// Sends an SSH banner to every connection until it is dropped.
struct FakeSshd(SocketAddr, std::sync::Arc<std::sync::atomic::AtomicBool>);

impl FakeSshd {
    fn start(host: &Host) -> Self {
        let listener = host.network.within(|| TcpListener::bind("0.0.0.0:22")).unwrap();
        let address = SocketAddr::new(host.address, 22);
        let stop_flag = std::sync::Arc::new(std::sync::atomic::AtomicBool::new(false));
        let should_stop = std::sync::Arc::clone(&stop_flag);
        listener.set_nonblocking(true).unwrap();
        thread::spawn(move || {
            while !should_stop.load(std::sync::atomic::Ordering::Relaxed) {
                if let Ok((mut stream, _)) = listener.accept() {
                    let _ = stream.write_all(b"SSH-2.0-OpenSSH_stand_in\r\n");
                }
                thread::sleep(Duration::from_millis(2));
            }
        });
        Self(address, stop_flag)
    }
}

impl Drop for FakeSshd {
    fn drop(&mut self) {
        self.1.store(true, std::sync::atomic::Ordering::Relaxed);
    }
}

/// Three hosts with a key and no daemons yet, adjusted by `configure`. The tests run the doctor on the first.
fn prepared_lab(configure: impl FnOnce(&mut Lab)) -> (Lab, FakeSshd) {
    let mut lab = Lab::seeded(3, 3);
    for host in lab.hosts() {
        host.write_secret("gossip.key", &key_file_text(1));
    }
    configure(&mut lab);
    let sshd = FakeSshd::start(&lab[0]);
    (lab, sshd)
}

/// Starts all daemons and waits until the first knows `host_count` hosts.
fn start_and_wait(lab: &mut Lab, host_count: usize) {
    let start = lab.start();
    lab.wait_until("the hosts converge", SECOND * 5, start, |lab| {
        let table = lab[0].table().map_err(|error| error.to_string())?;
        let known =
            table.hosts.iter().filter(|host| host.state.is_available() && host.load1_hundredths.is_some()).count();
        if known == host_count { Ok(()) } else { Err(format!("{known} of {host_count}")) }
    });
}

/// Like [`prepared_lab`], with running daemons.
fn running_lab(configure: impl FnOnce(&mut Lab)) -> (Lab, FakeSshd) {
    let (mut lab, sshd) = prepared_lab(configure);
    start_and_wait(&mut lab, 3);
    (lab, sshd)
}

/// Runs a shell command as root in the host's network.
#[track_caller]
fn run_shell(host: &Host, script: &str) {
    let mut command = Command::new("sh");
    command.args(["-c", script]).stdin(Stdio::null());
    let output = host.network.within(|| command.output()).unwrap();
    assert!(output.status.success(), "{script}: {output:?}");
}

/// Runs the doctor as this user on a host with a system daemon.
fn doctor_as_user(host: &Host, uid: u32) -> DoctorReport {
    let mut command = host.program(Path::new(&host.wrapper[0]));
    command.args(&host.wrapper[1..]).args(run_as_user_prefix(uid));
    command.arg(binary()).args(["doctor", "--json"]).stdin(Stdio::null());
    DoctorReport::parse(&host.network.within(|| command.output()).unwrap(), Duration::ZERO)
}

#[track_caller]
fn assert_healthy(host: &Host) {
    let report = DoctorReport::run(host, &[]);
    assert!(report.problems().is_empty(), "{:?}", report.problems());
}

#[test]
fn healthy_host_passes_all_checks() {
    in_lab(|| {
        let (lab, _sshd) = running_lab(|_| {});
        let report = DoctorReport::run(&lab[0], &[]);
        assert_eq!((report.problems().len(), report.exit_code), (0, Some(0)), "{report:#?}");
        assert!(report.elapsed < SECOND * 20, "{report:?}");
        // An immediate second run gives the same result.
        assert_healthy(&lab[0]);
        let output = lab[0].run(&["doctor"]);
        let text = String::from_utf8(output.stdout).unwrap();
        assert_eq!(text.lines().filter(|line| line.starts_with("ok  ")).count(), DoctorCheck::ALL.len(), "{text}");
    });
}

#[test]
fn reports_missing_daemon_and_runs_other_checks() {
    in_lab(|| {
        let (lab, _sshd) = prepared_lab(|_| {});
        let report = DoctorReport::run(&lab[0], &["--user"]);
        let result = report.assert_only_problem(
            DoctorCheck::Daemon,
            "FAIL",
            "no daemon answers, and UDP port 1288 is not in use",
        );
        assert_eq!(result.fix.as_deref(), Some("peermon daemon --user --detach"));
        let skipped = report.problems().len() - 1;
        assert_eq!(skipped, 6, "reached, seeds, twins, mixture, drops, sensors: {report:#?}");
        // Another process has the port.
        let blocker = lab[0].network.within(|| UdpSocket::bind("0.0.0.0:1289")).unwrap();
        let report = DoctorReport::run(&lab[0], &["--user"]);
        let result = report.assert_only_problem(DoctorCheck::Daemon, "FAIL", "UDP port 1289 is in use by ");
        assert!(result.message.contains(&format!("(process {})", std::process::id())), "{result:?}");
        assert!(result.fix.as_ref().unwrap().starts_with(&format!("kill {}", std::process::id())), "{result:?}");
        drop(blocker);
    });
}

#[test]
fn reports_last_error_from_detached_daemon_log() {
    in_lab(|| {
        let (lab, _sshd) = prepared_lab(|_| {});
        let log = lab[0].socket().with_extension("log");
        fs::create_dir_all(log.parent().unwrap()).unwrap();
        fs::write(log, "2026-01-01T00:00:00Z ERROR a bug: too tired\n2026-01-01T00:00:01Z  INFO stopping\n").unwrap();
        let report = DoctorReport::run(&lab[0], &["--user"]);
        report.assert_only_problem(DoctorCheck::Daemon, "FAIL", "last error in the log: a bug: too tired");
    });
}

#[test]
fn distinguishes_suspended_daemon_from_missing_one() {
    in_lab(|| {
        let (mut lab, _sshd) = running_lab(|_| {});
        lab[0].daemon().signal(Signal::SIGSTOP);
        let report = DoctorReport::run(&lab[0], &["--user"]);
        lab[0].daemon().signal(Signal::SIGCONT);
        let result = report.assert_only_problem(DoctorCheck::Daemon, "FAIL", "did not answer within 2 s: its process ");
        assert_eq!(result.fix.as_deref(), Some(&*format!("kill -CONT {}", lab[0].daemon().pid())));
    });
}

#[test]
fn reports_invalid_config_files_with_fixes() {
    in_lab(|| {
        let (lab, _sshd) = running_lab(|_| {});
        let host = &lab[0];
        let mode =
            |file: &str, mode| fs::set_permissions(host.config_path(file), Permissions::from_mode(mode)).unwrap();
        let seeds = fs::read_to_string(host.config_path("machines.txt")).unwrap();
        let check_files = |verdict, message: &str, fix: &str| {
            let report = DoctorReport::run(host, &[]);
            let result = report.assert_only_problem(DoctorCheck::Files, verdict, message);
            assert!(result.fix.as_ref().unwrap().contains(fix), "'{fix}': {result:?}");
        };
        host.write_config("peermon.toml", "[gossip]\nintervall = 5\n");
        check_files("FAIL", "peermon.toml:2: unknown key 'intervall'", "fix that line");
        host.write_config("peermon.toml", "[gossip\n");
        check_files("FAIL", "peermon.toml:1: ", "fix that line");
        fs::remove_file(host.config_path("peermon.toml")).unwrap();

        host.write_config("machines.txt", &format!("{seeds}300.1.2.3.4\n"));
        check_files("warn", "machines.txt:4: '300.1.2.3.4' is neither", "fix line 4");
        host.write_config("machines.txt", &seeds);
        mode("machines.txt", 0o666);
        check_files("FAIL", "machines.txt is world-writable (mode 0666)", "chmod go-w ");
        mode("machines.txt", 0o644);

        host.write_config("valid_ips.txt", "lab\n");
        check_files("FAIL", "valid_ips.txt contains no valid address prefix", "CIDR");
        fs::remove_file(host.config_path("valid_ips.txt")).unwrap();

        mode("gossip.key", 0o644);
        check_files("FAIL", "gossip.key is accessible to other users (mode 0644)", "chmod 600 ");
        mode("gossip.key", 0o600);
        host.write_config("gossip.key", "0123\n");
        check_files("FAIL", "expected 64 hex digits", "peermon keygen");
        host.write_config("gossip.key", &key_file_text(1));
        assert_healthy(host);
    });
}

#[test]
fn detects_local_address_outside_valid_ips() {
    in_lab(|| {
        let (lab, _sshd) = running_lab(|lab| lab[0].write_config("valid_ips.txt", "10.77.0.2\n10.77.0.3\n"));
        let report = DoctorReport::run(&lab[0], &[]);
        let result = report.assert_only_problem(DoctorCheck::Address, "FAIL", "own address 10.77.0.1 is not in ");
        assert!(result.fix.as_ref().unwrap().starts_with("echo 10.77.0.1 >> "), "{result:?}");
    });
}

#[test]
fn detects_advertised_address_without_interface() {
    in_lab(|| {
        let (lab, _sshd) = running_lab(|lab| {
            let address = lab[0].address.to_string();
            lab[0].add_args(&["--advertise", &address]);
            // Peers can still reach the host through this interface.
            lab.add_interface(0, "10.77.0.101/16");
        });
        lab[0].network.ip("address del 10.77.0.1/16 dev eth0\naddress add 10.77.0.1/32 dev eth0 scope host\n");
        lab[0].network.ip("address del 10.77.0.1/32 dev eth0\nroute add local 10.77.0.0/31 dev eth0\n");
        let report = DoctorReport::run(&lab[0], &[]);
        report.assert_only_problem(
            DoctorCheck::Address,
            "FAIL",
            "advertises 10.77.0.1, but no interface of this host has it",
        );
    });
}

#[test]
fn detects_local_firewall_and_suggests_working_fix() {
    in_lab_with_nft(|| {
        let stateless = "policy accept; }\nadd rule inet lab incoming udp dport 1288 drop";
        // A typical stateful firewall, which admits only replies.
        let stateful = "policy drop; }\nadd rule inet lab incoming iif lo accept\n\
                        add rule inet lab incoming ct state established,related accept";
        let (lab, _sshd) = running_lab(|_| {});
        for rules in [stateless, stateful] {
            let chain = "add chain inet lab incoming { type filter hook input priority 0;";
            run_shell(&lab[0], &format!("nft -f - <<'END'\nadd table inet lab\n{chain} {rules}\nEND"));
            let report = DoctorReport::run(&lab[0], &[]);
            let result = report.assert_only_problem(
                DoctorCheck::Reachability,
                "FAIL",
                "traffic they initiate does not arrive: UDP port 1288 is blocked",
            );
            let fix = result.fix.clone().unwrap();
            assert_eq!(fix, "nft insert rule inet lab incoming udp dport 1288-1289 accept");
            run_shell(&lab[0], &fix);
            // The previous result must not be cached.
            assert_healthy(&lab[0]);
            run_shell(&lab[0], "nft delete table inet lab");
        }
    });
}

#[test]
fn detects_firewall_on_host_that_never_joined() {
    in_lab_with_nft(|| {
        let (mut lab, _sshd) = running_lab(|lab| {
            lab[0].write_config("machines.txt", "10.77.0.2:1288\n10.77.0.3:1288\n");
        });
        // With a different port, peers treat it as a new host.
        lab[0].kill();
        lab[0].add_args(&["-p", "1300"]);
        let rules = "add table inet lab\nadd chain inet lab incoming { type filter hook input priority 0; policy drop; }\n\
                     add rule inet lab incoming iif lo accept\n\
                     add rule inet lab incoming tcp dport 22 accept\n\
                     add rule inet lab incoming ct state established,related accept";
        run_shell(&lab[0], &format!("nft -f - <<'END'\n{rules}\nEND"));
        lab[0].start();
        thread::sleep(Duration::from_secs(5));
        let report = DoctorReport::run(&lab[0], &[]);
        let result = report.assert_only_problem(
            DoctorCheck::Reachability,
            "FAIL",
            "seed hosts reply, but traffic they initiate",
        );
        run_shell(&lab[0], &result.fix.clone().unwrap());
        let start = Instant::now();
        lab.wait_until("the host joins once its port is open", Duration::from_secs(20), start, |lab| {
            let result = DoctorReport::run(&lab[0], &[]);
            if result.problems().is_empty() { Ok(()) } else { Err(format!("{:?}", result.checks)) }
        });
    });
}

#[test]
fn detects_blocked_outgoing_traffic() {
    in_lab_with_nft(|| {
        let (lab, _sshd) = running_lab(|_| {});
        // The packets are dropped in the network, not by this host's rules.
        lab.add_nft_rule("ip saddr 10.77.0.1 udp sport 1289 drop");
        let report = DoctorReport::run(&lab[0], &[]);
        let result = &report.checks.iter().find(|(name, _)| name == DoctorCheck::Reachability.name()).unwrap().1;
        assert_eq!(result.verdict, "FAIL");
        assert!(result.message.starts_with("no reply from host-"), "{result:?}");
        assert!(
            result.fix.as_ref().unwrap().contains("open UDP 1288-1289 in the firewall between the hosts"),
            "{result:?}"
        );
    });
}

#[test]
fn explains_why_each_seed_is_unreachable() {
    in_lab(|| {
        let (lab, _sshd) = running_lab(|lab| {
            lab[0].write_config("machines.txt", "10.77.0.2\n10.77.0.3\n");
        });
        let doctor_with_seeds = |lines: &str| {
            lab[0].write_config("machines.txt", &format!("10.77.0.2\n10.77.0.3\n{lines}"));
            let pid = lab[0].status().unwrap().pid;
            run_shell(&lab[0], &format!("kill -HUP {pid}"));
            // Give the daemon time to reload the file and resolve the names.
            thread::sleep(2 * SECOND);
            DoctorReport::run(&lab[0], &[])
        };
        let report = doctor_with_seeds("no-such-host.invalid\n");
        let result = report.assert_only_problem(
            DoctorCheck::Seeds,
            "warn",
            "2 of 3 seed hosts respond: no-such-host.invalid:1288 does not",
        );
        assert!(result.fix.as_ref().unwrap().starts_with("getent hosts no-such-host.invalid;"), "{result:?}");
        let report = doctor_with_seeds("10.77.0.2:1500\n");
        report.assert_only_problem(DoctorCheck::Seeds, "warn", "10.77.0.2:1500 has no daemon listening");
        let report = doctor_with_seeds("10.77.0.99\n");
        report.assert_only_problem(
            DoctorCheck::Seeds,
            "warn",
            "10.77.0.99:1288 does not respond (firewall, host down, or",
        );
        assert_eq!(doctor_with_seeds("").problems().len(), 0);
    });
}

#[test]
fn detects_seed_with_different_key() {
    in_lab(|| {
        let (mut lab, _sshd) = prepared_lab(|lab| lab[2].write_secret("gossip.key", &key_file_text(2)));
        start_and_wait(&mut lab, 2);
        lab.wait_until("the third host's datagrams are rejected", SECOND * 5, Instant::now(), |lab| {
            lab[0].last_rejected_sender("unknown_key").map(drop).ok_or_else(|| "not yet".to_owned())
        });
        let report = DoctorReport::run(&lab[0], &[]);
        report.assert_only_problem(
            DoctorCheck::Seeds,
            "warn",
            "10.77.0.3:1288 refuses this host (it has a different key",
        );
    });
}

#[test]
fn detects_duplicate_names_and_duplicate_daemons() {
    in_lab(|| {
        let (lab, _sshd) = running_lab(|lab| {
            lab[2].remove_option("--name");
            lab[2].add_args(&["--name", "host-2"]);
        });
        let report = DoctorReport::run(&lab[0], &[]);
        let result = report.assert_only_problem(DoctorCheck::Duplicates, "FAIL", "2 hosts are called host-2 (10.77.0.");
        assert!(result.fix.as_ref().unwrap().contains("hostnamectl set-hostname"), "{result:?}");
    });
    in_lab(|| {
        let (mut lab, _sshd) = running_lab(|lab| {
            for host in lab.hosts() {
                host.write_config("machines.txt", "10.77.0.1:1288\n10.77.0.2:1288\n10.77.0.3:1288\n");
            }
        });
        // Start a second daemon for the same network on the second host.
        let mut command = lab[1].daemon_command();
        command.args(["-p", "1300", "-l", "1990"]).stdin(Stdio::null()).stderr(Stdio::null());
        let mut second_daemon = lab[1].network.within(|| command.spawn()).unwrap();
        lab.wait_until("the second daemon joins", SECOND * 5, Instant::now(), |lab| match lab[0].table() {
            Ok(table) if table.hosts.len() == 4 => Ok(()),
            Ok(table) => Err(format!("{} hosts", table.hosts.len())),
            Err(error) => Err(error.to_string()),
        });
        let report = DoctorReport::run(&lab[0], &[]);
        second_daemon.kill().unwrap();
        second_daemon.wait().unwrap();
        lab[0].kill();
        report.assert_only_problem(
            DoctorCheck::Duplicates,
            "warn",
            "one machine appears 2 times (host-2 at 10.77.0.2:",
        );
    });
}

#[test]
fn detects_cloned_machine_with_same_address() {
    in_lab(|| {
        let (mut lab, _sshd) = prepared_lab(|lab| {
            lab.set_seeds(2);
            // A static neighbor entry decides which host gets packets for the address, so that there is no ARP race.
            lab[1].network.ip("neigh add 10.77.0.1 lladdr 02:77:00:00:00:00 dev eth0 nud permanent\n");
            lab[2].network.ip("address add 10.77.0.1/32 dev lo\n");
            lab.hosts_mut()[2].add_args(&["--advertise", "10.77.0.1"]);
        });
        lab.hosts_mut()[..2].iter_mut().for_each(Host::start);
        lab.wait_until("two hosts converge", SECOND * 5, Instant::now(), |lab| lab.all_see_available(&[0, 1]));
        // A daemon that has just started would take the clone for its own previous incarnation.
        lab.wait_until("the daemons have run for 10 s", SECOND * 11, Instant::now(), |lab| {
            lab[0].check_status(|status| status.up_seconds >= 10)
        });
        lab.hosts_mut()[2].start();
        lab.wait_until("the clone is detected", SECOND * 5, Instant::now(), |lab| {
            lab[0].check_status(|status| status.twin)
        });
        assert!(lab[1].view_of("host-3").is_none(), "the clone must not replace the host that responds");
        let report = DoctorReport::run(&lab[0], &[]);
        report.assert_only_problem(
            DoctorCheck::Duplicates,
            "FAIL",
            "another daemon uses this host's address and port: a cloned machine",
        );
    });
}

#[test]
fn detects_mixed_report_intervals() {
    in_lab(|| {
        let (lab, _sshd) = running_lab(|lab| {
            lab[2].remove_option("-n");
            lab[2].add_args(&["-n", "2"]);
        });
        let report = DoctorReport::run(&lab[0], &[]);
        let result = report.assert_only_problem(DoctorCheck::MixedVersions, "warn", "1 s on 2 hosts");
        assert!(result.message.contains("2 s on 1 host (e.g. host-3)"), "{result:?}");
        assert!(result.fix.as_ref().unwrap().starts_with("set interval = 1 under [gossip]"), "{result:?}");
    });
}

/// Copies the executable and changes the first digit of every occurrence of its version. The compiler may embed the
/// text in instructions, in pieces of four or eight bytes.
fn copy_with_other_version(dir: &Path) -> PathBuf {
    let version = env!("CARGO_PKG_VERSION").as_bytes();
    let version = &version[..if version.len() < 8 { 4 } else { 8 }];
    let mut bytes = fs::read(binary()).unwrap();
    let offsets: Vec<usize> =
        (0..bytes.len() - version.len()).filter(|offset| bytes[*offset..].starts_with(version)).collect();
    for offset in offsets {
        // The dynamic linker needs symbol versions such as GLIBC_2.2.5.
        if !bytes[..offset].ends_with(b"GLIBC_") {
            bytes[offset] += 1;
        }
    }
    let path = dir.join("another-version");
    fs::write(&path, bytes).unwrap();
    fs::set_permissions(&path, Permissions::from_mode(0o755)).unwrap();
    path
}

#[test]
fn detects_mixed_versions() {
    in_lab(|| {
        let (lab, _sshd) = running_lab(|lab| {
            let path = copy_with_other_version(&lab[1].dir);
            lab[1].mount(&path, &binary().display().to_string());
        });
        let (local_version, other_version) = (env!("CARGO_PKG_VERSION"), lab[1].status().unwrap().software);
        if *other_version == *local_version {
            return skip::because("the compiler has split the version string");
        }
        let report = DoctorReport::run(&lab[0], &[]);
        let result = report.assert_only_problem(
            DoctorCheck::MixedVersions,
            "warn",
            &format!("{other_version} on 1 host (e.g. host-2)"),
        );
        assert!(result.message.contains(&format!("{local_version} on 2 hosts")), "{result:?}");
    });
}

#[test]
fn detects_kernel_datagram_drops() {
    in_lab(|| {
        let (mut lab, _sshd) = running_lab(|_| {});
        let socket = lab[0].network.within(|| UdpSocket::bind("127.0.0.1:0")).unwrap();
        lab[0].daemon().signal(Signal::SIGSTOP);
        for _ in 0..20_000 {
            socket.send_to(b"noise", "127.0.0.1:1288").unwrap();
        }
        lab[0].daemon().signal(Signal::SIGCONT);
        lab.wait_until("the flood is read", SECOND * 5, Instant::now(), |lab| {
            lab.all_see_available(&[0, 1, 2])
                .and_then(|()| lab[0].last_rejected_sender("not_ours").map(drop).ok_or_else(|| "unread".to_owned()))
        });
        let report = DoctorReport::run(&lab[0], &[]);
        report.assert_only_problem(DoctorCheck::Drops, "warn", "datagrams because the daemon did not read in time");
    });
}

#[test]
fn detects_unreadable_metrics() {
    in_lab(|| {
        let (lab, _sshd) = running_lab(|_| {});
        // The daemon may still lack the previous file's metric. The doctor checks in the opposite order, so that
        // cannot hide the current fault.
        for file in ["meminfo", "cpuinfo", "loadavg"] {
            lab.wait_until("the local metrics are known", SECOND * 3, Instant::now(), |lab| {
                let local = lab[0].view_of("host-1").ok_or("host is missing")?;
                let known =
                    local.load1_hundredths.is_some() && local.cores.is_some() && local.memory_total_mib.is_some();
                if known { Ok(()) } else { Err(format!("{local:?}")) }
            });
            let (path, moved_path) = (lab[0].proc_root().join(file), lab[0].proc_root().join("gone"));
            fs::rename(&path, &moved_path).unwrap();
            let report = DoctorReport::run(&lab[0], &[]);
            fs::rename(&moved_path, &path).unwrap();
            let result = report.assert_only_problem(
                DoctorCheck::Metrics,
                "FAIL",
                &format!("proc/{file} does not report this host's "),
            );
            assert!(result.fix.as_ref().unwrap().starts_with("cat "), "{result:?}");
        }
    });
}

#[test]
fn detects_sshd_not_accepting_connections() {
    in_lab(|| {
        let (lab, sshd) = running_lab(|_| {});
        let address = sshd.0;
        drop(sshd);
        lab.wait_for("sshd has stopped", |lab| {
            let connect = || std::net::TcpStream::connect_timeout(&address, SECOND);
            lab[0].network.within(connect).map_or(Ok(()), |_| Err("still listening".to_owned()))
        });
        let report = DoctorReport::run(&lab[0], &[]);
        report.assert_only_problem(DoctorCheck::Sshd, "FAIL", "sshd is not listening at 10.77.0.1:22");
        // A listener that never accepts, like a stopped sshd.
        let _listener = lab[0].network.within(|| TcpListener::bind("0.0.0.0:22")).unwrap();
        let _queued_connection =
            lab[0].network.within(|| std::net::TcpStream::connect_timeout(&address, SECOND)).unwrap();
        let report = DoctorReport::run(&lab[0], &[]);
        report.assert_only_problem(DoctorCheck::Sshd, "FAIL", "not accepting connections (1 queued)");
    });
}

#[test]
fn doctor_does_not_connect_to_sshd() {
    in_lab(|| {
        let (lab, sshd) = running_lab(|_| {});
        drop(sshd);
        lab.wait_for("port 22 is free", |lab| {
            lab[0].network.within(|| TcpListener::bind("0.0.0.0:22")).map(drop).map_err(|error| error.to_string())
        });
        let listener = lab[0].network.within(|| TcpListener::bind("0.0.0.0:22")).unwrap();
        listener.set_nonblocking(true).unwrap();
        assert_eq!(DoctorReport::run(&lab[0], &[]).exit_code, Some(0));
        assert_eq!(listener.accept().unwrap_err().kind(), std::io::ErrorKind::WouldBlock);
    });
}

#[test]
fn warns_about_network_without_key() {
    in_lab(|| {
        let (lab, _sshd) = running_lab(|lab| {
            for host in lab.hosts() {
                fs::remove_file(host.config_path("gossip.key")).unwrap();
            }
        });
        let report = DoctorReport::run(&lab[0], &[]);
        let result = report.assert_only_problem(DoctorCheck::Key, "warn", "the network default is open");
        let keygen_command = format!("peermon keygen {}", lab[0].config_path("gossip.key").display());
        assert!(result.fix.as_ref().unwrap().starts_with(&keygen_command), "{result:?}");
        assert_eq!(report.exit_code, Some(0));
    });
}

#[test]
fn doctor_works_without_read_access_to_system_key() {
    with_system_daemon(|mut lab| {
        let file = lab[0].dir.join("etc/peermon/gossip.key");
        write_group_file(&file, &key_file_text(1), 0o640);
        let _sshd = FakeSshd::start(&lab[0]);
        lab[0].start();
        let doctor_as = |uid| doctor_as_user(&lab[0], uid);
        lab.wait_until("the daemon responds", SECOND * 5, Instant::now(), |_| {
            let daemon = &doctor_as(0).checks[0].1;
            if daemon.verdict == "ok" { Ok(()) } else { Err(daemon.message.clone()) }
        });
        for (uid, key_description) in
            [(OTHER_UID, "a key that only the daemon may read"), (0, "a key"), (PEERMON_UID, "a key")]
        {
            // There is no other host yet.
            let report = doctor_as(uid);
            assert!(report.problems().iter().all(|(_, result)| result.verdict == "skip"), "{report:#?}");
            let files_result = &report.checks.iter().find(|(name, _)| name == DoctorCheck::Files.name()).unwrap().1;
            assert_eq!(
                files_result.message,
                format!("/etc/peermon: 0 seed hosts, no valid_ips (all are accepted), {key_description}")
            );
        }
        // A file that only the daemon's group can read is fine. A file that only root can read is not.
        let seeds = lab[0].dir.join("etc/peermon/machines.txt");
        let files_check =
            |uid| doctor_as(uid).checks.into_iter().find(|(name, _)| name == DoctorCheck::Files.name()).unwrap().1;
        write_group_file(&seeds, "", 0o640);
        assert_eq!((files_check(OTHER_UID).verdict, files_check(0).verdict), ("skip".to_owned(), "ok".to_owned()));
        fs::set_permissions(&seeds, Permissions::from_mode(0o600)).unwrap();
        let result = files_check(0);
        assert!(result.verdict == "FAIL" && result.message.contains("machines.txt cannot be read by "), "{result:?}");
        assert_eq!(result.fix.as_deref(), Some("chmod o+r /etc/peermon/machines.txt"));
        fs::set_permissions(&seeds, Permissions::from_mode(0o644)).unwrap();
        fs::set_permissions(&file, Permissions::from_mode(0o644)).unwrap();
        let report = doctor_as(OTHER_UID);
        let problems: Vec<&str> = report.problems().iter().map(|(name, _)| name.as_str()).collect();
        assert_eq!(problems, ["files", "reached"], "{report:#?}");
    });
}

#[test]
fn doctor_as_root_hides_contents_of_daemon_specified_files() {
    with_system_daemon(|mut lab| {
        let file = |name: &str| lab[0].dir.join("etc/peermon").join(name);
        let (default_file, custom_file) = (file("machines.txt"), file("named.txt"));
        for path in [&default_file, &custom_file] {
            fs::write(path, "10.77.0.2\na:secret\n").unwrap();
        }
        let _sshd = FakeSshd::start(&lab[0]);
        let files_check = |lab: &Lab, uid| {
            let report = doctor_as_user(&lab[0], uid);
            report.checks.iter().find(|(name, _)| name == DoctorCheck::Files.name()).unwrap().1.clone()
        };
        let wait_for_daemon = |lab: &mut Lab| {
            lab.wait_until("the daemon responds", SECOND * 5, Instant::now(), |lab| {
                let daemon = doctor_as_user(&lab[0], 0).checks[0].1.clone();
                if daemon.verdict == "ok" { Ok(()) } else { Err(daemon.message) }
            });
        };
        lab[0].start();
        wait_for_daemon(&mut lab);
        assert!(
            files_check(&lab, 0).message.starts_with("/etc/peermon/machines.txt:2: 'secret' is not a port"),
            "the default file"
        );
        lab[0].kill();

        lab[0].add_args(&["-f", "/etc/peermon/named.txt"]);
        lab[0].start();
        wait_for_daemon(&mut lab);
        for (uid, message) in [(0, "invalid line ignored"), (OTHER_UID, "'secret' is not a port")] {
            let result = files_check(&lab, uid);
            assert!(result.message.starts_with(&format!("/etc/peermon/named.txt:2: {message}")), "{result:?}");
            assert_eq!(result.fix.unwrap().split(',').next(), Some("fix line 2 of /etc/peermon/named.txt"));
        }
        fs::remove_file(&custom_file).unwrap();
        nix::unistd::mkfifo(&custom_file, nix::sys::stat::Mode::S_IRUSR).unwrap();
        let result = files_check(&lab, 0);
        assert_eq!(result.verdict, "skip");
        assert_eq!(result.message, "/etc/peermon/named.txt is a pipe or a device, which only the daemon reads");
    });
}

/// Starts a private daemon of another user on the first host.
fn start_other_users_daemon(lab: &Lab, arguments: &[&str]) -> std::process::Child {
    let dir = lab[0].dir.join("stranger");
    fs::create_dir(&dir).unwrap();
    make_world_accessible(&lab[0]);
    nix::unistd::chown(&dir, Some(OTHER_UID.into()), Some(OTHER_UID.into())).unwrap();
    let mut command = lab[0].program(Path::new("setpriv"));
    command.args(["--pdeathsig", "KILL"]).args(run_as_user_prefix(OTHER_UID));
    command.arg(binary()).args(["daemon", "-u"]).args(arguments);
    command.env("XDG_RUNTIME_DIR", &dir).env("XDG_CONFIG_HOME", &dir).current_dir(&dir);
    command.stdin(Stdio::null()).stderr(Stdio::null());
    lab[0].network.within(|| command.spawn()).unwrap()
}

#[test]
fn doctor_suggests_running_as_the_daemon_owner() {
    in_multi_user_lab(|| {
        let (mut lab, _sshd) = running_lab(|_| {});
        lab[0].kill();
        let mut other_daemon = start_other_users_daemon(&lab, &["--no-tcp"]);
        lab.wait_until("doctor names the owner", SECOND * 30, Instant::now(), |lab| {
            let result = DoctorReport::run(&lab[0], &[]).checks[0].1.clone();
            let is_referred = result.fix.as_ref().is_some_and(|fix| fix.contains("run peermon doctor as"));
            if is_referred { Ok(()) } else { Err(format!("{result:?}")) }
        });
        other_daemon.kill().unwrap();
        other_daemon.wait().unwrap();
    });
}

#[test]
fn detects_other_users_process_on_client_port() {
    in_multi_user_lab(|| {
        let (lab, _sshd) = running_lab(|lab| lab[0].add_args(&["--no-tcp"]));
        let mut other_daemon = start_other_users_daemon(&lab, &["-p", "1400", "--network", "other"]);
        lab.wait_until("the other daemon listens", SECOND * 5, Instant::now(), |lab| {
            let table = lab[0].network.within(|| fs::read_to_string("/proc/thread-self/net/tcp")).unwrap();
            if table.contains("0100007F:07BD") { Ok(()) } else { Err("not yet".to_owned()) }
        });
        let report = DoctorReport::run(&lab[0], &[]);
        other_daemon.kill().unwrap();
        other_daemon.wait().unwrap();
        let result = report.assert_only_problem(
            DoctorCheck::ClientPort,
            "FAIL",
            "a process owned by user 64335 listens on TCP 127.0.0.1:1981",
        );
        assert!(result.fix.as_ref().unwrap().starts_with("ss -ltnp 'sport = :1981'"), "{result:?}");
    });
}

#[test]
fn man_page_lists_every_check() {
    let path = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("packaging/man/src/peermon-doctor.txt");
    let page = fs::read_to_string(path).unwrap();
    for check in DoctorCheck::ALL {
        let name = peermon::cli::render::doctor::display_name_for_check(check.name());
        assert!(page.contains(&format!("\n{name}\n    ")), "{check:?}");
    }
}
