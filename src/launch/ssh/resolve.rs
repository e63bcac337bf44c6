//! Name resolution with a short timeout.

use std::net::{IpAddr, ToSocketAddrs};
use std::sync::mpsc::{self, Receiver};
use std::thread;
use std::time::Duration;

/// After this time, the host's advertised address is used.
const TIMEOUT: Duration = Duration::from_millis(300);

/// A name that is being looked up.
pub(crate) struct Lookup(Receiver<Vec<IpAddr>>);

impl Lookup {
    /// Starts the lookup on a thread, which is abandoned if the resolver hangs.
    pub fn start(name: &str) -> Self {
        let (sender, receiver) = mpsc::channel();
        let name = name.to_owned();
        thread::spawn(move || {
            let resolved: Vec<IpAddr> = (name.as_str(), 0)
                .to_socket_addrs()
                .map(|addresses| addresses.map(|address| address.ip().to_canonical()).collect())
                .unwrap_or_default();
            let _ = sender.send(resolved);
        });
        Self(receiver)
    }

    /// The addresses in the order that ssh would try them; empty on failure.
    pub fn wait(self) -> Vec<IpAddr> {
        self.0.recv_timeout(TIMEOUT).unwrap_or_default()
    }
}
