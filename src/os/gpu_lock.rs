//! Machine-wide locks on GPUs, through which separate peermon networks on one machine avoid reserving the same GPU.
//!
//! A lock is a listening abstract Unix socket. Any account can take one, and the kernel releases it when its process
//! ends. A *probe* tests a lock by connecting to it, which also reveals its owner. Locks are visible within one network
//! namespace.
//!
//! The jobs that share a GPU hold the same socket, so it stays locked until the last has ended. Each of them passes the
//! socket to any process that connects.

use std::io::{self, PipeReader, PipeWriter, Read, Write};
use std::os::fd::AsFd;
use std::thread::JoinHandle;
use std::time::Duration;

use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::socket::{getsockopt, sockopt};
use socket2::{Domain, SockAddr, Socket, Type};

use super::net::handover::{receive_descriptor, send_descriptor};
use super::threads;
use crate::model::NodeId;
use crate::model::gpu_id::GpuId;

/// Each probe stays in the listen queue until [`GpuLock::discard_probes`]. Once the queue is full, further probes see
/// the lock, but not its owner.
const LOCK_LISTEN_BACKLOG: i32 = 16;

/// A job that has a GPU whole closes a connection within a second.
const JOIN_TIMEOUT: Duration = Duration::from_secs(2);

/// A connection also closes if a job that shares the GPU ends at that moment, so joining is tried this often.
const JOIN_ATTEMPTS: usize = 3;

/// The three locks of each GPU, by who takes them. Their socket names must stay the same in all versions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum GpuLockKind {
    /// A daemon, from the grant to the end of the reservation. This covers the time that the login takes.
    Grant,
    /// The process that keeps a running job's reservation. This lock outlasts a restart of the daemon.
    Job,
    /// A daemon whose requests wait for a GPU that another network has. No other network grants that GPU next.
    Next,
}

/// The result of a probe.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum GpuLockState {
    Free,
    /// Held by this user, if known.
    Taken(Option<u32>),
}

/// A lock, which is released on drop.
#[derive(Debug)]
pub(crate) struct GpuLock {
    socket: Socket,
    /// For a shared lock, the thread that passes it on, and the pipe whose closing ends that thread.
    sharing: Option<(JoinHandle<()>, PipeWriter)>,
}

impl GpuLock {
    /// Returns `None` if the lock is taken.
    pub fn take(id: GpuId, kind: GpuLockKind) -> io::Result<Option<Self>> {
        let socket = new_socket()?;
        match socket.bind(&address(id, kind)?) {
            Err(error) if error.kind() == io::ErrorKind::AddrInUse => return Ok(None),
            result => result?,
        }
        socket.listen(LOCK_LISTEN_BACKLOG)?;
        Ok(Some(Self { socket, sharing: None }))
    }

    /// Takes the `Job` lock together with the other shares that the daemon `network` has granted. Returns `None` if any
    /// other job has it.
    pub fn share(id: GpuId, network: NodeId) -> io::Result<Option<Self>> {
        for _ in 0..JOIN_ATTEMPTS {
            let lock = match Self::take(id, GpuLockKind::Job)? {
                Some(lock) => Some(lock),
                None => Self::join(id, network)?,
            };

            if let Some(mut lock) = lock {
                let (stop_reader, stop_writer) = io::pipe()?;
                let socket = lock.socket.try_clone()?;
                let thread = threads::spawn_named("gpu-lock", move || pass_on(&socket, network, &stop_reader))?;
                lock.sharing = Some((thread, stop_writer));
                return Ok(Some(lock));
            }
        }
        Ok(None)
    }

    /// Fetches the lock from a job that has it. Returns `None` if that job is not a share of this network.
    fn join(id: GpuId, network: NodeId) -> io::Result<Option<Self>> {
        let mut connection = Socket::new(Domain::UNIX, Type::STREAM, None)?;
        connection.set_write_timeout(Some(JOIN_TIMEOUT))?;
        connection.set_read_timeout(Some(JOIN_TIMEOUT))?;

        let mut owner = *network.as_bytes();
        let received = (connection.connect(&address(id, GpuLockKind::Job)?))
            .and_then(|()| connection.read_exact(&mut owner))
            .and_then(|()| receive_descriptor(connection.as_fd()));
        match received {
            Ok(socket) if owner == *network.as_bytes() => {
                // Listening again makes probes name this job's user, because the first job may end sooner.
                let socket = Socket::from(socket);
                socket.listen(LOCK_LISTEN_BACKLOG)?;
                Ok(Some(Self { socket, sharing: None }))
            }
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => Err(io::ErrorKind::TimedOut.into()),
            Ok(_) | Err(_) => Ok(None),
        }
    }

