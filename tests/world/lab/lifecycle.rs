//! The daemon's process: startup, shutdown, reloading and dropping root.

use std::fs::{self, Permissions};
use std::net::TcpStream;
use std::os::unix::fs::{FileTypeExt, PermissionsExt};
use std::os::unix::net::UnixDatagram;
use std::path::{Path, PathBuf};
use std::process;
use std::thread;
use std::time::{Duration, Instant};

use nix::sys::signal::{Signal, kill};
use nix::unistd::{Pid, chown};

use super::accounts::{PEERMON_UID, in_multi_user_lab, with_system_daemon};
use super::harness::{Host, Lab, TIMEOUT, key_file_text, retry_on_eintr};
use super::in_lab;
use crate::command::run_as_user_prefix;

const SECOND: Duration = Duration::from_secs(1);

#[test]
fn second_daemon_reports_port_conflict() {
    in_lab(|| {
        let mut lab = Lab::new(1);
        lab.converge();
        let pid = lab[0].daemon().pid();
        let default_args = lab[0].arguments.clone();
        let socket = lab[0].socket();
        let message = format!("your private daemon is already running (process {pid}, port 1288, client port 1981)");
        let cases: &[&[&str]] =
            &[&[], &["-p", "1287"], &["-p", "1289"], &["-p", "1300"], &["-p", "1300", "--no-tcp"], &["-l", "1982"]];
        for extra_args in cases {
            lab[0].arguments.clone_from(&default_args);
            lab[0].add_args(extra_args);
            let output = lab[0].run_daemon();
            let stderr = String::from_utf8(output.stderr).unwrap();
            assert_eq!((output.status.code(), &output.stdout[..]), (Some(2), &b""[..]), "{extra_args:?}: {stderr}");
            let lines: Vec<&str> = stderr.lines().filter(|line| !line.contains(" WARN no seed hosts")).collect();
            assert_eq!(lines[0], format!("peermon daemon: {message}"), "{extra_args:?}");
            assert!(lines.len() == 2 && lines[1].starts_with("hint: "), "{stderr}");
            assert_eq!(lab[0].status().unwrap().pid, pid, "the first daemon must keep running");
            assert!(fs::metadata(&socket).unwrap().file_type().is_socket());
        }
    });
}

#[test]
fn restarts_immediately_after_repeated_kills() {
    in_lab(|| {
        let mut lab = Lab::new(1);
        let (mut slowest, start) = (Duration::ZERO, Instant::now());
        for attempt in 1..=100 {
            let started = lab.start();
            while lab[0].table().is_err() {
                let elapsed = started.elapsed();
                assert!(elapsed < TIMEOUT, "start {attempt}: no response after {elapsed:.2?}");
                thread::sleep(Duration::from_millis(2));
            }
            slowest = slowest.max(started.elapsed());
            // An open connection makes the kernel keep the killed daemon's end of it.
            let client = lab[0].network.within(|| TcpStream::connect("127.0.0.1:1981")).unwrap();
            lab[0].kill();
            drop(client);
        }
        eprintln!("100 starts in {:.2?}; the slowest responded after {slowest:.2?}", start.elapsed());
    });
}

#[test]
fn exits_cleanly_on_sigterm_and_sigint() {
    in_lab(|| {
        for signal in [Signal::SIGTERM, Signal::SIGINT] {
            let mut lab = Lab::converged(3, 1);
            lab[0].daemon().signal(signal);
            let signaled_at = Instant::now();
            let status = lab[0].daemon().wait_timeout(TIMEOUT).expect("the daemon did not exit");
            eprintln!("{signal}: ended after {:.2?}", signaled_at.elapsed());
            assert_eq!(status.code(), Some(0));
            assert!(!lab[0].socket().exists());
            assert_eq!(lab[0].stdout(), "");
        }
    });
}

