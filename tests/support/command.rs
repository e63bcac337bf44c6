//! Runs the executable as a user would, isolated from any peermon installed on this machine.

use std::env;
use std::ffi::OsStr;
use std::fs::{self, DirBuilder};
use std::os::unix::fs::DirBuilderExt;
use std::os::unix::process::ExitStatusExt;
use std::path::PathBuf;
use std::process::{Command, Output, Stdio};

use nix::libc::{SIGABRT, SIGBUS, SIGILL, SIGSEGV};
use tempfile::TempDir;

use super::scratch::executable_tempdir;
use crate::fake_daemon::FakeDaemon;

/// A client port that no daemon uses. A real daemon may be listening on the default port, where clients would find it.
const UNUSED_PORT: &str = "1";

/// Makes peermon ignore the login session or service that runs the tests; see `src/os/logind.rs`.
const IGNORE_CGROUP_MARKER: &str = "peermon-tests-ignore-cgroup";

/// The executable under test: `PEERMON_BINARY`, or the one that cargo built.
pub fn binary() -> PathBuf {
    env::var_os("PEERMON_BINARY").map_or_else(|| env!("CARGO_BIN_EXE_peermon").into(), PathBuf::from)
}

/// Copies the executable in another process. A file that this one writes stays open in any child that another test is starting
/// at that moment, and executing it then fails with "Text file busy".
pub fn copy_binary(destination: &std::path::Path) {
    assert!(Command::new("cp").arg("--preserve=mode").arg(binary()).arg(destination).status().unwrap().success());
}

