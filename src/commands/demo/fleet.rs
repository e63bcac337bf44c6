//! The demo's daemons: one process per loopback address, sharing a temporary directory.
//!
//! Cleanup works even after SIGKILL. Each daemon exits when its stdin pipe closes, and the [`cleanup`]
//! process waits on another pipe.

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

use super::simulated_host::{DRAIN_AGE_SECONDS, DemoMachine};
use super::{cleanup, history, jobs, login};
use crate::cli::demo::{DIRECTORY_PREFIX, MARKER_FILE, STATE_DIR};
use crate::client::{Client, ClientError, DaemonLocation, DaemonSelector, HostTable};
use crate::cluster::session::format_key_file;
use crate::config::Environment;
use crate::config::paths::{host_state_dir, socket_path};
use crate::config::values::{DaemonCount, Port};
use crate::daemon::{encode_demo_death, write_history_file};
use crate::history::History;
use crate::model::{HostView, SeededRng};
use crate::os::fs::atomic_file;
use crate::os::{clock, entropy};

/// A short gossip interval, so that changes appear quickly.
const GOSSIP_INTERVAL_SECONDS: &str = "1";

/// How long daemons and jobs get to exit before they are killed.
pub(super) const EXIT_TIMEOUT: Duration = Duration::from_secs(2);

/// The polling interval while they exit.
pub(super) const EXIT_POLL_INTERVAL: Duration = Duration::from_millis(5);

/// How often the counters advance during the first, short measurement of consumers. Larger steps would distort it.
pub(super) const COUNTER_INTERVAL: Duration = Duration::from_millis(100);

/// The number of port pairs to try.
const MAX_PORT_ATTEMPTS: usize = 64;

/// The maximum number of seed hosts.
const MAX_SEEDS: usize = 3;

/// The host that only collects metrics.
const COLLECTOR_NAME: &str = "login";

/// Why the demo could not start.
#[derive(Debug, thiserror::Error)]
pub enum FleetError {
    /// Its files could not be written.
    #[error("cannot create the demo directory {}: {error}", .dir.display())]
    CreateDir {
        /// The temporary directory.
        dir: PathBuf,
        /// The cause.
        error: io::Error,
    },
    /// No free pair of ports was found.
    #[error("no two consecutive UDP ports are free on 127.0.0.1 to 127.0.0.{0}")]
    NoFreePorts(usize),
    /// The kernel refused to start a process.
    #[error("cannot start a daemon: {0}")]
    Spawn(io::Error),
    /// A daemon exited unexpectedly.
    #[error("the daemon of {name} failed to start: {message}")]
    DaemonExited {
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
    rng: SeededRng,
    // Dropped last, after the daemons have exited.
    dir: DemoDir,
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
    counters_advanced_at: Instant,
}

impl DemoFleet {
    /// Starts `count` daemons. They discover each other within a second or two.
    pub fn start(DaemonCount(count): DaemonCount) -> Result<Self, FleetError> {
        let dir = DemoDir::create()?;
        let port = find_free_port(count)?;
        let mut fleet = Self { members: Vec::with_capacity(count), rng: SeededRng::new(entropy::random_u64()), dir };
        fleet.write_settings(count).map_err(|error| fleet.dir.to_create_dir_error(error))?;
        login::install(&fleet.dir.path).map_err(|error| fleet.dir.to_create_dir_error(error))?;

        let mut machines: Vec<_> = (0..count).map(|index| DemoMachine::generate(index, &mut fleet.rng)).collect();
        let history = history::simulate_month(&mut machines, port, &mut fleet.rng);
        let death = encode_demo_death(history::row_at_crash(&machines, port));
        for (index, machine) in machines.into_iter().enumerate() {
            fleet.write_state(index, &machine, &history).map_err(|error| fleet.dir.to_create_dir_error(error))?;
            let member = fleet.start_daemon(index, machine, port, count, &death)?;
            fleet.members.push(member);
            fleet.advance_counters()?;
        }
        Ok(fleet)
    }

