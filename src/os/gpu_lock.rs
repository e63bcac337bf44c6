//! Machine-wide marks on GPUs, through which separate networks avoid booking the same one.
//!
//! A mark is a listening abstract Unix socket. Any account can take or test one, the kernel releases it when its process
//! ends, and a connection reveals its owner. Marks are visible within one network namespace.

use std::io;

use nix::sys::socket::{getsockopt, sockopt};
use socket2::{Domain, SockAddr, Socket, Type};

use crate::model::gpu_id::GpuId;

/// Probes that can wait for [`GpuMark::discard_probes`]. Further ones see the mark, but not its owner.
const PROBE_BACKLOG: i32 = 16;

/// Which process holds a mark. The names are shared with other versions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MarkKind {
    /// A daemon, from the grant to the end of the reservation. This covers the time that the login takes.
    Grant,
    /// A job's holder. This outlasts a restart of the daemon.
    Job,
    /// A daemon whose requests wait for a GPU that another network has. No other network grants that GPU next.
    Next,
}

/// The result of a probe.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MarkState {
    Free,
    /// Held by this user, if known.
    Taken(Option<u32>),
}

/// A mark, which is released on drop.
#[derive(Debug)]
pub(crate) struct GpuMark(Socket);

impl GpuMark {
    /// Returns `None` if the mark is taken.
    pub fn take(id: GpuId, kind: MarkKind) -> io::Result<Option<Self>> {
        let socket = new_socket()?;
        match socket.bind(&address(id, kind)?) {
            Err(error) if error.kind() == io::ErrorKind::AddrInUse => Ok(None),
            result => result.and_then(|()| socket.listen(PROBE_BACKLOG)).map(|()| Some(Self(socket))),
        }
    }

    /// Tests a mark without blocking and without taking it.
    pub fn probe(id: GpuId, kind: MarkKind) -> io::Result<MarkState> {
        let socket = new_socket()?;
        match socket.connect(&address(id, kind)?) {
            Ok(()) => Ok(MarkState::Taken(getsockopt(&socket, sockopt::PeerCredentials).ok().map(|peer| peer.uid()))),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => Ok(MarkState::Taken(None)),
            Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => Ok(MarkState::Free),
            Err(error) => Err(error),
        }
    }

    /// Makes room for further probes to learn the owner.
    pub fn discard_probes(&self) {
        (0..=PROBE_BACKLOG).map_while(|_| self.0.accept().ok()).for_each(drop);
    }
}

fn new_socket() -> io::Result<Socket> {
    Socket::new(Domain::UNIX, Type::STREAM.nonblocking(), None)
}

fn address(id: GpuId, kind: MarkKind) -> io::Result<SockAddr> {
    let suffix = match kind {
        MarkKind::Grant => "grant",
        MarkKind::Job => "job",
        MarkKind::Next => "next",
    };
    SockAddr::unix(format!("\0peermon/gpu/{:016x}/{suffix}", id.hash))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::os::entropy;
    use crate::os::process::privileges::current_uid;

    #[test]
    fn mark_is_exclusive_and_names_its_owner() {
        let id = GpuId { slot: 0, hash: entropy::random_u64() };
        let probe = |kind| GpuMark::probe(id, kind).unwrap();
        let mark = GpuMark::take(id, MarkKind::Job).unwrap().unwrap();
        assert!(GpuMark::take(id, MarkKind::Job).unwrap().is_none());
        assert_eq!(
            (probe(MarkKind::Job), probe(MarkKind::Grant)),
            (MarkState::Taken(Some(current_uid())), MarkState::Free)
        );
        assert_eq!((0..100).map(|_| probe(MarkKind::Job)).collect::<Vec<_>>()[99], MarkState::Taken(None));
        mark.discard_probes();
        assert_eq!(probe(MarkKind::Job), MarkState::Taken(Some(current_uid())));
    }
}