/// Writes a script in another process, for the same reason as [`copy_binary`].
pub fn write_executable(path: &std::path::Path, text: &str) {
    let write = ["-c", r#"printf %s "$1" >"$0" && chmod 755 "$0""#];
    assert!(Command::new("/bin/sh").args(write).arg(path).arg(text).status().unwrap().success());
}

/// The command prefix that runs a command as `uid`, without supplementary groups.
pub fn run_as_user_prefix(uid: u32) -> [String; 4] {
    ["setpriv".to_owned(), format!("--reuid={uid}"), format!("--regid={uid}"), "--clear-groups".to_owned()]
}

/// The output and exit code of a command.
#[derive(Debug, PartialEq, Eq)]
pub struct Outcome {
    pub stdout: String,
    pub stderr: String,
    pub code: Option<i32>,
}

/// How peermon reports a panic. Its exit code is then 1, as for an ordinary failure.
const PANIC_MESSAGE: &str = "internal error: ";

impl Outcome {
    /// Panics if peermon did, because a check for a failure or for absent text would otherwise pass.
    #[track_caller]
    pub fn new(stdout: String, stderr: String, code: Option<i32>) -> Self {
        let has_panicked = stdout.contains(PANIC_MESSAGE) || stderr.contains(PANIC_MESSAGE);
        assert!(!has_panicked, "the command crashed: {stdout}{stderr}");
        Self { stdout, stderr, code }
    }

    /// Asserts that the command exited with 0.
    #[track_caller]
    pub fn expect_success(self) -> Self {
        assert_eq!(self.code, Some(0), "{self:?}");
        self
    }
}

impl From<Output> for Outcome {
    fn from(output: Output) -> Self {
        let has_crashed = matches!(output.status.signal(), Some(SIGABRT | SIGBUS | SIGILL | SIGSEGV));
        assert!(!has_crashed, "the command crashed: {output:?}");
        Self::new(
            String::from_utf8(output.stdout).expect("stdout is UTF-8"),
            String::from_utf8(output.stderr).expect("stderr is UTF-8"),
            output.status.code(),
        )
    }
}

/// An isolated home directory, with no daemon and no settings unless the test adds them.
#[derive(Debug)]
pub struct Sandbox {
    pub home: TempDir,
    /// Whether its settings specify the daemon's address.
    has_daemon_setting: bool,
}

impl Sandbox {
    pub fn new() -> Self {
        let home = executable_tempdir();
        let runtime_dir = home.path().join("run");
        DirBuilder::new().mode(0o700).create(&runtime_dir).unwrap();
        fs::write(runtime_dir.join(IGNORE_CGROUP_MARKER), "").unwrap();
        Self { home, has_daemon_setting: false }
    }

    /// Writes the user's peermon.toml.
    pub fn with_settings(mut self, text: &str) -> Self {
        let dir = self.home.path().join(".config/peermon");
        fs::create_dir_all(&dir).unwrap();
        fs::write(dir.join("peermon.toml"), text).unwrap();
        self.has_daemon_setting |= text.contains("[client]");
        self
    }

    /// Writes the user's valid_ips.txt.
    pub fn write_valid_ips(&self, prefixes: &str) {
        let dir = self.home.path().join(".config/peermon");
        fs::create_dir_all(&dir).unwrap();
        fs::write(dir.join("valid_ips.txt"), prefixes).unwrap();
    }

    /// Replaces /etc/peermon. It does not exist unless the test creates it.
    pub fn system_config_dir(&self) -> PathBuf {
        self.home.path().join("etc/peermon")
    }

    /// Builds a command for `program` in this sandbox. Its runtime directory is `run` in the home directory.
    pub fn program(&self, program: impl AsRef<OsStr>, arguments: &str) -> Command {
        let mut command = Command::new(program);
        command
            .args(arguments.split_whitespace())
            .env_clear()
            .env("PATH", env::var_os("PATH").unwrap_or_default())
            .env("HOME", self.home.path())
            .env("XDG_RUNTIME_DIR", self.home.path().join("run"))
            .env("PEERMON_CONFIG_DIR", self.system_config_dir())
            .env("LC_ALL", "C")
            .current_dir(self.home.path())
            .stdin(Stdio::null());
        if !self.has_daemon_setting {
            command.env("PEERMON_CLIENT_PORT", UNUSED_PORT);
        }
        if arguments.contains("mpigen") {
            self.accept_unknown_host_keys(&mut command);
        }
        command
    }

    /// Gives `command` an `ssh` that only prints a lenient configuration. `mpigen` would otherwise look its hosts up in the
    /// known-hosts files of the account that runs the tests.
    pub fn accept_unknown_host_keys(&self, command: &mut Command) {
        let directory = self.home.path().join(".lenient-ssh");
        if fs::create_dir(&directory).is_ok() {
            write_executable(&directory.join("ssh"), "#!/bin/sh\necho stricthostkeychecking accept-new\n");
        }
        let search_path = env::var_os("PATH").unwrap_or_default();
        command.env("PATH", env::join_paths([directory].into_iter().chain(env::split_paths(&search_path))).unwrap());
    }

    /// Builds a `peermon` command with these arguments.
    pub fn peermon(&self, arguments: &str) -> Command {
        self.program(binary(), arguments)
    }

    /// Runs `peermon` with arguments against `daemon`.
    pub fn run_against(&self, daemon: &FakeDaemon, arguments: &str) -> Outcome {
        self.peermon(arguments).arg("--socket").arg(daemon.socket()).output().unwrap().into()
    }

    /// Writes an executable shell script to the home directory.
    pub fn write_script(&self, name: &str, lines: &str) -> PathBuf {
        let path = self.home.path().join(name);
        write_executable(&path, &format!("#!/bin/sh\n{lines}\n"));
        path
    }

    /// Runs `peermon` with these arguments and waits for it to exit.
    pub fn run(&self, arguments: &str) -> Outcome {
        self.peermon(arguments).output().unwrap().into()
    }
}

/// Runs `peermon` with these arguments against `daemon`, in a new sandbox.
pub fn run_against(daemon: &FakeDaemon, arguments: &str) -> Outcome {
    Sandbox::new().run_against(daemon, arguments)
}

/// Checks that a command fails with this error and hint, and nothing on stdout. An empty `hint` makes it optional.
#[track_caller]
pub fn check_failure(outcome: &Outcome, code: i32, message: &str, hint: &str) {
    let Outcome { stdout, stderr, code: actual_code } = outcome;
    let lines: Vec<&str> = stderr.lines().collect();
    assert!(matches!(lines.len(), 1 | 2) && lines[0].contains(message), "expected '{message}', found {outcome:?}");
    let actual_hint =
        lines.get(1).map_or("", |line| line.strip_prefix("hint: ").unwrap_or_else(|| panic!("no hint: {outcome:?}")));
    assert!(actual_hint.contains(hint), "expected '{hint}', found {outcome:?}");
    assert_eq!((stdout.as_str(), *actual_code), ("", Some(code)), "{outcome:?}");
}
