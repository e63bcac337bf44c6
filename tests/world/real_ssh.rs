//! smarterSSH and `ssh lab` with the real ssh and real sshds. A demo's daemons run in an isolated machine, and each of
//! their hosts has an sshd with its own host key. ssh refuses any key that is not known under the host's name.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use crate::command::Outcome;
use crate::machine::Machine;
use crate::skip;
use crate::support::wait::{ensure, eventually};

/// Sets up root's ssh files, and sshds for node1 to node3 at 127.0.0.2 to 127.0.0.4.
const SETUP_SCRIPT: &str = r#"
set_up_root
link_commands peermon smarterSSH
for n in 1 2 3; do
    add_sshd node$n "ListenAddress 127.0.0.$((n + 1))" "SetEnv SERVER=node$n" 'Subsystem sftp internal-sftp'
    echo "node$n $(host_key node$n)" >>~/.ssh/known_hosts
done
cat >~/.ssh/config <<END
Host *
    IdentityFile ~/.ssh/id_ed25519
    IdentitiesOnly yes
    BatchMode yes
    StrictHostKeyChecking yes
END
"#;

/// Selects the sshd of Debian 13 in `/mnt/trixie`, with its default limits.
const TRIXIE_SSHD: &str = r#"
mkdir -p $LAB_DIR /mnt/trixie$LAB_DIR
mount --bind $LAB_DIR /mnt/trixie$LAB_DIR
mount --bind /dev /mnt/trixie/dev
mount -t proc proc /mnt/trixie/proc
SSHD=(chroot /mnt/trixie /usr/sbin/sshd)
"#;

/// Waits until the sshds have logged everything: no connection is open or waiting to be accepted, and the process of
/// each connection has exited.
const WAIT_FOR_IDLE_SSHDS: &str = r#"
idle() {
    [ -z "$(ss -Htn exclude listening exclude time-wait 'sport = :22')" ] &&
        [ -z "$(pgrep --parent "$(cat $LAB_DIR/node*/sshd | paste -sd,)")" ]
}
eventually idle
"#;

/// A user's session in a lab of three hosts that accept ssh connections.
pub struct Lab {
    machine: Machine,
    socket_export: String,
}

impl Lab {
    /// Returns `None` if the test is skipped.
    pub fn new() -> Option<Self> {
        Self::without_sshd_on(&[])
    }

    /// These nodes refuse connections but keep their rank, because their daemons have never seen an sshd.
    /// After [`Self::stop_sshd`], a node ranks last as soon as its daemon notices.
    fn without_sshd_on(nodes: &[u8]) -> Option<Self> {
        Self::with_sshd("", None, nodes)
    }

    /// Like [`Self::new`], with the sshd of Debian 13.
    fn with_trixie_sshd() -> Option<Self> {
        if skip::unless_root("can run another system's sshd") {
            return None;
        }
        let dir = Path::new(env!("CARGO_TARGET_TMPDIR")).join("trixie-sshd");
        let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/scripts/trixie-sshd");
        let fetched = Command::new(script).arg(&dir).output().unwrap();
        if !fetched.status.success() {
            skip::because("the sshd of Debian 13 is unavailable");
            return None;
        }
        Self::with_sshd(TRIXIE_SSHD, Some(dir.join("root")), &[])
    }

    fn with_sshd(sshd: &str, root: Option<PathBuf>, stopped_nodes: &[u8]) -> Option<Self> {
        let tools = ["/usr/bin/ssh", "/usr/sbin/sshd", "/usr/bin/scp"];
        if skip::unless_installed(&tools) || skip::unless_root("can start an sshd that accepts root") {
            return None;
        }
        let machine = Machine::new("ada")?;
        if let Some(root) = root {
            let copied = Command::new("cp").arg("-a").arg(root).arg(machine.path("/mnt/trixie")).status().unwrap();
            assert!(copied.success());
        }
        machine.run_hosts_script(&format!("{sshd}{SETUP_SCRIPT}"));
        for node in stopped_nodes {
            machine.run_hosts_script(&format!("stop_sshd node{node}"));
        }
        let demo = machine.start_demo("4");
        // These hosts do run sshd.
        machine.stdout_of("rm /tmp/peermon-demo-*/simulated-hosts");
        let export = demo.lines().find(|line| line.contains("export PEERMON_SOCKET=")).unwrap().trim().to_owned();
        let lab = Self { machine, socket_export: export };
        eventually(|| ensure(lab.stdout_of("peermon query --count") == "3\n", "the demo did not converge"));
        Some(lab)
    }

