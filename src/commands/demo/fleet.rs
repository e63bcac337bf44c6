//! The demo's daemons: one process per loopback address, sharing a temporary directory.
//!
//! Cleanup works even after SIGKILL. Each daemon exits when its stdin pipe closes, and a shell
//! waiting on another pipe removes the directory.

use std::env;
use std::fs::{self, DirBuilder, File};
use std::io;
use std::net::{Ipv4Addr, UdpSocket};
use std::os::unix::fs::DirBuilderExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use super::simulated_host::DemoMachine;
use crate::cli::demo::{DIRECTORY_PREFIX, MARKER};
use crate::client::{Client, ClientError, Daemon, HostTable, Place};
use crate::cluster::session::new_key_file;
use crate::config::Environment;
use crate::config::paths::socket_in;
use crate::config::values::{Daemons, Port};
use crate::model::Dice;
use crate::os::entropy;
use crate::os::fs::atomic_file;

/// A short gossip interval, so that changes appear quickly.
const INTERVAL_SECONDS: &str = "1";

/// How long daemons get to exit before they are killed.
const END_MAX: Duration = Duration::from_secs(2);

/// The polling interval while they exit.
const END_PAUSE: Duration = Duration::from_millis(5);

/// The number of port pairs to try.
const PORT_TRIES: usize = 64;

/// The maximum number of seed hosts.
const SEEDS: usize = 3;

/// Why the demo could not start.
#[derive(Debug, thiserror::Error)]
pub enum FleetError {
    /// Its files could not be written.
    #[error("cannot create the demo directory {}: {error}", .folder.display())]
    Folder {
        /// The temporary directory.
        folder: PathBuf,
        /// The cause.
        error: io::Error,
    },
    /// No free pair of ports was found.
    #[error("no two consecutive UDP ports are free on 127.0.0.1 to 127.0.0.{0}")]
    NoPorts(usize),
    /// The kernel refused to start a process.
    #[error("cannot start a daemon: {0}")]
    Start(io::Error),
    /// A daemon exited unexpectedly.
    #[error("the daemon of {name} failed to start: {message}")]
    Ended {
        /// The host name.
        name: String,
        /// The error from its log.
        message: String,
    },
}

/// Running daemons, which are stopped on drop.
#[derive(Debug)]
pub struct DemoFleet {
    members: Vec<DemoDaemon>,
    dice: Dice,
    // Dropped last, after the daemons have exited.
    folder: DemoFolder,
}

/// One daemon and its simulated machine.
#[derive(Debug)]
pub struct DemoDaemon {
    /// The host name.
    pub name: String,
    /// The client socket.
    pub socket: PathBuf,
    machine: DemoMachine,
    proc_root: PathBuf,
    log: PathBuf,
    daemon: Child,
    is_alive: bool,
}

impl DemoFleet {
    /// Starts `count` daemons. They discover each other within a second or two.
    pub fn start(Daemons(count): Daemons) -> Result<Self, FleetError> {
        let folder = DemoFolder::make()?;
        let port = free_port(count)?;
        let mut fleet = Self { members: Vec::with_capacity(count), dice: Dice::new(entropy::draw()), folder };
        fleet.write_settings(count).map_err(|error| fleet.folder.failed(error))?;
        for number in 0..count {
            let member = fleet.start_member(number, port, count)?;
            fleet.members.push(member);
        }
        Ok(fleet)
    }

    /// Writes the seed list and a new cluster key, which keeps other daemons out.
    fn write_settings(&self, count: usize) -> io::Result<()> {
        let settings = self.folder.config().join("peermon");
        make_folder(&self.folder.config())?;
        make_folder(&settings)?;
        File::create(self.folder.path.join(MARKER))?;
        make_folder(&self.folder.path.join("log"))?;
        atomic_file::create(&settings.join("gossip.key"), &new_key_file(&entropy::draw_bytes()), None)?;
        let seeds: String = (0..count.min(SEEDS)).map(|number| format!("{}\n", address(number))).collect();
        fs::write(settings.join("machines.txt"), seeds)
    }

