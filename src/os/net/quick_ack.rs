//! Sends TCP's delayed acknowledgements early on a connection that another process uses.
//!
//! sshd sets `TCP_NODELAY` only once a session has started. Until then it holds back a reply while its previous message is
//! unacknowledged, and the client's kernel delays that acknowledgement by 40 ms. `TCP_QUICKACK` sends it, but does not last.

use std::os::fd::{AsFd, OwnedFd};
use std::time::Duration;

use nix::libc::POLLRDHUP;
use nix::poll::{PollFd, PollFlags, poll};
use socket2::SockRef;

use crate::os::clock;

const INTERVAL_MILLIS: u8 = 4;

/// The delay does not matter to a login that takes longer. Until then, only the server can close the connection.
const DURATION: Duration = Duration::from_secs(1);

/// Acknowledges received data promptly for about as long as a login takes, or until the server closes `connection`.
pub(crate) fn acknowledge_during_login(connection: OwnedFd) {
    let deadline = clock::now().after(DURATION);
    let mut closed = [PollFd::new(connection.as_fd(), PollFlags::from_bits_retain(POLLRDHUP))];
    while clock::now() < deadline && SockRef::from(&connection).set_tcp_quickack(true).is_ok() {
        if poll(&mut closed, INTERVAL_MILLIS) != Ok(0) {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};
    use std::net::{TcpListener, TcpStream};
    use std::thread;

    use super::*;

    #[test]
    fn leaves_data_to_the_other_user_and_releases_the_connection() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let mut client = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        let (mut server, _) = listener.accept().unwrap();
        let connection = client.try_clone().unwrap().into();
        thread::spawn(|| acknowledge_during_login(connection));
        server.write_all(b"SSH").unwrap();
        let mut banner = [0; 3];
        client.read_exact(&mut banner).unwrap();
        assert_eq!(&banner, b"SSH");
        drop(client);
        server.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
        assert_eq!(server.read(&mut banner).unwrap(), 0);
    }
}
