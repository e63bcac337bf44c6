//! Sends TCP's delayed acknowledgements early on a connection that another process uses.
//!
//! sshd sets `TCP_NODELAY` only once a session has started. Until then it holds back a reply while its previous message is
//! unacknowledged, and the client's kernel delays that acknowledgement by 40 ms. `TCP_QUICKACK` sends it, but does not last.

use std::net::TcpStream;
use std::thread;
use std::time::Duration;

use socket2::SockRef;

use crate::os::clock;

const INTERVAL: Duration = Duration::from_millis(4);

/// The delay does not matter to a login that takes longer. The connection cannot close before this time has passed.
const DURATION: Duration = Duration::from_secs(1);

/// Acknowledges received data promptly, on a new thread, for about as long as a login takes. Then it drops `connection`.
pub(crate) fn acknowledge_during_login(connection: TcpStream) {
    let deadline = clock::now().after(DURATION);
    // Without the thread, the login is only slower.
    let _ = thread::Builder::new().spawn(move || {
        while clock::now() < deadline && SockRef::from(&connection).set_tcp_quickack(true).is_ok() {
            thread::sleep(INTERVAL);
        }
    });
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};
    use std::net::TcpListener;

    use super::*;

    #[test]
    fn leaves_data_to_the_other_user_and_releases_the_connection() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let mut client = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        let (mut server, _) = listener.accept().unwrap();
        acknowledge_during_login(client.try_clone().unwrap());
        server.write_all(b"SSH").unwrap();
        let mut banner = [0; 3];
        client.read_exact(&mut banner).unwrap();
        assert_eq!(&banner, b"SSH");
        drop(client);
        server.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
        assert_eq!(server.read(&mut banner).unwrap(), 0);
    }
}
