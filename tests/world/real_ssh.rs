//! smarterSSH and `ssh lab` with the real ssh and real sshds: a machine of its own, on which a demo's daemons run and each of
//! their hosts has an sshd with a host key of its own. ssh refuses every key that is not known by the host's name.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};

use crate::command::Outcome;
use crate::machine::Machine;
use crate::skip;

/// Keys, known hosts, the settings of ssh and an sshd for each of node1 to node3, at 127.0.0.2 to 127.0.0.4. ssh takes its
/// home from the account, so the machine's home stands there.
const SET_UP: &str = r#"
set -e
chmod 755 "$HOME"
mount --bind "$HOME" ~root
mkdir -m 700 "$HOME/.ssh"
mkdir -p /run/sshd /tmp/sshd
cd /tmp/sshd
ssh-keygen -q -t ed25519 -N '' -f userkey
for n in 1 2 3; do
    ssh-keygen -q -t ed25519 -N '' -f "key$n"
    echo "node$n $(cut -d' ' -f1,2 "key$n.pub")" >>"$HOME/.ssh/known_hosts"
    cat >"config$n" <<END
ListenAddress 127.0.0.$((n + 1))
HostKey /tmp/sshd/key$n
PidFile /tmp/sshd/pid$n
AuthorizedKeysFile /tmp/sshd/userkey.pub
PermitRootLogin prohibit-password
StrictModes no
UsePAM no
LogLevel VERBOSE
SetEnv SERVER=node$n
Subsystem sftp internal-sftp
END
    sshd -f "/tmp/sshd/config$n" -E "/tmp/sshd/log$n"
done
cat >"$HOME/.ssh/config" <<END
Host *
    IdentityFile /tmp/sshd/userkey
    IdentitiesOnly yes
    BatchMode yes
    StrictHostKeyChecking yes
END
chmod 600 "$HOME/.ssh/config" userkey
ln -s /mnt/peermon /mnt/stand-ins/peermon
ln -s /mnt/peermon /mnt/stand-ins/smarterSSH
"#;

/// This machine's own, which takes many who log in at once.
const OWN_SSHD: &str = r#"
sshd() { /usr/sbin/sshd -o MaxStartups=100 "$@"; }
"#;

/// Debian 13's, at its defaults, in `/mnt/trixie`.
const TRIXIE_SSHD: &str = r#"
mkdir -p /tmp/sshd /mnt/trixie/tmp/sshd
mount --bind /tmp/sshd /mnt/trixie/tmp/sshd
mount --bind /dev /mnt/trixie/dev
mount -t proc proc /mnt/trixie/proc
sshd() { chroot /mnt/trixie /usr/sbin/sshd "$@"; }
"#;

/// A user of a lab of three hosts that take ssh connections.
pub struct Lab {
    machine: Machine,
    socket: String,
}

impl Lab {
    /// `None`: the test is skipped.
    pub fn new() -> Option<Self> {
        Self::with(OWN_SSHD, None)
    }

    /// With the sshd of Debian 13.
    fn of_trixie() -> Option<Self> {
        if skip::without_root("can run another system's sshd") {
            return None;
        }
        let folder = Path::new(env!("CARGO_TARGET_TMPDIR")).join("trixie-sshd");
        let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/trixie-sshd");
        let fetched = Command::new(script).arg(&folder).output().unwrap();
        if !fetched.status.success() {
            skip::because("the sshd of Debian 13 is not to be had here");
            return None;
        }
        Self::with(TRIXIE_SSHD, Some(folder.join("root")))
    }

    fn with(sshd: &str, root: Option<PathBuf>) -> Option<Self> {
        let tools = ["/usr/bin/ssh", "/usr/sbin/sshd", "/usr/bin/scp"];
        if skip::without(&tools) || skip::without_root("can start an sshd that takes root") {
            return None;
        }
        let machine = Machine::new("ada")?;
        if let Some(root) = root {
            let copied = Command::new("cp").arg("-a").arg(root).arg(machine.path("/mnt/trixie")).status().unwrap();
            assert!(copied.success());
        }
        machine.said(&format!("{sshd}{SET_UP}"));
        let begin = Instant::now();
        let demo = machine.demo("4");
        // These hosts do run sshd.
        machine.said("rm /tmp/peermon-demo-*/simulated-hosts");
        let export = demo.lines().find(|line| line.contains("export PEERMON_SOCKET=")).unwrap().trim().to_owned();
        let lab = Self { machine, socket: export };
        while lab.said("peermon query --count") != "3\n" {
            assert!(begin.elapsed() < Duration::from_secs(60), "the demo is not whole");
            thread::sleep(Duration::from_millis(50));
        }
        Some(lab)
    }

