//! Command-line input: host lists, users, ssh arguments and usage errors.

use std::fs;
use std::thread;
use std::time::Duration;

use crate::command::{Sandbox, check_failure};
use crate::readme::{check_links, check_mentioned_commands, code_blocks};

use super::ssh_lab::{Homes, SshLab};
use crate::support::wait::{ensure, eventually};

#[test]
fn invalid_host_lists_are_rejected_before_ssh_runs() {
    let sandbox = Sandbox::new();
    fs::write(sandbox.home.path().join("empty"), "# nobody\n\n").unwrap();
    fs::write(sandbox.home.path().join("odd"), "node1\n-oProxyCommand=touch ran\n").unwrap();
    let run = |arguments: &str| sandbox.peermon(arguments).env("PEERMON_SSH", "touch").output().unwrap().into();
    let hint = "peermon net up node1 node2, or use -f FILE";
    check_failure(&run("net up"), 2, "peermon net: no hosts specified, and there is no network yet", hint);
    check_failure(&run("net up -f empty"), 2, "peermon net: the list of hosts is empty", hint);
    check_failure(
        &run("net up -f odd"),
        2,
        "peermon net: odd:2: '-oProxyCommand=touch ran' contains a space",
        "one host per line",
    );
    check_failure(
        &run("net up -f missing"),
        2,
        "peermon net: cannot read missing (No such file or directory (os error 2))",
        "one host per line",
    );
    for command_line in
        ["net up a;b", "net up node1 -u a$b", "net up 10.0.0.300", "net add", "net logs", "net up node1 -j 0", "net"]
    {
        let outcome: crate::command::Outcome = run(command_line);
        assert_eq!((outcome.code, outcome.stdout.as_str()), (Some(2), ""), "{command_line}: {outcome:?}");
    }
    let outcome: crate::command::Outcome = run("net up -- -oProxyCommand=x");
    assert_eq!(outcome.code, Some(2), "{outcome:?}");
    assert!(!sandbox.home.path().join("ran").exists());
}

#[test]
fn reports_missing_ssh_client() {
    let sandbox = Sandbox::new();
    let outcome: crate::command::Outcome =
        sandbox.peermon("net up node1 node2").env("PEERMON_SSH", "no-such-ssh").output().unwrap().into();
    // The error appears once, not once per host.
    check_failure(&outcome, 1, "peermon net: cannot run no-such-ssh (", "install the OpenSSH client");
}

#[test]
fn domain_user_is_passed_to_ssh_unchanged() {
    let sandbox = Sandbox::new();
    let ssh = sandbox
        .write_script("ssh", "cat >/dev/null\nwhile [ \"$1\" != -- ]; do shift; done\necho \"$2\" >>asked\nexit 255");
    for command_line in
        ["net up -u ada@ad.example.com node1", "net up ada@ad.example.com@node1", "net up ada@ad.example.com@node1."]
    {
        let _ = fs::remove_file(sandbox.home.path().join("asked"));
        let outcome: crate::command::Outcome =
            sandbox.peermon(command_line).env("PEERMON_SSH", &ssh).output().unwrap().into();
        assert_eq!(outcome.code, Some(7), "{outcome:?}");
        let destinations = fs::read_to_string(sandbox.home.path().join("asked")).unwrap();
        assert_eq!(destinations, "ada@ad.example.com@node1\n", "{command_line}");
    }
}

#[test]
fn concurrent_down_commands_remove_both_hosts() {
    let sandbox = Sandbox::new();
    let dir = sandbox.home.path().join(".local/share/peermon/net");
    fs::create_dir_all(&dir).unwrap();
    let network = r#"{"hosts": ["node1", "node2", "node3"], "port": 13000, "client_port": 13002, "ssh_args": []}"#;
    fs::write(dir.join("network.json"), network).unwrap();
    // node1 blocks until the file `go` exists.
    let script = "cat >/dev/null
        case $* in *' -- node1 '*) touch began; for try in $(seq 300); do [ -e go ] && break; sleep 0.1; done ;; esac
        echo peermon-net ended; echo peermon-net done";
    let ssh = sandbox.write_script("ssh", script);
    let down = |host: &str| sandbox.peermon(&format!("net down {host}")).env("PEERMON_SSH", &ssh).spawn().unwrap();

    let first = down("node1");
    eventually(|| ensure(sandbox.home.path().join("began").exists(), "the first ssh has not started"));
    let second = down("node2");
    // Give the second command time to block on the lock.
    thread::sleep(Duration::from_millis(500));
    fs::write(sandbox.home.path().join("go"), "").unwrap();
    for mut child in [first, second] {
        assert!(child.wait().unwrap().success());
    }
    let remaining = fs::read_to_string(dir.join("network.json")).unwrap();
    assert!(remaining.contains("node3") && !remaining.contains("node1") && !remaining.contains("node2"), "{remaining}");
}

