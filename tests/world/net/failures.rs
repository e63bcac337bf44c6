//! Failures are reported per host, and the other hosts still come up.

use crate::command::Outcome;

use super::ssh_lab::{Homes, SshLab};
use crate::support::wait::{ensure, eventually};

/// Checks that `host` is reported as failed with this message and hint.
#[track_caller]
fn check_failed(outcome: &Outcome, host: &str, message: &str, hint: &str) {
    let mut lines = outcome.stderr.lines().skip_while(|line| !line.starts_with(&format!("peermon net: {host}: ")));
    let (error_line, hint_line) = (lines.next().unwrap_or_default(), lines.next().unwrap_or_default());
    assert!(error_line.contains(message), "{host}: {outcome:?}");
    assert!(hint_line.starts_with("hint: ") && hint_line.contains(hint), "{host}: {hint_line}");
}

#[test]
fn ssh_failures_are_reported_per_host() {
    let Some(lab) = SshLab::new(4, Homes::Separate) else { return };
    // node2's key is unknown, node3's has changed, the workstation has no sshd, and root cannot log in.
    let edit_known_hosts = "cd ~/.ssh; sed -i '/^node2 /d; /^node3 /d' known_hosts; sed -n 's/^node1 /node3 /p' known_hosts >more; cat more >>known_hosts";
    lab.stdout_as("ada", edit_known_hosts);
    let up = lab.run_as("ada", "peermon net up nosuch node1 node2 node3 desk root@node1 node4");
    assert_eq!(up.code, Some(5), "{up:?}");
    check_failed(&up, "nosuch", "ssh: Could not resolve hostname nosuch", "getent hosts nosuch");
    check_failed(&up, "desk", "ssh: connect to host desk port 22: Connection refused", "sshd is running");
    check_failed(&up, "node2", "Host key verification failed.", "run ssh node2 once");
    check_failed(&up, "node3", "Host key verification failed.", "ssh-keygen -R node3");
    check_failed(&up, "root@node1", "Permission denied (", "ssh-copy-id root@node1");
    assert!(up.stderr.contains("5 of 7 hosts failed: nosuch, node2, node3, desk, root@node1\nhint: "), "{up:?}");
    assert_eq!(up.stdout.lines().count(), 3, "expected two hosts: {}", up.stdout);
    // Only the hosts that came up are in the network.
    let status = lab.stdout_as("ada", "peermon net status");
    assert_eq!(status.matches("sees 1 peer\n").count(), 2, "{status}");

    let all_failed = lab.run_as("bob", "peermon net up nosuch desk");
    assert_eq!((all_failed.code, all_failed.stdout.as_str()), (Some(7), ""), "{all_failed:?}");
    assert!(!lab.workstation.path("/home/bob/.local/share/peermon/net/network.json").exists());
}

#[test]
fn conflicting_ssh_config_is_reported_with_workaround() {
    let Some(lab) = SshLab::new(1, Homes::Separate) else { return };
    lab.stdout_as("ada", "printf 'Host node1\nRemoteCommand uptime\n' >>~/.ssh/config");
    let up = lab.run_as("ada", "peermon net up node1");
    assert_eq!(up.code, Some(7), "{up:?}");
    let workaround = "--ssh-arg -o --ssh-arg RemoteCommand=none";
    check_failed(&up, "node1", "Cannot execute command-line and remote command", workaround);
    lab.stdout_as("ada", &format!("peermon net up node1 {workaround}"));
    // The ssh arguments are remembered.
    lab.stdout_as("ada", "peermon net status");

    lab.stdout_as("ada", "printf 'Host node1\nStdinNull yes\n' >>~/.ssh/config");
    let status = lab.run_as("ada", "peermon net logs node1");
    check_failed(&status, "node1", "no output", "StdinNull");
}

#[test]
fn hint_removes_retired_host() {
    let Some(lab) = SshLab::new(2, Homes::Separate) else { return };
    let file = "/home/ada/.local/share/peermon/net/network.json";
    lab.stdout_as("ada", "peermon net up node1 node2");
    lab.stdout_as("ada", "printf 'Host node1\nPort 9\n' >>~/.ssh/config");

    for command in ["peermon net down node1", "peermon net down --purge"] {
        let down = lab.run_as("ada", command);
        assert!(down.code != Some(0) && down.stderr.contains(file), "{down:?}");
    }

    lab.stdout_as("ada", &format!("sed -i /node1/d {file}"));
    lab.stdout_as("ada", "peermon net up && peermon net status && peermon net down --purge");
}

