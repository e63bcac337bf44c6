//! Resolves the seed hosts, with retries. These are the hosts listed in `machines.txt`, which a daemon contacts to join
//! its network. The resolver runs in its own thread because the name service can hang.

use std::net::{SocketAddr, ToSocketAddrs};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::Duration;

use crossbeam::channel::{self, Receiver, RecvTimeoutError, Sender};
use tracing::{debug, info};

use super::discovery;
use crate::config::seeds::HostAddress;
use crate::daemon::command::{CoreCommand, ResolvedSeeds};
use crate::daemon::waker::WakingSender;
use crate::model::HostName;
use crate::os::clock;
use crate::os::net::addresses;
use crate::os::net::sockets::ListenAddress;

/// Bounds of the retry interval while a name does not resolve or this host has no peers. The interval grows by a
/// quarter each time, so a name that appears after 40 s is noticed within about 11 s.
const RETRY_DELAY_MIN: Duration = Duration::from_secs(1);
const RETRY_DELAY_MAX: Duration = Duration::from_secs(60);

/// Refresh interval when all names resolve and peers are reachable.
const REFRESH_INTERVAL: Duration = Duration::from_mins(5);

/// Addresses used per name, enough for a dual-stack host.
const ADDRESSES_PER_NAME_MAX: usize = 4;

/// Concurrent lookups, so that one slow name does not delay the others.
const CONCURRENT_LOOKUPS_MAX: usize = 4;

/// Results are delivered in batches at this interval.
const RESULT_BATCH_INTERVAL: Duration = Duration::from_millis(250);

#[derive(Clone, Debug)]
pub(crate) enum ResolverRequest {
    /// Use these seed hosts from now on.
    SetSeeds(Vec<HostAddress>),
    /// Resolve again now, because this host lost its peers or changed its address.
    ResolveNow,
}

/// The seeds that need no lookup.
pub(crate) fn ip_literal_seeds(seed_hosts: &[HostAddress]) -> ResolvedSeeds {
    let address = |host: &HostAddress| match host {
        HostAddress::Address(address) => Some(*address),
        HostAddress::Name(..) => None,
    };
    let addresses: Vec<SocketAddr> = seed_hosts.iter().filter_map(address).collect();
    ResolvedSeeds { has_unresolved_names: addresses.len() < seed_hosts.len(), addresses }
}

/// A line of machines.txt with its addresses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ResolvedSeedEntry {
    pub host: HostAddress,
    /// Empty if the name has not resolved yet.
    pub addresses: Vec<SocketAddr>,
    /// One of the addresses is this host's.
    pub is_local: bool,
}

/// Recognises this daemon among the seeds.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LocalEndpoint {
    pub listen: ListenAddress,
    pub port: u16,
}

impl LocalEndpoint {
    fn is_own_address(self, seed: SocketAddr) -> bool {
        match self.listen {
            ListenAddress::All => addresses::is_own_endpoint(seed, self.port),
            // Several daemons can share loopback, each with its own address.
            ListenAddress::Only(address) => seed == SocketAddr::new(address, self.port),
        }
    }

    fn resolved_entry(self, host: &HostAddress, addresses: Vec<SocketAddr>) -> ResolvedSeedEntry {
        let is_local = addresses.iter().any(|address| self.is_own_address(*address));
        ResolvedSeedEntry { host: host.clone(), addresses, is_local }
    }

    fn remote_seeds(self, seed_entries: &[ResolvedSeedEntry]) -> ResolvedSeeds {
        let mut addresses: Vec<SocketAddr> =
            seed_entries.iter().flat_map(|resolved_entry| resolved_entry.addresses.iter().copied()).collect();
        addresses.retain(|seed| !self.is_own_address(*seed));
        addresses.sort_unstable();
        addresses.dedup();
        ResolvedSeeds {
            addresses,
            has_unresolved_names: seed_entries.iter().any(|resolved_entry| resolved_entry.addresses.is_empty()),
        }
    }
}