    /// Runs `line` in a shell.
    pub fn shell(&self, line: &str) -> Outcome {
        self.machine.shell(&format!("{}\n{line}", self.socket_export))
    }

    /// Runs `line`, asserts that it succeeds with empty stderr, and returns its stdout.
    #[track_caller]
    pub fn stdout_of(&self, line: &str) -> String {
        let Outcome { stdout, stderr, code } = self.shell(line);
        assert_eq!((stderr.as_str(), code), ("", Some(0)), "{line}: {stdout}");
        stdout
    }

    /// Runs `script` with the functions of `hosts.bash`.
    #[track_caller]
    pub fn run_hosts_script(&self, script: &str) {
        self.machine.run_hosts_script(script);
    }

    #[track_caller]
    pub fn stop_sshd(&self, node: u8) {
        self.run_hosts_script(&format!("stop_sshd node{node}"));
    }

    /// Checks that the sshds received exactly this many connections, and that each one logged in.
    #[track_caller]
    fn check_all_logged_in(&self, connections: usize) {
        self.run_hosts_script(WAIT_FOR_IDLE_SSHDS);
        let log = self.stdout_of("cat /tmp/lab/sshd-*.log");
        let count_lines = |pattern: &str| log.lines().filter(|line| line.contains(pattern)).count();
        assert_eq!(
            (count_lines("Connection from"), count_lines("Accepted publickey")),
            (connections, connections),
            "{log}"
        );
        let aborted_login = log.lines().find(|line| line.contains("[preauth]") && line.contains("onnection "));
        assert_eq!((aborted_login, count_lines("penalty")), (None, 0), "{log}");
    }

    /// A random seed with which `best` ranks first, whatever the loads are.
    fn seed_for(&self, best: &str) -> u32 {
        let is_best = |seed: &u32| self.stdout_of(&format!("peermon ssh -i -r --seed {seed}")).trim() == best;
        (1..100).find(is_best).expect("some seed ranks the host first")
    }
}

#[test]
fn smarter_ssh_connects_with_known_host_key() {
    let Some(lab) = Lab::new() else { return };
    for (arguments, server) in [
        ("--exclude node1,node2", "node3"),
        ("--exclude node1,node3 -I", "node2"),
        ("--exclude node2,node3 root@", "node1"),
        ("--exclude node2,node3 -l root -o Port=22", "node1"),
    ] {
        assert_eq!(lab.stdout_of(&format!("smarterSSH {arguments} -- 'echo $SERVER'")), format!("{server}\n"));
    }
    // Signals, the terminal and the exit code behave as with ssh.
    let outcome = lab.shell("smarterSSH -- exit 42");
    assert_eq!((outcome.stderr.as_str(), outcome.code), ("", Some(42)));
    assert!(lab.stdout_of("script -qec \"smarterSSH -t -- tty\" /dev/null").contains("/dev/pts/"));
    // If the name resolves to the host, ssh gets no extra options.
    lab.stdout_of("echo '127.0.0.3 node2' >/tmp/hosts && mount --bind /tmp/hosts /etc/hosts");
    let printed = lab.stdout_of("smarterSSH --exclude node1,node3 --print -- 'echo $SERVER'");
    assert_eq!(printed, "ssh -- node2 'echo $SERVER'\n");
    assert_eq!(lab.stdout_of("smarterSSH --exclude node1,node3 -- 'echo $SERVER'"), "node2\n");
}

#[test]
fn unreachable_best_host_is_skipped_with_notice() {
    let Some(lab) = Lab::without_sshd_on(&[1]) else { return };
    let seed = lab.seed_for("node1");
    let outcome = lab.shell(&format!("smarterSSH -r --seed {seed} -- 'echo $SERVER'"));
    assert_eq!(outcome.stderr, "smarterSSH: skipped node1: connection refused on port 22\n");
    assert!(["node2\n", "node3\n"].contains(&outcome.stdout.as_str()), "{outcome:?}");

    // Simulate a dead host by dropping all packets to it.
    if lab.shell("nft -v").code == Some(0) {
        lab.stdout_of("nft 'add table ip t; add chain ip t c { type filter hook input priority 0; }; add rule ip t c ip daddr 127.0.0.2 drop'");
        let start = Instant::now();
        let outcome = lab.shell(&format!("smarterSSH -r --seed {seed} -- 'echo $SERVER'"));
        assert_eq!(outcome.stderr, "smarterSSH: skipped node1: no response on port 22\n");
        assert!(["node2\n", "node3\n"].contains(&outcome.stdout.as_str()), "{outcome:?}");
        assert!(start.elapsed() < Duration::from_secs(10), "{:?}", start.elapsed());
        let outcome = lab.shell("smarterSSH --exclude node2,node3");
        assert!(outcome.stderr.starts_with("smarterSSH: skipped node1: no response"), "{outcome:?}");
        assert_eq!(outcome.code, Some(125));
    }
}

