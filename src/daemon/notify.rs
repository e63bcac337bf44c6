//! systemd notifications (`Type=notify`): ready, reloading, stopping and the watchdog.

use std::env;
use std::ffi::OsStr;
use std::io;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::time::Duration;

/// Names the notification socket. A leading `@` means an abstract address.
const SOCKET_ENV_VAR: &str = "NOTIFY_SOCKET";

/// Write timeout, so that a hung systemd cannot block gossip.
const WRITE_TIMEOUT: Duration = Duration::from_millis(100);

/// The daemon is serving clients and gossiping.
pub(super) fn notify_ready() {
    notify("READY=1\n");
}

/// A reload has begun; [`notify_ready`] marks its end.
pub(super) fn notify_reloading() {
    notify("RELOADING=1\n");
}

/// Shutdown has begun.
pub(super) fn notify_stopping() {
    notify("STOPPING=1\n");
}

/// The core and client threads are making progress.
pub(super) fn ping_watchdog() {
    notify("WATCHDOG=1\n");
}

/// The watchdog timeout, if the watchdog is enabled.
pub(super) fn watchdog_timeout() -> Option<Duration> {
    sd_notify::watchdog_enabled()
}

fn notify(state: &str) {
    if let Some(socket) = env::var_os(SOCKET_ENV_VAR) {
        // systemd sees a failure as a timeout.
        let _ = send(&socket, state);
    }
}

fn send(socket_name: &OsStr, state: &str) -> io::Result<()> {
    let address = match socket_name.as_bytes().strip_prefix(b"@") {
        Some(name) => SocketAddr::from_abstract_name(name)?,
        None => SocketAddr::from_pathname(socket_name)?,
    };
    let socket = UnixDatagram::unbound()?;
    socket.set_write_timeout(Some(WRITE_TIMEOUT))?;
    socket.send_to_addr(state.as_bytes(), &address).map(drop)
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use super::*;
    use crate::support::kernel::{self, Feature};

    #[test]
    fn systemd_notification_works_without_blocking() {
        if kernel::skip_without(Feature::DatagramQueueLimit) {
            return;
        }
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("notify");
        let name = format!("peermon-notify-test-{}", std::process::id());
        let abstract_name = SocketAddr::from_abstract_name(&name).unwrap();
        let cases = [
            (UnixDatagram::bind(&path).unwrap(), path.into_os_string()),
            (UnixDatagram::bind_addr(&abstract_name).unwrap(), format!("@{name}").into()),
        ];
        for (systemd, address) in cases {
            send(&address, "READY=1\n").unwrap();
            let mut bytes = [0; 64];
            let length = systemd.recv(&mut bytes).unwrap();
            assert_eq!(&bytes[..length], b"READY=1\n");
            // By default the socket queues about ten datagrams.
            let send_error = (0..10_000).find_map(|_| send(&address, "WATCHDOG=1\n").err());
            assert_eq!(send_error.map(|error| error.kind()), Some(io::ErrorKind::WouldBlock));
            let start = Instant::now();
            assert!(send(&address, "WATCHDOG=1\n").is_err());
            assert!(start.elapsed() < Duration::from_secs(1), "{:?}", start.elapsed());
        }
    }
}
