//! Sends TCP's delayed acknowledgements early on a connection that another process uses.
//!
//! sshd sets `TCP_NODELAY` only once a session has started. Until then it holds back a reply while its previous message is
//! unacknowledged, and the client's kernel delays that acknowledgement by 40 ms. `TCP_QUICKACK` sends it, but does not last.

use std::os::fd::OwnedFd;
use std::thread;
use std::time::Duration;

use nix::sys::signal::kill;
use nix::unistd::Pid;
use socket2::SockRef;

use crate::os::clock;

const INTERVAL: Duration = Duration::from_millis(4);

/// The delay does not matter to a login that takes longer.
const DURATION: Duration = Duration::from_secs(1);

/// Acknowledges received data promptly for about as long as a login takes. It stops when `ssh` ends, because this
/// descriptor would keep the connection open.
pub(crate) fn acknowledge_during_login(connection: OwnedFd, ssh: Pid) {
    let deadline = clock::now().after(DURATION);
    while clock::now() < deadline && kill(ssh, None).is_ok() {
        if SockRef::from(&connection).set_tcp_quickack(true).is_err() {
            return;
        }
        thread::sleep(INTERVAL);
    }
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};
    use std::net::{TcpListener, TcpStream};

    use super::*;

    #[test]
    fn leaves_data_to_the_other_user_and_releases_the_connection() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let mut client = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        let (mut server, _) = listener.accept().unwrap();
        let connection = client.try_clone().unwrap().into();
        thread::spawn(|| acknowledge_during_login(connection, Pid::this()));
        server.write_all(b"SSH").unwrap();
        let mut banner = [0; 3];
        client.read_exact(&mut banner).unwrap();
        assert_eq!(&banner, b"SSH");
        drop(client);
        server.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
        assert_eq!(server.read(&mut banner).unwrap(), 0);
    }
}
