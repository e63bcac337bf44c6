//! Resolves names through the system's name service, with a timeout.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr, ToSocketAddrs};
use std::time::{Duration, Instant};
use std::{io, thread};

use crossbeam::channel::{self, Receiver};

use crate::os::threads;

/// The number of lookup threads. At 5 ms per lookup, a thousand names take 0.2 s.
const RESOLVER_THREADS_MAX: usize = 32;

/// The pause before a temporary failure is retried.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// `EAI_AGAIN` in the words of glibc and musl. The standard library reports only the text, which is never translated here.
const TRY_AGAIN_MESSAGES: [&str; 2] = ["Temporary failure in name resolution", "Try again"];

/// A name, and its addresses in the resolver's order of preference.
type ResolvedName = (String, io::Result<Vec<SocketAddr>>);

/// Lookups in progress. The resolver has no timeout of its own, so they run on threads that are abandoned if it hangs.
#[derive(Debug)]
pub struct PendingNameLookups(Receiver<ResolvedName>);

impl PendingNameLookups {
    /// Starts to resolve `names` concurrently.
    pub fn start(names: impl IntoIterator<Item = impl Into<String>>) -> Self {
        let (name_sender, pending) = channel::unbounded::<String>();
        let (sender, wait_for_answers) = channel::unbounded();
        for name in names {
            // The receiver is still in scope.
            let _ = name_sender.send(name.into());
        }

        for _ in 0..pending.len().min(RESOLVER_THREADS_MAX) {
            let pending = pending.clone();
            let sender = sender.clone();
            threads::spawn(move || {
                pending.try_iter().try_for_each(|name| {
                    let addresses = (name.as_str(), 0).to_socket_addrs().map(Vec::from_iter);
                    sender.send((name, addresses))
                })
            });
        }
        Self(wait_for_answers)
    }

    /// The answers that arrive within `timeout`. The ports are zero.
    pub fn wait_for_answers(self, timeout: Duration) -> impl Iterator<Item = ResolvedName> {
        let deadline = Instant::now() + timeout;
        std::iter::from_fn(move || self.0.recv_deadline(deadline).ok())
    }

    /// The addresses that are found within `timeout`; empty on failure.
    #[must_use]
    pub fn addresses(self, timeout: Duration) -> Vec<IpAddr> {
        self.wait_for_answers(timeout).flat_map(|(_, result)| canonical_ips(result)).collect()
    }

    /// The addresses of a single name, which are empty if it does not exist. `None` if the name service has not answered.
    #[must_use]
    pub fn definite_addresses(self, timeout: Duration) -> Option<Vec<IpAddr>> {
        self.definite_answers(timeout).next().map(|(_, addresses)| addresses)
    }

    /// Like [`Self::definite_addresses`], but "try again" counts as a missing name, as systemd-resolved means it for a
    /// name without a dot.
    pub(crate) fn reported_addresses(self, timeout: Duration) -> Option<Vec<IpAddr>> {
        let (_, result) = self.wait_for_answers(timeout).next()?;
        let is_os_error = result.as_ref().is_err_and(|error| error.raw_os_error().is_some());
        (!is_os_error).then(|| canonical_ips(result))
    }

    /// Like [`Self::wait_for_answers`], without the temporary failures.
    fn definite_answers(self, timeout: Duration) -> impl Iterator<Item = (String, Vec<IpAddr>)> {
        self.wait_for_answers(timeout)
            .filter(|(_, result)| !result.as_ref().is_err_and(is_temporary))
            .map(|(name, result)| (name, canonical_ips(result)))
    }
}

/// Whether the lookup failed without showing that the name does not exist: with `EAI_AGAIN`, or with an OS error such
/// as too many open files.
fn is_temporary(error: &io::Error) -> bool {
    error.raw_os_error().is_some() || TRY_AGAIN_MESSAGES.iter().any(|text| error.to_string().ends_with(text))
}

/// Resolves `names`. An empty list means that a name does not resolve, and a missing entry that no answer came within
/// `timeout`.
#[must_use]
pub fn resolve_all(names: BTreeSet<String>, timeout: Duration) -> BTreeMap<String, Vec<IpAddr>> {
    PendingNameLookups::start(names)
        .wait_for_answers(timeout)
        .map(|(name, result)| (name, canonical_ips(result)))
        .collect()
}

/// Like [`resolve_all`], but starts the lookups in the given order, and retries a temporary failure once before it omits the name.
pub(crate) fn resolve_with_retry(names: &[&str], timeout: Duration) -> BTreeMap<String, Vec<IpAddr>> {
    let started = Instant::now();
    let mut answers: BTreeMap<_, _> =
        PendingNameLookups::start(names.iter().copied()).definite_answers(timeout).collect();

    let missing: Vec<&str> = names.iter().copied().filter(|name| !answers.contains_key(*name)).collect();
    if !missing.is_empty()
        && let Some(time_left) = timeout.checked_sub(started.elapsed() + RETRY_PAUSE)
    {
        thread::sleep(RETRY_PAUSE);
        answers.extend(PendingNameLookups::start(missing).definite_answers(time_left));
    }
    answers
}

fn canonical_ips(result: io::Result<Vec<SocketAddr>>) -> Vec<IpAddr> {
    result.unwrap_or_default().iter().map(|address| address.ip().to_canonical()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn resolver_returns_addresses_only_for_known_names() {
        let names = ["localhost", "127.0.0.7", "no-such-name.invalid"].map(str::to_owned);
        let resolved = resolve_all(names.into(), Duration::from_secs(60));
        assert!(resolved["localhost"].iter().all(IpAddr::is_loopback), "{resolved:?}");
        assert_eq!(resolved["127.0.0.7"], ["127.0.0.7".parse::<IpAddr>().unwrap()]);
        assert_eq!(resolved["no-such-name.invalid"], Vec::<IpAddr>::new());
    }

    #[test]
    fn lookup_with_zero_timeout_returns_immediately() {
        let names = (0..1000).map(|number| format!("host{number}.invalid")).collect();
        let started = Instant::now();
        let _ = resolve_all(names, Duration::ZERO);
        assert!(started.elapsed() < Duration::from_secs(10));
    }
}