#[test]
fn sighup_reloads_seeds_key_and_labels() {
    in_lab(|| {
        let mut lab = Lab::new(2);
        let send_sighup = |lab: &mut Lab, index: usize| {
            lab[index].daemon().signal(Signal::SIGHUP);
            Instant::now()
        };
        lab.start();
        lab.wait_for("both run alone", |lab| {
            let available_count = |index: usize| lab[index].available_hosts().map_or(0, |names| names.len());
            if (available_count(0), available_count(1)) == (1, 1) { Ok(()) } else { Err("not yet".to_owned()) }
        });
        let second_address = lab[1].address;
        lab[0].write_config("machines.txt", &format!("{second_address}\n"));
        let signaled_at = send_sighup(&mut lab, 0);
        lab.wait_until("the new seed is found", SECOND * 2, signaled_at, |lab| lab.all_see_available(&[0, 1]));

        lab[0].write_config("peermon.toml", "[host]\nlabels = [\"rack=8\"]\n");
        let signaled_at = send_sighup(&mut lab, 0);
        lab.wait_until("the new label is known", SECOND * 2, signaled_at, |lab| {
            let labels = lab[1].view_of("host-1").map(|view| view.labels).unwrap_or_default();
            if labels == ["rack=8".parse().unwrap()] { Ok(()) } else { Err(format!("{labels:?}")) }
        });

        for (index, label) in [(0, "one"), (1, "both")] {
            lab[index].write_secret("gossip.key", &key_file_text(1));
            send_sighup(&mut lab, index);
            lab.wait_for(&format!("key loaded ({label})"), |lab| lab[index].check_status(|status| status.keyed));
        }
        lab.wait_until("the hosts converge with the key", SECOND * 5, Instant::now(), |lab| {
            lab.all_see_available(&[0, 1])
        });
        assert!(!lab[0].log().contains("ERROR"), "{}", lab[0].log());
    });
}

#[test]
fn rolling_key_rotation_keeps_all_hosts_available() {
    in_lab(|| {
        let all_hosts = [0, 1, 2, 3, 4];
        let mut lab = Lab::seeded(5, 2);
        lab.hosts().iter().for_each(|host| host.write_secret("gossip.key", &key_file_text(1)));
        lab.converge();
        // Add the new key on all hosts, then make it the first key, then remove the old one.
        let steps = [key_file_text(1) + &key_file_text(2), key_file_text(2) + &key_file_text(1), key_file_text(2)];
        for (keys, order) in steps.into_iter().zip([[3, 0, 4, 1, 2], [2, 4, 1, 0, 3], [4, 1, 3, 2, 0]]) {
            for index in order {
                lab[index].write_secret("gossip.key", &keys);
                lab[index].daemon().signal(Signal::SIGHUP);
                for _ in 0..4 {
                    lab.all_see_available(&all_hosts).unwrap();
                    thread::sleep(SECOND / 10);
                }
            }
            // Let every host advertise its keys.
            thread::sleep(SECOND * 2);
            lab.all_see_available(&all_hosts).unwrap();
        }
    });
}

#[test]
fn failed_reload_keeps_settings_and_logs_one_error() {
    in_lab(|| {
        let mut lab = Lab::seeded(2, 2);
        lab[0].write_config("peermon.toml", "[host]\nlabels = [\"rack=7\"]\n");
        for host in lab.hosts() {
            host.write_config("valid_ips.txt", "10.77\n");
            host.write_secret("gossip.key", &key_file_text(1));
        }
        lab.converge();
        let back_up = |file: &str| (fs::read(lab[0].config_path(file)).unwrap(), file.to_owned());
        let backups = ["peermon.toml", "valid_ips.txt", "gossip.key"].map(back_up);
        let cases: &[(&str, &str, u32, &str)] = &[
            (
                "peermon.toml",
                "[gossip]\nprot = 1\n",
                0o644,
                "peermon.toml:2: unknown key 'prot' in [gossip] (did you mean 'port'?)",
            ),
            ("peermon.toml", "[gossip\n", 0o644, "peermon.toml:1: "),
            ("valid_ips.txt", "256.256.256\n", 0o644, "valid_ips.txt contains no valid address prefix"),
            ("gossip.key", &key_file_text(2), 0o644, "gossip.key is accessible to other users (mode 0644)"),
            ("gossip.key", "short\n", 0o600, "gossip.key: line 1: expected 64 hex digits"),
        ];
        for (round, (file, text, mode, message)) in (1..).zip(cases) {
            lab[0].write_config(file, text);
            fs::set_permissions(lab[0].config_path(file), Permissions::from_mode(*mode)).unwrap();
            lab[0].daemon().signal(Signal::SIGHUP);
            lab.wait_for("the error is logged", |lab| {
                let log = lab[0].log();
                let errors: Vec<&str> = log.lines().filter(|line| line.contains("ERROR")).collect();
                match errors.last() {
                    Some(last) if last.contains("reload failed") && last.contains(message) => {
                        assert_eq!(errors.len(), round, "expected one line per failed reload");
                        Ok(())
                    }
                    _ => Err(format!("missing: {message}")),
                }
            });
            for (bytes, file) in &backups {
                fs::write(lab[0].config_path(file), bytes).unwrap();
            }
            fs::set_permissions(lab[0].config_path("gossip.key"), Permissions::from_mode(0o600)).unwrap();
        }
        // Removing the key file must not disable encryption.
        fs::remove_file(lab[0].config_path("gossip.key")).unwrap();
        lab[0].daemon().signal(Signal::SIGHUP);
        lab.wait_for("the error is logged", |lab| lab[0].has_logged("gossip.key is missing"));
        thread::sleep(SECOND * 3);
        lab.all_see_available(&[0, 1]).unwrap();
        let view = lab[1].view_of("host-1").unwrap();
        assert_eq!((view.labels, lab[0].status().unwrap().keyed), (vec!["rack=7".parse().unwrap()], true));
    });
}

