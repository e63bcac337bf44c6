//! Home directories that all hosts share, as with NFS.

use super::ssh_lab::{Homes, SshLab};

const NET_DIR: &str = "/home/ada/.local/share/peermon/net";

#[test]
fn hosts_with_shared_home_share_executable_and_key() {
    let Some(lab) = SshLab::new(3, Homes::Shared) else { return };
    let up = lab.run_as("ada", "peermon net up node1 node2 node3");
    assert_eq!(up.code, Some(0), "{up:?}");
    let files = lab.stdout_on(1, &format!("cd {NET_DIR}; find * -type f | sort"));
    assert_eq!(files, "bin/peermon\nhome\nlock\nnetwork.json\npeermon/gossip.key\npeermon/machines.txt\n");
    let mut daemons = Vec::new();
    for host in 1..=3 {
        assert_eq!(lab.daemons(host, "ada").len(), 1);
        assert_eq!(
            lab.stdout_on(host, "ls -I '*.history*' /home/ada/.local/state/peermon/$(uname -n) | grep -c ."),
            "6\n",
            "expected a socket, lock, pid file, log, record and sshd marker per host"
        );
        daemons.push(lab.daemons(host, "ada"));
    }
    let inode_and_mtime = lab.stdout_on(1, &format!("stat -c '%i %Y' {NET_DIR}/bin/peermon"));
    lab.stdout_as("ada", "peermon net up");
    assert_eq!(lab.stdout_on(2, &format!("stat -c '%i %Y' {NET_DIR}/bin/peermon")), inode_and_mtime);
    assert_eq!((1..=3).map(|host| lab.daemons(host, "ada")).collect::<Vec<_>>(), daemons);

    // Any host can manage the network, because the host list is shared too.
    let ssh_prefix = "cd; ssh -o BatchMode=yes node1";
    lab.stdout_as("ada", &format!("{ssh_prefix} {NET_DIR}/bin/peermon net down node3"));
    assert_eq!(lab.stdout_as("ada", "peermon net status").lines().count(), 3);
    lab.stdout_as("ada", "peermon net down --purge");
    assert_eq!(lab.workstation.stdout_of(&format!("ls -A {NET_DIR}")), "lock\n");
}

/// Stands in for a program that NFS takes away from node2 while both hosts purge.
const VANISHING_PROGRAM: &str = r#"#!/bin/sh
[ "$1" = net ] || exec /mnt/peermon "$@"
request=$(cat)
case $(uname -n)$request in
node1*[Pp]urge*) until [ -e ~/crashed ]; do sleep 0.1; done ;;
node2*[Pp]urge*) touch ~/crashed; kill -BUS $$ ;;
esac
echo "$request" | /mnt/peermon "$@"
"#;

#[test]
fn purge_survives_losing_the_shared_executable() {
    let Some(lab) = SshLab::new(2, Homes::Shared) else { return };
    lab.stdout_as("ada", "peermon net up node1 node2 && peermon net down");
    std::fs::write(lab.workstation.path("/mnt/lab/vanishing"), VANISHING_PROGRAM).unwrap();
    lab.stdout_on(1, &format!("install -o ada /mnt/lab/vanishing {NET_DIR}/bin/peermon"));

    lab.stdout_as("ada", "peermon net down --purge && test -e ~/crashed");
    assert_eq!(lab.workstation.stdout_of(&format!("ls -A {NET_DIR}")), "lock\n");
}

#[test]
fn concurrent_up_commands_start_one_daemon_per_host() {
    let Some(lab) = SshLab::new(2, Homes::Shared) else { return };
    // Put the executable in the shared home, so that the hosts can run it too.
    lab.stdout_as("ada", "cd; mkdir bin; cp /mnt/peermon bin/peermon");
    let lines = [
        "peermon net up node1 node2".to_owned(),
        "ssh node1 bin/peermon net up node1 node2".to_owned(),
        "ssh node2 bin/peermon net up node2 node1".to_owned(),
        "peermon net up -j 1 node2 node1".to_owned(),
    ];
    let children: Vec<_> =
        lines.iter().map(|line| lab.command_as("ada", &format!("cd; {line}")).spawn().unwrap()).collect();
    for (child, line) in children.into_iter().zip(&lines) {
        let output = child.wait_with_output().unwrap();
        assert!(output.status.success(), "{line}: {output:?}");
    }
    for host in 1..=2 {
        assert_eq!(lab.daemons(host, "ada").len(), 1);
    }
    let status = lab.stdout_as("ada", "peermon net status");
    assert_eq!(status.matches("sees 1 peer\n").count(), 2, "{status}");
    assert_eq!(lab.stdout_on(1, &format!("find {NET_DIR} -name '.*' | wc -l")), "0\n", "temporary files remain");
    assert_eq!(lab.stdout_on(1, &format!("grep -vc '#' {NET_DIR}/peermon/gossip.key")), "1\n");
}

#[test]
fn timing_starts_and_stops_daemons_on_twenty_hosts() {
    let Some(lab) = SshLab::new(20, Homes::Shared) else { return };
    let names = lab.host_names();
    let up = lab.run_as("ada", &format!("peermon net up {names}"));
    assert_eq!(up.code, Some(0), "{up:?}");
    assert_eq!(up.stdout.lines().count(), 21, "{}", up.stdout);
    let status = lab.stdout_as("ada", "peermon net status");
    assert_eq!(status.matches("sees 19 peers\n").count(), 20, "{status}");
    let down = lab.run_as("ada", "peermon net down");
    assert_eq!(down.stderr, "peermon net: stopped 20 daemons\n");
}

#[test]
fn upgrade_keeps_replaced_executable_until_purge() {
    let Some(lab) = SshLab::new(1, Homes::Shared) else { return };
    lab.stdout_as("ada", "peermon net up node1");
    let inode = lab.stdout_on(1, &format!("stat -c %i {NET_DIR}/bin/peermon"));
    lab.stdout_as("ada", "cd; cp /mnt/peermon .; echo newer >>peermon; ./peermon net up");
    assert_eq!(lab.stdout_on(1, &format!("stat -c %i {NET_DIR}/bin/.peermon.replaced.*")), inode);
    lab.stdout_as("ada", "peermon net down --purge");
    assert_eq!(lab.workstation.stdout_of(&format!("ls -A {NET_DIR}")), "lock\n");
}
