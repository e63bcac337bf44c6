//! Whom a client believes: root, user `peermon`, and whoever runs it. Shown with several users, so as root.

use std::fs::{self, Permissions};
use std::net::TcpListener;
use std::os::unix::fs::{PermissionsExt, chown};
use std::path::{Path, PathBuf};
use std::process::{Child, Stdio};
use std::time::{Duration, Instant};

use crate::command::{Outcome, Place, become_user, binary, check_failure};
use crate::fake_daemon::{Answer, FakeDaemon, table};
use crate::rows::host;
use crate::skip;

/// Users that nobody has: the client, and two others.
const CLIENT: u32 = 61_000;
const STRANGER: u32 = 61_001;

/// Longest wait for a helper to come up.
const PATIENCE: Duration = Duration::from_secs(10);

/// A place that user [`CLIENT`] can read, with a copy of the executable that it can run. `None`: the test is skipped.
fn place_of_the_client() -> Option<(Place, PathBuf)> {
    let tools = ["/usr/bin/setpriv", "/usr/bin/unshare", "/usr/bin/perl"];
    if skip::without_root("can be several users") || skip::without(&tools) {
        return None;
    }
    let place = Place::new();
    fs::set_permissions(place.home.path(), Permissions::from_mode(0o755)).unwrap();
    let copy = place.home.path().join("peermon");
    fs::copy(binary(), &copy).unwrap();
    fs::create_dir_all(place.home.path().join("run/peermon")).unwrap();
    Some((place, copy))
}

/// Runs `peermon query` with arguments as user `uid`.
fn query_as(uid: u32, place: &Place, executable: &Path, arguments: &str) -> Outcome {
    run_as(uid, place, executable, &format!("query {arguments}"))
}

/// Runs `peermon` with arguments as user `uid`.
fn run_as(uid: u32, place: &Place, executable: &Path, arguments: &str) -> Outcome {
    let words = become_user(uid);
    let mut command = place.program(&words[0], "");
    command.args(&words[1..]).arg(executable).args(arguments.split_whitespace());
    command.output().unwrap().into()
}

/// Somebody's program that listens where a daemon would, and says nothing.
struct Squatter(Child);

impl Squatter {
    fn at(uid: u32, place: &Place, address: &str) -> Self {
        // Any program that every user may run would do; perl is on every Debian.
        let script = match address.parse::<u16>() {
            Ok(port) => format!(
                "use Socket; socket(S, PF_INET, SOCK_STREAM, 0); setsockopt(S, SOL_SOCKET, SO_REUSEADDR, 1); bind(S, sockaddr_in({port}, INADDR_LOOPBACK)) or die; listen(S, 9) or die; print \"up\\n\"; $|=1; sleep 60"
            ),
            Err(_) => format!(
                "use Socket; socket(S, PF_UNIX, SOCK_STREAM, 0); bind(S, sockaddr_un(\"{address}\")) or die; chmod 0777, \"{address}\"; listen(S, 9) or die; print \"up\\n\"; $|=1; sleep 60"
            ),
        };
        let words = become_user(uid);
        let mut command = place.program(&words[0], "");
        command.args(&words[1..]).args(["perl", "-e", &format!("$|=1; {script}")]);
        let mut child = command.stdout(Stdio::piped()).spawn().unwrap();
        let mut first = [0; 1];
        std::io::Read::read_exact(child.stdout.as_mut().unwrap(), &mut first).expect("it listens");
        Self(child)
    }
}

