//! The part of the first host's supervisor that answers the job's [`agent`]s.
//!
//! Its socket is in a directory that only the job's owner can enter, so no other user can start a process in the job.

use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::fs::{self, DirBuilder, File};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{DirBuilderExt, symlink};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::PathBuf;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;
use std::{env, io, mem, thread};

use rustix::fs::{FlockOperation, flock};

use super::agent::{self, AgentReply, AgentRequest};
use super::variables::{self, LauncherFiles};
use super::{HelperCommand, HelperStatus, MpiHost, MpiLayout};
use crate::cli::exit::Exit;
use crate::cli::render::fold::fold_with_domains;
use crate::jobs::own_variables;
use crate::jobs::{frames, sweep};
use crate::launch::gpu_env::is_gpu_selector;
use crate::launch::ssh::command::EXIT_SSH_FAILED;
use crate::model::HostName;
use crate::os::process::executable;
use crate::os::process::identity::ProcessIdentity;
use crate::os::{entropy, threads};

const OPEN_MPI_HOST_FILE: &str = "open-mpi-hosts";
const MPICH_HOST_FILE: &str = "mpich-hosts";

/// Intel MPI is refused. It calls MPICH's agent, but ignores the slots, and gives every rank the first host's GPUs.
const INTEL_MPI_DAEMON: &str = "hydra_bstrap_proxy";

/// The time in which `mpirun` must exit once one of its daemons has failed. MPICH's does not if the daemon never reached it.
const LAUNCHER_EXIT_TIMEOUT: Duration = Duration::from_secs(10);

pub(crate) enum MpiEvent {
    /// MPI has called its agent, which waits at this socket.
    Request(UnixStream, Box<AgentRequest>),
    /// The command of an agent has ended on another host.
    Status(HelperStatus),
    /// `mpirun` keeps waiting for a daemon that has failed on this host.
    LauncherStuck(HostName),
}

pub(crate) struct MpiServer {
    layout: MpiLayout,
    directory: PrivateDirectory,
    /// The environment with which the job's command has started, without the launcher's variables.
    initial_environment: BTreeMap<OsString, OsString>,
    /// The agents whose commands are running, by the command's id.
    waiting_agents: BTreeMap<u64, WaitingAgent>,
    deliver: Arc<dyn Fn(MpiEvent) + Send + Sync>,
}

struct WaitingAgent {
    socket: UnixStream,
    host: HostName,
    launcher: Option<ProcessIdentity>,
}

impl MpiServer {
    /// Creates the host files, the agent and its socket. Other threads call `deliver` with the events to handle.
    pub fn start(layout: MpiLayout, deliver: impl Fn(MpiEvent) + Send + Sync + 'static) -> io::Result<Self> {
        let directory = PrivateDirectory::create()?;
        let path = &directory.path;
        fs::write(path.join(OPEN_MPI_HOST_FILE), host_file(&layout, " slots="))?;
        fs::write(path.join(MPICH_HOST_FILE), host_file(&layout, ":"))?;
        symlink(executable::installed_path()?, path.join(agent::LINK_NAME))?;

        let listener = UnixListener::bind(path.join(agent::SOCKET_NAME))?;
        let deliver = Arc::new(deliver);
        let deliver_request = Arc::clone(&deliver);
        threads::spawn(move || {
            for socket in listener.incoming().flatten() {
                if let Ok(request) = frames::read(&socket) {
                    deliver_request(MpiEvent::Request(socket, request));
                }
            }
        });
        Ok(Self { layout, directory, initial_environment: BTreeMap::new(), waiting_agents: BTreeMap::new(), deliver })
    }

    /// Adds the launcher's variables to the job's command, whose environment must be complete otherwise.
    pub fn configure(&mut self, command: &mut Command) {
        self.initial_environment = env::vars_os().collect();
        for (name, value) in command.get_envs() {
            match value {
                Some(value) => self.initial_environment.insert(name.to_owned(), value.to_owned()),
                None => self.initial_environment.remove(name),
            };
        }

        let path = &self.directory.path;
        let launcher_variables = variables::for_launcher(
            &self.layout,
            &LauncherFiles {
                agent: &path.join(agent::LINK_NAME),
                open_mpi_hosts: &path.join(OPEN_MPI_HOST_FILE),
                mpich_hosts: &path.join(MPICH_HOST_FILE),
            },
        );
        command.envs(own_variables::with_copies(launcher_variables));
    }

    /// Returns the command to send to another host, if any. An error must end the job, because MPICH would wait forever.
    pub fn handle_event(&mut self, event: MpiEvent) -> Result<Option<HelperCommand>, String> {
        match event {
            MpiEvent::Request(socket, request) => self.handle_request(socket, *request),
            MpiEvent::Status(status) => self.handle_status(status).map(|()| None),
            MpiEvent::LauncherStuck(host) => {
                Err(format!("MPI has failed on {host}; the job's hosts must reach each other on all TCP ports"))
            }
        }
    }

    /// Lets the waiting agents exit while the job is stopped. MPICH waits for them, but a helper that is stopped
    /// may never report its command's status.
    pub fn release_agents(&mut self, status: i32) {
        for agent in mem::take(&mut self.waiting_agents).values() {
            reply(&agent.socket, &AgentReply::Exited(status));
        }
    }

