//! Key file ownership and permissions, and that a daemon cannot regain root.

use std::fs::{self, Permissions};
use std::os::unix::fs::{FileExt, MetadataExt, PermissionsExt};
use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use nix::sys::signal::Signal;
use nix::unistd::chown;

use super::accounts::{
    PEERMON_UID, in_multi_user_lab, make_system_daemon, make_world_accessible, with_system_daemon, write_group_file,
};
use super::harness::{Lab, TIMEOUT, binary, key_file_text};
use super::in_lab;
use super::other_users::copy_executable_for_all_users;
use crate::command::run_as_user_prefix;

const SECOND: Duration = Duration::from_secs(1);

/// UIDs for the tests. No real account uses them.
const DAEMON_UID: u32 = 64_331;
const OTHER_UID: u32 = 64_332;

#[test]
fn key_file_with_wrong_owner_or_mode_is_rejected() {
    in_multi_user_lab(|| {
        let mut lab = Lab::new(1);
        make_world_accessible(&lab[0]);
        lab[0].wrapper = run_as_user_prefix(DAEMON_UID).to_vec();
        lab[0].write_config("gossip.key", &key_file_text(1));
        let file = lab[0].config_path("gossip.key");
        let cases = [
            (
                OTHER_UID,
                DAEMON_UID,
                0o640,
                format!("belongs to user {OTHER_UID}, not to root or user {DAEMON_UID}"),
                "chown",
            ),
            (OTHER_UID, OTHER_UID, 0o600, "Permission denied".to_owned(), "chown"),
            (DAEMON_UID, DAEMON_UID, 0o644, "is accessible to other users (mode 0644)".to_owned(), "chmod 600"),
            (DAEMON_UID, DAEMON_UID, 0o620, "is accessible to other users (mode 0620)".to_owned(), "chmod 600"),
            (0, DAEMON_UID, 0o660, "is accessible to other users (mode 0660)".to_owned(), "chmod 600"),
        ];
        for (owner, group, mode, message, hint) in cases {
            fs::set_permissions(&file, Permissions::from_mode(mode)).unwrap();
            chown(&file, Some(owner.into()), Some(group.into())).unwrap();
            let output = lab[0].run_daemon();
            let stderr = String::from_utf8(output.stderr).unwrap();
            assert_eq!(output.status.code(), Some(2), "{mode:o}: {stderr}");
            assert!(
                stderr.contains(&message) && stderr.contains("hint: ") && stderr.contains(hint),
                "{mode:o}: {stderr}"
            );
            assert!(
                !stderr.contains(&key_file_text(1).lines().last().unwrap()[..8]),
                "the key must not be printed: {stderr}"
            );
        }
    });
}

#[test]
fn system_daemon_reloads_only_group_readable_keys() {
    with_system_daemon(|mut lab| {
        let file = lab[0].dir.join("etc/peermon/gossip.key");
        lab[0].start();
        let wait_for_log = |lab: &mut Lab, text: &str, times: usize| {
            lab.wait_until(text, SECOND * 2, Instant::now(), |lab| {
                let log = lab[0].log();
                let count = log.lines().filter(|line| line.contains(text)).count();
                if count == times { Ok(()) } else { Err(format!("{count} times")) }
            });
        };
        wait_for_log(&mut lab, "started: ", 1);
        assert!(lab[0].log().contains(", open"), "{}", lab[0].log());
        // Add a key, then a second one. The daemon reads the file through its group.
        for (round, keys) in [key_file_text(1), key_file_text(1) + &key_file_text(2)].into_iter().enumerate() {
            write_group_file(&file, &keys, 0o640);
            lab[0].daemon().signal(Signal::SIGHUP);
            wait_for_log(&mut lab, "reloaded: ", round + 1);
        }
        // If only root can read the file, the daemon logs one error and keeps its keys.
        write_group_file(&file, &key_file_text(3), 0o600);
        lab[0].daemon().signal(Signal::SIGHUP);
        wait_for_log(&mut lab, "reload failed", 1);
        let log = lab[0].log();
        assert_eq!(log.lines().filter(|line| line.contains("ERROR")).count(), 1, "{log}");
        assert!(log.contains("Permission denied"), "{log}");
        // The daemon cannot regain root to read it.
        let pid = lab[0].daemon().pid();
        let status = fs::read_to_string(format!("/proc/{pid}/status")).unwrap();
        let uid_line = format!("Uid:\t{PEERMON_UID}\t{PEERMON_UID}\t{PEERMON_UID}\t{PEERMON_UID}\n");
        for expected in [uid_line.as_str(), "CapPrm:\t0000000000000000\n", "NoNewPrivs:\t1\n"] {
            assert!(status.contains(expected), "{expected}: {status}");
        }
    });
}

