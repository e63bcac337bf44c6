//! A client trusts daemons run by root, the `peermon` user or itself. These tests switch users, so they need root.

use std::fs::{self, Permissions};
use std::os::unix::fs::{PermissionsExt, chown};
use std::path::{Path, PathBuf};
use std::process::{Child, Stdio};
use std::time::{Duration, Instant};

use crate::command::{Outcome, Sandbox, check_failure, copy_binary, run_as_user_prefix};
use crate::fake_daemon::{Behavior, FakeDaemon, table};
use crate::rows::host;
use crate::skip;
use crate::support::ports::free_port;
use crate::support::process::Process;
use crate::support::wait::{ensure, eventually};

/// Unassigned user ids: one for the client and one for an untrusted user.
const CLIENT_UID: u32 = 61_000;
const UNTRUSTED_UID: u32 = 61_001;

/// Returns a sandbox and a copy of the executable that [`CLIENT_UID`] can use, or `None` if the test is skipped.
fn client_sandbox() -> Option<(Sandbox, PathBuf)> {
    let tools = ["/usr/bin/setpriv", "/usr/bin/unshare", "/usr/bin/perl"];
    if skip::unless_root("can switch users") || skip::unless_installed(&tools) {
        return None;
    }
    let sandbox = Sandbox::new();
    let executable = sandbox.home.path().join("peermon");
    copy_binary(&executable);
    fs::create_dir(sandbox.home.path().join("run/peermon")).unwrap();
    for dir in ["", "run", "run/peermon"] {
        fs::set_permissions(sandbox.home.path().join(dir), Permissions::from_mode(0o755)).unwrap();
    }
    Some((sandbox, executable))
}

/// Runs `peermon query` with arguments as user `uid`.
fn query_as(uid: u32, sandbox: &Sandbox, executable: &Path, arguments: &str) -> Outcome {
    run_as(uid, sandbox, executable, &format!("query {arguments}"))
}

/// Runs `peermon` with arguments as user `uid`.
fn run_as(uid: u32, sandbox: &Sandbox, executable: &Path, arguments: &str) -> Outcome {
    let setpriv_args = run_as_user_prefix(uid);
    let mut command = sandbox.program(&setpriv_args[0], "");
    command.args(&setpriv_args[1..]).arg(executable).args(arguments.split_whitespace());
    command.output().unwrap().into()
}

/// A process that listens on a daemon's address and never replies.
struct Squatter(Child);

impl Squatter {
    fn spawn(uid: u32, sandbox: &Sandbox, address: &str) -> Self {
        // Any program that every user can run would do. Perl is part of every Debian system.
        let script = match address.parse::<u16>() {
            Ok(port) => format!(
                "use Socket; socket(S, PF_INET, SOCK_STREAM, 0); setsockopt(S, SOL_SOCKET, SO_REUSEADDR, 1); bind(S, sockaddr_in({port}, INADDR_LOOPBACK)) or die; listen(S, 9) or die; print \"up\\n\"; $|=1; sleep 60"
            ),
            Err(_) => format!(
                "use Socket; socket(S, PF_UNIX, SOCK_STREAM, 0); bind(S, sockaddr_un(\"{address}\")) or die; chmod 0777, \"{address}\"; listen(S, 9) or die; print \"up\\n\"; $|=1; sleep 60"
            ),
        };
        let setpriv_args = run_as_user_prefix(uid);
        let mut command = sandbox.program(&setpriv_args[0], "");
        command.args(&setpriv_args[1..]).args(["perl", "-e", &format!("$|=1; {script}")]);
        let mut child = command.stdout(Stdio::piped()).spawn().unwrap();
        let mut first_byte = [0; 1];
        std::io::Read::read_exact(child.stdout.as_mut().unwrap(), &mut first_byte).expect("the listener starts");
        Self(child)
    }
}

