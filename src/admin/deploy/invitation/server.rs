//! The inviter's side of *pairing*, in which `peermon invite` passes a network's key to `peermon join` on other hosts.
//!
//! The user carries a short code to the joining host. A client that proves that it knows the code is sent the
//! encrypted *ticket*: the network's name, keys and seed hosts.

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
pub(crate) const WRONG_JOIN_CODES_MAX: u32 = 3;

/// Maximum concurrent connections. A legitimate client finishes in milliseconds.
const CONNECTIONS_MAX: usize = 16;

/// Polling interval in milliseconds.
const POLL_INTERVAL_MS: u8 = 100;

/// Back-off after running out of file descriptors or threads.
const ERROR_BACKOFF: Duration = Duration::from_millis(100);

/// An open invitation.
pub(crate) struct Invitation<'a> {
    pub code: JoinCode,
    /// Returns the serialised ticket for the next host.
    pub ticket: &'a (dyn Fn() -> Vec<u8> + Sync),
    /// The number of hosts that may join.
    pub max_uses: u32,
    pub expires_at: Timestamp,
    pub console: &'a Console,
}

/// Counts of the attempts so far.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct JoinAttemptCounts {
    /// Clients that received the key.
    pub admitted_count: u32,
    /// Clients that used a wrong code.
    pub wrong_code_count: u32,
    /// Admitted clients that are still connected.
    attempts_in_progress: u32,
}

/// A connected client.
struct ConnectedClient<'scope> {
    network: IpAddr,
    stream: TcpStream,
    thread: ScopedJoinHandle<'scope, ()>,
}

impl Invitation<'_> {
    /// Serves until the invitation is used up, expires or is cancelled.
    pub fn serve(&self, listener: &TcpListener) -> JoinAttemptCounts {
        let attempts = &Mutex::new(JoinAttemptCounts::default());
        thread::scope(|scope| {
            let mut clients: Vec<ConnectedClient<'_>> = Vec::new();
            while !self.is_finished(*lock_attempt_counts(attempts)) {
                clients.retain(|client| !client.thread.is_finished());
                if !has_pending_connection(listener) {
                    continue;
                }

                let accept_result =
                    listener.accept().and_then(|(stream, peer)| Ok((stream.try_clone()?, stream, peer)));
                let Ok((stream, worker_stream, peer)) = accept_result else {
                    thread::sleep(ERROR_BACKOFF);
                    continue;
                };

                evict_client_if_full(&mut clients);
                let peer = peer.ip().to_canonical();
                // Ignore clients that disconnect or speak another protocol.
                let worker = move || {
                    let _ = self.handle_client(worker_stream, peer, attempts);
                };
                match thread::Builder::new().spawn_scoped(scope, worker) {
                    Ok(thread) => clients.push(ConnectedClient { network: source_network_of(peer), stream, thread }),
                    // Out of threads: drop the connection and let the client retry.
                    Err(_) => thread::sleep(ERROR_BACKOFF),
                }
            }

            for client in clients {
                let _ = client.stream.shutdown(Shutdown::Both);
            }
        });
        *lock_attempt_counts(attempts)
    }

    fn is_finished(&self, attempts: JoinAttemptCounts) -> bool {
        let is_invitation_closed = attempts.admitted_count == self.max_uses
            || attempts.wrong_code_count == WRONG_JOIN_CODES_MAX
            || clock::now() >= self.expires_at;
        is_invitation_closed && attempts.attempts_in_progress == 0
    }

    fn handle_client(&self, stream: TcpStream, peer: IpAddr, attempts: &Mutex<JoinAttemptCounts>) -> io::Result<()> {
        let mut connection = Connection::new(stream);
        // Do no cryptographic work until the client has sent something.
        let client_greeting = connection.receive()?;
        let (pairing, own_greeting) = Pairing::start(PairingRole::Inviter, &self.code, entropy::system_rng());
        let pairing_secret = match pairing.finish(&client_greeting) {
            Ok(pairing_secret) => pairing_secret,
            // Reply anyway, so that the client can detect the version mismatch.
            Err(PairingError::ProtocolMismatch) => return connection.send(&own_greeting),
            Err(PairingError::InvalidGroupElement) => return Ok(()),
        };
        connection.send(&own_greeting)?;

        let join_code_proof = connection.receive()?;
        if !self.try_admit_client(pairing_secret.verify_key_confirmation(&join_code_proof), peer, attempts) {
            return Ok(());
        }

        let send_result = connection
            .send(&pairing_secret.key_confirmation())
            .and_then(|()| connection.send_encrypted(&pairing_secret, &(self.ticket)()));
        let name = send_result.and_then(|()| connection.receive_encrypted(&pairing_secret));
        let name = name.ok().and_then(|name| String::from_utf8(name).ok()?.parse::<HostName>().ok());

        // The host has joined even if printing fails.
        let _ = self.console.print(&match name {
            Some(name) => format!("{name} ({peer}) has joined\n"),
            None => format!("{peer} was sent the key but did not confirm\n"),
        });
        lock_attempt_counts(attempts).attempts_in_progress -= 1;
        Ok(())
    }

    /// Decides whether the client gets the key. Deciding and counting under one lock limits concurrent guesses too.
    fn try_admit_client(&self, is_code_valid: bool, peer: IpAddr, attempts: &Mutex<JoinAttemptCounts>) -> bool {
        let mut attempts = lock_attempt_counts(attempts);
        if attempts.admitted_count == self.max_uses
            || attempts.wrong_code_count == WRONG_JOIN_CODES_MAX
            || clock::now() >= self.expires_at
        {
            return false;
        }

        if is_code_valid {
            attempts.admitted_count += 1;
            attempts.attempts_in_progress += 1;
        } else {
            attempts.wrong_code_count += 1;
            let remaining = WRONG_JOIN_CODES_MAX - attempts.wrong_code_count;
            self.console.warn(format_args!("wrong code from {peer} (attempts left: {remaining})"));
        }
        is_code_valid
    }
}

