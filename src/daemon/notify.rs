//! systemd notifications (`Type=notify`): ready, reloading, stopping and the watchdog.

use std::env;
use std::ffi::OsStr;
use std::io;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::time::Duration;

/// Names the notification socket. A leading `@` means an abstract address.
const SOCKET: &str = "NOTIFY_SOCKET";

/// Write timeout, so that a hung systemd cannot block gossip.
const PATIENCE: Duration = Duration::from_millis(100);

/// The daemon is serving clients and gossiping.
pub(super) fn ready() {
    tell("READY=1\n");
}

/// A reload has begun; [`ready`] marks its end.
pub(super) fn reloading() {
    tell("RELOADING=1\n");
}

/// Shutdown has begun.
pub(super) fn stopping() {
    tell("STOPPING=1\n");
}

/// The core and client threads are making progress.
pub(super) fn alive() {
    tell("WATCHDOG=1\n");
}

/// The watchdog timeout, if the watchdog is enabled.
pub(super) fn watchdog() -> Option<Duration> {
    sd_notify::watchdog_enabled()
}

fn tell(state: &str) {
    if let Some(socket) = env::var_os(SOCKET) {
        // systemd sees a failure as a timeout.
        let _ = send(&socket, state);
    }
}

fn send(to: &OsStr, state: &str) -> io::Result<()> {
    let address = match to.as_bytes().strip_prefix(b"@") {
        Some(name) => SocketAddr::from_abstract_name(name)?,
        None => SocketAddr::from_pathname(to)?,
    };
    let socket = UnixDatagram::unbound()?;
    socket.set_write_timeout(Some(PATIENCE))?;
    socket.send_to_addr(state.as_bytes(), &address).map(drop)
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use super::*;

    #[test]
    fn who_listens_is_told_with_a_file_and_without_and_who_does_not_read_holds_nobody_up() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("notify");
        let name = format!("peermon-notify-test-{}", std::process::id());
        let abstract_name = SocketAddr::from_abstract_name(&name).unwrap();
        let rows = [
            (UnixDatagram::bind(&path).unwrap(), path.into_os_string()),
            (UnixDatagram::bind_addr(&abstract_name).unwrap(), format!("@{name}").into()),
        ];
        for (systemd, address) in rows {
            send(&address, "READY=1\n").unwrap();
            let mut bytes = [0; 64];
            let length = systemd.recv(&mut bytes).unwrap();
            assert_eq!(&bytes[..length], b"READY=1\n");
            // By default the socket queues about ten datagrams.
            let refused = (0..10_000).find_map(|_| send(&address, "WATCHDOG=1\n").err());
            assert_eq!(refused.map(|error| error.kind()), Some(io::ErrorKind::WouldBlock));
            let begin = Instant::now();
            assert!(send(&address, "WATCHDOG=1\n").is_err());
            assert!(begin.elapsed() < Duration::from_secs(1), "{:?}", begin.elapsed());
        }
    }
}
