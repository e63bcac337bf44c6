//! The lifecycle of a private network: `up`, repeated `up`, upgrades, `status`, `logs`, `add` and `down`.

use super::ssh_lab::{Homes, SshLab};
use crate::support::wait::{ensure, eventually};

/// The user's deployment directory, and the per-host runtime directory.
const NET_DIR: &str = "/home/ada/.local/share/peermon/net";
const RUNTIME_DIR: &str = "/home/ada/.local/state/peermon/$(uname -n)";

/// The ports for UID 4242, according to docs/admin.md.
const PORT: u32 = 10_000 + 4_242 * 3;
const CLIENT_PORT: u32 = PORT + 2;

fn list_files(lab: &SshLab, host: usize, dir: &str) -> String {
    lab.stdout_on(host, &format!("cd {dir} 2>/dev/null && find . -mindepth 1 -not -path './.ssh*' | sort || true"))
}

#[test]
fn up_command_deploys_and_starts_daemon_on_every_host() {
    let Some(lab) = SshLab::new(3, Homes::Separate) else { return };
    assert!(lab.run_as("ada", "echo ls | sftp -b - node1").code != Some(0), "sftp must be unavailable");
    let up = lab.run_as("ada", "peermon net up node1 node2 node3");
    assert_eq!(up.code, Some(0), "{up:?}");
    let rows: Vec<Vec<&str>> = up.stdout.lines().map(|line| line.split_whitespace().take(2).collect()).collect();
    assert_eq!(rows[0], ["NAME", "STATE"]);
    for name in ["node1", "node2", "node3"] {
        assert!(rows.contains(&vec![name, "up"]), "{}", up.stdout);
    }
    let export = format!("export PEERMON_CLIENT_PORT={CLIENT_PORT} PATH=\"$PATH:{NET_DIR}/bin\"\n");
    assert!(up.stderr.starts_with("peermon net: 3 hosts are up") && up.stderr.contains(&export), "{up:?}");
    let key = lab.stdout_on(1, &format!("cat {NET_DIR}/peermon/gossip.key"));
    for host in 1..=3 {
        assert_eq!(lab.daemons(host, "ada").len(), 1);
        // The login session ends once sshd notices, and the daemon has no terminal.
        let wait_for_logout = "for try in $(seq 300); do
            [ $(for exe in /proc/[0-9]*/exe; do readlink $exe; done | grep -c sshd) = 1 ] && exit
            sleep 0.1
        done; exit 1";
        lab.stdout_on(host, wait_for_logout);
        assert_eq!(lab.stdout_on(host, &format!("stat -c '%a %U' {NET_DIR}/peermon/gossip.key")), "600 ada\n");
        assert_eq!(
            lab.stdout_on(host, &format!("cat {NET_DIR}/peermon/gossip.key")),
            key,
            "all hosts must share one key"
        );
        let seeds = lab.stdout_on(host, &format!("grep -v '#' {NET_DIR}/peermon/machines.txt"));
        assert_eq!(seeds, format!("10.9.0.1:{PORT}\n10.9.0.2:{PORT}\n10.9.0.3:{PORT}\n"));
        let line = format!("ssh node{host} {NET_DIR}/bin/peermon query -p {CLIENT_PORT} --status --json");
        let status = lab.stdout_as("ada", &line);
        for part in ["\"keyed\":true", &format!("\"port\":{PORT}"), "\"fresh\":3", "\"rejects\":[]"] {
            assert!(status.contains(part), "{part}: {status}");
        }
    }
}

