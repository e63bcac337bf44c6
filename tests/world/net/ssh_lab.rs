//! A workstation (`desk`) and hosts that each run an sshd, all inside one isolated machine. Each host has its own
//! network, processes, host name, `/tmp` and host key. Home directories are separate or shared. The users ada, bob and
//! carol have real UIDs and keys for every host.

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

/// Creates the accounts and hosts. The lab's files are in `/mnt/lab`, because each host has its own `/tmp`.
const SETUP_SCRIPT: &str = r#"
LAB_DIR=/mnt/lab
mkdir $LAB_DIR
if [ "$(stat -c %s /mnt/peermon)" -gt 20000000 ]; then strip -g /mnt/peermon 2>/dev/null || true; fi
link_commands peermon
set_etc_hosts '127.0.0.1 localhost' '10.9.0.254 desk' "$(seq "$host_count" | sed 's/.*/10.9.0.& node&/')"
mount -t tmpfs -o mode=755 tmpfs /home
for user in $users; do create_account "${user%:*}" "${user#*:}"; done
ip link del lan0
create_bridge desk br0 10.9.0.254
for n in $(seq "$host_count"); do
    create_namespaces node$n node$n --pid
    connect_host node$n eth0 10.9.0.$n desk br0
    run_on node$n mount -t tmpfs -o mode=1777 tmpfs /tmp
    if [ "$homes" = Separate ]; then
        run_on node$n mount -t tmpfs -o mode=755 tmpfs /home
        for user in $users; do run_on node$n install -d -m 700 -o "${user#*:}" -g "${user#*:}" "/home/${user%:*}"; done
    fi
    add_sshd node$n "ListenAddress 10.9.0.$n"
    echo "node$n $(host_key node$n)" >>$LAB_DIR/known_hosts
done
for dir in /home/*/.ssh; do
    printf 'Host *\n    IdentitiesOnly yes\n    IdentityFile ~/.ssh/id_ed25519\n    StrictHostKeyChecking yes\n' >$dir/config
    cp $LAB_DIR/known_hosts $dir
    chown -R --reference=$dir $dir
done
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
        let users = USERS.map(|(uid, name)| format!("{name}:{uid}")).join(" ");
        workstation.run_hosts_script(&format!("host_count={host_count} homes={homes:?} users='{users}'{SETUP_SCRIPT}"));
        Some(Self { workstation, host_count })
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
        let enter = format!(r#"exec $(cat /mnt/lab/node{host}/nsenter) sh -c "$1""#);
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
                dir=${{exe%/exe}}
                [ "$(stat -c %u "$dir")" = {uid} ] && sed 's/ .*) / /' "$dir/stat" | cut -d' ' -f1,21
            done; true"#
        );
        self.stdout_on(host, &line).lines().map(str::to_owned).collect()
    }
}