    fn start_member(&mut self, number: usize, port: Port, count: usize) -> Result<DemoDaemon, FleetError> {
        // A single host must be eligible.
        let is_collector = number == 0 && count > 1;
        let name = if is_collector { "login".to_owned() } else { format!("node{}", number.max(1)) };
        let machine = DemoMachine::invent(number, &mut self.dice);
        let proc_root = self.folder.path.join(&name);
        let failed = |error| self.folder.failed(error);
        make_folder(&proc_root).map_err(failed)?;
        write_files(&proc_root, machine.lasting_files()).map_err(failed)?;
        write_files(&proc_root, machine.moving_files()).map_err(failed)?;
        let log = self.folder.path.join("log").join(&name);
        // The client port only names the socket, because demo daemons do not listen on TCP.
        let client_port: Port = (number + 1).to_string().parse().expect("a demo is small");
        let daemon = Command::new(env::current_exe().map_err(FleetError::Start)?)
            .args(["daemon", "--user", "--no-tcp", "--interval", INTERVAL_SECONDS])
            .args(["--port", &port.to_string(), "--client-port", &client_port.to_string()])
            .args(["--advertise", &address(number).to_string(), "--name", &name])
            .args(["--label", &format!("room={}", machine.room()), "--log", "warn"])
            .args(is_collector.then_some("--collector"))
            .arg("--proc-root")
            .arg(&proc_root)
            // Ignore the user's settings.
            .env_clear()
            .env("XDG_CONFIG_HOME", self.folder.config())
            .env("XDG_RUNTIME_DIR", &self.folder.path)
            .env("XDG_STATE_HOME", self.folder.path.join("state"))
            .env(crate::daemon::ENDS_WITH_STDIN, "1")
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(File::create(&log).map_err(failed)?)
            // Only the demo receives Ctrl-C. It then stops its daemons.
            .process_group(0)
            .spawn()
            .map_err(FleetError::Start)?;
        let socket = socket_in(&self.folder.path.join("peermon"), client_port);
        Ok(DemoDaemon { name, socket, machine, proc_root, log, daemon, is_alive: true })
    }

    /// All daemons that were started.
    pub fn members(&self) -> &[DemoDaemon] {
        &self.members
    }

    /// The daemon that clients query: the first one still running.
    pub fn asked(&self) -> Option<&DemoDaemon> {
        self.members.iter().find(|member| member.is_alive)
    }

    /// A running daemon that the user can kill without affecting queries.
    pub fn victim(&self) -> Option<&DemoDaemon> {
        self.members.iter().filter(|member| member.is_alive).nth(1)
    }

    /// The host table, or `None` if no daemon is running.
    pub fn table(&self) -> Option<Result<HostTable, ClientError>> {
        let place = Daemon::At(Place::Socket(self.asked()?.socket.clone()));
        Some(Client::connect(&place, &Environment::default()).and_then(|mut client| client.hosts()))
    }

    /// Advances the simulation and detects daemons that have exited.
    pub fn pass(&mut self, span: Duration) -> Result<(), FleetError> {
        for member in &mut self.members {
            if !member.is_running() {
                continue;
            }
            member.machine.pass(span, &mut self.dice);
            write_files(&member.proc_root, member.machine.moving_files()).map_err(|error| self.folder.failed(error))?;
        }
        Ok(())
    }

    /// Fails if any daemon has exited.
    pub fn expect_all(&mut self) -> Result<(), FleetError> {
        match self.members.iter_mut().find_map(|member| (!member.is_running()).then_some(member)) {
            None => Ok(()),
            Some(member) => {
                let log = fs::read_to_string(&member.log).unwrap_or_default();
                let message =
                    log.lines().find(|line| !line.starts_with("hint:")).unwrap_or("its log is empty").to_owned();
                Err(FleetError::Ended { name: member.name.clone(), message })
            }
        }
    }
}

