//! A pairing connection, limited to [`EXCHANGE_MAX`] in total however slowly data arrives.

use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use crate::cluster::session::pairing::Paired;
use crate::model::Timestamp;
use crate::os::clock;

/// Three round trips take under a second, but writing the key to a busy disk can take several.
pub(crate) const EXCHANGE_MAX: Duration = Duration::from_secs(10);

/// Largest encrypted message. Four keys, five seeds and a name need less than 1 KiB.
const SEALED_MAX: usize = 4 << 10;

/// A TCP stream with an overall deadline.
pub(crate) struct Connection {
    stream: TcpStream,
    until: Timestamp,
}

impl Connection {
    pub fn new(stream: TcpStream) -> Self {
        // Messages are short, and the peer waits for each one.
        let _ = stream.set_nodelay(true);
        Self { stream, until: clock::now().after(EXCHANGE_MAX) }
    }

    pub fn send(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.stream.set_write_timeout(Some(self.left()?))?;
        self.stream.write_all(bytes)
    }

    pub fn receive<const N: usize>(&mut self) -> io::Result<[u8; N]> {
        let mut bytes = [0; N];
        self.fill(&mut bytes)?;
        Ok(bytes)
    }

    /// Sends an encrypted message.
    pub fn send_encrypted(&mut self, pair: &Paired, text: &[u8]) -> io::Result<()> {
        let sealed = pair.seal(text);
        let len = u16::try_from(sealed.len()).map_err(io::Error::other)?;
        self.send(&[&len.to_be_bytes()[..], &sealed].concat())
    }

    /// Receives and decrypts a message.
    pub fn receive_encrypted(&mut self, pair: &Paired) -> io::Result<Vec<u8>> {
        let len = usize::from(u16::from_be_bytes(self.receive()?));
        if len > SEALED_MAX {
            return Err(io::ErrorKind::InvalidData.into());
        }
        let mut sealed = vec![0; len];
        self.fill(&mut sealed)?;
        pair.open(&sealed).ok_or(io::ErrorKind::InvalidData.into())
    }

    fn fill(&mut self, mut bytes: &mut [u8]) -> io::Result<()> {
        while !bytes.is_empty() {
            self.stream.set_read_timeout(Some(self.left()?))?;
            match self.stream.read(bytes) {
                Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
                Ok(read) => bytes = &mut bytes[read..],
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// The remaining time. Never zero, which is not a valid socket timeout.
    fn left(&self) -> io::Result<Duration> {
        let left = self.until.since(clock::now());
        if left.is_zero() { Err(io::ErrorKind::TimedOut.into()) } else { Ok(left) }
    }
}
