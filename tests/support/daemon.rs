//! A real unprivileged daemon on loopback, with a private home directory and fixed metrics.

use std::fs::{self, DirBuilder, File, Permissions};
use std::io::{Read, Write};
use std::net::Ipv4Addr;
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::process::Command;
use std::sync::atomic::{AtomicU32, Ordering};

use nix::sys::signal::Signal;
use peermon::client::{self, Client, DaemonLocation, DaemonSelector};
use peermon::cluster::session::format_key_file;
use peermon::config::Environment;
use peermon::model::NodeId;
use peermon::wire::client::{FRAME_HEADER_LEN, Reply, Request, decode_reply, encode_request, reply_len};

use super::command::{Outcome, Sandbox};
use super::nvml;
use super::process::Process;
use super::wait::{ensure, eventually};

/// Every host has its own address and runtime directory, so all can use the same ports.
pub const GOSSIP_PORT: u16 = 28_881;
pub const CLIENT_PORT: u16 = 28_883;

/// The initial contents of `--proc-root`: an idle host with two cores, and 8 of 16 GiB available.
const PROC_FILES: &[(&str, &str)] = &[
    ("loadavg", "0.00 0.00 0.00 2/100 4242\n"),
    ("uptime", "5000.00 9000.00\n"),
    ("cpuinfo", "processor : 0\n\nprocessor : 1\n\n"),
    ("meminfo", "MemTotal: 16777216 kB\nMemFree: 4194304 kB\nMemAvailable: 8388608 kB\n"),
];

/// A host whose daemon reads its metrics from `proc` in the home directory. Dropping it stops the daemon.
#[derive(Debug)]
pub struct Host {
    /// Declared first, so that the daemon stops before its directory is removed.
    pub daemon: Option<Process>,
    pub sandbox: Sandbox,
    pub address: Ipv4Addr,
    /// Added to the daemon's command line, split at spaces.
    pub daemon_options: String,
    /// Added to the environment of the daemon and of every other command.
    pub environment: Vec<(&'static str, PathBuf)>,
}

impl Host {
    /// A host whose daemon is not running yet.
    pub fn new() -> Self {
        let host = Self {
            daemon: None,
            sandbox: Sandbox::new(),
            address: unique_address(),
            daemon_options: String::new(),
            environment: Vec::new(),
        };
        for (name, text) in PROC_FILES {
            host.write(&format!("proc/{name}"), text);
        }
        host
    }

    /// Adds idle stand-in A100s. To change their state, write `proc/nvml` as tests/data/nvml/stub.c describes.
    pub fn with_gpus(mut self, count: usize) -> Self {
        if count > 0 {
            self.write("proc/driver/nvidia/version", "NVRM");
            self.write("proc/1/status", "");
            self.write("proc/nvml", "gpu NVIDIA_A100 40960 0 0 0 0\n".repeat(count));
            let stub = [("LD_LIBRARY_PATH", nvml::library_dir().to_owned()), ("NVML_STUB", self.path("proc/nvml"))];
            self.environment.extend(stub);
        }
        self
    }

    /// Makes the daemon join the network of `seed` when it starts.
    pub fn with_seed(self, seed: Ipv4Addr) -> Self {
        self.write(".config/peermon/machines.txt", format!("{seed}:{GOSSIP_PORT}\n"));
        self.write(".config/peermon/valid_ips.txt", "127.0.0.0/8\n");
        self
    }

    /// Starts or restarts the daemon, and waits until it reports this host's metrics.
    #[track_caller]
    pub fn start(&mut self, name: &str) {
        let mut command = self.command(&format!(
            "daemon --user --no-tcp --no-discovery -n 1 -p {GOSSIP_PORT} -l {CLIENT_PORT} --advertise {} {}",
            self.address, self.daemon_options
        ));
        command.args(["--name", name, "--proc-root"]).arg(self.path("proc"));
        self.spawn(&mut command);
        let has_metrics =
            |line: &str| line.split_once(',').is_some_and(|(host, cores)| host == name && !cores.is_empty());
        self.wait_until("query --all --output csv --fields name,cores", |stdout| stdout.lines().any(has_metrics));
    }

    /// Replaces the daemon with `command`, for a test that needs its own command line. Does not wait for it.
    pub fn spawn(&mut self, command: &mut Command) {
        self.stop();
        self.share_key();
        self.daemon = Some(Process(command.stderr(File::create(self.path("log")).unwrap()).spawn().unwrap()));
    }

