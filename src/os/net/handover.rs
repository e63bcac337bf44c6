//! Passes a TCP connection from the process that opened it to ssh, so that the connection that probed sshd also serves
//! the login.
//!
//! The opener executes ssh, which closes all unknown descriptors, so a *helper* process holds the connection meanwhile:
//!
//! 1. The opener sends the connection to the helper (`SocketPassingHelper`).
//! 2. The helper waits for a *taker* (`relay_connection_descriptor`).
//! 3. ssh starts the taker as its `ProxyCommand`, which fetches the connection and passes it to ssh
//!    (`forward_connection_from_helper`).
//!
//! The helper listens on an abstract Unix socket with a random name and serves only its own user. Descriptors are
//! passed with SCM_RIGHTS (unix(7)).

use std::io::{self, IoSlice, IoSliceMut};
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixListener, UnixStream};
use std::time::{Duration, Instant};

use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::socket::{ControlMessage, MsgFlags, UnixAddr, getsockopt, sendmsg, sockopt};
use nix::unistd::Pid;
use procfs::process::Process;
use rustix::net::{RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, recvmsg};

use crate::os::entropy;
use crate::os::process::privileges;

/// How long the helper waits for the taker: half of sshd's default `LoginGraceTime`. A later taker connects to sshd by
/// itself.
const SOCKET_PASSING_TIMEOUT: Duration = Duration::from_secs(60);

const SOCKET_NAME_PREFIX: &str = "peermon-connection-";

/// The connection to a helper that is about to start.
#[derive(Debug)]
pub struct SocketPassingHelper {
    /// The socket name to give to the taker.
    pub name: String,
    stream: UnixStream,
}

impl SocketPassingHelper {
    /// Also returns the listener, which becomes the helper's standard output for [`relay_connection_descriptor`].
    pub fn new() -> io::Result<(Self, OwnedFd)> {
        let name = format!("{:016x}{:016x}", entropy::random_u64(), entropy::random_u64());
        let listener = UnixListener::bind_addr(&socket_address(&name)?)?;
        // Connect first, before any other process knows the name.
        let stream = UnixStream::connect_addr(&socket_address(&name)?)?;
        Ok((Self { name, stream }, listener.into()))
    }

    /// Passes `connection` to the helper. Otherwise the helper exits when this value is dropped.
    pub fn send_connection(&self, connection: BorrowedFd<'_>) -> io::Result<()> {
        send_descriptor(self.stream.as_fd(), connection)
    }
}

/// Receives a connection on `listener` and holds it until it is taken. Returns the helper's own descriptor of it, and
/// the taker's parent, which is ssh.
pub fn relay_connection_descriptor(listener: OwnedFd) -> io::Result<(OwnedFd, Option<Pid>)> {
    let listener = UnixListener::from(listener);
    listener.set_nonblocking(true)?;
    let descriptor = receive_descriptor(accept(&listener)?.as_fd())?;

    let taker = accept(&listener)?;
    let ssh = parent_of_peer(&taker);
    send_descriptor(taker.as_fd(), descriptor.as_fd())?;
    Ok((descriptor, ssh))
}

fn parent_of_peer(stream: &UnixStream) -> Option<Pid> {
    let peer = Process::new(getsockopt(stream, sockopt::PeerCredentials).ok()?.pid()).ok()?;
    Some(Pid::from_raw(peer.stat().ok()?.ppid))
}

/// Fetches the connection from the named helper and passes it on through the socket `destination`.
pub fn forward_connection_from_helper(name: &str, destination: BorrowedFd<'_>) -> io::Result<()> {
    let helper = UnixStream::connect_addr(&socket_address(name)?)?;
    if !is_peer_current_user(&helper)? {
        return Err(io::Error::new(io::ErrorKind::PermissionDenied, "the socket belongs to another user"));
    }
    send_descriptor(destination, receive_descriptor(helper.as_fd())?.as_fd())
}

/// Passes `connection` on through the socket `destination`.
pub fn forward_connection(connection: BorrowedFd<'_>, destination: BorrowedFd<'_>) -> io::Result<()> {
    send_descriptor(destination, connection)
}