#[test]
fn probe_honors_ssh_port_and_proxy_settings() {
    let Some(lab) = Lab::new() else { return };
    let outcome = lab.shell("smarterSSH -o Port=2222 --exclude node2,node3");
    assert!(outcome.stderr.contains("node1 does not accept ssh connections (tried port 2222)"), "{outcome:?}");
    lab.stdout_of("echo '    Port 2223' >>~/.ssh/config");
    let outcome = lab.shell("smarterSSH --exclude node2,node3");
    assert!(outcome.stderr.contains("node1 does not accept ssh connections (tried port 2223)"), "{outcome:?}");
    // A proxied connection cannot be probed, because a port that is closed from here may be open from the proxy.
    let outcome = lab.shell("smarterSSH -v --exclude node2,node3 -o ProxyCommand='nc %h 22' --print");
    assert!(outcome.stderr.contains("smarterSSH: no probe: the connection uses ProxyCommand\n"), "{outcome:?}");
    assert_eq!(outcome.code, Some(0));
    assert_eq!(lab.stdout_of("smarterSSH --exclude node2,node3 -J node2 --print").lines().count(), 1);
}

#[test]
fn lab_alias_works_with_ssh_scp_sftp_and_rsync() {
    // Any successful connection goes to node3.
    let Some(lab) = Lab::without_sshd_on(&[1, 2]) else { return };
    lab.stdout_of("peermon ssh-config install --exclude node1,node2");
    assert_eq!(lab.stdout_of("ssh lab 'echo $SERVER'"), "node3\n");
    assert_eq!(lab.stdout_of("ssh root@lab -p 22 'echo $SERVER'"), "node3\n");
    lab.stdout_of("echo big >/tmp/big.tar; scp -q /tmp/big.tar lab:/tmp/by-scp; scp -q lab:/tmp/by-scp /tmp/back; cmp /tmp/big.tar /tmp/back");
    lab.stdout_of("echo 'put /tmp/big.tar /tmp/by-sftp' | sftp -q -b - lab >/dev/null; cmp /tmp/big.tar /tmp/by-sftp");
    if Command::new("rsync").arg("--version").output().is_ok() {
        lab.stdout_of("rsync /tmp/big.tar lab:/tmp/by-rsync; cmp /tmp/big.tar /tmp/by-rsync");
    }
    // Ordinary host names are unaffected.
    assert_eq!(lab.stdout_of("ssh -o HostName=127.0.0.4 -o HostKeyAlias=node3 node3 'echo $SERVER'"), "node3\n");

    lab.stdout_of("peermon ssh-config install -r");
    let repeat_until_skip =
        "for n in $(seq 60); do ssh lab 'echo $SERVER' 2>>/tmp/stderr; grep -q skipped /tmp/stderr && break; done";
    let outcome = lab.shell(repeat_until_skip);
    assert!(outcome.stdout.lines().all(|line| line == "node3") && !outcome.stdout.is_empty(), "{outcome:?}");
    let stderr = lab.stdout_of("cat /tmp/stderr");
    let is_skip_notice = |line: &str| {
        line.starts_with("peermon ssh-config: skipped node") && line.ends_with(": connection refused on port 22")
    };
    assert!(!stderr.is_empty() && stderr.lines().all(is_skip_notice), "{stderr}");

    let outcome = lab.shell("unset PEERMON_SOCKET; ssh lab");
    assert!(outcome.stderr.contains("no daemon answers") && outcome.stderr.contains("hostname lab"), "{outcome:?}");
    lab.stdout_of("peermon ssh-config remove");
    let outcome = lab.shell("ssh lab");
    assert!(!outcome.stderr.contains("peermon") && outcome.stderr.contains("hostname lab"), "{outcome:?}");
}