    /// Gives the host the key of all hosts, unless the test has chosen a key or an open network.
    fn share_key(&self) {
        let key = ".config/peermon/gossip.key";
        if !self.path(key).exists() && !self.read_text(".config/peermon/peermon.toml").contains("require_key") {
            self.write(key, format_key_file(&std::array::from_fn(|index| index as u8 * 7)));
        }
    }

    pub fn stop(&mut self) {
        self.daemon = None;
    }

    /// Sends a signal to the daemon.
    pub fn signal(&self, signal: Signal) {
        self.daemon.as_ref().expect("the daemon was started").signal(signal);
    }

    /// The daemon's stderr since its last start.
    pub fn log(&self) -> String {
        self.read_text("log")
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.sandbox.home.path().join(name)
    }

    pub fn socket(&self) -> PathBuf {
        self.path(&format!("run/peermon/{CLIENT_PORT}.sock"))
    }

    /// Writes a private file below the home directory.
    pub fn write(&self, name: &str, contents: impl AsRef<[u8]>) {
        let path = self.path(name);
        DirBuilder::new().mode(0o700).recursive(true).create(path.parent().unwrap()).unwrap();
        fs::write(&path, contents).unwrap();
        fs::set_permissions(path, Permissions::from_mode(0o600)).unwrap();
    }

    /// The contents of a file, which are empty if it does not exist yet.
    pub fn read(&self, name: &str) -> Vec<u8> {
        fs::read(self.path(name)).unwrap_or_default()
    }

    pub fn read_text(&self, name: &str) -> String {
        String::from_utf8_lossy(&self.read(name)).into_owned()
    }

    /// Builds a `peermon` command that uses this host's daemon.
    pub fn command(&self, arguments: &str) -> Command {
        let mut command = self.sandbox.peermon(arguments);
        command.env("PEERMON_CLIENT_PORT", CLIENT_PORT.to_string()).env("PEERMON_SOCKET", self.socket());
        command.envs(self.environment.iter().cloned());
        command
    }

    pub fn client(&self) -> Client {
        Client::connect(&DaemonSelector::At(DaemonLocation::Socket(self.socket())), &Environment::of_process()).unwrap()
    }

    /// Sends a request for which [`Client`] has no public method.
    pub fn exchange(&self, request: &Request) -> Reply {
        let mut stream = UnixStream::connect(self.socket()).unwrap();
        stream.write_all(&encode_request(request)).unwrap();

        let mut header = [0; FRAME_HEADER_LEN];
        stream.read_exact(&mut header).unwrap();
        let mut body = vec![0; reply_len(header).unwrap()];
        stream.read_exact(&mut body).unwrap();
        decode_reply(&body).unwrap()
    }

    /// The host's id, which depends on its address.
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

    /// Runs `drain` or `undrain`. If a busy disk delays the daemon's write, repeats the command as its hint advises.
    #[track_caller]
    pub fn change_drain(&self, arguments: &str) {
        let outcome = eventually(|| {
            let outcome = self.run(arguments);
            if outcome.stderr.contains(client::DRAIN_NOT_SAVED_MESSAGE) { Err(outcome.stderr) } else { Ok(outcome) }
        });
        assert_eq!(outcome.code, Some(0), "{arguments}: {outcome:?}");
    }

    /// Repeats a command until it succeeds and its stdout satisfies `condition`.
    #[track_caller]
    pub fn wait_until(&self, arguments: &str, condition: impl Fn(&str) -> bool) {
        eventually(|| {
            let outcome = self.run(arguments);
            let is_done = outcome.code == Some(0) && condition(&outcome.stdout);
            ensure(is_done, format_args!("{arguments}: {outcome:?}\n{}", self.log()))
        });
    }

    /// Repeats a command until it succeeds and its stdout contains `text`.
    #[track_caller]
    pub fn wait_for(&self, arguments: &str, text: &str) {
        self.wait_until(arguments, |stdout| stdout.contains(text));
    }

    #[track_caller]
    pub fn wait_for_log(&self, text: &str) {
        eventually(|| ensure(self.log().contains(text), format_args!("no '{text}' in {}", self.log())));
    }
}

/// A loopback address that no other host of this process has. Each process starts at a different one.
fn unique_address() -> Ipv4Addr {
    /// How many hosts a process can create before it reaches the addresses of the next process id.
    const HOSTS_PER_PROCESS: u32 = 1_024;
    static NEXT: AtomicU32 = AtomicU32::new(0);
    let index = std::process::id() % 8_192 * HOSTS_PER_PROCESS + NEXT.fetch_add(1, Ordering::Relaxed);
    let octet = |value: u32| u8::try_from(value).unwrap();
    Ipv4Addr::new(127, octet(100 + index / 254 / 256), octet(index / 254 % 256), octet(1 + index % 254))
}
