//! The inviter's side of pairing: sends the ticket to clients that prove they know the code.

use std::io;
use std::net::{IpAddr, Ipv6Addr, Shutdown, TcpListener, TcpStream};
use std::os::fd::AsFd;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread::{self, ScopedJoinHandle};
use std::time::Duration;

use nix::poll::{PollFd, PollFlags, PollTimeout, poll};

use super::connection::Connection;
use crate::cli::console::Console;
use crate::cluster::session::pairing::{JoinCode, Pairing, PairingError, PairingRole};
use crate::model::{HostName, Timestamp};
use crate::os::{clock, entropy};

/// Wrong codes that cancel the invitation: enough for typos, too few for brute force.
pub(crate) const GUESSES_MAX: u32 = 3;

/// Maximum concurrent connections. A legitimate client finishes in milliseconds.
const CALLS_MAX: usize = 16;

/// Polling interval in milliseconds.
const PAUSE: u8 = 100;

/// Back-off after running out of file descriptors or threads.
const ERROR_PAUSE: Duration = Duration::from_millis(100);

/// An open invitation.
pub(crate) struct Invitation<'a> {
    pub code: JoinCode,
    /// The serialised ticket.
    pub ticket: Vec<u8>,
    /// The number of hosts that may join.
    pub uses: u32,
    pub until: Timestamp,
    pub console: &'a Console,
}

/// Counts of the attempts so far.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Attempts {
    /// Clients that received the key.
    pub admitted: u32,
    /// Clients that used a wrong code.
    pub guesses: u32,
    /// Admitted clients that are still connected.
    busy: u32,
}

/// A connected client.
struct Client<'scope> {
    network: IpAddr,
    stream: TcpStream,
    thread: ScopedJoinHandle<'scope, ()>,
}

impl Invitation<'_> {
    /// Serves until the invitation is used up, expires or is cancelled.
    pub fn serve(&self, listener: &TcpListener) -> Attempts {
        let attempts = &Mutex::new(Attempts::default());
        thread::scope(|scope| {
            let mut clients: Vec<Client<'_>> = Vec::new();
            while !self.is_over(*lock(attempts)) {
                clients.retain(|client| !client.thread.is_finished());
                if !has_pending_connection(listener) {
                    continue;
                }
                let accepted = listener.accept().and_then(|(stream, from)| Ok((stream.try_clone()?, stream, from)));
                let Ok((stream, talk, from)) = accepted else {
                    thread::sleep(ERROR_PAUSE);
                    continue;
                };
                make_room(&mut clients);
                let from = from.ip().to_canonical();
                // Ignore clients that disconnect or speak another protocol.
                let talks = move || drop(self.talk(talk, from, attempts));
                match thread::Builder::new().spawn_scoped(scope, talks) {
                    Ok(thread) => clients.push(Client { network: network_of(from), stream, thread }),
                    // Out of threads: drop the connection and let the client retry.
                    Err(_) => thread::sleep(ERROR_PAUSE),
                }
            }
            for client in clients {
                let _ = client.stream.shutdown(Shutdown::Both);
            }
        });
        *lock(attempts)
    }

    fn is_over(&self, attempts: Attempts) -> bool {
        let is_settled =
            attempts.admitted == self.uses || attempts.guesses == GUESSES_MAX || clock::now() >= self.until;
        is_settled && attempts.busy == 0
    }

    fn talk(&self, stream: TcpStream, from: IpAddr, attempts: &Mutex<Attempts>) -> io::Result<()> {
        let mut call = Connection::new(stream);
        // Do no cryptographic work until the client has sent something.
        let greeting = call.receive()?;
        let (pairing, opening) = Pairing::begin(PairingRole::Invites, &self.code, entropy::source());
        let pair = match pairing.meet(&greeting) {
            Ok(pair) => pair,
            // Reply anyway, so that the client can detect the version mismatch.
            Err(PairingError::Greeting) => return call.send(&opening),
            Err(PairingError::Element) => return Ok(()),
        };
        call.send(&opening)?;
        let proof = call.receive()?;
        if !self.admit(pair.is_proof(&proof), from, attempts) {
            return Ok(());
        }
        let told = call.send(&pair.proof()).and_then(|()| call.send_encrypted(&pair, &self.ticket));
        let name = told.and_then(|()| call.receive_encrypted(&pair));
        let name = name.ok().and_then(|name| String::from_utf8(name).ok()?.parse::<HostName>().ok());
        // The host has joined even if printing fails.
        let _ = self.console.print(&match name {
            Some(name) => format!("{name} ({from}) has joined\n"),
            None => format!("{from} was sent the key but did not confirm\n"),
        });
        lock(attempts).busy -= 1;
        Ok(())
    }

    /// Decides whether the client gets the key. Deciding and counting under one lock limits concurrent guesses too.
    fn admit(&self, knows_the_code: bool, from: IpAddr, attempts: &Mutex<Attempts>) -> bool {
        let mut attempts = lock(attempts);
        if attempts.admitted == self.uses || attempts.guesses == GUESSES_MAX || clock::now() >= self.until {
            return false;
        }
        if knows_the_code {
            attempts.admitted += 1;
            attempts.busy += 1;
        } else {
            attempts.guesses += 1;
            let left = GUESSES_MAX - attempts.guesses;
            self.console.warn(format_args!("wrong code from {from} (attempts left: {left})"));
        }
        knows_the_code
    }
}

fn lock(attempts: &Mutex<Attempts>) -> MutexGuard<'_, Attempts> {
    attempts.lock().unwrap_or_else(PoisonError::into_inner)
}

fn has_pending_connection(listener: &TcpListener) -> bool {
    let mut waiting = [PollFd::new(listener.as_fd(), PollFlags::POLLIN)];
    poll(&mut waiting, PollTimeout::from(PAUSE)).is_ok_and(|ready| ready > 0)
}

/// Frees a slot if necessary. A source that opens many connections evicts only its own.
fn make_room(clients: &mut Vec<Client<'_>>) {
    if clients.len() >= CALLS_MAX {
        let networks: Vec<IpAddr> = clients.iter().map(|client| client.network).collect();
        let _ = clients.remove(eviction_candidate(&networks)).stream.shutdown(Shutdown::Both);
    }
}

/// The oldest connection of the source that has the most.
fn eviction_candidate(networks: &[IpAddr]) -> usize {
    let alike = |place: usize| networks.iter().filter(|network| **network == networks[place]).count();
    (0..networks.len()).rev().max_by_key(|place| alike(*place)).unwrap_or(0)
}

/// Groups IPv6 addresses by /64, because one host can use a whole prefix.
fn network_of(address: IpAddr) -> IpAddr {
    match address {
        IpAddr::V4(_) => address,
        IpAddr::V6(v6) => Ipv6Addr::from_bits(v6.to_bits() >> 64 << 64).into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn whoever_has_most_connections_loses_the_oldest_and_of_equals_the_newest_stays() {
        for (from, expected) in [
            (&["10.0.0.1", "10.0.0.2", "10.0.0.3"][..], 0),
            (&["10.0.0.1", "10.0.0.2", "10.0.0.3", "10.0.0.2"], 1),
            (&["10.0.0.1", "2001:db8::1", "2001:db8::7:1", "2001:db8:1::1"], 1),
        ] {
            let networks: Vec<IpAddr> = from.iter().map(|from| network_of(from.parse().unwrap())).collect();
            assert_eq!(eviction_candidate(&networks), expected, "{from:?}");
        }
    }
}