impl Drop for Squatter {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[test]
fn untrusted_unix_socket_is_reported_and_refused() {
    let Some((sandbox, executable)) = client_sandbox() else { return };
    let dir = sandbox.home.path().join("run/peermon");
    chown(&dir, Some(UNTRUSTED_UID), None).unwrap();
    let port = free_port();
    let socket = dir.join(format!("{port}.sock"));
    let _squatter = Squatter::spawn(UNTRUSTED_UID, &sandbox, socket.to_str().unwrap());
    let outcome = query_as(CLIENT_UID, &sandbox, &executable, &format!("-p {port}"));
    let message =
        format!("no trusted daemon answers (tried {} which belongs to user {UNTRUSTED_UID}", socket.display());
    check_failure(&outcome, 6, &message, "root, peermon or you are trusted");
}

#[test]
fn untrusted_tcp_listener_is_reported_and_refused() {
    let Some((sandbox, executable)) = client_sandbox() else { return };
    let port = free_port();
    let _squatter = Squatter::spawn(UNTRUSTED_UID, &sandbox, &port.to_string());
    let outcome = query_as(CLIENT_UID, &sandbox, &executable, &format!("-p {port}"));
    check_failure(&outcome, 6, &format!("127.0.0.1:{port} which belongs to user {UNTRUSTED_UID})"), "are trusted");
    // Root does not trust that user either.
    let outcome = query_as(0, &sandbox, &executable, &format!("-p {port}"));
    check_failure(&outcome, 6, &format!("127.0.0.1:{port} which belongs to user {UNTRUSTED_UID})"), "are trusted");
}

#[test]
fn untrusted_socket_is_skipped_with_warning() {
    let Some((sandbox, executable)) = client_sandbox() else { return };
    let dir = sandbox.home.path().join("run/peermon");
    chown(&dir, Some(UNTRUSTED_UID), None).unwrap();
    let daemon = FakeDaemon::on_tcp(Behavior::Table(Box::new(table(vec![host("a")]))));
    let port = daemon.tcp_address().port();
    let socket = dir.join(format!("{port}.sock"));
    let _squatter = Squatter::spawn(UNTRUSTED_UID, &sandbox, socket.to_str().unwrap());
    for (command, arguments, stdout) in
        [("query", "", "a\n"), ("ssh", "-i", "a\n"), ("mpigen", "--format slurm -i", "a\n")]
    {
        let outcome = run_as(CLIENT_UID, &sandbox, &executable, &format!("{command} -p {port} {arguments}"));
        assert_eq!((&*outcome.stdout, outcome.code), (stdout, Some(0)), "{outcome:?}");
        let warning = format!(
            "peermon {command}: warning: ignored {} which belongs to user {UNTRUSTED_UID}: not run by root, peermon or you",
            socket.display()
        );
        assert_eq!(outcome.stderr.lines().next(), Some(&*warning), "{outcome:?}");
    }
}

#[test]
fn root_and_current_user_are_trusted() {
    let Some((sandbox, executable)) = client_sandbox() else { return };
    let daemon = FakeDaemon::on_tcp(Behavior::Table(Box::new(table(vec![host("a")]))));
    let outcome = query_as(CLIENT_UID, &sandbox, &executable, &format!("-p {}", daemon.tcp_address().port()));
    assert_eq!(outcome, Outcome { stdout: "a\n".to_owned(), stderr: String::new(), code: Some(0) });
    // The user's own listener is trusted too: it is queried and does not reply.
    let port = free_port();
    let _own_listener = Squatter::spawn(CLIENT_UID, &sandbox, &port.to_string());
    let start = Instant::now();
    let outcome = query_as(CLIENT_UID, &sandbox, &executable, &format!("-p {port}"));
    check_failure(&outcome, 3, &format!("the daemon at 127.0.0.1:{port} did not answer within 2 s"), "");
    assert!(start.elapsed() < Duration::from_secs(10));
}

#[test]
fn explicitly_specified_socket_is_trusted() {
    let Some((sandbox, executable)) = client_sandbox() else { return };
    let port = free_port();
    let _squatter = Squatter::spawn(UNTRUSTED_UID, &sandbox, &port.to_string());
    let outcome = query_as(CLIENT_UID, &sandbox, &executable, &format!("--socket 127.0.0.1:{port}"));
    check_failure(&outcome, 3, &format!("the daemon at 127.0.0.1:{port} did not answer"), "");
}

#[test]
fn peermon_user_is_trusted() {
    let Some((sandbox, executable)) = client_sandbox() else { return };
    // A passwd file with a `peermon` user, visible only to the client.
    let passwd_file = sandbox.home.path().join("passwd");
    fs::write(
        &passwd_file,
        format!("root:x:0:0::/:/bin/sh\npeermon:x:{UNTRUSTED_UID}:{UNTRUSTED_UID}::/:/bin/false\n"),
    )
    .unwrap();
    let mount_passwd = r#"mount --bind "$0" /etc/passwd && exec "$@""#;
    let port = free_port();
    let _daemon = Squatter::spawn(UNTRUSTED_UID, &sandbox, &port.to_string());
    let mut command = sandbox.program("unshare", "--mount sh -c");
    command
        .arg(mount_passwd)
        .arg(&passwd_file)
        .args(run_as_user_prefix(CLIENT_UID))
        .arg(&executable)
        .args(["query", "-p"]);
    let outcome = Outcome::from(command.arg(port.to_string()).output().unwrap());
    if outcome.stderr.contains("unshare") || outcome.stderr.contains("mount") {
        return skip::because("root is not permitted to mount");
    }
    check_failure(&outcome, 3, &format!("the daemon at 127.0.0.1:{port} did not answer"), "");
}

#[test]
fn client_refuses_socket_in_untrusted_directory() {
    let Some((sandbox, executable)) = client_sandbox() else { return };
    let dir = sandbox.home.path().join("run/peermon");
    let port = free_port();
    let socket = dir.join(format!("{port}.sock"));
    // The socket belongs to root, but the owner of the directory could replace it.
    let listener = std::os::unix::net::UnixListener::bind(&socket).unwrap();
    listener.set_nonblocking(true).unwrap();
    fs::set_permissions(&socket, Permissions::from_mode(0o777)).unwrap();
    chown(&dir, Some(UNTRUSTED_UID), None).unwrap();
    let outcome = query_as(CLIENT_UID, &sandbox, &executable, &format!("-p {port}"));
    check_failure(&outcome, 6, &format!("{} which belongs to user {UNTRUSTED_UID}", socket.display()), "are trusted");
    assert_eq!(listener.accept().unwrap_err().kind(), std::io::ErrorKind::WouldBlock, "the client must not connect");
}

#[test]
fn doctor_suggests_no_commands_from_untrusted_daemon() {
    let Some((sandbox, executable)) = client_sandbox() else { return };
    let (port, client_port) = (free_port(), free_port());
    let dir = sandbox.home.path().join("x; touch pwned");
    fs::create_dir(&dir).unwrap();
    let seeds_file = dir.join("machines.txt");
    fs::write(&seeds_file, "no such:line:at all\n").unwrap();
    let [daemon_home, proc_root] = ["stranger", "figures"].map(|name| sandbox.home.path().join(name));
    fs::create_dir(&daemon_home).unwrap();
    fs::create_dir(&proc_root).unwrap();
    chown(&daemon_home, Some(UNTRUSTED_UID), None).unwrap();
    let setpriv_args = run_as_user_prefix(UNTRUSTED_UID);
    let mut command = sandbox.program(&setpriv_args[0], "");
    command.args(&setpriv_args[1..]).arg(&executable).args(["daemon", "-u", "-p", &port.to_string()]);
    command.args(["-l", &client_port.to_string(), "--advertise", "127.0.0.1", "-f"]).arg(&seeds_file);
    command.arg("--proc-root").arg(&proc_root);
    command.env("HOME", &daemon_home).env("XDG_RUNTIME_DIR", &daemon_home).stdin(Stdio::null()).stderr(Stdio::null());
    let _daemon = Process(command.spawn().unwrap());
    eventually(|| {
        let outcome = query_as(0, &sandbox, &executable, &format!("--status --socket 127.0.0.1:{client_port}"));
        ensure(outcome.code == Some(0), format_args!("{outcome:?}"))
    });
    let doctor_outcome = run_as(0, &sandbox, &executable, &format!("doctor --socket 127.0.0.1:{client_port}"));
    assert!(doctor_outcome.stdout.contains("answers at 127.0.0.1"), "{doctor_outcome:?}");
    assert!(
        doctor_outcome.stdout.contains("figures, which is not checked because the daemon is untrusted"),
        "{doctor_outcome:?}"
    );
    for word in ["pwned", "kill ", "cat "] {
        assert!(!doctor_outcome.stdout.contains(word), "{word}: {}", doctor_outcome.stdout);
    }
}

/// Runs doctor as root while the `peermon` user keeps replacing the daemon's seed file with special files.
/// Arguments: a passwd file, the executable, two ports and the user id.
const SWAP_FILES_SCRIPT: &str = r#"
mount --bind "$0" /etc/passwd || exit 77
executable=$1 port=$2 client_port=$3 user=$4
as_peermon="setpriv --reuid=$user --regid=$user --clear-groups"
cd own
$as_peermon "$executable" keygen "$PWD/key"
$as_peermon "$executable" daemon -p "$port" -l "$client_port" --advertise 127.0.0.1 -f "$PWD/machines.txt" --key-file "$PWD/key" 2>/dev/null &
daemon=$!
for try in $(seq 100); do
    "$executable" query --status -p "$client_port" >/dev/null 2>&1 && break
    sleep 0.1
done
$as_peermon perl -e 'while (1) { for ("file", "pipe", "file", "/dev/zero") { symlink $_, "next"; rename "next", "machines.txt" } }' &
# Under gVisor, they can outlive the first process of their PID namespace.
trap "kill $daemon $!" EXIT
for try in 1 2 3 4 5 6 7 8; do
    "$executable" doctor -p "$client_port" | grep -E '^[A-Za-z]+ +files ' &
    asked="$asked $!"
done
wait $asked
"#;

#[test]
fn doctor_survives_config_file_swapped_for_fifo() {
    let Some((sandbox, executable)) = client_sandbox() else { return };
    let passwd_file = sandbox.home.path().join("passwd");
    fs::write(
        &passwd_file,
        format!("root:x:0:0::/:/bin/sh\npeermon:x:{UNTRUSTED_UID}:{UNTRUSTED_UID}::/:/bin/false\n"),
    )
    .unwrap();
    let daemon_home = sandbox.home.path().join("own");
    fs::create_dir(&daemon_home).unwrap();
    fs::write(daemon_home.join("file"), "127.0.0.9\n").unwrap();
    nix::unistd::mkfifo(&daemon_home.join("pipe"), nix::sys::stat::Mode::S_IRWXU).unwrap();
    std::os::unix::fs::symlink("file", daemon_home.join("machines.txt")).unwrap();
    for path in [&daemon_home, &daemon_home.join("file"), &daemon_home.join("pipe")] {
        chown(path, Some(UNTRUSTED_UID), Some(UNTRUSTED_UID)).unwrap();
    }
    let mut command = sandbox.program("unshare", "--mount --pid --fork --kill-child --mount-proc sh -c");
    command
        .arg(SWAP_FILES_SCRIPT)
        .arg(&passwd_file)
        .arg(&executable)
        .args([free_port(), free_port()].map(|port| port.to_string()));
    let outcome = Outcome::from(command.arg(UNTRUSTED_UID.to_string()).output().unwrap());
    if outcome.stderr.contains("unshare") || outcome.stderr.contains("mount") {
        return skip::because("root is not permitted to mount");
    }
    // Each run either read a regular file or left the path to the daemon.
    let lines: Vec<&str> = outcome.stdout.lines().collect();
    let is_expected = |line: &&&str| line.contains("1 seed host") || line.contains("which only the daemon reads");
    assert_eq!((lines.len(), lines.iter().filter(is_expected).count()), (8, 8), "{outcome:?}");
}

#[test]
fn hint_names_inaccessible_home() {
    let Some((sandbox, executable)) = client_sandbox() else { return };
    let sandbox = sandbox.with_settings("");
    let set_mode =
        |path, mode| fs::set_permissions(sandbox.home.path().join(path), Permissions::from_mode(mode)).unwrap();

    set_mode(".config", 0o700);
    check_failure(&query_as(CLIENT_UID, &sandbox, &executable, ""), 2, "Permission denied", "HOME");

    set_mode(".config", 0o755);
    set_mode(".config/peermon", 0o755);
    set_mode(".config/peermon/peermon.toml", 0o600);
    check_failure(&query_as(CLIENT_UID, &sandbox, &executable, ""), 2, "Permission denied", "correct the file");
}
