//! Resolves the seed hosts, with retries. Runs in its own thread because the name service can hang.

use std::net::{SocketAddr, ToSocketAddrs};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::Duration;

use crossbeam::channel::{self, Receiver, RecvTimeoutError, Sender};
use tracing::{debug, info};

use super::address::ResolvedSeeds;
use super::discovery;
use crate::config::seeds::Machine;
use crate::daemon::core::CoreCommand;
use crate::daemon::waker::WakingSender;
use crate::model::HostName;
use crate::os::clock;
use crate::os::net::addresses;
use crate::os::net::sockets::Listen;

/// Bounds of the retry interval while a name does not resolve or this host has no peers. The interval grows by a
/// quarter each time, so a late DNS update is noticed within a quarter of its own delay, plus a second.
const RETRY_MIN: Duration = Duration::from_secs(1);
const RETRY_MAX: Duration = Duration::from_secs(60);

/// Refresh interval when all names resolve and peers are reachable.
const REFRESH: Duration = Duration::from_secs(300);

/// Addresses used per name, enough for a dual-stack host.
const ADDRESSES_PER_NAME_MAX: usize = 4;

/// Concurrent lookups, so that one slow name does not delay the others.
const LOOK_UPS_MAX: usize = 4;

/// Results are delivered in batches at this interval.
const TELL_PAUSE: Duration = Duration::from_millis(250);

/// A request to the resolver thread.
#[derive(Clone, Debug)]
pub(crate) enum ResolverRequest {
    /// Use these seed hosts from now on.
    Machines(Vec<Machine>),
    /// Resolve again now, because this host lost its peers or changed its address.
    Again,
}

/// The seeds that need no lookup.
pub(crate) fn at_first(machines: &[Machine]) -> ResolvedSeeds {
    let address = |machine: &Machine| match machine {
        Machine::Address(address) => Some(*address),
        Machine::Name(..) => None,
    };
    let addresses: Vec<SocketAddr> = machines.iter().filter_map(address).collect();
    ResolvedSeeds { is_unresolved: addresses.len() < machines.len(), addresses }
}

/// A line of machines.txt with its addresses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SeedLine {
    pub machine: Machine,
    /// Empty if the name has not resolved yet.
    pub addresses: Vec<SocketAddr>,
    /// One of the addresses is this host's.
    pub is_own: bool,
}

/// Recognises this daemon among the seeds.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LocalEndpoint {
    pub listen: Listen,
    pub port: u16,
}

impl LocalEndpoint {
    fn is_at(self, seed: SocketAddr) -> bool {
        match self.listen {
            Listen::Everywhere => addresses::is_me(seed, self.port),
            // Several daemons can share loopback, each with its own address.
            Listen::At(address) => seed == SocketAddr::new(address, self.port),
        }
    }

    fn line(self, machine: &Machine, addresses: Vec<SocketAddr>) -> SeedLine {
        let is_own = addresses.iter().any(|address| self.is_at(*address));
        SeedLine { machine: machine.clone(), addresses, is_own }
    }

    fn left_out_of(self, lines: &[SeedLine]) -> ResolvedSeeds {
        let mut addresses: Vec<SocketAddr> = lines.iter().flat_map(|line| line.addresses.iter().copied()).collect();
        addresses.retain(|seed| !self.is_at(*seed));
        addresses.sort_unstable();
        addresses.dedup();
        ResolvedSeeds { addresses, is_unresolved: lines.iter().any(|line| line.addresses.is_empty()) }
    }
}

