//! Where a name leads, waited for no longer than a moment.

use std::net::{IpAddr, ToSocketAddrs};
use std::sync::mpsc::{self, Receiver};
use std::thread;
use std::time::Duration;

/// A name service that takes longer is not waited for: then the address is used, which the gossip brought.
const PATIENCE: Duration = Duration::from_millis(300);

/// A name that is being looked up.
pub(crate) struct Lookup(Receiver<Vec<IpAddr>>);

impl Lookup {
    /// Begins. It may hang in the resolver; this process becomes ssh without it.
    pub fn of(name: &str) -> Self {
        let (found, answer) = mpsc::channel();
        let name = name.to_owned();
        thread::spawn(move || {
            let resolved: Vec<IpAddr> = (name.as_str(), 0)
                .to_socket_addrs()
                .map(|all| all.map(|one| one.ip().to_canonical()).collect())
                .unwrap_or_default();
            let _ = found.send(resolved);
        });
        Self(answer)
    }

    /// Its addresses, in the order in which ssh would try them; none where it leads nowhere.
    pub fn addresses(self) -> Vec<IpAddr> {
        self.0.recv_timeout(PATIENCE).unwrap_or_default()
    }
}