    /// Writes the settings, the seed list and a new cluster key, which keeps other daemons out.
    fn write_settings(&self, count: usize) -> io::Result<()> {
        let settings_dir = self.dir.config_dir().join("peermon");
        create_private_dir(&self.dir.config_dir())?;
        create_private_dir(&settings_dir)?;
        File::create(self.dir.path.join(MARKER_FILE))?;
        create_private_dir(&self.dir.path.join("log"))?;

        atomic_file::create_secret_file(
            &settings_dir.join("gossip.key"),
            &format_key_file(&entropy::random_bytes()),
            None,
        )?;
        fs::write(settings_dir.join("peermon.toml"), "[host]\nshare_users = true\nshare_programs = true\n")?;
        let seeds: String = (0..count.min(MAX_SEEDS)).map(|index| format!("{}\n", loopback_address(index))).collect();
        fs::write(settings_dir.join("machines.txt"), seeds)
    }

    /// Saves the history and any drain where the daemon of host number `index` looks for its own.
    fn write_state(&self, index: usize, machine: &DemoMachine, history: &History) -> io::Result<()> {
        let state = self.dir.path.join(STATE_DIR);
        let dir = host_state_dir(&state).unwrap_or_else(|| self.dir.path.join("peermon"));
        DirBuilder::new().recursive(true).mode(0o700).create(&dir)?;

        if let Some(reason) = machine.drain_reason(0) {
            let since = clock::wall_seconds().saturating_sub(DRAIN_AGE_SECONDS.into());
            let drain = serde_json::json!({ "by": jobs::USERS[0], "reason": reason, "since": since });
            fs::write(dir.join(format!("{}.drained", client_port(index))), drain.to_string())?;
        }
        write_history_file(&dir.join(format!("{}.history", client_port(index))), history)
    }

    fn start_daemon(
        &self,
        index: usize,
        machine: DemoMachine,
        port: Port,
        count: usize,
        death: &str,
    ) -> Result<DemoDaemon, FleetError> {
        let name = host_name(index, count);
        let is_collector = name == COLLECTOR_NAME;
        let proc_root = self.dir.path.join(&name);

        let to_create_dir_error = |error| self.dir.to_create_dir_error(error);
        create_private_dir(&proc_root).map_err(to_create_dir_error)?;
        write_files(&proc_root, machine.static_proc_files()).map_err(to_create_dir_error)?;
        write_files(&proc_root, machine.dynamic_proc_files()).map_err(to_create_dir_error)?;

        let log = self.dir.path.join("log").join(&name);
        let daemon = Command::new(env::current_exe().map_err(FleetError::Spawn)?)
            .args(["daemon", "--user", "--no-tcp", "--interval", GOSSIP_INTERVAL_SECONDS])
            .args(["--port", &port.to_string(), "--client-port", &client_port(index).to_string()])
            .args(["--advertise", &loopback_address(index).to_string(), "--name", &name])
            .args(["--label", &format!("room={}", machine.room()), "--log", "warn"])
            .args(machine.seat_label().into_iter().flat_map(|seat| ["--label".to_owned(), format!("seat={seat}")]))
            .args(is_collector.then_some("--collector"))
            .arg("--proc-root")
            .arg(&proc_root)
            // Ignore the user's settings.
            .env_clear()
            .env("XDG_CONFIG_HOME", self.dir.config_dir())
            .env("XDG_RUNTIME_DIR", &self.dir.path)
            .env("XDG_STATE_HOME", self.dir.path.join(STATE_DIR))
            .env(crate::daemon::EXIT_ON_STDIN_EOF_VAR, "1")
            .env(crate::daemon::DEMO_USERS_VAR, jobs::USERS.join(","))
            .env(crate::daemon::DEMO_DEATH_VAR, death)
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(File::create(&log).map_err(to_create_dir_error)?)
            // Only the demo receives Ctrl-C. It then stops its daemons.
            .process_group(0)
            .spawn()
            .map_err(FleetError::Spawn)?;

        let socket = daemon_socket(&self.dir.path, index);
        Ok(DemoDaemon {
            name,
            socket,
            machine,
            proc_root,
            log,
            daemon,
            is_alive: true,
            counters_advanced_at: Instant::now(),
        })
    }