    /// Types `line` into a shell.
    pub fn shell(&self, line: &str) -> Outcome {
        self.machine.shell(&format!("{}\n{line}", self.socket))
    }

    /// What `line` prints, where it goes well and says nothing else.
    #[track_caller]
    pub fn said(&self, line: &str) -> String {
        let Outcome { stdout, stderr, code } = self.shell(line);
        assert_eq!((stderr.as_str(), code), ("", Some(0)), "{line}: {stdout}");
        stdout
    }

    /// Nobody listens on the ssh port of `node` any more.
    fn stop(&self, node: u8) {
        self.said(&format!("kill $(cat /tmp/sshd/pid{node})"));
        let gone = format!("for n in $(seq 500); do [ -e /tmp/sshd/pid{node} ] || break; sleep 0.02; done");
        self.said(&gone);
    }

    /// So many came to the sshds, and each of them logged in.
    #[track_caller]
    fn check_all_logged_in(&self, came: usize) {
        // An sshd says that somebody left when it has noticed.
        thread::sleep(Duration::from_millis(300));
        let log = self.said("cat /tmp/sshd/log*");
        let lines = |words: &str| log.lines().filter(|line| line.contains(words)).count();
        assert_eq!((lines("Connection from"), lines("Accepted publickey")), (came, came), "{log}");
        let left = log.lines().find(|line| line.contains("[preauth]") && line.contains("onnection "));
        assert_eq!((left, lines("penalty")), (None, 0), "{log}");
    }

    /// A seed with which `best` is the first of all, whatever the loads are.
    fn seed_for(&self, best: &str) -> u32 {
        let is_best = |seed: &u32| self.said(&format!("peermon ssh -i -r --seed {seed}")).trim() == best;
        (1..100).find(is_best).expect("each is first with some seed")
    }
}

#[test]
fn smarter_ssh_reaches_the_chosen_host_and_its_own_key_is_known() {
    let Some(lab) = Lab::new() else { return };
    for (arguments, server) in [
        ("--exclude node1,node2", "node3"),
        ("--exclude node1,node3 -I", "node2"),
        ("--exclude node2,node3 root@", "node1"),
        ("--exclude node2,node3 -l root -o Port=22", "node1"),
    ] {
        assert_eq!(lab.said(&format!("smarterSSH {arguments} -- 'echo $SERVER'")), format!("{server}\n"));
    }
    // Signals, terminal and exit code are ssh's.
    let outcome = lab.shell("smarterSSH -- exit 42");
    assert_eq!((outcome.stderr.as_str(), outcome.code), ("", Some(42)));
    assert!(lab.said("script -qec \"smarterSSH -t -- tty\" /dev/null").contains("/dev/pts/"));
    // Where the name leads to the host it is left to ssh alone.
    lab.said("echo '127.0.0.3 node2' >/tmp/hosts && mount --bind /tmp/hosts /etc/hosts");
    let printed = lab.said("smarterSSH --exclude node1,node3 --print -- 'echo $SERVER'");
    assert_eq!(printed, "ssh -- node2 'echo $SERVER'\n");
    assert_eq!(lab.said("smarterSSH --exclude node1,node3 -- 'echo $SERVER'"), "node2\n");
}

#[test]
fn where_the_best_host_refuses_or_is_silent_the_next_best_is_taken_and_that_is_said() {
    let Some(lab) = Lab::new() else { return };
    lab.stop(1);
    let seed = lab.seed_for("node1");
    let outcome = lab.shell(&format!("smarterSSH -r --seed {seed} -- 'echo $SERVER'"));
    assert_eq!(outcome.stderr, "smarterSSH: skipped node1: connection refused on port 22\n");
    assert!(["node2\n", "node3\n"].contains(&outcome.stdout.as_str()), "{outcome:?}");

    // Dead, as far as anybody can see: whatever is sent to it is lost.
    if lab.shell("nft -v").code == Some(0) {
        lab.said("nft 'add table ip t; add chain ip t c { type filter hook input priority 0; }; add rule ip t c ip daddr 127.0.0.2 drop'");
        let begin = Instant::now();
        let outcome = lab.shell(&format!("smarterSSH -r --seed {seed} -- 'echo $SERVER'"));
        assert_eq!(outcome.stderr, "smarterSSH: skipped node1: no response on port 22\n");
        assert!(["node2\n", "node3\n"].contains(&outcome.stdout.as_str()), "{outcome:?}");
        assert!(begin.elapsed() < Duration::from_secs(10), "{:?}", begin.elapsed());
        let outcome = lab.shell("smarterSSH --exclude node2,node3");
        assert!(outcome.stderr.starts_with("smarterSSH: skipped node1: no response"), "{outcome:?}");
        assert_eq!(outcome.code, Some(125));
    }
}