impl Drop for DemoFleet {
    /// Closes all pipes first, so that the daemons exit in parallel.
    fn drop(&mut self) {
        self.members.iter_mut().for_each(|member| drop(member.daemon.stdin.take()));
        let begin = Instant::now();
        while self.members.iter_mut().any(DemoDaemon::is_running) && begin.elapsed() < END_MAX {
            thread::sleep(END_PAUSE);
        }
        for member in &mut self.members {
            let _ = member.daemon.kill();
            let _ = member.daemon.wait();
        }
    }
}

impl DemoDaemon {
    /// The process id of its daemon.
    pub fn pid(&self) -> u32 {
        self.daemon.id()
    }

    /// Checks whether the process is still running.
    fn is_running(&mut self) -> bool {
        self.is_alive = self.is_alive && matches!(self.daemon.try_wait(), Ok(None));
        self.is_alive
    }
}

/// A directory that is removed when this process exits.
#[derive(Debug)]
struct DemoFolder {
    path: PathBuf,
    cleaner: Child,
}

impl DemoFolder {
    fn make() -> Result<Self, FleetError> {
        let path = env::temp_dir().join(format!("{DIRECTORY_PREFIX}{:08x}", entropy::draw() >> 32));
        // XDG variables must be absolute paths.
        let path = std::path::absolute(&path).unwrap_or(path);
        let failed = |error| FleetError::Folder { folder: path.clone(), error };
        make_folder(&path).map_err(failed)?;
        // Retry once, because exiting daemons may still be writing.
        let cleaner = Command::new("/bin/sh")
            .args(["-c", r#"cat >/dev/null; rm -rf -- "$0" || { sleep 2; rm -rf -- "$0"; }"#])
            .arg(&path)
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .process_group(0)
            .spawn();
        match cleaner {
            Ok(cleaner) => Ok(Self { path, cleaner }),
            Err(error) => {
                let _ = fs::remove_dir(&path);
                Err(FleetError::Start(error))
            }
        }
    }

    fn config(&self) -> PathBuf {
        self.path.join("config")
    }

    fn failed(&self, error: io::Error) -> FleetError {
        FleetError::Folder { folder: self.path.clone(), error }
    }
}

impl Drop for DemoFolder {
    fn drop(&mut self) {
        drop(self.cleaner.stdin.take());
        let _ = self.cleaner.wait();
    }
}

fn make_folder(path: &Path) -> io::Result<()> {
    DirBuilder::new().mode(0o700).create(path)
}

/// Replaces each file atomically, because the daemon may be reading it.
fn write_files(folder: &Path, files: Vec<(String, String)>) -> io::Result<()> {
    for (name, text) in files {
        let (new, file) = (folder.join("new"), folder.join(name));
        if let Some(parent) = file.parent() {
            fs::create_dir_all(parent)?;
        }
        fs::write(&new, text)?;
        fs::rename(&new, file)?;
    }
    Ok(())
}

fn address(number: usize) -> Ipv4Addr {
    let last = u8::try_from(number + 1).expect("a demo is small");
    Ipv4Addr::new(127, 0, 0, last)
}

/// Finds two consecutive ports that are free at the addresses of `count` daemons.
fn free_port(count: usize) -> Result<Port, FleetError> {
    let is_free = |port: u16| (0..count).all(|number| UdpSocket::bind((address(number), port)).is_ok());
    let candidate = || UdpSocket::bind((address(0), 0)).and_then(|socket| socket.local_addr());
    for _ in 0..PORT_TRIES {
        // Let the kernel choose, so that concurrent demos rarely collide.
        let Ok(found) = candidate() else { continue };
        let Ok(port) = found.port().to_string().parse::<Port>() else { continue };
        if is_free(port.get()) && is_free(port.above()) {
            return Ok(port);
        }
    }
    Err(FleetError::NoPorts(count))
}
