//! `peermon net` never mistakes other users' or unrelated processes for its own, and never exposes the key.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use super::ssh_lab::{Homes, SshLab};

#[test]
fn users_on_same_hosts_get_separate_networks() {
    let Some(lab) = SshLab::new(2, Homes::Separate) else { return };
    let line = "peermon net up node1 node2";
    let children = ["ada", "bob"].map(|user| lab.command_as(user, line).spawn().unwrap());
    for child in children {
        let output = child.wait_with_output().unwrap();
        assert!(output.status.success(), "{output:?}");
    }
    // A third user, whose UID maps to the same default ports as the first's.
    let carol_up = lab.run_as("carol", line);
    assert_eq!(carol_up.code, Some(0), "{carol_up:?}");
    for user in ["ada", "bob", "carol"] {
        let status = lab.stdout_as(user, "peermon net status");
        assert_eq!(status.matches("sees 1 peer\n").count(), 2, "{status}");
        assert_eq!(lab.daemons(1, user).len(), 1);
    }
    lab.stdout_as("bob", "peermon net down");
    for (user, expected_daemons) in [("ada", 1), ("bob", 0), ("carol", 1)] {
        assert_eq!(lab.daemons(2, user).len(), expected_daemons, "{user}");
    }
    for user in ["ada", "carol"] {
        assert_eq!(lab.stdout_as(user, "peermon net status").matches("sees 1 peer\n").count(), 2);
    }
}

#[test]
fn down_command_identifies_daemon_by_pid_and_start_time() {
    let Some(lab) = SshLab::new(1, Homes::Separate) else { return };
    lab.stdout_as("ada", "peermon net up node1");
    // Start an unrelated daemon of the same user and executable, and simulate reuse of the recorded PID.
    let executable = "/home/ada/.local/share/peermon/net/bin/peermon";
    lab.stdout_as("ada", &format!("ssh node1 {executable} daemon -u --detach -p 5000 -l 5002"));
    assert_eq!(lab.daemons(1, "ada").len(), 2);
    let bystander = lab.stdout_as("ada", "ssh node1 'sleep 1000 >/dev/null 2>&1 & echo $!'");
    let record = "/home/ada/.local/state/peermon/node1/net";
    let original_record = lab.stdout_on(1, &format!("cat {record}"));
    lab.stdout_on(1, &format!("sed -i 's/^[0-9]*/{}/' {record}", bystander.trim()));
    let down = lab.run_as("ada", "peermon net down");
    assert!(down.stderr.contains("1 was already down"), "{down:?}");
    assert_eq!(lab.daemons(1, "ada").len(), 2);
    lab.stdout_on(1, &format!("kill -0 {}", bystander.trim()));

    // With the record restored, `down` ends the right daemon, even if it is stopped.
    lab.stdout_on(1, &format!("echo '{}' >{record}; chown ada {record}", original_record.trim()));
    lab.stdout_on(1, &format!("kill -STOP {}", original_record.split(' ').next().unwrap()));
    let down = lab.run_as("ada", "peermon net down");
    assert!(down.stderr.contains("stopped 1 daemon"), "{down:?}");
    assert_eq!(lab.daemons(1, "ada").len(), 1);
    assert_eq!(
        lab.stdout_on(1, "ls -I '*.history*' /home/ada/.local/state/peermon/node1"),
        "22728.sshd\n5002.lock\n5002.log\n5002.pid\n5002.sock\n5002.sshd\n"
    );
    lab.stdout_on(1, &format!("kill -0 {}", bystander.trim()));
}