#[test]
fn the_port_and_the_way_are_those_of_sshs_own_settings() {
    let Some(lab) = Lab::new() else { return };
    let outcome = lab.shell("smarterSSH -o Port=2222 --exclude node2,node3");
    assert!(outcome.stderr.contains("node1 does not accept ssh connections (tried port 2222)"), "{outcome:?}");
    lab.said("echo '    Port 2223' >>~/.ssh/config");
    let outcome = lab.shell("smarterSSH --exclude node2,node3");
    assert!(outcome.stderr.contains("node1 does not accept ssh connections (tried port 2223)"), "{outcome:?}");
    // Through another host nothing can be tried from here, and what is refused here may be open there.
    let outcome = lab.shell("smarterSSH -v --exclude node2,node3 -o ProxyCommand='nc %h 22' --print");
    assert!(outcome.stderr.contains("smarterSSH: no probe: the connection uses ProxyCommand\n"), "{outcome:?}");
    assert_eq!(outcome.code, Some(0));
    assert_eq!(lab.said("smarterSSH --exclude node2,node3 -J node2 --print").lines().count(), 1);
}

#[test]
fn ssh_scp_sftp_and_rsync_to_lab_reach_the_best_host_without_a_warning() {
    let Some(lab) = Lab::new() else { return };
    lab.said("peermon ssh-config install --exclude node1,node2");
    assert_eq!(lab.said("ssh lab 'echo $SERVER'"), "node3\n");
    // Whatever comes through now comes through node3.
    lab.stop(1);
    lab.stop(2);
    assert_eq!(lab.said("ssh root@lab -p 22 'echo $SERVER'"), "node3\n");
    lab.said("echo big >/tmp/big.tar; scp -q /tmp/big.tar lab:/tmp/by-scp; scp -q lab:/tmp/by-scp /tmp/back; cmp /tmp/big.tar /tmp/back");
    lab.said("echo 'put /tmp/big.tar /tmp/by-sftp' | sftp -q -b - lab >/dev/null; cmp /tmp/big.tar /tmp/by-sftp");
    if Command::new("rsync").arg("--version").output().is_ok() {
        lab.said("rsync /tmp/big.tar lab:/tmp/by-rsync; cmp /tmp/big.tar /tmp/by-rsync");
    }
    // The plain names are as they were.
    assert_eq!(lab.said("ssh -o HostName=127.0.0.4 -o HostKeyAlias=node3 node3 'echo $SERVER'"), "node3\n");

    lab.said("peermon ssh-config install -r");
    let until_one_was_passed_over =
        "for n in $(seq 60); do ssh lab 'echo $SERVER' 2>>/tmp/said; grep -q skipped /tmp/said && break; done";
    let outcome = lab.shell(until_one_was_passed_over);
    assert!(outcome.stdout.lines().all(|line| line == "node3") && !outcome.stdout.is_empty(), "{outcome:?}");
    let said = lab.said("cat /tmp/said");
    let is_named = |line: &str| {
        line.starts_with("peermon ssh-config: skipped node") && line.ends_with(": connection refused on port 22")
    };
    assert!(!said.is_empty() && said.lines().all(is_named), "{said}");

    let outcome = lab.shell("unset PEERMON_SOCKET; ssh lab");
    assert!(outcome.stderr.contains("no daemon answers") && outcome.stderr.contains("hostname lab"), "{outcome:?}");
    lab.said("peermon ssh-config remove");
    let outcome = lab.shell("ssh lab");
    assert!(!outcome.stderr.contains("peermon") && outcome.stderr.contains("hostname lab"), "{outcome:?}");
}