/// Looks up the seeds, sends their addresses to the core, waits, and repeats until the request channel closes. This
/// host's own addresses are not sent. `on_seeds_resolved` receives the result for each line.
///
/// If there are no seeds and no peer is heard, `is_discovery_enabled` allows a search for peers in DNS.
pub(crate) fn resolver_loop(
    requests: &Receiver<ResolverRequest>,
    commands: &WakingSender<CoreCommand>,
    local: LocalEndpoint,
    is_discovery_enabled: bool,
    has_no_peer_contact: impl Fn() -> bool,
    on_seeds_resolved: impl Fn(Vec<ResolvedSeedEntry>),
) {
    let Ok(ResolverRequest::SetSeeds(mut seed_hosts)) = requests.recv() else { return };
    let mut retry_delay = RETRY_DELAY_MIN;
    let mut had_unresolved_names = false;
    let mut last_sent_seeds = None;

    // Sends the addresses to the core thread if they differ from `last_sent`. Returns false if that thread has ended.
    let publish_seeds = |seed_entries: &[ResolvedSeedEntry], last_sent: &mut Option<_>| {
        let seeds = local.remote_seeds(seed_entries);
        on_seeds_resolved(seed_entries.to_vec());
        if last_sent.as_ref() == Some(&seeds) {
            return true;
        }
        *last_sent = Some(seeds.clone());
        commands.send(CoreCommand::Seeds(seeds)).is_ok()
    };
    let unresolved_entry =
        |host: &HostAddress| local.resolved_entry(host, ip_literal_seeds(std::slice::from_ref(host)).addresses);

    let mut seed_entries: Vec<ResolvedSeedEntry> = Vec::new();
    let mut is_new_seed_list = true;
    loop {
        // Deliver literal addresses before any lookup.
        if std::mem::take(&mut is_new_seed_list) {
            seed_entries = seed_hosts.iter().map(unresolved_entry).collect();
            last_sent_seeds = None;
            if !publish_seeds(&seed_entries, &mut last_sent_seeds) {
                return;
            }
        }

        let mut is_core_thread_running = true;
        resolve_seed_names(&seed_hosts, |batch| {
            for (index, addresses) in batch {
                // Keep the last known addresses if a lookup fails.
                if !addresses.is_empty() {
                    seed_entries[*index] = local.resolved_entry(&seed_hosts[*index], addresses.clone());
                }
            }
            is_core_thread_running &= publish_seeds(&seed_entries, &mut last_sent_seeds);
        });

        let needs_discovery = is_discovery_enabled && seed_hosts.is_empty();
        if needs_discovery && has_no_peer_contact() {
            let discovered_peers = discovery::discover_peers(local.port);
            if !discovered_peers.is_empty()
                && let Some(host) = discovery::discovery_seed_host(local.port)
            {
                seed_entries = vec![local.resolved_entry(&host, discovered_peers)];
                is_core_thread_running &= publish_seeds(&seed_entries, &mut last_sent_seeds);
            }
        }
        if !is_core_thread_running {
            return;
        }

        let has_unresolved_seeds = seed_entries.iter().any(|resolved_entry| resolved_entry.addresses.is_empty());
        if has_unresolved_seeds && !had_unresolved_names {
            info!("some seed host names do not resolve yet; retrying");
        }
        had_unresolved_names = has_unresolved_seeds;

        // Repeat the lookups soon while a name is unresolved or no peer is heard, and otherwise rarely. With nothing to
        // look up, wait for the next request.
        let has_names_to_resolve =
            needs_discovery || seed_hosts.iter().any(|host| matches!(host, HostAddress::Name(..)));
        let should_retry = has_unresolved_seeds || has_no_peer_contact();
        let delay = match (has_names_to_resolve, should_retry) {
            (true, true) => retry_delay,
            (true, false) => REFRESH_INTERVAL,
            (false, _) => Duration::MAX,
        };
        retry_delay = if should_retry { (retry_delay + retry_delay / 4).min(RETRY_DELAY_MAX) } else { RETRY_DELAY_MIN };

        let recv_result = match delay {
            Duration::MAX => requests.recv().map_err(|_| RecvTimeoutError::Disconnected),
            delay => requests.recv_timeout(delay),
        };
        match recv_result {
            Ok(ResolverRequest::SetSeeds(list)) => {
                seed_hosts = list;
                retry_delay = RETRY_DELAY_MIN;
                is_new_seed_list = true;
            }
            Ok(ResolverRequest::ResolveNow) => retry_delay = RETRY_DELAY_MIN,
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => return,
        }
    }
}