/// Checks that the daemon of `host` refuses to start and prints exactly this error.
#[track_caller]
fn check_refused_start(host: &Host, expected_stderr: &str) {
    let output = host.run_daemon();
    assert_eq!((output.status.code(), &output.stdout[..]), (Some(2), &b""[..]));
    let private_key = host.dir.join("config/peermon/gossip.key");
    assert_eq!(
        String::from_utf8(output.stderr).unwrap().replace(private_key.to_str().unwrap(), "KEY"),
        expected_stderr
    );
}

#[test]
fn drops_all_root_privileges() {
    with_system_daemon(|mut lab| {
        // Only root and peermon can read the key.
        let key_file = lab[0].dir.join("etc/peermon/gossip.key");
        fs::write(&key_file, key_file_text(1)).unwrap();
        fs::set_permissions(&key_file, Permissions::from_mode(0o640)).unwrap();
        nix::unistd::chown(&key_file, None, Some(PEERMON_UID.into())).unwrap();
        lab[0].start();
        let pid = lab[0].daemon().pid();
        let socket = format!("/proc/{pid}/root/run/peermon/1981.sock");
        lab.wait_for("the daemon starts", |lab| lab[0].has_logged(", encrypted"));
        let mode = fs::metadata(&socket).unwrap().permissions().mode() & 0o777;
        assert_eq!(mode, 0o666, "all users must be able to connect");
        let status = fs::read_to_string(format!("/proc/{pid}/status")).unwrap();
        let field = |name: &str| {
            let line = status.lines().find_map(|line| line.strip_prefix(name)).unwrap();
            line.split_whitespace().skip(1).map(str::to_owned).collect::<Vec<_>>()
        };
        let user = PEERMON_UID.to_string();
        assert_eq!(field("Uid"), [&*user; 4]);
        assert_eq!(field("Gid"), [&*user; 4]);
        assert_eq!(field("Groups"), [&*user]);
        for capabilities in ["CapInh", "CapPrm", "CapEff", "CapAmb"] {
            assert_eq!(field(capabilities), ["0000000000000000"], "{capabilities}");
        }
        assert_eq!(field("NoNewPrivs"), ["1"]);
        // Every thread has dropped root, not only the first.
        for thread in fs::read_dir(format!("/proc/{pid}/task")).unwrap() {
            let path = thread.unwrap().path().join("status");
            let status = match fs::read_to_string(&path) {
                // A short-lived thread has exited since the listing.
                Err(_) if !path.exists() => continue,
                result => result.unwrap(),
            };
            assert!(
                status.contains(&format!("Uid:\t{PEERMON_UID}\t{PEERMON_UID}\t{PEERMON_UID}\t{PEERMON_UID}\n")),
                "{status}"
            );
        }
        // The daemon can still remove its socket.
        lab[0].daemon().signal(Signal::SIGTERM);
        assert_eq!(lab[0].daemon().wait_timeout(TIMEOUT).and_then(|status| status.code()), Some(0));
        assert!(!lab[0].dir.join("system-run/peermon/1981.sock").exists());
    });
}