#[test]
fn a_host_certificate_is_known_by_the_name_of_its_host_whatever_was_typed() {
    let Some(lab) = Lab::new() else { return };
    lab.said(
        "cd /tmp/sshd; ssh-keygen -q -t ed25519 -N '' -f ca
        echo \"@cert-authority node* $(cut -d' ' -f1,2 ca.pub)\" >~/.ssh/known_hosts
        for n in 1 2 3; do
            ssh-keygen -q -s ca -I node$n -h -n node$n key$n.pub
            echo HostCertificate /tmp/sshd/key$n-cert.pub >>config$n
            kill -HUP $(cat pid$n)
        done
        peermon ssh-config install",
    );
    // Until each sshd that was told to read its settings again has done so.
    lab.said(
        "for n in 1 2 3; do for try in $(seq 100); do
            ssh -o HostName=127.0.0.$((n + 1)) -o HostKeyAlias=node$n node$n true 2>/dev/null && break || sleep 0.05
        done; done",
    );
    assert!(lab.said("ssh lab 'echo $SERVER'").starts_with("node"));
    assert!(lab.said("smarterSSH -I -- 'echo $SERVER'").starts_with("node"));
    // A host that shows the certificate of another one is refused.
    lab.said("cp /tmp/sshd/key2-cert.pub /tmp/sshd/key1-cert.pub; cp /tmp/sshd/key2 /tmp/sshd/key1; kill -HUP $(cat /tmp/sshd/pid1)");
    let to_node1 = "ssh -o HostName=127.0.0.2 -o HostKeyAlias=node1 node1 true";
    // While it reads its settings again it takes no connections.
    lab.said(&format!(
        "for try in $(seq 100); do {to_node1} 2>&1 | grep -q 'Certificate invalid' && break; sleep 0.05; done"
    ));
    let outcome = lab.shell("smarterSSH --exclude node2,node3 -- true");
    assert!(
        outcome.code == Some(255) && outcome.stderr.contains("Certificate invalid: name is not a listed principal"),
        "{outcome:?}"
    );
}

#[test]
fn many_ssh_to_lab_at_once_each_know_the_key_of_the_host_they_reach() {
    let Some(lab) = Lab::new() else { return };
    lab.said("peermon ssh-config install -r");
    let all = "for n in 1 2 3 4 5 6 7 8 9 10 11 12; do ssh lab 'echo $SERVER' & done; wait";
    let servers = lab.said(all);
    assert_eq!(servers.lines().count(), 12);
    assert!(servers.lines().collect::<BTreeSet<_>>().len() > 1, "{servers}");
    // Each was counted once, wherever it went.
    let pending = lab.said("peermon query --output csv --fields pending");
    let pending: f64 = pending.lines().skip(1).map(|number| number.parse::<f64>().unwrap()).sum();
    assert!(pending > 6.0 && pending <= 12.0, "{pending}");
}

#[test]
fn no_connection_ends_without_a_login() {
    let Some(lab) = Lab::new() else { return };
    lab.stop(1);
    lab.said("peermon ssh-config install --exclude node1");
    lab.said("smarterSSH --exclude node1 -- true; smarterSSH --exclude node1 -I -- true; ssh lab true");
    lab.said("scp -q /etc/hostname lab:/tmp/by-scp");
    lab.check_all_logged_in(4);
    // Past one that refuses.
    let seed = lab.seed_for("node1");
    let outcome = lab.shell(&format!("smarterSSH -r --seed {seed} -- true"));
    assert_eq!(outcome.stderr, "smarterSSH: skipped node1: connection refused on port 22\n");
    lab.check_all_logged_in(5);
    // What goes nowhere.
    lab.said("smarterSSH --print --exclude node1 -- true; smarterSSH -i; ssh -G lab >/dev/null 2>&1");
    // What goes another way than by a connection from here.
    lab.said("ssh -o ProxyCommand=none lab true");
    let outcome = lab.shell("smarterSSH --exclude node1 -o ProxyCommand=false -- true; ssh -o ProxyCommand=false lab");
    assert_eq!(outcome.code, Some(255), "{outcome:?}");
    lab.check_all_logged_in(6);
    // All that follow the first go through its connection.
    lab.said("printf 'Host *\\n    ControlMaster auto\\n    ControlPath /tmp/master-%%n-%%r\\n    ControlPersist 60\\n' >>~/.ssh/config");
    for _ in 0..3 {
        lab.said("ssh lab true 2>/dev/null");
    }
    lab.said("ssh -O check lab 2>/dev/null; ssh -O exit lab 2>/dev/null");
    lab.check_all_logged_in(7);
}