#[test]
fn up_and_down_commands_are_idempotent() {
    let Some(lab) = SshLab::new(2, Homes::Separate) else { return };
    lab.stdout_as("ada", "peermon net up node1 node2");
    let state = |host| {
        let files = lab.stdout_on(host, &format!("find {NET_DIR} -type f -printf '%p %i %T@\n' | sort"));
        (lab.daemons(host, "ada"), files)
    };
    let before = (state(1), state(2));
    // Repeat with the hosts in another order, and without a host list.
    lab.stdout_as("ada", "peermon net up node2 node1 node2");
    lab.stdout_as("ada", "peermon net up");
    assert_eq!((state(1), state(2)), before);

    for expected_stderr in ["peermon net: stopped 2 daemons\n", "peermon net: stopped 0 daemons, 2 were already down\n"]
    {
        let down = lab.run_as("ada", "peermon net down");
        assert_eq!((down.code, down.stdout.as_str(), down.stderr.as_str()), (Some(0), "", expected_stderr));
        for host in [1, 2] {
            assert_eq!(lab.daemons(host, "ada"), Vec::<String>::new());
            assert_eq!(lab.stdout_on(host, "ls -A /tmp"), "");
            let remaining_files =
                format!("{}\n", ["bin/peermon", "home", "peermon/gossip.key", "peermon/machines.txt"].join("\n"));
            assert_eq!(lab.stdout_on(host, &format!("cd {NET_DIR}; find * -type f | sort")), remaining_files);
        }
    }
    // The network can be restarted, and then purged.
    lab.stdout_as("ada", "peermon net up");
    lab.stdout_as("ada", "peermon net down --purge");
    for host in [1, 2] {
        assert_eq!(lab.daemons(host, "ada"), Vec::<String>::new());
        assert_eq!(list_files(&lab, host, "/home/ada").replace("./.local/share\n", ""), "./.local\n");
        assert_eq!(lab.stdout_on(host, "ls -A /tmp"), "");
    }
    assert_eq!(lab.workstation.stdout_of("ls -A /home/ada/.local/share/peermon/net"), "lock\n");
    assert_eq!(lab.run_as("ada", "peermon net down").stderr, "peermon net: no network to stop\n");
}

#[test]
fn history_and_drains_last_until_purge() {
    let Some(lab) = SshLab::new(2, Homes::Separate) else { return };
    let is_drained = |port: u32| {
        let query = format!("ssh node1 {NET_DIR}/bin/peermon query -p {port} --self --all --json");
        lab.stdout_as("ada", &query).contains("new disk")
    };
    lab.stdout_as("ada", "peermon net up node1 node2");
    lab.stdout_as("ada", &format!("ssh node1 {NET_DIR}/bin/peermon drain -p {CLIENT_PORT} --reason \"'new disk'\""));

    lab.stdout_as("ada", "peermon net down");
    lab.stdout_on(2, &format!("test -s {RUNTIME_DIR}/{CLIENT_PORT}.history"));
    lab.stdout_as("ada", "peermon net up");
    eventually(|| ensure(is_drained(CLIENT_PORT), "the drain is lost"));

    lab.stdout_as("ada", "peermon net up --port 5000 --client-port 5002");
    eventually(|| ensure(is_drained(5002), "the drain did not follow the port"));

    lab.stdout_as("ada", "peermon net down && peermon net down --purge");
    for host in [1, 2] {
        lab.stdout_on(host, "test ! -e /home/ada/.local/state");
    }
}

#[test]
fn purge_includes_former_hosts_of_shared_home() {
    let Some(lab) = SshLab::new(2, Homes::Shared) else { return };
    lab.stdout_as("ada", "peermon net up node1 node2 && peermon net down node2");
    lab.stdout_on(2, &format!("test -s {RUNTIME_DIR}/{CLIENT_PORT}.history"));

    lab.stdout_as("ada", "peermon net down --purge");
    lab.stdout_on(2, &format!("test ! -e {RUNTIME_DIR}"));
}

/// Makes a host look as if another version had deployed it: the executable and the daemon's record both report
/// `version`.
fn fake_version(lab: &SshLab, host: usize, version: &str) {
    let replace_executable = format!(
        "printf '#!/bin/sh\\n[ \"$1\" != -v ] || exec echo peermon {version}\\nexec /mnt/peermon \"$@\"\\n' >{NET_DIR}/bin/new
        chown ada {NET_DIR}/bin/new; chmod 700 {NET_DIR}/bin/new; mv {NET_DIR}/bin/new {NET_DIR}/bin/peermon"
    );
    lab.stdout_on(host, &replace_executable);
    let record = format!("{RUNTIME_DIR}/net");
    let update_record = format!(
        "[ ! -e {record} ] || {{ text=$(awk '{{ $4 = \"{version}\"; print }}' {record}); echo $text >{record}; }}"
    );
    lab.stdout_on(host, &update_record);
    assert_eq!(lab.stdout_on(host, &format!("{NET_DIR}/bin/peermon -v")), format!("peermon {version}\n"));
}