#[test]
fn daemon_process_is_not_dumpable() {
    in_multi_user_lab(|| {
        let mut lab = Lab::new(2);
        // A system daemon that starts as user peermon, as under systemd, and a private daemon.
        let executable = copy_executable_for_all_users(&lab[0]);
        make_system_daemon(&mut lab[0]);
        lab[0].mount(&executable, &binary().display().to_string());
        lab[0].wrapper.extend(run_as_user_prefix(PEERMON_UID));
        lab.start();
        for index in [0, 1] {
            lab.wait_until("the daemon starts", SECOND * 5, Instant::now(), |lab| lab[index].has_logged("started: "));
            let process = format!("/proc/{}", lab[index].daemon().pid());
            let limits = fs::read_to_string(format!("{process}/limits")).unwrap();
            let limit = limits.lines().find_map(|line| line.strip_prefix("Max core file size")).unwrap();
            assert_eq!(limit.split_whitespace().take(2).collect::<Vec<_>>(), ["1", "1"]);
            let status = fs::read_to_string(format!("{process}/status")).unwrap();
            let expected_uid = if index == 0 { PEERMON_UID } else { 0 };
            assert!(status.contains(&format!("\nUid:\t{expected_uid}\t")), "{status}");
            // The /proc files of a non-dumpable process belong to root (proc_pid_fd(5)).
            assert_eq!(fs::metadata(format!("{process}/fd")).unwrap().uid(), 0);
        }
    });
}

/// Whether the writable memory of process `pid` contains any of `patterns`.
fn has_in_memory(pid: u32, patterns: &[&[u8]]) -> bool {
    let memory = fs::File::open(format!("/proc/{pid}/mem")).unwrap();
    let maps = fs::read_to_string(format!("/proc/{pid}/maps")).unwrap();
    let writable = maps.lines().filter(|line| line.split(' ').nth(1).is_some_and(|mode| mode.starts_with("rw")));
    writable.into_iter().any(|line| {
        let (start, end) = line.split(' ').next().unwrap().split_once('-').unwrap();
        let [start, end] = [start, end].map(|hex| u64::from_str_radix(hex, 16).unwrap());
        let mut bytes = vec![0; usize::try_from(end - start).unwrap()];
        // A region that cannot be read, for example because it was unmapped, counts as empty.
        let length = memory.read_at(&mut bytes, start).unwrap_or(0);
        patterns.iter().any(|pattern| bytes[..length].windows(pattern.len()).any(|window| window == *pattern))
    })
}

#[test]
fn replaced_key_is_erased_from_memory() {
    in_lab(|| {
        let mut lab = Lab::new(1);
        let digits = key_file_text(1).lines().last().unwrap().to_owned();
        let bytes: Vec<u8> = (0..digits.len())
            .step_by(2)
            .map(|offset| u8::from_str_radix(&digits[offset..offset + 2], 16).unwrap())
            .collect();
        lab[0].write_secret("gossip.key", &key_file_text(1));
        lab.start();
        let wait_for_log = |lab: &mut Lab, text: &str| {
            lab.wait_until(text, SECOND * 5, Instant::now(), |lab| lab[0].has_logged(text));
        };
        wait_for_log(&mut lab, ", encrypted");
        let pid = lab[0].daemon().pid();
        assert!(!has_in_memory(pid, &[digits.as_bytes()]), "the key file's text is still in memory");
        lab[0].write_secret("gossip.key", &key_file_text(2));
        lab[0].daemon().signal(Signal::SIGHUP);
        wait_for_log(&mut lab, "reloaded: ");
        thread::sleep(SECOND);
        assert!(!has_in_memory(pid, &[digits.as_bytes(), &bytes]), "the old key is still in memory");
    });
}

#[test]
fn draining_requires_root_or_admin_group() {
    with_system_daemon(|mut lab| {
        let (admin_gid, user_id) = (PEERMON_UID + 1, PEERMON_UID + 2);
        let group = lab[0].dir.join("etc/group");
        let groups = fs::read_to_string(&group).unwrap();
        fs::write(&group, format!("{groups}peermon-admin:x:{admin_gid}:peermon\n")).unwrap();
        let executable = copy_executable_for_all_users(&lab[0]);
        lab[0].start();
        lab.wait_until("the daemon starts", SECOND * 5, Instant::now(), |lab| lab[0].has_logged("started: "));
        let socket = lab[0].dir.join("system-run/peermon/1981.sock");
        let peermon = |groups: u32, args: &[&str]| {
            let mut command = lab[0].program(Path::new("setpriv"));
            command.args([format!("--reuid={user_id}"), format!("--regid={user_id}"), format!("--groups={groups}")]);
            let output = command.arg(&executable).args(args).arg("--socket").arg(&socket).output().unwrap();
            (
                output.status.code(),
                String::from_utf8(output.stdout).unwrap() + &String::from_utf8(output.stderr).unwrap(),
            )
        };
        let (code, message) = peermon(user_id, &["drain", "new disk"]);
        assert!(code != Some(0) && message.contains("group peermon-admin"), "{message}");
        assert_eq!(peermon(admin_gid, &["drain", "new disk"]), (Some(0), String::new()));
        let start = Instant::now();
        while !peermon(user_id, &["drain"]).1.contains("new disk") {
            assert!(start.elapsed() < TIMEOUT, "{:?}", peermon(user_id, &["drain"]));
        }
        assert_eq!(peermon(admin_gid, &["undrain"]).0, Some(0));
    });
}