impl Drop for Squatter {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

fn free_port() -> u16 {
    TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().port()
}

#[test]
fn a_stranger_at_the_socket_is_named_and_refused() {
    let Some((place, executable)) = place_of_the_client() else { return };
    let folder = place.home.path().join("run/peermon");
    chown(&folder, Some(STRANGER), None).unwrap();
    let port = free_port();
    let socket = folder.join(format!("{port}.sock"));
    let _squatter = Squatter::at(STRANGER, &place, socket.to_str().unwrap());
    let outcome = query_as(CLIENT, &place, &executable, &format!("-p {port}"));
    let what = format!("no trusted daemon answers (tried {} which belongs to user {STRANGER}", socket.display());
    check_failure(&outcome, 6, &what, "root, peermon or you are trusted");
}

#[test]
fn a_stranger_at_the_tcp_port_is_named_and_refused() {
    let Some((place, executable)) = place_of_the_client() else { return };
    let port = free_port();
    let _squatter = Squatter::at(STRANGER, &place, &port.to_string());
    let outcome = query_as(CLIENT, &place, &executable, &format!("-p {port}"));
    check_failure(&outcome, 6, &format!("127.0.0.1:{port} which belongs to user {STRANGER})"), "are trusted");
    // Root believes a stranger as little.
    let outcome = query_as(0, &place, &executable, &format!("-p {port}"));
    check_failure(&outcome, 6, &format!("127.0.0.1:{port} which belongs to user {STRANGER})"), "are trusted");
}

#[test]
fn every_command_names_the_stranger_that_it_passes_over_where_a_daemon_of_roots_answers_behind_it() {
    let Some((place, executable)) = place_of_the_client() else { return };
    let folder = place.home.path().join("run/peermon");
    chown(&folder, Some(STRANGER), None).unwrap();
    let daemon = FakeDaemon::on_tcp(Answer::Table(Box::new(table(vec![host("a")]))));
    let port = daemon.tcp().port();
    let socket = folder.join(format!("{port}.sock"));
    let _squatter = Squatter::at(STRANGER, &place, socket.to_str().unwrap());
    for (command, arguments, stdout) in
        [("query", "", "a\n"), ("ssh", "-i", "a\n"), ("mpigen", "--format slurm -i", "a\n")]
    {
        let outcome = run_as(CLIENT, &place, &executable, &format!("{command} -p {port} {arguments}"));
        assert_eq!((&*outcome.stdout, outcome.code), (stdout, Some(0)), "{outcome:?}");
        let said = format!(
            "peermon {command}: warning: ignored {} which belongs to user {STRANGER}: not run by root, peermon or you",
            socket.display()
        );
        assert_eq!(outcome.stderr.lines().next(), Some(&*said), "{outcome:?}");
    }
}

#[test]
fn root_and_oneself_are_believed() {
    let Some((place, executable)) = place_of_the_client() else { return };
    let daemon = FakeDaemon::on_tcp(Answer::Table(Box::new(table(vec![host("a")]))));
    let outcome = query_as(CLIENT, &place, &executable, &format!("-p {}", daemon.tcp().port()));
    assert_eq!(outcome, Outcome { stdout: "a\n".to_owned(), stderr: String::new(), code: Some(0) });
    // One's own listener is believed too: it is asked, and says nothing.
    let port = free_port();
    let _own = Squatter::at(CLIENT, &place, &port.to_string());
    let start = Instant::now();
    let outcome = query_as(CLIENT, &place, &executable, &format!("-p {port}"));
    check_failure(&outcome, 3, &format!("the daemon at 127.0.0.1:{port} did not answer within 2 s"), "");
    assert!(start.elapsed() < PATIENCE);
}

#[test]
fn a_socket_that_is_said_outright_is_trusted() {
    let Some((place, executable)) = place_of_the_client() else { return };
    let port = free_port();
    let _squatter = Squatter::at(STRANGER, &place, &port.to_string());
    let outcome = query_as(CLIENT, &place, &executable, &format!("--socket 127.0.0.1:{port}"));
    check_failure(&outcome, 3, &format!("the daemon at 127.0.0.1:{port} did not answer"), "");
}

#[test]
fn user_peermon_is_believed() {
    let Some((place, executable)) = place_of_the_client() else { return };
    // A list of users that has one of this name, for the client alone.
    let users = place.home.path().join("passwd");
    fs::write(&users, format!("root:x:0:0::/:/bin/sh\npeermon:x:{STRANGER}:{STRANGER}::/:/bin/false\n")).unwrap();
    let with_users = r#"mount --bind "$0" /etc/passwd && exec "$@""#;
    let port = free_port();
    let _daemon = Squatter::at(STRANGER, &place, &port.to_string());
    let mut command = place.program("unshare", "--mount sh -c");
    command.arg(with_users).arg(&users).args(become_user(CLIENT)).arg(&executable).args(["query", "-p"]);
    let outcome = Outcome::from(command.arg(port.to_string()).output().unwrap());
    if outcome.stderr.contains("unshare") || outcome.stderr.contains("mount") {
        return skip::because("root here may not mount");
    }
    check_failure(&outcome, 3, &format!("the daemon at 127.0.0.1:{port} did not answer"), "");
}

#[test]
fn a_socket_in_a_strangers_folder_is_passed_over_without_a_connection() {
    let Some((place, executable)) = place_of_the_client() else { return };
    let folder = place.home.path().join("run/peermon");
    let port = free_port();
    let socket = folder.join(format!("{port}.sock"));
    // It is root's, and would be believed; but whoever has the folder can put any other in its place.
    let listener = std::os::unix::net::UnixListener::bind(&socket).unwrap();
    listener.set_nonblocking(true).unwrap();
    fs::set_permissions(&socket, Permissions::from_mode(0o777)).unwrap();
    chown(&folder, Some(STRANGER), None).unwrap();
    let outcome = query_as(CLIENT, &place, &executable, &format!("-p {port}"));
    check_failure(&outcome, 6, &format!("{} which belongs to user {STRANGER}", socket.display()), "are trusted");
    assert_eq!(listener.accept().unwrap_err().kind(), std::io::ErrorKind::WouldBlock, "nobody came");
}

#[test]
fn root_is_told_nothing_to_type_that_only_a_strangers_daemon_names() {
    let Some((place, executable)) = place_of_the_client() else { return };
    let (port, client_port) = (free_port(), free_port());
    let folder = place.home.path().join("x; touch pwned");
    fs::create_dir(&folder).unwrap();
    let machines = folder.join("machines.txt");
    fs::write(&machines, "no such:line:at all\n").unwrap();
    let [own, figures] = ["stranger", "figures"].map(|name| place.home.path().join(name));
    fs::create_dir(&own).unwrap();
    fs::create_dir(&figures).unwrap();
    chown(&own, Some(STRANGER), None).unwrap();
    let words = become_user(STRANGER);
    let mut command = place.program(&words[0], "");
    command.args(&words[1..]).arg(&executable).args(["daemon", "-u", "-p", &port.to_string()]);
    command.args(["-l", &client_port.to_string(), "--advertise", "127.0.0.1", "-f"]).arg(&machines);
    command.arg("--proc-root").arg(&figures);
    command.env("HOME", &own).env("XDG_RUNTIME_DIR", &own).stdin(Stdio::null()).stderr(Stdio::null());
    let _daemon = Squatter(command.spawn().unwrap());
    let start = Instant::now();
    let said = loop {
        let outcome = query_as(0, &place, &executable, &format!("--status --socket 127.0.0.1:{client_port}"));
        if outcome.code == Some(0) {
            break run_as(0, &place, &executable, &format!("doctor --socket 127.0.0.1:{client_port}"));
        }
        assert!(start.elapsed() < PATIENCE, "{outcome:?}");
        std::thread::sleep(Duration::from_millis(50));
    };
    assert!(said.stdout.contains("answers at 127.0.0.1"), "{said:?}");
    assert!(said.stdout.contains("figures, which is not checked because the daemon is untrusted"), "{said:?}");
    for word in ["pwned", "kill ", "cat "] {
        assert!(!said.stdout.contains(word), "{word}: {}", said.stdout);
    }
}

/// What a daemon's user may do with the files that its daemon names: as root, with a user `peermon` of its own. Given are a list of users,
/// the executable, two ports, and the user.
const FLIPPING: &str = r#"
mount --bind "$0" /etc/passwd || exit 77
executable=$1 port=$2 client_port=$3 user=$4
as_peermon="setpriv --reuid=$user --regid=$user --clear-groups"
cd own
$as_peermon "$executable" daemon -p "$port" -l "$client_port" --advertise 127.0.0.1 -f "$PWD/machines.txt" 2>/dev/null &
for try in $(seq 100); do
    "$executable" query --status -p "$client_port" >/dev/null 2>&1 && break
    sleep 0.1
done
$as_peermon perl -e 'while (1) { for ("file", "pipe", "file", "/dev/zero") { symlink $_, "next"; rename "next", "machines.txt" } }' &
for try in 1 2 3 4 5 6 7 8; do
    "$executable" doctor -p "$client_port" | grep -E '^[A-Za-z]+ +files ' &
    asked="$asked $!"
done
wait $asked
"#;

#[test]
fn what_the_daemons_user_puts_in_the_place_of_its_files_never_holds_up_roots_doctor() {
    let Some((place, executable)) = place_of_the_client() else { return };
    let users = place.home.path().join("passwd");
    fs::write(&users, format!("root:x:0:0::/:/bin/sh\npeermon:x:{STRANGER}:{STRANGER}::/:/bin/false\n")).unwrap();
    let own = place.home.path().join("own");
    fs::create_dir(&own).unwrap();
    fs::write(own.join("file"), "127.0.0.9\n").unwrap();
    nix::unistd::mkfifo(&own.join("pipe"), nix::sys::stat::Mode::S_IRWXU).unwrap();
    std::os::unix::fs::symlink("file", own.join("machines.txt")).unwrap();
    for path in [&own, &own.join("file"), &own.join("pipe")] {
        chown(path, Some(STRANGER), Some(STRANGER)).unwrap();
    }
    let mut command = place.program("unshare", "--mount --pid --fork --kill-child --mount-proc sh -c");
    command.arg(FLIPPING).arg(&users).arg(&executable).args([free_port(), free_port()].map(|port| port.to_string()));
    let outcome = Outcome::from(command.arg(STRANGER.to_string()).output().unwrap());
    if outcome.stderr.contains("unshare") || outcome.stderr.contains("mount") {
        return skip::because("root here may not mount");
    }
    // Each time it was a file, or something that is left to the daemon.
    let said: Vec<&str> = outcome.stdout.lines().collect();
    let is_well = |line: &&&str| line.contains("1 seed host") || line.contains("which only the daemon reads");
    assert_eq!((said.len(), said.iter().filter(is_well).count()), (8, 8), "{outcome:?}");
}