    /// Makes room for further probes to learn the owner. The thread of a shared lock does so by itself.
    pub fn discard_probes(&self) {
        if self.sharing.is_none() {
            (0..=LOCK_LISTEN_BACKLOG).map_while(|_| self.socket.accept().ok()).for_each(drop);
        }
    }
}

impl Drop for GpuLock {
    /// Waits for the thread to close its copy of the socket, so that the lock is free on return.
    fn drop(&mut self) {
        if let Some((thread, stop_writer)) = self.sharing.take() {
            drop(stop_writer);
            let _ = thread.join();
        }
    }
}

/// Sends `network` and the lock to each process that connects, until `stop` closes.
fn pass_on(lock: &Socket, network: NodeId, stop: &PipeReader) {
    loop {
        let mut events = [lock.as_fd(), stop.as_fd()].map(|fd| PollFd::new(fd, PollFlags::POLLIN));
        // After an interruption, the loop waits again.
        let _ = poll(&mut events, PollTimeout::NONE);
        if events[1].any() == Some(true) {
            return;
        }

        // Another job may have accepted the connection first, and a probe hangs up at once.
        if let Ok((mut connection, _)) = lock.accept() {
            let _ = connection
                .write_all(network.as_bytes())
                .and_then(|()| send_descriptor(connection.as_fd(), lock.as_fd()));
        }
    }
}

/// Tests locks. A socket stays usable until it connects, so probes of free locks share one.
#[derive(Debug, Default)]
pub(crate) struct GpuLockProber {
    unconnected_socket: Option<Socket>,
}

impl GpuLockProber {
    /// Tests a lock without blocking and without taking it.
    pub fn probe(&mut self, id: GpuId, kind: GpuLockKind) -> io::Result<GpuLockState> {
        let socket = self.unconnected_socket.take().map_or_else(new_socket, Ok)?;
        match socket.connect(&address(id, kind)?) {
            Ok(()) => {
                Ok(GpuLockState::Taken(getsockopt(&socket, sockopt::PeerCredentials).ok().map(|peer| peer.uid())))
            }
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => Ok(GpuLockState::Taken(None)),
            Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => {
                self.unconnected_socket = Some(socket);
                Ok(GpuLockState::Free)
            }
            Err(error) => Err(error),
        }
    }
}

fn new_socket() -> io::Result<Socket> {
    Socket::new(Domain::UNIX, Type::STREAM.nonblocking(), None)
}

fn address(id: GpuId, kind: GpuLockKind) -> io::Result<SockAddr> {
    let suffix = match kind {
        GpuLockKind::Grant => "grant",
        GpuLockKind::Job => "job",
        GpuLockKind::Next => "next",
    };
    SockAddr::unix(format!("\0peermon/gpu/{:016x}/{suffix}", id.hash))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::os::entropy;
    use crate::os::process::privileges::current_uid;
    use crate::support::wait::{ensure, eventually};

    #[test]
    fn shared_lock_lasts_until_its_last_job_ends() {
        let id = GpuId { slot: 0, hash: entropy::random_u64() };
        let [network, other_network] = [1, 2].map(NodeId::from_u64);
        let first = GpuLock::share(id, network).unwrap().unwrap();
        let second = GpuLock::share(id, network).unwrap().unwrap();
        drop(first);

        assert!(GpuLock::take(id, GpuLockKind::Job).unwrap().is_none());
        assert!(GpuLock::share(id, other_network).unwrap().is_none());
        drop([second, GpuLock::share(id, network).unwrap().unwrap()]);
        // A process that another test forks keeps the lock until it executes its program.
        eventually(|| ensure(GpuLock::take(id, GpuLockKind::Job).unwrap().is_some(), "the lock remains"));
    }

    #[test]
    fn gpu_lock_is_exclusive_and_reports_owner_uid() {
        let id = GpuId { slot: 0, hash: entropy::random_u64() };
        let mut prober = GpuLockProber::default();
        let mut probe = |kind| prober.probe(id, kind).unwrap();
        assert_eq!([probe(GpuLockKind::Job), probe(GpuLockKind::Job)], [GpuLockState::Free; 2]);
        let lock = GpuLock::take(id, GpuLockKind::Job).unwrap().unwrap();
        assert!(GpuLock::take(id, GpuLockKind::Job).unwrap().is_none());
        assert_eq!(
            (probe(GpuLockKind::Job), probe(GpuLockKind::Grant)),
            (GpuLockState::Taken(Some(current_uid())), GpuLockState::Free)
        );
        assert_eq!((0..100).map(|_| probe(GpuLockKind::Job)).collect::<Vec<_>>()[99], GpuLockState::Taken(None));
        lock.discard_probes();
        assert_eq!(probe(GpuLockKind::Job), GpuLockState::Taken(Some(current_uid())));
    }
}
