//! Resolves many names concurrently through the system's name service, with a timeout.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, ToSocketAddrs};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

/// The number of lookup threads. At 5 ms per lookup, a thousand names take 0.2 s.
const WORKERS_MAX: usize = 32;

/// Resolves `names`. An empty list means that a name does not resolve, and a missing entry that no answer came within
/// `timeout`. A thread that hangs in the resolver is abandoned.
#[must_use]
pub fn resolve_all(names: BTreeSet<String>, timeout: Duration) -> BTreeMap<String, Vec<IpAddr>> {
    let deadline = Instant::now() + timeout;
    let workers = names.len().min(WORKERS_MAX);
    let pending = Arc::new(Mutex::new(names.into_iter()));
    let (sender, receiver) = mpsc::channel();
    for _ in 0..workers {
        let (pending, sender) = (Arc::clone(&pending), sender.clone());
        thread::spawn(move || {
            while let Some(name) = next_name(&pending) {
                let addresses = resolve(&name);
                if sender.send((name, addresses)).is_err() {
                    break;
                }
            }
        });
    }
    drop(sender);
    let mut resolved = BTreeMap::new();
    loop {
        match receiver.recv_timeout(deadline.saturating_duration_since(Instant::now())) {
            Ok((name, addresses)) => drop(resolved.insert(name, addresses)),
            Err(RecvTimeoutError::Timeout | RecvTimeoutError::Disconnected) => return resolved,
        }
    }
}

fn next_name(pending: &Mutex<impl Iterator<Item = String>>) -> Option<String> {
    pending.lock().unwrap_or_else(PoisonError::into_inner).next()
}

fn resolve(name: &str) -> Vec<IpAddr> {
    (name, 0)
        .to_socket_addrs()
        .map(|addresses| addresses.map(|address| address.ip().to_canonical()).collect())
        .unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn resolves_names_and_returns_empty_list_for_unknown() {
        let names = ["localhost", "127.0.0.7", "no-such-name.invalid"].map(str::to_owned);
        let resolved = resolve_all(names.into(), Duration::from_secs(60));
        assert!(resolved["localhost"].iter().all(IpAddr::is_loopback), "{resolved:?}");
        assert_eq!(resolved["127.0.0.7"], ["127.0.0.7".parse::<IpAddr>().unwrap()]);
        assert_eq!(resolved["no-such-name.invalid"], Vec::<IpAddr>::new());
    }

    #[test]
    fn zero_timeout_returns_immediately() {
        let names = (0..1000).map(|number| format!("host{number}.invalid")).collect();
        let started = Instant::now();
        let _ = resolve_all(names, Duration::ZERO);
        assert!(started.elapsed() < Duration::from_secs(10));
    }
}