#[test]
fn net_commands_ignore_invalid_user_settings() {
    let Some(lab) = SshLab::new(1, Homes::Separate) else { return };
    lab.stdout_as("ada", "ssh node1 'mkdir -p ~/.config/peermon; echo nonsense = [ >~/.config/peermon/peermon.toml'");
    lab.stdout_as("ada", "peermon net up node1");
    assert_eq!(lab.daemons(1, "ada").len(), 1);
    assert_eq!(lab.stdout_as("ada", "peermon net status").matches(" up ").count(), 1);
    let down = lab.run_as("ada", "peermon net down");
    assert_eq!(down.stderr, "peermon net: stopped 1 daemon\n");
}

#[test]
fn reports_full_disk_noexec_and_wrong_architecture() {
    let Some(lab) = SshLab::new(4, Homes::Separate) else { return };
    lab.stdout_on(1, "mount -t tmpfs -o size=600k,mode=700,uid=4242,gid=4242 tmpfs /home/ada");
    lab.stdout_on(2, "mount -t tmpfs -o noexec,mode=700,uid=4242,gid=4242 tmpfs /home/ada");
    let uname = "printf '#!/bin/sh\\necho Linux aarch64\\n' >/tmp/uname; chmod 755 /tmp/uname; mount --bind /tmp/uname /usr/bin/uname";
    lab.stdout_on(3, uname);
    let up = lab.run_as("ada", "peermon net up node1 node2 node3 node4");
    assert_eq!(up.code, Some(5), "{up:?}");
    check_failed(&up, "node1", "No space left on device", "free space in your home");
    check_failed(&up, "node2", "cannot run the copied executable (", "noexec");
    let system = lab.workstation.stdout_of("uname -sm");
    check_failed(
        &up,
        "node3",
        &format!("the host runs Linux aarch64, but this executable requires {}", system.trim()),
        "packaging/build portable aarch64-unknown-linux-",
    );
    for host in 1..=3 {
        assert_eq!(lab.stdout_on(host, "cd /home/ada/.local/share/peermon/net; find * -type f"), "home\n");
        assert_eq!(lab.daemons(host, "ada").len(), 0);
    }
    assert_eq!(lab.daemons(4, "ada").len(), 1);

    // After the repairs, the same command brings up these hosts too.
    lab.stdout_on(1, "mount -o remount,size=200m /home/ada");
    lab.stdout_on(2, "mount -o remount,exec /home/ada");
    lab.stdout_on(3, "umount /usr/bin/uname");
    lab.stdout_as("ada", "peermon net up node1 node2 node3 node4");
    assert_eq!(lab.stdout_as("ada", "peermon net status").matches("sees 3 peers\n").count(), 4);
}

#[test]
fn works_with_noexec_tmp() {
    let Some(lab) = SshLab::new(1, Homes::Separate) else { return };
    lab.stdout_on(1, "mount -o remount,noexec /tmp");
    lab.stdout_as("ada", "peermon net up node1");
}

#[test]
fn busy_port_is_fatal_only_if_explicitly_requested() {
    let Some(lab) = SshLab::new(2, Homes::Separate) else { return };
    let python = "import socket, time; s = socket.socket(socket.AF_INET, socket.SOCK_DGRAM); s.bind((\"\", 22726)); time.sleep(600)";
    if lab.workstation.shell("python3 -V").code != Some(0) {
        return crate::skip::because("python3 is not installed");
    }
    lab.stdout_on(2, &format!("setsid python3 -c '{python}' >/dev/null 2>&1 &"));
    lab.stdout_on(2, "for try in $(seq 100); do grep -q :58C6 /proc/net/udp && break; sleep 0.05; done");
    let up = lab.run_as("ada", "peermon net up node1 node2 -p 22726");
    assert_eq!(up.code, Some(5), "{up:?}");
    check_failed(&up, "node2", "22726", "peermon net up -p PORT");
    lab.stdout_as("ada", "peermon net down --purge");
    lab.stdout_as("ada", "peermon net up node1 node2");
    let network = lab.stdout_as("ada", "cat ~/.local/share/peermon/net/network.json");
    assert!(network.contains("\"port\": 25717"), "expected the next port range: {network}");
}

#[test]
fn reports_firewall_between_hosts() {
    let Some(lab) = SshLab::new(2, Homes::Separate) else { return };
    if lab.workstation.shell("nft -v").code != Some(0) {
        return crate::skip::because("nft is not installed");
    }
    let add_drop_rule = "nft 'add table ip t; add chain ip t c { type filter hook input priority 0; }; add rule ip t c udp dport 20000-30000 drop'";
    lab.stdout_on(2, add_drop_rule);
    let up = lab.run_as("ada", "peermon net up node1 node2");
    assert_eq!(up.code, Some(5), "{up:?}");
    assert!(up.stderr.contains("is not seen by node"), "{up:?}");
    assert!(up.stderr.contains("allow UDP ports 22726 and 22727"), "{up:?}");
    let status = lab.run_as("ada", "peermon net status");
    assert!(status.code == Some(5) && status.stderr.contains("see no peers"), "{status:?}");
    assert!(status.stderr.contains("doctor -p 22728"), "{status:?}");
    let doctor = "/home/ada/.local/share/peermon/net/bin/peermon doctor -p 22728";
    let report = lab.run_as("ada", &format!("ssh node1 {doctor}")).stdout;
    assert!(report.contains(&format!("ssh 10.9.0.2 {doctor}")) && !report.contains("sudo"), "{report}");
    lab.stdout_on(2, "nft delete table ip t");
    lab.stdout_as("ada", "peermon net up");
}

