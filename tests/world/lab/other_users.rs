//! What other users of a host can submit to its daemon, and how that affects everyone else.

use std::collections::BTreeMap;
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Output, Stdio};
use std::time::Duration;

use super::accounts::{in_multi_user_lab, make_system_daemon};
use super::harness::{Host, Lab, Metrics, binary};
use crate::command::run_as_user_prefix;

/// UIDs for the tests. No real account uses them.
const SPAMMER_UID: u32 = 64_341;
const OTHER_UID: u32 = 64_342;

/// The metrics of every host, so that all hosts tie.
const EQUAL_METRICS: Metrics =
    Metrics { load: 0.0, cores: 16, memory_total_mib: 1 << 16, memory_available_mib: 1 << 15, uptime_seconds: 1_000 };

/// Makes a copy of the executable that every user can run.
pub fn copy_executable_for_all_users(host: &Host) -> PathBuf {
    let copy = host.dir.join("peermon");
    fs::copy(binary(), &copy).unwrap();
    for path in [host.dir.parent().unwrap(), &host.dir, &copy] {
        fs::set_permissions(path, Permissions::from_mode(0o755)).unwrap();
    }
    copy
}

fn run_as(uid: u32, host: &Host, executable: &Path, args: &str) -> Output {
    let [setpriv, options @ ..] = run_as_user_prefix(uid);
    let mut command = host.program(Path::new(&setpriv));
    command.args(options).arg(executable).args(args.split(' ')).stdin(Stdio::null());
    host.network.within(|| command.output()).unwrap()
}

#[test]
fn forged_pending_jobs_have_limited_effect_on_other_users() {
    const LOGINS: usize = 40;
    in_multi_user_lab(|| {
        let mut lab = Lab::seeded(4, 1);
        let executable = copy_executable_for_all_users(&lab[1]);
        make_system_daemon(&mut lab[1]);
        // A fake ssh that prints its destination instead of connecting.
        let ssh = lab[1].dir.join("ssh");
        fs::write(&ssh, "#!/bin/sh\nfor word; do :; done; echo \"$word\"\n").unwrap();
        fs::set_permissions(&ssh, Permissions::from_mode(0o755)).unwrap();
        lab[1].env_vars.push(("PEERMON_SSH".into(), ssh.display().to_string()));
        let indices = [0, 1, 2, 3];
        for index in indices {
            lab[index].set_metrics(EQUAL_METRICS);
        }
        let seeds = fs::read_to_string(lab[1].config_path("machines.txt")).unwrap();
        lab[1].write_config("../../etc/peermon/machines.txt", &seeds);
        lab.start();
        let socket = lab[1].dir.join("system-run/peermon/1981.sock");
        let with_socket = |args: &str| format!("{args} --socket {}", socket.display());
        lab.wait_until("all four hosts converge", Duration::from_secs(3), std::time::Instant::now(), |lab| {
            let output = run_as(OTHER_UID, &lab[1], &executable, &with_socket("query --count"));
            if output.stdout == b"4\n" { Ok(()) } else { Err(format!("{output:?}")) }
        });
        let report_false_placements = || {
            let output = run_as(SPAMMER_UID, &lab[1], &executable, &with_socket("mpigen -s 65536 --exclude host-4 -"));
            assert!(output.status.success(), "{output:?}");
        };
        let mut logins: BTreeMap<String, usize> = BTreeMap::new();
        for _ in 0..LOGINS {
            report_false_placements();
            let output = run_as(OTHER_UID, &lab[1], &executable, &with_socket("ssh --no-probe"));
            let host = String::from_utf8_lossy(&output.stdout).trim().to_owned();
            assert!(host.starts_with("host-"), "{output:?}");
            *logins.entry(host).or_default() += 1;
        }
        eprintln!("{logins:?}");
        // An equal share is ten. Sixteen jobs on the other three hosts are five each, which four more logins here
        // offset. Hosts within a tenth of their cores (two) count as tied.
        assert!(logins["host-4"] <= 18, "{logins:?}");
        // The false placements count in full only for the user who reported them.
        let pending_seen_by = |uid| {
            let output = run_as(uid, &lab[1], &executable, &with_socket("query --output csv --fields name,pending"));
            let text = String::from_utf8(output.stdout).unwrap();
            let line = text.lines().find(|line| line.starts_with("host-1,")).expect("host-1 is missing").to_owned();
            line["host-1,".len()..].parse::<f64>().unwrap()
        };
        assert!(
            pending_seen_by(SPAMMER_UID) > 60.0 && pending_seen_by(0) <= 16.01,
            "{} and {}",
            pending_seen_by(SPAMMER_UID),
            pending_seen_by(0)
        );
    });
}

#[test]
fn private_daemon_refuses_other_users_over_tcp() {
    in_multi_user_lab(|| {
        let mut lab = Lab::new(1);
        let executable = copy_executable_for_all_users(&lab[0]);
        for dir in ["run", "config"] {
            nix::unistd::chown(&lab[0].dir.join(dir), Some(SPAMMER_UID.into()), Some(SPAMMER_UID.into())).unwrap();
        }
        // Run the copy, which this user can execute.
        lab[0].mount(&executable, &binary().display().to_string());
        lab[0].wrapper.extend(run_as_user_prefix(SPAMMER_UID));
        lab[0].add_args(&["--legacy-clients", "1990"]);
        lab[0].start();
        let query_as = |uid| run_as(uid, &lab[0], &executable, "query --count --socket 127.0.0.1:1981");
        lab.wait_until("the daemon serves its owner", Duration::from_secs(3), std::time::Instant::now(), |_| {
            let output = query_as(SPAMMER_UID);
            if output.stdout == b"1\n" { Ok(()) } else { Err(format!("{output:?}")) }
        });
        assert_eq!(query_as(0).stdout, b"1\n", "root is served");
        let output = query_as(OTHER_UID);
        let stderr = String::from_utf8(output.stderr).unwrap();
        assert_eq!(output.status.code(), Some(6), "{stderr}");
        let expected_error = format!("the private daemon of user {SPAMMER_UID} does not serve user {OTHER_UID}");
        assert!(stderr.contains(&expected_error) && output.stdout.is_empty(), "{stderr}");

        let legacy_table_for = |uid| run_as(uid, &lab[0], Path::new("bash"), "-c cat</dev/tcp/127.0.0.1/1990").stdout;
        assert_ne!(legacy_table_for(SPAMMER_UID), b"");
        assert_eq!(legacy_table_for(OTHER_UID), b"");
    });
}