/// Resolves seed lists until the request channel closes, and sends the core all addresses except this host's. `tell`
/// receives the result for each line. If `discovers` is set, an empty list triggers DNS discovery.
pub(crate) fn resolve(
    asks: &Receiver<ResolverRequest>,
    commands: &WakingSender<CoreCommand>,
    own: LocalEndpoint,
    discovers: bool,
    is_alone: impl Fn() -> bool,
    tell: impl Fn(Vec<SeedLine>),
) {
    let Ok(ResolverRequest::Machines(mut machines)) = asks.recv() else { return };
    let mut retry = RETRY_MIN;
    let mut was_missing = false;
    let mut told = None;
    let mut say = |lines: &[SeedLine], anew: bool| {
        let seeds = own.left_out_of(lines);
        tell(lines.to_vec());
        let is_news = anew || told.as_ref() != Some(&seeds);
        told = Some(seeds.clone());
        !is_news || commands.send(CoreCommand::Seeds(seeds)).is_ok()
    };
    let plain = |machine: &Machine| own.line(machine, at_first(std::slice::from_ref(machine)).addresses);
    let mut lines: Vec<SeedLine> = Vec::new();
    let mut is_new_list = true;
    loop {
        // Deliver literal addresses before any lookup.
        if std::mem::take(&mut is_new_list) {
            lines = machines.iter().map(plain).collect();
            if !say(&lines, true) {
                return;
            }
        }
        let mut is_heard = true;
        look_up_all(&machines, |found| {
            for (place, addresses) in found {
                // Keep the last known addresses if a lookup fails.
                if !addresses.is_empty() {
                    lines[*place] = own.line(&machines[*place], addresses.clone());
                }
            }
            is_heard &= say(&lines, false);
        });
        let finds_itself = discovers && machines.is_empty();
        if finds_itself && is_alone() {
            let found = discovery::look_up(own.port);
            if let Some(machine) = discovery::machine(own.port).filter(|_| !found.is_empty()) {
                lines = vec![own.line(&machine, found)];
                is_heard &= say(&lines, false);
            }
        }
        if !is_heard {
            return;
        }
        let missing = lines.iter().any(|line| line.addresses.is_empty());
        if missing && !was_missing {
            info!("some seed host names do not resolve yet; retrying");
        }
        was_missing = missing;
        let names = finds_itself || machines.iter().any(|machine| matches!(machine, Machine::Name(..)));
        let in_haste = missing || is_alone();
        let pause = match (names, in_haste) {
            (true, true) => retry,
            (true, false) => REFRESH,
            (false, _) => Duration::MAX,
        };
        retry = if in_haste { (retry + retry / 4).min(RETRY_MAX) } else { RETRY_MIN };
        let received = match pause {
            Duration::MAX => asks.recv().map_err(|_| RecvTimeoutError::Disconnected),
            pause => asks.recv_timeout(pause),
        };
        match received {
            Ok(ResolverRequest::Machines(list)) => {
                (machines, retry, is_new_list) = (list, RETRY_MIN, true);
            }
            Ok(ResolverRequest::Again) => retry = RETRY_MIN,
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => return,
        }
    }
}

/// Returns the addresses resolved within `patience`, and whether any name remains unresolved.
#[must_use]
pub fn look_up_within(machines: Vec<Machine>, patience: Duration) -> (Vec<SocketAddr>, bool) {
    let ResolvedSeeds { mut addresses, is_unresolved } = at_first(&machines);
    let (results, found) = channel::unbounded();
    let mut missing = machines.iter().filter(|machine| matches!(machine, Machine::Name(..))).count();
    if is_unresolved {
        thread::spawn(move || look_up_all(&machines, |batch| drop(results.send(batch.to_vec()))));
    }
    let until = clock::now().after(patience);
    while missing > 0
        && let Ok(batch) = found.recv_timeout(until.since(clock::now()))
    {
        for (_, led) in batch.into_iter().filter(|(_, led)| !led.is_empty()) {
            addresses.extend(led);
            missing -= 1;
        }
    }
    (addresses, missing > 0)
}

/// Resolves all names, a few at a time, and passes batches of results to `tell` as they arrive.
fn look_up_all(machines: &[Machine], mut tell: impl FnMut(&[(usize, Vec<SocketAddr>)])) {
    let names: Vec<(usize, &HostName, u16)> = (0..)
        .zip(machines)
        .filter_map(|(place, machine)| match machine {
            Machine::Address(_) => None,
            Machine::Name(name, port) => Some((place, name, *port)),
        })
        .collect();
    let next = AtomicUsize::new(0);
    let (results, found) = channel::unbounded();
    let work = |results: Sender<(usize, Vec<SocketAddr>)>| {
        while let Some((place, name, port)) = names.get(next.fetch_add(1, Ordering::Relaxed)) {
            // The receiver outlives the workers.
            let _ = results.send((*place, look_up(name, *port)));
        }
    };
    thread::scope(|scope| {
        let work = &work;
        let spawn = |results| thread::Builder::new().name("look-up".into()).spawn_scoped(scope, move || work(results));
        let spawned = (0..LOOK_UPS_MAX.min(names.len())).filter(|_| spawn(results.clone()).is_ok()).count();
        match spawned {
            0 => work(results),
            _ => drop(results),
        }
        let mut batch = Vec::new();
        let mut told = clock::now();
        loop {
            let received = found.recv_timeout(TELL_PAUSE);
            let is_over = received == Err(RecvTimeoutError::Disconnected);
            batch.extend(received);
            if is_over || !batch.is_empty() && clock::now().since(told) >= TELL_PAUSE {
                tell(&batch);
                batch.clear();
                told = clock::now();
            }
            if is_over {
                return;
            }
        }
    });
}

/// The addresses of `name`; empty if it does not resolve.
fn look_up(name: &HostName, port: u16) -> Vec<SocketAddr> {
    match (name.as_str(), port).to_socket_addrs() {
        Ok(found) => found.take(ADDRESSES_PER_NAME_MAX).collect(),
        Err(error) => {
            debug!("{name} does not resolve: {error}");
            Vec::new()
        }
    }
}