    /// All daemons that were started.
    pub fn members(&self) -> &[DemoDaemon] {
        &self.members
    }

    /// The daemon that clients query: the first one still running.
    pub fn first_running_daemon(&self) -> Option<&DemoDaemon> {
        self.members.iter().find(|member| member.is_alive)
    }

    /// A running daemon that the user can kill without affecting queries.
    pub fn second_running_daemon(&self) -> Option<&DemoDaemon> {
        self.members.iter().filter(|member| member.is_alive).nth(1)
    }

    /// The host table, or `None` if no daemon is running.
    pub fn fetch_host_table(&self) -> Option<Result<HostTable, ClientError>> {
        Some(self.first_running_daemon()?.connect().and_then(|mut client| client.hosts()))
    }

    /// Brings the CPU times and the other counters up to date.
    pub fn advance_counters(&mut self) -> Result<(), FleetError> {
        for member in &mut self.members {
            if member.counters_advanced_at.elapsed() >= COUNTER_INTERVAL {
                member.advance_counters();
                write_files(&member.proc_root, member.machine.counter_files())
                    .map_err(|error| self.dir.to_create_dir_error(error))?;
            }
        }
        Ok(())
    }

    /// Advances the simulation and detects daemons that have exited.
    pub fn advance_simulation(&mut self, hosts: &[HostView], elapsed: Duration) -> Result<(), FleetError> {
        for member in &mut self.members {
            if !member.is_running() {
                continue;
            }
            if let Some(host) = hosts.iter().find(|host| host.name.as_str() == member.name) {
                member.machine.observe_jobs(host, elapsed);
            }
            member.advance_counters();
            member.machine.advance(elapsed, &mut self.rng);
            write_files(&member.proc_root, member.machine.dynamic_proc_files())
                .map_err(|error| self.dir.to_create_dir_error(error))?;
        }
        Ok(())
    }

    /// Keeps the simulated jobs running and waiting.
    pub fn renew_job_reservations(&self) {
        // The user may have killed a daemon, and one that is still starting gets the next renewal.
        let mut host_ids = Vec::new();
        for (index, member) in self.members.iter().enumerate() {
            let hold_job_reservations =
                |mut client: Client| jobs::hold_running_jobs(&mut client, index, self.members.len());
            host_ids.push(member.connect().and_then(hold_job_reservations).ok());
        }
        if let Some(member) = self.first_running_daemon() {
            let _ = member.connect().map(|mut client| jobs::queue_waiting_jobs(&mut client, &host_ids));
        }
    }