#[test]
fn system_daemon_rejects_root_only_key_file() {
    with_system_daemon(|lab| {
        let key_file = lab[0].dir.join("etc/peermon/gossip.key");
        fs::write(&key_file, key_file_text(1)).unwrap();
        fs::set_permissions(&key_file, Permissions::from_mode(0o600)).unwrap();
        let expected_stderr = "peermon daemon: cannot read /etc/peermon/gossip.key: Permission denied (os error 13)\n\
             hint: sudo chown root:peermon /etc/peermon/gossip.key && sudo chmod 640 /etc/peermon/gossip.key\n";
        check_refused_start(&lab[0], expected_stderr);
    });
}

#[test]
fn only_root_or_peermon_may_start_system_daemon() {
    with_system_daemon(|mut lab| {
        let dir = lab[0].dir.join("system-run/peermon");
        fs::create_dir(&dir).unwrap();
        fs::set_permissions(&dir, Permissions::from_mode(0o755)).unwrap();
        nix::unistd::chown(&dir, Some(PEERMON_UID.into()), Some(PEERMON_UID.into())).unwrap();
        let mount_wrapper = lab[0].wrapper.clone();
        let as_user = |user: u32| [mount_wrapper.clone(), run_as_user_prefix(user).to_vec()].concat();
        lab[0].wrapper = as_user(PEERMON_UID + 1);
        let expected_stderr = "peermon daemon: only root or user peermon may start the system daemon\n\
                    hint: use sudo; or, for a private network: peermon daemon --user --detach\n";
        check_refused_start(&lab[0], expected_stderr);

        lab[0].wrapper = as_user(PEERMON_UID);
        lab[0].start();
        lab.wait_for(
            "the socket is created",
            |lab| {
                if dir.join("1981.sock").exists() { Ok(()) } else { Err(lab[0].log()) }
            },
        );
    });
}

#[test]
fn missing_peermon_user_is_reported_with_hint() {
    with_system_daemon(|lab| {
        let etc = lab[0].dir.join("etc");
        fs::write(etc.join("passwd"), "root:x:0:0:root:/root:/bin/sh\n").unwrap();
        fs::write(etc.join("group"), "root:x:0:\nadm:x:4:root,peermon\n").unwrap();
        let expected_stderr = "peermon daemon: the system daemon runs as user peermon, which does not exist\n\
                    hint: adduser --system --group peermon; or, for a private network: \
                    peermon daemon --user --detach\n";
        check_refused_start(&lab[0], expected_stderr);
    });
}

#[test]
fn timing_sends_systemd_state_and_watchdog_notifications() {
    in_lab(|| {
        let mut lab = Lab::new(1);
        let path = lab[0].dir.join("notify");
        let systemd = UnixDatagram::bind(&path).unwrap();
        systemd.set_read_timeout(Some(SECOND * 6)).unwrap();
        lab[0].env_vars.push(("NOTIFY_SOCKET".to_owned(), path.display().to_string()));
        lab[0].env_vars.push(("WATCHDOG_USEC".to_owned(), "5000000".to_owned()));
        let wait_for = |expected: &str| {
            let start = Instant::now();
            loop {
                let mut bytes = [0; 500];
                let received = retry_on_eintr(|| systemd.recv(&mut bytes));
                let length = received.unwrap_or_else(|error| panic!("no {expected}: {error}"));
                let notification = String::from_utf8_lossy(&bytes[..length]).into_owned();
                if notification.lines().any(|line| line == expected) {
                    return start.elapsed();
                }
                assert!(notification.starts_with("WATCHDOG=1"), "{notification} instead of {expected}");
            }
        };
        lab[0].start();
        wait_for("READY=1");
        lab[0].table().unwrap();
        for _ in 0..3 {
            let elapsed = wait_for("WATCHDOG=1");
            assert!(elapsed < SECOND * 5, "systemd would have killed it: {elapsed:.2?}");
        }
        lab[0].daemon().signal(Signal::SIGHUP);
        wait_for("RELOADING=1");
        wait_for("READY=1");
        lab[0].daemon().signal(Signal::SIGTERM);
        wait_for("STOPPING=1");
        assert_eq!(lab[0].daemon().wait_timeout(SECOND * 3).and_then(|status| status.code()), Some(0));
    });
}

