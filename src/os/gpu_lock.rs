//! Machine-wide locks on GPUs, through which separate peermon networks on one machine avoid reserving the same GPU.
//!
//! A lock is a listening abstract Unix socket. Any account can take one, and the kernel releases it when its process
//! ends. A *probe* tests a lock by connecting to it, which also reveals its owner. Locks are visible within one network
//! namespace.

use std::io;

use nix::sys::socket::{getsockopt, sockopt};
use socket2::{Domain, SockAddr, Socket, Type};

use crate::model::gpu_id::GpuId;

/// Each probe stays in the listen queue until [`GpuLock::discard_probes`]. Once the queue is full, further probes see
/// the lock, but not its owner.
const LOCK_LISTEN_BACKLOG: i32 = 16;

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
pub(crate) struct GpuLock(Socket);

impl GpuLock {
    /// Returns `None` if the lock is taken.
    pub fn take(id: GpuId, kind: GpuLockKind) -> io::Result<Option<Self>> {
        let socket = new_socket()?;
        match socket.bind(&address(id, kind)?) {
            Err(error) if error.kind() == io::ErrorKind::AddrInUse => Ok(None),
            result => result.and_then(|()| socket.listen(LOCK_LISTEN_BACKLOG)).map(|()| Some(Self(socket))),
        }
    }

    /// Makes room for further probes to learn the owner.
    pub fn discard_probes(&self) {
        (0..=LOCK_LISTEN_BACKLOG).map_while(|_| self.0.accept().ok()).for_each(drop);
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
