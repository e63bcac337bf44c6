//! Where machines come that were told a code: who knows it is given the key, and nobody learns anything else.

use std::io;
use std::net::{IpAddr, Ipv6Addr, Shutdown, TcpListener, TcpStream};
use std::os::fd::AsFd;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread::{self, ScopedJoinHandle};
use std::time::Duration;

use nix::poll::{PollFd, PollFlags, PollTimeout, poll};

use super::call::ShortCall;
use crate::cli::console::Console;
use crate::model::{HostName, Timestamp};
use crate::os::{clock, entropy};
use crate::session::pairing::{JoinCode, Pairing, PairingError, PairingRole};

/// Wrong codes that end it: enough for a person, and nothing for a program that tries them all.
pub(super) const GUESSES_MAX: u32 = 3;

/// Connections at once. One that knows the code is done in milliseconds.
const CALLS_MAX: usize = 16;

/// How often it is looked whether it is over, in milliseconds.
const PAUSE: u8 = 100;

/// After an error of the kernel's, as where it has no more files to give.
const ERROR_PAUSE: Duration = Duration::from_millis(100);

/// What is given to whom.
pub(super) struct WaitingRoom<'a> {
    pub code: JoinCode,
    /// For those who know it.
    pub ticket: Vec<u8>,
    /// How many of them there may be.
    pub uses: u32,
    pub until: Timestamp,
    pub console: &'a Console,
}

/// Who came so far.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Visits {
    /// Were given the key.
    pub admitted: u32,
    /// Knew another code.
    pub guesses: u32,
    /// Of the admitted, those that are still being talked to.
    busy: u32,
}

/// Somebody who is talked to.
struct Visitor<'scope> {
    network: IpAddr,
    stream: TcpStream,
    thread: ScopedJoinHandle<'scope, ()>,
}

impl WaitingRoom<'_> {
    /// Until all have come, the time is over or too many guessed. Who came.
    pub fn serve(&self, listener: &TcpListener) -> Visits {
        let visits = &Mutex::new(Visits::default());
        thread::scope(|scope| {
            let mut visitors: Vec<Visitor<'_>> = Vec::new();
            while !self.is_over(*lock(visits)) {
                visitors.retain(|visitor| !visitor.thread.is_finished());
                if !is_somebody_there(listener) {
                    continue;
                }
                let accepted = listener.accept().and_then(|(stream, from)| Ok((stream.try_clone()?, stream, from)));
                let Ok((stream, talk, from)) = accepted else {
                    thread::sleep(ERROR_PAUSE);
                    continue;
                };
                make_room(&mut visitors);
                let from = from.ip().to_canonical();
                // Whoever breaks off, or says what no peermon says, is nobody's concern.
                let talks = move || drop(self.talk(talk, from, visits));
                match thread::Builder::new().spawn_scoped(scope, talks) {
                    Ok(thread) => visitors.push(Visitor { network: network_of(from), stream, thread }),
                    // Of threads there are no more than of files: whoever is hung up on comes again.
                    Err(_) => thread::sleep(ERROR_PAUSE),
                }
            }
            for visitor in visitors {
                let _ = visitor.stream.shutdown(Shutdown::Both);
            }
        });
        *lock(visits)
    }

    fn is_over(&self, visits: Visits) -> bool {
        let is_settled = visits.admitted == self.uses || visits.guesses == GUESSES_MAX || clock::now() >= self.until;
        is_settled && visits.busy == 0
    }

    fn talk(&self, stream: TcpStream, from: IpAddr, visits: &Mutex<Visits>) -> io::Result<()> {
        let mut call = ShortCall::new(stream);
        // Who says nothing costs nothing.
        let greeting = call.hear()?;
        let (pairing, opening) = Pairing::begin(PairingRole::Invites, &self.code, entropy::source());
        let pair = match pairing.meet(&greeting) {
            Ok(pair) => pair,
            // So that another version can say that it is one.
            Err(PairingError::Greeting) => return call.say(&opening),
            Err(PairingError::Element) => return Ok(()),
        };
        call.say(&opening)?;
        let proof = call.hear()?;
        if !self.admit(pair.is_proof(&proof), from, visits) {
            return Ok(());
        }
        let told = call.say(&pair.proof()).and_then(|()| call.say_sealed(&pair, &self.ticket));
        let name = told.and_then(|()| call.hear_sealed(&pair));
        let name = name.ok().and_then(|name| String::from_utf8(name).ok()?.parse::<HostName>().ok());
        // Nobody reads this any more, or the disk is full: it has joined all the same.
        let _ = self.console.print(&match name {
            Some(name) => format!("{name} ({from}) has joined\n"),
            None => format!("{from} was given the key, and has not answered since\n"),
        });
        lock(visits).busy -= 1;
        Ok(())
    }

    /// Whether whoever is at `from` gets the key. That and the count are one step: many guesses at once are as many.
    fn admit(&self, knows_the_code: bool, from: IpAddr, visits: &Mutex<Visits>) -> bool {
        let mut visits = lock(visits);
        if visits.admitted == self.uses || visits.guesses == GUESSES_MAX || clock::now() >= self.until {
            return false;
        }
        if knows_the_code {
            visits.admitted += 1;
            visits.busy += 1;
        } else {
            visits.guesses += 1;
            let left = GUESSES_MAX - visits.guesses;
            self.console
                .warn(format_args!("a wrong code came from {from}; {left} more, and this one is worth nothing"));
        }
        knows_the_code
    }
}

fn lock(visits: &Mutex<Visits>) -> MutexGuard<'_, Visits> {
    visits.lock().unwrap_or_else(PoisonError::into_inner)
}

fn is_somebody_there(listener: &TcpListener) -> bool {
    let mut waiting = [PollFd::new(listener.as_fd(), PollFlags::POLLIN)];
    poll(&mut waiting, PollTimeout::from(PAUSE)).is_ok_and(|ready| ready > 0)
}

/// One more may come: whoever keeps many connections open takes no place but his own.
fn make_room(visitors: &mut Vec<Visitor<'_>>) {
    if visitors.len() >= CALLS_MAX {
        let networks: Vec<IpAddr> = visitors.iter().map(|visitor| visitor.network).collect();
        let _ = visitors.remove(who_goes(&networks)).stream.shutdown(Shutdown::Both);
    }
}

/// The first of those that are most; where all are as many, the first of all: who knows the code is done in a moment.
fn who_goes(networks: &[IpAddr]) -> usize {
    let alike = |place: usize| networks.iter().filter(|network| **network == networks[place]).count();
    (0..networks.len()).rev().max_by_key(|place| alike(*place)).unwrap_or(0)
}

/// Whoever has one address of IPv6 has all that begin like it.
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
            assert_eq!(who_goes(&networks), expected, "{from:?}");
        }
    }
}