/// Returns the addresses resolved within `timeout`, and whether any name remains unresolved.
#[must_use]
pub fn resolve_with_timeout(seed_hosts: Vec<HostAddress>, timeout: Duration) -> (Vec<SocketAddr>, bool) {
    let ResolvedSeeds { mut addresses, has_unresolved_names: is_unresolved } = ip_literal_seeds(&seed_hosts);
    let (results, receiver) = channel::unbounded();
    let mut unresolved_count = seed_hosts.iter().filter(|host| matches!(host, HostAddress::Name(..))).count();
    if is_unresolved {
        thread::spawn(move || {
            resolve_seed_names(&seed_hosts, |batch| {
                // The caller may have timed out.
                let _ = results.send(batch.to_vec());
            });
        });
    }

    let deadline = clock::now().after(timeout);
    while unresolved_count > 0
        && let Ok(batch) = receiver.recv_timeout(deadline.since(clock::now()))
    {
        for (_, resolved) in batch.into_iter().filter(|(_, resolved)| !resolved.is_empty()) {
            addresses.extend(resolved);
            unresolved_count -= 1;
        }
    }
    (addresses, unresolved_count > 0)
}

/// Resolves all names, a few at a time, and passes batches of results to `on_batch` as they arrive.
fn resolve_seed_names(seed_hosts: &[HostAddress], mut on_batch: impl FnMut(&[(usize, Vec<SocketAddr>)])) {
    let names: Vec<(usize, &HostName, u16)> = (0..)
        .zip(seed_hosts)
        .filter_map(|(index, host)| match host {
            HostAddress::Address(_) => None,
            HostAddress::Name(name, port) => Some((index, name, *port)),
        })
        .collect();

    let next_index = AtomicUsize::new(0);
    let (results, receiver) = channel::unbounded();
    let worker = |results: Sender<(usize, Vec<SocketAddr>)>| {
        while let Some((index, name, port)) = names.get(next_index.fetch_add(1, Ordering::Relaxed)) {
            // The receiver outlives the workers.
            let _ = results.send((*index, resolve_name(name, *port)));
        }
    };

    thread::scope(|scope| {
        let worker = &worker;
        let spawn_worker =
            |results| thread::Builder::new().name("look-up".into()).spawn_scoped(scope, move || worker(results));
        let mut worker_count = 0;
        for _ in 0..CONCURRENT_LOOKUPS_MAX.min(names.len()) {
            if spawn_worker(results.clone()).is_ok() {
                worker_count += 1;
            }
        }
        // If no thread could be started, resolve the names here. Both arms drop the sender, which lets the loop below
        // end.
        match worker_count {
            0 => worker(results),
            _ => drop(results),
        }

        let mut batch = Vec::new();
        let mut last_batch_time = clock::now();
        loop {
            let recv_result = receiver.recv_timeout(RESULT_BATCH_INTERVAL);
            let is_done = recv_result == Err(RecvTimeoutError::Disconnected);
            batch.extend(recv_result);
            if is_done || !batch.is_empty() && clock::now().since(last_batch_time) >= RESULT_BATCH_INTERVAL {
                on_batch(&batch);
                batch.clear();
                last_batch_time = clock::now();
            }
            if is_done {
                return;
            }
        }
    });
}

/// The addresses of `name`; empty if it does not resolve.
fn resolve_name(name: &HostName, port: u16) -> Vec<SocketAddr> {
    match (name.as_str(), port).to_socket_addrs() {
        Ok(addresses) => addresses.take(ADDRESSES_PER_NAME_MAX).collect(),
        Err(error) => {
            debug!("{name} does not resolve: {error}");
            Vec::new()
        }
    }
}