/// Installs wrappers that log their arguments. `printf` is an external program, as in mksh, and `sleep` accepts only
/// whole seconds. (Under sshd, bash reads BASH_ENV only if it is not the first shell.)
const ARGUMENT_LOGGERS: &str = r#"
set -e
mkdir /mnt/lab/recorders
cd /mnt/lab/recorders
touch ../seen
chmod 666 ../seen
echo 'enable -n printf' >../no-printf
for name in awk cat chmod date dd dirname find head id ln mkdir mv printf readlink rm rmdir sed sh sleep sort tail tr uname wc; do
    case $name in
    sh) run='exec env SHLVL=2 BASH_ENV=/mnt/lab/no-printf /bin/bash "$@"' ;;
    sleep) run='case $1 in *.*) exit 1 ;; esac; exec /bin/sleep "$@"' ;;
    *) run='exec /usr/bin/'$name' "$@"' ;;
    esac
    cat >$name <<END
#!/bin/dash
printf '%s\\n' "\$0 \$*" >>/mnt/lab/seen
$run
END
    chmod 755 $name
done
mount --bind . /usr/local/bin
"#;

#[test]
fn up_command_uses_batch_ssh_without_key_in_argv() {
    let Some(lab) = SshLab::new(1, Homes::Separate) else { return };
    for shell in ["/bin/dash", "/bin/bash"] {
        if !fs::exists(shell).unwrap() {
            return crate::skip::because(&format!("{shell} is not installed"));
        }
    }
    let log = lab.workstation.path("/mnt/lab/arguments");
    fs::write(&log, "").unwrap();
    fs::set_permissions(&log, fs::Permissions::from_mode(0o666)).unwrap();
    lab.workstation.install_stub("logged-ssh", "printf '%s\\n' \"$*\" >>/mnt/lab/arguments\nexec ssh \"$@\"\n");
    lab.stdout_on(1, ARGUMENT_LOGGERS);
    lab.stdout_as("ada", "PEERMON_SSH=logged-ssh peermon net up node1");
    lab.stdout_on(1, "umount /usr/local/bin");
    let key = lab.stdout_on(1, "grep -v '#' /home/ada/.local/share/peermon/net/peermon/gossip.key");
    let arguments = fs::read_to_string(&log).unwrap();
    let remote_arguments =
        String::from_utf8_lossy(&fs::read(lab.workstation.path("/mnt/lab/seen")).unwrap()).into_owned();
    assert_eq!(arguments.lines().count(), 3, "expected one session per step: {arguments}");
    // A step is skipped if the host does not need it.
    lab.stdout_as("ada", "PEERMON_SSH=logged-ssh peermon net up");
    assert_eq!(fs::read_to_string(&log).unwrap().lines().count(), 5);
    for line in arguments.lines() {
        assert!(line.starts_with("-T -x -a -o BatchMode=yes ") && line.contains(" -- node1 sh -c 'eval "), "{line}");
    }
    for program in ["sh -c eval ", "printf ", "sed ", "mv ", "cat "] {
        assert!(remote_arguments.contains(&format!("/usr/local/bin/{program}")), "{program}: {remote_arguments}");
    }
    assert_eq!(key.trim().len(), 64);
    assert!(!arguments.contains(key.trim()) && !remote_arguments.contains(key.trim()));
}

#[test]
fn never_uses_tmp_directory_of_another_user() {
    let Some(lab) = SshLab::new(2, Homes::Separate) else { return };
    lab.stdout_on(1, "mkdir -m 777 /tmp/peermon-4242; chown bob /tmp/peermon-4242");
    lab.stdout_as("ada", "peermon net up node1 node2");
    lab.stdout_as("ada", "peermon net down");
    lab.stdout_on(1, "rm -r /home/ada/.local/state; touch /home/ada/.local/state");
    let up = lab.run_as("ada", "peermon net up node1 node2");
    assert_eq!(up.code, Some(5), "{up:?}");
    assert!(up.stderr.contains("/tmp/peermon-4242 belongs to another user"), "{up:?}");
    assert_eq!((lab.daemons(1, "ada").len(), lab.daemons(2, "ada").len()), (0, 1));
    assert_eq!(lab.stdout_on(1, "ls -A /tmp/peermon-4242"), "");
}
