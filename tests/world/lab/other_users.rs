//! Other users of one host: what they can say to its daemon, and what that does to the rest.

use std::collections::BTreeMap;
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Output, Stdio};
use std::time::Duration;

use super::accounts::{in_a_lab_of_several_users, make_system_daemon};
use super::harness::{Figures, Host, Lab, binary};
use crate::command::become_user;

/// Users of the tests; no machine has accounts with these numbers.
const LIAR: u32 = 64_341;
const STRANGER: u32 = 64_342;

/// What all hosts say of themselves, so that none is better.
const EQUAL: Figures =
    Figures { load: 0.0, cores: 16, memory_total_mib: 1 << 16, memory_available_mib: 1 << 15, uptime_seconds: 1_000 };

/// A copy of the executable that every user can run.
pub fn copy_for_all(host: &Host) -> PathBuf {
    let copy = host.folder.join("peermon");
    fs::copy(binary(), &copy).unwrap();
    for path in [host.folder.parent().unwrap(), &host.folder, &copy] {
        fs::set_permissions(path, Permissions::from_mode(0o755)).unwrap();
    }
    copy
}

fn run_as(uid: u32, host: &Host, executable: &Path, words: &str) -> Output {
    let [setpriv, options @ ..] = become_user(uid);
    let mut command = host.program(Path::new(&setpriv));
    command.args(options).arg(executable).args(words.split(' ')).stdin(Stdio::null());
    host.network.within(|| command.output()).unwrap()
}

#[test]
fn one_user_who_says_that_all_hosts_but_one_are_taken_steers_others_by_no_more_than_sixteen_jobs() {
    const LOGINS: usize = 40;
    in_a_lab_of_several_users(|| {
        let mut lab = Lab::seeded(4, 1);
        let executable = copy_for_all(&lab[1]);
        make_system_daemon(&mut lab[1]);
        // It says where it was sent, in place of going there.
        let ssh = lab[1].folder.join("ssh");
        fs::write(&ssh, "#!/bin/sh\nfor word; do :; done; echo \"$word\"\n").unwrap();
        fs::set_permissions(&ssh, Permissions::from_mode(0o755)).unwrap();
        lab[1].variables.push(("PEERMON_SSH".into(), ssh.display().to_string()));
        let places = [0, 1, 2, 3];
        for place in places {
            lab[place].set(EQUAL);
        }
        let seeds = fs::read_to_string(lab[1].config("machines.txt")).unwrap();
        lab[1].write_config("../../etc/peermon/machines.txt", &seeds);
        lab.start();
        let socket = lab[1].folder.join("system-run/peermon/1981.sock");
        let asks = |words: &str| format!("{words} --socket {}", socket.display());
        lab.expect("all four know each other", Duration::from_secs(3), std::time::Instant::now(), |lab| {
            let output = run_as(STRANGER, &lab[1], &executable, &asks("query --count"));
            if output.stdout == b"4\n" { Ok(()) } else { Err(format!("{output:?}")) }
        });
        let lie = || {
            let output = run_as(LIAR, &lab[1], &executable, &asks("mpigen -s 65536 --exclude host-4 -"));
            assert!(output.status.success(), "{output:?}");
        };
        let mut logins: BTreeMap<String, usize> = BTreeMap::new();
        for _ in 0..LOGINS {
            lie();
            let output = run_as(STRANGER, &lab[1], &executable, &asks("ssh --no-probe"));
            let host = String::from_utf8_lossy(&output.stdout).trim().to_owned();
            assert!(host.starts_with("host-"), "{output:?}");
            *logins.entry(host).or_default() += 1;
        }
        eprintln!("{logins:?}");
        // An equal share is ten. Sixteen jobs on the other three are five on each: four more here make up for that, and
        // within a tenth of the cores, two, hosts are equal.
        assert!(logins["host-4"] <= 18, "{logins:?}");
        // The liar is not believed by others, and believes itself.
        let seen = |uid| {
            let output = run_as(uid, &lab[1], &executable, &asks("query --output csv --fields name,pending"));
            let text = String::from_utf8(output.stdout).unwrap();
            let line = text.lines().find(|line| line.starts_with("host-1,")).expect("it is known").to_owned();
            line["host-1,".len()..].parse::<f64>().unwrap()
        };
        assert!(seen(LIAR) > 60.0 && seen(0) <= 16.01, "{} and {}", seen(LIAR), seen(0));
    });
}

#[test]
fn a_private_daemon_serves_nobody_elses_clients_over_tcp() {
    in_a_lab_of_several_users(|| {
        let mut lab = Lab::new(1);
        let executable = copy_for_all(&lab[0]);
        for folder in ["run", "config"] {
            nix::unistd::chown(&lab[0].folder.join(folder), Some(LIAR.into()), Some(LIAR.into())).unwrap();
        }
        // What this user may run.
        lab[0].mount(&executable, &binary().display().to_string());
        lab[0].wrapper.extend(become_user(LIAR));
        lab[0].start();
        let asks = |uid| run_as(uid, &lab[0], &executable, "query --count --socket 127.0.0.1:1981");
        lab.expect("it serves its own user", Duration::from_secs(3), std::time::Instant::now(), |_| {
            let output = asks(LIAR);
            if output.stdout == b"1\n" { Ok(()) } else { Err(format!("{output:?}")) }
        });
        assert_eq!(asks(0).stdout, b"1\n", "root is served");
        let output = asks(STRANGER);
        let said = String::from_utf8(output.stderr).unwrap();
        assert_eq!(output.status.code(), Some(6), "{said}");
        let why = format!("the private daemon of user {LIAR} does not serve user {STRANGER}");
        assert!(said.contains(&why) && output.stdout.is_empty(), "{said}");
    });
}