/// A login shell that kills the user's daemons, as logind does with KillUserProcesses=yes and no lingering. It does so
/// before the login ends, because a later kill could race with the checks or hit the next login.
const KILL_ON_LOGOUT_SHELL: &str = r#"#!/bin/sh
/bin/sh "$@"
code=$?
for exe in /proc/[0-9]*/exe; do
    case $(readlink "$exe") in */peermon*) exe=${exe%/exe}; kill -9 "${exe#/proc/}" ;; esac
done
exit $code
"#;

#[test]
fn reports_daemon_killed_at_logout() {
    let Some(lab) = SshLab::new(2, Homes::Separate) else { return };
    std::fs::write(lab.workstation.path("/mnt/lab/kill-on-logout"), KILL_ON_LOGOUT_SHELL).unwrap();
    lab.stdout_on(
        1,
        "chmod 755 /mnt/lab/kill-on-logout; sed 's|:/home/ada:/bin/sh|:/home/ada:/mnt/lab/kill-on-logout|' /etc/passwd >/mnt/lab/passwd1
        mount --bind /mnt/lab/passwd1 /etc/passwd",
    );
    let up = lab.run_as("ada", "peermon net up node1 node2");
    assert_eq!(up.code, Some(5), "{up:?}");
    check_failed(&up, "node1", "killed when its login session ended", "ssh node1 loginctl enable-linger");
    assert!(up.stderr.contains("1 host is up") && !up.stderr.contains("firewall"), "{up:?}");
}

#[test]
fn works_with_noisy_and_non_posix_login_shells() {
    let Some(lab) = SshLab::new(1, Homes::Separate) else { return };
    lab.stdout_on(
        1,
        "printf '#!/bin/bash\\necho Welcome to node1; echo peermon is nice >&2\\nexec /bin/bash \"$@\"\\n' >/mnt/lab/chatty; chmod 755 /mnt/lab/chatty
        sed 's|:/home/ada:/bin/sh|:/home/ada:/mnt/lab/chatty|' /etc/passwd >/mnt/lab/passwd1; mount --bind /mnt/lab/passwd1 /etc/passwd",
    );
    lab.stdout_as("ada", "peermon net up node1");
    lab.stdout_as("ada", "peermon net down");
    if !std::fs::exists("/bin/tcsh").unwrap() {
        return crate::skip::because("tcsh is not installed");
    }
    lab.stdout_on(1, "umount /etc/passwd; sed 's|:/home/ada:/bin/sh|:/home/ada:/bin/tcsh|' /etc/passwd >/mnt/lab/passwd2; mount --bind /mnt/lab/passwd2 /etc/passwd");
    assert!(lab.stdout_as("ada", "ssh node1 'echo $shell'").contains("tcsh"));
    lab.stdout_as("ada", "peermon net up node1");
}

/// Gives ada's account on node1 another login shell.
fn set_login_shell(lab: &SshLab, shell: &str) {
    lab.stdout_on(
        1,
        &format!(
            "umount /etc/passwd 2>/dev/null; sed 's|:/home/ada:/bin/sh|:/home/ada:{shell}|' /mnt/lab/passwd >/mnt/lab/passwd1
            mount --bind /mnt/lab/passwd1 /etc/passwd"
        ),
    );
}