    /// Fails if any daemon has exited.
    pub fn check_all_running(&mut self) -> Result<(), FleetError> {
        for member in &mut self.members {
            if !member.is_running() {
                let log = fs::read_to_string(&member.log).unwrap_or_default();
                let message =
                    log.lines().find(|line| !line.starts_with("hint:")).unwrap_or("its log is empty").to_owned();
                return Err(FleetError::DaemonExited { name: member.name.clone(), message });
            }
        }
        Ok(())
    }
}

impl Drop for DemoFleet {
    /// Closes all pipes first, so that the daemons exit in parallel.
    fn drop(&mut self) {
        for member in &mut self.members {
            member.daemon.stdin = None;
        }

        let started = Instant::now();
        while self.members.iter_mut().any(DemoDaemon::is_running) && started.elapsed() < EXIT_TIMEOUT {
            thread::sleep(EXIT_POLL_INTERVAL);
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

    /// The daemon divides the counters by real time, so they must follow it.
    fn advance_counters(&mut self) {
        let elapsed = self.counters_advanced_at.elapsed();
        self.counters_advanced_at += elapsed;
        self.machine.advance_counters(elapsed);
    }

    fn connect(&self) -> Result<Client, ClientError> {
        Client::connect(&DaemonSelector::At(DaemonLocation::Socket(self.socket.clone())), &Environment::default())
    }

    /// Checks whether the process is still running.
    fn is_running(&mut self) -> bool {
        self.is_alive = self.is_alive && matches!(self.daemon.try_wait(), Ok(None));
        self.is_alive
    }
}

/// A directory that is removed when this process exits.
#[derive(Debug)]
struct DemoDir {
    path: PathBuf,
    cleanup_process: Child,
}

impl DemoDir {
    fn create() -> Result<Self, FleetError> {
        // Clients resolve links in this path, and the cleanup compares it with theirs.
        let parent = env::temp_dir().canonicalize().unwrap_or_else(|_| env::temp_dir());
        let path = parent.join(format!("{DIRECTORY_PREFIX}{:08x}", entropy::random_u64() >> 32));
        let to_create_dir_error = |error| FleetError::CreateDir { dir: path.clone(), error };
        create_private_dir(&path).map_err(to_create_dir_error)?;

        match cleanup::spawn(&path) {
            Ok(cleanup_process) => Ok(Self { path, cleanup_process }),
            Err(error) => {
                let _ = fs::remove_dir(&path);
                Err(FleetError::Spawn(error))
            }
        }
    }

    fn config_dir(&self) -> PathBuf {
        self.path.join("config")
    }

    fn to_create_dir_error(&self, error: io::Error) -> FleetError {
        FleetError::CreateDir { dir: self.path.clone(), error }
    }
}

impl Drop for DemoDir {
    fn drop(&mut self) {
        drop(self.cleanup_process.stdin.take());
        let _ = self.cleanup_process.wait();
    }
}

fn create_private_dir(path: &Path) -> io::Result<()> {
    DirBuilder::new().mode(0o700).create(path)
}

/// Replaces each file atomically, because the daemon may be reading it.
fn write_files(dir: &Path, files: Vec<(String, String)>) -> io::Result<()> {
    for (name, text) in files {
        let temp_file = dir.join("new");
        let file = dir.join(name);
        if let Some(parent) = file.parent() {
            fs::create_dir_all(parent)?;
        }
        fs::write(&temp_file, text)?;
        fs::rename(&temp_file, file)?;
    }
    Ok(())
}

/// The first of several hosts is a collector. A single host must be eligible.
pub(super) fn host_name(index: usize, host_count: usize) -> String {
    if index == 0 && host_count > 1 { COLLECTOR_NAME.to_owned() } else { format!("node{}", index.max(1)) }
}

/// The client port only names a daemon's files, because demo daemons do not listen on TCP.
fn client_port(index: usize) -> Port {
    (index + 1).to_string().parse().expect("a demo is small")
}

pub(super) fn daemon_socket(dir: &Path, index: usize) -> PathBuf {
    socket_path(&dir.join("peermon"), client_port(index))
}

pub(super) fn loopback_address(index: usize) -> Ipv4Addr {
    let last_octet = u8::try_from(index + 1).expect("a demo is small");
    Ipv4Addr::new(127, 0, 0, last_octet)
}

/// Finds two consecutive ports that are free at the addresses of `count` daemons.
fn find_free_port(count: usize) -> Result<Port, FleetError> {
    let is_port_free = |port: u16| (0..count).all(|index| UdpSocket::bind((loopback_address(index), port)).is_ok());
    let bind_ephemeral_port = || UdpSocket::bind((loopback_address(0), 0)).and_then(|socket| socket.local_addr());

    for _ in 0..MAX_PORT_ATTEMPTS {
        // Let the kernel choose, so that concurrent demos rarely collide.
        let Ok(local_address) = bind_ephemeral_port() else { continue };
        let Ok(port) = local_address.port().to_string().parse::<Port>() else { continue };
        if is_port_free(port.get()) && is_port_free(port.next_port()) {
            return Ok(port);
        }
    }
    Err(FleetError::NoFreePorts(count))
}
