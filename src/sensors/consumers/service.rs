//! Lets `peermon-sense.service` measure for the system daemon, whose unit hides other users' processes from it.
//!
//! Each connection receives one measurement as JSON. The daemon sends nothing, and the sensor sleeps in between.

use std::io::{self, BufReader, Write};
use std::os::unix::net::{UnixListener, UnixStream};

use super::{BACKGROUND_WINDOW, ConsumerFinder, Measurement};

/// systemd creates the directory for each run of the sensor. Only the daemon's user can enter it.
pub const SOCKET_PATH: &str = "/run/peermon-sense/consumers.sock";

/// Waits for one request and answers it.
pub fn answer_request(listener: &UnixListener, finder: &mut ConsumerFinder) -> io::Result<()> {
    let (mut daemon, _) = listener.accept()?;
    let measurement = finder.measure(BACKGROUND_WINDOW)?;
    daemon.write_all(&serde_json::to_vec(&measurement)?)
}

/// Asks the sensor. Returns `None` if it does not run.
pub fn request_measurement() -> io::Result<Option<Measurement>> {
    match UnixStream::connect(SOCKET_PATH) {
        Ok(sensor) => Ok(Some(serde_json::from_reader(BufReader::new(sensor))?)),
        Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::ConnectionRefused) => Ok(None),
        Err(error) => Err(error),
    }
}
