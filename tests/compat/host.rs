//! A real daemon on loopback, with a private home directory and fixed metrics.

use std::fs::{self, DirBuilder, Permissions};
use std::os::unix::fs::{DirBuilderExt, PermissionsExt, symlink};
use std::path::PathBuf;
use std::process::{Child, Command};
use std::sync::atomic::{AtomicU8, Ordering};
use std::time::{Duration, Instant};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use peermon::client::{self, Client, Daemon};
use peermon::config::Environment;
use peermon::model::NodeId;

use crate::command::{Outcome, Sandbox, binary};
use crate::support::nvml;

const PRESSURE: &str =
    "some avg10=20.00 avg60=20.00 avg300=20.00 total=1\nfull avg10=0.00 avg60=0.00 avg300=0.00 total=0\n";

/// The contents of `--proc-root`, chosen so that optional fields and metrics have values.
const PROC_FILES: &[(&str, &str)] = &[
    ("loadavg", "1.50 1.50 1.50 2/100 4242\n"),
    ("uptime", "5000.00 9000.00\n"),
    ("stat", "cpu  2 0 2 2 0 0 0 0 0 0\ncpu0 1 0 1 1 0 0 0 0 0 0\ncpu1 1 0 1 1 0 0 0 0 0 0\n"),
    (
        "meminfo",
        "MemTotal: 16777216 kB\nMemFree: 4194304 kB\nMemAvailable: 8388608 kB\nSwapTotal: 2097152 kB\nSwapFree: 1048576 kB\n",
    ),
    ("pressure/cpu", PRESSURE),
    ("pressure/memory", PRESSURE),
    ("pressure/io", PRESSURE),
    ("run/systemd/sessions/1", "UID=1000\nUSER=student\nREMOTE=1\n"),
    ("run/reboot-required", ""),
    ("driver/nvidia/version", "NVRM"),
    ("1/status", ""),
    ("nvml", "gpu NVIDIA_A100 40960 0 0 0 0\n"),
];

/// Stands in for ssh. Runs the first connection's command locally, and copies the command and both streams into the home
/// directory. Later connections fail. The caller ignores and blocks signals for ssh, so `env` restores them as sshd would.
const SSH: &str = r#"#!/bin/bash
[[ " $* " != *" -G "* ]] || exit 0
mkdir "$HOME/connected" 2>/dev/null || exit 255
printf %s "${!#}" >"$HOME/command"
PATH=$HOME/bin:/usr/bin:/bin
LOGIN
exec < <(tee "$HOME/orders" 2>/dev/null)
exec > >(tee "$HOME/reports" 2>/dev/null)
exec env --default-signal sh -c "${!#}"
"#;

/// A child process that is terminated when dropped.
pub struct Process(pub Child);

impl Process {
    pub fn signal(&self, signal: Signal) {
        let _ = kill(Pid::from_raw(self.0.id().cast_signed()), signal);
    }

    /// Waits up to a minute for the process to exit, and returns its exit code.
    #[track_caller]
    pub fn wait(&mut self) -> Option<i32> {
        eventually(|| self.0.try_wait().unwrap().ok_or_else(|| "the process is still running".to_owned())).code()
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // The id of a process that has been reaped may already belong to another one.
        if matches!(self.0.try_wait(), Ok(None)) {
            self.signal(Signal::SIGTERM);
            let _ = self.0.wait();
        }
    }
}

pub struct Host {
    daemon: Option<Process>,
    pub sandbox: Sandbox,
}

impl Host {
    pub fn new() -> Self {
        let host = Self { daemon: None, sandbox: Sandbox::new() };
        DirBuilder::new().mode(0o700).recursive(true).create(host.path("run")).unwrap();
        for (name, text) in PROC_FILES {
            host.write(&format!("proc/{name}"), text);
        }
        host
    }

    /// A host called node1 whose daemon is ready.
    pub fn running() -> Self {
        let mut host = Self::new();
        host.start("node1");
        host
    }

    pub fn start(&mut self, name: &str) {
        // Each daemon binds its own loopback address, so concurrent tests can use the same port.
        static NEXT: AtomicU8 = AtomicU8::new(1);
        let [.., high, low] = std::process::id().to_be_bytes();
        let address = format!("127.{}.{high}.{low}", NEXT.fetch_add(1, Ordering::Relaxed));
        let mut command =
            self.command("daemon --user --no-tcp --no-discovery -p 28881 -l 28883 -n 1 --label rack=7 --log error");
        command.args(["--name", name, "--advertise", &address, "--proc-root"]).arg(self.path("proc"));
        self.daemon = Some(Process(command.spawn().unwrap()));
        self.wait_for("query --all --output csv --fields name,cores", &format!("{name},2"));
    }

