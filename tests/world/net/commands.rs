//! Other commands on a network that `peermon net up` created.

use super::ssh_lab::{Homes, SshLab};
use crate::support::wait::{ensure, eventually};

const EXECUTABLE: &str = ".local/share/peermon/net/bin/peermon";

#[test]
fn drain_and_doctor_commands_work_on_private_network() {
    let Some(lab) = SshLab::new(3, Homes::Separate) else { return };
    let check = |line: &str, code: i32, parts: &[&str]| {
        let outcome = lab.run_as("ada", line);
        let text = format!("{}{}", outcome.stdout, outcome.stderr);
        assert!(outcome.code == Some(code) && parts.iter().all(|part| text.contains(part)), "{line}: {outcome:?}");
    };
    let export = "export PEERMON_CLIENT_PORT=22728";
    check("peermon net up 'node[1-3]'", 0, &[export]);
    let not_a_member = "on a host of your private network";
    check("peermon query", 3, &[not_a_member]);
    let fake_install = "mkdir -p ~/.config/peermon && touch ~/.config/peermon/machines.txt";
    check(&format!("{fake_install} && peermon query"), 3, &["start the installed daemon", not_a_member]);
    check("rm ~/.config/peermon/machines.txt", 0, &[]);
    check("peermon query -p 22728", 3, &[not_a_member]);
    check(&format!("ssh node1 {EXECUTABLE} doctor -p 1981"), 1, &[export, " duplicates ", " versions ", " metrics "]);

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

#[test]
fn clients_fall_back_to_private_network_daemon() {
    // The shared home directory holds the ssh key that `run` needs.
    let Some(lab) = SshLab::new(2, Homes::Shared) else { return };
    lab.stdout_as("ada", "peermon net up node1 node2");
    let on_node1 = |line: &str| lab.run_as("ada", &format!("ssh node1 '{}'", line.replace("peermon", EXECUTABLE)));
    let outcome = on_node1("peermon query --all --count");
    assert_eq!((outcome.stdout.as_str(), outcome.stderr.as_str()), ("2\n", ""));
    assert!(on_node1("peermon doctor").stdout.contains("22728.sock"));
    let job = on_node1("peermon run --no-wait --exclude node1 -- uname -n");
    assert_eq!(job.stdout, "node2\n", "{job:?}");
    let on_terminal = on_node1(r#"script -qec "peermon query" /dev/null"#).stdout;
    assert_eq!(on_terminal.matches("using your network from 'peermon net up'").count(), 1, "{on_terminal}");

    for line in [
        "peermon query -p 1981",
        "peermon query --socket /nowhere.sock",
        "PEERMON_CLIENT_PORT=1981 peermon query",
        "PEERMON_SOCKET=/nowhere.sock peermon query",
        "peermon query --health",
        // The configuration directory exists, so a system daemon is installed.
        "PEERMON_CONFIG_DIR=/usr peermon query",
    ] {
        assert_eq!(on_node1(line).code, Some(3), "{line}");
    }

    // A daemon on the default port takes precedence.
    assert_eq!(on_node1("peermon daemon --user --detach --no-discovery").code, Some(0));
    assert_eq!(on_node1("peermon query --all --count").stdout, "1\n");
    assert_eq!(on_node1("peermon daemon --user --stop").code, Some(0));
    assert_eq!(on_node1("peermon query --all --count").stdout, "2\n");

    assert_eq!(on_node1("peermon settings set --user client.port 1981").code, Some(0));
    assert_eq!(on_node1("peermon query").code, Some(3));
}

#[test]
fn access_denied_error_shows_owner_of_private_network() {
    let Some(lab) = SshLab::new(1, Homes::Separate) else { return };
    lab.stdout_as("ada", "peermon net up node1");
    for arguments in ["query -p 22728", "query --socket 127.0.0.1:22728", "doctor --socket 127.0.0.1:22728"] {
        let outcome = lab.run_as("bob", &format!("ssh node1 /mnt/peermon {arguments}"));
        let text = [outcome.stdout, outcome.stderr].concat().split_whitespace().collect::<Vec<_>>().join(" ");
        assert!(text.contains("private network of user ada") && text.contains("peermon net up"), "{text}");
        assert!(!text.contains("connect anyway") && !text.contains("upgraded"), "{text}");
    }
}

#[test]
fn doctor_warns_about_unusable_state_directory() {
    let Some(lab) = SshLab::new(1, Homes::Separate) else { return };
    let state = "/home/ada/.local/state";
    lab.stdout_on(1, &format!("mkdir -p {state} && chown -R ada /home/ada"));
    lab.stdout_on(1, &format!("mount -t tmpfs -o size=1m,uid=4242,mode=700 tmpfs {state}"));
    lab.stdout_as("ada", "peermon net up node1");
    let run = |arguments: &str| lab.run_as("ada", &format!("ssh node1 {EXECUTABLE} {arguments}"));
    let check = |problem: &str, remedy: &str| {
        let (doctor, drain) = (run("doctor --json"), run("drain --reason fan"));
        assert!(doctor.stdout.contains(problem) && drain.stderr.contains(remedy), "{doctor:?} {drain:?}");
    };
    let healthy = run("doctor --json");
    assert!(healthy.stdout.contains(r#""checks""#) && !healthy.stdout.contains("state directory"), "{healthy:?}");
    lab.stdout_on(1, &format!("! cat /dev/zero >{state}/filler"));
    check("is full", "free some disk space");
    lab.stdout_on(1, &format!("rm {state}/filler && chmod u-w {state}/peermon/node1"));
    check("is not writable", "write access");
    let dir = format!("{state}/peermon/node1");
    lab.stdout_on(1, &format!("chmod u+w {dir} && mount --bind {dir} {dir} && mount -o remount,bind,ro {dir}"));
    check("is read-only", "read-write");
}

#[test]
fn job_resumed_before_net_up_runs() {
    // With separate homes, node1 does not know the network's port while its daemon is stopped.
    let Some(lab) = SshLab::new(1, Homes::Separate) else { return };
    let on_node1 = |line: &str| lab.run_as("ada", &format!("ssh node1 '{EXECUTABLE} {line}'"));
    lab.stdout_as("ada", "peermon net up node1");
    assert_eq!(on_node1("drain --reason repair").code, Some(0));
    let id = on_node1("run --detach -- true").stdout;
    let id = id.trim();

    // This is what a reboot leaves.
    lab.stdout_on(1, "while pids=$(pgrep -u ada -f ' hold '); do kill -KILL $pids; sleep 0.1; done");
    lab.stdout_as("ada", "peermon net down");
    let messages = format!("/home/ada/.local/state/peermon/jobs/{id}/messages");
    lab.stdout_on(1, &format!("rm -f {messages}"));

    assert!(on_node1("jobs").stderr.contains("resumed 1 stalled job"));
    eventually(|| ensure(lab.run_on(1, &format!("cat {messages}")).stdout.contains("daemon"), "no launch is waiting"));
    lab.stdout_as("ada", "peermon net up");
    assert_eq!(on_node1("undrain").code, Some(0));
    let outcome = on_node1(&format!("wait --timeout 40 {id}"));
    assert_eq!(outcome.code, Some(0), "{outcome:?}");
}
