//! A workstation (`desk`) and hosts that each run an sshd, all inside one isolated machine. Each host has its own
//! network, processes, host name, `/tmp` and host key. Home directories are separate or shared. The users ada, bob and
//! carol have real UIDs and keys for every host.

use std::fs;
use std::thread;
use std::time::{Duration, Instant};

use crate::command::Outcome;
use crate::machine::Machine;
use crate::skip;

/// Whether the hosts share home directories.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Homes {
    /// Each host has its own home directories.
    Separate,
    /// All hosts and the workstation share them, as with NFS.
    Shared,
}

/// UIDs and names. Carol's UID maps to the same default ports as ada's.
pub const USERS: [(u32, &str); 3] = [(4_242, "ada"), (4_243, "bob"), (11_242, "carol")];

/// Sets up the workstation and what the hosts inherit: accounts, names, keys, a bridge and a stripped executable.
const WORKSTATION_SCRIPT: &str = r#"
set -e
mkdir /mnt/lab
cd /mnt/lab
if [ "$(stat -c %s /mnt/peermon)" -gt 20000000 ]; then strip -g /mnt/peermon 2>/dev/null || true; fi
ln -s /mnt/peermon /mnt/stand-ins/peermon
cp /etc/passwd passwd
echo '127.0.0.1 localhost' >hosts
echo '10.9.0.254 desk' >>hosts
mount -t tmpfs -o mode=755 tmpfs /home
for user in 4242:ada 4243:bob 11242:carol; do
    name=${user#*:} number=${user%%:*}
    echo "$name:*:$number:$number:$name:/home/$name:/bin/sh" >>passwd
    mkdir -m 700 "/home/$name" "/home/$name/.ssh"
    ssh-keygen -q -t ed25519 -N '' -C "$name" -f "/home/$name/.ssh/id_ed25519"
    cp "/home/$name/.ssh/id_ed25519.pub" "$name.pub"
    cat >"/home/$name/.ssh/config" <<END
Host *
    IdentitiesOnly yes
    IdentityFile ~/.ssh/id_ed25519
    StrictHostKeyChecking yes
END
    : >"/home/$name/.ssh/known_hosts"
    chown -R "$number:$number" "/home/$name"
done
mkdir -p /run/sshd
ip link del lan0
ip link add br0 type bridge
ip address add 10.9.0.254/24 dev br0
ip link set br0 up
for n in $(seq "$1"); do
    echo "10.9.0.$n node$n" >>hosts
    ssh-keygen -q -t ed25519 -N '' -C "node$n" -f "key$n"
    echo "node$n $(cut -d' ' -f1,2 "key$n.pub")" >>known
    cat >"sshd$n" <<END
ListenAddress 10.9.0.$n
HostKey /mnt/lab/key$n
PidFile none
AuthorizedKeysFile /mnt/lab/%u.pub
StrictModes no
UsePAM no
PrintMotd no
MaxStartups 100
END
done
for name in ada bob carol; do cp known "/home/$name/.ssh/known_hosts"; done
mount --bind passwd /etc/passwd
mount --bind hosts /etc/hosts
"#;

/// Sets up a host. Arguments: its number and the `Homes` variant.
const HOST_SCRIPT: &str = r#"
set -e
hostname "node$1"
mount -t tmpfs -o mode=1777 tmpfs /tmp
if [ "$2" = Separate ]; then
    mount -t tmpfs -o mode=755 tmpfs /home
    for user in 4242:ada 4243:bob 11242:carol; do
        mkdir -m 700 "/home/${user#*:}"
        chown "${user%%:*}:${user%%:*}" "/home/${user#*:}"
    done
fi
ip link set lo up
for try in $(seq 500); do ip link show eth0 >/dev/null 2>&1 && break; sleep 0.01; done
ip address add "10.9.0.$1/24" dev eth0
ip link set eth0 up
# sshd runs as init, and so reaps orphans.
exec /usr/sbin/sshd -D -e -f "/mnt/lab/sshd$1" 2>"/mnt/lab/log$1"
"#;

/// Starts a host and links it to the workstation's bridge.
const START_HOST_SCRIPT: &str = r#"
set -e
unshare --net --mount --uts --pid --fork --kill-child --mount-proc sh -c "$3" sh "$1" "$2" >/dev/null 2>&1 </dev/null &
keeper=$!
for try in $(seq 500); do
    [ "$(readlink "/proc/$keeper/ns/net")" != "$(readlink /proc/self/ns/net)" ] && [ -e "/proc/$keeper/ns/pid_for_children" ] && break
    sleep 0.01
done
for try in $(seq 500); do
    child=$(cat "/proc/$keeper/task/$keeper/children" 2>/dev/null)
    [ -n "$child" ] && break
    sleep 0.01
done
echo $child >"/mnt/lab/pid$1"
ip link add "port$1" type veth peer name eth0 netns "$keeper"
ip link set "port$1" master br0 up
"#;

/// The workstation and its hosts, which are all destroyed on drop.
pub struct SshLab {
    pub workstation: Machine,
    host_count: usize,
}

impl SshLab {
    /// Returns `None` if the test is skipped.
    pub fn new(host_count: usize, homes: Homes) -> Option<Self> {
        let tools = ["/usr/bin/ssh", "/usr/sbin/sshd", "/usr/bin/unshare", "/usr/bin/nsenter", "/usr/bin/setpriv"];
        if skip::unless_installed(&tools) || skip::unless_root("can start an sshd that accepts several users") {
            return None;
        }
        let workstation = Machine::new("desk")?;
        let lab = Self { workstation, host_count };
        lab.run("sh", &["-c", WORKSTATION_SCRIPT, "sh", &host_count.to_string()]);
        for host in 1..=host_count {
            lab.run("sh", &["-c", START_HOST_SCRIPT, "sh", &host.to_string(), &format!("{homes:?}"), HOST_SCRIPT]);
        }
        let start = Instant::now();
        for host in 1..=host_count {
            let log = lab.workstation.path(&format!("/mnt/lab/log{host}"));
            while !fs::read_to_string(&log).is_ok_and(|log| log.contains("listening on")) {
                assert!(start.elapsed() < Duration::from_secs(30), "no sshd on node{host}");
                thread::sleep(Duration::from_millis(10));
            }
        }
        Some(lab)
    }

    #[track_caller]
    fn run(&self, program: &str, arguments: &[&str]) {
        let output = self.workstation.command(program).args(arguments).output().unwrap();
        assert!(output.status.success(), "{output:?}");
    }

    /// All host names, separated by spaces.
    pub fn host_names(&self) -> String {
        (1..=self.host_count).map(|host| format!("node{host}")).collect::<Vec<_>>().join(" ")
    }

    /// Runs `line` as `user` on the workstation.
    pub fn run_as(&self, user: &str, line: &str) -> Outcome {
        self.command_as(user, line).output().unwrap().into()
    }

    /// The command that [`Self::run_as`] runs, for tests that spawn it themselves.
    pub fn command_as(&self, user: &str, line: &str) -> std::process::Command {
        let uid = USERS.iter().find(|(_, name)| *name == user).unwrap().0.to_string();
        let mut command = self.workstation.command("setpriv");
        command.args(["--reuid", &uid, "--regid", &uid, "--clear-groups", "--"]);
        command.args(["env", &format!("HOME=/home/{user}"), "sh", "-c", line]);
        command
    }

    /// Like [`Self::run_as`], but asserts success and returns stdout. Ignores stderr.
    #[track_caller]
    pub fn stdout_as(&self, user: &str, line: &str) -> String {
        let outcome = self.run_as(user, line);
        assert_eq!(outcome.code, Some(0), "{line}: {outcome:?}");
        outcome.stdout
    }

    /// Runs `line` as root on a host.
    pub fn run_on(&self, host: usize, line: &str) -> Outcome {
        let enter =
            format!("exec nsenter --target \"$(cat /mnt/lab/pid{host})\" --net --mount --uts --pid -- sh -c \"$1\"");
        self.workstation.command("sh").args(["-c", &enter, "sh", line]).output().unwrap().into()
    }

    #[track_caller]
    pub fn stdout_on(&self, host: usize, line: &str) -> String {
        let outcome = self.run_on(host, line);
        assert_eq!(outcome.code, Some(0), "{line}: {outcome:?}");
        outcome.stdout
    }

    /// The process IDs and start times of a user's daemons on a host.
    pub fn daemons(&self, host: usize, user: &str) -> Vec<String> {
        let uid = USERS.iter().find(|(_, name)| *name == user).unwrap().0;
        let line = format!(
            r#"for exe in /proc/[0-9]*/exe; do
                case $(readlink "$exe") in */peermon*) ;; *) continue ;; esac
                folder=${{exe%/exe}}
                [ "$(stat -c %u "$folder")" = {uid} ] && sed 's/ .*) / /' "$folder/stat" | cut -d' ' -f1,21
            done; true"#
        );
        self.stdout_on(host, &line).lines().map(str::to_owned).collect()
    }
}