    pub fn stop(&mut self) {
        self.daemon = None;
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.sandbox.home.path().join(name)
    }

    pub fn socket(&self) -> PathBuf {
        self.path("run/peermon/28883.sock")
    }

    pub fn write(&self, name: &str, contents: impl AsRef<[u8]>) {
        let path = self.path(name);
        DirBuilder::new().mode(0o700).recursive(true).create(path.parent().unwrap()).unwrap();
        fs::write(&path, contents).unwrap();
        fs::set_permissions(path, Permissions::from_mode(0o600)).unwrap();
    }

    pub fn command(&self, arguments: &str) -> Command {
        let mut command = self.sandbox.peermon(arguments);
        command.env("PEERMON_CLIENT_PORT", "28883").env("PEERMON_SOCKET", self.socket());
        command.env("LD_LIBRARY_PATH", nvml::library_dir()).env("NVML_STUB", self.path("proc/nvml"));
        command
    }

    /// Like `command`, but with the stand-in ssh. It selects the daemon by port, so that jobs contain no temporary path.
    pub fn job_command(&self, arguments: &str) -> Command {
        let mut command = self.command(arguments);
        command.env_remove("PEERMON_SOCKET").env("PEERMON_SSH", self.path("ssh")).env("PATH", "/usr/bin:/bin");
        command
    }

    /// Installs the stand-in ssh, which runs the shell commands `login` first and finds the program under test.
    pub fn install_ssh(&self, login: &str) {
        self.write("ssh", SSH.replace("LOGIN", login));
        fs::set_permissions(self.path("ssh"), Permissions::from_mode(0o700)).unwrap();
        fs::create_dir(self.path("bin")).unwrap();
        symlink(binary(), self.path("bin/peermon")).unwrap();
    }

    /// Makes the stand-in ssh find `script` instead of peermon, which is renamed to `bin/original`.
    pub fn install_peermon(&self, script: &str) {
        fs::rename(self.path("bin/peermon"), self.path("bin/original")).unwrap();
        self.sandbox.write_script("bin/peermon", script);
    }

    /// The contents of a file, which are empty if it does not exist yet.
    pub fn read(&self, name: &str) -> Vec<u8> {
        fs::read(self.path(name)).unwrap_or_default()
    }

    /// Whether the stand-in ssh has seen a job message with this name in `stream`, which is "orders" or "reports".
    pub fn has_sent(&self, stream: &str, name: &str) -> bool {
        self.read(stream).windows(name.len()).any(|window| window == name.as_bytes())
    }

    pub fn client(&self) -> Client {
        Client::connect(&Daemon::At(client::Place::Socket(self.socket())), &Environment::of_process()).unwrap()
    }

    /// The host's id. It depends on the address, so it differs from the id in a recording.
    pub fn id(&self) -> NodeId {
        self.client().hosts().unwrap().own
    }

    pub fn run(&self, arguments: &str) -> Outcome {
        self.command(arguments).output().unwrap().into()
    }

    /// Runs a command that must succeed.
    #[track_caller]
    pub fn stdout(&self, arguments: &str) -> String {
        let outcome = self.run(arguments);
        assert_eq!(outcome.code, Some(0), "{arguments}: {outcome:?}");
        outcome.stdout
    }

    #[track_caller]
    pub fn wait_for(&self, arguments: &str, text: &str) {
        eventually(|| {
            let outcome = self.run(arguments);
            if outcome.stdout.contains(text) { Ok(()) } else { Err(format!("{arguments}: no '{text}' in {outcome:?}")) }
        });
    }
}

/// Polls until `attempt` succeeds, and panics with its last error after a minute.
#[track_caller]
pub fn eventually<T>(mut attempt: impl FnMut() -> Result<T, String>) -> T {
    let deadline = Instant::now() + Duration::from_secs(60);
    loop {
        match attempt() {
            Ok(value) => return value,
            Err(error) => assert!(Instant::now() < deadline, "{error}"),
        }
        std::thread::sleep(Duration::from_millis(100));
    }
}
