//! Several users: whose key file is read, by whom, and that the way back to root is closed.

use std::fs::{self, Permissions};
use std::os::unix::fs::{FileExt, MetadataExt, PermissionsExt};
use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use nix::sys::signal::Signal;
use nix::unistd::chown;

use super::accounts::{USER, in_a_lab_of_several_users, lend, make_system_daemon, open_to_all, with_system_daemon};
use super::harness::{Lab, binary, key};
use super::in_a_lab;
use super::other_users::copy_for_all;
use crate::command::become_user;

const SECOND: Duration = Duration::from_secs(1);

/// Users of the tests; no machine has accounts with these numbers.
const ONE: u32 = 64_331;
const OTHER: u32 = 64_332;

#[test]
fn a_key_file_of_another_user_is_refused_with_what_fixes_it() {
    in_a_lab_of_several_users(|| {
        let mut lab = Lab::new(1);
        open_to_all(&lab[0]);
        lab[0].wrapper = become_user(ONE).to_vec();
        lab[0].write_config("gossip.key", &key(1));
        let file = lab[0].config("gossip.key");
        let cases = [
            (OTHER, ONE, 0o640, format!("belongs to user {OTHER}, not to root or user {ONE}"), "chown"),
            (OTHER, OTHER, 0o600, "Permission denied".to_owned(), "chown"),
            (ONE, ONE, 0o644, "is accessible to other users (mode 0644)".to_owned(), "chmod 600"),
            (ONE, ONE, 0o620, "is accessible to other users (mode 0620)".to_owned(), "chmod 600"),
            (0, ONE, 0o660, "is accessible to other users (mode 0660)".to_owned(), "chmod 600"),
        ];
        for (owner, group, mode, why, hint) in cases {
            fs::set_permissions(&file, Permissions::from_mode(mode)).unwrap();
            chown(&file, Some(owner.into()), Some(group.into())).unwrap();
            let output = lab[0].run_daemon();
            let said = String::from_utf8(output.stderr).unwrap();
            assert_eq!(output.status.code(), Some(2), "{mode:o}: {said}");
            assert!(said.contains(&why) && said.contains("hint: ") && said.contains(hint), "{mode:o}: {said}");
            assert!(!said.contains(&key(1).lines().last().unwrap()[..8]), "no key is ever shown: {said}");
        }
    });
}

#[test]
fn a_daemon_that_gave_up_root_reads_the_key_that_root_lends_on_hup_and_keeps_the_old_ones_where_it_may_not() {
    with_system_daemon(|mut lab| {
        let file = lab[0].folder.join("etc/peermon/gossip.key");
        lab[0].start();
        let says = |lab: &mut Lab, what: &str, times: usize| {
            lab.expect(what, SECOND * 2, Instant::now(), |lab| {
                let log = lab[0].log();
                let count = log.lines().filter(|line| line.contains(what)).count();
                if count == times { Ok(()) } else { Err(format!("{count} times")) }
            });
        };
        says(&mut lab, "started: ", 1);
        assert!(lab[0].log().contains(", open"), "{}", lab[0].log());
        // The key comes later, and then another one: the group is what lets the daemon read it.
        for (turn, keys) in [key(1), key(1) + &key(2)].into_iter().enumerate() {
            lend(&file, &keys, 0o640);
            lab[0].daemon().signal(Signal::SIGHUP);
            says(&mut lab, "reloaded: ", turn + 1);
        }
        // Root keeps it for itself: one line, and nothing changes.
        lend(&file, &key(3), 0o600);
        lab[0].daemon().signal(Signal::SIGHUP);
        says(&mut lab, "reload failed", 1);
        let log = lab[0].log();
        assert_eq!(log.lines().filter(|line| line.contains("ERROR")).count(), 1, "{log}");
        assert!(log.contains("Permission denied"), "{log}");
        // And it could not have become root to read it.
        let pid = lab[0].daemon().pid();
        let status = fs::read_to_string(format!("/proc/{pid}/status")).unwrap();
        let user = format!("Uid:\t{USER}\t{USER}\t{USER}\t{USER}\n");
        for wanted in [user.as_str(), "CapPrm:\t0000000000000000\n", "NoNewPrivs:\t1\n"] {
            assert!(status.contains(wanted), "{wanted}: {status}");
        }
    });
}