#[test]
fn up_command_replaces_older_versions_but_not_newer() {
    [Homes::Separate, Homes::Shared].into_iter().for_each(check_replaced);
}

fn check_replaced(homes: Homes) {
    let Some(lab) = SshLab::new(2, homes) else { return };
    let daemons = || [1, 2].map(|host| lab.daemons(host, "ada"));
    lab.stdout_as("ada", "peermon net up node1 node2");
    let original = daemons();
    [1, 2].into_iter().for_each(|host| fake_version(&lab, host, "1.9.0"));
    lab.stdout_as("ada", "peermon net up");
    let upgraded = daemons();
    for host in [1, 2] {
        assert!(upgraded[host - 1].len() == 1 && original[host - 1] != upgraded[host - 1], "{original:?} {upgraded:?}");
        lab.stdout_on(host, &format!("cmp /mnt/peermon {NET_DIR}/bin/peermon"));
        let record = lab.stdout_on(host, &format!("cat {RUNTIME_DIR}/net"));
        assert!(record.contains(&format!(" {} ", env!("CARGO_PKG_VERSION"))), "{record}");
    }
    [1, 2].into_iter().for_each(|host| fake_version(&lab, host, "99.0.0"));
    lab.stdout_as("ada", "peermon net up");
    assert_eq!(daemons(), upgraded, "a newer version must not be replaced");
    lab.stdout_on(1, &format!("{NET_DIR}/bin/peermon -v | grep 99"));

    // The executable is also replaced if no daemon is running.
    lab.stdout_as("ada", "peermon net down");
    fake_version(&lab, 2, "1.1.0");
    lab.stdout_as("ada", "peermon net up");
    lab.stdout_on(2, &format!("cmp /mnt/peermon {NET_DIR}/bin/peermon"));
}

#[test]
fn up_replaces_other_build_of_same_version() {
    for homes in [Homes::Separate, Homes::Shared] {
        let Some(lab) = SshLab::new(2, homes) else { return };
        let daemons = || [1, 2].map(|host| lab.daemons(host, "ada"));
        let key = || lab.stdout_on(2, &format!("cat {NET_DIR}/peermon/gossip.key"));
        lab.stdout_as("ada", "mkdir ~/other && cp /mnt/peermon ~/other && echo >>~/other/peermon");
        lab.stdout_as("ada", "~/other/peermon net up node1 node2");
        let (original, original_key) = (daemons(), key());
        lab.stdout_as("ada", "peermon net up");
        let upgraded = daemons();
        for (host, pids) in (1..).zip(&upgraded) {
            assert!(pids.len() == 1 && *pids != original[host - 1], "{original:?} {upgraded:?}");
            let pid = pids[0].split(' ').next().unwrap();
            let compare = format!("cmp /mnt/peermon {NET_DIR}/bin/peermon && cmp /mnt/peermon /proc/{pid}/exe");
            lab.stdout_on(host, &compare);
        }
        lab.stdout_as("ada", "peermon net up");
        assert_eq!((daemons(), key()), (upgraded, original_key));

        // The executable is also replaced if no daemon is running.
        lab.stdout_as("ada", "peermon net down && ~/other/peermon net up");
        lab.stdout_on(2, &format!("! cmp /mnt/peermon {NET_DIR}/bin/peermon"));
    }
}