fn lock_attempt_counts(attempts: &Mutex<JoinAttemptCounts>) -> MutexGuard<'_, JoinAttemptCounts> {
    attempts.lock().unwrap_or_else(PoisonError::into_inner)
}

fn has_pending_connection(listener: &TcpListener) -> bool {
    let mut poll_fds = [PollFd::new(listener.as_fd(), PollFlags::POLLIN)];
    poll(&mut poll_fds, PollTimeout::from(POLL_INTERVAL_MS)).is_ok_and(|ready| ready > 0)
}

/// At the limit, closes one connection to make room. A source that opens many connections evicts only its own.
fn evict_client_if_full(clients: &mut Vec<ConnectedClient<'_>>) {
    if clients.len() >= CONNECTIONS_MAX {
        let networks: Vec<IpAddr> = clients.iter().map(|client| client.network).collect();
        let _ = clients.remove(eviction_candidate(&networks)).stream.shutdown(Shutdown::Both);
    }
}

/// The oldest connection of the source that has the most. `networks` is oldest first, and is reversed because
/// `max_by_key` returns the last of equal items.
fn eviction_candidate(networks: &[IpAddr]) -> usize {
    let count_same_network = |index: usize| networks.iter().filter(|network| **network == networks[index]).count();
    (0..networks.len()).rev().max_by_key(|index| count_same_network(*index)).unwrap_or(0)
}

/// Groups IPv6 addresses by /64, because one host can use a whole prefix.
fn source_network_of(address: IpAddr) -> IpAddr {
    match address {
        IpAddr::V4(_) => address,
        IpAddr::V6(v6) => Ipv6Addr::from_bits(v6.to_bits() >> 64 << 64).into(),
    }
}

#[cfg(test)]
mod tests {
    use std::io::Read;

    use super::super::connection::EXCHANGE_TIMEOUT;
    use super::*;

    #[test]
    fn oldest_client_from_busiest_source_network_is_evicted() {
        for (addresses, expected) in [
            (&["10.0.0.1", "10.0.0.2", "10.0.0.3"][..], 0),
            (&["10.0.0.1", "10.0.0.2", "10.0.0.3", "10.0.0.2"], 1),
            (&["10.0.0.1", "2001:db8::1", "2001:db8::7:1", "2001:db8:1::1"], 1),
        ] {
            let networks: Vec<IpAddr> =
                addresses.iter().map(|address| source_network_of(address.parse().unwrap())).collect();
            assert_eq!(eviction_candidate(&networks), expected, "{addresses:?}");
        }
    }

    #[test]
    fn closed_invitation_refuses_the_right_code() {
        let console = &Console::new("peermon invite");
        let open = JoinAttemptCounts::default();
        for (attempts, lifetime_seconds, is_admitted) in [
            (open, 3_600, true),
            (open, 0, false),
            (JoinAttemptCounts { admitted_count: 1, ..open }, 3_600, false),
            (JoinAttemptCounts { wrong_code_count: WRONG_JOIN_CODES_MAX, ..open }, 3_600, false),
        ] {
            let expires_at = clock::now().after(Duration::from_secs(lifetime_seconds));
            let invitation =
                Invitation { code: JoinCode::generate(7), ticket: &Vec::new, max_uses: 1, expires_at, console };
            let peer = Ipv6Addr::LOCALHOST.into();
            assert_eq!(invitation.try_admit_client(true, peer, &Mutex::new(attempts)), is_admitted, "{attempts:?}");
        }
    }

    #[test]
    fn connections_are_limited() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        // The thread ends when the invitation expires.
        thread::spawn(move || {
            let console = &Console::new("peermon invite");
            let expires_at = clock::now().after(EXCHANGE_TIMEOUT * 2);
            Invitation { code: JoinCode::generate(7), ticket: &Vec::new, max_uses: 1, expires_at, console }
                .serve(&listener)
        });

        let mut oldest = TcpStream::connect(address).unwrap();
        let others: Vec<_> = (0..CONNECTIONS_MAX).map(|_| TcpStream::connect(address).unwrap()).collect();

        // Without a limit, the connection would stay open until its exchange times out.
        oldest.set_read_timeout(Some(EXCHANGE_TIMEOUT / 2)).unwrap();
        assert_eq!(oldest.read(&mut [0]).expect("the oldest connection is closed"), 0);

        for stream in others {
            let mut connection = Connection::new(stream);
            let (pairing, greeting) =
                Pairing::start(PairingRole::Joiner, &JoinCode::generate(7), entropy::system_rng());
            connection.send(&greeting).unwrap();
            assert!(pairing.finish(&connection.receive().unwrap()).is_ok());
        }
    }
}
