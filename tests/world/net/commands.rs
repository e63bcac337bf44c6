//! Other commands on a network that `peermon net up` created.

use super::ssh_lab::{Homes, SshLab};

const EXECUTABLE: &str = ".local/share/peermon/net/bin/peermon";

#[test]
fn drain_and_doctor_find_the_private_network() {
    let Some(lab) = SshLab::new(3, Homes::Separate) else { return };
    let check = |line: &str, code: i32, parts: &[&str]| {
        let outcome = lab.run_as("ada", line);
        let text = format!("{}{}", outcome.stdout, outcome.stderr);
        assert!(outcome.code == Some(code) && parts.iter().all(|part| text.contains(part)), "{line}: {outcome:?}");
    };
    let export = "export PEERMON_CLIENT_PORT=22728";
    check("peermon net up 'node[1-3]'", 0, &[export]);
    check("peermon query", 3, &[export]);
    let fake_install = "mkdir -p ~/.config/peermon && touch ~/.config/peermon/machines.txt";
    check(&format!("{fake_install} && peermon query"), 3, &["start the installed daemon", export]);
    check("rm ~/.config/peermon/machines.txt", 0, &[]);
    check("peermon query -p 22728", 3, &["on a host of your private network"]);
    check(&format!("ssh node1 {EXECUTABLE} query"), 3, &[export]);
    check(&format!("ssh node1 {EXECUTABLE} doctor"), 1, &[export, " duplicates ", " versions ", " metrics "]);

    let wait_for_drained = |count: usize| {
        let query = format!("ssh node1 {EXECUTABLE} query -p 22728 --where drained --count");
        check(&format!("for _ in $(seq 60); do {query} | grep -qx {count} && exit; sleep 0.5; done; false"), 0, &[]);
    };
    check(&format!("{export}; peermon drain 'node[1-3]' exam --until tomorrow"), 0, &["drained node[1-3] until"]);
    wait_for_drained(3);
    check("peermon undrain -p 22728 'node[2-3]'", 0, &[]);
    wait_for_drained(1);

    check("peermon net down node3", 0, &[]);
    let partial_failure_output = ["drained node[1-2]: fan", "failed to drain node3", "start the daemon on node3"];
    check("peermon drain -p 22728 'node[1-3]' fan", 1, &partial_failure_output);
    let stopped_daemon_output =
        ["run peermon net up", "/peermon/net/peermon: 3 seed hosts", "a cluster key is configured"];
    check(&format!("ssh node3 {EXECUTABLE} doctor -p 22728"), 1, &stopped_daemon_output);
    check("peermon net down --purge", 0, &["removed the deployed program"]);
}