/// Kills a detached daemon on drop.
struct DetachedDaemon(i32);

impl Drop for DetachedDaemon {
    fn drop(&mut self) {
        let _ = kill(Pid::from_raw(self.0), Signal::SIGKILL);
    }
}

/// The directory of a detached daemon's socket, pid file and log. It is per host, since hosts may share a home.
fn detached_daemon_dir(lab: &Lab) -> PathBuf {
    let entries = fs::read_dir(lab[0].dir.join("state/peermon")).unwrap();
    let [dir] = &entries.map(|entry| entry.unwrap().path()).collect::<Vec<_>>()[..] else {
        panic!("expected exactly one directory")
    };
    dir.clone()
}

#[test]
fn detach_option_waits_for_startup_and_reports_errors() {
    in_lab(|| {
        let mut lab = Lab::new(1);
        lab[0].add_args(&["--detach"]);
        let start = Instant::now();
        let output = lab[0].run_daemon();
        let stderr = String::from_utf8(output.stderr).unwrap();
        assert_eq!((output.status.code(), &output.stdout[..]), (Some(0), &b""[..]), "{stderr}");
        eprintln!("returned after {:.2?}", start.elapsed());
        let dir = detached_daemon_dir(&lab).display().to_string();
        let pid = fs::read_to_string(format!("{dir}/1981.pid")).unwrap();
        let daemon = DetachedDaemon(pid.trim().parse().unwrap());
        assert_eq!(fs::metadata(&dir).unwrap().permissions().mode() & 0o777, 0o700);
        let socket = format!("{dir}/1981.sock");
        let query = |lab: &Lab| lab[0].run(&["query", "--socket", &socket]);
        assert_eq!(query(&lab).stdout, b"host-1\n");
        assert_eq!(fs::read_link(format!("/proc/{}/cwd", daemon.0)).unwrap(), Path::new("/"));
        lab.wait_for("the start is logged", |_| {
            let log = fs::read_to_string(format!("{dir}/1981.log")).unwrap();
            if log.contains("started: host-1") { Ok(()) } else { Err(log) }
        });

        // A second start relays the exit code and error of the daemon that fails.
        let output = lab[0].run_daemon();
        let stderr = String::from_utf8(output.stderr).unwrap();
        assert_eq!((output.status.code(), &output.stdout[..]), (Some(2), &b""[..]), "{stderr}");
        assert!(stderr.contains("peermon daemon: your private daemon is already running"), "{stderr}");
        assert_eq!(query(&lab).stdout, b"host-1\n", "the first daemon must keep running");

        kill(Pid::from_raw(daemon.0), Signal::SIGTERM).unwrap();
        lab.wait_for("the pid file and socket are removed", |_| {
            let remaining = ["pid", "sock"].map(|file| Path::new(&format!("{dir}/1981.{file}")).exists());
            if remaining == [false, false] { Ok(()) } else { Err(format!("{remaining:?}")) }
        });
    });
}

#[test]
fn daemon_detaches_despite_squatted_tmp_directory() {
    in_multi_user_lab(|| {
        let mut lab = Lab::new(1);
        let user = (1_000_000 + process::id()).to_string();
        let occupied_dir = PathBuf::from(format!("/tmp/peermon-{user}"));
        fs::create_dir(&occupied_dir).unwrap();
        chown(&occupied_dir, Some(PEERMON_UID.into()), None).unwrap();
        lab[0].wrapper = ["unshare", "--user", "--map-user", &user].map(str::to_owned).to_vec();
        lab[0].add_args(&["--detach"]);
        let output = lab[0].run_daemon();
        fs::remove_dir(&occupied_dir).unwrap();
        assert_eq!(output.status.code(), Some(0), "{output:?}");
        let pid = fs::read_to_string(detached_daemon_dir(&lab).join("1981.pid")).unwrap();
        let _daemon = DetachedDaemon(pid.trim().parse().unwrap());
        // Clients find the socket there too.
        let output = lab[0].run(&["query"]);
        assert_eq!((&output.stdout[..], &output.stderr[..]), (&b"host-1\n"[..], &b""[..]));
    });
}