fn socket_address(name: &str) -> io::Result<SocketAddr> {
    SocketAddr::from_abstract_name(format!("{SOCKET_NAME_PREFIX}{name}"))
}

/// Whether the other end is a process of the same user.
fn is_peer_current_user(stream: &UnixStream) -> io::Result<bool> {
    Ok(getsockopt(stream, sockopt::PeerCredentials)?.uid() == privileges::current_uid())
}

/// Accepts the next connection from this user.
fn accept(listener: &UnixListener) -> io::Result<UnixStream> {
    let deadline = Instant::now() + SOCKET_PASSING_TIMEOUT;
    loop {
        match listener.accept() {
            Ok((stream, _)) if is_peer_current_user(&stream)? => return Ok(stream),
            Ok(_) => {}
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                let remaining = deadline.saturating_duration_since(Instant::now());
                if remaining.is_zero() {
                    return Err(io::ErrorKind::TimedOut.into());
                }
                let timeout = PollTimeout::try_from(remaining).unwrap_or(PollTimeout::MAX);
                // Retry after an interruption.
                let _ = poll(&mut [PollFd::new(listener.as_fd(), PollFlags::POLLIN)], timeout);
            }
            Err(error) => return Err(error),
        }
    }
}

/// Sends one byte with `descriptor`, as ssh expects from a ProxyCommand.
pub(crate) fn send_descriptor(socket: BorrowedFd<'_>, descriptor: BorrowedFd<'_>) -> io::Result<()> {
    let descriptors = [descriptor.as_raw_fd()];
    let control = [ControlMessage::ScmRights(&descriptors)];
    sendmsg::<UnixAddr>(socket.as_raw_fd(), &[IoSlice::new(&[0])], &control, MsgFlags::MSG_NOSIGNAL, None)?;
    Ok(())
}

/// Receives one byte and its descriptor.
pub(crate) fn receive_descriptor(socket: BorrowedFd<'_>) -> io::Result<OwnedFd> {
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
    let mut control = RecvAncillaryBuffer::new(&mut space);
    recvmsg(socket, &mut [IoSliceMut::new(&mut [0])], &mut control, RecvFlags::CMSG_CLOEXEC)?;

    let descriptor = control.drain().find_map(|message| match message {
        RecvAncillaryMessage::ScmRights(mut descriptors) => descriptors.next(),
        _ => None,
    });
    descriptor.ok_or_else(|| io::ErrorKind::UnexpectedEof.into())
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};
    use std::net::{TcpListener, TcpStream};
    use std::thread;

    use super::*;

    #[test]
    fn tcp_connection_works_after_descriptor_passing() {
        let server = TcpListener::bind("127.0.0.1:0").unwrap();
        let connection = TcpStream::connect(server.local_addr().unwrap()).unwrap();
        let (handle, listener) = SocketPassingHelper::new().unwrap();
        let helper = thread::spawn(move || relay_connection_descriptor(listener));
        handle.send_connection(connection.as_fd()).unwrap();
        drop(connection);
        let (destination, receiver) = UnixStream::pair().unwrap();
        forward_connection_from_helper(&handle.name, destination.as_fd()).unwrap();
        helper.join().unwrap().unwrap();
        TcpStream::from(receive_descriptor(receiver.as_fd()).unwrap()).write_all(b"hello").unwrap();
        let mut received = [0; 5];
        server.accept().unwrap().0.read_exact(&mut received).unwrap();
        assert_eq!(&received, b"hello");
    }

    #[test]
    fn socket_helper_exits_if_it_is_sent_no_connection() {
        let (handle, listener) = SocketPassingHelper::new().unwrap();
        let helper = thread::spawn(move || relay_connection_descriptor(listener));
        let name = handle.name.clone();
        drop(handle);
        assert_eq!(helper.join().unwrap().unwrap_err().kind(), io::ErrorKind::UnexpectedEof);
        let (destination, _from) = UnixStream::pair().unwrap();
        assert!(forward_connection_from_helper(&name, destination.as_fd()).is_err());
    }

    #[test]
    fn message_without_descriptor_is_rejected() {
        let (mut destination, receiver) = UnixStream::pair().unwrap();
        destination.write_all(b"x").unwrap();
        assert!(receive_descriptor(receiver.as_fd()).is_err());
    }
}