#[test]
fn disruptive_shell_rc_files_are_handled_or_reported() {
    let Some(lab) = SshLab::new(1, Homes::Separate) else { return };
    for shell in ["/bin/bash", "/bin/tcsh", "/usr/bin/fish", "/usr/bin/zsh"] {
        if !std::fs::exists(shell).unwrap() {
            return crate::skip::because(&format!("{shell} is not installed"));
        }
    }
    lab.stdout_on(1, "printf '%s\\n' /bin/sh /bin/bash /bin/rbash /bin/tcsh /usr/sbin/nologin >/mnt/lab/shells; mount --bind /mnt/lab/shells /etc/shells");
    let no_shell_error = "sh did not start";
    let no_output_error = "did not run the setup script (no output)";
    let tty_guard_hint = "with [ -t 0 ]";
    for (shell, file, text, message, hint) in [
        ("/bin/bash", ".bashrc", "exec fish", no_shell_error, tty_guard_hint),
        ("/bin/bash", ".bashrc", "exec zsh", no_shell_error, tty_guard_hint),
        ("/bin/bash", ".bashrc", "exec tcsh", no_shell_error, tty_guard_hint),
        ("/bin/bash", ".bashrc", "exec bash --norc", no_shell_error, tty_guard_hint),
        ("/bin/bash", ".bashrc", "exec tmux", no_shell_error, tty_guard_hint),
        ("/bin/bash", ".bashrc", "exit 0", no_shell_error, tty_guard_hint),
        ("/bin/bash", ".bashrc", "set -e; ls /nowhere", no_shell_error, tty_guard_hint),
        ("/bin/tcsh", ".cshrc", "exec bash --norc", no_shell_error, tty_guard_hint),
        ("/bin/bash", ".bashrc", "read line", no_output_error, "reads stdin"),
        ("/bin/bash", ".bashrc", "cat >/dev/null", no_output_error, "reads stdin"),
        ("/usr/sbin/nologin", ".bashrc", "", "account is currently not available", "-u USER"),
        // These cause no failure.
        ("/bin/bash", ".bashrc", "echo Welcome; echo peermon-net is nice; echo noise >&2; stty sane; set -u", "", ""),
        ("/bin/tcsh", ".cshrc", "echo Welcome; stty sane", "", ""),
        ("/bin/rbash", ".bashrc", "", "", ""),
        ("/usr/bin/zsh", ".zshenv", "echo Welcome; setopt no_unset", "", ""),
        ("/usr/bin/fish", ".config/fish/config.fish", "echo Welcome", "", ""),
    ] {
        set_login_shell(&lab, shell);
        lab.stdout_on(1, "cd /home/ada; mkdir -p .config/fish; rm -f .bashrc .cshrc .zshenv .config/fish/config.fish");
        lab.stdout_on(1, &format!("echo '{text}' >/home/ada/{file}; chown -R ada /home/ada"));
        let up = lab.run_as("ada", "peermon net up node1");
        eprintln!("{shell} {text}: {}", up.stderr);
        if message.is_empty() {
            assert_eq!(up.code, Some(0), "{up:?}");
            lab.stdout_as("ada", "peermon net down --purge");
        } else {
            assert_eq!(up.code, Some(5), "{up:?}");
            check_failed(&up, "node1", message, hint);
            assert_eq!(lab.daemons(1, "ada").len(), 0);
        }
    }
    // A forced command in authorized_keys.
    set_login_shell(&lab, "/bin/bash");
    lab.stdout_on(1, "rm /home/ada/.bashrc; sed -i 's/^/command=\"echo hello\" /' /mnt/lab/ada.pub");
    check_failed(&lab.run_as("ada", "peermon net up node1"), "node1", no_shell_error, "a forced command");
}

#[test]
fn ssh_banner_does_not_hide_errors() {
    let Some(lab) = SshLab::new(1, Homes::Separate) else { return };
    lab.stdout_on(1, "printf 'Authorized use only!\\n\\n(all is logged)\\n' >/mnt/lab/banner; echo 'Banner /mnt/lab/banner' >>/mnt/lab/node1/sshd_config; kill -HUP $(cat /mnt/lab/node1/sshd)");
    let run = |line: &str| lab.run_as("ada", line);
    eventually(|| ensure(run("ssh node1 true").stderr.contains("all is logged"), "no banner"));
    lab.stdout_as("ada", "printf 'Host node1\nStdinNull yes\n' >>~/.ssh/config");
    let up = run("peermon net up node1");
    check_failed(&up, "node1", "did not run the setup script (no output)", "turn off StdinNull");
    assert!(!up.stderr.contains("logged"), "{up:?}");
    lab.stdout_as("ada", "sed -i '/StdinNull/d' ~/.ssh/config; peermon net up node1");
    let denied = run("peermon net up root@node1");
    check_failed(&denied, "root@node1", "Permission denied (", "ssh-copy-id root@node1");
}

#[test]
fn truncated_executable_upload_is_discarded() {
    let Some(lab) = SshLab::new(1, Homes::Separate) else { return };
    lab.workstation.install_stub("cut-ssh", "head -c 500000 | ssh \"$@\"\n");
    let up = lab.run_as("ada", "PEERMON_SSH=cut-ssh peermon net up node1");
    assert_eq!(up.code, Some(5), "{up:?}");
    check_failed(&up, "node1", "bytes of the executable", "try again");
    assert_eq!(lab.stdout_on(1, "cd /home/ada/.local/share/peermon/net; find * -type f"), "home\n");
    lab.stdout_as("ada", "peermon net up node1");
}
