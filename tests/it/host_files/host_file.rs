//! The host file is replaced atomically: under `kill -9`, on a full disk or in a read-only directory, it holds
//! either the old or the new contents.

use std::collections::BTreeMap;
use std::fs::{self, Permissions};
use std::os::unix::fs::{PermissionsExt, lchown, symlink};
use std::process::{Command, Output};

use nix::unistd::geteuid;
use peermon::model::HostView;

use crate::command::{Outcome, Sandbox, binary, check_failure, copy_binary};
use crate::fake_daemon::FakeDaemon;
use crate::rows::host_with_load;
use crate::skip;

const OLD_CONTENTS: &str = "old-host-1 slots=1\nold-host-2 slots=2\n";

fn lab() -> FakeDaemon {
    FakeDaemon::with_hosts(
        (1..=20).map(|number| host_with_load(&format!("node{number}"), 0.0, 8, 64)).collect::<Vec<HostView>>(),
    )
}

/// Runs `mpigen` under strace with these options. The host file is `hosts` and initially holds [`OLD_CONTENTS`].
fn run_under_strace(sandbox: &Sandbox, daemon: &FakeDaemon, options: &[&str]) -> Output {
    fs::write(sandbox.home.path().join("hosts"), OLD_CONTENTS).unwrap();
    let mut strace = sandbox.program("strace", "-o trace");
    strace.args(options).arg(binary()).args(["mpigen", "-I", "-n", "20", "-q", "--seed", "1", "hosts", "--socket"]);
    strace.arg(daemon.socket()).output().unwrap()
}

#[test]
fn killed_writer_never_leaves_partial_host_file() {
    if Command::new("strace").args(["-o", "/dev/null", "true"]).status().is_ok_and(|status| status.success()) {
        check_kill_at_every_syscall();
    } else {
        skip::because("strace is missing or not permitted to trace");
    }
}

fn check_kill_at_every_syscall() {
    let (sandbox, daemon) = (Sandbox::new(), lab());
    let file = sandbox.home.path().join("hosts");
    assert!(run_under_strace(&sandbox, &daemon, &[]).status.success());
    let new_contents = fs::read_to_string(&file).unwrap();
    assert_eq!(new_contents.lines().count(), 20, "{new_contents}");

    // List each system call, by name and occurrence number, from the first one that touches the file.
    let trace = fs::read_to_string(sandbox.home.path().join("trace")).unwrap();
    let mut call_counts: BTreeMap<&str, usize> = BTreeMap::new();
    let mut steps = Vec::new();
    for line in trace.lines() {
        let Some((call, _)) = line.split_once('(') else { continue };
        let count = call_counts.entry(call).or_default();
        *count += 1;
        if !steps.is_empty() || line.contains("hosts\"") && call != "execve" {
            steps.push((call, *count));
        }
    }
    let names: Vec<&str> = steps.iter().map(|(call, _)| *call).collect();
    assert!(["write", "fsync", "rename"].iter().all(|call| names.contains(call)), "{names:?}");

    if !cfg!(feature = "full-tests") {
        steps.retain(|(call, _)| ["write", "fsync", "rename"].contains(call));
    }

    let mut old_file_count = 0;
    for (call, count) in steps {
        let killed = run_under_strace(&sandbox, &daemon, &["-e", &format!("inject={call}:signal=KILL:when={count}")]);
        // How often the program waits for the daemon or a thread differs between runs.
        let trace = fs::read_to_string(sandbox.home.path().join("trace")).unwrap();
        let is_reached = trace.lines().filter(|line| line.starts_with(&format!("{call}("))).count() >= count;
        assert!(is_reached || !["fsync", "rename"].contains(&call), "{trace}");
        assert!(!killed.status.success() || !is_reached || call == "exit_group", "{call} {count}: {killed:?}");

        let text = fs::read_to_string(&file).unwrap();
        assert!(text == OLD_CONTENTS || text == new_contents, "killed at {call} {count}: {text}");
        old_file_count += u32::from(text == OLD_CONTENTS);
    }
    assert!(old_file_count >= 3, "some kills must precede the rename");
}

