//! A client of an ssh master's control socket, as OpenSSH's `PROTOCOL.mux` describes it.
//!
//! ssh could be that client, but it would hang on a dead connection and silently replace a refused session by a login.

use std::io::{self, Read, Write};
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::time::Duration;

use crate::os::net::handover::forward_connection;

/// Unchanged since before `ControlPersist` existed.
const PROTOCOL_VERSION: u32 = 4;

const HELLO: u32 = 0x0000_0001;
const NEW_SESSION: u32 = 0x1000_0002;
const TERMINATE: u32 = 0x1000_0005;
const EXIT_MESSAGE: u32 = 0x8000_0004;
const SESSION_OPENED: u32 = 0x8000_0006;

/// Each connection to the socket makes one request.
const REQUEST_ID: u32 = 0;
const NO_ESCAPE_CHARACTER: u32 = u32::MAX;

/// The master's own limit.
const MESSAGE_BYTES_MAX: u32 = 256 << 10;

/// An answer takes at most one round trip to sshd. Giving up too early costs only a new login.
const MASTER_REPLY_TIMEOUT: Duration = Duration::from_secs(2);

/// A connection to a master, which does not exit for being idle while this exists.
#[derive(Debug)]
pub(crate) struct ControlClient(UnixStream);

impl ControlClient {
    pub(super) fn connect(socket: &Path) -> io::Result<Self> {
        let client = Self(UnixStream::connect(socket)?);
        client.0.set_read_timeout(Some(MASTER_REPLY_TIMEOUT))?;
        client.0.set_write_timeout(Some(MASTER_REPLY_TIMEOUT))?;
        client.send(&[HELLO, PROTOCOL_VERSION], [])?;
        match client.receive()?[..] {
            [HELLO, PROTOCOL_VERSION, ..] => Ok(client),
            _ => Err(io::ErrorKind::InvalidData.into()),
        }
    }

    /// Asks the master to run `command` with these standard streams. `variables` have the form `NAME=VALUE`.
    pub fn request_session(
        &self,
        command: &str,
        variables: &[Vec<u8>],
        streams: [BorrowedFd<'_>; 3],
    ) -> io::Result<()> {
        // The master forwards the agent only if its own options allow that. The flags are four bytes each.
        let reserved = 0;
        let terminal = 0;
        let x11 = 0;
        let agent = 1;
        let subsystem = 0;
        let numbers = [NEW_SESSION, REQUEST_ID, reserved, terminal, x11, agent, subsystem, NO_ESCAPE_CHARACTER];
        let terminal_type: &[u8] = b"";

        self.send(
            &numbers,
            [terminal_type, command.as_bytes()].into_iter().chain(variables.iter().map(Vec::as_slice)),
        )?;
        streams.into_iter().try_for_each(|stream| forward_connection(stream, self.0.as_fd()))
    }

    /// Whether sshd has accepted the session. It answers before the login shell starts.
    pub fn wait_until_session_opens(&self) -> bool {
        matches!(self.receive().as_deref(), Ok([SESSION_OPENED, ..]))
    }

    /// The exit code of the remote command, if the session closes promptly.
    pub fn wait_until_session_closes(&self) -> Option<i32> {
        let [EXIT_MESSAGE, _session, code] = self.receive().ok()?[..] else { return None };
        self.is_closed_by_master().then_some(code.cast_signed())
    }

    /// Ends the master and its connection.
    pub(super) fn terminate_master(self) {
        if self.send(&[TERMINATE, REQUEST_ID], []).is_ok() {
            // It removes its socket as it exits, and must not remove a successor's.
            self.is_closed_by_master();
        }
    }

    fn is_closed_by_master(&self) -> bool {
        io::copy(&mut &self.0, &mut io::sink()).is_ok()
    }

    fn send<'a>(&self, numbers: &[u32], strings: impl IntoIterator<Item = &'a [u8]>) -> io::Result<()> {
        let length_prefixed = |bytes: &[u8]| {
            let length = u32::try_from(bytes.len()).map_err(io::Error::other)?;
            io::Result::Ok([&length.to_be_bytes(), bytes].concat())
        };
        let mut body: Vec<u8> = numbers.iter().flat_map(|number| number.to_be_bytes()).collect();
        for string in strings {
            body.extend(length_prefixed(string)?);
        }
        (&self.0).write_all(&length_prefixed(&body)?)
    }

    /// Returns a message as numbers, of which the first is its type.
    fn receive(&self) -> io::Result<Vec<u32>> {
        let mut header = [0; 4];
        (&self.0).read_exact(&mut header)?;
        let length = u32::from_be_bytes(header);
        if length > MESSAGE_BYTES_MAX {
            return Err(io::ErrorKind::InvalidData.into());
        }
        let mut body = vec![0; length as usize];
        (&self.0).read_exact(&mut body)?;
        Ok(body.as_chunks().0.iter().copied().map(u32::from_be_bytes).collect())
    }
}
