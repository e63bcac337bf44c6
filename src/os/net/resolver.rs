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
/// `patience`. A thread that hangs in the resolver is abandoned.
#[must_use]
pub fn look_up(names: BTreeSet<String>, patience: Duration) -> BTreeMap<String, Vec<IpAddr>> {
    let end = Instant::now() + patience;
    let workers = names.len().min(WORKERS_MAX);
    let open = Arc::new(Mutex::new(names.into_iter()));
    let (found, answers) = mpsc::channel();
    for _ in 0..workers {
        let (open, found) = (Arc::clone(&open), found.clone());
        thread::spawn(move || {
            while let Some(name) = next(&open) {
                let addresses = resolve(&name);
                if found.send((name, addresses)).is_err() {
                    break;
                }
            }
        });
    }
    drop(found);
    let mut leads = BTreeMap::new();
    loop {
        match answers.recv_timeout(end.saturating_duration_since(Instant::now())) {
            Ok((name, addresses)) => drop(leads.insert(name, addresses)),
            Err(RecvTimeoutError::Timeout | RecvTimeoutError::Disconnected) => return leads,
        }
    }
}

fn next(open: &Mutex<impl Iterator<Item = String>>) -> Option<String> {
    open.lock().unwrap_or_else(PoisonError::into_inner).next()
}

fn resolve(name: &str) -> Vec<IpAddr> {
    (name, 0).to_socket_addrs().map(|all| all.map(|one| one.ip().to_canonical()).collect()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_name_is_answered_and_one_that_leads_nowhere_with_nothing() {
        let names = ["localhost", "127.0.0.7", "no-such-name.invalid"].map(str::to_owned);
        let leads = look_up(names.into(), Duration::from_secs(60));
        assert!(leads["localhost"].iter().all(IpAddr::is_loopback), "{leads:?}");
        assert_eq!(leads["127.0.0.7"], ["127.0.0.7".parse::<IpAddr>().unwrap()]);
        assert_eq!(leads["no-such-name.invalid"], Vec::<IpAddr>::new());
    }

    #[test]
    fn without_patience_nothing_is_waited_for() {
        let names = (0..1000).map(|number| format!("host{number}.invalid")).collect();
        let begin = Instant::now();
        let _ = look_up(names, Duration::ZERO);
        assert!(begin.elapsed() < Duration::from_secs(10));
    }
}
