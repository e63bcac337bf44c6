//! An isolated machine for a test: a process with its own network, PID, mount and UTS namespaces. The real machine's
//! files are read-only in it, and everything started in it ends with it. Its files are visible under `/proc/PID/root`.
//!
//! It has the project in [`SOURCE`] and the executable under test in `/mnt/peermon`. Directory names contain spaces.

use std::collections::BTreeSet;
use std::fs::{self, Permissions};
use std::io::{BufRead, BufReader};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use nix::unistd::geteuid;

use crate::command::{Outcome, binary};
use crate::skip;
use crate::support::wait::{ensure, eventually};

/// Paths inside the machine.
pub const HOME: &str = "/mnt/home of ada";
pub const SOURCE: &str = "/mnt/the source";
/// The directory of stub programs, which comes first in the machine's PATH.
pub const STUBS_DIR: &str = "/mnt/stand-ins";
pub const PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/// Bash functions that create hosts, networks, accounts, sshds and daemons inside a machine.
pub const HOSTS_SCRIPT: &str = include_str!("hosts.bash");

/// The shell function `kill_and_wait SIGNAL PID`. A process keeps its ports and locks until its last thread has exited.
pub const KILL_AND_WAIT: &str = r#"
kill_and_wait() {
    kill -"$1" "$2" || return
    for try in $(seq 600); do
        grep -qs '^State:.[^Z]' /proc/"$2"/task/*/status || return 0
        sleep 0.1
    done
    return 1
}
"#;

/// The script that creates the machine. Arguments: host name, project, executable, and directories to overlay.
const SETUP_SCRIPT: &str = r#"
set -e
umask 022
hostname "$1"
ip link set lo up
# An empty network, because a daemon lists no host, not even itself, until its host has an address.
ip link add lan0 type veth peer name lan1
ip link set lan1 up
ip link set lan0 up
ip address add 10.9.8.7/24 dev lan0
# Opened first, because the source tree may be below /mnt.
cd "$2"
exec 3<"$3"
# With `bind`, a remount affects only this namespace. A mount point that cannot be reached needs no protection.
mounts=$(findmnt --list --noheadings --uniq --types noautofs --output VFS-OPTIONS,TARGET)
echo "$mounts" | while read -r options target; do
    case $target/ in /proc/* | /sys/* | /dev/* | /mnt/* | /tmp/* | /run/*) continue ;; esac
    ! mountpoint -q "$target" || mount --no-mtab -o "remount,bind,ro${options#r[ow]}" "$target"
done
mount -t tmpfs tmpfs /mnt
for dir in $4; do
    mkdir -p "/mnt/overlays$dir/upper" "/mnt/overlays$dir/work"
    mount -t overlay -o "lowerdir=$dir,upperdir=/mnt/overlays$dir/upper,workdir=/mnt/overlays$dir/work" overlay "$dir"
done
mkdir "/mnt/home of ada" "/mnt/the source" /mnt/stand-ins
for path in install.sh packaging completions docs Cargo.toml *.md LICENSE-* THIRD-PARTY-NOTICES; do
    [ ! -e "$path" ] || cp -R "$path" "/mnt/the source/"
done
cat <&3 >/mnt/peermon
chmod 755 /mnt/peermon
for dir in /tmp /var/tmp /dev/shm; do mount -t tmpfs -o mode=1777 tmpfs $dir; done
mount -t tmpfs tmpfs /run
echo ready
exec cat
"#;

/// An isolated machine, which is destroyed on drop.
pub struct Machine {
    holder: Child,
    overlay_dirs: &'static str,
}

/// Directories that get a writable overlay, in addition to the private /mnt, /run, /tmp, /var/tmp and /dev/shm.
const USER_OVERLAYS: &str = "";
const ADMIN_OVERLAYS: &str = "/etc /usr /var";

impl Machine {
    /// Creates an unconnected machine. Skips the test and returns `None` if that is impossible here.
    pub fn new(name: &str) -> Option<Self> {
        let map_root_flag = if geteuid().is_root() { None } else { Some("--map-root-user") };
        let mut unshare = Command::new("unshare");
        unshare.args(map_root_flag);
        Self::skip_on_error(Self::start(unshare, name, USER_OVERLAYS))
    }

    /// Creates a machine for an administrator, with private overlays on /etc, /usr and /var. /usr/local is empty, and
    /// peermon is not installed.
    pub fn new_for_admin(name: &str) -> Option<Self> {
        if skip::unless_root("can create users") {
            return None;
        }
        Self::skip_on_error(Self::start(Command::new("unshare"), name, ADMIN_OVERLAYS))
    }

    fn skip_on_error(machine: Result<Self, String>) -> Option<Self> {
        machine.map_err(|error| skip::because(&format!("cannot create an isolated machine: {error}"))).ok()
    }

    /// Creates another machine that can be connected to this one.
    pub fn new_sibling(&self, name: &str) -> Self {
        let mut command = Command::new("nsenter");
        command.args(self.nsenter_args()).args(["--", "unshare"]);
        Self::start(command, name, self.overlay_dirs).unwrap()
    }

    /// Links the two machines, and gives them the first two addresses of 10.9.0.0/24.
    #[track_caller]
    pub fn connect(&self, other: &Self) {
        let peer = other.pid().to_string();
        let link_command = ["ip", "link", "add", "eth0", "type", "veth", "peer", "name", "eth0", "netns", &peer];
        let result = Command::new("nsenter")
            .args(self.nsenter_args())
            .args(["--net", "--"])
            .args(link_command)
            .env("PATH", PATH)
            .output();
        assert!(result.as_ref().is_ok_and(|output| output.status.success()), "{result:?}");
        for (machine, address) in [(self, "10.9.0.1/24"), (other, "10.9.0.2/24")] {
            machine.stdout_of(&format!("ip link del lan0; ip address add {address} dev eth0 && ip link set eth0 up"));
        }
    }

    fn start(mut unshare: Command, name: &str, overlay_dirs: &'static str) -> Result<Self, String> {
        let mut holder = unshare
            .args(["--net", "--mount", "--uts", "--pid", "--fork", "--kill-child", "--mount-proc"])
            .args(["sh", "-c", SETUP_SCRIPT, "sh", name, env!("CARGO_MANIFEST_DIR")])
            .arg(binary())
            .arg(overlay_dirs)
            .env("PATH", PATH)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .map_err(|error| error.to_string())?;
        let mut first_line = String::new();
        BufReader::new(holder.stdout.take().unwrap()).read_line(&mut first_line).unwrap();
        let machine = Self { holder, overlay_dirs };
        if first_line == "ready\n" { Ok(machine) } else { Err(machine.into_stderr()) }
    }

    /// The ID of the process that holds the namespaces.
    pub fn pid(&self) -> u32 {
        self.holder.id()
    }

    fn into_stderr(mut self) -> String {
        let stderr = self.holder.stderr.take().map(BufReader::new);
        stderr.into_iter().flat_map(|reader| reader.lines().map_while(Result::ok)).collect::<Vec<_>>().join("; ")
    }

    /// The `nsenter` arguments that select the machine and its user namespace.
    pub fn nsenter_args(&self) -> Vec<String> {
        let target = format!("--target={}", self.pid());
        let user_flags = ["--user", "--preserve-credentials"].map(str::to_owned);
        if geteuid().is_root() { vec![target] } else { [target].into_iter().chain(user_flags).collect() }
    }

    /// A command that runs `program` on this machine with a clean environment.
    pub fn command(&self, program: &str) -> Command {
        let pid_flag = format!("--pid=/proc/{}/ns/pid_for_children", self.pid());
        let mut command = Command::new("nsenter");
        command.args(self.nsenter_args()).args(["--net", "--mount", "--uts", &pid_flag, "--"]).args(["env", "-i"]);
        command.args([format!("PATH={STUBS_DIR}:{PATH}"), format!("HOME={HOME}"), "LC_ALL=C".into()]);
        // A test passes extra variables as NAME=VALUE before the program.
        command.stdin(Stdio::null()).env("LC_ALL", "C");
        command.arg("sh").args(["-c", r#"exec "$@""#, "sh", program]);
        command
    }

    /// Runs `line` in a shell.
    pub fn shell(&self, line: &str) -> Outcome {
        self.command("sh").args(["-c", line]).output().unwrap().into()
    }

    /// Runs `line`, asserts that it succeeds, and returns its stdout.
    #[track_caller]
    pub fn stdout_of(&self, line: &str) -> String {
        let outcome = self.shell(line);
        assert_eq!(outcome.code, Some(0), "{line}: {outcome:?}");
        outcome.stdout
    }

    /// Runs `script` with the functions of `hosts.bash`, and asserts that it succeeds.
    #[track_caller]
    pub fn run_hosts_script(&self, script: &str) {
        let outcome: Outcome =
            self.command("bash").args(["-c", &format!("{HOSTS_SCRIPT}\n{script}")]).output().unwrap().into();
        assert_eq!(outcome.code, Some(0), "{script}: {outcome:?}");
    }

    /// Runs install.sh with these shell variable assignments.
    pub fn install_with(&self, variables: &str, arguments: &str) -> Outcome {
        self.shell(&format!("{variables} dash '{SOURCE}/install.sh' {arguments}"))
    }

    /// Installs the executable under test.
    #[track_caller]
    pub fn install(&self, arguments: &str) -> String {
        let outcome = self.install_with("PEERMON_BINARY=/mnt/peermon", arguments);
        assert_eq!(outcome.code, Some(0), "{outcome:?}");
        outcome.stdout
    }

    /// Runs peermon with ~/.local/bin in the PATH.
    #[track_caller]
    pub fn peermon(&self, arguments: &str) -> String {
        self.stdout_of(&format!(r#"PATH="$HOME/.local/bin:$PATH"; peermon {arguments}"#))
    }

    /// The output of `peermon query`, once the local daemon has its first metrics.
    #[track_caller]
    pub fn available_hosts(&self) -> String {
        eventually(|| {
            let outcome = self.shell("peermon query");
            match outcome.code {
                Some(0) => Ok(outcome.stdout),
                // No host is eligible yet.
                Some(4) => Err(outcome.stderr),
                _ => panic!("{outcome:?}"),
            }
        })
    }

    /// Starts a demo with these arguments, and returns its output once it is ready.
    #[track_caller]
    pub fn start_demo(&self, arguments: &str) -> String {
        self.peermon(&format!("demo {arguments} >/tmp/demo 2>&1 &"));
        eventually(|| {
            let output = fs::read_to_string(self.path("/tmp/demo")).unwrap_or_default();
            if output.contains("Ctrl-C") { Ok(output) } else { Err(format!("the demo did not start: {output}")) }
        })
    }

    /// Runs a daemon's `command` in the background, and returns its process ID once it has started.
    #[track_caller]
    pub fn spawn_daemon(&self, command: &str) -> String {
        let pid = self.stdout_of(&format!(": >/mnt/daemon.log; setsid {command} >/mnt/daemon.log 2>&1 & printf %s $!"));
        eventually(|| {
            let log = fs::read_to_string(self.path("/mnt/daemon.log")).unwrap();
            ensure(log.contains("started: "), &log)
        });
        pid
    }

    /// Kills a process and waits for its exit. The shell expands `pid`.
    #[track_caller]
    pub fn kill(&self, pid: &str) {
        self.stdout_of(&format!("{KILL_AND_WAIT}kill_and_wait KILL {pid}"));
    }

    pub fn daemon_status(&self) -> String {
        self.peermon("query --status --json")
    }

    /// The outside path of the machine's file `path`.
    pub fn path(&self, path: &str) -> PathBuf {
        // The holder process is in the machine's mount namespace, though not in its PID namespace.
        Path::new(&format!("/proc/{}/root", self.pid())).join(path.trim_start_matches('/'))
    }

    pub fn home_path(&self, path: &str) -> PathBuf {
        self.path(HOME).join(path)
    }

    /// The relative paths of all files and directories below `path`.
    pub fn list_files(&self, path: &str) -> BTreeSet<String> {
        let root = self.path(path);
        let mut paths = BTreeSet::new();
        let mut dirs = vec![root.clone()];
        while let Some(dir) = dirs.pop() {
            for entry in fs::read_dir(dir).unwrap().map(Result::unwrap) {
                paths.insert(entry.path().strip_prefix(&root).unwrap().to_str().unwrap().to_owned());
                if entry.file_type().unwrap().is_dir() {
                    dirs.push(entry.path());
                }
            }
        }
        paths
    }

    /// Installs a shell script as a stub for the program `name`.
    pub fn install_stub(&self, name: &str, script: &str) {
        let path = self.path(STUBS_DIR).join(name);
        fs::write(&path, format!("#!/bin/sh\n{script}")).unwrap();
        fs::set_permissions(&path, Permissions::from_mode(0o755)).unwrap();
    }

    /// The names, modes, owners, sizes and times of everything below these directories. A running daemon may write its
    /// history at any moment, so those files are omitted, as are the size and time of their directory.
    pub fn snapshot(&self, dirs: &str) -> BTreeSet<String> {
        let state = r"\( -path /run/peermon -o -path /var/lib/peermon \)";
        let line = format!(
            r"find {dirs} -name '[0-9]*.history*' -o {state} -printf '%p %M %u:%g\n' -o -printf '%p %M %u:%g %s %T@ %l\n'"
        );
        self.stdout_of(&line).lines().map(str::to_owned).collect()
    }

    /// The `/proc/PID/exe` paths of all peermon processes except sensors, which run briefly after each start of the service.
    pub fn daemons(&self) -> Vec<String> {
        // During an exec, a sensor has an empty command line.
        let line = r#"for exe in /proc/[0-9]*/exe; do
                case $(readlink "$exe") in */peermon*) ;; *) continue ;; esac
                if grep -aqsvw sense "${exe%exe}cmdline"; then echo "$exe"; fi
            done"#;
        self.stdout_of(line).lines().map(str::to_owned).collect()
    }
}

impl Drop for Machine {
    fn drop(&mut self) {
        let _ = self.holder.kill();
        let _ = self.holder.wait();
    }
}