#[test]
fn nobody_but_root_sees_into_the_hosts_own_daemon_and_none_leaves_its_memory_on_a_disk() {
    in_a_lab_of_several_users(|| {
        let mut lab = Lab::new(2);
        // One that is started as its user, as by systemd, and a private one.
        let executable = copy_for_all(&lab[0]);
        make_system_daemon(&mut lab[0]);
        lab[0].mount(&executable, &binary().display().to_string());
        lab[0].wrapper.extend(become_user(USER));
        lab.start();
        for place in [0, 1] {
            lab.expect("it has started", SECOND * 5, Instant::now(), |lab| lab[place].has_logged("started: "));
            let process = format!("/proc/{}", lab[place].daemon().pid());
            let limits = fs::read_to_string(format!("{process}/limits")).unwrap();
            let limit = limits.lines().find_map(|line| line.strip_prefix("Max core file size")).unwrap();
            assert_eq!(limit.split_whitespace().take(2).collect::<Vec<_>>(), ["1", "1"]);
            let status = fs::read_to_string(format!("{process}/status")).unwrap();
            let runs_as = if place == 0 { USER } else { 0 };
            assert!(status.contains(&format!("\nUid:\t{runs_as}\t")), "{status}");
            // What a process's user may not look at belongs to root (proc_pid_fd(5)).
            assert_eq!(fs::metadata(format!("{process}/fd")).unwrap().uid(), 0);
        }
    });
}

/// Whether any of `wanted` stands in the memory of process `pid` that it can write to.
fn has_in_memory(pid: u32, wanted: &[&[u8]]) -> bool {
    let memory = fs::File::open(format!("/proc/{pid}/mem")).unwrap();
    let maps = fs::read_to_string(format!("/proc/{pid}/maps")).unwrap();
    let writable = maps.lines().filter(|line| line.split(' ').nth(1).is_some_and(|mode| mode.starts_with("rw")));
    writable.into_iter().any(|line| {
        let (first, last) = line.split(' ').next().unwrap().split_once('-').unwrap();
        let [first, last] = [first, last].map(|place| u64::from_str_radix(place, 16).unwrap());
        let mut bytes = vec![0; usize::try_from(last - first).unwrap()];
        // What was never touched, or has gone since, holds nothing.
        let length = memory.read_at(&mut bytes, first).unwrap_or(0);
        wanted.iter().any(|wanted| bytes[..length].windows(wanted.len()).any(|part| part == *wanted))
    })
}

#[test]
fn a_key_that_a_daemon_no_longer_uses_is_nowhere_in_its_memory() {
    in_a_lab(|| {
        let mut lab = Lab::new(1);
        let digits = key(1).lines().last().unwrap().to_owned();
        let bytes: Vec<u8> = (0..digits.len())
            .step_by(2)
            .map(|place| u8::from_str_radix(&digits[place..place + 2], 16).unwrap())
            .collect();
        lab[0].write_secret("gossip.key", &key(1));
        lab.start();
        let says = |lab: &mut Lab, what: &str| {
            lab.expect(what, SECOND * 5, Instant::now(), |lab| lab[0].has_logged(what));
        };
        says(&mut lab, ", encrypted");
        let pid = lab[0].daemon().pid();
        assert!(!has_in_memory(pid, &[digits.as_bytes()]), "the text of its file");
        lab[0].write_secret("gossip.key", &key(2));
        lab[0].daemon().signal(Signal::SIGHUP);
        says(&mut lab, "reloaded: ");
        thread::sleep(SECOND);
        assert!(!has_in_memory(pid, &[digits.as_bytes(), &bytes]), "the key itself");
    });
}

#[test]
fn group_peermon_admin_drains_a_host_and_nobody_else_who_is_not_root() {
    with_system_daemon(|mut lab| {
        let (admins, ada) = (USER + 1, USER + 2);
        let group = lab[0].folder.join("etc/group");
        let groups = fs::read_to_string(&group).unwrap();
        fs::write(&group, format!("{groups}peermon-admin:x:{admins}:peermon\n")).unwrap();
        let executable = copy_for_all(&lab[0]);
        lab[0].start();
        lab.expect("it has started", SECOND * 5, Instant::now(), |lab| lab[0].has_logged("started: "));
        let socket = lab[0].folder.join("system-run/peermon/1981.sock");
        let peermon = |groups: u32, words: &[&str]| {
            let mut command = lab[0].program(Path::new("setpriv"));
            command.args([format!("--reuid={ada}"), format!("--regid={ada}"), format!("--groups={groups}")]);
            let output = command.arg(&executable).args(words).arg("--socket").arg(&socket).output().unwrap();
            (
                output.status.code(),
                String::from_utf8(output.stdout).unwrap() + &String::from_utf8(output.stderr).unwrap(),
            )
        };
        let (code, said) = peermon(ada, &["drain", "new disk"]);
        assert!(code != Some(0) && said.contains("group peermon-admin"), "{said}");
        assert_eq!(peermon(admins, &["drain", "new disk"]), (Some(0), String::new()));
        let begin = Instant::now();
        while !peermon(ada, &["drain"]).1.contains("new disk") {
            assert!(begin.elapsed() < SECOND * 5, "{:?}", peermon(ada, &["drain"]));
        }
        assert_eq!(peermon(admins, &["undrain"]).0, Some(0));
    });
}
