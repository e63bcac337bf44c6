//! Copies bytes between the standard streams and a TCP connection, with one thread per direction.
//!
//! `io::copy` is avoided because it uses splice(2), which can lock a pipe against its reader while the socket is idle.

use std::io;
use std::net::{Shutdown, TcpStream};
use std::os::fd::{AsFd, BorrowedFd};
use std::thread;
use std::time::Duration;

use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::unistd::{read, write};
use socket2::{SockRef, TcpKeepalive};

/// Holds several of ssh's 32 KiB packets.
const BUFFER_BYTES: usize = 256 << 10;

/// With the kernel's nine probes, an idle connection to a host that lost power ends after ten minutes.
const TCP_KEEPALIVE_INTERVAL: Duration = Duration::from_secs(60);

/// Returns when the host closes the connection or stdout has no reader. The end of stdin is passed on as a half-close.
pub(super) fn run(connection: &TcpStream) -> io::Result<()> {
    connection.set_nodelay(true)?;
    SockRef::from(connection).set_tcp_keepalive(
        &TcpKeepalive::new().with_time(TCP_KEEPALIVE_INTERVAL).with_interval(TCP_KEEPALIVE_INTERVAL),
    )?;

    let server_socket = connection.try_clone()?;
    thread::Builder::new().spawn(move || {
        // After an error here, the other direction still delivers what the host has sent, and then ends.
        let _ = copy_until_closed(io::stdin().as_fd(), server_socket.as_fd());
        let _ = server_socket.shutdown(Shutdown::Write);
    })?;

    match copy_until_closed(connection.as_fd(), io::stdout().as_fd()) {
        // sshd resets the connection if it exits with unread input. The laptop's ssh reports an unexpected end.
        Ok(()) | Err(Errno::EPIPE | Errno::ECONNRESET) => Ok(()),
        Err(errno) => Err(errno.into()),
    }
}

/// Copies until either end is closed. The descriptors may be non-blocking.
fn copy_until_closed(source: BorrowedFd<'_>, destination: BorrowedFd<'_>) -> nix::Result<()> {
    let mut buffer = vec![0; BUFFER_BYTES];
    loop {
        // Without flags, the destination reports only an error or a hang-up, which ends the copy even while the source
        // is idle.
        let mut poll_fds = [PollFd::new(source, PollFlags::POLLIN), PollFd::new(destination, PollFlags::empty())];
        wait_until_ready(&mut poll_fds)?;
        if poll_fds[1].any() == Some(true) {
            return Ok(());
        }

        let mut data = match read(source, &mut buffer) {
            Ok(0) => return Ok(()),
            Err(Errno::EINTR | Errno::EAGAIN) => continue,
            length => &buffer[..length?],
        };
        while !data.is_empty() {
            match write(destination, data) {
                Err(Errno::EINTR | Errno::EAGAIN) => {
                    wait_until_ready(&mut [PollFd::new(destination, PollFlags::POLLOUT)])?
                }
                length => data = &data[length?..],
            }
        }
    }
}

fn wait_until_ready(descriptors: &mut [PollFd<'_>]) -> nix::Result<()> {
    loop {
        match poll(descriptors, PollTimeout::NONE) {
            Err(Errno::EINTR) => {}
            result => return result.map(drop),
        }
    }
}