#[test]
fn nothing_of_ours_is_left_beside_ssh() {
    let Some(lab) = Lab::new() else { return };
    lab.said("smarterSSH -- 'echo in; exec sleep 10' >/tmp/in 2>&1 & until grep -q in /tmp/in 2>/dev/null; do sleep 0.02; done");
    let line = "for stat in /proc/[0-9]*/stat; do read pid name state parent rest <$stat && echo $parent $state $pid $name; done 2>/dev/null; true";
    let processes = lab.said(line);
    let ssh = processes.lines().find_map(|line| line.strip_suffix(" (ssh)")?.rsplit(' ').next());
    let ssh = ssh.unwrap_or_else(|| panic!("no ssh: {processes}"));
    let children: Vec<&str> = processes.lines().filter(|line| line.starts_with(&format!("{ssh} "))).collect();
    assert_eq!(children, Vec::<&str>::new());
    // Whoever kept the connection has ended; on this machine nobody clears it away.
    let keepers =
        "for words in /proc/[0-9]*/cmdline; do tr '\\0' ' ' <$words | grep ssh-config; done 2>/dev/null; true";
    let kept: Vec<String> = lab
        .said(keepers)
        .lines()
        .filter(|line| !line.starts_with("ssh ") && !line.contains("grep"))
        .map(str::to_owned)
        .collect();
    assert_eq!(kept, Vec::<String>::new());
}

#[test]
fn a_shell_that_says_something_in_every_command_does_not_come_between() {
    if Command::new("tcsh").arg("--version").output().is_err() {
        return skip::because("no tcsh here");
    }
    let Some(lab) = Lab::new() else { return };
    lab.said("peermon ssh-config install --exclude node1,node2");
    // bash reads its file here too: its input is a socket, and no other shell is around it.
    let shells = [("tcsh", "~/.tcshrc"), ("bash", "~/.bashrc")];
    for ((shell, file), (says, probes)) in
        shells.into_iter().flat_map(|shell| [("", true), ("echo hello", false)].map(|case| (shell, case)))
    {
        lab.said(&format!("echo '{says}' >{file}"));
        let shell = format!("SHELL=$(command -v {shell})");
        let outcome = lab.shell(&format!("{shell} smarterSSH -v --exclude node1,node2 -- 'echo $SERVER'"));
        assert_eq!((outcome.stdout.lines().last(), outcome.code), (Some("node3"), Some(0)), "{outcome:?}");
        assert_eq!(outcome.stderr.contains("prints output at startup"), !probes, "{outcome:?}");
        let outcome = lab.shell(&format!("{shell} ssh lab 'echo $SERVER'"));
        assert_eq!((outcome.stdout.lines().last(), outcome.code), (Some("node3"), Some(0)), "{outcome:?}");
    }
    lab.check_all_logged_in(8);
}

/// Fifty times `line` at once, and how many of them went well.
fn fifty_at_once(lab: &Lab, line: &str) -> String {
    lab.shell(&format!(
        "rm -f /tmp/well-*; for n in $(seq 50); do {{ {line} 2>>/tmp/said && touch /tmp/well-$n; }} & done; wait; ls /tmp | grep -c well-"
    ))
    .stdout
}

#[test]
fn an_sshd_that_punishes_who_comes_and_leaves_takes_all_that_log_in() {
    let Some(lab) = Lab::of_trixie() else { return };
    lab.said("peermon ssh-config install --exclude node2,node3");
    // Nineteen connections without a login would be too many for it.
    for (line, came) in [("smarterSSH --exclude node2,node3 -- true", 25), ("ssh lab true", 50)] {
        let in_a_row = format!("for n in $(seq 25); do {line} && echo well; done | grep -c well");
        assert_eq!(lab.said(&in_a_row), "25\n", "{line}");
        lab.check_all_logged_in(came);
    }
    // More than the ten that it lets begin at once: some are turned away, and come again.
    for line in ["smarterSSH --exclude node2,node3 -- true", "ssh lab true"] {
        assert_eq!(fifty_at_once(&lab, line), "50\n", "{line}: {}", lab.said("cat /tmp/said"));
    }
    lab.said("grep -h -e 'onnection .*preauth' -e penalty /tmp/sshd/log* && exit 1 || true");
}