/// Runs `mpigen` on a tmpfs in a new mount namespace, after `setup_script`. Returns its outcome and the host file.
fn run_on_private_tmpfs(setup_script: &str) -> Option<(Outcome, String)> {
    let (sandbox, daemon) = (Sandbox::new(), lab());
    fs::create_dir(sandbox.home.path().join("folder")).unwrap();
    // Another user must be able to access the executable and the socket.
    let (executable, socket) = (sandbox.home.path().join("peermon"), daemon.socket());
    copy_binary(&executable);
    for (path, mode) in [(sandbox.home.path(), 0o755), (socket.parent().unwrap(), 0o755), (&socket, 0o666)] {
        fs::set_permissions(path, Permissions::from_mode(mode)).unwrap();
    }
    let script = format!(
        "set -e; mount -t tmpfs -o size=16k tmpfs folder; printf '{}' >folder/hosts; {setup_script}\n\
         set +e; \"$@\"; code=$?; cp folder/hosts after; exit $code",
        OLD_CONTENTS.replace('\n', "\\n")
    );
    let mut unshare =
        sandbox.program("unshare", if geteuid().is_root() { "--mount" } else { "--mount --map-root-user" });
    sandbox.accept_unknown_host_keys(&mut unshare);
    unshare.args(["sh", "-c", &script, "sh"]).arg(executable).args([
        "mpigen",
        "-I",
        "-n",
        "20",
        "folder/hosts",
        "--socket",
    ]);
    let outcome: Outcome = unshare.arg(socket).output().unwrap().into();
    if outcome.stderr.contains("unshare:") || outcome.stderr.contains("mount:") {
        skip::because(&format!("cannot create a mount namespace: {}", outcome.stderr));
        return None;
    }
    Some((outcome, fs::read_to_string(sandbox.home.path().join("after")).unwrap()))
}

#[test]
fn full_disk_keeps_old_file() {
    let fill_disk = "dd if=/dev/zero of=folder/full bs=1k 2>/dev/null || true";
    let Some((outcome, contents_after)) = run_on_private_tmpfs(fill_disk) else { return };
    check_failure(&outcome, 1, "cannot write folder/hosts (No space left on device", "the old file is unchanged");
    assert_eq!(contents_after, OLD_CONTENTS);
}

#[test]
fn read_only_directory_keeps_old_file() {
    let Some((outcome, contents_after)) = run_on_private_tmpfs("mount -o remount,bind,ro folder") else { return };
    check_failure(&outcome, 1, "cannot write folder/hosts (Read-only file system", "choose a writable location");
    assert_eq!(contents_after, OLD_CONTENTS);
}

#[test]
fn permission_error_keeps_old_file() {
    if skip::unless_root("can switch users") {
        return;
    }
    let run_as_nobody = "chmod 755 folder; chmod 644 folder/hosts; \
                  set -- setpriv --reuid 65534 --regid 65534 --clear-groups --no-new-privs -- \"$@\"";
    let Some((outcome, contents_after)) = run_on_private_tmpfs(run_as_nobody) else { return };
    check_failure(&outcome, 1, "cannot write folder/hosts (Permission denied", "choose a writable location");
    assert_eq!(contents_after, OLD_CONTENTS);
}

#[test]
fn other_users_symlink_in_sticky_dir_is_not_followed() {
    if skip::unless_root("can switch users") {
        return;
    }
    let (sandbox, daemon) = (Sandbox::new(), lab());
    let [shared, link_target, link] = ["shared", "precious", "shared/hosts"].map(|name| sandbox.home.path().join(name));
    fs::create_dir(&shared).unwrap();
    fs::set_permissions(&shared, Permissions::from_mode(0o1777)).unwrap();
    fs::write(&link_target, OLD_CONTENTS).unwrap();
    symlink(&link_target, &link).unwrap();
    let write = || -> Outcome {
        let mut command = sandbox.peermon("mpigen -I -n 20 -q shared/hosts --socket");
        command.arg(daemon.socket()).output().unwrap().into()
    };
    lchown(&link, Some(65534), Some(65534)).unwrap();
    check_failure(&write(), 1, "cannot write shared/hosts (", "choose a writable location");
    assert_eq!(fs::read_to_string(&link_target).unwrap(), OLD_CONTENTS);
    // The user's own symlink is followed.
    lchown(&link, Some(0), Some(0)).unwrap();
    assert_eq!(write().code, Some(0));
    assert_eq!(fs::read_to_string(&link_target).unwrap().lines().count(), 20);
}