#[test]
fn host_certificate_is_checked_against_real_name() {
    let Some(lab) = Lab::new() else { return };
    lab.run_hosts_script(
        r#"cd $LAB_DIR; ssh-keygen -q -t ed25519 -N '' -f ca
        echo "@cert-authority node* $(cut -d' ' -f1,2 ca.pub)" >~/.ssh/known_hosts
        for host in node1 node2 node3; do
            ssh-keygen -q -s ca -I $host -h -n $host $host/key.pub
            start_sshd $host -c $LAB_DIR/$host/key-cert.pub
        done"#,
    );
    lab.stdout_of("peermon ssh-config install --no-sticky");
    assert!(lab.stdout_of("ssh lab 'echo $SERVER'").starts_with("node"));
    assert!(lab.stdout_of("smarterSSH -I -- 'echo $SERVER'").starts_with("node"));
    // A host that presents another host's certificate is refused.
    lab.run_hosts_script("cp $LAB_DIR/node2/key* $LAB_DIR/node1; start_sshd node1 -c $LAB_DIR/node1/key-cert.pub");
    let outcome = lab.shell("smarterSSH --exclude node2,node3 -- true");
    assert!(
        outcome.code == Some(255) && outcome.stderr.contains("Certificate invalid: name is not a listed principal"),
        "{outcome:?}"
    );
}

#[test]
fn concurrent_alias_logins_verify_each_host_key() {
    let Some(lab) = Lab::new() else { return };
    lab.stdout_of("peermon ssh-config install -r");
    let concurrent_logins = "for n in 1 2 3 4 5 6 7 8 9 10 11 12; do ssh lab 'echo $SERVER' & done; wait";
    let servers = lab.stdout_of(concurrent_logins);
    assert_eq!(servers.lines().count(), 12);
    assert!(servers.lines().collect::<BTreeSet<_>>().len() > 1, "{servers}");
    // Each connection was counted once.
    let pending = lab.stdout_of("peermon query --output csv --fields pending");
    let pending: f64 = pending.lines().skip(1).map(|number| number.parse::<f64>().unwrap()).sum();
    assert!(pending > 6.0 && pending <= 12.0, "{pending}");
}

#[test]
fn sshd_sees_no_aborted_connections() {
    let Some(lab) = Lab::without_sshd_on(&[1]) else { return };
    lab.stdout_of("peermon ssh-config install --exclude node1");
    lab.stdout_of("smarterSSH --exclude node1 -- true; smarterSSH --exclude node1 -I -- true; ssh lab true");
    lab.stdout_of("scp -q /etc/hostname lab:/tmp/by-scp");
    lab.check_all_logged_in(4);
    // A host that refuses the connection is skipped.
    let seed = lab.seed_for("node1");
    let outcome = lab.shell(&format!("smarterSSH -r --seed {seed} -- true"));
    assert_eq!(outcome.stderr, "smarterSSH: skipped node1: connection refused on port 22\n");
    lab.check_all_logged_in(5);
    // These commands do not connect.
    lab.stdout_of("smarterSSH --print --exclude node1 -- true; smarterSSH -i; ssh -G lab >/dev/null 2>&1");
    // These commands override the ProxyCommand.
    lab.stdout_of("ssh -o ProxyCommand=none lab true");
    let outcome = lab.shell("smarterSSH --exclude node1 -o ProxyCommand=false -- true; ssh -o ProxyCommand=false lab");
    assert_eq!(outcome.code, Some(255), "{outcome:?}");
    lab.check_all_logged_in(6);
    // Later sessions share the first one's connection.
    lab.stdout_of("printf 'Host *\\n    ControlMaster auto\\n    ControlPath /tmp/master-%%n-%%r\\n    ControlPersist 60\\n' >>~/.ssh/config");
    for _ in 0..3 {
        lab.stdout_of("ssh lab true 2>/dev/null");
    }
    lab.stdout_of("ssh -O check lab 2>/dev/null; ssh -O exit lab 2>/dev/null");
    lab.check_all_logged_in(7);
}

#[test]
fn no_helper_process_remains_during_session() {
    let Some(lab) = Lab::new() else { return };
    lab.stdout_of("smarterSSH -- 'echo in; exec sleep 50' >/tmp/in 2>&1 & until grep -q in /tmp/in 2>/dev/null; do sleep 0.02; done");
    let line = "for stat in /proc/[0-9]*/stat; do read pid name state parent rest <$stat && echo $parent $state $pid $name; done 2>/dev/null; true";
    let processes = lab.stdout_of(line);
    let ssh = processes.lines().find_map(|line| line.strip_suffix(" (ssh)")?.rsplit(' ').next());
    let ssh = ssh.unwrap_or_else(|| panic!("no ssh: {processes}"));
    let children: Vec<&str> = processes.lines().filter(|line| line.starts_with(&format!("{ssh} "))).collect();
    assert_eq!(children, Vec::<&str>::new());
    // The helper that held the connection exits after the login. Nothing reaps it on this machine.
    let list_helpers =
        "for cmdline in /proc/[0-9]*/cmdline; do tr '\\0' ' ' <$cmdline | grep ssh-config; done 2>/dev/null; true";
    eventually(|| {
        let processes = lab.stdout_of(list_helpers);
        let is_helper = |line: &str| !line.starts_with("ssh ") && !line.contains("grep");
        ensure(!processes.lines().any(is_helper), &processes)
    });
    assert_eq!(lab.stdout_of("pgrep -cx sleep"), "1\n", "the session has ended");
}