#[test]
fn status_and_logs_report_each_hosts_state() {
    let Some(lab) = SshLab::new(3, Homes::Separate) else { return };
    let without_network = lab.run_as("ada", "peermon net status");
    assert_eq!((without_network.code, without_network.stdout.as_str()), (Some(2), ""));
    lab.stdout_as("ada", "peermon net up ada@node1 node2 node3");
    let split_fields = |line: &str| line.split_whitespace().map(str::to_owned).collect::<Vec<_>>();
    let status = lab.stdout_as("ada", "peermon net status");
    let rows: Vec<Vec<String>> = status.lines().map(split_fields).collect();
    assert_eq!(rows[0], ["HOST", "STATE", "VERSION", "UP", "DETAILS"]);
    assert_eq!(rows[1][..3], ["ada@node1", "up", env!("CARGO_PKG_VERSION")]);
    assert_eq!(rows[1][5..], ["sees", "2", "peers"], "{status}");

    let logs = lab.stdout_as("ada", "peermon net logs node1");
    assert!(logs.contains("started: "), "{logs}");
    assert_eq!(lab.stdout_as("ada", "peermon net logs node1 -n 1").lines().count(), 1);

    // Of a log that exceeds the transfer limit, the end is shown.
    let append_lines = format!("seq -f 'a line of a long log, number %.0f' 200000 >>{RUNTIME_DIR}/{CLIENT_PORT}.log");
    lab.stdout_on(1, &append_lines);
    let logs = lab.stdout_as("ada", "peermon net logs node1 -n 300000");
    assert!(logs.contains("number 200000\n") && logs.lines().count() < 200_000, "{}", logs.len());
    assert!(logs.lines().all(|line| !line.contains("peermon-net")), "protocol markers must not appear in the log");

    // One daemon is killed, and one host is unreachable.
    lab.stdout_on(2, &format!("kill -9 $(cut -d' ' -f1 {RUNTIME_DIR}/net)"));
    lab.stdout_on(3, "ip link set eth0 down");
    // The limit also applies to the handshakes of the other hosts.
    let ssh_options = "--ssh-arg -o --ssh-arg ConnectTimeout=5";
    let status = lab.run_as("ada", &format!("peermon net status {ssh_options}"));
    assert_eq!(status.code, Some(5), "{status:?}");
    let rows: Vec<Vec<String>> = status.stdout.lines().map(split_fields).collect();
    assert_eq!(rows[2][..3], ["node2", "down", env!("CARGO_PKG_VERSION")]);
    assert_eq!(rows[3][..4], ["node3", "?", "ssh:", "connect"], "{status:?}");
    assert!(status.stderr.contains("1 of 3 hosts are up\nhint: peermon net up"), "{status:?}");

    lab.stdout_on(3, "ip link set eth0 up");
    lab.stdout_as("ada", "peermon net up");
    lab.stdout_as("ada", "peermon net down");
    let status = lab.run_as("ada", "peermon net status");
    assert_eq!(status.code, Some(3), "no daemon answers: {status:?}");
    let logs = lab.run_as("ada", "peermon net logs node1");
    assert_eq!((logs.code, logs.stdout.as_str()), (Some(1), ""));
    assert!(logs.stderr.contains(&format!("log file {CLIENT_PORT}.log not found")), "{logs:?}");
}

#[test]
fn adding_and_removing_hosts_restarts_no_daemon() {
    let Some(lab) = SshLab::new(3, Homes::Separate) else { return };
    let before_up = lab.run_as("ada", "peermon net add node1");
    assert_eq!(before_up.code, Some(2), "{before_up:?}");
    lab.stdout_as("ada", "peermon net up node1 node2");
    let before = (lab.daemons(1, "ada"), lab.daemons(2, "ada"));
    let table = lab.stdout_as("ada", "peermon net add node3");
    assert_eq!(table.lines().count(), 4, "{table}");
    assert_eq!((lab.daemons(1, "ada"), lab.daemons(2, "ada")), before);

    lab.stdout_as("ada", "peermon net down node2");
    let status = lab.stdout_as("ada", "peermon net status");
    assert!(!status.contains("node2") && status.contains("node3"), "{status}");
    assert_eq!(status.matches("sees 1 peer\n").count(), 2, "{status}");
    assert_eq!((lab.daemons(1, "ada"), lab.daemons(2, "ada")), (before.0, Vec::new()));
}

