//! The TCP connection over which `peermon invite` passes a network's key to `peermon join`. It is limited to
//! [`EXCHANGE_TIMEOUT`] in total, however slowly data arrives.

use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use crate::cluster::session::pairing::PairingSecret;
use crate::model::Timestamp;
use crate::os::clock;

/// Three round trips take under a second, but writing the key to a busy disk can take several.
pub(crate) const EXCHANGE_TIMEOUT: Duration = Duration::from_secs(10);

/// Largest encrypted message. Four keys, five seeds and a name need less than 1 KiB.
const CIPHERTEXT_BYTES_MAX: usize = 4 << 10;

/// A TCP stream with an overall deadline.
pub(crate) struct Connection {
    stream: TcpStream,
    deadline: Timestamp,
}

impl Connection {
    pub fn new(stream: TcpStream) -> Self {
        // Messages are short, and the peer waits for each one.
        let _ = stream.set_nodelay(true);
        Self { stream, deadline: clock::now().after(EXCHANGE_TIMEOUT) }
    }

    pub fn send(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.stream.set_write_timeout(Some(self.remaining_time()?))?;
        self.stream.write_all(bytes)
    }

    pub fn receive<const N: usize>(&mut self) -> io::Result<[u8; N]> {
        let mut bytes = [0; N];
        self.read_exact(&mut bytes)?;
        Ok(bytes)
    }

    /// Sends an encrypted message.
    pub fn send_encrypted(&mut self, pairing_secret: &PairingSecret, plaintext: &[u8]) -> io::Result<()> {
        let ciphertext = pairing_secret.encrypt_message(plaintext);
        let len = u16::try_from(ciphertext.len()).map_err(io::Error::other)?;
        self.send(&[&len.to_be_bytes()[..], &ciphertext].concat())
    }

    /// Receives and decrypts a message.
    pub fn receive_encrypted(&mut self, pairing_secret: &PairingSecret) -> io::Result<Vec<u8>> {
        let len = usize::from(u16::from_be_bytes(self.receive()?));
        if len > CIPHERTEXT_BYTES_MAX {
            return Err(io::ErrorKind::InvalidData.into());
        }
        let mut ciphertext = vec![0; len];
        self.read_exact(&mut ciphertext)?;
        pairing_secret.decrypt_message(&ciphertext).ok_or(io::ErrorKind::InvalidData.into())
    }

    fn read_exact(&mut self, mut bytes: &mut [u8]) -> io::Result<()> {
        while !bytes.is_empty() {
            self.stream.set_read_timeout(Some(self.remaining_time()?))?;
            match self.stream.read(bytes) {
                Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
                Ok(count) => bytes = &mut bytes[count..],
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// The remaining time. Never zero, which is not a valid socket timeout.
    fn remaining_time(&self) -> io::Result<Duration> {
        let remaining = self.deadline.since(clock::now());
        if remaining.is_zero() { Err(io::ErrorKind::TimedOut.into()) } else { Ok(remaining) }
    }
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::*;

    #[test]
    fn deadline_ends_a_busy_connection() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let mut peer = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        let mut connection = Connection::new(listener.accept().unwrap().0);
        peer.write_all(b"ab").unwrap();
        assert_eq!(connection.receive().unwrap(), *b"a");

        connection.deadline = clock::now();
        assert_eq!(connection.receive::<1>().unwrap_err().kind(), io::ErrorKind::TimedOut);
    }
}