#[test]
fn helper_holds_none_of_the_callers_files() {
    let Some(lab) = Lab::new() else { return };
    // This ssh never takes the connection, so the helper stays.
    let ssh = r#"#!/bin/sh\n[ "$1" != -G ] || exec /usr/bin/ssh "$@"\n"#;
    lab.stdout_of(&format!("printf '{ssh}' >/mnt/ssh && chmod +x /mnt/ssh"));
    lab.stdout_of("PEERMON_SSH=/mnt/ssh smarterSSH -- true </etc/passwd >/tmp/caller.out 2>&1 7>/tmp/caller.lock");
    eventually(|| {
        let files = lab.shell("readlink /proc/$(pgrep -f 'ssh-config kee[p]$')/fd/*").stdout;
        let is_own_file = |file: &str| file == "/dev/null" || file.starts_with("socket:");
        ensure(!files.is_empty() && files.lines().all(is_own_file), &files)
    });
}

#[test]
fn shell_startup_output_does_not_break_connection() {
    if Command::new("tcsh").arg("--version").output().is_err() {
        return skip::because("tcsh is not installed");
    }
    let Some(lab) = Lab::new() else { return };
    lab.stdout_of("peermon ssh-config install --exclude node1,node2");
    // bash reads .bashrc here too, because its stdin is a socket and it is the outermost shell.
    let shells = [("tcsh", "~/.tcshrc"), ("bash", "~/.bashrc")];
    for ((shell, file), (startup_command, should_probe)) in
        shells.into_iter().flat_map(|shell| [("", true), ("echo hello", false)].map(|case| (shell, case)))
    {
        lab.stdout_of(&format!("echo '{startup_command}' >{file}"));
        let shell = format!("SHELL=$(command -v {shell})");
        let outcome = lab.shell(&format!("{shell} smarterSSH -v --exclude node1,node2 -- 'echo $SERVER'"));
        assert_eq!((outcome.stdout.lines().last(), outcome.code), (Some("node3"), Some(0)), "{outcome:?}");
        assert_eq!(outcome.stderr.contains("prints output at startup"), !should_probe, "{outcome:?}");
        let outcome = lab.shell(&format!("{shell} ssh lab 'echo $SERVER'"));
        assert_eq!((outcome.stdout.lines().last(), outcome.code), (Some("node3"), Some(0)), "{outcome:?}");
    }
    lab.check_all_logged_in(8);
}

/// Runs `line` fifty times concurrently, and returns the number of successes.
fn run_fifty_concurrently(lab: &Lab, line: &str) -> String {
    lab.shell(&format!(
        "rm -f /tmp/succeeded-*; for n in $(seq 50); do {{ {line} 2>>/tmp/stderr && touch /tmp/succeeded-$n; }} & done; wait; ls /tmp | grep -c succeeded-"
    ))
    .stdout
}

#[test]
fn timing_logins_never_trigger_sshd_penalties() {
    let Some(lab) = Lab::with_trixie_sshd() else { return };
    lab.stdout_of("peermon ssh-config install --exclude node2,node3");
    // Nineteen connections without a login would trigger its penalty.
    for (line, connections) in [("smarterSSH --exclude node2,node3 -- true", 25), ("ssh lab true", 50)] {
        let sequential_logins = format!("for n in $(seq 25); do {line} && echo ok; done | grep -c ok");
        assert_eq!(lab.stdout_of(&sequential_logins), "25\n", "{line}");
        lab.check_all_logged_in(connections);
    }
    // This exceeds its limit of ten unauthenticated connections, so some are dropped and retried.
    for line in ["smarterSSH --exclude node2,node3 -- true", "ssh lab true"] {
        assert_eq!(run_fifty_concurrently(&lab, line), "50\n", "{line}: {}", lab.stdout_of("cat /tmp/stderr"));
    }
    lab.stdout_of("grep -h -e 'onnection .*preauth' -e penalty /tmp/lab/sshd-*.log; [ $? = 1 ]");
}