#[test]
fn up_command_remembers_hosts_and_ssh_options() {
    let Some(lab) = SshLab::new(2, Homes::Separate) else { return };
    // Ada may also log in as bob, with a key that her ssh config does not name.
    lab.stdout_as(
        "ada",
        "mv ~/.ssh/id_ed25519 ~/.ssh/other; printf '# lab\\nnode1\\nada@node2\\nnode1 # twice\\n' >~/lab",
    );
    lab.workstation.stdout_of("cat /mnt/lab/ada.pub >>/mnt/lab/bob.pub");
    let denied = lab.run_as("ada", "peermon net up -f ~/lab -u bob");
    assert_eq!(denied.code, Some(7), "{denied:?}");
    lab.stdout_as("ada", "peermon net up -f ~/lab -u bob --ssh-arg -i --ssh-arg ~/.ssh/other -j 1");
    assert_eq!((lab.daemons(1, "bob").len(), lab.daemons(1, "ada").len()), (1, 0));
    assert_eq!((lab.daemons(2, "bob").len(), lab.daemons(2, "ada").len()), (0, 1));
    let status = lab.stdout_as("ada", "peermon net status");
    assert!(status.contains("bob@node1") && status.contains("ada@node2"), "{status}");
    assert!(lab.stdout_as("ada", "peermon net logs node1").contains("started: "));
    let down = lab.run_as("ada", "peermon net down");
    assert_eq!(down.stderr, "peermon net: stopped 2 daemons\n");
    // A name with a trailing dot is the same host.
    lab.stdout_as("ada", "peermon net up node1. node1 -u bob --ssh-arg -i --ssh-arg ~/.ssh/other");
    assert_eq!(lab.stdout_as("ada", "peermon net status").matches("node1").count(), 1);
}

#[test]
fn quickstart_examples_work() {
    let text = &crate::doc_pages::read_page("quickstart.md");
    check_mentioned_commands(text);
    check_links(text, "docs");
    let Some(lab) = SshLab::new(4, Homes::Separate) else { return };
    // `readme::quickstart_transcripts_match_actual_output` checks the other kinds.
    let examples: Vec<_> = code_blocks(text).into_iter().filter(|block| block.kind == "sh").collect();
    assert!(!examples.is_empty());
    for block in examples {
        lab.stdout_as("ada", &format!("set -e; cd\n{}", block.lines.join("\n")));
    }
    assert_eq!(lab.daemons(1, "ada").len(), 0, "the examples must end with net down");
}

#[test]
fn shows_progress_only_on_terminal() {
    let Some(lab) = SshLab::new(2, Homes::Separate) else { return };
    let terminal_output = lab.stdout_as("ada", "TERM=xterm script -qec 'peermon net up node1 node2' /dev/null");
    for step in ["checking: 1 of 2", "starting: 2 of 2", "waiting for peers: 2 of 2"] {
        assert!(terminal_output.contains(step), "{step}: {terminal_output:?}");
    }
    let up = lab.run_as("ada", "peermon net up").expect_success();
    assert!(!up.stderr.contains(" of 2") && !up.stdout.contains('\r'), "{up:?}");
}

#[test]
fn accepts_domain_users_and_trailing_dots() {
    let sandbox = Sandbox::new();
    let ssh = sandbox.write_script(
        "ssh",
        "while [ \"$1\" != -- ]; do shift; done\nprintf '%s\\n' \"$2\" >>\"$HOME/asked\"\nexit 255",
    );
    let mut up =
        sandbox.peermon("net up -u ada@ad.example.com node1 node2.lab.test. bob@corp.example.com@node3 AD\\eve@node4.");
    let outcome: crate::command::Outcome = up.env("PEERMON_SSH", &ssh).output().unwrap().into();
    let destinations = fs::read_to_string(sandbox.home.path().join("asked")).unwrap();
    let destinations: std::collections::BTreeSet<&str> = destinations.lines().collect();
    let expected = [
        "ada@ad.example.com@node1",
        "ada@ad.example.com@node2.lab.test",
        "bob@corp.example.com@node3",
        "AD\\eve@node4",
    ];
    assert_eq!(destinations, expected.into(), "{outcome:?}");
    // The suggested command is quoted for the shell.
    assert!(outcome.stderr.contains("ssh -o BatchMode=yes 'AD\\eve@node4' true"), "{outcome:?}");
}

#[test]
fn host_ranges_expand_without_duplicates() {
    for action in ["up", "down"] {
        let sandbox = Sandbox::new();
        let ssh = sandbox.write_script("ssh", "while [ \"$1\" != -- ]; do shift; done\necho \"$2\" >>asked\nexit 255");
        sandbox.peermon(&format!("net {action} -j 1 n[1-2],ada@m n2")).env("PEERMON_SSH", &ssh).output().unwrap();
        assert_eq!(fs::read_to_string(sandbox.home.path().join("asked")).unwrap(), "n1\nn2\nada@m\n", "{action}");
    }
}