    fn handle_request(&mut self, socket: UnixStream, request: AgentRequest) -> Result<Option<HelperCommand>, String> {
        let (host_index, line) = match self.check_request(&request) {
            Ok(target) => target,
            Err(reason) => {
                reply(&socket, &AgentReply::Exited(EXIT_SSH_FAILED));
                return Err(reason);
            }
        };
        if host_index == 0 {
            reply(&socket, &AgentReply::Run(line));
            return Ok(None);
        }

        let id = entropy::random_u64();
        let host = self.layout.hosts[host_index].name.clone();
        let launcher = ProcessIdentity::from_pid(request.launcher_pid);
        self.waiting_agents.insert(id, WaitingAgent { socket, host, launcher });

        let changed_variables = self.changed_variables(request.environment.into_iter().collect());
        Ok(Some(HelperCommand { id, host_index, line, changed_variables, process: request.process }))
    }

    /// Returns the index of the requested host, and the command to run there.
    fn check_request(&self, AgentRequest { host, line, .. }: &AgentRequest) -> Result<(usize, OsString), String> {
        if line.to_string_lossy().contains(INTEL_MPI_DAEMON) {
            return Err("Intel MPI does not work with --mpi; give it a host file from 'peermon mpigen'".to_owned());
        }

        let (target, host) = if host.starts_with('-') {
            (self.split_at_host(line), "another host")
        } else {
            (self.find_host(host).map(|index| (index, line.clone())), host.as_str())
        };
        target.ok_or_else(|| {
            let names = fold_with_domains(self.layout.hosts.iter().map(|host| host.name.as_str()));
            format!("MPI tried to use {host}, but the job has only {names}; give mpirun no hosts")
        })
    }

    /// Skips ssh's options, which have no use here. Returns the first of the job's hosts in `line`, and what follows it.
    fn split_at_host(&self, line: &OsStr) -> Option<(usize, OsString)> {
        let mut words = line.as_bytes().split(|byte| *byte == b' ').map(OsStr::from_bytes);
        let index = words.find_map(|word| self.find_host(word.to_str()?))?;
        Some((index, words.collect::<Vec<_>>().join(" ".as_ref())))
    }

    fn handle_status(&mut self, HelperStatus { id, code }: HelperStatus) -> Result<(), String> {
        let Some(WaitingAgent { socket, host, launcher }) = self.waiting_agents.remove(&id) else { return Ok(()) };
        reply(&socket, &AgentReply::Exited(code));
        if code == Exit::SshNotFound as i32 || code == Exit::SshNotExecutable as i32 {
            return Err(format!("MPI cannot start on {host}; install the same MPI there, or use --exclude {host}"));
        }

        // Daemons also fail after a rank has. `mpirun` then exits, and the job's script may go on.
        if code != 0
            && let Some(launcher) = launcher
        {
            let deliver = Arc::clone(&self.deliver);
            threads::spawn(move || {
                thread::sleep(LAUNCHER_EXIT_TIMEOUT);
                if launcher.is_running() {
                    deliver(MpiEvent::LauncherStuck(host));
                }
            });
        }
        Ok(())
    }

    /// Finds a host by its address, its name or, because Open MPI removes domains, its short name.
    fn find_host(&self, text: &str) -> Option<usize> {
        let is_exact =
            |host: &MpiHost| text.parse() == Ok(host.address) || host.name.as_str().eq_ignore_ascii_case(text);
        let hosts = &self.layout.hosts;
        let exact = hosts.iter().position(is_exact);
        exact.or_else(|| hosts.iter().position(|host| host.name.short().eq_ignore_ascii_case(text)))
    }

    /// What the job has changed, as with `export` or `module load`. A choice of GPUs applies only to this host.
    fn changed_variables(&self, current: BTreeMap<OsString, OsString>) -> Vec<(OsString, Option<OsString>)> {
        let removed = self.initial_environment.keys().filter(|name| !current.contains_key(*name));
        let mut changes: Vec<_> = removed.map(|name| (name.clone(), None)).collect();

        let set = current.into_iter().filter(|(name, value)| self.initial_environment.get(name) != Some(value));
        changes.extend(set.map(|(name, value)| (name, Some(value))));
        changes.retain(|(name, _)| !is_gpu_selector(name));
        changes
    }
}

/// A failure means that the agent was killed, and is harmless.
fn reply(socket: &UnixStream, reply: &AgentReply) {
    let _ = frames::write(socket, reply);
}

/// Lists addresses, so that MPI needs no name service. `separator` precedes the number of slots.
fn host_file(MpiLayout { slots, hosts, .. }: &MpiLayout, separator: &str) -> String {
    if hosts.len() == 1 {
        return format!("localhost{separator}{slots}\n");
    }
    hosts.iter().map(|host| format!("{}{separator}{slots}\n", host.address)).collect()
}

/// A directory that is removed on drop.
struct PrivateDirectory {
    path: PathBuf,
    /// Keeps systemd-tmpfiles from cleaning the directory during a long job.
    _lock: File,
}

impl PrivateDirectory {
    fn create() -> io::Result<Self> {
        let path = sweep::local_directory()?.join(format!("mpi-{:016x}", entropy::random_u64()));
        DirBuilder::new().mode(0o700).create(&path)?;

        let lock = File::open(&path)?;
        // A job that is shorter than the cleaner's limit works without the lock.
        let _ = flock(&lock, FlockOperation::NonBlockingLockShared);
        Ok(Self { path, _lock: lock })
    }
}

impl Drop for PrivateDirectory {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.path);
    }
}