#[test]
fn port_flags_move_running_daemons_to_new_ports() {
    let Some(lab) = SshLab::new(2, Homes::Separate) else { return };
    lab.stdout_as("ada", "peermon net up node1 node2");
    lab.stdout_as("ada", "peermon net up -p 4000 -l 4002");
    for host in [1, 2] {
        assert_eq!(lab.daemons(host, "ada").len(), 1);
        assert_eq!(lab.stdout_as("ada", &format!("ssh node{host} {NET_DIR}/bin/peermon query -p 4002 --count")), "2\n");
    }
    let daemons = [1, 2].map(|host| lab.daemons(host, "ada"));
    // These are a gossip port, a privileged port and sshd's port.
    for invalid_option in ["-l 4001", "-p 23", "-l 22"] {
        let outcome = lab.run_as("ada", &format!("peermon net up {invalid_option}"));
        assert_eq!(outcome.code, Some(2), "{invalid_option}: {outcome:?}");
    }
    assert_eq!([1, 2].map(|host| lab.daemons(host, "ada")), daemons, "the daemons must keep running");
    lab.stdout_as("ada", "peermon net up");
    assert_eq!([1, 2].map(|host| lab.daemons(host, "ada")), daemons, "the daemons must keep their ports");
    lab.stdout_as("ada", "peermon net down");
    assert_eq!(lab.stdout_on(1, "ls -A /tmp"), "");
}

#[test]
fn lost_key_is_replaced_without_restart() {
    let Some(lab) = SshLab::new(2, Homes::Separate) else { return };
    lab.stdout_as("ada", "peermon net up node1 node2");
    let (key, before) = (lab.stdout_on(1, &format!("cat {NET_DIR}/peermon/gossip.key")), lab.daemons(1, "ada"));
    lab.stdout_as("ada", "rm -r ~/.local/share/peermon; peermon net up node1 node2");
    let keys = [1, 2].map(|host| lab.stdout_on(host, &format!("cat {NET_DIR}/peermon/gossip.key")));
    assert!(keys[0] == keys[1] && keys[0] != key);
    assert_eq!(lab.daemons(1, "ada"), before);
    let status = lab.stdout_as("ada", "peermon net status");
    assert_eq!(status.matches("sees 1 peer\n").count(), 2, "{status}");
    assert!(lab.stdout_as("ada", "peermon net logs node1").contains("reloaded"));
}

#[test]
fn daemon_is_found_after_its_state_file_is_deleted() {
    let Some(lab) = SshLab::new(2, Homes::Separate) else { return };
    lab.stdout_as("ada", "peermon net up node1 node2");
    let before = lab.daemons(1, "ada");
    let cleanup = format!("rm {RUNTIME_DIR}/net {RUNTIME_DIR}/*.pid {RUNTIME_DIR}/*.log");
    lab.stdout_on(1, &cleanup);
    assert_eq!(lab.stdout_as("ada", "peermon net status").matches("sees 1 peer\n").count(), 2);
    lab.stdout_as("ada", "peermon net up");
    assert_eq!(lab.daemons(1, "ada"), before);
    assert!(lab.stdout_on(1, &format!("cat {RUNTIME_DIR}/net")).starts_with(&before[0]), "the record must be restored");
    lab.stdout_on(1, &format!("rm {RUNTIME_DIR}/net"));
    assert_eq!(lab.run_as("ada", "peermon net down").stderr, "peermon net: stopped 2 daemons\n");
    assert_eq!(lab.stdout_on(1, "ls -A /tmp"), "");
}

#[test]
fn stops_daemon_whose_executable_was_deleted() {
    let Some(lab) = SshLab::new(1, Homes::Separate) else { return };
    lab.stdout_as("ada", "peermon net up node1");
    lab.stdout_on(1, &format!("rm {NET_DIR}/bin/peermon"));
    assert_eq!(lab.stdout_as("ada", "peermon net status").matches(" up ").count(), 1);
    assert_eq!(lab.run_as("ada", "peermon net down").stderr, "peermon net: stopped 1 daemon\n");
    assert_eq!(lab.daemons(1, "ada"), Vec::<String>::new());
    // With neither executable nor daemon there is nothing to stop, and `status` creates no files.
    lab.stdout_on(1, "rm -r /home/ada/.local");
    assert_eq!(lab.run_as("ada", "peermon net down").stderr, "peermon net: stopped 0 daemons, 1 was already down\n");
    assert_eq!(lab.run_as("ada", "peermon net status").code, Some(3));
    assert_eq!(list_files(&lab, 1, "/home/ada"), "");
}
